//! Snapshots that are missing, damaged or from another log.

use super::*;
use crate::log::snapshots::snapshot_path;

/// Twelve batches in several segments, cleanly closed; returns their offsets.
fn twelve(vfs: &SimVfs) -> Vec<Offset> {
    let (log, _) = open(vfs, small(), OpenMode::Recover);
    let places = (0..12).map(|n| put(&log, IDEMPOTENT.batch(n * 2, 2))).collect();
    log.sync().expect("syncs");
    places
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Missing,
    Empty,
    Half,
    Bit,
}

fn harm(vfs: &SimVfs, at: Offset, harm: Harm) {
    let path = snapshot_path(dir(), at);
    let file = vfs.open(&path).expect("opens");
    let len = file.len().expect("a length");
    match harm {
        Harm::Missing => vfs.remove_file(&path).expect("removes"),
        Harm::Empty => file.set_len(0).expect("cuts"),
        Harm::Half => file.set_len(len / 2).expect("cuts"),
        Harm::Bit => vfs.corrupt(&path, len / 2, 4).expect("flips"),
    }
    file.sync_data().expect("syncs");
    vfs.sync_dir(dir()).expect("syncs");
}

const HARMS: [Harm; 4] = [Harm::Missing, Harm::Empty, Harm::Half, Harm::Bit];

/// The newest, several or all snapshots are lost: the state is rebuilt from the rest and the
/// headers, `Recovery` reports it, and the next start need not rebuild anything.
#[test]
fn what_is_missing_or_damaged_is_made_again() {
    for mode in [OpenMode::Clean, OpenMode::Recover] {
        for what in HARMS {
            for count in 1.. {
                let vfs = SimVfs::new();
                let places = twelve(&vfs);
                let mut snapshots = names(&vfs, "snapshot");
                if mode == OpenMode::Recover {
                    snapshots.pop(); // that of the clean stop: nobody looks
                }
                if count > snapshots.len() {
                    break;
                }
                for at in snapshots.iter().rev().take(count) {
                    harm(&vfs, *at, what);
                }
                let (log, recovery) = open(&vfs, small(), mode);
                // The one at the log's end may be missing unnoticed: few headers follow the
                // last segment's.
                let noticed = what != Harm::Missing || mode == OpenMode::Recover || count > 1;
                assert_eq!(recovery.producers_rebuilt, noticed, "{mode:?} {what:?} {count}");
                assert_known(&log, &places);
                drop(log);
                let (log, recovery) = open(&vfs, small(), mode);
                assert!(!recovery.producers_rebuilt, "{mode:?} {what:?} {count}");
                assert_known(&log, &places);
            }
        }
    }
}

/// Another log's snapshot of the same offset, with a valid CRC. After a clean stop the one at
/// the end is trusted. After any other it may be out of date, so it is removed unread.
#[test]
fn a_snapshot_at_the_end_counts_only_after_a_clean_stop() {
    let other = SimVfs::new();
    let (log, _) = open(&other, small(), OpenMode::Recover);
    for n in 0..12 {
        put(&log, Sender { id: OTHER, ..IDEMPOTENT }.batch(n * 2, 2));
    }
    log.sync().expect("syncs");
    drop(log);
    let path = snapshot_path(dir(), 24);
    let mut bytes = Vec::new();
    let file = other.open_read_only(&path).expect("opens");
    file.read_at(0, file.len().expect("a length") as usize, &mut bytes).expect("reads");

    for mode in [OpenMode::Clean, OpenMode::Recover] {
        let vfs = SimVfs::new();
        let places = twelve(&vfs);
        vfs.create(&path).expect("creates").write_all_at(0, &[&bytes]).expect("writes");
        let (log, _) = open(&vfs, small(), mode);
        let of_other = Sender { id: OTHER, ..IDEMPOTENT }.batch(22, 2);
        if mode == OpenMode::Clean {
            assert_eq!(send(&log, of_other), Placement::Duplicate(22));
        } else {
            assert_eq!(put_unknown(&log, of_other), 24);
            assert_eq!(names(&vfs, "snapshot").last(), names(&vfs, "log").last());
            log.truncate_to(24).expect("truncates");
            assert_known(&log, &places);
        }
    }
}

/// A snapshot below the first segment lacks what was deleted since.
#[test]
fn an_older_snapshot_than_the_log_is_not_used() {
    let vfs = SimVfs::new();
    let places = twelve(&vfs);
    let (log, _) = open(&vfs, small(), OpenMode::Clean);
    let snapshots = names(&vfs, "snapshot");
    let (old, last) = (snapshots[0], log.state.read().active().segment.base);
    let path = snapshot_path(dir(), old);
    let mut bytes = Vec::new();
    let file = vfs.open_read_only(&path).expect("opens");
    file.read_at(0, file.len().expect("a length") as usize, &mut bytes).expect("reads");
    log.delete_before(last).expect("deletes");
    drop(log);
    // As a crash may leave it: a removed name returns, and all other snapshots are damaged.
    vfs.create(&path).expect("creates").write_all_at(0, &[&bytes]).expect("writes");
    for at in names(&vfs, "snapshot").into_iter().filter(|at| *at != old) {
        harm(&vfs, at, Harm::Bit);
    }
    let (log, recovery) = open(&vfs, small(), OpenMode::Recover);
    assert!(recovery.producers_rebuilt);
    assert!(!names(&vfs, "snapshot").contains(&old));
    // What the remaining records say, and no more.
    let mut left = places.iter().filter(|place| **place >= last);
    let first = *left.next().expect("a batch is left");
    assert_eq!(send(&log, IDEMPOTENT.batch(first as i32, 2)), Placement::Duplicate(first));
    for gone in [first - 2, old - 2] {
        let gone = gone as i32;
        assert_eq!(send(&log, IDEMPOTENT.batch(gone, 2)), out_of_order(24, gone));
    }
}

/// A disk that accepts no snapshot only makes the next start read headers.
#[test]
fn a_snapshot_that_cannot_be_written_stops_nothing() {
    for fault in [Fault::Eio, Fault::Enospc, Fault::ShortWrite(9)] {
        let vfs = SimVfs::new();
        let (log, _) = open(&vfs, small(), OpenMode::Recover);
        vfs.fail(FaultRule { times: 100, ..rule(Operation::Write, ".snapshot", fault) });
        let places = six(&log);
        assert_eq!(log.offline_reason(), None);
        log.sync().expect("syncs");
        drop(log);
        vfs.heal();
        let (log, recovery) = open(&vfs, small(), OpenMode::Clean);
        assert!(recovery.producers_rebuilt);
        assert_known(&log, &places);
    }
}

#[test]
fn a_deletion_replaces_the_lost_snapshot_of_the_first_segment() {
    for (operation, disk_stays_full) in
        [(Operation::Write, false), (Operation::Write, true), (Operation::Sync, false)]
    {
        let vfs = SimVfs::new();
        let (log, _) = open(&vfs, small(), OpenMode::Recover);
        let places = six(&log);
        vfs.fail(rule(operation, ".snapshot", Fault::Enospc));
        log.finish_segment().expect("rolls");
        if disk_stays_full {
            vfs.fail(rule(Operation::Write, ".snapshot", Fault::Enospc));
        }
        log.delete_before(log.bounds().end).expect("deletes");
        vfs.crash(1);
        let (log, _) = open(&vfs, small(), OpenMode::Recover);
        assert_known(&log, &places);
    }
}

#[test]
fn a_shutdown_does_not_rewrite_the_snapshot_of_an_empty_segment() {
    for seed in 0..16 {
        let vfs = SimVfs::new();
        let (log, _) = open(&vfs, small(), OpenMode::Recover);
        let places = six(&log);
        let end = log.bounds().end;
        log.delete_before(end).expect("deletes");
        fill(&log, 1, 1);
        log.finish_segment().expect("rolls");
        log.truncate_to(end).expect("truncates");
        log.close().expect("closes");
        vfs.crash(seed);
        assert_known(&open(&vfs, small(), OpenMode::Clean).0, &places);
    }
}

/// A log without producers has no cost for them: a clean start reads only the last segment,
/// and a log that was never written to has no snapshot.
#[test]
fn a_plain_log_is_not_walked() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, small(), OpenMode::Recover);
    let (log, _) = reopen_clean(&vfs, log);
    assert_eq!(names(&vfs, "snapshot"), [0; 0]);
    fill(&log, 30, 1);
    log.sync().expect("syncs");
    drop(log);
    let bases = names(&vfs, "log");
    for base in &bases[..bases.len() - 1] {
        let path = format!("{base:020}.log");
        vfs.fail(FaultRule { times: 100, ..rule(Operation::Read, &path, Fault::Eio) });
    }
    let (_, recovery) = open(&vfs, small(), OpenMode::Clean);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(names(&vfs, "txnindex"), [0; 0]);
}

/// Closing a log makes all files whole, even if other threads still hold it: nothing changes
/// the files afterwards, and readers are served to the end.
#[test]
fn a_closed_log_is_whole_before_it_is_dropped() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, small(), OpenMode::Recover);
    let places = six(&log);
    log.close().expect("closes");
    assert_eq!(names(&vfs, "snapshot").last(), Some(&log.bounds().end));
    let found = crate::inspect::verify(&vfs, dir(), crate::inspect::Owner::Clean).expect("reads");
    assert_eq!(found.problems, []);
    let changes = vfs.changes();
    let refused = log.append_as_leader(vec![batch(&["late"])], LeaderEpoch(9), NOW);
    assert!(matches!(refused, Err(LogError::Offline { reason }) if reason == "it is closed"));
    assert!(!log.read(0, u64::MAX, 1).expect("reads").is_empty());
    drop(log);
    assert_eq!(vfs.changes(), changes);
    let (log, recovery) = open(&vfs, small(), OpenMode::Clean);
    assert_eq!(recovery, Recovery::default());
    assert_known(&log, &places);
}

#[test]
fn segments_from_before_the_first_transaction_are_not_scanned_for_aborts() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, LogConfig::default(), OpenMode::Recover);
    fill(&log, 5_000, 1);
    log.finish_segment()?;
    put(&log, TRANSACTIONAL.batch(0, 1));
    put(&log, TRANSACTIONAL.marker(TxnOutcome::Abort, 0));
    let (log, before) = (reopen_clean(&vfs, log).0, vfs.bytes_read());
    assert_eq!(log.aborted_transactions(0, 5_002)?.len(), 1);
    assert!(vfs.bytes_read() - before < log.size_bytes() / 10);
    Ok(())
}
