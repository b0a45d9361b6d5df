//! Repairs from a copy that is compacted less.

use super::producers::{end, of, send};
use super::*;
use crate::Repair;
use crate::format::TxnOutcome;
use crate::log::tests::repair::{repair, replica_with, scrub};

fn replica(vfs: &SimVfs) -> Arc<Log> {
    let config = LogConfig { tracks_purges: true, segment_bytes: 1 << 20, ..compacted() };
    replica_with(vfs, config, OpenMode::Recover)
}

/// The record at offset 1 is deleted at offset 2.
fn uncompacted(vfs: &SimVfs) -> Arc<Log> {
    let log = replica(vfs);
    for pair in [("kept", Some("x")), ("deleted", Some("x")), ("deleted", None), ("b", Some("x"))] {
        put(&log, &[pair]);
    }
    finish(&log);
    log
}

fn purged(vfs: &SimVfs) -> Arc<Log> {
    let log = uncompacted(vfs);
    clean(&log);
    put(&log, &[("c", Some("x"))]);
    finish(&log);
    clean_at(&log, NOW + DAY);
    log.sync().expect("syncs");
    assert_eq!((log.purge_horizon(), found(&log).len()), (3, 3));
    log
}

/// Takes the offsets below `end` from an uncompacted copy.
fn refetch(log: &Arc<Log>, end: u64) -> Repair {
    let batches = uncompacted(&SimVfs::new()).read(0, end, 1 << 20).expect("reads");
    let mut repair = log.start_repair(0).expect("starts");
    repair.append(&batches, false).expect("writes");
    repair.lower_purge_horizon(0);
    while repair.remaining().is_some() {
        assert!(repair.copy_local().expect("writes") > 0);
    }
    repair
}

#[test]
fn a_record_does_not_return_without_its_tombstone() {
    let log = purged(&SimVfs::new());
    assert!(!refetch(&log, 2).finish().expect("no error"));
    assert_eq!((log.purge_horizon(), found(&log).len()), (3, 3));
    assert!(refetch(&log, 3).finish().expect("no error"));
    assert_eq!((log.purge_horizon(), log.compacted_to(), found(&log).len()), (0, 0, 5));
}

#[test]
fn the_horizon_falls_together_with_the_segment() {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 0..4 {
        for step in 0.. {
            let vfs = SimVfs::new();
            let repair = refetch(&purged(&vfs), 3);
            vfs.power_fails_after(step);
            let is_done = repair.finish().is_ok();
            vfs.crash(seed);
            let log = replica(&vfs);
            outcomes.insert((log.purge_horizon(), found(&log).len()));
            assert_sound(&vfs);
            if is_done {
                break;
            }
        }
    }
    assert_eq!(outcomes, [(0, 5), (3, 3)].into());
}

#[test]
fn a_full_disk_leaves_the_horizon_and_the_segment_unchanged() {
    let vfs = SimVfs::new();
    let log = purged(&vfs);
    vfs.fail(rule(Operation::Create, "purge-horizon.tmp", Fault::Enospc));
    assert!(matches!(refetch(&log, 3).finish(), Err(LogError::DiskFull { .. })));
    assert_eq!((log.offline_reason(), log.purge_horizon(), found(&log).len()), (None, 3, 3));
    vfs.crash(0);
    let log = replica(&vfs);
    assert_eq!((log.purge_horizon(), found(&log).len()), (3, 3));
}

/// The transaction at offset 0 is aborted in the next segment.
fn with_abort(vfs: &SimVfs) -> Arc<Log> {
    let log = replica(vfs);
    send(&log, &[("a", Some("aborted"))], &of(7, 0, true));
    finish(&log);
    end(&log, 7, TxnOutcome::Abort);
    send(&log, &[("b", Some("x"))], &of(7, 1, true));
    end(&log, 7, TxnOutcome::Commit);
    finish(&log);
    log
}

#[test]
fn aborted_records_stay_hidden_in_a_log_that_was_copied_without_them() {
    let (source, leader) = (with_abort(&SimVfs::new()), with_abort(&SimVfs::new()));
    clean(&leader);
    let (copied_vfs, original_vfs) = (SimVfs::new(), SimVfs::new());
    let (copied, original) = (replica(&copied_vfs), with_abort(&original_vfs));
    for offset in 0..4 {
        copied.append_as_follower(leader.read(offset, 4, 1).expect("reads")).expect("appends");
        finish(&copied);
    }
    for (vfs, log, is_copied) in [(copied_vfs, copied, true), (original_vfs, original, false)] {
        vfs.corrupt(&segment::log_path(dir(), 0), 30, 1).expect("exists");
        assert_eq!(scrub(&log), 1);
        repair(&log, &source, false).expect("repairs");
        assert_eq!(log.has_lost_producers(), is_copied);
        if is_copied {
            assert!(log.repair_producers(0, &[], &|| false).expect("repairs"));
        }
        let aborted = log.aborted_transactions(0, 1).expect("reads");
        assert_eq!(aborted.iter().map(|it| it.first_offset).collect::<Vec<_>>(), [0]);
    }
}
