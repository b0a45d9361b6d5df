//! Collects the brokers' reports about leaderless partitions, and elects a leader once they suffice.
//!
//! Reports are soft state: brokers repeat them until the partition has a leader.

use super::brokers::current_broker;
use super::draft::Draft;
use super::log_comparison::{LogSummary, MAX_REPORTED_EPOCHS, Winner, compare, compares_logs};
use super::partitions::{PartitionTarget, partition_change};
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
        request: ReportLogs,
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
            if !compares_logs(image, partition) || partition.leader_epoch != log.leader_epoch {
                continue;
            }
            self.0.insert((id, node_id), (broker_epoch, log));
            let winner = self.compare(image, id, partition, false);
            let target = PartitionTarget { winner, ..PartitionTarget::none(partition) };
            draft.extend(partition_change(image, id, partition, &target));
        }
        Ok(Reply::Done)
    }

    /// Compares the reports that live processes made in the partition's current epoch.
    pub(super) fn compare(
        &self,
        image: &Image,
        id: PartitionId,
        partition: &Partition,
        is_forced: bool,
    ) -> Option<Winner> {
        let current = |&node: &NodeId| {
            let (broker_epoch, log) = self.0.get(&(id, node))?;
            let is_current = image.brokers.get(&node)?.epoch == *broker_epoch
                && log.leader_epoch == partition.leader_epoch;
            (is_current && image.can_serve(node, id)).then_some((node, log))
        };
        let reports: Vec<_> = partition.replicas.iter().filter_map(current).collect();
        compare(image, id, partition, &reports, is_forced)
    }

    /// Drops the reports of partitions that no longer wait for a leader.
    pub(super) fn prune(&mut self, image: &Image) {
        self.0.retain(|(id, _), _| image.partitions.get(id).is_some_and(|it| it.leader.is_none()));
    }
}
