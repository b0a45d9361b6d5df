//! The records of the metadata log, and their encoding: a version byte, then MessagePack with
//! field names.
//!
//! A record states a result ("node 2 leads"), never a request, so replaying it needs no rule
//! that a later release might change. Not their job: how they change an image (`image`), and
//! when they are written (`controller`).
//!
//! Records outlive the release that wrote them. With field names a field can be added without
//! upgrading all nodes at once; a positional format (postcard, bincode) cannot do that, and
//! protobuf would need a second set of types. Within one version only fields may be added that
//! an older node can ignore and still compute the same image. Everything else takes a new
//! version, which older nodes refuse, as they refuse unknown kinds of records.
//!
//! A node can still meet a version that it does not read, for example on a disk that moved to
//! an older release. Such a record is stored and replicated unchanged. The node stops when it
//! is *committed* and has to be applied (`Incompatible`), so its disk stays usable for a newer
//! release.

mod access;
mod broker;
mod config;
mod deleted;
mod feature;
mod group;
mod history;
mod loss;
mod mirror;
mod overrides;
mod partition;
mod placement;
mod producer_ids;
mod remote;
mod request;
mod snapshot;
mod topic;
mod voter;

#[cfg(test)]
pub(crate) mod arbitrary;
#[cfg(test)]
mod tests;

pub use access::{AclAdded, AclRemoved, DecoyKeyDrawn, UserChanged, UserDeleted};
pub use broker::{
    Addresses, BrokerDraining, BrokerFenced, BrokerRegistered, BrokerShutdownStarted,
    BrokerUnfenced, BrokerUnregistered, DEFAULT_LISTENER, ReplicasOffline,
};
pub use config::{
    CleanupPolicy, ClientQuotas, CompressionType, ConfigError, DEFAULT_PARTITIONS, Durability,
    IgnoredOption, KEY_INDEX, KEY_OPTIONS, KEY_PARTITIONER, KeyIndex, LogFilter,
    MAX_MAX_MESSAGE_BYTES, MAX_NODE_MEMORY_BYTES, MAX_NODE_MS, MAX_PARTITIONS_PER_TOPIC,
    MAX_SEGMENT_BYTES, MIN_MAX_MESSAGE_BYTES, MIN_SEGMENT_BYTES, NodeDefault, NodeOption,
    NodeOptions, NodeValue, OPTION_NAMES, OptionEntry, OptionInfo, Quota, Ratio, SchemaValidation,
    TimestampType, TopicConfig, TopicOptions, TopicSource, UNLIMITED, ViolationAction,
    enables_tiering, ignored_option, is_discardable, is_kafka_option, is_schema_option,
    node_option, node_options, topic_option, topic_options,
};
pub use deleted::{
    DeletedPartition, DeletedTopic, DeletedTopicChanged, DeletionState, MarkersChanged,
};
pub use feature::{FeatureLevel, FeatureLevelFinalised, FeatureLevels};
pub use group::{GroupConfig, GroupConfigChanged};
pub use history::HistoryExtended;
pub use loss::{AcceptedLoss, LossKind, LossesChanged, MAX_HOLES};
pub use mirror::{
    MIRRORED_OPTIONS, MirrorChanged, MirrorCheckpoint, MirrorLink, MirrorOptions, MirrorSource,
    MirroredGroups, MirroredTopic, StopReason,
};
pub use overrides::{ConfigChanged, ConfigResource};
pub use partition::{
    Leadership, PartitionChanged, PartitionCreated, Reassignment, ReassignmentChange,
};
pub use placement::{
    AutopilotMode, ClusterPlacement, DiskPressure, MoveReason, NodePlacement, Outage,
    PlacementChanged, TopicPlacement, TopicRestore,
};
pub use producer_ids::ProducerIdsAllocated;
pub use remote::{
    BucketClaim, CopyState, ManifestSummary, ObjectId, ObjectSpan, RemoteChanged, RemoteLog,
    Tiering,
};
pub use request::RequestCarriedOut;
pub use snapshot::SnapshotEnded;
pub use topic::{TopicConfigChanged, TopicCreated, TopicDeleted, TopicGrown};
pub use voter::{DirectoryRetired, VoterDirectoryRecorded};

use ottla_proto::{SHARES_TOPIC, TRANSACTIONS_TOPIC};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::io::Cursor;

/// The newest version that this release reads. A record is written in the oldest version that
/// can express it, so that older nodes refuse only what they would misread. A new version
/// needs an entry in `feature` too.
pub const RECORD_VERSION: u8 = 15;

/// The oldest version that this release reads.
pub const OLDEST_RECORD_VERSION: u8 = 1;

/// First version with eligible leader replicas, and with empty ISRs.
const ELR_VERSION: u8 = 2;

/// First version with growing topics.
const GROWTH_VERSION: u8 = 3;
/// First version with the removal of nodes.
const DEPARTURES_VERSION: u8 = 3;

/// First version that remembers executed requests.
const REQUEST_VERSION: u8 = 4;

/// First version with reassignments.
const REASSIGNMENT_VERSION: u8 = 5;

/// First version with feature levels.
const LEVEL_VERSION: u8 = 6;

/// First version with drains.
const DRAIN_VERSION: u8 = 7;

/// First version with options of the cluster and its nodes.
const CONFIG_VERSION: u8 = 8;

/// First version with producer ids from the controller.
const PRODUCER_IDS_VERSION: u8 = 9;

/// First version whose releases ignore unknown options of nodes. New ones need no version of
/// their own.
const KEPT_OPTIONS_VERSION: u8 = 10;

/// First version in which topics limit the timestamps of their records.
const DATES_VERSION: u8 = 11;

/// First version with users and ACLs, and with transactions.
const ACCESS_VERSION: u8 = 12;

/// First version in which `max.message.bytes` may exceed 8 MiB.
const LARGE_BATCHES_VERSION: u8 = 13;

/// First version with named listeners, and with a user's latest password.
const LISTENERS_VERSION: u8 = 13;

/// First version with mirrors.
const MIRRORS_VERSION: u8 = 13;

/// First version with topic options without effect, and with an empty `cleanup.policy`.
const KAFKA_OPTIONS_VERSION: u8 = 13;

/// First version with options of groups.
const GROUP_CONFIG_VERSION: u8 = 13;

/// First version with tiered storage.
const TIERING_VERSION: u8 = 13;

/// First version with a cluster identity, and with the epoch of the last unclean election.
const SAFE_RECOVERY_VERSION: u8 = 14;

/// First version with history ids, accepted losses and single stored markers.
const LOSS_TRACKING_VERSION: u8 = 15;

/// First version with targets for the planner, and with the reasons of its moves.
const AUTOPILOT_VERSION: u8 = 15;

/// Adds the topic option `key.partitioner`.
const PARTITIONER_VERSION: u8 = 15;

/// Adds the topic options `schema.*`.
const SCHEMAS_VERSION: u8 = 15;

/// One record of the metadata log.
///
/// Inside other messages it is serialised as the byte string of [`encode`](Self::encode), so
/// the version byte travels with every record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum MetadataRecord {
    /// A process registered as a broker.
    BrokerRegistered(BrokerRegistered),
    /// A broker lost its leaderships and ISR memberships.
    BrokerFenced(BrokerFenced),
    /// A broker can lead and join ISRs.
    BrokerUnfenced(BrokerUnfenced),
    /// A broker started a controlled shutdown.
    BrokerShutdownStarted(BrokerShutdownStarted),
    /// A drain of a broker started or was cancelled.
    BrokerDraining(BrokerDraining),
    /// A node was removed.
    BrokerUnregistered(BrokerUnregistered),
    /// The disk under some replicas of a broker failed.
    ReplicasOffline(ReplicasOffline),
    /// A topic was created; its partitions follow.
    TopicCreated(TopicCreated),
    /// The options of a topic changed.
    TopicConfigChanged(TopicConfigChanged),
    /// The options of the cluster or a node changed. Boxed, because it is large and rare.
    ConfigChanged(Box<ConfigChanged>),
    /// Partitions were added to a topic; they follow.
    TopicGrown(TopicGrown),
    /// A topic and all its partitions were deleted.
    TopicDeleted(TopicDeleted),
    /// A partition was created, with its whole state.
    PartitionCreated(PartitionCreated),
    /// The ISR, the leader or the assignment of a partition changed.
    PartitionChanged(PartitionChanged),
    /// The data directory of a member of the quorum.
    VoterDirectoryRecorded(VoterDirectoryRecorded),
    /// A data directory was given up for good.
    DirectoryRetired(DirectoryRetired),
    /// A request was executed and must not be repeated.
    RequestCarriedOut(RequestCarriedOut),
    /// A block of producer ids was allocated.
    ProducerIdsAllocated(ProducerIdsAllocated),
    /// The cluster's feature level was raised.
    FeatureLevelFinalised(FeatureLevelFinalised),
    /// A user was created or changed.
    UserChanged(UserChanged),
    /// A user was deleted.
    UserDeleted(UserDeleted),
    /// An ACL was added.
    AclAdded(AclAdded),
    /// An ACL was removed.
    AclRemoved(AclRemoved),
    /// A secret that hides which users there are.
    DecoyKeyDrawn(DecoyKeyDrawn),
    /// A mirror, or one of its topics or partitions, changed.
    MirrorChanged(Box<MirrorChanged>),
    /// The options of a consumer group changed.
    GroupConfigChanged(GroupConfigChanged),
    /// The claim of the bucket, or the remote log of a partition, changed.
    RemoteChanged(Box<RemoteChanged>),
    /// What is kept of a deleted topic changed.
    DeletedTopicChanged(DeletedTopicChanged),
    /// A marker of a deleted topic was stored, or those of a partition were written.
    MarkersChanged(MarkersChanged),
    /// A partition has lost records.
    LossesChanged(LossesChanged),
    /// Another controller has started to write.
    HistoryExtended(HistoryExtended),
    /// A target or constraint of the planner changed.
    PlacementChanged(PlacementChanged),
    /// Last record of a snapshot.
    SnapshotEnded(SnapshotEnded),
}

/// The reason why bytes are not a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// There is no version byte.
    #[error("empty metadata record")]
    Empty,
    /// Written by a newer release. To guess its meaning could make two nodes disagree.
    #[error(
        "metadata record of version {found}, this release reads versions \
         {OLDEST_RECORD_VERSION} to {RECORD_VERSION}"
    )]
    UnknownVersion {
        /// The version byte that was read.
        found: u8,
    },
    /// The version is known, but the rest is not a valid record.
    #[error("malformed metadata record: {0}")]
    Malformed(String),
    /// A whole record, followed by more bytes.
    #[error("{0} bytes after a metadata record")]
    TrailingBytes(usize),
}

/// Gives the derived, tagged form, while `MetadataRecord` itself serialises as
/// a byte string.
struct Tagged<T>(T);

impl Serialize for Tagged<&MetadataRecord> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        MetadataRecord::serialize(self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Tagged<MetadataRecord> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        MetadataRecord::deserialize(deserializer).map(Self)
    }
}

impl MetadataRecord {
    /// Encodes the record for the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.version()];
        let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
        Serialize::serialize(&Tagged(self), &mut serializer)
            .expect("plain structs always serialise into memory");
        bytes
    }

    fn topic_options(&self) -> Option<&TopicOptions> {
        match self {
            Self::TopicCreated(record) => Some(record.config.options()),
            Self::TopicConfigChanged(record) => Some(record.config.options()),
            Self::ConfigChanged(record) => Some(record.topics.options()),
            _ => None,
        }
    }

    fn version(&self) -> u8 {
        let options = self.topic_options();
        match self {
            Self::MarkersChanged(_) | Self::LossesChanged(_) | Self::HistoryExtended(_) => {
                LOSS_TRACKING_VERSION
            }
            Self::PlacementChanged(_)
            | Self::PartitionCreated(PartitionCreated {
                reassignment: Some(Reassignment { reason: Some(_), .. }),
                ..
            })
            | Self::PartitionChanged(PartitionChanged {
                reassignment:
                    Some(ReassignmentChange::UnderWay(Reassignment { reason: Some(_), .. })),
                ..
            }) => AUTOPILOT_VERSION,
            _ if options.is_some_and(|it| it.key_partitioner.is_some()) => PARTITIONER_VERSION,
            _ if options.is_some_and(|it| it.has_schema_options()) => SCHEMAS_VERSION,
            Self::DeletedTopicChanged(_) => SAFE_RECOVERY_VERSION,
            Self::TopicCreated(record) if record.renamed.is_some() => SAFE_RECOVERY_VERSION,
            _ if options.is_some_and(|it| {
                it.deletion_protection.is_some()
                    || it.key_index.is_some()
                    || it.key_expiry_enable.is_some()
            }) =>
            {
                SAFE_RECOVERY_VERSION
            }
            _ if options.is_some_and(TopicOptions::allows_large_batches) => LARGE_BATCHES_VERSION,
            _ if options.is_some_and(TopicOptions::needs_kafka_options) => KAFKA_OPTIONS_VERSION,
            _ if options.is_some_and(TopicOptions::came_with_dates) => DATES_VERSION,
            // Nodes of older releases could not lead its partitions.
            Self::TopicCreated(record)
                if [SHARES_TOPIC, TRANSACTIONS_TOPIC].contains(&&*record.name) =>
            {
                ACCESS_VERSION
            }
            Self::BrokerRegistered(record) if !record.listeners.is_empty() => LISTENERS_VERSION,
            Self::UserChanged(record) if record.user.latest.is_some() => LISTENERS_VERSION,
            Self::MirrorChanged(record) if record.needs_safe_recovery() => SAFE_RECOVERY_VERSION,
            Self::MirrorChanged(_) => MIRRORS_VERSION,
            Self::GroupConfigChanged(_) => GROUP_CONFIG_VERSION,
            Self::RemoteChanged(record) => match &**record {
                RemoteChanged::Log { log, .. }
                    if log.copy != CopyState::Current || !log.truncations.is_empty() =>
                {
                    SAFE_RECOVERY_VERSION
                }
                _ => TIERING_VERSION,
            },
            Self::TopicGrown(_) => GROWTH_VERSION,
            Self::FeatureLevelFinalised(FeatureLevelFinalised { identity: Some(_), .. })
            | Self::PartitionCreated(PartitionCreated { unclean_epoch: Some(_), .. })
            | Self::PartitionChanged(PartitionChanged { unclean_epoch: Some(_), .. }) => {
                SAFE_RECOVERY_VERSION
            }
            Self::PartitionCreated(record) if record.needs_reassignment() => REASSIGNMENT_VERSION,
            Self::PartitionChanged(record) if record.needs_reassignment() => REASSIGNMENT_VERSION,
            Self::PartitionCreated(record) if record.needs_elr() => ELR_VERSION,
            Self::PartitionChanged(record) if record.needs_elr() => ELR_VERSION,
            Self::BrokerUnregistered(_) | Self::DirectoryRetired(_) => DEPARTURES_VERSION,
            Self::RequestCarriedOut(_) => REQUEST_VERSION,
            Self::FeatureLevelFinalised(_) => LEVEL_VERSION,
            Self::BrokerDraining(_) => DRAIN_VERSION,
            Self::ConfigChanged(record) if !record.nodes.are_first() => KEPT_OPTIONS_VERSION,
            Self::ConfigChanged(_) => CONFIG_VERSION,
            Self::ProducerIdsAllocated(_) => PRODUCER_IDS_VERSION,
            Self::UserChanged(_)
            | Self::UserDeleted(_)
            | Self::AclAdded(_)
            | Self::AclRemoved(_)
            | Self::DecoyKeyDrawn(_) => ACCESS_VERSION,
            _ => OLDEST_RECORD_VERSION,
        }
    }

    /// The lowest feature level that allows this record.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::of_version(self.version())
    }

    /// Decodes a record that this release or an older one wrote.
    ///
    /// # Errors
    /// Anything but exactly one whole record of a known version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&version, body) = bytes.split_first().ok_or(DecodeError::Empty)?;
        if !(OLDEST_RECORD_VERSION..=RECORD_VERSION).contains(&version) {
            return Err(DecodeError::UnknownVersion { found: version });
        }
        let mut deserializer = rmp_serde::Deserializer::new(Cursor::new(body));
        let Tagged(record) = Deserialize::deserialize(&mut deserializer)
            .map_err(|error: rmp_serde::decode::Error| DecodeError::Malformed(error.to_string()))?;
        let read = usize::try_from(deserializer.position()).unwrap_or(usize::MAX);
        match body.len().saturating_sub(read) {
            0 => Ok(record),
            trailing => Err(DecodeError::TrailingBytes(trailing)),
        }
    }
}

impl Serialize for MetadataRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for MetadataRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(RecordVisitor)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

struct RecordVisitor;

impl Visitor<'_> for RecordVisitor {
    type Value = MetadataRecord;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a metadata record")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<MetadataRecord, E> {
        MetadataRecord::decode(bytes).map_err(E::custom)
    }
}

macro_rules! from_each {
    ($($name:ident),*) => {
        $(impl From<$name> for MetadataRecord {
            fn from(record: $name) -> Self {
                Self::$name(record)
            }
        })*
    };
}

impl From<ConfigChanged> for MetadataRecord {
    fn from(record: ConfigChanged) -> Self {
        Self::ConfigChanged(Box::new(record))
    }
}

impl From<MirrorChanged> for MetadataRecord {
    fn from(record: MirrorChanged) -> Self {
        Self::MirrorChanged(Box::new(record))
    }
}

impl From<RemoteChanged> for MetadataRecord {
    fn from(record: RemoteChanged) -> Self {
        Self::RemoteChanged(Box::new(record))
    }
}

from_each!(
    BrokerRegistered,
    BrokerFenced,
    BrokerUnfenced,
    BrokerShutdownStarted,
    BrokerUnregistered,
    BrokerDraining,
    DirectoryRetired,
    ReplicasOffline,
    TopicCreated,
    TopicConfigChanged,
    TopicGrown,
    TopicDeleted,
    DeletedTopicChanged,
    MarkersChanged,
    LossesChanged,
    HistoryExtended,
    PlacementChanged,
    PartitionCreated,
    PartitionChanged,
    VoterDirectoryRecorded,
    RequestCarriedOut,
    ProducerIdsAllocated,
    FeatureLevelFinalised,
    UserChanged,
    UserDeleted,
    AclAdded,
    AclRemoved,
    DecoyKeyDrawn,
    GroupConfigChanged,
    SnapshotEnded
);
