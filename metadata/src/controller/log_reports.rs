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
use crate::records::{AcceptedLoss, FeatureLevel, LossKind, MAX_HOLES};
use ottla_proto::{ApiError, BrokerEpoch, NodeId, PartitionId};
use std::collections::BTreeMap;

/// The most logs in one [`ReportLogs`].
pub const MAX_REPORTED_LOGS: usize = 1000;

/// A leader repeats its report twice per second for as long as it has holes.
const HOLES_LIFETIME_MS: u64 = 3_000;

#[derive(Clone, Debug, Default)]
pub(super) struct LogReports {
    /// At most one report for each replica of a leaderless partition.
    leaderless: BTreeMap<(PartitionId, NodeId), (BrokerEpoch, LogSummary)>,
    /// The reports of leaders with holes, and when they arrived.
    damaged: BTreeMap<PartitionId, (u64, LogSummary)>,
}

/// The result of a comparison.
pub(super) struct Election {
    winner: Winner,
    /// If the winner fails before these replicas catch up, they must not succeed it.
    incomplete: Vec<NodeId>,
    pub(super) loss: Option<AcceptedLoss>,
}

impl Election {
    fn of(
        image: &Image,
        id: PartitionId,
        evidence: &Evidence<'_>,
        is_forced: bool,
    ) -> Option<Self> {
        let partition = &image.partitions[&id];
        let winner = compare(image, id, partition, evidence, is_forced)?;
        let (_, log) = evidence.candidates.iter().find(|(node, _)| *node == winner.node)?;
        // A leader that lacks or contradicts uploaded records continues after them.
        let remote = image.offloaded(id).filter(|remote| {
            let epochs = log.epoch_before(remote.end).zip(remote.last_epoch);
            log.end < remote.end || epochs.is_some_and(|(own, uploaded)| own != uploaded)
        });
        let start = remote.map_or(log.end, |remote| remote.end);
        let loss = AcceptedLoss {
            kind: LossKind::Tail,
            epoch: partition.leader_epoch.next(),
            start,
            end: evidence.committed.max(start),
            at_ms: log.time_ms,
        };
        let is_loss = winner.is_loss || image.losses.of(id, LossKind::Unmeasured).next().is_some();
        let loss = (is_loss && image.feature_level >= FeatureLevel::LOSS_TRACKING).then_some(loss);
        Some(Self { winner, incomplete: evidence.incomplete(), loss })
    }

    pub(super) fn apply(&self, draft: &mut Draft, id: PartitionId) {
        // First, in case the decision is split into several entries.
        draft.extend(self.loss.map(|loss| draft.image().losses.with(id, loss)));
        let (image, partition) = (draft.image(), &draft.image().partitions[&id]);
        let target = PartitionTarget {
            winner: Some(self.winner),
            incomplete: &self.incomplete,
            ..PartitionTarget::none(partition)
        };
        draft.extend(partition_change(image, id, partition, &target));
    }
}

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
            || logs.iter().any(|(_, log)| {
                log.epochs.len() > MAX_REPORTED_EPOCHS || log.holes.len() > MAX_HOLES
            })
        {
            return Err(ApiError::invalid(format!(
                "a report can have {MAX_REPORTED_LOGS} logs of {MAX_REPORTED_EPOCHS} epochs and {MAX_HOLES} holes each"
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
            if partition.leader == Some(node_id) {
                self.damaged.insert(id, (now_ms, log));
                continue;
            }
            if !compares_logs(image, partition) {
                continue;
            }
            self.leaderless.insert((id, node_id), (broker_epoch, log));
            let is_running = |node, epoch| sessions.is_live(node, epoch, now_ms);
            let evidence = self.evidence(image, id, partition, is_running);
            if let Some(election) = Election::of(image, id, &evidence, false) {
                election.apply(draft, id);
            }
        }
        Ok(Reply::Done)
    }

    /// The report of the leader if it has holes, or of the replica that a forced election would choose.
    pub(super) fn leading_log(
        &self,
        id: PartitionId,
        forced: Option<&Election>,
    ) -> Option<&LogSummary> {
        match forced {
            Some(election) => self.leaderless.get(&(id, election.winner.node)).map(|(_, log)| log),
            None => self.damaged.get(&id).map(|(_, log)| log),
        }
    }

    /// The best log among the replicas that can lead, whatever it lacks.
    pub(super) fn forced(&self, image: &Image, id: PartitionId) -> Option<Election> {
        let partition = image.partitions.get(&id).filter(|it| it.leader.is_none())?;
        let evidence = self.evidence(image, id, partition, |_, _| false);
        // A replica that is still opening its log may have the best one.
        let serving = partition.replicas.iter().filter(|node| image.can_serve(**node, id)).count();
        let is_early = evidence.candidates.len() < serving
            && image.feature_level >= FeatureLevel::LOSS_TRACKING;
        Election::of(image, id, &evidence, true).filter(|_| !is_early)
    }

    fn evidence(
        &self,
        image: &Image,
        id: PartitionId,
        partition: &Partition,
        is_running: impl Fn(NodeId, BrokerEpoch) -> bool,
    ) -> Evidence<'_> {
        // A reassignment starts a new epoch, but only an unclean election revokes a commit.
        let logs = self
            .leaderless
            .range((id, NodeId(0))..=(id, NodeId(u64::MAX)))
            .map(|(_, (_, log))| log);
        let valid = logs.filter(|log| Some(log.leader_epoch) >= partition.unclean_epoch);
        let committed = valid.map(|log| log.committed).max().unwrap_or(0);
        let mut evidence = Evidence { committed, ..Evidence::default() };
        for &node in &partition.replicas {
            let Some((broker_epoch, log)) = self.leaderless.get(&(id, node)) else { continue };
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
    pub(super) fn prune(&mut self, image: &Image, now_ms: u64) {
        self.damaged.retain(|_, (at_ms, _)| now_ms < *at_ms + HOLES_LIFETIME_MS);
        self.leaderless
            .retain(|(id, _), _| image.partitions.get(id).is_some_and(|it| it.leader.is_none()));
    }
}
