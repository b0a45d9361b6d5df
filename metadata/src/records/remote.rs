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
    /// Each change except a higher start adds 1. Objects are named after the only version that may
    /// introduce them.
    pub version: u64,
    pub start: Offset,
    /// The manifest may list later records, which were discarded.
    pub end: Offset,
    /// The leader epoch of the record before `end`, if local logs can be compared with it.
    pub last_epoch: Option<LeaderEpoch>,
    /// `None` if there are no records.
    pub manifest: Option<ManifestSummary>,
    /// Milliseconds since the Unix epoch.
    pub uploaded_at_ms: i64,
    /// The leader downloads this compacted partition, after a restore or an unclean election.
    pub is_restoring: bool,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub copy: CopyState,
    /// The version and the end after each rewind or restore, in ascending order. Earlier manifests may
    /// list another history beyond that end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub truncations: Vec<(u64, Offset)>,
}

/// How the bucket's copy of a compacted log limits its compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// Only uploaded records are compacted, so the copy can be continued.
    #[default]
    Current,
    /// Compaction does not wait for uploads. The copy would miss tombstones, and must be replaced.
    Outdated,
    /// Compaction waits until the replacement is uploaded.
    Replacing,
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

const MAX_TRUNCATIONS: usize = 4;

impl RemoteLog {
    /// The log start offset that clients see, if the local log starts at `local_start`.
    #[must_use]
    pub fn log_start(&self, local_start: Offset) -> Offset {
        if self.manifest.is_some() { self.start } else { self.start.max(local_start) }
    }

    /// The log without the records below `start`.
    #[must_use]
    pub fn starting_at(&self, start: Offset) -> Self {
        match start < self.end {
            true => Self { start, ..self.clone() },
            false => self.empty_at(start),
        }
    }

    /// The next version, without the records from `end` on.
    #[must_use]
    pub fn ending_at(&self, end: Offset) -> Self {
        let mut log = match end {
            _ if end >= self.end => self.clone(),
            _ if end <= self.start => self.empty_at(end),
            _ => Self { end, last_epoch: None, ..self.clone() },
        };
        log.version += 1;
        log.truncations.retain(|earlier| earlier.1 < end);
        log.truncations.push((log.version, end));
        if log.truncations.len() > MAX_TRUNCATIONS {
            log.truncations[0].0 = log.truncations.remove(1).0;
        }
        log
    }

    /// The offset below which a manifest of an earlier version has this log's records.
    #[must_use]
    pub fn shared_with(&self, version: u64) -> Offset {
        self.truncations.iter().find(|it| it.0 >= version).map_or(self.end, |it| it.1)
    }

    fn empty_at(&self, offset: Offset) -> Self {
        let Self { version, is_restoring, .. } = *self;
        Self {
            version,
            start: offset,
            end: offset,
            is_restoring,
            truncations: self.truncations.clone(),
            ..Self::default()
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
