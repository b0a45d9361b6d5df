//! Options of topics (here) and of nodes (`node`): names, defaults, bounds, parsing. One table
//! of each serves the configuration file, the metadata and the command line.
//!
//! Only options that were set explicitly are stored, so a default can change without affecting
//! them.
//!
//! A topic option that this release does not know is refused, because elections and the high
//! watermark depend on topic options. An unknown *node* option, which a newer release set, is
//! kept as text in image and snapshots, and ignored: refusing it would stop every node that is
//! not upgraded yet. A record version for each new node option would be safe too, but easy to
//! forget.

mod describe;
mod error;
mod fixed;
mod ignored;
mod info;
mod keys;
mod node;
mod node_value;
mod quotas;
mod schemas;
mod tiering;
mod values;

#[cfg(test)]
mod kafka_tests;
#[cfg(test)]
mod tests;

pub use describe::OptionEntry;
pub use error::ConfigError;
pub use ignored::{IgnoredOption, ignored_option};
pub use info::OptionInfo;
pub use keys::{KEY_INDEX, KEY_OPTIONS, KEY_PARTITIONER, KeyIndex};
pub use node::{NodeOptions, node_option, node_options};
pub use node_value::{MAX_NODE_MEMORY_BYTES, MAX_NODE_MS, NodeDefault, NodeOption, NodeValue};
pub use quotas::{ClientQuotas, Quota};
pub use schemas::is_schema_option;
pub use tiering::{enables_tiering, is_discardable, is_kafka_option};
pub use values::{
    CleanupPolicy, CompressionType, Durability, LogFilter, Ratio, SchemaValidation, TimestampType,
    ViolationAction,
};

use ottla_proto::{MAX_BATCH_BYTES, Partitioner, STANDARD_BATCH_BYTES};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use tiering::INHERITED;
use values::{A_WHOLE_NUMBER, OptionValue};

/// Smallest `max.message.bytes`, in bytes. A batch has a header of 61 bytes, so a smaller
/// limit would refuse every write.
pub const MIN_MAX_MESSAGE_BYTES: u32 = 100;

/// Largest `max.message.bytes`, in bytes.
#[expect(clippy::cast_possible_truncation, reason = "65 MiB")]
pub const MAX_MAX_MESSAGE_BYTES: u32 = MAX_BATCH_BYTES as u32;

/// Smallest `segment.bytes`. Smaller segments would be mostly overhead.
pub const MIN_SEGMENT_BYTES: u64 = 4096;

/// Largest `segment.bytes`: index entries store positions in 31 bits, as in Kafka.
pub const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

/// Most partitions of a topic. One entry of the metadata log creates them all, with about 200
/// bytes for each.
pub const MAX_PARTITIONS_PER_TOPIC: u32 = 10_000;

/// Default of `num_partitions`.
pub const DEFAULT_PARTITIONS: u32 = 1;

/// Means "no limit" where an option allows that.
pub const UNLIMITED: i64 = -1;

/// Kafka's "never": the largest value of times and counts.
const MAX_LONG: u64 = i64::MAX as u64;

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Generates the option structs from one table: field, type, name, default, smallest and
/// largest value (inclusive). The doc comments are shown to users.
macro_rules! options {
    ($(
        $(#[doc = $doc:literal])*
        $field:ident: $type:ty = $name:literal, $default:expr, $least:expr, $most:expr;
    )*) => {
        /// The options that are set explicitly; an absent one has its default.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct TopicOptions {
            $(
                #[doc = concat!("`", $name, "`.")]
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )*
            /// The values of options without effect ([`IgnoredOption`]), by name.
            #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
            pub ignored: BTreeMap<String, String>,
        }

        /// A topic's options in force, and the source of each. Serialises only the options
        /// that are set on the topic: the cluster's defaults have a record of their own.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(try_from = "TopicOptions", into = "TopicOptions")]
        pub struct TopicConfig {
            $($(#[doc = $doc])* pub $field: $type,)*
            options: TopicOptions,
            /// The cluster's defaults.
            inherited: Arc<TopicOptions>,
        }

        /// The names of the topic options that have an effect, in display order.
        pub const OPTION_NAMES: &[&str] = &[$($name),*];

        impl TopicOptions {
            fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
                match name {
                    $($name => self.$field = Some(parse($name, value)?),)*
                    _ => {
                        let option = ignored_option(name).ok_or_else(|| unknown(name))?;
                        self.ignored.insert(name.to_owned(), option.normalize(value)?);
                    }
                }
                Ok(())
            }

            fn unset(&mut self, name: &str) -> Result<(), ConfigError> {
                match name {
                    $($name => self.$field = None,)*
                    _ if ignored_option(name).is_some() => _ = self.ignored.remove(name),
                    _ => return Err(unknown(name)),
                }
                Ok(())
            }

            fn check_bounds(&self) -> Result<(), ConfigError> {
                $(within($name, self.$field, $least, $most)?;)*
                Ok(())
            }
        }

        impl TopicConfig {
            fn resolve(options: TopicOptions, inherited: Arc<TopicOptions>) -> Self {
                Self {
                    $($field: options.$field.or(inherited.$field).unwrap_or($default),)*
                    options,
                    inherited,
                }
            }

            /// Every option that has an effect, with its name, its value and its source.
            pub fn entries(&self) -> impl Iterator<Item = (&'static str, String, TopicSource)> {
                let source = |topic: bool, cluster: bool| match (topic, cluster) {
                    (true, _) => TopicSource::Topic,
                    (false, true) => TopicSource::Cluster,
                    (false, false) => TopicSource::Default,
                };
                [$((
                    $name,
                    self.$field.to_string(),
                    source(self.options.$field.is_some(), self.inherited.$field.is_some()),
                )),*].into_iter()
            }
        }

        /// The topic options that have an effect. All of them can change while the topic is in use.
        #[must_use]
        pub fn topic_options() -> Vec<OptionInfo> {
            vec![$(listed::<$type>($name, concat!($($doc),*), $default, $least, $most)),*]
        }
    };
}

options! {
    /// Whether old records are deleted, compacted to the latest record of each key, or both. If it
    /// is empty, all records are kept.
    cleanup_policy: CleanupPolicy = "cleanup.policy",
        CleanupPolicy::Delete, CleanupPolicy::Keep, CleanupPolicy::CompactDelete;
    /// The compression of stored batches. The leader recompresses batches that use another codec.
    compression_type: CompressionType = "compression.type",
        CompressionType::Producer, CompressionType::Producer, CompressionType::Zstd;
    /// How long compaction keeps a tombstone after it was first cleaned.
    delete_retention_ms: u64 = "delete.retention.ms", DAY_MS, 0, MAX_LONG;
    /// Whether requests to delete the topic are rejected, even those of superusers.
    deletion_protection: bool = "deletion.protection", false, false, true;
    /// Whether an acknowledged record is synced to disk, or only in the memory of its replicas.
    durability: Durability = "durability", Durability::Disk, Durability::Disk, Durability::Memory;
    /// How many records may stay unsynced if no producer waits for a sync. The largest value means
    /// no limit.
    flush_messages: u64 = "flush.messages", MAX_LONG, 1, MAX_LONG;
    /// How long a record may stay unsynced if no producer waits for a sync. The largest value leaves
    /// it to the operating system.
    flush_ms: u64 = "flush.ms", MAX_LONG, 0, MAX_LONG;
    /// The bytes of log per index entry.
    index_interval_bytes: u32 = "index.interval.bytes", 4096, 0, i32::MAX.unsigned_abs();
    /// Allows retention on a topic with a key index, or turning on its compaction. Both delete the
    /// history of keys.
    key_expiry_enable: bool = "key.expiry.enable", false, false, true;
    /// Whether records can be read by key, and appended on condition of a key's version. It shows
    /// `checking` until the keys of existing records are known to be in the right partitions.
    key_index: KeyIndex = "key.index", KeyIndex::Off, KeyIndex::Off, KeyIndex::On;
    /// How keys are assigned to partitions: by the default of Java, librdkafka or sarama. Ottla's
    /// clients follow it, and a key index enforces it.
    key_partitioner: Partitioner = "key.partitioner", Partitioner::Murmur2, Partitioner::Murmur2,
        Partitioner::Fnv1a;
    /// With tiered storage, uploaded segments are deleted from disk while the rest has at least this
    /// size. -2 means retention.bytes, and -1 no limit.
    local_retention_bytes: i64 = "local.retention.bytes", INHERITED, INHERITED, i64::MAX;
    /// With tiered storage, the age at which uploaded segments are deleted from disk. -2 means
    /// retention.ms, and -1 no limit.
    local_retention_ms: i64 = "local.retention.ms", INHERITED, INHERITED, i64::MAX;
    /// The age at which records are compacted regardless of the dirty ratio. The largest value
    /// means no limit.
    max_compaction_lag_ms: u64 = "max.compaction.lag.ms", MAX_LONG, 1, MAX_LONG;
    /// The maximum size of a record batch.
    max_message_bytes: u32 = "max.message.bytes",
        1024 * 1024 + 12, MIN_MAX_MESSAGE_BYTES, MAX_MAX_MESSAGE_BYTES;
    /// How far a record's timestamp may be ahead of the leader's clock. A timestamp in the far
    /// future would block retention. The largest value means no limit.
    message_timestamp_after_max_ms: u64 = "message.timestamp.after.max.ms", HOUR_MS, 0, MAX_LONG;
    /// How far a record's timestamp may be behind the leader's clock. The largest value means no
    /// limit.
    message_timestamp_before_max_ms: u64 = "message.timestamp.before.max.ms",
        MAX_LONG, 0, MAX_LONG;
    /// Whether the producer or the leader sets timestamps.
    message_timestamp_type: TimestampType = "message.timestamp.type",
        TimestampType::CreateTime, TimestampType::CreateTime, TimestampType::LogAppendTime;
    /// The fraction of the log that must be uncompacted before compaction starts.
    min_cleanable_dirty_ratio: Ratio = "min.cleanable.dirty.ratio",
        Ratio::from_permille(500), Ratio::from_permille(0), Ratio::WHOLE;
    /// The minimum age of a record before it can be compacted.
    min_compaction_lag_ms: u64 = "min.compaction.lag.ms", 0, 0, MAX_LONG;
    /// The number of in-sync replicas that a write with acks=all needs, capped at the number of
    /// replicas. The default of 2 tolerates one failure among three replicas, and keeps every
    /// acknowledged record on at least two disks.
    min_insync_replicas: u32 = "min.insync.replicas", 2, 1, u32::MAX;
    /// Stops uploads. Records that are in the bucket stay readable.
    remote_log_copy_disable: bool = "remote.log.copy.disable", false, false, true;
    /// Allows turning tiered storage off, which deletes the topic's records from the bucket.
    remote_log_delete_on_disable: bool = "remote.log.delete.on.disable", false, false, true;
    /// Whether records are uploaded to the cluster's bucket.
    remote_storage_enable: bool = "remote.storage.enable", false, false, true;
    /// The oldest segments are deleted while the rest of the partition has at least this size. -1
    /// means no limit.
    retention_bytes: i64 = "retention.bytes", UNLIMITED, UNLIMITED, i64::MAX;
    /// The age at which segments are deleted. -1 means no limit.
    retention_ms: i64 = "retention.ms", 7 * DAY_MS.cast_signed(), UNLIMITED, i64::MAX;
    /// Like schema.value.validation, for keys and the subject TOPIC-key.
    schema_key_validation: SchemaValidation = "schema.key.validation", SchemaValidation::None,
        SchemaValidation::None, SchemaValidation::Json;
    /// Like schema.value.version, for keys.
    schema_key_version: i64 = "schema.key.version", -1, -1, i64::from(i32::MAX);
    /// Whether a batch with a record that violates its schema is rejected, or written and counted.
    schema_validation_action: ViolationAction = "schema.validation.action", ViolationAction::Reject,
        ViolationAction::Reject, ViolationAction::Count;
    /// Checks values against the subject TOPIC-value: their schema id, also their full payload, or
    /// plain JSON without an id.
    schema_value_validation: SchemaValidation = "schema.value.validation", SchemaValidation::None,
        SchemaValidation::None, SchemaValidation::Json;
    /// The version of the JSON Schema for schema.value.validation=json. Below 1, it is the latest.
    schema_value_version: i64 = "schema.value.version", -1, -1, i64::from(i32::MAX);
    /// The size at which a new segment is started.
    segment_bytes: u64 = "segment.bytes", 1024 * 1024 * 1024, MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES;
    /// The age at which a new segment is started.
    segment_ms: u64 = "segment.ms", 7 * DAY_MS, 1, MAX_LONG;
    /// Whether an out-of-sync replica may become leader when no replica with all acknowledged
    /// records is available. The records that it lacks are lost.
    unclean_leader_election_enable: bool = "unclean.leader.election.enable", false, false, true;
}

/// The source of a topic option's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicSource {
    /// It is set on the topic.
    Topic,
    /// It is set on the cluster, as the default of all topics.
    Cluster,
    /// The built-in default.
    Default,
}

impl TopicOptions {
    /// Whether `max.message.bytes` needs
    /// [`FeatureLevel::LARGE_BATCHES`](super::FeatureLevel::LARGE_BATCHES).
    pub(in crate::records) fn allows_large_batches(&self) -> bool {
        self.max_message_bytes.is_some_and(|bytes| bytes as usize > STANDARD_BATCH_BYTES)
    }

    /// Whether an option is set that came with [`FeatureLevel::DATES`](super::FeatureLevel::DATES).
    pub(in crate::records) fn came_with_dates(&self) -> bool {
        self.compression_type.is_some()
            || self.message_timestamp_after_max_ms.is_some()
            || self.message_timestamp_before_max_ms.is_some()
    }

    /// Whether a value is set that needs
    /// [`FeatureLevel::KAFKA_OPTIONS`](super::FeatureLevel::KAFKA_OPTIONS).
    pub(in crate::records) fn needs_kafka_options(&self) -> bool {
        !self.ignored.is_empty()
            || self.has_tiering_options()
            || self.cleanup_policy == Some(CleanupPolicy::Keep)
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self::resolve(TopicOptions::default(), Arc::default())
    }
}

impl TopicConfig {
    /// Whether the topic checks its records against this one of its two subjects.
    #[must_use]
    pub fn validates_subject(&self, subject: &str) -> bool {
        let is_key = subject.ends_with("-key");
        let mode = if is_key { self.schema_key_validation } else { self.schema_value_validation };
        mode != SchemaValidation::None
    }

    /// Reads options by name.
    ///
    /// # Errors
    /// The first option, by name, that is unknown or has a value it cannot
    /// take.
    pub fn parse<K: AsRef<str>, V: AsRef<str>>(
        options: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let set = options
            .into_iter()
            .map(|(name, value)| (name.as_ref().to_owned(), value.as_ref().to_owned()))
            .collect();
        Self::default().altered(&set, &BTreeSet::new())
    }

    /// The same options with other defaults of the cluster. [`check`](Self::check) tells
    /// whether they contradict each other.
    #[must_use]
    pub fn with_defaults(&self, defaults: &Arc<TopicOptions>) -> Self {
        Self::resolve(self.options.clone(), Arc::clone(defaults))
    }

    /// Sets some options and resets others to their defaults.
    ///
    /// # Errors
    /// The first option, by name, that is unknown, has an invalid value, or is to be both set
    /// and unset.
    pub fn altered(
        &self,
        set: &BTreeMap<String, String>,
        unset: &BTreeSet<String>,
    ) -> Result<Self, ConfigError> {
        let mut options = self.options.clone();
        for name in unset {
            if set.contains_key(name) {
                return Err(ConfigError::SetAndUnset { name: name.clone() });
            }
            options.unset(name)?;
        }
        for (name, value) in set {
            options.set(name, value)?;
        }
        options.check_bounds()?;
        let config = Self::resolve(options, Arc::clone(&self.inherited));
        config.check()?;
        Ok(config)
    }

    /// Checks that the values in force do not contradict each other.
    ///
    /// # Errors
    /// The option that contradicts another.
    pub fn check(&self) -> Result<(), ConfigError> {
        let (least, most) = (self.min_compaction_lag_ms, self.max_compaction_lag_ms);
        if least > most {
            return Err(ConfigError::BadValue {
                name: "min.compaction.lag.ms",
                value: least.to_string(),
                expected: format!("at most max.compaction.lag.ms, which is {most}"),
            });
        }
        self.check_local_retention()
    }

    /// The options that are set on the topic, in the form that [`parse`](Self::parse) reads.
    #[must_use]
    pub fn set_options(&self) -> BTreeMap<String, String> {
        let set = self.entries().filter(|(_, _, source)| *source == TopicSource::Topic);
        let set = set.map(|(name, value, _)| (name.to_owned(), value));
        set.chain(self.options.ignored.clone()).collect()
    }

    /// The options that are set on the topic, with their types.
    #[must_use]
    pub fn options(&self) -> &TopicOptions {
        &self.options
    }

    /// Number of in-sync replicas that an acks=all write needs in a partition with so many
    /// replicas: at most all of them.
    #[must_use]
    pub fn effective_min_isr(&self, replicas: usize) -> usize {
        usize::try_from(self.min_insync_replicas).unwrap_or(usize::MAX).min(replicas)
    }
}

impl TryFrom<TopicOptions> for TopicConfig {
    type Error = ConfigError;

    fn try_from(options: TopicOptions) -> Result<Self, ConfigError> {
        options.check_bounds()?;
        let config = Self::resolve(options, Arc::default());
        config.check()?;
        Ok(config)
    }
}

impl From<TopicConfig> for TopicOptions {
    fn from(config: TopicConfig) -> Self {
        config.options
    }
}

/// The full name of a topic option, if it exists and has an effect.
#[must_use]
pub fn topic_option(name: &str) -> Option<&'static str> {
    OPTION_NAMES.iter().copied().find(|known| *known == name)
}

fn unknown(name: &str) -> ConfigError {
    ConfigError::Unknown { what: "topic", name: name.to_owned(), known: OPTION_NAMES.to_vec() }
}

fn listed<T: OptionValue>(
    name: &'static str,
    doc: &'static str,
    default: T,
    least: T,
    most: T,
) -> OptionInfo {
    // The error for an invalid value describes the valid ones.
    let words = T::parse("?").err().filter(|expected| *expected != A_WHOLE_NUMBER);
    OptionInfo {
        name,
        what: doc.trim_start(),
        unit: info::unit(name),
        default: Some(default.to_string()),
        takes: words.map_or_else(|| format!("{least} to {most}"), str::to_owned),
        dynamic: true,
    }
}

fn parse<T: OptionValue>(name: &'static str, value: &str) -> Result<T, ConfigError> {
    info::plain(name, value).and_then(|value| T::parse(&value)).map_err(|expected| {
        ConfigError::BadValue { name, value: value.to_owned(), expected: expected.to_owned() }
    })
}

fn within<T: PartialOrd + Display>(
    name: &'static str,
    value: Option<T>,
    least: T,
    most: T,
) -> Result<(), ConfigError> {
    match value {
        Some(value) if value < least || value > most => Err(ConfigError::BadValue {
            name,
            value: value.to_string(),
            expected: format!("{least} to {most}"),
        }),
        _ => Ok(()),
    }
}
