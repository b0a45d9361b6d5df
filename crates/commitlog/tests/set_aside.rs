//! Inspection of each kind of data that a node sets aside.

use bytes::Bytes;
use ottla_commitlog::data_dir::set_aside::{Entry, LOG, REMOVING};
use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, encode_batch};
use ottla_commitlog::inspect::{
    FileKind, Item, Owner, Severity, Target, dump_log, verify, verify_file,
};
use ottla_commitlog::vfs::RealVfs;
use ottla_commitlog::{Log, LogConfig, LogError, OpenMode, Shared};
use ottla_proto::{LeaderEpoch, Offset, PartitionId, TopicId};
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

const NOW_MS: i64 = 1_700_000_000_000;

/// A data directory with a log of three segments, each with four batches of one record.
struct Fixture {
    log: Log,
    partition: PartitionId,
    root: PathBuf,
    _temp: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let temp = tempfile::tempdir().expect("a directory");
        let root = temp.path().canonicalize().expect("exists");
        let partition = PartitionId { topic: TopicId::random(), index: 0 };
        let dir = root.join("partitions").join(partition.to_string());
        fs::create_dir_all(&dir).expect("creates");
        let config = LogConfig { segment_bytes: 300, ..LogConfig::default() };
        let (log, _) = Log::open(&Shared::new(Arc::new(RealVfs)), &dir, config, OpenMode::Recover)
            .expect("opens");
        for _ in 0..12 {
            let value = Some(Bytes::from_static(b"v"));
            let record = NewRecord { value, timestamp_ms: NOW_MS, ..NewRecord::default() };
            let bytes = encode_batch(&[record], &BatchOptions::default()).expect("encodes");
            let batch = ValidBatch::new(bytes, 1 << 20).expect("valid");
            log.append_as_leader(vec![batch], LeaderEpoch(1), NOW_MS).expect("appends");
        }
        log.sync().expect("syncs");
        Self { log, partition, root, _temp: temp }
    }

    fn entry(&self, kind: &str) -> Entry {
        Entry {
            at_ms: NOW_MS,
            partition: self.partition,
            kind: kind.to_owned(),
            data_dir: self.root.clone(),
        }
    }

    fn tail(&self, from: Offset) -> PathBuf {
        self.log.set_aside_tail(from, NOW_MS).expect("copies");
        self.entry("tail").path()
    }
}

fn segment(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.log"))
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("reads");
    change(&mut bytes);
    fs::write(path, bytes).expect("writes");
}

/// Checks that verification and the dump agree, in every state of the node.
#[track_caller]
fn assert_entry(dir: &Path, records: u64, problems: &[Severity]) {
    for path in dir.ancestors().take(2) {
        assert_eq!(Target::at(path).expect("recognized"), [Target::Log(dir.to_owned())]);
    }
    for owner in [Owner::Running, Owner::Clean, Owner::Unknown] {
        let found = verify(&RealVfs, dir, owner).expect("verifies");
        let severities: Vec<_> = found.problems.iter().map(|it| it.severity).collect();
        assert_eq!((found.records, &severities[..]), (records, problems), "{found:?}");
        assert!(found.problems.iter().all(|it| it.outcome.contains("not repaired")), "{found:?}");
    }
    let mut dumped = 0;
    let flow = dump_log::<LogError>(&RealVfs, dir, &(0..Offset::MAX), &mut |item| {
        dumped += u64::from(matches!(item, Item::Batch { .. }));
        Ok(ControlFlow::Continue(()))
    });
    assert_eq!((flow.expect("dumps"), dumped), (ControlFlow::Continue(()), records));
}

#[test]
fn a_truncated_tail_is_clean() {
    assert_entry(&Fixture::new().tail(2), 10, &[]);
}

#[test]
fn the_segments_of_a_reset_log_are_clean() {
    let fixture = Fixture::new();
    fixture.log.set_aside_for_reset(0, 100, NOW_MS).expect("links");
    assert_entry(&fixture.entry("tail").path(), 12, &[]);
}

#[test]
fn segments_with_an_accepted_loss_need_not_be_adjacent() {
    let fixture = Fixture::new();
    fixture.log.set_aside_given_up(&[1..2, 9..10], NOW_MS).expect("copies");
    assert_entry(&fixture.entry("tail").path(), 8, &[]);
}

#[test]
fn a_whole_log_must_be_complete() {
    let fixture = Fixture::new();
    let entry = fixture.entry(LOG);
    entry.take_log(&RealVfs).expect("moves");
    assert_entry(&entry.path(), 12, &[]);
    fs::remove_file(segment(&entry.path(), 4)).expect("removes");
    let found = verify(&RealVfs, &entry.path(), Owner::Clean).expect("verifies");
    assert!(found.problems.iter().any(|it| it.severity == Severity::Damage), "{found:?}");
}

#[test]
fn batches_after_damage_are_read_without_an_index() {
    // The length, the magic byte and the record of a segment's first batch.
    for position in [10, 16, 65] {
        let fixture = Fixture::new();
        let tail = fixture.tail(8);
        edit(&segment(&tail, 8), |bytes| bytes[position] ^= 0x40);
        assert_entry(&tail, 3, &[Severity::Damage]);
    }
}

#[test]
fn an_incomplete_batch_is_torn_even_while_the_node_runs() {
    let fixture = Fixture::new();
    let tail = fixture.tail(8);
    edit(&segment(&tail, 8), |bytes| bytes.truncate(bytes.len() - 1));
    assert_entry(&tail, 3, &[Severity::Torn]);
}

#[test]
fn empty_and_partly_removed_entries_are_not_errors() {
    let fixture = Fixture::new();
    fixture.entry(REMOVING).take_log(&RealVfs).expect("moves");
    assert_eq!(Target::at(&fixture.root.join("set-aside")).expect("recognized"), []);
    let empty = fixture.entry(LOG).path();
    fs::create_dir(&empty).expect("creates");
    assert_entry(&empty, 0, &[]);
}

#[test]
fn copies_of_metadata_segments_are_verified() {
    let fixture = Fixture::new();
    let dir = fixture.root.join("metadata/set-aside");
    fs::create_dir_all(&dir).expect("creates");
    fs::write(dir.join("0001-vote.copy"), "").expect("writes");
    let copy = dir.join(format!("0001-{:020}.log.copy", 8));
    fs::copy(segment(&fixture.tail(8), 8), &copy).expect("copies");
    for path in [&dir, &copy] {
        assert_eq!(
            Target::at(path).expect("recognized"),
            [Target::File(copy.clone(), FileKind::Segment(8))]
        );
    }
    let found = verify_file(&RealVfs, &copy, 8, Owner::Running).expect("verifies");
    assert_eq!((found.start, found.end, found.problems.len()), (8, 12, 0));
}
