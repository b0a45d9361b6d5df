//! Maps a topic's options to the configuration of its partitions' logs.

use ottla_commitlog::format::TimestampType;
use ottla_commitlog::{Cleanup, KeySpace, LogConfig};
use ottla_metadata::image::Topic;
use ottla_metadata::records::{self, TopicConfig};

pub(crate) fn log_config(topic: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: topic.segment_bytes,
        segment_ms: topic.segment_ms,
        // Kafka allows 0, which means an index entry for every batch. So does 1 here.
        index_interval_bytes: topic.index_interval_bytes.max(1),
        timestamp_type: match topic.message_timestamp_type {
            records::TimestampType::CreateTime => TimestampType::CreateTime,
            records::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        cleanup: Cleanup {
            delete: topic.cleanup_policy.deletes(),
            compact: topic.cleanup_policy.compacts(),
        },
        // `UNLIMITED` is the only negative value.
        retention_ms: u64::try_from(topic.retention_ms).ok(),
        retention_bytes: u64::try_from(topic.retention_bytes).ok(),
        delete_retention_ms: topic.delete_retention_ms,
        min_compaction_lag_ms: topic.min_compaction_lag_ms,
        max_compaction_lag_ms: unless_never(topic.max_compaction_lag_ms),
        min_dirty_permille: topic.min_cleanable_dirty_ratio.permille(),
        flush_ms: unless_never(topic.flush_ms),
        flush_messages: unless_never(topic.flush_messages),
        ..LogConfig::default()
    }
}

/// The keys of a partition, if its topic has a key index.
pub(crate) fn key_space(topic: &Topic, partition: u32) -> Option<KeySpace> {
    topic.config.key_index.is_enabled().then_some(KeySpace {
        partition,
        partitions: topic.partitions,
        partitioner: topic.config.key_partitioner,
    })
}

/// A coordinator loads its whole log, and the active segment is never compacted.
pub(crate) const COORDINATOR_SEGMENT_BYTES: u64 = 2 * 1024 * 1024;

/// Keeps a coordinator's log short, whatever the options of its topic and the cluster's defaults.
pub(crate) fn for_coordinator(config: LogConfig) -> LogConfig {
    LogConfig {
        segment_bytes: config.segment_bytes.min(COORDINATOR_SEGMENT_BYTES),
        min_dirty_permille: config.min_dirty_permille.min(LogConfig::default().min_dirty_permille),
        min_compaction_lag_ms: 0,
        ..config
    }
}

/// Kafka writes "never" as the largest number.
fn unless_never(value: u64) -> Option<u64> {
    (value < i64::MAX.cast_unsigned()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_without_options_has_logs_without() {
        assert_eq!(log_config(&TopicConfig::default()), LogConfig::default());
    }

    #[test]
    fn every_option_of_a_log_reaches_it() {
        let options = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "1"),
            ("flush.messages", "2"),
            ("flush.ms", "3"),
            ("index.interval.bytes", "0"),
            ("max.compaction.lag.ms", "5"),
            ("message.timestamp.type", "LogAppendTime"),
            ("min.cleanable.dirty.ratio", "0.25"),
            ("min.compaction.lag.ms", "4"),
            ("retention.bytes", "6"),
            ("retention.ms", "-1"),
            ("segment.bytes", "4096"),
            ("segment.ms", "7"),
        ];
        let expected = LogConfig {
            segment_bytes: 4096,
            segment_ms: 7,
            index_interval_bytes: 1,
            extends_checkpoints: true,
            writes_checksums: true,
            journals_epochs: true,
            max_index_entries: LogConfig::default().max_index_entries,
            timestamp_type: TimestampType::LogAppendTime,
            cleanup: Cleanup { delete: false, compact: true },
            retention_ms: None,
            retention_bytes: Some(6),
            delete_retention_ms: 1,
            min_compaction_lag_ms: 4,
            max_compaction_lag_ms: Some(5),
            min_dirty_permille: 250,
            flush_ms: Some(3),
            flush_messages: Some(2),
            journaled: false,
            mirrored: false,
            rewind: None,
            keeps_tombstones: false,
            tracks_purges: false,
            key_index: None,
            renamed_at: None,
        };
        assert_eq!(log_config(&TopicConfig::parse(options).expect("options")), expected);
    }
}
