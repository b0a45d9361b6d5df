//! Chooses the leader of a partition with an empty ISR by comparing its replicas' logs.
//!
//! The ELR says which replicas *had* every committed record. Files can be lost or replaced while a
//! node is down, and the node cannot always tell. So a restarted replica leads only once enough
//! others have reported that one of them must be intact.
//!
//! This file defines the reports and how two logs compare. [`rules`] decides the election.

mod rules;

pub(super) use rules::compare;

use crate::image::{Image, Partition};
use crate::records::FeatureLevel;
use ottla_proto::{LeaderEpoch, NodeId, Offset};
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

    fn is_suspect(&self) -> bool {
        self.condition == LogCondition::Suspect
    }

    /// Returns `None` for a suspect log, whose epochs may be wrong.
    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_before(self.end).filter(|_| !self.is_suspect())
    }

    /// Compares by the last epoch if both are known, and then by length.
    fn is_ahead_of(&self, other: &Self) -> bool {
        match self.last_epoch().zip(other.last_epoch()) {
            Some((own, theirs)) if own != theirs => own > theirs,
            _ => self.end > other.end,
        }
    }

    /// Whether `other` is known to be a prefix of this log, or equal to it.
    fn contains(&self, other: &Self) -> bool {
        let matches = |last| self.epoch_before(other.end) == Some(last);
        self.end >= other.end && (other.end == 0 || other.last_epoch().is_some_and(matches))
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
