//! Sends proposed ISRs to the controller. They are collected from all partitions, sent in one
//! call at a time, and each partition gets its answer.

use crate::core::{AlterOutcome, Event};
use crate::local::state::partition::Message;
use crate::local::{Context, quiesce};
use ottla_metadata::controller::{IsrProposal, PartitionOutcome, PartitionState};
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{NodeId, PartitionId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a leader's last proposal waits for the quiesce: many times a sync, and too short
/// for a client to notice.
const PARTING: Duration = Duration::from_millis(500);

/// Sends proposals until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let work = async {
        loop {
            let mut changes = context.proposals.take().await;
            let image = context.image();
            let parting =
                changes.extract_if(.., |change| ends_leadership(&context, &image, change));
            for change in parting {
                context.tasks.spawn(part(Arc::clone(&context), change));
            }
            if !changes.is_empty() {
                propose(&context, changes).await;
            }
        }
    };
    context.stop.run_until_cancelled(work).await;
}

async fn propose(context: &Context, changes: Vec<IsrProposal>) {
    let answers = context.cluster.alter_partition(changes.clone()).await;
    deliver(context, changes, answers);
}

/// Whether a proposal completes a reassignment that removes this node, the leader.
fn ends_leadership(context: &Context, image: &Image, change: &IsrProposal) -> bool {
    let partition = image.partitions.get(&change.partition);
    let Some(moving) = partition.and_then(|partition| partition.reassignment.as_ref()) else {
        return false;
    };
    let joins = |node: &NodeId| change.new_isr.iter().any(|(member, _)| member == node);
    !moving.to.contains(&context.node_id) && moving.to.iter().all(joins)
}

/// Sends the last proposal of a leader. The partition is quiesced first.
async fn part(context: Arc<Context>, change: IsrProposal) {
    let work = async {
        if !quiesce::hold(&context, change.partition, change.leader_epoch, PARTING).await {
            let partition = change.partition;
            tracing::info!(
                %partition,
                "the partition was not quiesced before the leadership change"
            );
        }
        propose(&context, vec![change]).await;
    };
    context.stop.run_until_cancelled(work).await;
}

fn deliver(
    context: &Context,
    changes: Vec<IsrProposal>,
    answers: Result<Vec<PartitionOutcome>, ApiError>,
) {
    let answers = answers.unwrap_or_else(|error| {
        tracing::warn!(%error, proposals = changes.len(), "no response to ISR proposals");
        Vec::new()
    });
    let mut answers: BTreeMap<PartitionId, Result<PartitionState, ApiError>> =
        answers.into_iter().map(|answer| (answer.partition, answer.result)).collect();
    for change in changes {
        let answer = answers.remove(&change.partition);
        if let Some(Err(error)) = &answer {
            tracing::info!(partition = %change.partition, %error, "ISR proposal rejected");
        }
        let outcome = answer.map_or(AlterOutcome::Unknown, outcome_of);
        if let Some(partition) = context.partition(change.partition) {
            let (leader_epoch, partition_epoch) = (change.leader_epoch, change.partition_epoch);
            let event = Event::AlterAnswered { leader_epoch, partition_epoch, outcome };
            partition.send(Message::Event(event));
        }
    }
}

/// What the leader may conclude from each answer (KIP-497, KIP-841).
pub(crate) fn outcome_of(answer: Result<PartitionState, ApiError>) -> AlterOutcome {
    match answer {
        Ok(changed) => AlterOutcome::Changed {
            leader_epoch: changed.leader_epoch,
            partition_epoch: changed.partition_epoch,
            isr: changed.isr.into_iter().collect(),
            min_isr: changed.min_isr,
        },
        Err(error) => match error.reason {
            R::IneligibleReplica => AlterOutcome::NotApplied,
            R::FencedLeaderEpoch
            | R::InvalidUpdateVersion
            | R::InvalidRequest
            | R::UnknownTopic
            | R::UnknownPartition
            | R::NewLeaderElected => AlterOutcome::Superseded,
            _ => AlterOutcome::Unknown,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only INELIGIBLE_REPLICA rolls a proposal back. NEW_LEADER_ELECTED must not: there the
    /// proposal was applied, and itself caused the election.
    #[test]
    fn only_ineligible_replica_rolls_back() {
        let reasons = (0..200).filter_map(|n| R::try_from(n).ok());
        let rolled_back: Vec<R> = reasons
            .filter(|&reason| {
                outcome_of(Err(ApiError::new(reason, ""))) == AlterOutcome::NotApplied
            })
            .collect();
        assert_eq!(rolled_back, [R::IneligibleReplica]);
        let superseded = outcome_of(Err(ApiError::new(R::NewLeaderElected, "")));
        assert_eq!(superseded, AlterOutcome::Superseded);
        let unknown = outcome_of(Err(ApiError::new(R::NotController, "")));
        assert_eq!(unknown, AlterOutcome::Unknown);
    }
}
