use super::*;
use crate::key_workload::history::{Operation, Stored};

const KEY: &str = "k";
const TOMBSTONE: u64 = 9;

fn entry(id: u64) -> Entry {
    Entry { id, key: KEY.to_owned(), value: (id != TOMBSTONE).then(String::new) }
}

fn cas(id: u64, expected: Version, outcome: Outcome) -> Call {
    let conditions = [(KEY.to_owned(), expected)].into();
    Call::Write(Write { entries: vec![entry(id)], conditions, expected_end: None, outcome })
}

fn at_end(ids: &[u64], end: u64, outcome: Outcome) -> Call {
    let entries = ids.iter().copied().map(entry).collect();
    Call::Write(Write { entries, expected_end: Some(end), outcome, ..Write::default() })
}

fn written(offset: u64) -> Outcome {
    Outcome::Written { offset }
}

fn conflict(version: Version) -> Outcome {
    Outcome::KeyConflict { key: KEY.to_owned(), version }
}

fn stored(offset: u64) -> Stored {
    Stored { offset, entry: entry(offset) }
}

fn get(version: Version) -> Call {
    Call::Read(Page::latest(KEY, version.map(stored)))
}

fn page(offsets: &[u64], next: Option<u64>) -> Call {
    let records = offsets.iter().copied().map(stored).collect();
    Call::Read(Page { key: KEY.to_owned(), version: Some(1), next, records, ..Page::default() })
}

/// Sequential calls after record 0 was acknowledged. `log` has the IDs of the final log.
fn history(calls: &[Call], log: &[u64]) -> PartitionHistory {
    let calls = [cas(0, None, written(0))].into_iter().chain(calls.iter().cloned());
    let operations =
        (0..).step_by(10).zip(calls).map(|(start, call)| Operation { start, end: start + 1, call });
    PartitionHistory {
        operations: operations.collect(),
        log: (0..).zip(log.iter().copied().map(entry)).collect(),
    }
}

fn verdict(history: &PartitionHistory, is_compacted: bool) -> String {
    check(history, is_compacted)
        .map_or_else(|it| it.root_cause().to_string(), |()| "valid".to_owned())
}

#[track_caller]
fn assert_verdict(calls: &[Call], log: &[u64], expected: &str) {
    let verdict = verdict(&history(calls, log), false);
    assert!(verdict.contains(expected), "{verdict}");
}

#[test]
fn an_append_directly_follows_what_it_expects() {
    assert_verdict(
        &[cas(1, Some(0), written(1)), at_end(&[2], 2, written(2))],
        &[0, 1, 2],
        "valid",
    );
    assert_verdict(&[cas(1, None, Outcome::Unknown)], &[0, 1], "does not hold");
    assert_verdict(&[at_end(&[1], 0, written(1))], &[0, 1], "does not hold");
    assert_verdict(
        &[cas(1, Some(0), written(1)), cas(2, Some(0), written(2))],
        &[0, 1, 2],
        "does not hold",
    );
}

#[test]
fn the_log_agrees_with_the_outcomes() {
    let unknown = [at_end(&[1, 2], 1, Outcome::Unknown)];
    assert_verdict(&unknown, &[0], "valid");
    assert_verdict(&unknown, &[0, 1, 2], "valid");
    assert_verdict(&unknown, &[0, 1], "is lost");
    assert_verdict(&unknown, &[0, 1, 2, 1, 2], "written twice");
    assert_verdict(&unknown, &[1, 2], "two records");
    assert_verdict(&[], &[], "is lost");
    assert_verdict(&[], &[0, 1], "never sent");
    assert_verdict(&[cas(1, Some(0), Outcome::Failed)], &[0, 1], "a failed write");
    assert_verdict(&[cas(1, Some(0), conflict(Some(1)))], &[0, 1], "a failed write");
}

#[test]
fn a_conflict_reports_the_current_committed_state() {
    assert_verdict(&[cas(1, None, conflict(Some(0)))], &[0], "valid");
    assert_verdict(&[cas(1, Some(0), conflict(None))], &[0], "stale");
    assert_verdict(&[cas(1, Some(0), conflict(Some(1)))], &[0], "never committed");
    assert_verdict(&[cas(1, Some(0), conflict(Some(0)))], &[0], "no condition");
    for (end, expected) in [(0, "stale"), (1, "valid"), (2, "never committed"), (5, "no condition")]
    {
        assert_verdict(&[at_end(&[1], 5, Outcome::EndConflict { end })], &[0], expected);
    }
}

#[test]
fn reads_respect_real_time() {
    let unknown = || cas(1, Some(0), Outcome::Unknown);
    assert_verdict(&[unknown(), get(Some(0)), get(Some(1))], &[0, 1], "valid");
    assert_verdict(&[unknown(), get(Some(1)), get(Some(0))], &[0, 1], "stale");
    assert_verdict(&[get(Some(1)), unknown()], &[0, 1], "before the write started");
    assert_verdict(&[unknown(), get(Some(1))], &[0], "is lost");
    assert_verdict(&[get(None)], &[0], "stale");
    let mut concurrent = history(&[get(None)], &[0]);
    concurrent.operations[0].end = 15;
    assert_eq!(verdict(&concurrent, false), "valid");
}

#[test]
fn pages_equal_the_log() {
    for (page, expected) in [
        (page(&[0, 1], None), "valid"),
        (page(&[0], Some(1)), "valid"),
        (page(&[0], None), "differs"),
        (page(&[1], None), "differs"),
        (page(&[1, 0], None), "differs"),
    ] {
        assert_verdict(&[cas(1, Some(0), written(1)), page], &[0, 1], expected);
    }
}

#[test]
fn compaction_removes_only_obsolete_records() {
    let second = |id| cas(id, Some(0), written(1));
    for (calls, kept, expected) in [
        ([second(1), page(&[1], None)], Some(1), "valid"),
        ([second(1), page(&[0], None)], Some(1), "differs"),
        ([second(1), get(Some(1))], Some(0), "is lost"),
        ([second(1), get(None)], Some(1), "stale"),
        ([second(TOMBSTONE), get(None)], None, "valid"),
        ([second(TOMBSTONE), get(Some(0))], None, "stale"),
        ([cas(1, Some(0), Outcome::Unknown), cas(2, Some(1), written(2))], Some(2), "valid"),
        ([cas(1, Some(0), Outcome::Failed), cas(2, Some(1), written(2))], Some(2), "no record"),
    ] {
        let mut history = history(&calls, &[]);
        history.log.extend(kept.map(|id| (id, entry(id))));
        let verdict = verdict(&history, true);
        assert!(verdict.contains(expected), "{calls:?}: {verdict}");
    }
}
