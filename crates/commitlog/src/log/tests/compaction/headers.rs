//! Whatever a replica does while a batch header is damaged, a repair makes it equal to an intact one.

use super::producers::{end, of};
use super::*;
use crate::format::{HEADER_LEN, TxnOutcome};
use crate::log::tests::repair::{repair, replica_with, scrub};

type Change = fn(&Log) -> Result<(), LogError>;

/// A closed log with duplicate keys, and with an aborted, a committed and an open transaction.
fn written() -> SimVfs {
    let vfs = SimVfs::new();
    let log = replica_with(&vfs, compacted(), OpenMode::Recover);
    let send = |key, options| {
        let batch = keyed_as(&[(key, Some("1")), (key, Some("2"))], NOW, &options);
        log.append_as_leader(vec![batch], LeaderEpoch(1), NOW).expect("appends");
    };
    send("a", BatchOptions::default());
    send("b", of(5, 0, false));
    send("a", of(7, 0, true));
    send("b", of(9, 0, true));
    end(&log, 7, TxnOutcome::Abort);
    end(&log, 9, TxnOutcome::Commit);
    send("c", of(5, 2, false));
    send("c", of(7, 2, true));
    send("d", BatchOptions::default());
    log.close().expect("closes");
    vfs
}

/// What consumers and producers can observe.
fn observe(log: &Log) -> impl PartialEq + std::fmt::Debug {
    let bounds = log.bounds();
    let records = found(log);
    let aborted = log.aborted_transactions(bounds.start, bounds.end).expect("reads");
    let aborted: Vec<_> = aborted.iter().map(|it| (it.producer_id, it.last_offset)).collect();
    (records, aborted, log.state.read().producers.encode(bounds.end))
}

fn check(mode: OpenMode, change: Change) {
    let [source, intact] = [(); 2].map(|()| replica_with(&written(), compacted(), mode));
    change(&intact).expect("succeeds");
    for base in segment::bases(&written(), dir(), "log").expect("lists") {
        let batches = source.read(base, u64::MAX, 1 << 20).expect("reads");
        for (header, range) in batch_headers(&batches).map(Result::unwrap) {
            for bit in (8 * range.start..).take(8 * HEADER_LEN).step_by(3) {
                let (vfs, path) = (written(), segment::log_path(dir(), base));
                vfs.corrupt(&path, bit as u64 / 8, 1 << (bit % 8)).expect("exists");
                let log = replica_with(&vfs, compacted(), mode);
                // Recovery truncates a damaged tail, which replication then copies again.
                if log.bounds().end < source.bounds().end {
                    assert!(log.bounds().end >= header.base_offset, "segment {base}, bit {bit}");
                    continue;
                }
                drop(change(&log));
                scrub(&log);
                repair(&log, &source, true).expect("repairs");
                if log.has_lost_producers() {
                    let (start, state) = source.producers_at(log.bounds().start).expect("intact");
                    assert!(log.repair_producers(start, &state, &|| false).expect("repairs"));
                }
                change(&log).expect("succeeds");
                assert_eq!(observe(&log), observe(&intact), "segment {base}, bit {bit}");
            }
        }
    }
}

#[test]
fn a_clean_start() {
    check(OpenMode::Clean, |_| Ok(()));
}

#[test]
fn a_recovery() {
    check(OpenMode::Recover, |_| Ok(()));
}

#[test]
fn a_truncation() {
    check(OpenMode::Clean, |log| log.truncate_to(9));
}

#[test]
fn a_deletion_and_a_truncation() {
    check(OpenMode::Clean, |log| log.delete_before(8).and_then(|_| log.truncate_to(9)));
}

#[test]
fn a_deletion() {
    check(OpenMode::Clean, |log| log.delete_before(8).map(drop));
}

#[test]
fn a_compaction() {
    check(OpenMode::Clean, |log| {
        let proceed = &mut |_| ControlFlow::Continue(());
        log.compact(NOW, 10, &mut Cleaner::new(1 << 12), proceed).map(drop)
    });
}
