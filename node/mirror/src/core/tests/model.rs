//! Random source logs, copied in fetches of random sizes.

use super::fixtures::{compacted, copied, decode, marker, plain, transactional, with_epoch};
use crate::core::batches::Conversion;
use crate::core::checkpoint::{Situation, expected_epoch, fetch_offset, fetched, out_of_range};
use ottla_commitlog::MAX_OFFSET;
use ottla_commitlog::format::{Record, TxnOutcome, ValidBatch};
use ottla_kafka::messages::AbortedTransaction;
use ottla_metadata::records::MirrorCheckpoint;
use ottla_proto::Offset;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

const SEEDS: u64 = 200;
const PRODUCERS: i64 = 3;
const FIRST_OFFSETS: [Offset; 5] = [0, 7, (1 << 30) - 9, (1 << 31) - 3, (1 << 32) + 5];

struct Stored {
    bytes: Vec<u8>,
    next_offset: Offset,
    /// Whether a `read_committed` consumer gets its records.
    is_visible: bool,
}

#[derive(Default)]
struct SourceLog {
    batches: Vec<Stored>,
    start: Offset,
    end: Offset,
    epoch: i32,
    epoch_ends: BTreeMap<i32, Offset>,
    /// The first offset and the future outcome of each producer's transaction.
    open: BTreeMap<i64, (Offset, TxnOutcome)>,
    /// Each with the offset of its marker.
    aborted: Vec<(AbortedTransaction, Offset)>,
}

impl SourceLog {
    fn random(rng: &mut StdRng) -> Self {
        let first = FIRST_OFFSETS[rng.random_range(0..FIRST_OFFSETS.len())];
        let mut log = Self { end: first, ..Self::default() };
        for _ in 0..rng.random_range(1..80) {
            log.epoch += i32::from(rng.random_ratio(1, 3));
            let producer = rng.random_range(0..PRODUCERS);
            match rng.random_range(0..6) {
                0 | 1 => log.write(rng, None),
                2..5 => log.write(rng, Some(producer)),
                _ => log.end_transaction(producer),
            }
        }
        (0..PRODUCERS).for_each(|producer| log.end_transaction(producer));
        // Compaction never removes the last batch.
        log.push(Some(plain(log.end..log.end + 1)), 1, true);
        log.start = if rng.random_bool(0.5) { first } else { rng.random_range(first..log.end) };
        log
    }

    /// Writes a batch, and may compact it.
    fn write(&mut self, rng: &mut StdRng, producer: Option<i64>) {
        let count = rng.random_range(1..6_u64);
        let offsets = self.end..self.end + count;
        let outcome = if rng.random_bool(0.5) { TxnOutcome::Commit } else { TxnOutcome::Abort };
        let (bytes, is_visible) = match producer {
            Some(id) => {
                let (_, outcome) = *self.open.entry(id).or_insert((offsets.start, outcome));
                (transactional(offsets.clone(), id), outcome == TxnOutcome::Commit)
            }
            None => (plain(offsets.clone()), true),
        };
        let bytes = match rng.random_range(0..8) {
            0 => None,
            1 => Some(ValidBatch::mirrored_gap(offsets, 0).as_bytes().to_vec()),
            2 => Some(compacted(&bytes, &[rng.random_range(offsets)])),
            _ => Some(bytes),
        };
        self.push(bytes, count, is_visible);
    }

    fn end_transaction(&mut self, producer_id: i64) {
        let Some((first_offset, outcome)) = self.open.remove(&producer_id) else { return };
        if outcome == TxnOutcome::Abort {
            let first_offset = first_offset.cast_signed();
            self.aborted.push((AbortedTransaction { producer_id, first_offset }, self.end));
        }
        self.push(Some(marker(self.end, producer_id, outcome)), 1, false);
    }

    fn push(&mut self, bytes: Option<Vec<u8>>, offsets: u64, is_visible: bool) {
        self.end += offsets;
        self.epoch_ends.insert(self.epoch, self.end);
        if let Some(bytes) = bytes {
            let (bytes, next_offset) = (with_epoch(bytes, self.epoch), self.end);
            self.batches.push(Stored { bytes, next_offset, is_visible });
        }
    }

    fn batches_from(&self, offset: Offset) -> impl Iterator<Item = &Stored> {
        self.batches.iter().filter(move |batch| batch.next_offset > offset)
    }

    /// Responds as Kafka does: with the whole first batch, and then up to `max_bytes`.
    fn fetch(&self, offset: Offset, max_bytes: usize) -> (Vec<u8>, Vec<AbortedTransaction>) {
        let batches: Vec<&[u8]> = self.batches_from(offset).map(|it| &it.bytes[..]).collect();
        let mut records = batches.concat();
        records.truncate(max_bytes.max(batches[0].len()));
        let aborted = self.aborted.iter().filter(|(_, marker)| *marker >= offset);
        (records, aborted.map(|(transaction, _)| transaction.clone()).collect())
    }

    fn committed(&self) -> Vec<Record> {
        let visible = self.batches_from(self.start).filter(|batch| batch.is_visible);
        visible
            .flat_map(|batch| decode(&batch.bytes))
            .filter(|it| it.offset >= self.start)
            .collect()
    }
}

#[test]
fn the_copy_has_exactly_the_committed_records_and_never_stops() {
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let source = SourceLog::random(&mut rng);
        let mut checkpoint = MirrorCheckpoint::default();
        if source.start > 0 {
            out_of_range(&mut checkpoint, 0, (source.start, source.end), 0);
        }
        // The log's end after each append, and how many of them are committed.
        let (mut ends, mut committed, mut copy) = (vec![(0_u64, 0_usize)], 0_usize, Vec::new());
        loop {
            let (position, count) = ends[ends.len() - 1];
            copy.truncate(count);
            match expected_epoch(&checkpoint, position) {
                Some(expected) => {
                    let end = source.epoch_ends[&expected.epoch].cast_signed();
                    assert!(expected.is_met((expected.epoch, end), position), "seed {seed}");
                }
                None => assert!(position <= source.start, "seed {seed}: {position} is unchecked"),
            }
            if position == source.end {
                break;
            }
            let offset = fetch_offset(&checkpoint, position);
            let max_bytes: usize =
                if rng.random_ratio(1, 8) { 1 << 20 } else { rng.random_range(1..900) };
            let (records, aborted) = source.fetch(offset, max_bytes);
            let conversion = Conversion {
                position,
                fetch_offset: offset,
                source_end: source.end,
                records: &records,
                aborted: &aborted,
                skips_unsupported: false,
            };
            let converted = conversion.run();
            let at = Situation {
                position,
                high_watermark: ends[committed].0,
                source_end: source.end,
                tombstone_ms: None,
                synced_at_ms: None,
                now_ms: 0,
            };
            fetched(&mut checkpoint, &converted, &at);
            assert_eq!(checkpoint.stopped, None, "seed {seed}");
            assert!(converted.end > position, "seed {seed}: stuck at {position}");
            copy.extend(copied(&converted, position));
            ends.push((converted.end, copy.len()));
            // A failover keeps the checkpoint, and may lose the uncommitted appends.
            committed = rng.random_range(committed..ends.len());
            if rng.random_ratio(1, 4) {
                ends.truncate(committed + 1);
            }
        }
        assert_eq!(copy, source.committed(), "seed {seed}");
    }
}

#[test]
fn arbitrary_responses_never_panic_or_break_the_log() {
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let source = SourceLog::random(&mut rng);
        let (intact, mut aborted) = source.fetch(source.start, 1_000);
        aborted.push(AbortedTransaction { producer_id: rng.random(), first_offset: rng.random() });
        for _ in 0..10 {
            let mut records = intact.clone();
            let changes = [1, 3, 20, records.len()][rng.random_range(0..4_usize)];
            for _ in 0..changes {
                let at = rng.random_range(0..records.len());
                records[at] = [0, 1, 0x7f, 0xff, rng.random()][rng.random_range(0..5_usize)];
            }
            let position = [0, source.start, MAX_OFFSET - 1][rng.random_range(0..3_usize)];
            let fetch_offset = position.max(source.start);
            let conversion = Conversion {
                position,
                fetch_offset,
                source_end: if rng.random_bool(0.5) { fetch_offset } else { rng.random() },
                records: &records,
                aborted: &aborted,
                skips_unsupported: rng.random(),
            };
            let converted = conversion.run();
            copied(&converted, position);
            assert!(converted.end <= MAX_OFFSET, "seed {seed}");
        }
    }
}
