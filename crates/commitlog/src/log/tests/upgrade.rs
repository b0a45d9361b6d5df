//! Index files without checksums, as releases up to 0.5.0 wrote them, are rebuilt before they decide
//! anything, and not earlier.

use super::compaction::producers::of;
use super::repair::{replica_with, scrub};
use super::*;
use crate::checkpoint;
use crate::format::{EndTxnMarker, TxnOutcome, encode_marker};
use crate::log::segment::log_path;

const HOUR: i64 = 60 * 60 * 1000;

fn config(writes_checksums: bool) -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        retention_ms: Some(HOUR as u64),
        writes_checksums,
        ..LogConfig::default()
    }
}

fn abort(log: &Log, sequence: i32) {
    let record =
        NewRecord { value: Some(vec![0; 4000].into()), timestamp_ms: NOW, ..NewRecord::default() };
    let batch = encode_batch(&[record], &of(7, sequence, true)).expect("encodes");
    let marker =
        encode_marker(&EndTxnMarker { kind: TxnOutcome::Abort, coordinator_epoch: 0 }, 7, 0, NOW);
    for batch in [ValidBatch::new(batch, 1 << 20), ValidBatch::marker(marker)] {
        log.append_as_leader(vec![batch.expect("valid")], LeaderEpoch(1), NOW).expect("appends");
    }
}

/// A sealed and an active segment of about 1 MiB each.
fn without_checksums() -> SimVfs {
    let vfs = SimVfs::new();
    let log = replica_with(&vfs, config(false), OpenMode::Recover);
    (0..500).for_each(|sequence| abort(&log, sequence));
    assert!(write_recovery_points(&[&log]));
    log.close().expect("closes");
    assert_eq!((log.segment_count(), checksum_files(&vfs)), (2, 0));
    vfs
}

fn checksum_files(vfs: &SimVfs) -> usize {
    vfs.list(dir()).expect("lists").iter().filter(|name| name.ends_with("crc")).count()
}

#[test]
fn a_start_retention_and_a_consumer_that_has_caught_up_read_no_segment() -> Result<(), LogError> {
    for mode in [OpenMode::Clean, OpenMode::Recover] {
        let vfs = without_checksums();
        let (before, log) = (vfs.bytes_read(), replica_with(&vfs, config(true), mode));
        assert_eq!(log.retain(NOW + HOUR, 1000)?.segments, 0);
        abort(&log, 500);
        assert_eq!(log.aborted_transactions(1000, 1002)?.len(), 1);
        assert!(!log.read(300, 1000, 1)?.is_empty());
        assert!(vfs.bytes_read() - before < log.size_bytes() / 20, "{mode:?}");

        assert_eq!(log.aborted_transactions(0, 1002)?.len(), 501);
        assert_eq!(log.retain(NOW + HOUR + 1, 1002)?.segments, 2);
    }
    Ok(())
}

#[test]
fn the_scrubber_verifies_them_once() -> Result<(), LogError> {
    let vfs = without_checksums();
    let log = replica_with(&vfs, config(false), OpenMode::Clean);
    assert_eq!((scrub(&log), checksum_files(&vfs)), (0, 0), "a rollback must remain possible");
    log.configure(config(true));
    assert_eq!((scrub(&log), checksum_files(&vfs)), (0, 4));
    log.close()?;
    let (before, log) = (vfs.bytes_read(), replica_with(&vfs, config(true), OpenMode::Clean));
    assert_eq!(log.offset_for_timestamp(NOW + 1, 1000)?, None);
    assert_eq!(log.aborted_transactions(0, 1000)?.len(), 500);
    assert!(vfs.bytes_read() - before < log.size_bytes() / 20);
    Ok(())
}

#[test]
fn a_missing_offset_index_is_rebuilt_once() -> Result<(), Box<dyn std::error::Error>> {
    let vfs = without_checksums();
    vfs.remove_file(&log_path(dir(), 0).with_extension("index"))?;
    let log = replica_with(&vfs, config(true), OpenMode::Clean);
    log.retain(NOW, 1000)?;
    let before = vfs.bytes_read();
    assert!(!log.read(300, 1000, 1)?.is_empty());
    assert!(vfs.bytes_read() - before < log.size_bytes() / 20);
    Ok(())
}

/// Release 0.5.0 computed this CRC from the file, which may have been damaged by then.
#[test]
fn a_released_txncrc_verifies_nothing() -> Result<(), Box<dyn std::error::Error>> {
    let (vfs, segment) = (without_checksums(), log_path(dir(), 0));
    let expected = replica_with(&without_checksums(), config(true), OpenMode::Clean)
        .aborted_transactions(0, 2)?;
    vfs.corrupt(&segment.with_extension("txnindex"), 9, 1)?;
    let index =
        checkpoint::read_plain(&vfs, &segment.with_extension("txnindex"))?.ok_or("missing")?;
    let size = vfs.open(&segment)?.len()?.to_be_bytes();
    let contents = [&size[..], &crc32c::crc32c(&index).to_be_bytes()].concat();
    checkpoint::write_atomically(&vfs, &segment.with_extension("txncrc"), &contents)?;
    assert_eq!(
        replica_with(&vfs, config(true), OpenMode::Clean).aborted_transactions(0, 2)?,
        expected
    );
    Ok(())
}

#[test]
fn a_damaged_timestamp_gets_no_checksum() -> Result<(), Box<dyn std::error::Error>> {
    let vfs = without_checksums();
    // The largest timestamp of the first batch.
    vfs.corrupt(&log_path(dir(), 0), 42, 1)?;
    let log = replica_with(&vfs, config(true), OpenMode::Clean);
    assert!(matches!(log.retain(NOW + 2 * HOUR, 1000), Err(LogError::Corrupt { position: 0, .. })));
    assert_eq!((log.bounds().start, checksum_files(&vfs)), (0, 0));
    Ok(())
}
