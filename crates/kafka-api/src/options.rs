//! Maps options to Kafka's names and types.
//!
//! Topic options already use Kafka's names. Cluster-wide topic defaults and node options have
//! different names in Kafka's brokers, which tools rely on. Options that Kafka lacks keep their
//! name.

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

/// Kafka's config type codes.
pub(super) mod kind {
    pub(in super::super) const BOOLEAN: i8 = 1;
    pub(in super::super) const STRING: i8 = 2;
    pub(in super::super) const INT: i8 = 3;
    pub(in super::super) const LONG: i8 = 5;
    pub(in super::super) const DOUBLE: i8 = 6;
    pub(in super::super) const LIST: i8 = 7;
}

/// Ottla's name, Kafka's broker name, and the type.
const OPTIONS: &[(&str, &str, i8)] = &[
    ("auto_create_topics", "auto.create.topics.enable", kind::BOOLEAN),
    ("cleanup.policy", "log.cleanup.policy", kind::LIST),
    ("data_dir", "log.dirs", kind::STRING),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms", kind::LONG),
    ("flush.messages", "log.flush.interval.messages", kind::LONG),
    ("flush.ms", "log.flush.interval.ms", kind::LONG),
    ("index.interval.bytes", "log.index.interval.bytes", kind::INT),
    ("log_cleaner_backoff_ms", "log.cleaner.backoff.ms", kind::LONG),
    ("log_cleaner_bytes_per_second", "log.cleaner.io.max.bytes.per.second", kind::DOUBLE),
    ("log_cleaner_key_map_bytes", "log.cleaner.dedupe.buffer.size", kind::LONG),
    ("log_flush_check_ms", "log.flush.scheduler.interval.ms", kind::LONG),
    ("log_retention_check_ms", "log.retention.check.interval.ms", kind::LONG),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", kind::LONG),
    ("max.message.bytes", "message.max.bytes", kind::INT),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", kind::LONG),
    ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", kind::LONG),
    ("message.timestamp.type", "log.message.timestamp.type", kind::STRING),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", kind::DOUBLE),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", kind::LONG),
    ("min.insync.replicas", "min.insync.replicas", kind::INT),
    ("node_id", "node.id", kind::INT),
    ("num_partitions", "num.partitions", kind::INT),
    ("rack", "broker.rack", kind::STRING),
    ("reassignment_bytes_per_second", "leader.replication.throttled.rate", kind::LONG),
    ("replica_lag_max_ms", "replica.lag.time.max.ms", kind::LONG),
    ("retention.bytes", "log.retention.bytes", kind::LONG),
    ("retention.ms", "log.retention.ms", kind::LONG),
    ("segment.bytes", "log.segment.bytes", kind::INT),
    ("segment.ms", "log.roll.ms", kind::LONG),
    ("unclean.leader.election.enable", "unclean.leader.election.enable", kind::BOOLEAN),
];

/// Kafka topic options with a fixed value. Clients may set them to that value.
pub(super) const FIXED_OPTIONS: [(&str, &str); 3] =
    [("preallocate", "false"), ("remote.storage.enable", "false"), ("segment.jitter.ms", "0")];

/// Other throttles that Kafka's tools set and delete around a reassignment. Ottla throttles only on
/// the leader, for every replica that a reassignment adds.
const THROTTLES: [&str; 4] = [
    "follower.replication.throttled.rate",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Whether an option is accepted but has no effect.
pub(super) fn is_ignored(name: &str) -> bool {
    THROTTLES.contains(&name)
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

/// Whether an option has a fixed value. Fails if `value` differs from it.
pub(super) fn is_fixed(name: &str, value: &str) -> Result<bool, ApiError> {
    let Some((_, only)) = FIXED_OPTIONS.iter().find(|(fixed, _)| *fixed == name) else {
        return Ok(false);
    };
    if *only == value {
        return Ok(true);
    }
    let message = format!("{name} is {only} for all topics, and cannot be `{value}`");
    Err(ApiError::new(R::InvalidConfig, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_broker::admin::{node_option, topic_options};

    #[test]
    fn names_round_trip() {
        let topics: Vec<_> = topic_options().iter().map(|info| info.name).collect();
        for (ours, theirs, _) in OPTIONS {
            assert!(topics.contains(ours) || node_option(ours).is_some(), "there is no {ours}");
            assert_eq!((broker_name(ours), from_broker_name(theirs)), (*theirs, *ours));
        }
        assert_eq!(from_broker_name("hot_tail_bytes"), "hot_tail_bytes");
    }
}
