//! The options of nodes: one table of their names, defaults and bounds.
//!
//! Options that a running node follows can also be set in the metadata, for one node or for
//! all ([`NodeOptions`]). The others are read from the node's own configuration at its start.
//!
//! Not its job: reading that configuration, and applying the options.

use super::values::LogFilter;
use super::{ClientQuotas, ConfigError, DEFAULT_PARTITIONS, MAX_LONG, MAX_PARTITIONS_PER_TOPIC};
use crate::records::config::node_value::{
    MAX_NODE_MEMORY_BYTES, MAX_NODE_MS, MS, NodeDefault, NodeOption, NodeValue,
};
use ottla_commitlog::{DEFAULT_HOT_TAIL_BYTES, DEFAULT_KEY_MAP_BYTES, MAX_APPEND_BYTES};
use ottla_proto::STANDARD_BATCH_BYTES;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MEMORY: NodeValue = NodeValue::Number(1, MAX_NODE_MEMORY_BYTES);

/// A batch above the limit takes all of it. All waiting batches of a partition are appended in one
/// write, so the largest write is the upper bound.
const IN_FLIGHT: NodeValue =
    NodeValue::Number(STANDARD_BATCH_BYTES as u64, MAX_APPEND_BYTES as u64);

/// Lowest limit for copies to followers, in bytes a second. With less, a gigabyte takes hours
/// and a large batch minutes.
const COPY_SPEED: NodeValue = NodeValue::Limit(64 * 1024, MAX_LONG);

/// Free space of a disk, in bytes.
const DISK_ROOM: NodeValue = NodeValue::Number(0, MAX_LONG);

/// The options known to the first releases with options in the metadata. These releases stop
/// at any other one.
const FIRST: [&str; 12] = [
    "catch_up_bytes_per_second",
    "hot_tail_bytes",
    "log_cleaner_backoff_ms",
    "log_cleaner_bytes_per_second",
    "log_cleaner_key_map_bytes",
    "log_flush_check_ms",
    "log_level",
    "log_retention_check_ms",
    "max_in_flight_produce_bytes",
    "reassignment_bytes_per_second",
    "replica_lag_max_ms",
    "shutdown_timeout_ms",
];

/// Kafka's dynamic broker options for its thread pools and buffers. Ignoring them is harmless, unlike
/// an unknown name, which may be meant to keep or protect data.
const KAFKA_TUNING: [&str; 15] = [
    "background.threads",
    "log.cleaner.io.buffer.load.factor",
    "log.cleaner.io.buffer.size",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.index.file.cache.total.size.bytes",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;
const DAY_MS: u64 = 86_400_000;
const YEAR_MS: u64 = 365 * DAY_MS;

/// Generates [`NodeOptions`] and its part of the table: field, type, valid values, default.
/// The doc comments are shown to users.
macro_rules! dynamic_options {
    ($(
        $(#[doc = $doc:literal])*
        $field:ident: $type:ty = $value:expr, $default:expr;
    )*) => {
        /// Options of nodes that are set in the metadata; an absent one is not set. Records
        /// contain them by name, as text.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "BTreeMap<String, String>", into = "BTreeMap<String, String>")]
        pub struct NodeOptions {
            $($(#[doc = $doc])* pub $field: Option<$type>,)*
            /// Options that are stored and ignored: those of another release, and Kafka's tuning.
            pub unknown: BTreeMap<String, String>,
        }

        const DYNAMIC: &[NodeOption] = &[$(NodeOption {
            name: stringify!($field),
            doc: concat!($($doc),*),
            value: $value,
            default: $default,
            dynamic: true,
        }),*];

        impl NodeOptions {
            /// Sets an option.
            ///
            /// # Errors
            /// The option is unknown or needs a restart, or the value is out of bounds.
            pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
                if let Some(name) = Self::kafka_tuning(name) {
                    return self.set_tuning(name, value);
                }
                let option = dynamic(name)?;
                match name {
                    $(stringify!($field) => self.$field = Some(option.parse(value)?),)*
                    _ => unreachable!("dynamic options are the fields"),
                }
                self.unknown.remove(name);
                Ok(())
            }

            /// Unsets an option.
            ///
            /// # Errors
            /// The option is unknown or needs a restart.
            pub fn unset(&mut self, name: &str) -> Result<(), ConfigError> {
                match name {
                    $(stringify!($field) => self.$field = None,)*
                    _ if Self::kafka_tuning(name).is_some() => {}
                    _ => _ = dynamic(name)?,
                }
                self.unknown.remove(name);
                Ok(())
            }

            /// The value of an option, if it is set.
            #[must_use]
            pub fn get(&self, name: &str) -> Option<String> {
                let known = match name {
                    $(stringify!($field) => self.$field.as_ref().map(ToString::to_string),)*
                    _ => None,
                };
                known.or_else(|| self.unknown.get(name).cloned())
            }

            /// These options; those that are not set are taken from `defaults`.
            #[must_use]
            pub fn or(&self, defaults: &Self) -> Self {
                let mut unknown = defaults.unknown.clone();
                unknown.extend(self.unknown.clone());
                Self {
                    $($field: self.$field.clone().or_else(|| defaults.$field.clone()),)*
                    unknown,
                }
            }
        }
    };
}

dynamic_options! {
    /// Whether a Kafka client's request for a missing topic creates it, with `num_partitions`
    /// partitions. Also lets a worker wait for a queue that does not exist.
    auto_create_topics: bool = NodeValue::Flag, NodeDefault::Flag(false);
    /// The maximum total rate at which the node replicates to out-of-sync followers. 0 means no
    /// limit. In-sync followers always have priority.
    catch_up_bytes_per_second: u64 = COPY_SPEED, NodeDefault::Number(0);
    /// Write, read and request rates per client id on this node, such as
    /// `*:producer_byte_rate=10485760,batch:request_rate=50`. A client above its quota is
    /// throttled, and a gRPC client that ignores this gets OVERLOADED.
    client_quotas: ClientQuotas = NodeValue::ClientQuotas, NodeDefault::Text("");
    /// How long deleted topics, stray logs and truncated tails are kept. They are removed earlier
    /// when a disk fills.
    deletion_grace_ms: u64 = NodeValue::Number(0, YEAR_MS), NodeDefault::Number(DAY_MS);
    /// The free space below which the log, `ottla cluster disk` and `/metrics` report a data
    /// directory. Capped at 15 % of the disk. 0 disables the alert.
    disk_alert_free_bytes: u64 = DISK_ROOM, NodeDefault::Number(20 * GIB);
    /// The free space below which client writes to a disk fail with DISK_FULL, until it has 25 %
    /// more than this. Below half of it, replication to the disk stops too. Capped at 5 % of the
    /// disk. With 0, writes continue until the disk is full.
    disk_refuse_free_bytes: u64 = DISK_ROOM, NodeDefault::Number(GIB);
    /// A node gives up its roles if a sync takes this long, or if every sync takes a fifth of it,
    /// provided that the other nodes can take over. 0 disables the check.
    disk_timeout_ms: u64 = NodeValue::Limit(500, MAX_NODE_MS), NodeDefault::Number(5_000);
    /// How long after its start a node waits for absent voters and replicas, before those that are up
/// elect leaders. It does not apply to a node that may have lost data.
    election_wait_ms: u64 = NodeValue::Number(0, YEAR_MS), NodeDefault::Number(5_000);
    /// The size of the cache for the newest records, and of the write cache. 0 disables both.
    hot_tail_bytes: u64 = NodeValue::Number(0, MAX_NODE_MEMORY_BYTES),
        NodeDefault::Number(DEFAULT_HOT_TAIL_BYTES as u64);
    /// The interval between checks for logs to compact.
    log_cleaner_backoff_ms: u64 = MS, NodeDefault::Number(15_000);
    /// The maximum rate at which compaction reads and writes.
    log_cleaner_bytes_per_second: u64 =
        NodeValue::Number(1, MAX_LONG), NodeDefault::Number(64 * MIB);
    /// The memory for the keys of a running compaction.
    log_cleaner_key_map_bytes: u64 = MEMORY, NodeDefault::Number(DEFAULT_KEY_MAP_BYTES as u64);
    /// The interval between checks of `flush.ms` and `flush.messages`.
    log_flush_check_ms: u64 = MS, NodeDefault::Number(1_000);
    /// The log level, or a filter by target.
    log_level: LogFilter = NodeValue::LogFilter, NodeDefault::Text("info");
    /// The interval between checks of `retention.ms` and `retention.bytes`.
    log_retention_check_ms: u64 = MS, NodeDefault::Number(300_000);
    /// The maximum bytes of produce requests in flight on the node. Further requests are throttled.
    max_in_flight_produce_bytes: u64 = IN_FLIGHT, NodeDefault::Number(64 * MIB);
    /// The default number of partitions of a new topic.
    num_partitions: u64 = NodeValue::Number(1, MAX_PARTITIONS_PER_TOPIC as u64),
        NodeDefault::Number(DEFAULT_PARTITIONS as u64);
    /// The maximum rate at which the node replicates to replicas that a reassignment adds. 0 means
    /// no limit.
    reassignment_bytes_per_second: u64 = COPY_SPEED, NodeDefault::Number(0);
    /// A follower that has not caught up for this long leaves the ISR.
    replica_lag_max_ms: u64 = MS, NodeDefault::Number(10_000);
    /// The rate at which the scrubber verifies logs. It reads faster if a pass would otherwise take
    /// longer than half of `scrub_interval_ms`. 0 disables it.
    scrub_bytes_per_second: u64 = NodeValue::Number(0, MAX_LONG), NodeDefault::Number(4 * MIB);
    /// The interval between the starts of two passes of the scrubber. A pass also starts with the
    /// node.
    scrub_interval_ms: u64 = NodeValue::Number(1, YEAR_MS), NodeDefault::Number(7 * DAY_MS);
    /// How long a stopping node tries to transfer its leaderships, which usually takes
    /// milliseconds. The default is below the ten-second grace period of container engines.
    shutdown_timeout_ms: u64 = NodeValue::Number(0, MAX_NODE_MS), NodeDefault::Number(8_000);
}

/// All options of nodes; those that running nodes follow come first.
pub fn node_options() -> impl Iterator<Item = &'static NodeOption> {
    DYNAMIC.iter().chain(super::fixed::FIXED)
}

/// The option with this name.
#[must_use]
pub fn node_option(name: &str) -> Option<&'static NodeOption> {
    node_options().find(|option| option.name == name)
}

/// Names of the node options that the metadata can contain.
pub(super) fn dynamic_names() -> impl Iterator<Item = &'static str> {
    DYNAMIC.iter().map(|option| option.name)
}

fn dynamic(name: &str) -> Result<&'static NodeOption, ConfigError> {
    match node_option(name) {
        Some(option) if option.dynamic => Ok(option),
        Some(option) => Err(ConfigError::NeedsRestart { name: option.name }),
        None => {
            let known = dynamic_names().collect();
            Err(ConfigError::Unknown { what: "node", name: name.to_owned(), known })
        }
    }
}

impl NodeOptions {
    /// Finds a Kafka broker option that can be set, but has no effect.
    #[must_use]
    pub fn kafka_tuning(name: &str) -> Option<&'static str> {
        KAFKA_TUNING.into_iter().find(|known| *known == name)
    }

    fn set_tuning(&mut self, name: &'static str, value: &str) -> Result<(), ConfigError> {
        let invalid = |_| ConfigError::BadValue {
            name,
            value: value.to_owned(),
            expected: "a number".to_owned(),
        };
        let number: f64 = value.trim().parse().map_err(invalid)?;
        self.unknown.insert(name.to_owned(), number.to_string());
        Ok(())
    }

    /// The options that are set, by name.
    #[must_use]
    pub fn set_options(&self) -> BTreeMap<String, String> {
        let set = dynamic_names().filter_map(|name| Some((name.to_owned(), self.get(name)?)));
        set.chain(self.unknown.clone()).collect()
    }

    /// Whether every release that reads node options knows all that are set here.
    pub(in crate::records) fn are_first(&self) -> bool {
        self.set_options().keys().all(|name| FIRST.contains(&name.as_str()))
    }

    /// Whether no option is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<BTreeMap<String, String>> for NodeOptions {
    fn from(options: BTreeMap<String, String>) -> Self {
        let mut parsed = Self::default();
        for (name, value) in options {
            if parsed.set(&name, &value).is_err() {
                parsed.unknown.insert(name, value);
            }
        }
        parsed
    }
}

impl From<NodeOptions> for BTreeMap<String, String> {
    fn from(options: NodeOptions) -> Self {
        options.set_options()
    }
}
