//! Logs that copy another cluster's, at the same offsets.

use super::*;
use crate::ProducerRefusal::{Misplaced, ReadOnly};
use crate::format::{
    EndTxnMarker, ProducerSequence, TimestampType, TxnOutcome, batch_headers, encode_marker,
};
use Placement::{At, Refused};

const PRODUCER: ProducerSequence = ProducerSequence { id: 7, epoch: 0, base_sequence: 0 };

fn mirrored() -> LogConfig {
    LogConfig { mirrored: true, ..small() }
}

/// The producer's first batch, with two records of the timestamps 10 and 20.
fn produced(transactional: bool) -> ValidBatch {
    let record = |timestamp_ms| NewRecord { timestamp_ms, ..NewRecord::default() };
    let options = BatchOptions { producer: Some(PRODUCER), transactional, ..Default::default() };
    let encoded = encode_batch(&[record(10), record(20)], &options).expect("encodes");
    ValidBatch::new(encoded, 1 << 20).expect("valid")
}

/// The same batch, as the source has it at `offset`.
fn copy_at(offset: Offset) -> ValidBatch {
    let mut source = produced(true);
    source.stamp(offset, LeaderEpoch(57));
    ValidBatch::mirrored(source.as_bytes()).expect("valid")
}

fn marker() -> ValidBatch {
    let marker = EndTxnMarker { kind: TxnOutcome::Commit, coordinator_epoch: 0 };
    ValidBatch::marker(encode_marker(&marker, PRODUCER.id, PRODUCER.epoch, NOW)).expect("valid")
}

fn append(log: &Log, batches: Vec<ValidBatch>) -> Vec<Placement> {
    log.append_as_leader(batches, LeaderEpoch(1), NOW).expect("appends").placed
}

/// The offset and the timestamp of every record.
fn records(log: &Log) -> Vec<(Offset, i64)> {
    let (mut next, mut all) = (log.bounds().start, Vec::new());
    while next < log.bounds().end {
        let bytes = log.read(next, u64::MAX, 1).expect("reads");
        next = batch_headers(&bytes).last().expect("a batch").expect("whole").0.next_offset();
        let records = decode_records(&bytes).map(|record| record.expect("intact"));
        all.extend(records.map(|record| (record.offset, record.timestamp_ms)));
    }
    all
}

#[test]
fn a_mirrored_batch_is_appended_only_at_its_own_offset() {
    let (log, _) = open(&SimVfs::new(), mirrored(), OpenMode::Recover);
    let gap = |offsets| ValidBatch::mirrored_gap(offsets, -1);
    assert_eq!(append(&log, vec![copy_at(0), gap(2..9), copy_at(9)]), [At(0), At(2), At(9)]);
    // A repeated batch, an overlap, and batches after a lost one.
    let placed = append(&log, vec![copy_at(9), copy_at(10), gap(13..20), copy_at(20)]);
    assert_eq!(placed, [9, 10, 13, 20].map(|offset| Refused(Misplaced { offset })));
    assert_eq!(records(&log), [(0, 10), (1, 20), (9, 10), (10, 20)]);
    assert_eq!((log.bounds().end, log.last_epoch()), (11, Some(LeaderEpoch(1))));
}

#[test]
fn promotion_swaps_which_batches_are_accepted() {
    let (log, _) = open(&SimVfs::new(), mirrored(), OpenMode::Recover);
    let placed = append(&log, vec![batch(&["a"]), copy_at(0), produced(false)]);
    assert_eq!(placed, [Refused(ReadOnly), At(0), Refused(ReadOnly)]);
    assert_eq!(log.last_stable_offset(2), 2, "the source's transaction is not open here");
    log.configure(small());
    // This producer has the id and the sequence of the source's, but its batch is no duplicate.
    let placed = append(&log, vec![copy_at(2), produced(false)]);
    assert_eq!(placed, [Refused(Misplaced { offset: 2 }), At(2)]);
}

#[test]
fn a_topic_with_append_times_keeps_the_sources_timestamps() {
    let config = LogConfig { timestamp_type: TimestampType::LogAppendTime, ..mirrored() };
    let (log, _) = open(&SimVfs::new(), config, OpenMode::Recover);
    append(&log, vec![copy_at(0)]);
    assert_eq!(records(&log), [(0, 10), (1, 20)]);
}

#[test]
fn a_marker_is_appended_only_to_end_an_open_transaction() {
    let (log, _) = open(&SimVfs::new(), mirrored(), OpenMode::Recover);
    assert_eq!(append(&log, vec![marker()]), [Refused(ReadOnly)]);
    log.configure(small());
    assert_eq!(append(&log, vec![produced(true)]), [At(0)]);
    log.configure(mirrored());
    assert_eq!(log.last_stable_offset(2), 0);
    let placed = append(&log, vec![marker(), marker()]);
    assert!(matches!(placed[..], [At(2), Placement::Duplicate(_)]), "{placed:?}");
    assert_eq!(log.last_stable_offset(3), 3);
    // A retry succeeds, and takes no offset that the source will use.
    assert!(append(&log, vec![marker()])[0].offset().is_some());
    assert_eq!(append(&log, vec![copy_at(3)]), [At(3)]);
}

#[test]
fn gaps_beyond_32_bits_survive_reopening_and_replication() {
    const STEP: Offset = 1 << 30;
    const START: Offset = 5 * STEP;
    const END: Offset = START + 7;
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, mirrored(), OpenMode::Recover);
    for base in (0..5).map(|index| index * STEP) {
        assert_eq!(append(&log, vec![ValidBatch::mirrored_gap(base..base + STEP, -1)]), [At(base)]);
    }
    append(&log, vec![copy_at(START), ValidBatch::mirrored_gap(START + 2..END, 20)]);
    log.sync().expect("syncs");
    let expected = [(START, 10), (START + 1, 20)];

    let (follower, _) = open(&SimVfs::new(), mirrored(), OpenMode::Recover);
    while follower.bounds().end < END {
        let batches = log.read(follower.bounds().end, u64::MAX, 1 << 20).expect("reads");
        follower.append_as_follower(batches).expect("appends");
    }
    assert_eq!(records(&follower), expected);

    vfs.crash(1);
    drop(log);
    for mode in [OpenMode::Recover, OpenMode::Clean] {
        let (log, _) = open(&vfs, mirrored(), mode);
        assert_eq!((log.bounds().end, records(&log)), (END, expected.to_vec()));
        assert_eq!(log.offset_for_timestamp(0, u64::MAX).expect("reads"), Some((START, 10)));
        log.close().expect("closes");
    }
    assert_eq!(Log::verify(&vfs, dir()).expect("reads").damage().next(), None);
    let (log, _) = open(&vfs, mirrored(), OpenMode::Clean);
    log.delete_before(START).expect("deletes");
    assert_eq!(append(&log, vec![copy_at(END)]), [At(END)]);
}
