//! The rules about ISRs, eligible leader replicas (ELR, KIP-966) and leaders, and the epochs
//! that follow from them.
//!
//! An ISR contains only active brokers with a working disk. Below its minimum nothing is
//! committed, so a replica that leaves it then still has every committed record: it is
//! *eligible* to lead when the ISR is empty, until it may have lost something.
//!
//! Differences from Kafka:
//!
//! - After an unclean shutdown Kafka drops a broker from ISR and ELR. Here that depends on
//!   what an acknowledgement meant ([`Loss`]): with `durability=disk` everything acknowledged
//!   was synced, so the replica stays eligible. It leads once its log has been compared with
//!   the others (`log_comparison`).
//! - When `durability` changes from `memory` to `disk`, older records may still be in page
//!   caches. The leader could report when all are synced, but that would need one more record
//!   per partition. Instead `Topic::memory_until` stores the offset of the change, and
//!   processes that registered before it are judged by Kafka's rule until they end.
//! - The last leader is a field of its own, set while the ISR is empty. It is elected only if
//!   ISR and ELR are empty and it is alive, and starts as *recovering*.
//! - The answer to an ISR proposal contains the `min.insync.replicas` by which it was decided.
//!   Otherwise a leader that has not yet applied a raised minimum would continue to commit
//!   alone after a shrink that made others eligible.

use super::draft::Draft;
use super::log_comparison::{Winner, compares_logs};
use crate::controller::assignment::{Assignment, complete};
use crate::image::{Image, Partition, Topic};
use crate::records::{Durability, FeatureLevel, PartitionChanged, TopicConfig};
use ottla_proto::{BrokerEpoch, NodeId, PartitionId, TopicId};

/// What a broker's replicas may have lost since its last registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The process did not shut down cleanly and may have lost what it had not synced. No
    /// acknowledged record is affected if acknowledged has meant "on stable storage" since
    /// this registration.
    Unsynced(BrokerEpoch),
    /// Its disks were restored from a snapshot.
    Recent,
    /// It registered with another data directory: everything is lost.
    Everything,
}

/// The target state that an event asks for (the ISR is Kafka's `targetIsr`).
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionTarget<'a> {
    /// Members that the ISR is to have, as far as they can serve. All are replicas.
    pub(super) isr: &'a [NodeId],
    /// A broker that may have lost something.
    pub(super) lost: Option<(NodeId, Loss)>,
    /// The leader has finished recovering.
    pub(super) recovered: bool,
    /// An operator allows any live replica to lead, as a last resort.
    pub(super) unclean: bool,
    /// The result of a comparison of logs.
    pub(super) winner: Option<Winner>,
    /// The replicas in whose logs that comparison missed committed records.
    pub(super) incomplete: &'a [NodeId],
    /// The new assignment; `None` keeps the current one.
    pub(super) assignment: Option<&'a Assignment>,
}

impl<'a> PartitionTarget<'a> {
    /// A target that changes nothing by itself; the rules may still change something.
    pub(super) fn none(partition: &'a Partition) -> Self {
        Self {
            isr: &partition.isr,
            lost: None,
            recovered: false,
            unclean: false,
            winner: None,
            incomplete: &[],
            assignment: None,
        }
    }
}

/// Applies the rules to every partition that a change of this broker can affect, in one pass
/// over all partitions.
pub(super) fn change_partitions_of(draft: &mut Draft, node: NodeId, loss: Option<Loss>) {
    let lost = loss.map(|loss| (node, loss));
    change_partitions_where(draft, lost, |_, partition| concerns(partition, node));
}

/// Moves each ISR of `node` to the ELR as a whole if all of its members may have crashed. If they left one
/// by one, the last would count as the only complete replica, although it has committed nothing alone.
pub(super) fn vacate_isrs_of(
    draft: &mut Draft,
    node: NodeId,
    may_have_crashed: impl Fn(NodeId) -> bool,
) {
    let image = draft.image().clone();
    if image.feature_level < FeatureLevel::SAFE_RECOVERY {
        return;
    }
    for (&id, partition) in image.partitions.iter().filter(|(_, it)| it.isr.len() > 1) {
        if partition.isr.contains(&node) && partition.isr.iter().all(|it| may_have_crashed(*it)) {
            let target = PartitionTarget { isr: &[], ..PartitionTarget::none(partition) };
            draft.extend(partition_change(&image, id, partition, &target));
        }
    }
}

/// Whether a change of this broker can affect the partition.
pub(super) fn concerns(partition: &Partition, node: NodeId) -> bool {
    partition.isr.contains(&node)
        || partition.elr.contains(&node)
        || (partition.leader.is_none() && partition.replicas.contains(&node))
}

/// Applies the rules to the partitions that `chosen` selects.
pub(super) fn change_partitions_where(
    draft: &mut Draft,
    lost: Option<(NodeId, Loss)>,
    chosen: impl Fn(PartitionId, &Partition) -> bool,
) {
    let image = draft.image();
    let changes: Vec<PartitionChanged> = image
        .partitions
        .iter()
        .filter(|(id, partition)| chosen(**id, partition))
        .filter_map(|(&id, partition)| {
            let target = PartitionTarget { lost, ..PartitionTarget::none(partition) };
            partition_change(image, id, partition, &target)
        })
        .collect();
    // Partitions are independent: deciding all of them on the same image and then writing the
    // changes is the same as one by one.
    draft.extend(changes);
}

/// Returns the change that brings the partition as close to the target as its members can
/// serve, including the election of a leader. `None`: nothing changes.
pub(super) fn partition_change(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    target: &PartitionTarget<'_>,
) -> Option<PartitionChanged> {
    let topic = image.topics.get(&id.topic).expect("a partition has a topic");
    let (config, lost_replica) =
        (&topic.config, target.lost.filter(|(_, loss)| may_have_lost_acked(*loss, topic)));
    let mut after = partition.clone();
    if let Some(Assignment { replicas, reassignment }) = target.assignment {
        (after.replicas, after.reassignment) = (replicas.clone(), reassignment.clone());
    }
    after.recovering &= !target.recovered;
    after.isr = serving_isr(image, id, &after, target.isr);
    complete(&mut after);
    after.isr = after
        .isr
        .iter()
        .copied()
        .filter(|node| !image.yields_isr_place(*node, id, &after))
        .collect();
    track_eligible(partition, &mut after, config, lost_replica, target.incomplete);
    elect(&Electorate { image, id, config, by_hand: target.unclean }, target.winner, &mut after);
    // A leader that was elected without an ISR may be the last member that a reassignment
    // waits for.
    complete(&mut after);
    changed(id, partition, &after)
}

/// Whether acknowledged records may be lost. If `durability` was `memory` before, it is
/// unknown whether a process that was registered then has synced since. A process that
/// registered later joined ISRs with what it had on its disk.
fn may_have_lost_acked(loss: Loss, topic: &Topic) -> bool {
    match loss {
        Loss::Recent | Loss::Everything => true,
        Loss::Unsynced(registered) => {
            topic.config.durability == Durability::Memory || registered.0 < topic.memory_until.0
        }
    }
}

/// Returns the differences as a record, with the resulting epochs. The partition epoch
/// increases on every change, the leader epoch whenever the leader is set (as in Kafka's
/// `PartitionRegistration.merge`). When a node leaves the assignment the leader is set too, if
/// necessary to the same node: nothing that the removed node still sends may count. A change
/// of the ISR alone keeps the leader epoch (KAFKA-15021).
pub(super) fn changed(
    id: PartitionId,
    before: &Partition,
    after: &Partition,
) -> Option<PartitionChanged> {
    let list = |before: &Vec<NodeId>, after: &Vec<NodeId>| (before != after).then(|| after.clone());
    let who =
        |before: Option<NodeId>, after: Option<NodeId>| (before != after).then(|| after.into());
    let somebody_left = before.replicas.iter().any(|node| !after.replicas.contains(node));
    let leader =
        if somebody_left { Some(after.leader.into()) } else { who(before.leader, after.leader) };
    let moved = before.reassignment != after.reassignment;
    let change = PartitionChanged {
        partition: id,
        isr: list(&before.isr, &after.isr),
        elr: list(&before.elr, &after.elr),
        last_known_elr: list(&before.last_known_elr, &after.last_known_elr),
        last_leader: who(before.last_leader, after.last_leader),
        recovering: (before.recovering != after.recovering).then_some(after.recovering),
        unclean_epoch: after.unclean_epoch.filter(|_| after.unclean_epoch != before.unclean_epoch),
        replicas: list(&before.replicas, &after.replicas),
        reassignment: moved.then(|| after.reassignment.clone().into()),
        leader,
        leader_epoch: match leader {
            Some(_) => before.leader_epoch.next(),
            None => before.leader_epoch,
        },
        partition_epoch: before.partition_epoch.next(),
    };
    (change != confirmed(id, before)).then_some(change)
}

/// A change that only increases the partition epoch.
pub(super) fn confirmed(id: PartitionId, partition: &Partition) -> PartitionChanged {
    PartitionChanged {
        partition: id,
        isr: None,
        elr: None,
        last_known_elr: None,
        last_leader: None,
        recovering: None,
        unclean_epoch: None,
        replicas: None,
        reassignment: None,
        leader: None,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch.next(),
    }
}

/// The wanted members that can serve (active, with a working disk), in assignment order. If
/// there is none, a leader in controlled shutdown stays: it still runs, and no other member
/// can serve.
fn serving_isr(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    wanted: &[NodeId],
) -> Vec<NodeId> {
    let in_order = || partition.replicas.iter().copied().filter(|node| wanted.contains(node));
    let able: Vec<NodeId> = in_order().filter(|&node| image.can_serve(node, id)).collect();
    if able.is_empty() {
        in_order()
            .filter(|&node| partition.leader == Some(node) && goes_on(image, id, node))
            .collect()
    } else {
        able
    }
}

/// Whether a leader can continue. A leader in controlled shutdown can.
fn goes_on(image: &Image, id: PartitionId, leader: NodeId) -> bool {
    image.brokers.get(&leader).is_some_and(|broker| !broker.fenced) && !image.is_offline(leader, id)
}

/// Updates the ELR and the last known ELR beside the new ISR. Both are empty while the ISR has
/// enough members to commit.
fn track_eligible(
    before: &Partition,
    after: &mut Partition,
    config: &TopicConfig,
    lost_replica: Option<(NodeId, Loss)>,
    incomplete: &[NodeId],
) {
    let stays = |node: &NodeId| after.replicas.contains(node);
    let last_leader = before.last_leader.or(before.leader).filter(stays);
    if after.isr.len() >= config.effective_min_isr(after.replication_factor()) {
        forget_eligible(after);
    } else {
        let left = |node: &&NodeId| !after.isr.contains(node);
        let had_all = |node: &NodeId| before.isr.contains(node) || before.elr.contains(node);
        let may_lack = |node: &NodeId| {
            incomplete.contains(node)
                || lost_replica.is_some_and(|(lost_replica, _)| lost_replica == *node)
        };
        let known = |node: &NodeId| had_all(node) || before.last_known_elr.contains(node);
        let outside: Vec<NodeId> = after.replicas.iter().filter(left).copied().collect();
        let (elr, others): (Vec<_>, Vec<_>) = outside
            .into_iter()
            .filter(|node| known(node) && !is_blank(node, lost_replica))
            .partition(|node| had_all(node) && !may_lack(node));
        (after.elr, after.last_known_elr) = (elr, others);
    }
    after.last_leader = if after.isr.is_empty() {
        // A blank replica must not count as the best copy, unless it is the only one.
        let only = after.replicas.len() == 1;
        last_leader.filter(|node| only || !is_blank(node, lost_replica))
    } else {
        None
    };
}

fn is_blank(node: &NodeId, lost_replica: Option<(NodeId, Loss)>) -> bool {
    lost_replica == Some((*node, Loss::Everything))
}

fn forget_eligible(partition: &mut Partition) {
    partition.elr.clear();
    partition.last_known_elr.clear();
}

/// Clears the ELR of a topic's partitions that have a leader: replicas outside the ISR have to
/// catch up again. Without a leader the ELR stays: nothing was committed meanwhile, and no
/// other replica could be elected.
pub(super) fn forget_eligible_of(draft: &mut Draft, topic: TopicId) {
    let changes: Vec<PartitionChanged> = draft
        .image()
        .partitions_of(topic)
        .filter(|(_, partition)| !partition.isr.is_empty())
        .filter_map(|(id, partition)| {
            let mut after = Partition::clone(partition);
            forget_eligible(&mut after);
            changed(id, partition, &after)
        })
        .collect();
    draft.extend(changes);
}

/// Everything that an election needs besides the partition.
struct Electorate<'a> {
    image: &'a Image,
    id: PartitionId,
    config: &'a TopicConfig,
    by_hand: bool,
}

impl Electorate<'_> {
    fn can_serve(&self, node: NodeId) -> bool {
        self.image.can_serve(node, self.id)
    }

    fn goes_on(&self, partition: &Partition) -> bool {
        let valid = partition.leader.filter(|leader| partition.isr.contains(leader));
        let lacks_space = |node: &NodeId| self.image.lacks_space(*node, self.id);
        valid.is_some_and(|leader| {
            goes_on(self.image, self.id, leader)
                && (!lacks_space(&leader) || partition.isr.iter().all(lacks_space))
        })
    }

    fn first(&self, among: &[NodeId]) -> Option<NodeId> {
        among
            .iter()
            .copied()
            .filter(|&node| self.can_serve(node))
            .min_by_key(|&node| self.image.lacks_space(node, self.id))
    }

    fn winner_by_metadata(&self, partition: &Partition) -> Option<Winner> {
        if compares_logs(self.image, partition) {
            // Until losses are recorded, an operator need not wait for a report.
            let is_allowed = self.by_hand && self.image.feature_level < FeatureLevel::LOSS_TRACKING;
            let node = self.complete(partition).or_else(|| self.anybody(partition));
            return node.filter(|_| is_allowed).map(|node| Winner::new(node, false));
        }
        let complete = self.complete(partition);
        let node =
            complete.or_else(|| self.last_leader(partition)).or_else(|| self.anybody(partition))?;
        Some(Winner::new(node, complete.is_some()))
    }

    /// A replica that has every committed record.
    fn complete(&self, partition: &Partition) -> Option<NodeId> {
        self.first(if partition.isr.is_empty() { &partition.elr } else { &partition.isr })
    }

    fn last_leader(&self, partition: &Partition) -> Option<NodeId> {
        let nobody = partition.isr.is_empty() && partition.elr.is_empty();
        partition.last_leader.filter(|&node| nobody && self.can_serve(node))
    }

    fn anybody(&self, partition: &Partition) -> Option<NodeId> {
        let allowed = self.by_hand || self.config.unclean_leader_election_enable;
        let any =
            || self.first(&partition.last_known_elr).or_else(|| self.first(partition.origin()));
        // A replica that is still being copied may be empty. Only an operator may choose to
        // lose everything.
        let last = || if self.by_hand { self.first(&partition.replicas) } else { None };
        if allowed { any().or_else(last) } else { None }
    }
}

/// Elects a leader. The order is Kafka's:
/// 1. A valid leader stays.
/// 2. Otherwise the first replica, in assignment order, that can serve and is in the ISR, or
///    in the ELR if the ISR is empty.
/// 3. If both are empty, the last leader, if it is alive (KAFKA-19522).
/// 4. If unclean elections are allowed, the first replica that can serve; members of the last
///    known ELR come first. A replica that a reassignment is adding can be elected only by an
///    operator.
///
/// A replica on a full disk leads only if no other candidate has space.
///
/// In the cases 3 and 4 the leader may lack committed records, so it starts as recovering.
///
/// From feature level 6, `winner` decides instead if the ISR of a replicated partition is empty.
fn elect(among: &Electorate<'_>, winner: Option<Winner>, after: &mut Partition) {
    if among.goes_on(after) {
        return;
    }
    let winner = winner.or_else(|| among.winner_by_metadata(after));
    after.leader = winner.map(|winner| winner.node);
    let Some(Winner { node: leader, is_complete, .. }) = winner else { return };
    if !is_complete {
        forget_eligible(after);
        after.recovering = true;
        if among.image.feature_level >= FeatureLevel::SAFE_RECOVERY {
            after.unclean_epoch = Some(after.leader_epoch.next());
        }
    }
    if !after.isr.contains(&leader) {
        after.isr = vec![leader];
    }
    after.elr.retain(|node| *node != leader);
    after.last_known_elr.retain(|node| *node != leader);
    after.last_leader = None;
    if after.isr.len() >= among.config.effective_min_isr(after.replication_factor()) {
        forget_eligible(after);
    }
}
