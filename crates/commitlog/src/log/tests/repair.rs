//! A replica finds damage in its files, keeps the evidence, and repairs it from another copy.

use super::*;
use crate::format::{EndTxnMarker, TxnOutcome, encode_marker};
use crate::log::epochs::Epochs;
use crate::log::segment::{bases, log_path};
use crate::vfs::Vfs;

const SET_ASIDE: &str = "/set-aside";

pub(super) fn replica(vfs: &SimVfs, mode: OpenMode) -> Arc<Log> {
    replica_with(vfs, small(), mode)
}

pub(super) fn replica_with(vfs: &SimVfs, config: LogConfig, mode: OpenMode) -> Arc<Log> {
    let shared = Shared::new(Arc::new(vfs.clone()));
    Arc::new(
        Log::open_as(&shared, dir(), config, mode, Some(Path::new(SET_ASIDE)), Default::default())
            .expect("opens")
            .0,
    )
}

/// A closed log of six segments and four epochs, and the base offsets of its segments.
fn written() -> (SimVfs, Vec<u64>) {
    let vfs = SimVfs::new();
    let log = replica(&vfs, OpenMode::Recover);
    for epoch in [2, 4, 6, 8] {
        fill(&log, 7, epoch);
    }
    log.close().expect("closes");
    let bases = bases(&vfs, dir(), "log").expect("lists");
    (vfs, bases)
}

pub(super) fn scrub(log: &Log) -> usize {
    let mut next = 0;
    while let Some(step) = log.scrub(next, 200) {
        next = step.next;
    }
    log.damage().len()
}

/// Returns the bytes that were taken from `source`, or `None` if it has no usable copy.
pub(super) fn repair(log: &Arc<Log>, source: &Log, is_authoritative: bool) -> Option<u64> {
    let mut copied = 0;
    while let Some(damage) = log.damage().first() {
        copied += repair_at(log, damage.offset, source, is_authoritative)?;
    }
    Some(copied)
}

fn repair_at(log: &Arc<Log>, offset: u64, source: &Log, is_authoritative: bool) -> Option<u64> {
    let (mut repair, mut copied) = (log.start_repair(offset).ok()?, 0);
    while let Some(wanted) = repair.remaining() {
        if repair.copy_local().ok()? == 0 {
            let batches = source.read(wanted.start, u64::MAX, 1).expect("intact");
            copied += repair.append(&batches, is_authoritative).ok().filter(|size| *size > 0)?;
        }
    }
    assert!(repair.finish().ok()?);
    Some(copied)
}

/// Changes a digit in a checkpoint of epochs without a checksum, as releases up to 0.5.0 write it.
fn corrupt_epochs(vfs: &SimVfs, position: u64, xor: u8) {
    let epochs = crate::log::epochs::read_epochs(vfs, dir()).expect("reads").expect("exists");
    let path = dir().join(EPOCHS_FILE);
    write_plain_atomically(vfs, &path, epochs.encode(false).as_bytes()).expect("writes");
    vfs.corrupt(&path, position, xor).expect("exists");
}

fn assert_intact(vfs: &SimVfs, source: &Log) {
    vfs.crash(1);
    let log = replica(vfs, OpenMode::Recover);
    assert_eq!((scrub(&log), values(&log)), (0, values(source)));
    assert_eq!(log.recent_epochs(9), source.recent_epochs(9));
}

#[test]
fn any_flipped_byte_of_a_segment_is_repaired_with_at_most_that_segment() {
    let (intact, bases) = written();
    let source = replica(&intact, OpenMode::Clean);
    for base in [bases[0], bases[bases.len() - 1]] {
        let path = log_path(dir(), base);
        let size = intact.open(&path).and_then(|file| file.len()).expect("exists");
        for position in 0..size {
            let (vfs, _) = written();
            let log = replica(&vfs, OpenMode::Clean);
            vfs.corrupt(&path, position, 1).expect("exists");
            assert_eq!(scrub(&log), 1, "byte {position}");
            assert!(
                repair(&log, &source, false).is_some_and(|copied| copied <= size),
                "byte {position}"
            );
            assert_intact(&vfs, &source);
        }
    }
}

/// librdkafka commits no offset whose leader epoch is below one that it has seen.
#[test]
fn a_read_stops_before_a_corrupt_leader_epoch() {
    let (vfs, _) = written();
    let log = replica(&vfs, OpenMode::Clean);
    let first = log.read(0, u64::MAX, 1).expect("intact");
    vfs.corrupt(&log_path(dir(), 0), first.len() as u64 + 15, 0x10).expect("exists");
    assert_eq!(log.read(0, u64::MAX, 1 << 20).expect("reads"), first);
    assert!(matches!(log.read(1, u64::MAX, 1), Err(LogError::Corrupt { .. })));
    assert_eq!(log.damage().len(), 1);
}

#[test]
fn a_lookup_does_not_skip_a_lost_segment() {
    let source = replica(&written().0, OpenMode::Clean);
    for lost in 0..4 {
        let (vfs, bases) = written();
        crate::log::segment::remove_files(&vfs, dir(), bases[lost]).expect("exists");
        let log = replica(&vfs, OpenMode::Clean);
        let found = log.timestamp_from(bases[lost] + 1, u64::MAX);
        assert!(matches!(found, Err(LogError::Corrupt { .. })), "{found:?}");
        let (_, time) =
            source.timestamp_from(bases[lost], u64::MAX).expect("intact").expect("a record");
        match log.offset_for_timestamp(time, u64::MAX) {
            Ok(found) => {
                assert_eq!(found, source.offset_for_timestamp(time, u64::MAX).expect("intact"))
            }
            Err(error) => assert!(matches!(error, LogError::Corrupt { .. }), "{error}"),
        }
    }
}

#[test]
fn a_lookup_does_not_skip_a_batch_with_a_flipped_bit() {
    let (vfs, bases) = written();
    let (log, path) = (replica(&vfs, OpenMode::Clean), log_path(dir(), bases[1]));
    for bit in 0..8 * vfs.open(&path).and_then(|file| file.len()).expect("exists") {
        let flip = || vfs.corrupt(&path, bit / 8, 1 << (bit % 8)).expect("exists");
        flip();
        if let Ok(found) = log.timestamp_from(bases[1], u64::MAX) {
            assert_eq!(found.map(|(offset, _)| offset), Some(bases[1]), "bit {bit}");
        }
        flip();
    }
}

#[test]
fn a_time_lookup_does_not_skip_a_batch_with_a_flipped_bit() {
    let vfs = SimVfs::new();
    let log = replica(&vfs, OpenMode::Recover);
    fill(&log, 3, 1);
    for bit in 0..8 * crate::format::HEADER_LEN as u64 {
        let flip = || vfs.corrupt(&log_path(dir(), 0), bit / 8, 1 << (bit % 8)).expect("exists");
        flip();
        match log.offset_for_timestamp(10, u64::MAX) {
            Ok(found) => assert_eq!(found, Some((0, 10)), "bit {bit}"),
            Err(error) => assert!(matches!(error, LogError::Corrupt { .. }), "{error}"),
        }
        flip();
    }
}

#[test]
fn lost_segments_are_damage_and_not_a_deletion() {
    let source = replica(&written().0, OpenMode::Clean);
    for lost in [0..1, 1..2, 0..4, 1..4] {
        let (vfs, bases) = written();
        for base in &bases[lost.clone()] {
            vfs.remove_file(&log_path(dir(), *base)).expect("exists");
        }
        let log = replica(&vfs, OpenMode::Recover);
        assert_eq!((log.bounds().start, log.is_suspect()), (0, lost.start == 0));
        assert!(log.read(bases[lost.start], u64::MAX, 1).is_err());
        // Without its newest records, the segment's age is unknown.
        drop(log.retain_by(crate::Retention { ms: Some(1), bytes: None }, NOW, u64::MAX, None));
        assert_eq!(log.bounds().start, 0);
        repair(&log, &source, false).expect("repairs");
        assert_intact(&vfs, &source);
    }
}

#[test]
fn the_removed_directory_of_an_open_log_is_written_back() {
    let source = replica(&written().0, OpenMode::Clean);
    let (vfs, bases) = written();
    let log = replica(&vfs, OpenMode::Clean);
    vfs.remove_dir_all(dir()).expect("exists");
    assert_eq!(scrub(&log), bases.len());
    repair(&log, &source, false).expect("repairs");
    assert_intact(&vfs, &source);
}

#[test]
fn a_power_loss_during_a_repair_loses_nothing() {
    let source = replica(&written().0, OpenMode::Clean);
    for changes in 0.. {
        let (vfs, bases) = written();
        vfs.corrupt(&log_path(dir(), bases[1]), 70, 1).expect("exists");
        let log = replica(&vfs, OpenMode::Clean);
        assert_eq!(scrub(&log), 1);
        vfs.power_fails_after(changes);
        if repair(&log, &source, false).is_some() {
            break;
        }
        drop(log);
        vfs.crash(changes);
        let log = replica(&vfs, OpenMode::Recover);
        scrub(&log);
        assert!(repair(&log, &source, false).is_some_and(|copied| copied < 100));
        assert_intact(&vfs, &source);
    }
}

#[test]
fn only_an_authoritative_copy_overrules_the_leader_epochs() {
    let source = replica(&written().0, OpenMode::Clean);
    let (vfs, _) = written();
    // The first epoch becomes 3.
    corrupt_epochs(&vfs, 4, 1);
    let log = replica(&vfs, OpenMode::Clean);
    assert!(scrub(&log) > 0);
    assert_eq!(repair(&log, &source, false), None);
    repair(&log, &source, true).expect("repairs");
    assert_intact(&vfs, &source);
}

#[test]
fn a_repair_is_repeated_if_other_damage_kept_it_from_correcting_the_epochs() {
    let source = replica(&written().0, OpenMode::Clean);
    let (vfs, bases) = written();
    // The batches around the start of the second epoch, and the magic byte of a later one.
    vfs.remove_file(&dir().join(crate::log::EPOCHS_FILE)).expect("exists");
    vfs.open(&log_path(dir(), bases[1])).and_then(|file| file.set_len(9)).expect("exists");
    vfs.corrupt(&log_path(dir(), bases[3]), 16, 1).expect("exists");
    let log = replica(&vfs, OpenMode::Clean);
    assert_ne!(log.epoch_of(7), source.epoch_of(7));
    scrub(&log);
    while log.damage().first().is_some_and(|it| it.offset < bases[1]) {
        repair_at(&log, log.damage()[0].offset, &source, true).expect("repairs");
    }
    assert_eq!(repair_at(&log, bases[1], &source, true), None);
    repair_at(&log, bases[3], &source, true).expect("repairs");
    repair(&log, &source, true).expect("repairs");
    assert_eq!(log.epoch_of(7), source.epoch_of(7));
    assert_intact(&vfs, &source);
}

/// Two records in epoch 2, and then a marker and a record in epoch 3. Returns the marker's position.
fn with_marker(vfs: &SimVfs) -> (Arc<Log>, u64) {
    let log = replica_with(vfs, LogConfig::default(), OpenMode::Recover);
    fill(&log, 2, 2);
    let position = log.size_bytes();
    let marker = EndTxnMarker { kind: TxnOutcome::Commit, coordinator_epoch: 0 };
    let marker = ValidBatch::marker(encode_marker(&marker, 7, 0, NOW)).expect("valid");
    log.append_as_leader(vec![marker], LeaderEpoch(3), NOW).expect("appends");
    fill(&log, 1, 3);
    log.finish_segment().expect("rolls");
    (log, position)
}

#[test]
fn a_marker_is_not_changed_to_agree_with_wrong_epochs() {
    let (source, _) = with_marker(&SimVfs::new());
    let vfs = SimVfs::new();
    let (log, _) = with_marker(&vfs);
    // As if they had been rebuilt while the marker was unreadable.
    let mut epochs = Epochs::default();
    epochs.assign(LeaderEpoch(2), 0);
    epochs.assign(LeaderEpoch(3), 3);
    log.state.write().epochs = epochs;
    assert_eq!((scrub(&log), log.salvage(2, 1).ok()), (1, Some(Salvaged::HoleUntil(3))));
    repair(&log, &source, true).expect("repairs");
    assert_intact(&vfs, &source);
}

#[test]
fn any_flipped_bit_of_a_marker_is_corrected_without_a_copy() {
    let (source, _) = with_marker(&SimVfs::new());
    for bit in 0..8 * source.read(2, u64::MAX, 1).expect("intact").len() as u64 {
        let vfs = SimVfs::new();
        let (log, position) = with_marker(&vfs);
        vfs.corrupt(&log_path(dir(), 0), position + bit / 8, 1 << (bit % 8)).expect("exists");
        let mut repair = log.start_repair(0).expect("starts");
        while repair.remaining().is_some() {
            let copied = repair.copy_local().expect("writes");
            assert!(copied > 0 || repair.correct_marker_epoch().expect("writes") > 0, "bit {bit}");
        }
        assert!(repair.finish().expect("finishes"));
        assert_eq!(
            log.read(0, u64::MAX, 999).ok(),
            source.read(0, u64::MAX, 999).ok(),
            "bit {bit}"
        );
    }
}

#[test]
fn recovery_keeps_the_evidence_and_the_truncated_bytes() {
    let (vfs, bases) = written();
    let last = bases[bases.len() - 1];
    drop(vfs.remove_file(&dir().join(crate::log::RECOVERY_POINT_FILE)));
    // Nothing intact follows the last batch, whose offset becomes wrong.
    let position =
        replica(&written().0, OpenMode::Clean).read(last, 27, 1 << 20).expect("reads").len();
    vfs.corrupt(&log_path(dir(), last), position as u64 + 7, 1).expect("exists");
    drop(replica(&vfs, OpenMode::Recover));
    vfs.crash(1);
    let log = replica(&vfs, OpenMode::Recover);
    assert_eq!((log.bounds().end, log.is_suspect()), (27, true));
    log.clear_suspicion().expect("clears");
    assert!(!replica(&vfs, OpenMode::Recover).is_suspect());
    vfs.corrupt(&log_path(Path::new(SET_ASIDE), 27), 7, 1).expect("was set aside");
    let shared = Shared::new(Arc::new(vfs.clone()));
    let (tail, _) =
        Log::open(&shared, Path::new(SET_ASIDE), small(), OpenMode::Recover).expect("opens");
    assert_eq!(
        [values(&log), values(&tail)].concat(),
        values(&replica(&written().0, OpenMode::Clean))
    );
}

#[test]
fn any_flipped_bit_in_the_recovered_tail_is_noticed_and_costs_only_its_batch() {
    let killed = || {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        fill(&log, 3, 2);
        log.sync().expect("syncs");
        vfs
    };
    let path = log_path(dir(), 0);
    let source = replica(&killed(), OpenMode::Recover);
    let batches = [0, 1, 2].map(|offset| source.read(offset, offset + 1, 1).expect("intact"));
    for bit in 0..8 * killed().open(&path).and_then(|file| file.len()).expect("exists") {
        let vfs = killed();
        vfs.corrupt(&path, bit / 8, 1 << (bit % 8)).expect("exists");
        let (log, damaged) = (replica(&vfs, OpenMode::Recover), bit / 8 / batches[0].len() as u64);
        // Such a change of epoch looks like the end of batches from before a truncation. The others
        // are usable again once no better copy is found.
        let changes_epoch = bit == 8 * 15 + 1
            || (damaged == 2 && (12..16).contains(&(bit / 8 % batches[0].len() as u64)));
        if changes_epoch && !log.damage().is_empty() {
            log.start_repair(0).expect("starts").accept_outdated();
        }
        for offset in (0..3).filter(|offset| *offset != damaged) {
            let intact = crate::Salvaged::Batches(batches[offset as usize].clone());
            assert_eq!(log.salvage(offset, 1).ok(), Some(intact), "bit {bit}");
        }
        if damaged == 2 || changes_epoch {
            assert!(log.is_suspect(), "bit {bit}");
        } else {
            assert_eq!(
                repair(&log, &source, false).map(|bytes| bytes > 0),
                Some(true),
                "bit {bit}"
            );
            assert_intact(&vfs, &source);
        }
    }
}

#[test]
fn a_power_loss_does_not_make_a_log_suspect() {
    for seed in 0..200 {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        fill(&log, 9, 2);
        vfs.crash(seed);
        assert!(!replica(&vfs, OpenMode::Recover).is_suspect(), "seed {seed}");
    }
}

#[test]
fn a_reset_leaves_the_set_aside_records_intact() {
    for (new_start, attempts) in [(10, 1), (28, 1), (100, 1), (100, 2)] {
        let (vfs, _) = written();
        let log = replica(&vfs, OpenMode::Clean);
        let before = values(&log);
        (0..attempts).for_each(|_| log.set_aside_for_reset(0, new_start, NOW).expect("keeps"));
        log.reset_to(new_start).expect("resets");
        fill(&log, 3, 9);
        vfs.crash(1);
        let (shared, kept) =
            (Shared::new(Arc::new(vfs)), crate::log::salvage::tail_dir(dir(), NOW));
        let (kept, _) = Log::open(&shared, &kept, small(), OpenMode::Recover).expect("opens");
        assert_eq!(values(&kept), before, "{new_start}, {attempts}");
    }
}

#[test]
fn a_set_aside_tail_is_not_named_after_a_corrupt_offset() {
    let (vfs, segments) = written();
    let log = replica(&vfs, OpenMode::Clean);
    // The first batch seems to start where the second segment does.
    vfs.corrupt(&log_path(dir(), 0), 7, segments[1] as u8).expect("exists");
    log.set_aside_tail(0, NOW).expect("copies");
    let copies = bases(&vfs, &crate::log::salvage::tail_dir(dir(), NOW), "log");
    assert_eq!(copies.expect("lists"), segments);
}

#[test]
fn a_flipped_bit_in_the_newest_batch_does_not_expire_its_segment() {
    let record = NewRecord { timestamp_ms: NOW, ..NewRecord::default() };
    let newest = encode_batch(&[record], &BatchOptions::default()).expect("encodes");
    for bit in 0..8 * newest.len() as u64 {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        let newest = ValidBatch::new(newest.clone(), 1 << 20).expect("valid");
        log.append_as_leader(vec![newest], LeaderEpoch(1), NOW).expect("appends");
        fill(&log, 7, 1);
        log.close().expect("closes");
        vfs.corrupt(&log_path(dir(), 0), bit / 8, 1 << (bit % 8)).expect("exists");
        let log = replica(&vfs, OpenMode::Clean);
        drop(log.retain_by(crate::Retention { ms: Some(1), bytes: None }, NOW, u64::MAX, None));
        assert_eq!(log.bounds().start, 0, "bit {bit}");
    }
}

#[test]
fn a_last_epoch_that_no_batch_confirms_makes_the_log_suspect() {
    for (mode, is_readable) in
        [(OpenMode::Clean, true), (OpenMode::Recover, true), (OpenMode::Clean, false)]
    {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        fill(&log, 2, 2);
        log.finish_segment().expect("rolls");
        log.close().expect("closes");
        assert!(!replica(&vfs, mode).is_suspect());
        // The only epoch becomes 3.
        corrupt_epochs(&vfs, 4, 1);
        if !is_readable {
            vfs.open(&log_path(dir(), 0)).and_then(|file| file.set_len(10)).expect("exists");
        }
        let log = replica(&vfs, mode);
        assert!(log.is_suspect());
        assert_eq!(log.last_epoch().map(|it| it.0), Some(if is_readable { 2 } else { 3 }));
    }
}

#[test]
fn a_hole_does_not_confirm_a_damaged_checkpoint_of_epochs() {
    for damaged in 0..4 {
        let vfs = SimVfs::new();
        let log = replica_with(&vfs, LogConfig::default(), OpenMode::Recover);
        fill(&log, damaged, 0);
        let position = log.size_bytes();
        fill(&log, 3, 1);
        log.sync().expect("syncs");
        drop(log);
        // The last byte of the header, and the last epoch: "1" becomes "9".
        vfs.corrupt(&log_path(dir(), 0), position + 60, 2).expect("exists");
        let digit = if damaged == 0 { 4 } else { 8 };
        corrupt_epochs(&vfs, digit, 8);
        let log = replica_with(&vfs, LogConfig::default(), OpenMode::Recover);
        assert_eq!(log.last_epoch(), Some(LeaderEpoch(1)), "{damaged}");
        assert!(log.is_suspect() && !log.damage().is_empty(), "{damaged}");
    }
}

#[test]
fn epochs_are_rebuilt_past_a_damaged_header() {
    let written = || {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        fill(&log, 3, 2);
        fill(&log, 2, 4);
        log.finish_segment().expect("rolls");
        log.close().expect("closes");
        vfs
    };
    let source = replica(&written(), OpenMode::Clean);
    let batch_bytes = source.read(0, 1, 1).expect("reads").len() as u64;
    // With a raised epoch, the intact batches after it seem damaged.
    for position in [15, batch_bytes + 15] {
        let vfs = written();
        vfs.corrupt(&log_path(dir(), 0), position, 2 ^ 4).expect("exists");
        vfs.remove_file(&dir().join(crate::log::EPOCHS_FILE)).expect("exists");
        let log = replica(&vfs, OpenMode::Recover);
        assert!(scrub(&log) > 0);
        repair(&log, &source, true).expect("repairs");
        assert_eq!(log.recent_epochs(9), source.recent_epochs(9), "byte {position}");
        assert_intact(&vfs, &source);
    }
    // The base offset, the length, the magic byte and the last offset delta.
    for position in [2, 7, 8, 11, 16, 24].into_iter().flat_map(|it| [it, batch_bytes + it]) {
        let vfs = written();
        vfs.corrupt(&log_path(dir(), 0), position, 32).expect("exists");
        vfs.remove_file(&dir().join(crate::log::EPOCHS_FILE)).expect("exists");
        let log = replica(&vfs, OpenMode::Recover);
        assert_eq!(log.recent_epochs(9), source.recent_epochs(9), "byte {position}");
        assert!(scrub(&log) > 0);
        repair(&log, &source, false).expect("repairs");
        assert_intact(&vfs, &source);
    }
}

#[test]
fn a_truncation_within_lost_batches_needs_no_copy_of_the_diverged_ones() {
    let (vfs, bases) = written();
    let (source, end) = (replica(&written().0, OpenMode::Clean), bases[1] + 2);
    source.truncate_to(end).expect("truncates");
    vfs.open(&log_path(dir(), bases[1])).and_then(|file| file.set_len(10)).expect("exists");
    let log = replica(&vfs, OpenMode::Clean);
    assert!(log.note_corruption(&log.truncate_to(end).expect_err("damaged")));
    assert_eq!(repair(&log, &source, false), None, "the source lacks the diverged batches");
    log.truncate_to(end).expect("truncates");
    assert_intact(&vfs, &source);
}

#[test]
fn a_truncation_within_lost_batches_takes_part_of_a_placeholder_that_continues_beyond_it() {
    let vfs = SimVfs::new();
    let log = replica(&vfs, OpenMode::Recover);
    fill(&log, 2, 2);
    fill(&log, 2, 4);
    log.finish_segment().expect("rolls");
    log.close().expect("closes");
    vfs.open(&log_path(dir(), 0)).and_then(|file| file.set_len(10)).expect("exists");
    let log = replica(&vfs, OpenMode::Clean);
    assert!(log.note_corruption(&log.truncate_to(2).expect_err("damaged")));
    let compacted = crate::format::encode_placeholder(&crate::format::Placeholder {
        base_offset: 0,
        last_offset: 5,
        leader_epoch: LeaderEpoch(2),
        max_timestamp_ms: NOW,
        timestamp_type: Default::default(),
        producer: None,
        transactional: false,
        control: false,
    });
    let mut repair = log.start_repair(0).expect("starts");
    repair.append(&compacted.freeze(), false).expect("appends");
    assert!(repair.finish().expect("finishes"));
    log.truncate_to(2).expect("truncates");
    assert_eq!((log.bounds().end, scrub(&log)), (2, 0));
}

#[test]
fn a_rewind_that_waits_for_a_repair_sets_the_tail_aside_once() {
    let (vfs, bases) = written();
    vfs.open(&log_path(dir(), bases[1])).and_then(|file| file.set_len(10)).expect("exists");
    let log = replica(&vfs, OpenMode::Clean);
    let rewind = crate::Rewind { epoch: LeaderEpoch(9), offset: bases[1] + 2, resets: false };
    let has_copy = [NOW, NOW + 1].map(|now_ms| {
        assert!(log.note_corruption(&log.rewind(rewind, now_ms).expect_err("damaged")));
        vfs.list(&crate::data_dir::set_aside::tail_dir(dir(), now_ms)).is_ok()
    });
    assert_eq!(has_copy, [true, false]);
}
