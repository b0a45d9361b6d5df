//! A replica with one damaged file behaves like an undamaged twin.
//!
//! Reading the records back does not reveal a wrong index. So both logs also do everything else that
//! depends on their files: lookups by time, `read_committed` reads, producer retries, compaction and
//! retention. An operation may fail until a repair, but must never have another result.

use super::compaction::producers::of;
use super::repair::{repair, replica_with, scrub};
use super::*;
use crate::Cleanup;
use crate::checkpoint::read_plain;
use crate::format::{EndTxnMarker, TxnOutcome, batch_headers, encode_marker};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

const DAY: i64 = 24 * 60 * 60 * 1000;
const TODAY: i64 = 10 * DAY;
const ROUNDS: i32 = 16;

/// Whole entries of every index.
const EXTENSION: [u8; 408] = [1; 408];

const IDEMPOTENT: i64 = 1;
const TRANSACTIONAL: i64 = 2;

/// The first round that retention must keep. Neither end of its segment is recent.
const FIRST_RECENT: i32 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Flips a bit of this byte.
    Flip(usize),
    /// Removes this many bytes from the end.
    Shorten(usize),
    Extend,
    Remove,
    /// Restores the version from an earlier shutdown.
    Revert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Running,
    /// The log is closed afterwards, which must not make the damage permanent.
    BeforeShutdown,
    AfterShutdown,
    AfterKill,
}

type Operation = fn(&Log) -> Result<String, LogError>;
type Files = BTreeMap<String, Vec<u8>>;

fn config(writes_checksums: bool) -> LogConfig {
    LogConfig {
        segment_bytes: 1200,
        index_interval_bytes: 100,
        segment_ms: u64::MAX,
        cleanup: Cleanup { delete: true, compact: true },
        retention_ms: Some(DAY as u64),
        tracks_purges: true,
        writes_checksums,
        ..LogConfig::default()
    }
}

fn record(key: &str, value: &str, timestamp_ms: i64, options: &BatchOptions) -> ValidBatch {
    let (key, value) = (Some(key.to_owned().into()), Some(value.to_owned().into()));
    let record = NewRecord { key, value, timestamp_ms, ..NewRecord::default() };
    ValidBatch::new(encode_batch(&[record], options).expect("encodes"), 1 << 20).expect("valid")
}

fn idempotent(round: i32) -> ValidBatch {
    let is_recent = round >= FIRST_RECENT && round % 3 == 1;
    let time = i64::from(round) + if is_recent { TODAY } else { DAY };
    record(&format!("k{round}"), "once", time, &of(IDEMPOTENT, round, false))
}

/// Appends five batches per round. An aborted value follows each committed one.
fn write(log: &Log, rounds: std::ops::Range<i32>) {
    for round in rounds {
        let (key, time) = (format!("t{}", round % 5), 2 * DAY + i64::from(round * 7 % 5));
        let mut batches = vec![idempotent(round)];
        for (index, kind) in (0..).zip([TxnOutcome::Commit, TxnOutcome::Abort]) {
            let options = of(TRANSACTIONAL, 2 * round + index, true);
            batches.push(record(&key, &format!("{kind:?} {round}"), time, &options));
            let marker = EndTxnMarker { kind, coordinator_epoch: 0 };
            let marker = encode_marker(&marker, TRANSACTIONAL, 0, time);
            batches.push(ValidBatch::marker(marker).expect("a marker"));
        }
        for batch in batches {
            let epoch = LeaderEpoch(1 + round as u32 / 5);
            let appended = log.append_as_leader(vec![batch], epoch, TODAY).expect("appends");
            assert!(matches!(appended.placed[..], [Placement::At(_)]));
        }
    }
    log.sync().expect("syncs");
}

fn compact(log: &Log) -> Result<Compacted, LogError> {
    let pace = &mut |_| ControlFlow::Continue(());
    log.compact(TODAY, log.bounds().end, &mut Cleaner::new(1 << 12), pace)
}

fn files(vfs: &SimVfs) -> Files {
    let read = |name: &str| read_plain(vfs, &dir().join(name)).expect("reads").expect("exists");
    vfs.list(dir()).expect("lists").into_iter().map(|name| (name.clone(), read(&name))).collect()
}

/// A running replica with every kind of file, and its files at an earlier shutdown.
fn running(config: LogConfig) -> (SimVfs, Arc<Log>, Files) {
    let vfs = SimVfs::new();
    let log = replica_with(&vfs, config, OpenMode::Recover);
    write(&log, 0..5);
    compact(&log).expect("compacts");
    log.delete_before(1).expect("deletes");
    write(&log, 5..ROUNDS - 2);
    assert!(write_recovery_points(&[&log]));
    log.close().expect("closes");
    let (older, log) = (files(&vfs), replica_with(&vfs, config, OpenMode::Clean));
    write(&log, ROUNDS - 2..ROUNDS);
    assert!(write_recovery_points(&[&log]));
    // Reads must reach the disk.
    log.tail.truncate(0);
    (vfs, log, older)
}

fn damage(vfs: &SimVfs, name: &str, fault: Fault, older: &Files) {
    let path = dir().join(name);
    let Ok(Some(mut bytes)) = read_plain(vfs, &path) else { return };
    match (fault, older.get(name)) {
        (Fault::Flip(at), _) => {
            bytes.iter_mut().skip(at).take(1).for_each(|it| *it ^= 1 << (at % 8))
        }
        (Fault::Shorten(len), _) => bytes.truncate(bytes.len().saturating_sub(len)),
        (Fault::Extend, _) => bytes.extend(EXTENSION),
        (Fault::Revert, Some(old)) => bytes.clone_from(old),
        (Fault::Remove | Fault::Revert, _) => return vfs.remove_file(&path).expect("exists"),
    }
    vfs.create(&path).and_then(|file| file.write_all_at(0, &[&bytes])).expect("writes");
}

/// Applies `damage` at `moment`, and returns the log that runs afterwards.
fn damaged(config: LogConfig, moment: Moment, damage: impl Fn(&SimVfs, &Files)) -> Replica {
    let (vfs, mut log, older) = running(config);
    if matches!(moment, Moment::Running | Moment::BeforeShutdown) {
        damage(&vfs, &older);
    }
    match moment {
        Moment::Running => return Replica { vfs, log },
        Moment::AfterKill => log.discard(),
        Moment::BeforeShutdown | Moment::AfterShutdown => log.close().expect("closes"),
    }
    if moment != Moment::BeforeShutdown {
        damage(&vfs, &older);
    }
    let mode = if moment == Moment::AfterKill { OpenMode::Recover } else { OpenMode::Clean };
    log = replica_with(&vfs, config, mode);
    Replica { vfs, log }
}

struct Replica {
    vfs: SimVfs,
    log: Arc<Log>,
}

impl Replica {
    /// Does what a node does for a replica that has lost something: it copies that from `leader`.
    fn restore_from(&self, leader: &Log) {
        let (log, bounds) = (&self.log, leader.bounds());
        log.delete_before(bounds.start).expect("deletes");
        scrub(log);
        repair(log, leader, true).expect("repairs");
        while log.bounds().end < bounds.end {
            let batches = leader.read(log.bounds().end, bounds.end, 1).expect("intact");
            log.append_as_follower(batches).expect("appends");
        }
        log.sync().expect("syncs");
        if log.has_lost_producers() {
            let (start, state) = leader.producers_at(bounds.start).expect("intact");
            assert!(log.repair_producers(start, &state, &|| false).expect("repairs"));
        }
    }

    /// The results of all operations. One that fails is repeated after a repair.
    fn behaviour(&self, leader: &Log) -> Vec<String> {
        if self.log.is_suspect() || self.log.bounds().end < leader.bounds().end {
            self.restore_from(leader);
        }
        let operations: [Operation; 8] = [
            lookups,
            committed,
            retries,
            retention,
            |log| log.finish_segment().and_then(|_| compact(log)).map(|it| format!("{:?}", it.end)),
            lookups,
            committed,
            retries,
        ];
        let run = |operation: Operation| {
            operation(&self.log).unwrap_or_else(|error| {
                self.log.note_corruption(&error);
                self.restore_from(leader);
                operation(&self.log).unwrap_or_else(|error| error.to_string())
            })
        };
        operations.map(run).to_vec()
    }
}

fn lookups(log: &Log) -> Result<String, LogError> {
    let times = [DAY, 2 * DAY, TODAY].into_iter().flat_map(|day| day..day + i64::from(ROUNDS));
    let found: Result<Vec<_>, _> = times.map(|it| log.offset_for_timestamp(it, u64::MAX)).collect();
    Ok(format!("{:?}", found?))
}

/// What a `read_committed` consumer gets. An upload stores the same batches and transactions.
fn committed(log: &Log) -> Result<String, LogError> {
    let Bounds { start: mut next, end, .. } = log.bounds();
    let mut values = Vec::new();
    while next < log.last_stable_offset(end) {
        let bytes = log.read(next, end, 1)?;
        let (header, _) = batch_headers(&bytes).next().expect("a batch")?;
        let aborted = log.aborted_transactions(next, header.next_offset())?;
        if !header.is_control() && !aborted.iter().any(|it| it.contains(&header)) {
            values.extend(decode_records(&bytes).map(|it| it.map(|it| (it.offset, it.value))));
        }
        next = header.next_offset();
    }
    Ok(format!("{values:?}"))
}

fn retention(log: &Log) -> Result<String, LogError> {
    log.retain(TODAY, log.bounds().end)?;
    let (start, first_recent) = (log.bounds().start, 5 * FIRST_RECENT as u64);
    // A repair may split segments at other offsets.
    log.delete_before(first_recent)?;
    Ok(format!("deleted old records: {}, recent ones: {}", start > 1, start > first_recent))
}

fn retries(log: &Log) -> Result<String, LogError> {
    log.check_producers()?;
    let batches = (ROUNDS - 5..ROUNDS).map(idempotent).collect();
    Ok(format!("{:?}", log.append_as_leader(batches, LeaderEpoch(9), TODAY)?.placed))
}

fn kind_of(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Every file of the log with each of its faults.
fn faults(config: LogConfig) -> Vec<(String, Fault)> {
    let Replica { vfs, log } = damaged(config, Moment::Running, |_, _| {});
    let mut all = files(&vfs);
    log.close().expect("closes");
    all.extend(files(&vfs));
    let of_file = |(name, bytes): (String, Vec<u8>)| {
        let step = bytes.len() / 3 + 1;
        // The producer id of a transaction, and the last digit of a checkpoint.
        let flips = (0..bytes.len()).step_by(step).chain([9, bytes.len().saturating_sub(2)]);
        // The sizes of index entries.
        let others = [8, 12, 34, usize::MAX].map(Fault::Shorten);
        let faults = flips.map(Fault::Flip).chain(others).chain([
            Fault::Extend,
            Fault::Remove,
            Fault::Revert,
        ]);
        Vec::from_iter(faults.map(|fault| (name.clone(), fault)))
    };
    all.into_iter().flat_map(of_file).collect()
}

fn assert_equals_its_twin(moment: Moment) {
    for config in [true, false].map(config) {
        let leader = damaged(config, Moment::Running, |_, _| {}).log;
        let expected = damaged(config, moment, |_, _| {}).behaviour(&leader);
        assert!(expected[1].contains("Commit 15") && !expected[1].contains("Abort"));
        assert_eq!(expected[3..5], ["deleted old records: true, recent ones: false", "Done"]);
        for (name, fault) in faults(config) {
            // The open file keeps its contents, until the scrubber has them repaired.
            let is_segment = kind_of(&name) == "log";
            if is_segment && moment == Moment::BeforeShutdown {
                continue;
            }
            let replica = damaged(config, moment, |vfs, older| damage(vfs, &name, fault, older));
            let case = format!("{name} {fault:?}, checksums: {}", config.writes_checksums);
            for (actual, expected) in replica.behaviour(&leader).iter().zip(&expected) {
                assert_eq!(actual, expected, "{case}");
            }
        }
    }
}

#[test]
fn damage_on_a_running_node_changes_no_result() {
    assert_equals_its_twin(Moment::Running);
}

#[test]
fn damage_before_a_shutdown_changes_no_result() {
    assert_equals_its_twin(Moment::BeforeShutdown);
}

#[test]
fn damage_after_a_shutdown_changes_no_result() {
    assert_equals_its_twin(Moment::AfterShutdown);
}

#[test]
fn damage_after_a_kill_changes_no_result() {
    assert_equals_its_twin(Moment::AfterKill);
}

#[test]
fn every_kind_of_file_is_damaged() {
    let faults = faults(config(true));
    let kinds = BTreeSet::from_iter(faults.iter().map(|(name, _)| kind_of(name)));
    let of_segments = ["log", "index", "timeindex", "indexcrc", "txnindex", "txncrc", "snapshot"];
    let of_log =
        [EPOCHS_FILE, START_FILE, CLEANER_FILE, HORIZON_FILE, SIZES_FILE, RECOVERY_POINT_FILE];
    assert_eq!(kinds, BTreeSet::from_iter(of_segments.into_iter().chain(of_log)));
}

#[test]
fn verify_reports_a_damaged_derived_file_and_the_scrubber_replaces_it() {
    let config = config(true);
    for (name, fault) in faults(config) {
        if kind_of(&name) == "log" || !matches!(fault, Fault::Flip(_) | Fault::Extend) {
            continue;
        }
        let Replica { vfs, log } = damaged(config, Moment::Running, |_, _| {});
        let intact = files(&vfs);
        damage(&vfs, &name, fault, &intact);
        if files(&vfs) == intact {
            continue;
        }
        let reported = || {
            let found = crate::inspect::verify(&vfs, dir(), crate::inspect::Owner::Running);
            Vec::from_iter(found.expect("lists").problems.into_iter().map(|it| it.path))
        };
        // The indexes of the last segment may grow while `verify` reads them.
        let last = intact.keys().rfind(|it| kind_of(it) == "log").expect("a segment");
        let may_grow = name.starts_with(last.trim_end_matches("log")) && name.ends_with("index");
        let is_reported = reported().contains(&dir().join(&name));
        assert!(is_reported || fault == Fault::Extend && may_grow, "{name} {fault:?}");
        assert_eq!((scrub(&log), reported()), (0, vec![]), "{name} {fault:?}");
        assert!(!files(&vfs).get(&name).is_some_and(|it| it.ends_with(&EXTENSION)), "{name}");
    }
}
