use super::fixtures::{
    batch, compacted, copied, decode, legacy, marker, plain, transactional, with_epoch,
};
use crate::core::batches::{Conversion, Converted, Obstacle};
use ottla_commitlog::format::TxnOutcome::{Abort, Commit};
use ottla_commitlog::format::{
    BatchOptions, Compression, HEADER_LEN, ProducerSequence, ValidBatch,
};
use ottla_kafka::messages::AbortedTransaction;
use ottla_proto::Offset;

/// A fetch at `position`, far from the source's end.
fn fetch(position: Offset, records: &[u8]) -> Conversion<'_> {
    Conversion {
        position,
        fetch_offset: position,
        source_end: 1 << 40,
        records,
        aborted: &[],
        skips_unsupported: false,
    }
}

fn offsets(converted: &Converted, position: Offset) -> Vec<Offset> {
    copied(converted, position).iter().map(|record| record.offset).collect()
}

fn aborted(producer_id: i64, first_offset: i64) -> AbortedTransaction {
    AbortedTransaction { producer_id, first_offset }
}

fn unsupported_cause(converted: &Converted) -> &str {
    match &converted.obstacle {
        Some(Obstacle::Unsupported(cause)) => cause,
        other => panic!("expected an unsupported batch, got {other:?}"),
    }
}

#[test]
fn compressed_records_are_kept_and_the_producer_is_removed() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    for compression in [Compression::None, Gzip, Snappy, Lz4, Zstd] {
        let producer = Some(ProducerSequence { id: 0, epoch: 0, base_sequence: 0 });
        let source = batch(10..20, &BatchOptions { compression, producer, transactional: true });
        let converted = fetch(10, &source).run();
        assert_eq!(copied(&converted, 10), decode(&source));
        let copy = &converted.batches[0];
        assert_eq!(copy.header().compression(), Ok(compression));
        assert_eq!(copy.as_bytes()[HEADER_LEN..], source[HEADER_LEN..]);
    }
}

#[test]
fn the_sources_append_time_is_kept() {
    let mut source = ValidBatch::new(&plain(0..2)[..], 1 << 20).unwrap();
    source.set_append_time(77_000);
    let records = copied(&fetch(0, source.as_bytes()).run(), 0);
    let times: Vec<_> = records.iter().map(|record| record.timestamp_ms).collect();
    assert_eq!(times, [77_000, 77_000]);
}

#[test]
fn aborted_records_and_markers_become_gaps() {
    let source = [
        transactional(0..2, 1),
        marker(2, 1, Commit),
        transactional(3..5, 1),
        transactional(5..6, 2),
        plain(6..7),
        transactional(7..8, 1),
        marker(8, 1, Abort),
        transactional(9..10, 1),
        marker(10, 2, Commit),
        marker(11, 1, Commit),
        transactional(12..13, 2),
        marker(13, 2, Abort),
    ]
    .concat();
    // Kafka lists them in the order in which they ended, so any order must work.
    let aborted = [aborted(2, 12), aborted(1, 3)];
    let converted = Conversion { aborted: &aborted, ..fetch(0, &source) }.run();
    assert_eq!(offsets(&converted, 0), [0, 1, 5, 6, 9]);
    assert_eq!((converted.end, converted.is_compacted), (14, false));
    assert_eq!(converted.obstacle, None);
}

#[test]
fn an_aborted_transaction_may_start_before_the_fetch() {
    let source = [transactional(7..8, 1), marker(8, 1, Abort), plain(9..10)].concat();
    let aborted = [aborted(1, 3)];
    let converted = Conversion { aborted: &aborted, ..fetch(7, &source) }.run();
    assert_eq!(offsets(&converted, 7), [9]);
}

#[test]
fn compaction_gaps_are_filled_and_reported() {
    let between = [plain(0..2), plain(9..10)].concat();
    let within = compacted(&plain(0..10), &[3, 7]);
    for (source, expected) in [(between, vec![0, 1, 9]), (within, vec![3, 7])] {
        let converted = fetch(0, &source).run();
        assert_eq!(offsets(&converted, 0), expected);
        assert_eq!((converted.end, converted.is_compacted), (10, true));
    }
}

#[test]
fn a_partial_last_batch_is_left_for_the_next_fetch() {
    let (first, second) = (plain(0..3), plain(3..6));
    for length in 0..second.len() {
        let source = [&first[..], &second[..length]].concat();
        let converted = fetch(0, &source).run();
        assert_eq!(offsets(&converted, 0), [0, 1, 2], "{length} bytes");
        assert_eq!((converted.end, converted.obstacle), (3, None), "{length} bytes");
    }
}

#[test]
fn an_empty_response_skips_nothing() {
    for fetch_offset in [3, 8] {
        let converted = Conversion { fetch_offset, ..fetch(3, &[]) }.run();
        assert_eq!((converted.end, converted.batches.len()), (3, 0));
    }
}

#[test]
fn records_below_a_log_start_inside_a_batch_are_not_copied() {
    for compression in [Compression::None, Compression::Zstd] {
        let source = batch(3..8, &BatchOptions { compression, ..BatchOptions::default() });
        for position in [0, 2, 3] {
            let converted = Conversion { fetch_offset: 5, ..fetch(position, &source) }.run();
            assert_eq!(copied(&converted, position), decode(&source)[2..]);
            assert_eq!((converted.is_compacted, converted.obstacle), (false, None));
        }
    }
}

#[test]
fn a_batch_with_only_deleted_records_becomes_a_gap() {
    let source = compacted(&plain(3..8), &[4]);
    let converted = Conversion { fetch_offset: 5, ..fetch(2, &source) }.run();
    assert_eq!((offsets(&converted, 2), converted.end, converted.skipped), (vec![], 8, 0));
}

#[test]
fn start_offsets_beyond_32_bits_are_reached() {
    for start in [(1_u64 << 31) - 1, 1 << 31, (1 << 32) - 2, (1 << 32) + 5, 1 << 36] {
        // The source has records there, or has deleted them all.
        for (source, source_end) in [(plain(start..start + 3), start + 3), (Vec::new(), start)] {
            let (mut position, mut records) = (0_u64, Vec::new());
            while position < source_end {
                let fetch_offset = position.max(start);
                let converted =
                    Conversion { fetch_offset, source_end, ..fetch(position, &source) }.run();
                assert!(converted.end > position, "stuck at {position} of {start}");
                assert!(!converted.is_compacted, "retention is not compaction");
                records.extend(copied(&converted, position));
                position = converted.end;
            }
            assert_eq!((position, records), (source_end, decode(&source)));
        }
    }
}

#[test]
fn a_corrupt_old_message_stops_at_its_offset_unless_it_is_skipped() {
    // Shorter and longer than the header of a batch.
    for (magic, value_bytes) in [(0, 1), (1, 1), (0, 200), (1, 200)] {
        let source = [plain(0..2), legacy(4, magic, value_bytes), plain(5..6)].concat();
        let stopped = fetch(0, &source).run();
        assert_eq!((offsets(&stopped, 0), stopped.end), (vec![0, 1], 2));
        let cause = unsupported_cause(&stopped);
        assert!(cause.contains("offset 2") && cause.contains("CRC"), "{cause}");

        let skipped = Conversion { skips_unsupported: true, ..fetch(0, &source) }.run();
        assert_eq!(offsets(&skipped, 0), [0, 1, 5]);
        assert_eq!((skipped.skipped, skipped.obstacle), (1, None));
    }
}

#[test]
fn a_corrupt_batch_is_not_copied_with_a_new_checksum() {
    let mut corrupt = transactional(2..4, 1);
    corrupt[HEADER_LEN + 20] ^= 1;
    let source = [plain(0..2), corrupt, plain(4..5)].concat();
    let converted = fetch(0, &source).run();
    assert_eq!((offsets(&converted, 0), converted.end), (vec![0, 1], 2));
    assert!(unsupported_cause(&converted).contains("offset 2"));
}

#[test]
fn a_batch_that_contains_the_position_is_an_overlap() {
    let converted = fetch(5, &plain(3..8)).run();
    assert_eq!((converted.end, converted.obstacle), (5, Some(Obstacle::Overlaps)));
}

/// Compaction at an Ottla source merges batches into placeholders.
#[test]
fn a_placeholder_that_contains_the_position_is_no_overlap() {
    let source = [ValidBatch::mirrored_gap(3..8, 0).as_bytes(), &plain(8..9)[..]].concat();
    let converted = fetch(5, &source).run();
    assert_eq!((offsets(&converted, 5), converted.obstacle), (vec![8], None));
}

#[test]
fn batches_before_the_position_are_not_repeated() {
    let source = [plain(0..2), plain(2..4)].concat();
    assert_eq!(offsets(&fetch(2, &source).run(), 2), [2, 3]);
}

#[test]
fn each_epoch_is_reported_with_its_first_offset() {
    let epochs = [-1, 4, 4, 57];
    let source = (0..).zip(epochs).flat_map(|(at, epoch)| with_epoch(plain(at..at + 1), epoch));
    let converted = fetch(0, &source.collect::<Vec<u8>>()).run();
    assert_eq!(offsets(&converted, 0), [0, 1, 2, 3]);
    assert_eq!(converted.epochs, [(-1, 0), (4, 1), (57, 3)]);
}
