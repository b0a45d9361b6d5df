//! Maps options to Kafka's names and types.
//!
//! Topic options already use Kafka's names. Cluster-wide topic defaults and node options have
//! different names in Kafka's brokers, which tools rely on. Options that Kafka lacks keep their
//! name.

use ottla_broker::admin::{MAX_MAX_MESSAGE_BYTES, MIN_MAX_MESSAGE_BYTES, MIN_SEGMENT_BYTES};
use std::collections::BTreeMap;

/// Kafka's config type codes.
pub(super) mod kind {
    pub(in super::super) const BOOLEAN: i8 = 1;
    pub(in super::super) const STRING: i8 = 2;
    pub(in super::super) const INT: i8 = 3;
    pub(in super::super) const SHORT: i8 = 4;
    pub(in super::super) const LONG: i8 = 5;
    pub(in super::super) const DOUBLE: i8 = 6;
    pub(in super::super) const LIST: i8 = 7;
}

/// Ottla's name, Kafka's broker name, and the type.
const OPTIONS: &[(&str, &str, i8)] = &[
    ("auto_create_topics", "auto.create.topics.enable", kind::BOOLEAN),
    ("cleanup.policy", "log.cleanup.policy", kind::LIST),
    ("compression.gzip.level", "compression.gzip.level", kind::INT),
    ("compression.lz4.level", "compression.lz4.level", kind::INT),
    ("compression.zstd.level", "compression.zstd.level", kind::INT),
    ("data_dir", "log.dirs", kind::STRING),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms", kind::LONG),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms", kind::LONG),
    ("flush.messages", "log.flush.interval.messages", kind::LONG),
    ("flush.ms", "log.flush.interval.ms", kind::LONG),
    (
        "follower.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
        kind::LIST,
    ),
    ("index.interval.bytes", "log.index.interval.bytes", kind::INT),
    ("leader.replication.throttled.replicas", "leader.replication.throttled.replicas", kind::LIST),
    ("local.retention.bytes", "log.local.retention.bytes", kind::LONG),
    ("local.retention.ms", "log.local.retention.ms", kind::LONG),
    ("log_cleaner_backoff_ms", "log.cleaner.backoff.ms", kind::LONG),
    ("log_cleaner_bytes_per_second", "log.cleaner.io.max.bytes.per.second", kind::DOUBLE),
    ("log_cleaner_key_map_bytes", "log.cleaner.dedupe.buffer.size", kind::LONG),
    ("log_flush_check_ms", "log.flush.scheduler.interval.ms", kind::LONG),
    ("log_retention_check_ms", "log.retention.check.interval.ms", kind::LONG),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", kind::LONG),
    ("max.decompressed.message.bytes", "max.decompressed.message.bytes", kind::INT),
    ("max.message.bytes", "message.max.bytes", kind::INT),
    ("message.downconversion.enable", "log.message.downconversion.enable", kind::BOOLEAN),
    ("message.format.version", "log.message.format.version", kind::STRING),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", kind::LONG),
    ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", kind::LONG),
    ("message.timestamp.difference.max.ms", "log.message.timestamp.difference.max.ms", kind::LONG),
    ("message.timestamp.type", "log.message.timestamp.type", kind::STRING),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", kind::DOUBLE),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", kind::LONG),
    ("min.insync.replicas", "min.insync.replicas", kind::INT),
    ("node_id", "node.id", kind::INT),
    ("num_partitions", "num.partitions", kind::INT),
    ("preallocate", "log.preallocate", kind::BOOLEAN),
    ("rack", "broker.rack", kind::STRING),
    ("reassignment_bytes_per_second", "leader.replication.throttled.rate", kind::LONG),
    ("remote.copy.lag.bytes", "log.remote.copy.lag.bytes", kind::LONG),
    ("remote.copy.lag.ms", "log.remote.copy.lag.ms", kind::LONG),
    ("replica_lag_max_ms", "replica.lag.time.max.ms", kind::LONG),
    ("retention.bytes", "log.retention.bytes", kind::LONG),
    ("retention.ms", "log.retention.ms", kind::LONG),
    ("segment.bytes", "log.segment.bytes", kind::INT),
    ("segment.index.bytes", "log.index.size.max.bytes", kind::INT),
    ("segment.jitter.ms", "log.roll.jitter.ms", kind::LONG),
    ("segment.ms", "log.roll.ms", kind::LONG),
    ("unclean.leader.election.enable", "unclean.leader.election.enable", kind::BOOLEAN),
];

/// Broker throttles that Kafka's tools set and delete around a reassignment. They have no
/// counterpart: Ottla throttles only on the leader.
pub(super) const UNMAPPED_THROTTLES: [&str; 2] =
    ["follower.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"];

/// Kafka allows a wider range for some topic options. Such a value becomes the nearest valid one.
pub(super) fn nearest_value(name: &str, value: String) -> String {
    const MAX_INT: i64 = i32::MAX as i64;
    match (name, value.trim().parse::<i64>()) {
        ("max.message.bytes", Ok(bytes @ 0..=MAX_INT)) => {
            bytes.clamp(MIN_MAX_MESSAGE_BYTES.into(), MAX_MAX_MESSAGE_BYTES.into()).to_string()
        }
        ("segment.bytes", Ok(bytes @ 14..)) => {
            bytes.unsigned_abs().max(MIN_SEGMENT_BYTES).to_string()
        }
        ("retention.bytes", Ok(..0)) => "-1".to_owned(),
        _ => value.trim().to_owned(),
    }
}

/// In Kafka 3.9, a deprecated option is the default of its two successors (KIP-937).
pub(super) fn replace_deprecated(options: &mut BTreeMap<String, String>) {
    const DEPRECATED: &str = "message.timestamp.difference.max.ms";
    if let Some(value) = options.get(DEPRECATED).filter(|it| it.parse() != Ok(i64::MAX)).cloned() {
        options.remove(DEPRECATED);
        for name in ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"] {
            options.entry(name.to_owned()).or_insert_with(|| value.clone());
        }
    }
}

/// Maps Ottla's name to Kafka's broker name.
pub(super) fn broker_name(name: &str) -> &str {
    OPTIONS.iter().find(|(ours, ..)| *ours == name).map_or(name, |(_, theirs, _)| theirs)
}

/// Maps Kafka's broker name to Ottla's name.
pub(super) fn from_broker_name(name: &str) -> &str {
    OPTIONS.iter().find(|(_, theirs, _)| *theirs == name).map_or(name, |(ours, ..)| ours)
}

/// Returns an option's type code. For options that Kafka lacks, it is inferred from the value.
pub(super) fn type_of(name: &str, value: Option<&str>) -> i8 {
    let known = OPTIONS.iter().find(|(ours, ..)| *ours == name);
    match value {
        _ if let Some((.., kind)) = known => *kind,
        Some("true" | "false") => kind::BOOLEAN,
        Some(value) if value.parse::<i64>().is_ok() => kind::LONG,
        _ => kind::STRING,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_broker::admin::{ignored_option, node_option, topic_options};

    #[test]
    fn names_round_trip() {
        let topics: Vec<_> = topic_options().iter().map(|info| info.name).collect();
        for (ours, theirs, _) in OPTIONS {
            let is_of_topics = topics.contains(ours) || ignored_option(ours).is_some();
            assert!(is_of_topics || node_option(ours).is_some(), "there is no {ours}");
            assert_eq!((broker_name(ours), from_broker_name(theirs)), (*theirs, *ours));
        }
        assert_eq!(from_broker_name("hot_tail_bytes"), "hot_tail_bytes");
    }
}
