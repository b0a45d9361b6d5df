//! Collects the brokers' reports about leaderless partitions, and elects a leader once they suffice.
//!
//! Reports are soft state: brokers repeat them until the partition has a leader.

use super::brokers::current_broker;
use super::draft::Draft;
use super::log_comparison::{
    Evidence, LogCondition, LogSummary, MAX_REPORTED_EPOCHS, Winner, compare, compares_logs,
};
use super::partitions::{PartitionTarget, partition_change};
use super::sessions::Sessions;
use super::{Reply, ReportLogs};
use crate::image::{Image, Partition};
use ottla_proto::{ApiError, BrokerEpoch, NodeId, PartitionId};
use std::collections::BTreeMap;

/// The most logs in one [`ReportLogs`].
pub const MAX_REPORTED_LOGS: usize = 1000;

/// At most one report for each replica of a leaderless partition.
#[derive(Clone, Debug, Default)]
pub(super) struct LogReports(BTreeMap<(PartitionId, NodeId), (BrokerEpoch, LogSummary)>);

impl LogReports {
    pub(super) fn receive(
        &mut self,
        draft: &mut Draft,
        sessions: &Sessions,
        request: ReportLogs,
        now_ms: u64,
    ) -> Result<Reply, ApiError> {
        let ReportLogs { node_id, broker_epoch, logs } = request;
        current_broker(draft.image(), node_id, broker_epoch)?;
        if logs.len() > MAX_REPORTED_LOGS
            || logs.iter().any(|(_, log)| log.epochs.len() > MAX_REPORTED_EPOCHS)
        {
            return Err(ApiError::invalid(format!(
                "a report can have {MAX_REPORTED_LOGS} logs of {MAX_REPORTED_EPOCHS} epochs each"
            )));
        }
        for (id, log) in logs {
            let image = draft.image();
            let Some(partition) = image.partitions.get(&id) else { continue };
            if partition.leader_epoch != log.leader_epoch {
                continue;
            }
            // The leader resigns, because its followers cannot copy its log.
            if partition.leader == Some(node_id) && log.condition == LogCondition::Suspect {
                let isr: Vec<_> =
                    partition.isr.iter().copied().filter(|node| *node != node_id).collect();
                let target = PartitionTarget { isr: &isr, ..PartitionTarget::none(partition) };
                draft.extend(partition_change(image, id, partition, &target));
                continue;
            }
            if !compares_logs(image, partition) {
                continue;
            }
            self.0.insert((id, node_id), (broker_epoch, log));
            let is_running = |node, epoch| sessions.is_live(node, epoch, now_ms);
            let evidence = self.evidence(image, id, partition, is_running);
            let winner = compare(image, id, partition, &evidence, false);
            // If the winner fails before these replicas catch up, they must not succeed it.
            let incomplete = if winner.is_some() { evidence.incomplete() } else { Vec::new() };
            let target = PartitionTarget {
                winner,
                incomplete: &incomplete,
                ..PartitionTarget::none(partition)
            };
            draft.extend(partition_change(image, id, partition, &target));
        }
        Ok(Reply::Done)
    }

    /// The best log among the replicas that can lead, whatever it lacks.
    pub(super) fn forced_winner(
        &self,
        image: &Image,
        id: PartitionId,
        partition: &Partition,
    ) -> Option<Winner> {
        compare(image, id, partition, &self.evidence(image, id, partition, |_, _| false), true)
    }

    fn evidence(
        &self,
        image: &Image,
        id: PartitionId,
        partition: &Partition,
        is_running: impl Fn(NodeId, BrokerEpoch) -> bool,
    ) -> Evidence<'_> {
        // A reassignment starts a new epoch, but only an unclean election revokes a commit.
        let logs = self.0.range((id, NodeId(0))..=(id, NodeId(u64::MAX))).map(|(_, (_, log))| log);
        let valid = logs.filter(|log| Some(log.leader_epoch) >= partition.unclean_epoch);
        let committed = valid.map(|log| log.committed).max().unwrap_or(0);
        let mut evidence = Evidence { committed, ..Evidence::default() };
        for &node in &partition.replicas {
            let Some((broker_epoch, log)) = self.0.get(&(id, node)) else { continue };
            if log.leader_epoch != partition.leader_epoch
                || image.brokers.get(&node).is_none_or(|broker| broker.epoch != *broker_epoch)
            {
                continue;
            }
            if image.can_serve(node, id) {
                evidence.candidates.push((node, log));
            } else if is_running(node, *broker_epoch) && !image.is_offline(node, id) {
                evidence.fenced.push((node, log));
            }
        }
        evidence
    }

    /// Drops the reports of partitions that no longer wait for a leader.
    pub(super) fn prune(&mut self, image: &Image) {
        self.0.retain(|(id, _), _| image.partitions.get(id).is_some_and(|it| it.leader.is_none()));
    }
}
