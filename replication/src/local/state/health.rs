//! What a node knows about the condition of its disks and logs.

use ottla_metadata::DiskState;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a node's stored data. Counters start with the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Integrity {
    /// Bytes that the scrubber has verified in its current or last pass.
    pub scrubbed_bytes: u64,
    /// The size of the logs at the start of that pass.
    pub scrub_total_bytes: u64,
    /// Completed passes.
    pub scrub_passes: u64,
    /// Segments, replicas and metadata files that were repaired.
    pub repairs: u64,
    /// Bytes that repairs of segments have fetched from other replicas or the bucket.
    pub repair_fetched_bytes: u64,
    /// How far this node's clock is ahead of the others; 0 within the tolerance.
    pub clock_skew_ms: i64,
    /// The first unresolved problems, a sentence each.
    pub problems: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Stalls {
    /// By data directory.
    pub(crate) probed: BTreeMap<usize, DiskState>,
    /// Data directories in which a leader's sync hangs. Other files may still work.
    pub(crate) unsynced: BTreeSet<usize>,
    /// Partitions whose leader is here, and has records that it cannot commit.
    pub(crate) uncommitted: Vec<PartitionId>,
}

impl Stalls {
    pub(crate) fn of(&self, directory: usize) -> DiskState {
        match self.unsynced.contains(&directory) {
            true => DiskState::Hung,
            false => self.probed.get(&directory).copied().unwrap_or_default(),
        }
    }
}

/// A stored high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    pub(crate) offset: Offset,
    /// The epoch in which it was confirmed. Stored from feature level 6.
    pub(crate) epoch: Option<LeaderEpoch>,
    /// The epoch of the record before it, which an older copy of the log may not have.
    pub(crate) record_epoch: Option<LeaderEpoch>,
}
