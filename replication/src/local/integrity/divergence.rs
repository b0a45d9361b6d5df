//! Compares each in-sync follower with its leader, once per scrub interval. Checksums cannot show that
//! two intact logs have different contents.
//!
//! A compacted log is compared completely. Other logs can only diverge as a whole from some offset on,
//! so the last record of each recent leader epoch suffices.

use super::copies::Copies;
use super::scrubber::step_duration;
use crate::core::comparison::{Comparison, blocked_side};
use crate::local::Context;
use crate::local::maintenance::{held, pause};
use crate::local::serve::hashes;
use crate::local::state::partition::Partition;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::HashRecordsResponse;
use ottla_proto::{NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const STEP_BYTES: u32 = 128 * 1024;
const SAMPLED_EPOCHS: usize = 8;

pub(super) async fn run(context: &Context) {
    let mut compared = BTreeMap::<_, (Instant, _)>::new();
    while pause(context, Instant::now(), |limits| limits.scrub_interval.min(CHECK_INTERVAL)).await {
        compared.retain(|_, (at, _)| at.elapsed() < context.limits().scrub_interval);
        for partition in context.all_partitions() {
            let Some(state) = context.image().partitions.get(&partition.id).cloned() else {
                continue;
            };
            let Some(leader) = state.leader.filter(|_| state.isr.contains(&context.node_id)) else {
                continue;
            };
            let last = compared.get(&partition.id).map(|(_, epoch)| *epoch);
            // Rebuilding either replica changes the partition epoch.
            let is_due = last.is_none_or(|it| {
                it != state.partition_epoch && partition.divergence.lock().is_some()
            });
            let is_supported = context.image().feature_level >= FeatureLevel::LOSS_TRACKING;
            if !is_due || !is_supported || context.limits().scrub_bytes_per_second == 0 {
                continue;
            }
            // A replica that has become the leader keeps its finding until it equals its followers.
            let is_reported = partition.divergence.lock().is_some();
            let peers = state
                .isr
                .iter()
                .copied()
                .filter(|node| *node != context.node_id && (*node == leader || is_reported));
            let peers = Vec::from_iter(peers);
            if (is_reported || !peers.is_empty())
                && let Some(finding) = compare(context, &partition, peers).await
            {
                compared.insert(partition.id, (Instant::now(), state.partition_epoch));
                *partition.divergence.lock() = finding;
            }
        }
    }
}

/// Describes the first difference from one of the peers. The outer `None` means that it is not known yet.
async fn compare(
    context: &Context,
    partition: &Partition,
    peers: Vec<NodeId>,
) -> Option<Option<String>> {
    for peer in peers {
        let mut pair =
            Pair { context, partition, peer, copies: Copies::new(context, partition.id) };
        let mut found = pair.differences().await?;
        // One side may have compacted a record in favour of one beyond the end of the first pass.
        if !found.is_empty() {
            found = &found & &pair.differences().await?;
        }
        if let Some(&(offset, side)) = found.first() {
            // If the record is gone, its successor may have been compacted before the pass reached it.
            let sides = pair.read(offset, 1).await?;
            let serves = |side: usize| sides[side].records.iter().any(|it| it.offset == offset);
            if !serves(side) && sides[1 - side].last_stable_offset > offset {
                return None;
            }
            let (count, node) = (found.len(), [context.node_id, peer][side]);
            let detail = if serves(0) && serves(1) {
                format!("they have different records at offset {offset}")
            } else {
                format!(
                    "only node {node} serves the record at offset {offset} (differences: {count})"
                )
            };
            let finding = format!("differs from its replica on node {peer}: {detail}");
            tracing::error!("REPLICAS_DIVERGED: {} {finding}", context.name(partition.id));
            return Some(Some(finding));
        }
    }
    Some(None)
}

struct Pair<'a> {
    context: &'a Context,
    partition: &'a Partition,
    peer: NodeId,
    copies: Copies<'a>,
}

impl Pair<'_> {
    async fn differences(&mut self) -> Option<BTreeSet<(Offset, usize)>> {
        let (log, mut comparison) = (self.partition.log()?, Comparison::default());
        let cleanup = log.config().cleanup;
        // Each replica removes finished jobs in its own time.
        let by_key =
            cleanup.compact && !(cleanup.delete && held(self.context, self.partition.id).is_some());
        if by_key {
            let first = self.read(0, 1).await?;
            let (mut offset, end) =
                (0, first[0].last_stable_offset.max(first[1].last_stable_offset));
            while offset < end {
                let next = self.step(&mut comparison, offset, STEP_BYTES).await?;
                if next <= offset {
                    let now = self.read(offset, 1).await?;
                    return blocked_side(&first, &now)
                        .map(|side| [(now[side].last_stable_offset, 1 - side)].into());
                }
                offset = next;
            }
        } else {
            let starts =
                log.recent_epochs(SAMPLED_EPOCHS).0.into_iter().skip(1).map(|(_, start)| start);
            for end in starts.chain(self.partition.committed()).filter(|end| *end > 0) {
                self.step(&mut comparison, end - 1, 1).await?;
            }
        }
        Some(comparison.differences(by_key))
    }

    async fn read(&mut self, offset: Offset, max_bytes: u32) -> Option<[HashRecordsResponse; 2]> {
        let own = hashes::read(self.partition, offset, max_bytes).await?;
        Some([own, self.copies.hashes(self.peer, offset, max_bytes).await?])
    }

    /// Compares some records, waits for the rate limit, and returns the next offset.
    async fn step(
        &mut self,
        comparison: &mut Comparison,
        offset: Offset,
        max_bytes: u32,
    ) -> Option<Offset> {
        let started = Instant::now();
        let [mut own, mut other] = self.read(offset, max_bytes).await?;
        let shared = own.start_offset.max(other.start_offset)..own.end_offset.min(other.end_offset);
        for side in [&mut own, &mut other] {
            side.records.retain(|record| shared.contains(&record.offset));
        }
        comparison.add([&own.records, &other.records]);
        let is_running =
            pause(self.context, started, |limits| step_duration(limits, max_bytes.into(), 0)).await;
        is_running.then_some(shared.start.max(shared.end))
    }
}
