//! Records about mirrors: links to other clusters, and the topics that they copy.

use ottla_commitlog::Rewind;
use ottla_proto::{LeaderEpoch, Offset, PartitionId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The topic options that follow the source. The others describe how a cluster stores and
/// replicates, and keep this cluster's values.
pub const MIRRORED_OPTIONS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// The whole new state of one entry. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "`MetadataRecord` boxes it")]
pub enum MirrorChanged {
    Link { name: String, link: Option<MirrorLink> },
    Topic { id: TopicId, topic: Option<MirroredTopic> },
    Partition { id: PartitionId, checkpoint: Option<MirrorCheckpoint> },
}

impl MirrorChanged {
    pub(super) fn needs_safe_recovery(&self) -> bool {
        match self {
            Self::Link { link: Some(link), .. } => {
                !super::is_default(&link.groups) || link.promoted_at_ms != 0
            }
            Self::Topic { topic: Some(topic), .. } => {
                topic.adopted_at > 0 || !topic.markers.is_empty()
            }
            Self::Partition { checkpoint: Some(it), .. } => {
                it.initial_end > 0 || it.rewind.is_some() || !it.differences.is_empty()
            }
            _ => false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorLink {
    pub source: MirrorSource,
    pub options: MirrorOptions,
    pub source_cluster_id: String,
    pub is_paused: bool,
    /// The whole mirror was promoted, and copies nothing any more.
    pub is_promoted: bool,
    /// Fingerprints of the ACLs that it added, and may therefore remove.
    pub copied_acls: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub groups: MirroredGroups,
    /// Shows which of two clusters that were both promoted is the primary. 0 if unknown.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub promoted_at_ms: i64,
}

/// What the next controller must know about the copied offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredGroups {
    /// Fingerprints of the queues that came from the source, and are deleted with its own.
    pub queues: BTreeSet<u64>,
    /// Some of the partitions that the offsets have not waited for.
    pub ahead_of: Vec<String>,
}

/// The fields are those of `ottla.v1.MirrorSource`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSource {
    pub bootstrap_servers: Vec<(String, u16)>,
    pub tls: bool,
    pub tls_ca: String,
    pub tls_certificate: String,
    pub tls_key: String,
    pub sasl_mechanism: String,
    pub sasl_username: String,
    pub sasl_password: String,
    pub oauth_token_url: String,
    pub oauth_scope: String,
}

impl MirrorSource {
    /// Whether MessagePack contains a source at any depth. It searches for a field name instead of
    /// decoding, so that it also recognizes the records of later releases.
    #[must_use]
    pub fn is_encoded_in(bytes: &[u8]) -> bool {
        const FIELD: &[u8] = b"\xadsasl_password";
        bytes.windows(FIELD.len()).any(|window| window == FIELD)
    }
}

impl fmt::Debug for MirrorSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut source = f.debug_struct("MirrorSource");
        source.field("bootstrap_servers", &self.bootstrap_servers).finish_non_exhaustive()
    }
}

/// The fields are those of `ottla.v1.MirrorOptions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorOptions {
    pub topics: Vec<String>,
    pub exclude_topics: Vec<String>,
    pub groups: Vec<String>,
    pub exclude_groups: Vec<String>,
    pub bytes_per_second: u64,
    pub acls: bool,
    pub follow_deletes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredTopic {
    pub link: String,
    /// All zero if the source has no topic ids.
    pub source_id: [u8; 16],
    /// Set by promotion: for each partition, the last leader epoch in which it was copied.
    pub promoted_epochs: Option<Vec<LeaderEpoch>>,
    /// The metadata offset at which this cluster's own topic became a copy, or 0.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub adopted_at: u64,
    /// After a promotion during a rewind: its [markers](MirrorCheckpoint::markers), with their partitions.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub markers: Vec<(u32, Vec<u8>)>,
}

impl MirroredTopic {
    /// Whether the source's topic with this id is the one that was copied, as far as ids tell.
    #[must_use]
    pub fn is_copy_of(&self, source_id: [u8; 16]) -> bool {
        self.source_id == source_id || [self.source_id, source_id].contains(&[0; 16])
    }
}

/// What a new leader needs besides its log to continue copying a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorCheckpoint {
    /// Each change adds 1, so that a delayed one is rejected.
    pub version: u64,
    /// The source's log start offset at the first contact.
    pub start: Option<Offset>,
    /// The end of a gap that an operator accepted.
    pub skip_to: Offset,
    /// The source's latest leader epochs, each with the offset from which the log has it.
    pub epochs: Vec<(i32, Offset)>,
    /// After swapping roles: the source's epochs up to this one are a copy of this log.
    pub inherited_epoch: Option<i32>,
    /// A time at which nothing was missing, in milliseconds since the Unix epoch.
    pub synced_at_ms: i64,
    /// The cause, and its description for operators.
    pub stopped: Option<(StopReason, String)>,
    /// The kind of loss that an operator accepts until the partition has caught up.
    pub accepted: Option<StopReason>,
    /// The source's end at the first contact. Its retention may overtake the copy below that.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub initial_end: Offset,
    /// Until all in-sync replicas have continued after it.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub rewind: Option<Rewind>,
    /// The transaction markers that the rewind removed, and that earlier records still need.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub markers: Vec<Vec<u8>>,
    /// What was skipped or set aside, a sentence each.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub differences: Vec<String>,
}

const MAX_DIFFERENCES: usize = 4;

impl MirrorCheckpoint {
    /// Whether the log is a former primary's, and may have records that the source lacks.
    #[must_use]
    pub fn needs_comparison(&self) -> bool {
        self.inherited_epoch.is_some() && self.start.is_none()
    }

    /// At the limit, the latest difference replaces the previous one.
    pub fn note_difference(&mut self, text: String) {
        if !self.differences.contains(&text) {
            let more = if self.differences.len() < MAX_DIFFERENCES { "" } else { "among others, " };
            self.differences.truncate(MAX_DIFFERENCES - 1);
            self.differences.push(format!("{more}{text}"));
        }
    }

    /// Drops the fields that the feature level does not allow, and that copying does not need.
    pub fn restrict_to(&mut self, level: super::FeatureLevel) {
        if level < super::FeatureLevel::DISASTER_RECOVERY {
            (self.initial_end, self.differences) = Default::default();
        }
    }
}

/// Why a partition is not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopReason {
    /// The source still mirrors it from this cluster.
    Waiting,
    /// The source deleted records before they were copied.
    Overtaken,
    /// The source may have removed tombstones before they were copied.
    Tombstones,
    /// A batch cannot be stored here.
    Unsupported,
    /// The source lacks records that are here.
    Diverged,
    /// The source's topic was deleted and created again.
    Recreated,
}

impl StopReason {
    /// Whether copying can continue at the same offsets if an operator accepts the loss.
    #[must_use]
    pub fn is_acceptable(self) -> bool {
        matches!(self, Self::Overtaken | Self::Tombstones | Self::Unsupported)
    }
}
