//! A recovery point shortens the scan after a crash, and nothing is missed.

use super::*;

fn one_segment() -> LogConfig {
    LogConfig { segment_bytes: 1 << 20, ..small() }
}

/// After a crash, a start reads only what was written since the recovery point.
#[test]
fn what_is_known_to_be_whole_is_not_read_again() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, one_segment(), OpenMode::Recover);
    put(&log, IDEMPOTENT.batch(0, 2));
    for epoch in 1..6 {
        fill(&log, 20, epoch);
        log.sync().expect("syncs");
        assert!(crate::write_recovery_points(&[&log]));
    }
    fill(&log, 3, 6);
    log.sync().expect("syncs");
    let (all, size) = (values(&log), log.size_bytes());
    drop(log);
    vfs.crash(1);
    let (log, recovery) = open(&vfs, one_segment(), OpenMode::Recover);
    assert!(recovery.bytes_scanned < size / 10, "{recovery:?} of {size} bytes");
    assert_eq!(
        (values(&log), recovery.cut_at, recovery.epochs_rebuilt),
        (all.clone(), None, false)
    );
    let again = log.append_as_leader(vec![IDEMPOTENT.batch(0, 2)], LeaderEpoch(6), NOW);
    assert_eq!(again.expect("appends").placed, [Placement::Duplicate(0)], "it is remembered");
    let first = log.offset_for_timestamp(0, u64::MAX).expect("reads");
    assert_eq!(first.map(|(offset, _)| offset), Some(0), "the indexes are whole");
    assert_eq!(log.bytes_to_recover(), recovery.bytes_scanned);
    assert!(crate::write_recovery_points(&[&log]));
    drop(log);
    // The next start has nothing to read, although nothing was written since.
    let (log, recovery) = open(&vfs, one_segment(), OpenMode::Recover);
    assert_eq!((values(&log), recovery.bytes_scanned), (all.clone(), 0));
    drop(log);
    let path = dir().join("recovery-point");
    vfs.corrupt(&path, 9, 1).expect("is there");
    let (log, recovery) = open(&vfs, one_segment(), OpenMode::Recover);
    assert_eq!((values(&log), recovery.bytes_scanned), (all, size));
}

/// A recovery point is not used for what was appended after a truncation below it.
#[test]
fn a_cut_takes_the_recovery_point_along() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, one_segment(), OpenMode::Recover);
    fill(&log, 20, 1);
    log.sync().expect("syncs");
    assert!(crate::write_recovery_points(&[&log]));
    log.truncate_to(10).expect("cuts");
    append(&log, vec![batch(&["another, which is longer than those before"])]);
    fill(&log, 20, 2);
    let all = values(&log);
    log.sync().expect("syncs");
    drop(log);
    vfs.crash(1);
    let (log, recovery) = open(&vfs, one_segment(), OpenMode::Recover);
    assert_eq!((values(&log), recovery.cut_at), (all, None));
}

#[test]
fn it_covers_open_and_aborted_transactions() -> Result<(), Box<dyn std::error::Error>> {
    for seed in 0..20 {
        let (vfs, is_damaged) = (SimVfs::new(), seed % 2 == 1);
        let (log, _) = open(&vfs, one_segment(), OpenMode::Recover);
        for sequence in 0..20 {
            put(&log, TRANSACTIONAL.batch(sequence, 1));
            if sequence == 18 {
                assert!(crate::write_recovery_points(&[&log]));
            }
            put(&log, TRANSACTIONAL.marker(TxnOutcome::Abort, 0));
        }
        log.sync()?;
        let aborted = log.aborted_transactions(0, 40)?;
        let expected = log.bytes_to_recover();
        assert!(aborted.len() == 20 && log.bytes_to_recover() < log.size_bytes() / 10);
        vfs.corrupt(&segment::log_path(dir(), 0).with_extension("txnindex"), 9, is_damaged.into())?;
        let (log, recovery) = reopen_after_crash(&vfs, log, seed);
        assert_eq!((log.aborted_transactions(0, 40)?, recovery.bytes_scanned), (aborted, expected));
    }
    Ok(())
}

#[test]
fn version_1_is_not_written_for_transactions() {
    let vfs = SimVfs::new();
    let (log, _) =
        open(&vfs, LogConfig { extends_checkpoints: false, ..one_segment() }, OpenMode::Recover);
    let stored = || {
        assert!(crate::write_recovery_points(&[&log]));
        crate::checkpoint::read(&vfs, &dir().join(RECOVERY_POINT_FILE))
            .expect("reads")
            .expect("exists")
    };
    fill(&log, 1, 1);
    let before = stored();
    put(&log, TRANSACTIONAL.batch(0, 1));
    assert_eq!((before[0], stored()), (1, before));
}
