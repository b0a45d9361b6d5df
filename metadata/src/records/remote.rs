//! Records about tiered storage: which bucket is this cluster's, and what each partition has in it.

use super::TopicCreated;
use ottla_proto::{LeaderEpoch, Offset, PartitionId, is_internal_topic};
use serde::{Deserialize, Serialize};

/// The whole new state of one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteChanged {
    Claim(BucketClaim),
    Log { id: PartitionId, log: RemoteLog },
}

/// Identifies the cluster's bucket, which contains the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketClaim {
    /// Random, because a rebuilt cluster often has the id of the lost one.
    pub incarnation: u64,
    /// Rises with each claim, so that nodes with different bucket settings cannot both upload.
    pub number: u64,
}

/// The part of a partition that is in the bucket. Its size does not depend on the number of objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteLog {
    /// Each change adds 1. Objects are named after the only version that may introduce them.
    pub version: u64,
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch of the record before `end`, if local logs can be compared with it.
    pub last_epoch: Option<LeaderEpoch>,
    /// `None` if there are no records.
    pub manifest: Option<ManifestSummary>,
    /// Milliseconds since the Unix epoch.
    pub uploaded_at_ms: i64,
    /// The leader downloads this compacted partition, after a restore or an unclean election.
    pub is_restoring: bool,
}

/// Names the object that lists a partition's objects, and saves reading it for frequent decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestSummary {
    pub id: ObjectId,
    /// The master key that encrypts it, or 0.
    pub key_id: u64,
    pub objects: u64,
    pub bytes: u64,
    pub max_timestamp: i64,
    /// The oldest object. It may end below the log start until the leader updates the summary.
    pub oldest: ObjectSpan,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    pub version: u64,
    /// Random, so that a name is never reused.
    pub nonce: u64,
}

/// The records of an object, or of a part of one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectSpan {
    pub from: Offset,
    pub until: Offset,
    pub bytes: u64,
    pub first_timestamp: i64,
    pub max_timestamp: i64,
}

impl RemoteLog {
    /// The log start offset that clients see, if the local log starts at `local_start`.
    #[must_use]
    pub fn log_start(&self, local_start: Offset) -> Offset {
        if self.manifest.is_some() { self.start } else { self.start.max(local_start) }
    }

    /// The next version, without the records below `start`.
    #[must_use]
    pub fn starting_at(&self, start: Offset) -> Self {
        let version = self.version + 1;
        match start < self.end {
            true => Self { version, start, ..self.clone() },
            false => {
                let is_restoring = self.is_restoring;
                Self { version, start, end: start, is_restoring, ..Self::default() }
            }
        }
    }
}

/// How a topic uses the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tiering {
    Off,
    /// Old records move to the bucket, and are read from there.
    Offload,
    /// The topic is compacted, so it stays whole on disk. The bucket has a copy for a restore.
    Copy,
}

impl TopicCreated {
    #[must_use]
    pub fn tiering(&self) -> Tiering {
        match self.config.remote_storage_enable && !is_internal_topic(&self.name) {
            false => Tiering::Off,
            true if self.config.cleanup_policy.compacts() => Tiering::Copy,
            true => Tiering::Offload,
        }
    }

    /// Whether new records are uploaded.
    #[must_use]
    pub fn uploads(&self) -> bool {
        self.tiering() != Tiering::Off && !self.config.remote_log_copy_disable
    }
}
