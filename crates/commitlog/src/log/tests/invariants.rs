//! A violated invariant takes its own log offline, before anything is written.

use super::*;
use crate::{Journal, JournalOptions};

type Bug = fn(&mut State);
type Change = fn(&Arc<Journal>, &Arc<Log>) -> Result<(), LogError>;

const BUGS: [(&str, Bug); 6] = [
    ("the log start is synced", |it| it.start = it.synced + 1),
    ("the synced offset is within the log", |it| it.synced = it.end + 1),
    ("a segment contains the log start", |it| drop(it.slots_mut().remove(0))),
    ("the active segment contains the log end", |it| (it.synced, it.end) = (1, 1)),
    ("the active segment follows the previous one", |it| {
        let active = it.active().clone();
        it.slots_mut().push(active);
    }),
    ("the bytes for the journal end the active segment", |it| {
        it.slots_mut().last_mut().expect("a segment").size -= 1;
    }),
];

const CHANGES: [(&str, Change); 10] = [
    ("append", |_, log| log.append_as_leader(vec![batch(&["x"])], LeaderEpoch(1), NOW).map(drop)),
    ("copy", |_, log| {
        let mut batch = batch(&["x"]);
        batch.stamp(log.bounds().end, LeaderEpoch(2));
        log.append_as_follower(batch.into_bytes().freeze()).map(drop)
    }),
    ("sync", |_, log| log.sync().map(drop)),
    ("commit", |journal, log| commit(journal, log)),
    ("roll", |_, log| log.finish_segment().map(drop)),
    ("truncate", |_, log| log.truncate_to(0)),
    ("reset", |_, log| log.reset_to(100)),
    ("delete", |_, log| log.delete_before(1)),
    ("repair", |_, log| log.start_repair(0).map(drop)),
    ("close", |_, log| log.close()),
];

fn commit(journal: &Journal, log: &Arc<Log>) -> Result<(), LogError> {
    let synced = journal.commit(std::slice::from_ref(log)).synced.remove(0);
    synced.unwrap_or_else(|| log.sync()).map(drop)
}

fn open_two(vfs: &SimVfs) -> (Arc<Journal>, [Arc<Log>; 2]) {
    let (shared, root) = (Shared::new(Arc::new(vfs.clone())), Path::new("/data"));
    let options = JournalOptions { bytes: 1 << 20, volume: None };
    let journal = Journal::open(&shared, root, options, NOW).expect("replays");
    let logs = ["partitions/a", "partitions/b"].map(|name| {
        let config = LogConfig { journaled: true, ..small() };
        let opened =
            journal.open_log(&root.join(name), config, OpenMode::Recover, Expected::default());
        Arc::new(opened.expect("opens").0)
    });
    (journal, logs)
}

/// Runs `violate` on a log with several segments, a record that only the journal has synced, and an
/// unsynced one.
fn assert_contained(
    invariant: &str,
    name: &str,
    violate: impl FnOnce(&Arc<Journal>, &Arc<Log>) -> Result<(), LogError>,
) {
    let vfs = SimVfs::new();
    let (journal, [log, other]) = open_two(&vfs);
    fill(&log, 10, 1);
    log.finish_segment().expect("rolls");
    fill(&log, 1, 1);
    commit(&journal, &log).expect("commits");
    let acknowledged = values(&log);
    fill(&log, 1, 1);
    let (appended, changes) = (values(&log), vfs.changes());

    let error = violate(&journal, &log).expect_err(name).to_string();
    let reason = log.offline_reason().expect(name);
    for text in [error, reason] {
        assert!(text.contains(invariant) && text.contains("partitions/a"), "{name}: {text}");
    }
    for (_, change) in CHANGES {
        change(&journal, &log).expect_err("it stays offline");
    }
    assert_eq!(vfs.changes(), changes, "{name} wrote despite: {invariant}");

    fill(&other, 1, 1);
    assert!(matches!(journal.commit(&[log, Arc::clone(&other)]).synced[..], [None, Some(Ok(1))]));
    drop((journal, other));
    vfs.crash(0);
    let (_, [log, other]) = open_two(&vfs);
    let recovered = values(&log);
    assert!(recovered.starts_with(&acknowledged) && appended.starts_with(&recovered), "{name}");
    assert_eq!((log.offline_reason(), values(&other).len()), (None, 1));
}

#[test]
fn no_change_starts_from_an_inconsistent_state() {
    for (invariant, bug) in BUGS {
        for (name, change) in CHANGES {
            assert_contained(invariant, name, |journal, log| {
                bug(&mut log.state.write());
                change(journal, log)
            });
        }
    }
}

#[test]
fn a_deletion_of_unsynced_records_is_stopped() {
    assert_contained("only synced records are deleted", "delete", |_, log| {
        log.raise_start(log.writer.lock(), log.bounds().end)
    });
}

#[test]
fn a_roll_does_not_replace_the_active_segment() {
    assert_contained("a finished segment has records", "roll", |_, log| {
        let mut state = log.state.write();
        let base = state.active().segment.base;
        (state.end, state.synced, state.unsynced) = (base, base, Unsynced::default());
        drop(state);
        log.finish_segment().map(drop)
    });
}

#[test]
fn a_sync_of_the_wrong_segment_acknowledges_nothing() {
    let (log, _) = open(&SimVfs::new(), small(), OpenMode::Recover);
    fill(&log, 1, 1);
    let finished = log.active_segment();
    log.finish_segment().expect("rolls");
    fill(&log, 1, 1);
    assert!(matches!(log.sync_active(&finished), Err(LogError::Invariant { .. })));
    assert_eq!(log.bounds(), Bounds { start: 0, end: 2, synced: 1 });
    assert!(matches!(log.sync(), Err(LogError::Offline { .. })));
    assert_eq!(values(&log).len(), 2, "reads continue");
}
