use super::Direction::{NewestFirst, OldestFirst};
use super::*;
use crate::format::*;
use crate::log::tests::rule;
use crate::vfs::{Fault, FaultRule, Operation, SimVfs, Vfs as _};
use crate::*;
use bytes::Bytes;
use ottla_proto::TopicId;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::ops::ControlFlow::Continue;

const SPACE: KeySpace =
    KeySpace { partition: 0, partitions: 1, partitioner: ottla_proto::Partitioner::Murmur2 };
const ALL: Range<Offset> = 0..Offset::MAX;

struct Fixture {
    vfs: SimVfs,
    log: Log,
    epoch: LeaderEpoch,
}

impl Fixture {
    fn new(segment_bytes: u64) -> Self {
        let cleanup = Cleanup { delete: false, compact: true };
        let config = LogConfig {
            segment_bytes,
            cleanup,
            delete_retention_ms: 0,
            key_index: Some(SPACE),
            ..LogConfig::default()
        };
        Self::open(SimVfs::new(), config, LeaderEpoch(1))
    }

    fn open(vfs: SimVfs, config: LogConfig, epoch: LeaderEpoch) -> Self {
        let shared = Shared::new(Arc::new(vfs.clone()));
        shared.set_open_files(1);
        Self {
            vfs,
            log: Log::open(&shared, "/log".as_ref(), config, OpenMode::Recover).unwrap().0,
            epoch,
        }
    }

    fn lose_power(self, seed: u64) -> Self {
        let Self { vfs, log, epoch } = self;
        let config = log.config();
        log.discard();
        drop(log);
        vfs.crash(seed);
        vfs.heal();
        Self::open(vfs, config, epoch.next())
    }

    /// A key that ends with `!` is a tombstone.
    fn batch(&self, keys: &[impl AsRef<str>], options: &BatchOptions) -> ValidBatch {
        let record = |key: &str| NewRecord {
            key: Some(key.trim_end_matches('!').to_owned().into()),
            value: (!key.ends_with('!')).then(Bytes::new),
            ..NewRecord::default()
        };
        let records = Vec::from_iter(keys.iter().map(|it| record(it.as_ref())));
        let mut batch =
            ValidBatch::new(encode_batch(&records, options).unwrap(), usize::MAX).unwrap();
        assert!(self.log.shared.check_keys(&mut batch, SPACE));
        batch
    }

    fn conditional(&self, key: &str, expected: Option<Offset>, producer: i64) -> ValidBatch {
        let producer = Some(ProducerSequence { id: producer, epoch: 0, base_sequence: 0 });
        let mut batch = self.batch(&[key], &BatchOptions { producer, ..Default::default() });
        let KeyOffsets { offsets, indexed_to, .. } =
            self.log.find_key(key.as_bytes(), ALL, NewestFirst, 1).unwrap().unwrap();
        let key = KeyCondition {
            hash: self.log.shared.hash_key(key.as_bytes()),
            expected,
            indexed: offsets.first().copied(),
            indexed_to,
        };
        batch.set_conditions(Conditions {
            topic: TopicId::random(),
            epoch: self.epoch,
            end: None,
            keys: vec![key],
        });
        batch
    }

    fn append(&self, batches: Vec<ValidBatch>) -> Vec<Placement> {
        self.log.append_as_leader(batches, self.epoch, 0).unwrap().placed
    }

    fn write(&self, keys: &[impl AsRef<str>]) {
        self.append(vec![self.batch(keys, &BatchOptions::default())]);
    }

    fn step(&self) -> Result<Option<Offset>, LogError> {
        self.log.advance_key_index(&|| self.log.bounds().start, self.log.bounds().end, None, None)
    }

    fn catch_up(&self) {
        self.step().unwrap();
        while self.log.key_index_status().unwrap().offsets.end < self.log.bounds().end {
            self.step().unwrap();
        }
    }

    fn merge(&self) {
        self.catch_up();
        self.log.flush_key_index().unwrap();
        while self.log.needs_key_merge(self.log.bounds().start) {
            self.log.merge_key_index(self.log.bounds().start).unwrap();
        }
    }

    fn compact(&self) {
        let end = self.log.sync().unwrap();
        self.log.compact(1, end, &mut Cleaner::new(1 << 20), &mut |_| Continue(())).unwrap();
    }

    fn find(
        &self,
        key: &str,
        offsets: Range<Offset>,
        direction: Direction,
        limit: usize,
    ) -> Vec<Offset> {
        loop {
            self.catch_up();
            if let Some(found) =
                self.log.find_key(key.as_bytes(), offsets.clone(), direction, limit).unwrap()
            {
                return found.offsets;
            }
        }
    }

    fn scan(&self) -> Vec<Record> {
        let (Bounds { start, end, .. }, mut records) = (self.log.bounds(), Vec::new());
        let mut next = start;
        while next < end {
            let batches = self.log.read(next, end, 1 << 20).unwrap();
            records.extend(
                decode_records(&batches).map(Result::unwrap).filter(|it| it.offset >= start),
            );
            next = batch_headers(&batches).last().unwrap().unwrap().0.next_offset();
        }
        records
    }
}

fn conflict(version: Offset) -> Placement {
    Placement::Refused(ProducerRefusal::KeyConflict { condition: 0, version: Some(version) })
}

const STALE: Placement = Placement::Refused(ProducerRefusal::StaleKeys);

#[test]
fn conditions_see_every_earlier_batch() {
    let it = Fixture::new(1 << 20);
    it.catch_up();
    let plain = it.batch(
        &["b", "c", "b"],
        &BatchOptions { compression: Compression::Zstd, ..Default::default() },
    );
    let late = it.conditional("c", None, 5);
    let together = vec![
        it.conditional("a", None, 1),
        it.conditional("a", None, 2),
        plain,
        it.conditional("b", None, 3),
        it.conditional("b", Some(3), 4),
    ];
    assert_eq!(
        it.append(together),
        [Placement::At(0), conflict(0), Placement::At(1), conflict(3), Placement::At(4)]
    );
    assert_eq!(it.append(vec![late]), [conflict(2)]);
}

#[test]
fn a_retry_is_a_duplicate_and_a_conflict_uses_no_sequence() {
    let it = Fixture::new(1 << 20);
    it.catch_up();
    let attempt = |expected, producer| it.append(vec![it.conditional("a", expected, producer)])[0];
    assert_eq!([attempt(None, 1), attempt(None, 2)], [Placement::At(0), conflict(0)]);
    assert_eq!(
        [attempt(Some(0), 2), attempt(None, 1)],
        [Placement::At(1), Placement::Duplicate(0)]
    );
}

#[test]
fn a_lookup_that_may_have_missed_a_record_is_stale() {
    let forget: fn(&mut Fixture) = |it| {
        it.write(&["a", "b"]);
        it.log.forget_recent_keys(1);
    };
    let overflow = |it: &mut Fixture| it.write(&vec!["a"; 70_000]);
    for change in [forget, overflow, |it| it.epoch = it.epoch.next()] {
        let mut it = Fixture::new(1 << 20);
        it.catch_up();
        let batch = it.conditional("a", None, 1);
        change(&mut it);
        assert_eq!(it.append(vec![batch]), [STALE]);
    }
    assert_eq!(
        Fixture::new(1 << 20).append(vec![crate::log::tests::batch(&["unchecked"])]),
        [STALE]
    );
}

#[test]
fn a_failed_append_changes_no_version() {
    let it = Fixture::new(1 << 20);
    it.write(&["b"]);
    it.catch_up();
    it.vfs.fill();
    assert!(it.log.append_as_leader(vec![it.conditional("a", None, 1)], it.epoch, 0).is_err());
    it.vfs.heal();
    assert_eq!(it.append(vec![it.conditional("a", None, 2)]), [Placement::At(1)]);
}

#[test]
fn memory_is_bounded_and_large_runs_are_searched() {
    let (it, mut peak) = (Fixture::new(1 << 30), 0);
    let key =
        |offset: u64| if offset.is_multiple_of(4) { "hot".to_owned() } else { offset.to_string() };
    for first in (0..600_000).step_by(20_000) {
        it.write(&Vec::from_iter((first..first + 20_000).map(key)));
        it.catch_up();
        peak = peak.max(it.log.shared.key_index_bytes());
    }
    assert!((1 << 20..12 << 20).contains(&peak), "{peak}");
    it.merge();
    for offset in (1..600_000).step_by(998) {
        assert_eq!(it.find(&key(offset), ALL, NewestFirst, 1), [offset]);
        assert_eq!(it.find(&format!("no {offset}"), ALL, NewestFirst, 1), [0; 0]);
        let hot = offset.next_multiple_of(4);
        assert_eq!(
            it.find("hot", offset..Offset::MAX, OldestFirst, 200),
            Vec::from_iter((hot..600_000).step_by(4).take(200))
        );
        assert_eq!(
            it.find("hot", 0..offset, NewestFirst, 200),
            Vec::from_iter((0..hot / 4).rev().map(|it| it * 4).take(200))
        );
    }
}

#[test]
fn the_index_shrinks_with_the_log() {
    let it = Fixture::new(4_096);
    let bytes = || {
        it.merge();
        it.log.key_index_status().unwrap().disk_bytes
    };
    for round in 0..100 {
        it.write(&Vec::from_iter((0..100).flat_map(|n| [n.to_string(), format!("{round}-{n}!")])));
        it.compact();
        assert!(bytes() < 60_000, "round {round}");
    }
    it.log.delete_before(it.log.bounds().end).unwrap();
    assert_eq!(bytes(), 0);
    it.write(&["a"]);
    assert!(bytes() > 0);
    it.log.configure(LogConfig::default());
    it.log.remove_unused_key_index();
    assert_eq!((it.log.key_index_files().unwrap().len(), it.log.shared.key_index_bytes()), (0, 0));
}

#[test]
fn a_restart_keeps_the_runs_unless_the_partition_count_has_changed() {
    let it = Fixture::new(1 << 20);
    it.write(&["a", "b", "c", "d", "e", "f"]);
    it.log.sync().unwrap();
    it.merge();
    let it = it.lose_power(1);
    let status = || {
        it.catch_up();
        it.log.key_index_status().map(|it| (it.flushed_to, it.misplaced.is_some()))
    };
    assert_eq!(status(), Some((6, false)));
    it.log.configure(LogConfig {
        key_index: Some(KeySpace { partitions: 9, ..SPACE }),
        ..it.log.config()
    });
    assert_eq!(status(), Some((0, true)));
}

#[test]
fn the_index_agrees_with_a_scan_whatever_happens() {
    for seed in 0..150 {
        let (mut it, mut random) = (Fixture::new(600), StdRng::seed_from_u64(seed));
        for _ in 0..150 {
            let (Bounds { start, end, .. }, files) =
                (it.log.bounds(), it.log.key_index_files().unwrap());
            let (offset, choice) = (random.random_range(start..=end), random.random::<u32>());
            let file =
                files.get(choice as usize % files.len().max(1)).map(|name| it.log.dir.join(name));
            match random.random_range(0..30) {
                0 => it = it.lose_power(seed),
                1 => (it.epoch, ()) = (it.epoch.next(), it.log.truncate_to(offset).unwrap()),
                2 if seed % 3 == 0 => {
                    (it.epoch, ()) =
                        (it.epoch.next(), it.log.reset_to(u64::from(choice % 500)).unwrap())
                }
                3 if seed % 5 < 2 => it.log.delete_before(offset).unwrap(),
                4 if seed % 2 == 0 => it.compact(),
                5 => drop(file.map(|path| it.vfs.corrupt(&path, u64::from(choice % 4_096), 1))),
                6 => drop(file.map(|path| it.vfs.remove_file(&path))),
                7 => {
                    it.vfs.power_fails_after(u64::from(choice % 16));
                    drop((it.log.flush_key_index(), it.log.merge_key_index(start)));
                    it = it.lose_power(seed);
                }
                8 | 9 => drop(it.log.merge_key_index(start)),
                10..=13 => assert_eq!(it.step().unwrap(), None),
                14..=16 => check_against_scan(&it, seed),
                _ => it.write(&Vec::from_iter(
                    (0..=choice % 20)
                        .map(|_| ["a", "a", "b", "c", "c!", "d!"][random.random_range(0..6)]),
                )),
            }
        }
    }
}

#[test]
fn runs_share_the_limit_of_descriptors_and_survive_a_lack_of_them() {
    let mut it = Fixture::new(1 << 20);
    for _ in 0..10 {
        it.write(&["a"]);
        it.catch_up();
        it.log.flush_key_index().unwrap();
    }
    it.log.sync().unwrap();
    let files = it.log.key_index_files().unwrap();
    let exhaust = |it: &Fixture| {
        it.vfs.fail(FaultRule { times: u64::MAX, ..rule(Operation::Open, ".keys", Fault::Emfile) });
    };
    assert_eq!((files.len(), it.vfs.open_files()), (10, 2));
    exhaust(&it);
    assert!(it.log.find_key(b"a", ALL, OldestFirst, 10).unwrap_err().is_transient());
    assert!(it.log.merge_key_index(0).unwrap_err().is_transient());

    it = it.lose_power(1);
    exhaust(&it);
    assert!(it.step().unwrap_err().is_transient());
    it.vfs.heal();
    assert_eq!(it.find("a", ALL, OldestFirst, 10), Vec::from_iter(0..10));
    assert_eq!((it.log.key_index_files().unwrap(), it.vfs.open_files()), (files, 2));
}

fn check_against_scan(it: &Fixture, seed: u64) {
    let (records, Bounds { start, end, .. }) = (it.scan(), it.log.bounds());
    for (key, direction) in
        [("a", OldestFirst), ("b", NewestFirst), ("c", OldestFirst), ("d", NewestFirst)]
    {
        let expected = records
            .iter()
            .filter(|it| it.key.as_deref() == Some(key.as_bytes()))
            .map(|it| it.offset);
        let mut found = it.find(key, start..Offset::MAX, direction, usize::MAX);
        // An entry may outlive its record, but must never point at another one.
        found.retain(|offset| *offset >= end || records.iter().any(|it| it.offset == *offset));
        assert_eq!(found, Vec::from_iter(direction.order(expected)), "seed {seed}, key {key}");
    }
}

#[test]
fn a_copy_survives_a_merge_at_its_source_and_a_restart_without_the_bucket() {
    let (source, Fixture { vfs, log, epoch }) = (Fixture::new(4096), Fixture::new(4096));
    for _ in 0..30 {
        source.write(&Vec::from_iter((0..10).map(|it| it.to_string())));
        source.catch_up();
        source.log.flush_key_index().unwrap();
    }
    log.reset_to(250).unwrap();
    let (log, uploaded, mut cursor) = (Arc::new(log), Some((300, epoch)), Vec::new());
    assert_eq!(log.advance_key_index(&|| 0, 250, uploaded, None).unwrap(), Some(0));
    let mut copy = KeyIndexCopy::new(&log, uploaded).unwrap();
    loop {
        let part = source.log.export_key_index(250, &cursor).unwrap().unwrap();
        copy.add(&part, 0).unwrap();
        source.merge();
        cursor = part.cursor;
        if cursor.is_empty() {
            break;
        }
    }
    drop(copy);
    let Fixture { log, .. } =
        Fixture { vfs, log: Arc::into_inner(log).unwrap(), epoch }.lose_power(0);
    let needed = [epoch.next(), epoch]
        .map(|it| log.advance_key_index(&|| 0, 250, Some((300, it)), None).unwrap());
    assert_eq!(needed, [Some(249), None]);
    for key in 0..10_u64 {
        let found =
            log.find_key(key.to_string().as_bytes(), ALL, OldestFirst, 99).unwrap().unwrap();
        assert_eq!(found.offsets, Vec::from_iter((key..250).step_by(10)));
    }
}

#[test]
fn the_scrubber_finds_a_damaged_run() {
    let it = Fixture::new(1 << 20);
    it.write(&["a", "b"]);
    it.merge();
    let [name] = &it.log.key_index_files().unwrap()[..] else { panic!("not one run") };
    let indexed_to = || {
        it.log.scrub(0, usize::MAX);
        it.log.key_index_status().unwrap().offsets.end
    };
    assert_eq!(indexed_to(), 2);
    it.vfs.corrupt(&it.log.dir().join(name), 2_050, 1).unwrap();
    assert_eq!(indexed_to(), 0);
    assert_eq!(it.find("b", ALL, NewestFirst, 1), [1]);
}
