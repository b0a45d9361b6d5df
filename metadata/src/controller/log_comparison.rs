//! Chooses the leader of a partition with an empty ISR by comparing its replicas' logs.
//!
//! The ELR says which replicas *had* every committed record. Files can be lost or replaced while a
//! node is down, and the node cannot always tell. So a restarted replica leads only once enough
//! others have reported that one of them must be intact.
//!
//! Time is no evidence. It ends the wait for other replicas only if the leader shows no sign of a loss, or
//! if the topic's options accept one.

use crate::image::{Image, Partition};
use crate::records::{Durability, FeatureLevel, LossKind};
use ottla_proto::{LeaderEpoch, NodeId, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// The most epochs in a [`LogSummary`].
pub const MAX_REPORTED_EPOCHS: usize = 8;

/// What a replica knows about the completeness of its own log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LogCondition {
    /// The replica has been in the ISR since its log was opened.
    Verified,
    /// The log was opened without a sign of damage.
    #[default]
    Reopened,
    /// The log's files contradict each other.
    Suspect,
}

/// One replica's log while its partition has no leader, or a leader's damaged log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogSummary {
    /// The leaderless epoch, during which the log cannot change.
    pub leader_epoch: LeaderEpoch,
    pub end: Offset,
    /// The newest epochs that have records, with their start offsets, in order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Records below this offset were committed, even if the log no longer has them.
    pub committed: Offset,
    pub condition: LogCondition,
    /// The node has been up for `election_wait_ms`.
    pub has_waited: bool,
    /// The log is suspect because of where it ends.
    #[serde(default)]
    pub has_lost_tail: bool,
    /// The damaged offsets of which a leader has found no copy.
    #[serde(default)]
    pub holes: Vec<std::ops::Range<Offset>>,
    /// Milliseconds since the Unix epoch.
    #[serde(default)]
    pub time_ms: i64,
}

impl LogSummary {
    pub(super) fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|(_, start)| *start < end).map(|(epoch, _)| *epoch)
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_before(self.end).filter(|_| self.condition != LogCondition::Suspect)
    }

    fn is_ahead_of(&self, other: &Self) -> bool {
        match self.last_epoch().zip(other.last_epoch()) {
            Some((own, theirs)) if own != theirs => own > theirs,
            _ => self.end > other.end,
        }
    }

    /// Whether `other` is a proper prefix of this log.
    fn extends(&self, other: &Self) -> bool {
        let matches = |last| self.epoch_before(other.end) == Some(last);
        self.end > other.end && (other.end == 0 || other.last_epoch().is_some_and(matches))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Winner {
    pub(super) node: NodeId,
    /// False if the election is unclean.
    pub(super) is_complete: bool,
    /// Whether acknowledged records may be missing. An election is also unclean if only the leader epochs
    /// of the log are in doubt.
    pub(super) is_loss: bool,
}

impl Winner {
    pub(super) fn new(node: NodeId, is_complete: bool) -> Self {
        Self { node, is_complete, is_loss: !is_complete }
    }
}

type Report<'a> = (NodeId, &'a LogSummary);

/// What the replicas of one partition have reported.
#[derive(Debug, Default)]
pub(super) struct Evidence<'a> {
    /// The replicas that can lead, in assignment order.
    pub(super) candidates: Vec<Report<'a>>,
    /// The replicas that are running but fenced, for example because of a broken link.
    pub(super) fenced: Vec<Report<'a>>,
    /// The highest committed offset in any report, even of a node that has stopped or is no replica now.
    pub(super) committed: Offset,
}

impl Evidence<'_> {
    /// The replicas that lack committed records.
    pub(super) fn incomplete(&self) -> Vec<NodeId> {
        let all = self.candidates.iter().chain(&self.fenced);
        all.filter(|(_, log)| log.end < self.committed).map(|(node, _)| *node).collect()
    }
}

/// Whether the partition's next leader is chosen here.
pub(super) fn compares_logs(image: &Image, partition: &Partition) -> bool {
    image.feature_level >= FeatureLevel::SAFE_RECOVERY
        && partition.isr.is_empty()
        && (partition.replicas.len() > 1 || image.feature_level >= FeatureLevel::LOSS_TRACKING)
}

/// Returns the next leader, or `None` to wait for more reports. With `is_forced`, an operator
/// accepts a loss.
pub(super) fn compare(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    evidence: &Evidence<'_>,
    is_forced: bool,
) -> Option<Winner> {
    let config = &image.topics.get(&id.topic)?.config;
    let (reports, committed) = (&evidence.candidates, evidence.committed);
    let seems_intact =
        |(_, log): &Report<'_>| log.condition != LogCondition::Suspect && log.end >= committed;
    let all = || reports.iter().copied();
    let eligible = || all().filter(|(node, _)| partition.elr.contains(node));
    let has_reported = |node: &NodeId| all().any(|(reporter, _)| reporter == *node);
    let missing = || partition.replicas.iter().filter(|node| !has_reported(node));
    // Forcing an election that is about to happen anyway loses nothing.
    let has_all_reports = missing().all(|node| is_retired(image, *node));
    let is_final = is_forced || has_all_reports;
    let only_dead_missing = !missing().any(|node| image.can_serve(*node, id));
    let has_waited = |(_, log): Report<'_>| log.has_waited && only_dead_missing;

    let factor = partition.replication_factor();
    let tolerated = (factor.saturating_sub(1) / 2).max(1);
    let verified = eligible().find(|(_, log)| log.condition == LogCondition::Verified);
    if let Some((node, _)) = verified {
        return Some(Winner::new(node, true));
    }
    if let Some(candidate) = best(eligible().filter(seems_intact)) {
        if eligible().count() > tolerated {
            return Some(Winner::new(candidate.0, true));
        }
        // Every eligible reporter may be damaged. A newer epoch outside the ELR proves nothing (as
        // in figure 8 of the Raft paper), but a longer copy of the same log is always safe.
        let longer = all().filter(|report| seems_intact(report) && report.1.extends(candidate.1));
        let (node, log) = best(longer).unwrap_or(candidate);
        // The additional records of a fenced replica may have been committed.
        let is_behind = evidence.fenced.iter().any(|other| {
            partition.elr.contains(&other.0) && seems_intact(other) && other.1.is_ahead_of(log)
        });
        // With fewer replicas nothing can be committed, but one absent node must not stop reads.
        let is_enough =
            reports.len() >= config.effective_min_isr(factor).min(tolerated + 1).min(factor - 1);
        if is_final || (is_enough && !is_behind && has_waited(candidate)) {
            return Some(Winner::new(node, !is_forced || has_all_reports));
        }
        let is_due = config.unclean_leader_election_enable && has_waited(candidate);
        return is_due.then_some(Winner::new(node, false));
    }

    // No reporter is known to be complete.
    let tracks_losses = image.feature_level >= FeatureLevel::LOSS_TRACKING;
    let longest = all().map(|(_, log)| log.end).fold(committed, Offset::max);
    let has_whole_tail = |(_, log): &Report<'_>| !log.has_lost_tail && log.end >= longest;
    if tracks_losses
        && has_all_reports
        && let Some((node, _)) = eligible().find(has_whole_tail)
    {
        return Some(Winner { node, is_complete: false, is_loss: false });
    }
    // A replica that a reassignment is still copying may be empty.
    let may_lose = |(node, _): &Report<'_>| {
        config.unclean_leader_election_enable && partition.origin().contains(node)
    };
    // If every complete replica's disk was replaced, the loss is the operator's decision.
    let had_all =
        || partition.elr.iter().chain(&partition.last_known_elr).chain(&partition.last_leader);
    // Only `durability=memory` or an operator's command empties the ELR.
    let is_accepted = partition.elr.is_empty()
        || !tracks_losses
        || image.losses.of(id, LossKind::Unmeasured).next().is_some();
    // A power loss must not leave such a topic waiting for a node that was dead before.
    let is_volatile = config.durability == Durability::Memory
        && partition.elr.is_empty()
        && had_all().all(has_reported);
    let is_due = is_forced
        || (is_accepted
            && had_all().any(has_reported)
            && (is_final || (is_volatile && all().any(has_waited))))
        || all().filter(may_lose).any(|report| is_final || has_waited(report));
    let (node, _) = best(all().filter(|(_, log)| log.end >= committed)).or_else(|| best(all()))?;
    is_due.then_some(Winner::new(node, false))
}

/// The most advanced log. Among equals, the first that is not suspect.
fn best<'a>(reports: impl Iterator<Item = Report<'a>>) -> Option<Report<'a>> {
    reports.reduce(|best, next| {
        let loses_tie = best.1.condition == LogCondition::Suspect && best.1.end == next.1.end;
        if next.1.is_ahead_of(best.1) || loses_tie { next } else { best }
    })
}

fn is_retired(image: &Image, node: NodeId) -> bool {
    let broker = image.brokers.get(&node);
    broker.is_some_and(|broker| image.retired_directories.contains_key(&broker.directory))
}
