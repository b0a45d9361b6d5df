//! Reassignment: partitions move to other nodes (KIP-455).
//!
//! While a partition moves, its replicas are the new ones followed by those that leave. The
//! leader copies to the new ones as to any follower and adds them to the ISR one by one. Once
//! all of them are in the ISR, the others leave in the same record, whatever the number of
//! members (KAFKA-15665). No other step is needed, so a reassignment survives restarts of the
//! controller, the leader and the other nodes.
//!
//! Differences from Kafka:
//!
//! - The record contains the old and the new assignment (`from`, `to`), not the replicas being
//!   added and removed. Cancelling therefore restores the old order too, and with it the
//!   preferred leader. A second reassignment on top keeps the origin of the first.
//! - `min.insync.replicas` is limited by the number of replicas *before* the move. Kafka
//!   counts all replicas meanwhile: a topic with one replica and the default minimum of 2
//!   would refuse writes until its copy is complete.
//! - Cancelling, and a second reassignment on top, drop copies. That is refused if fewer
//!   complete replicas (ISR and ELR) than `min.insync.replicas` would remain, if no replica
//!   could lead, if the last leader would go while no other replica is known to be complete,
//!   and if an unclean election would follow. Kafka refuses only the last case.
//! - A reassignment does not complete while its leader is recovering: the replicas that leave
//!   may have records that the leader lacks.

use super::chosen::{check_target, invalid, pin};
use super::draft::Draft;
use super::partitions::{PartitionTarget, partition_change};
use super::topics::{partition_of, unknown_topic};
use super::{CancelReassignment, PlannedTopic, Reassign, Reply};
use crate::controller::assignment::Assignment;
use crate::image::{Image, Partition, Topic};
use crate::records::PartitionChanged;
use ottla_proto::{ApiError, NodeId, PartitionId};
use std::collections::BTreeSet;

pub(super) fn begin(draft: &mut Draft, request: &Reassign) -> Result<Reply, ApiError> {
    let topic = find_topic(draft.image(), &request.topic)?;
    let mut seen = BTreeSet::new();
    let mut wanted = Vec::new();
    for (index, to) in &request.partitions {
        let (id, partition) = partition_of(draft.image(), &topic, *index)?;
        let name = format!("{}-{index}", topic.name);
        if !seen.insert(*index) {
            return Err(invalid(format!("{name} is listed twice")));
        }
        check_target(draft.image(), &topic, &name, to)?;
        check_not_drained(draft.image(), &partition, &name, to)?;
        wanted.push((id, Assignment::on_the_way(&partition, to, None)));
    }
    let (planned, changed) = carry_out(draft, &topic, &wanted, request.validate_only)?;
    if !request.validate_only {
        pin(draft, topic.id, &request.partitions);
    }
    Ok(Reply::Reassigned { planned, changed })
}

pub(super) fn cancel(draft: &mut Draft, request: &CancelReassignment) -> Result<Reply, ApiError> {
    let topic = find_topic(draft.image(), &request.topic)?;
    for index in &request.partitions {
        partition_of(draft.image(), &topic, *index)?;
    }
    let named =
        |id: PartitionId| request.partitions.is_empty() || request.partitions.contains(&id.index);
    let wanted: Vec<(PartitionId, Assignment)> = draft
        .image()
        .partitions_of(topic.id)
        .filter(|(id, partition)| partition.reassignment.is_some() && named(*id))
        .map(|(id, partition)| (id, Assignment::back(partition)))
        .collect();
    let (planned, cancelled) = carry_out(draft, &topic, &wanted, false)?;
    if request.partitions.is_empty() {
        draft.extend(
            draft.image().placement.edit_topic(topic.id, |it| it.replication_factor = None),
        );
    }
    Ok(Reply::ReassignmentCancelled { planned, cancelled })
}

fn find_topic(image: &Image, name: &str) -> Result<Topic, ApiError> {
    image.topic_by_name(name).map(|topic| Topic::clone(topic)).ok_or_else(|| unknown_topic(name))
}

/// A node that is being drained gets no new replicas.
fn check_not_drained(
    image: &Image,
    partition: &Partition,
    name: &str,
    to: &[NodeId],
) -> Result<(), ApiError> {
    let new = |node: &&NodeId| !partition.replicas.contains(node);
    match to.iter().filter(new).find(|node| image.draining.contains(*node)) {
        None => Ok(()),
        Some(node) => Err(invalid(format!(
            "{name} cannot move to node {node}, which is being drained: `ottla cluster drain \
             {node} --cancel` cancels the drain"
        ))),
    }
}

/// Changes the assignment of one partition. Returns false if that changes nothing or would
/// drop a copy that is needed.
pub(super) fn move_one(draft: &mut Draft, id: PartitionId, assignment: &Assignment) -> bool {
    let Some(topic) = draft.image().topics.get(&id.topic).cloned() else { return false };
    let decided = decide(draft.image(), &topic, &[(id, assignment.clone())]);
    let changes = decided.map(|(changes, _)| changes).unwrap_or_default();
    let moves = !changes.is_empty();
    draft.extend(changes);
    moves
}

/// Makes all changes or none. Returns the resulting topic and the indexes of the changed
/// partitions.
fn carry_out(
    draft: &mut Draft,
    topic: &Topic,
    wanted: &[(PartitionId, Assignment)],
    validate_only: bool,
) -> Result<(PlannedTopic, Vec<u32>), ApiError> {
    let (changes, after) = decide(draft.image(), topic, wanted)?;
    let partitions = after.partitions_of(topic.id).map(|(_, p)| Partition::clone(p)).collect();
    let changed = changes.iter().map(|change| change.partition.index).collect();
    if !validate_only {
        draft.extend(changes);
    }
    Ok((PlannedTopic { topic: topic.clone(), partitions }, changed))
}

/// Returns the changes and the resulting image.
fn decide(
    image: &Image,
    topic: &Topic,
    wanted: &[(PartitionId, Assignment)],
) -> Result<(Vec<PartitionChanged>, Image), ApiError> {
    let mut changes = Vec::new();
    for (id, assignment) in wanted {
        let before = &image.partitions[id];
        let target =
            PartitionTarget { assignment: Some(assignment), ..PartitionTarget::none(before) };
        changes.extend(partition_change(image, *id, before, &target));
    }
    // Checked as a whole before anything is written: a refusal must not leave a part behind.
    let mut after = image.clone();
    for change in &changes {
        after.replay(&change.clone().into()).expect("decided on this image");
    }
    for change in &changes {
        let id = change.partition;
        check_needed(image, topic, id, &after.partitions[&id])?;
    }
    Ok((changes, after))
}

/// Refuses a change that drops a copy which is needed.
fn check_needed(
    image: &Image,
    topic: &Topic,
    id: PartitionId,
    after: &Partition,
) -> Result<(), ApiError> {
    let before = &image.partitions[&id];
    let dropped = |node: &NodeId| !after.replicas.contains(node);
    let complete = || before.isr.iter().chain(&before.elr);
    let least = topic.config.effective_min_isr(after.replication_factor());
    let kept = complete().filter(|node| !dropped(node)).count();
    let problem = if complete().any(dropped) && kept < least {
        format!("only {kept} of the {least} complete replicas that it needs would remain")
    } else if before.last_leader.as_ref().is_some_and(dropped) {
        "its last leader would be dropped, and no other replica is known to be complete".to_owned()
    } else if (before.leader.is_some() && after.leader.is_none())
        || (after.recovering && !before.recovering)
    {
        "no replica could lead it now without losing records".to_owned()
    } else {
        return Ok(());
    };
    let name = format!("{}-{}", topic.name, id.index);
    Err(invalid(format!("{name} cannot be reassigned to these replicas now: {problem}")))
}
