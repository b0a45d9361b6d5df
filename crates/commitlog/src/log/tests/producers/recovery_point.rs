//! A recovery point shortens the scan after a crash, and nothing is missed.

use super::*;

/// One segment, with a recovery point at this distance.
fn pointed(recovery_point_bytes: u64) -> LogConfig {
    LogConfig { segment_bytes: 1 << 20, recovery_point_bytes, ..small() }
}

/// After a crash, a start reads only what was written since the recovery point.
#[test]
fn what_is_known_to_be_whole_is_not_read_again() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, pointed(500), OpenMode::Recover);
    put(&log, IDEMPOTENT.batch(0, 2));
    for epoch in 1..6 {
        fill(&log, 20, epoch);
        log.sync().expect("syncs");
        log.write_recovery_point();
    }
    fill(&log, 3, 6);
    log.sync().expect("syncs");
    let (all, size) = (values(&log), log.size_bytes());
    drop(log);
    vfs.crash(1);
    let (log, recovery) = open(&vfs, pointed(500), OpenMode::Recover);
    assert!(recovery.bytes_scanned < size / 10, "{recovery:?} of {size} bytes");
    assert_eq!(
        (values(&log), recovery.cut_at, recovery.epochs_rebuilt),
        (all.clone(), None, false)
    );
    let again = log.append_as_leader(vec![IDEMPOTENT.batch(0, 2)], LeaderEpoch(6), NOW);
    assert_eq!(again.expect("appends").placed, [Placement::Duplicate(0)], "it is remembered");
    let first = log.offset_for_timestamp(0, u64::MAX).expect("reads");
    assert_eq!(first.map(|(offset, _)| offset), Some(0), "the indexes are whole");
    drop(log);
    // The next start has nothing to read, although nothing was written since.
    let (log, recovery) = open(&vfs, pointed(500), OpenMode::Recover);
    assert_eq!((values(&log), recovery.bytes_scanned), (all.clone(), 0));
    drop(log);
    let path = dir().join("recovery-point");
    vfs.corrupt(&path, 9, 1).expect("is there");
    let (log, recovery) = open(&vfs, pointed(500), OpenMode::Recover);
    assert_eq!((values(&log), recovery.bytes_scanned), (all, size));
}

/// A recovery point is not used for what was appended after a truncation below it.
#[test]
fn a_cut_takes_the_recovery_point_along() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, pointed(200), OpenMode::Recover);
    fill(&log, 20, 1);
    log.sync().expect("syncs");
    log.write_recovery_point();
    log.truncate_to(10).expect("cuts");
    append(&log, vec![batch(&["another, which is longer than those before"])]);
    fill(&log, 20, 2);
    let all = values(&log);
    log.sync().expect("syncs");
    drop(log);
    vfs.crash(1);
    let (log, recovery) = open(&vfs, pointed(200), OpenMode::Recover);
    assert_eq!((values(&log), recovery.cut_at), (all, None));
}
