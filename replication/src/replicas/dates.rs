//! Limits on how far record timestamps may be from the leader's clock.

use super::places;
use crate::api::INVALID_RECORDS;
use ottla_commitlog::format::{Record, ValidBatch};
use ottla_host::{ClusterClock, wall_clock_ms};
use ottla_metadata::records::{TimestampType, TopicConfig};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;

/// Checks a batch's timestamps. The error is retriable if it may result from stale readings of the other
/// nodes' clocks, as after all machines have slept.
pub(super) fn check_now(
    topic: &str,
    config: &TopicConfig,
    batch: &ValidBatch,
    clock: &ClusterClock,
) -> Result<(), ApiError> {
    check(topic, config, batch, clock.now_ms()).map_err(|error| {
        if clock.has_just_jumped() && check(topic, config, batch, wall_clock_ms()).is_ok() {
            let message =
                "the leader's clock has jumped, and the other nodes have not confirmed it yet";
            return ApiError::new(ErrorReason::LeaderNotAvailable, message);
        }
        error
    })
}

fn check(
    topic: &str,
    config: &TopicConfig,
    batch: &ValidBatch,
    now_ms: i64,
) -> Result<(), ApiError> {
    if config.message_timestamp_type == TimestampType::LogAppendTime {
        return Ok(());
    }
    let (first, last) = (batch.min_timestamp(), batch.header().max_timestamp);
    let (back, ahead) = (now_ms.saturating_sub(first), last.saturating_sub(now_ms));
    let (most_ahead, most_back) =
        (config.message_timestamp_after_max_ms, config.message_timestamp_before_max_ms);
    let (timestamp, beyond, option, most) = if is_above(ahead, most_ahead) {
        (last, "ahead of", "message.timestamp.after.max.ms", most_ahead)
    } else if is_above(back, most_back) {
        (first, "behind", "message.timestamp.before.max.ms", most_back)
    } else {
        return Ok(());
    };
    let message = format!(
        "a record is dated {timestamp}, more than {most} ms {beyond} the leader's clock, which is \
         at {now_ms}: timestamps are milliseconds since 1970 ({option} of {topic})"
    );
    let is_wrong = |record: &Record| {
        let ahead = record.timestamp_ms.saturating_sub(now_ms);
        is_above(ahead, most_ahead) || is_above(ahead.saturating_neg(), most_back)
    };
    let error = ApiError::new(ErrorReason::InvalidTimestamp, message);
    Err(error
        .with("timestamp_ms", timestamp)
        .with("option", option)
        .with(INVALID_RECORDS, places(batch, is_wrong)))
}

fn is_above(distance: i64, most: u64) -> bool {
    u64::try_from(distance).is_ok_and(|distance| distance > most)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, encode_batch};
    use ottla_proto::MAX_BATCH_BYTES;

    const NOW: i64 = 1_790_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn refused(options: &[(&str, &str)], timestamps: &[i64]) -> Option<String> {
        let config = TopicConfig::parse(options.iter().copied()).expect("options");
        let record = |ms: &i64| NewRecord { timestamp_ms: *ms, ..NewRecord::default() };
        let records: Vec<NewRecord> = timestamps.iter().map(record).collect();
        let batch = encode_batch(&records, &BatchOptions::default()).expect("records");
        let batch = ValidBatch::new(batch, MAX_BATCH_BYTES).expect("valid");
        let error = check("t", &config, &batch, NOW).err()?;
        assert_eq!(error.reason, ErrorReason::InvalidTimestamp);
        Some(error.metadata["option"].clone())
    }

    #[test]
    fn by_default_an_hour_ahead_is_taken_and_whatever_is_old() {
        assert_eq!(refused(&[], &[NOW, NOW + HOUR, 0]), None);
        let after = Some("message.timestamp.after.max.ms".to_owned());
        assert_eq!(refused(&[], &[NOW, NOW + HOUR + 1]), after);
        assert_eq!(refused(&[], &[NOW * 1000]), after, "microseconds");
        assert_eq!(refused(&[("message.timestamp.type", "LogAppendTime")], &[NOW * 1000]), None);
        let any = i64::MAX.to_string();
        assert_eq!(refused(&[("message.timestamp.after.max.ms", &any)], &[i64::MAX]), None);
    }

    #[test]
    fn a_topic_may_take_nothing_old() {
        let week = [("message.timestamp.before.max.ms", "7d")];
        assert_eq!(refused(&week, &[NOW - 7 * 24 * HOUR]), None);
        let before = Some("message.timestamp.before.max.ms".to_owned());
        assert_eq!(refused(&week, &[NOW, NOW / 1000]), before, "seconds");
    }
}
