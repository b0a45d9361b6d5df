//! Records with timestamps before 1970, or with -1 for none.

use super::*;
use crate::Cleanup;
use std::ops::ControlFlow;

const DAY: i64 = 24 * 60 * 60 * 1000;
const ARRIVAL: i64 = 100 * DAY;

/// A log with compaction and one day of retention, and a finished segment with these batches of keys
/// and timestamps.
fn log_of(vfs: &SimVfs, batches: &[&[(&'static str, i64)]]) -> Log {
    let (log, _) = open(vfs, config(), OpenMode::Recover);
    for batch in batches {
        let record = |&(key, timestamp_ms): &(&'static str, i64)| NewRecord {
            key: Some(key.into()),
            value: Some("v".into()),
            timestamp_ms,
            ..NewRecord::default()
        };
        let records: Vec<_> = batch.iter().map(record).collect();
        let encoded = encode_batch(&records, &BatchOptions::default()).expect("encodes");
        let batch = ValidBatch::new(encoded, 1 << 20).expect("valid");
        log.append_as_leader(vec![batch], LeaderEpoch(1), ARRIVAL).expect("appends");
    }
    log.finish_segment().expect("rolls");
    log
}

fn config() -> LogConfig {
    LogConfig {
        cleanup: Cleanup { delete: true, compact: true },
        retention_ms: Some(DAY.unsigned_abs()),
        segment_ms: u64::MAX,
        ..LogConfig::default()
    }
}

fn timestamps(log: &Log) -> Vec<i64> {
    let at = |offset| {
        let bytes = log.read(offset, u64::MAX, 1).expect("reads");
        let mut records = decode_records(&bytes).map(|record| record.expect("intact"));
        records.find(|record| record.offset == offset).map(|record| record.timestamp_ms)
    };
    (0..log.bounds().end).filter_map(at).collect()
}

fn assert_expires_a_day_after_arrival(log: &Log) {
    let end = log.bounds().end;
    log.retain(ARRIVAL + DAY, end).expect("runs");
    assert_eq!(log.bounds().start, 0);
    log.retain(ARRIVAL + DAY + 1, end).expect("runs");
    assert_eq!(log.bounds().start, end);
}

#[test]
fn negative_timestamps_are_stored_unchanged() {
    let vfs = SimVfs::new();
    let log = log_of(&vfs, &[&[("a", -1)], &[("b", -DAY), ("c", 5)], &[("d", i64::MIN)]]);
    drop(log);
    let (log, _) = open(&vfs, config(), OpenMode::Recover);
    assert_eq!(timestamps(&log), [-1, -DAY, 5, i64::MIN]);
    assert_eq!(log.offset_for_timestamp(0, u64::MAX).expect("reads"), Some((2, 5)));
    assert_eq!(Log::verify(&vfs, dir()).expect("reads").damage().next(), None);
}

#[test]
fn retention_counts_from_the_arrival() {
    let vfs = SimVfs::new();
    drop(log_of(&vfs, &[&[("a", -1), ("b", -DAY)]]));
    assert_expires_a_day_after_arrival(&open(&vfs, config(), OpenMode::Recover).0);
}

#[test]
fn compaction_keeps_the_timestamps_and_the_arrival() {
    let log = log_of(&SimVfs::new(), &[&[("a", -1), ("b", -DAY), ("a", -5)]]);
    let (end, mut cleaner) = (log.bounds().end, Cleaner::new(1 << 20));
    log.compact(ARRIVAL, end, &mut cleaner, &mut |_| ControlFlow::Continue(())).expect("compacts");
    assert_eq!(timestamps(&log), [-DAY, -5]);
    assert_expires_a_day_after_arrival(&log);
}
