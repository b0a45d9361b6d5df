//! Feature levels: which record versions a cluster may contain (Kafka's `metadata.version`,
//! KIP-584).
//!
//! A release reads all levels up to its newest one. The cluster writes only what its
//! *finalised* level allows. So the level stays during a rolling upgrade, and an operator
//! raises it afterwards. There is no downgrade, because the log may contain what a level
//! allows.
//!
//! Not its job: who may raise the level, and when (`controller::features`).

use super::RECORD_VERSION;
use ottla_proto::ClusterIdentity;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The newest record version of each level, starting with level 1. A new record version gets a
/// new entry, unless no release contains the last entry yet. A level that only changes other
/// formats repeats the previous version.
const NEWEST_VERSIONS: [u8; 8] = [6, 9, 10, 12, 13, 14, 15, 15];

/// A feature level of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The first level. It applies if no record says otherwise.
    pub const FIRST: Self = Self(1);

    /// From this level on topics can limit the timestamps of their records, and have a limit
    /// by default; and they can say how their records are compressed.
    pub const DATES: Self = Self(4);

    /// From this level on there are transactions.
    pub const TRANSACTIONS: Self = Self(4);

    /// From this level on the membership of classic groups is stored.
    pub const CLASSIC_GROUPS: Self = Self(5);

    /// From this level on no node omits transactions from a listing.
    pub const COMPLETE_TRANSACTION_LISTS: Self = Self(5);

    /// From this level on a group can have members of both protocols.
    pub const MIXED_GROUPS: Self = Self(5);

    /// From this level on consumer groups have options.
    pub const GROUP_CONFIGS: Self = Self(5);

    /// From this level on a queue stores its topics, not only their partitions.
    pub const QUEUE_TOPICS: Self = Self(5);

    /// From this level on a queue stores bindings, limits, push settings and causes of failure.
    pub const QUEUE_ROUTING: Self = Self(5);

    /// From this level on a worker can leave its queue and keep its leases.
    pub const LEAVE_WITH_LEASES: Self = Self(5);

    /// From this level on small appends are synced through a journal, which older releases would
    /// not replay.
    pub const JOURNAL: Self = Self(5);

    /// From this level on a batch may exceed 8 MiB, which older releases take for corruption.
    pub const LARGE_BATCHES: Self = Self(5);

    /// From this level on topic options without effect are stored, and `cleanup.policy` can be
    /// empty.
    pub const KAFKA_OPTIONS: Self = Self(5);

    /// From this level on nodes register their named listeners.
    pub const LISTENERS: Self = Self(5);

    /// From this level on a user's entry says which of its passwords was set last.
    pub const LATEST_PASSWORD: Self = Self(5);

    /// From this level on there is tiered storage.
    pub const TIERING: Self = Self(5);

    /// From this level on the cluster has an identity, elections without an ISR compare logs, and
    /// damaged segments are repaired.
    pub const SAFE_RECOVERY: Self = Self(6);

    /// From this level on mirrors rewind logs and remember losses, the bucket keeps earlier
    /// positions, and queues pass unreadable records.
    pub const DISASTER_RECOVERY: Self = Self(6);

    /// From this level on a queue stores lease durations, push headers, and the timing of jobs.
    pub const JOB_TIMING: Self = Self(6);

    /// From this level on there are conditional appends and key indexes.
    pub const KEYS: Self = Self(6);

    /// From this level on the metadata identifies its history, and stores accepted losses and single
    /// markers. Logs store their purge horizon, and a known loss needs an operator's consent.
    pub const LOSS_TRACKING: Self = Self(7);

    /// From this level on, the journal holds leader epochs and may have its own volume, and recovery
    /// points cover transactions.
    pub const LARGE_DISKS: Self = Self(7);

    /// From this level on, the metadata holds full disks and the targets of the planner.
    pub const AUTOPILOT: Self = Self(7);

    /// From this level on, groups store negative offsets and their retention, queues can start by age,
    /// `auto_create_topics` is dynamic, and there are quotas for the default user and a user's client id.
    pub const KAFKA_PARITY: Self = Self(7);

    /// From this level on, a redrive reopens jobs, topics name their partitioner, and replicas copy
    /// key indexes.
    pub const KEYS_WITH_QUEUES: Self = Self(7);

    /// From this level on, the schema registry accepts changes, and topics can validate records.
    pub const SCHEMAS: Self = Self(7);

    /// From this level on, logs store the checksums of their indexes.
    pub const INDEX_CHECKSUMS: Self = Self(8);

    /// From this level on, every controller checks fencing tokens.
    pub const FENCING_TOKENS: Self = Self(8);

    /// From this level on, a group stores the epoch in which a member gained each partition.
    pub const PARTITION_GAIN_EPOCHS: Self = Self(8);

    /// From this level on, coordinators remember deleted queues, and list the ordered ones of a topic.
    pub const QUEUE_CONSENT: Self = Self(8);

    /// The newest level that this release supports.
    #[expect(clippy::cast_possible_truncation, reason = "a handful")]
    pub const NEWEST: Self = Self(NEWEST_VERSIONS.len() as u16);

    /// The lowest level that allows a record version.
    pub(super) fn of_version(version: u8) -> Self {
        let levels = (Self::FIRST.0..).zip(NEWEST_VERSIONS);
        let allows = levels.map(|(level, newest)| (Self(level), newest));
        allows.into_iter().find(|(_, newest)| *newest >= version).map_or(Self::NEWEST, |(at, _)| at)
    }
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

// Every version belongs to a level.
const _: () = assert!(NEWEST_VERSIONS[NEWEST_VERSIONS.len() - 1] == RECORD_VERSION);

/// The levels that a release supports. The first one, for nodes that registered before levels
/// existed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevels {
    /// The oldest supported level.
    pub min: FeatureLevel,
    /// The newest supported level.
    pub max: FeatureLevel,
}

impl FeatureLevels {
    /// The levels that this release supports.
    pub const SUPPORTED: Self = Self { min: FeatureLevel::FIRST, max: FeatureLevel::NEWEST };

    /// Whether the release can join a cluster of this level.
    #[must_use]
    pub fn contains(&self, level: FeatureLevel) -> bool {
        (self.min..=self.max).contains(&level)
    }

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "for serde")]
    pub(super) fn are_first(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for FeatureLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.min, self.max)
    }
}

/// The cluster's feature level is raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelFinalised {
    /// The new level, higher than the previous one.
    pub level: FeatureLevel,
    /// The cluster's identity, from [`FeatureLevel::SAFE_RECOVERY`] on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<ClusterIdentity>,
}
