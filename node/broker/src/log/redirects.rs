//! Redirects a consumer from the leader to a follower in its rack (KIP-392).
//!
//! A consumer returns to the leader if it cannot reach the follower, or the follower cannot serve
//! it. Redirecting it again immediately would stall it, so the leader serves it for a while.

use super::{FetchPartition, check_epoch};
use crate::operation::Call;
use ottla_proto::{NodeId, PartitionId, nearby_follower};
use ottla_replication::ReplicaStatus;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A partition is redirected once per interval. librdkafka backs off if that happens more often.
const INTERVAL: Duration = Duration::from_secs(60);

/// Most partitions that are redirected per interval: about 400 KB.
const MAX_PARTITIONS: usize = 10_000;

/// The partitions for which one connection was redirected in the current interval.
#[derive(Default)]
pub struct Redirects {
    since: Option<Instant>,
    partitions: BTreeSet<PartitionId>,
}

impl Redirects {
    /// Returns the follower that the consumer should read from, and the status of the leader.
    /// Returns `None` if this node should serve the read, or report its error.
    pub(super) fn select(
        &mut self,
        Call { broker, context, .. }: Call<'_>,
        rack: &str,
        FetchPartition { params, leader_epoch }: &FetchPartition,
    ) -> Option<(NodeId, ReplicaStatus)> {
        let catalog = broker.catalog();
        let id = catalog.partition_id(&params.topic, params.partition)?;
        let status = *broker.replicas.status(id)?.leading()?;
        check_epoch(*leader_epoch, status.leader_epoch).ok()?;
        if !(status.local_start..=status.high_watermark).contains(&params.offset) {
            return None;
        }
        let is_in_rack = |node: NodeId| {
            catalog.node(node).is_some_and(|node| {
                node.rack.as_deref() == Some(rack) && context.addresses(node).kafka.is_some()
            })
        };
        let isr = &catalog.partition(id)?.isr;
        let follower = nearby_follower(broker.node_id, isr, id.index, is_in_rack)?;
        self.admit(id, Instant::now()).then_some((follower, status))
    }

    fn admit(&mut self, id: PartitionId, now: Instant) -> bool {
        if self.since.is_none_or(|since| now >= since + INTERVAL) {
            *self = Self { since: Some(now), partitions: BTreeSet::new() };
        }
        self.partitions.len() < MAX_PARTITIONS && self.partitions.insert(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;

    #[test]
    fn a_partition_is_redirected_once_per_interval() {
        let topic = TopicId::from_wire(&[7; 16]).expect("an id");
        let (mut redirects, start) = (Redirects::default(), Instant::now());
        let mut admit = |index, after| redirects.admit(PartitionId { topic, index }, start + after);
        assert!(admit(0, Duration::ZERO));
        assert!(!admit(0, INTERVAL / 2));
        assert_eq!((1..20_000).filter(|index| admit(*index, INTERVAL / 2)).count(), 9_999);
        assert!(admit(0, INTERVAL));
        assert!(!admit(0, INTERVAL));
    }
}
