use crate::core::batches::{Converted, Obstacle};
use crate::core::checkpoint::{
    Situation, diverged, expected_epoch, expired, fetch_offset, fetched, out_of_range, purged,
};
use ottla_commitlog::format::ValidBatch;
use ottla_metadata::records::{MirrorCheckpoint, StopReason};
use ottla_proto::Offset;

const HOUR_MS: i64 = 3_600_000;
const NOW_MS: i64 = 1_000 * HOUR_MS;

/// A partition that was copied from offset 0, and was in sync just now.
fn started() -> MirrorCheckpoint {
    MirrorCheckpoint { start: Some(0), synced_at_ms: NOW_MS, ..MirrorCheckpoint::default() }
}

/// A committed log that ends at `position`, behind a source that ends at 100.
fn at(position: Offset) -> Situation {
    Situation {
        position,
        high_watermark: position,
        source_end: 100,
        tombstone_ms: None,
        synced_at_ms: None,
        now_ms: NOW_MS,
    }
}

/// The same for a topic that keeps tombstones for an hour, some hours later.
fn compacted_at(position: Offset, hours: i64) -> Situation {
    let tombstone_ms = Some(HOUR_MS.unsigned_abs());
    Situation { tombstone_ms, now_ms: NOW_MS + hours * HOUR_MS, ..at(position) }
}

fn with_gaps() -> Converted {
    Converted { is_compacted: true, ..Converted::default() }
}

fn with_epochs(epochs: &[(i32, Offset)]) -> Converted {
    Converted { epochs: epochs.to_vec(), ..Converted::default() }
}

fn reason(checkpoint: &MirrorCheckpoint) -> Option<StopReason> {
    checkpoint.stopped.as_ref().map(|(reason, _)| *reason)
}

fn assert_stopped(checkpoint: &MirrorCheckpoint, expected: StopReason, text: &str) {
    let (reason, message) = checkpoint.stopped.as_ref().expect("the partition stops");
    assert!(*reason == expected && message.contains(text), "{reason:?}: {message}");
}

#[test]
fn the_source_must_have_the_last_epoch_up_to_the_position() {
    let checkpoint = MirrorCheckpoint { epochs: vec![(3, 0), (5, 10), (8, 20)], ..started() };
    assert_eq!(expected_epoch(&checkpoint, 0), None);
    // Epoch 8 was stored, but its first batch was never appended.
    let expected = expected_epoch(&checkpoint, 20).unwrap();
    assert_eq!(expected.epoch, 5);
    for (response, is_met) in [
        ((5, 20), true),
        ((5, 99), true),
        ((5, 19), false),
        // The source's leader never had epoch 5, and has other records at these offsets.
        ((3, 99), false),
        ((-1, -1), false),
    ] {
        assert_eq!(expected.is_met(response, 20), is_met, "{response:?}");
    }
}

#[test]
fn a_source_without_epochs_is_not_asked_for_one() {
    let checkpoint = MirrorCheckpoint { epochs: vec![(-1, 0)], ..started() };
    assert_eq!(expected_epoch(&checkpoint, 10), None);
}

#[test]
fn after_a_reversal_the_log_must_end_within_what_the_source_copied() {
    let checkpoint = MirrorCheckpoint { inherited_epoch: Some(4), ..MirrorCheckpoint::default() };
    let expected = expected_epoch(&checkpoint, 10).unwrap();
    assert_eq!(expected.epoch, 4);
    // The source's last epochs before its promotion may have no records.
    assert!(expected.is_met((4, 10), 10) && expected.is_met((2, 10), 10));
    assert!(!expected.is_met((4, 9), 10));

    let never_copied = MirrorCheckpoint { inherited_epoch: Some(-1), ..checkpoint };
    assert_eq!(expected_epoch(&never_copied, 0), None);
    assert!(!expected_epoch(&never_copied, 1).unwrap().is_met((0, 50), 1));
}

#[test]
fn divergence_names_the_offsets_and_cannot_be_accepted() {
    let mut by_epoch = started();
    diverged(&mut by_epoch, 20, 15);
    assert_stopped(&by_epoch, StopReason::Diverged, "offsets 15 to 19");

    let mut by_end = MirrorCheckpoint { accepted: Some(StopReason::Overtaken), ..started() };
    out_of_range(&mut by_end, 20, (0, 15), NOW_MS);
    assert_stopped(&by_end, StopReason::Diverged, "offsets 15 to 19");

    let mut by_overlap = started();
    let overlap = Converted { obstacle: Some(Obstacle::Overlaps), ..Converted::default() };
    fetched(&mut by_overlap, &overlap, &at(20));
    assert_stopped(&by_overlap, StopReason::Diverged, "offset 20");
    assert!(!StopReason::Diverged.is_acceptable());
}

#[test]
fn a_new_partition_starts_at_the_sources_log_start() {
    let mut checkpoint = MirrorCheckpoint::default();
    out_of_range(&mut checkpoint, 0, (40, 100), NOW_MS);
    assert_eq!((reason(&checkpoint), fetch_offset(&checkpoint, 0)), (None, 40));
    assert_eq!(fetch_offset(&checkpoint, 60), 60);
}

#[test]
fn records_that_are_deleted_after_the_first_contact_are_a_loss() {
    let mut checkpoint = MirrorCheckpoint::default();
    fetched(&mut checkpoint, &Converted::default(), &at(0));
    out_of_range(&mut checkpoint, 0, (40, 100), NOW_MS);
    assert_stopped(&checkpoint, StopReason::Overtaken, "offsets 0 to 39");
}

#[test]
fn an_offset_that_is_in_range_after_all_changes_nothing() {
    for range in [(0, 100), (20, 100), (0, 20), (20, 20)] {
        let mut checkpoint = started();
        out_of_range(&mut checkpoint, 20, range, NOW_MS);
        assert_eq!(checkpoint, started(), "{range:?}");
    }
}

#[test]
fn purged_records_are_skipped_without_hiding_a_divergence() {
    for (position, expected) in [(20, (None, 40)), (120, (Some(StopReason::Diverged), 120))] {
        let mut checkpoint = started();
        purged(&mut checkpoint, position, 40);
        out_of_range(&mut checkpoint, position, (40, 100), NOW_MS);
        assert_eq!((reason(&checkpoint), fetch_offset(&checkpoint, position)), expected);
    }
}

#[test]
fn an_accepted_loss_lasts_until_the_partition_has_caught_up() {
    let mut checkpoint = MirrorCheckpoint { accepted: Some(StopReason::Overtaken), ..started() };
    for start in [40, 60] {
        out_of_range(&mut checkpoint, 20, (start, 100), NOW_MS);
        assert_eq!((reason(&checkpoint), fetch_offset(&checkpoint, 20)), (None, start));
        fetched(&mut checkpoint, &Converted::default(), &at(20));
    }
    fetched(&mut checkpoint, &Converted::default(), &at(100));
    out_of_range(&mut checkpoint, 100, (101, 200), NOW_MS);
    assert_stopped(&checkpoint, StopReason::Overtaken, "offsets 100 to 100");
}

#[test]
fn accepting_one_kind_of_loss_does_not_accept_another() {
    let mut checkpoint = MirrorCheckpoint { accepted: Some(StopReason::Tombstones), ..started() };
    out_of_range(&mut checkpoint, 20, (40, 100), NOW_MS);
    assert_stopped(&checkpoint, StopReason::Overtaken, "--accept-loss");

    let mut checkpoint = MirrorCheckpoint { accepted: Some(StopReason::Overtaken), ..started() };
    fetched(&mut checkpoint, &with_gaps(), &compacted_at(20, 2));
    assert_stopped(&checkpoint, StopReason::Tombstones, "delete.retention.ms");
}

#[test]
fn a_partition_stops_only_if_it_may_have_missed_a_tombstone() {
    let recently = Some(NOW_MS + 2 * HOUR_MS - 1);
    for (case, converted, situation, stops) in [
        ("behind for too long", with_gaps(), compacted_at(20, 2), true),
        ("within the retention", with_gaps(), compacted_at(20, 1), false),
        ("nothing was removed", Converted::default(), compacted_at(20, 2), false),
        ("no key is here yet", with_gaps(), compacted_at(0, 2), false),
        ("the clock went back", with_gaps(), compacted_at(20, -2), false),
        (
            "the topic is not compacted",
            with_gaps(),
            Situation { tombstone_ms: None, ..compacted_at(20, 2) },
            false,
        ),
        (
            "this leader was in sync recently",
            with_gaps(),
            Situation { synced_at_ms: recently, ..compacted_at(20, 2) },
            false,
        ),
    ] {
        let mut checkpoint = started();
        fetched(&mut checkpoint, &converted, &situation);
        assert_eq!(reason(&checkpoint), stops.then_some(StopReason::Tombstones), "{case}");
    }
}

#[test]
fn accepted_tombstones_do_not_stop_the_partition_again() {
    let mut checkpoint = MirrorCheckpoint { accepted: Some(StopReason::Tombstones), ..started() };
    for position in [20, 100] {
        fetched(&mut checkpoint, &with_gaps(), &compacted_at(position, 2));
    }
    assert_eq!(checkpoint.accepted, None);
    fetched(&mut checkpoint, &with_gaps(), &Situation { source_end: 200, ..compacted_at(100, 2) });
    assert_eq!(reason(&checkpoint), None);
}

#[test]
fn a_new_leader_knows_that_the_partition_was_in_sync() {
    let mut checkpoint = started();
    for hours in 1..5 {
        fetched(&mut checkpoint, &Converted::default(), &compacted_at(100, hours));
    }
    fetched(&mut checkpoint, &with_gaps(), &Situation { source_end: 200, ..compacted_at(100, 5) });
    assert_eq!(reason(&checkpoint), None);
}

#[test]
fn uncommitted_records_do_not_count_as_being_in_sync() {
    let mut checkpoint = started();
    let uncommitted = Situation { high_watermark: 20, ..compacted_at(100, 1) };
    fetched(&mut checkpoint, &Converted::default(), &uncommitted);
    fetched(&mut checkpoint, &with_gaps(), &compacted_at(20, 2));
    assert_eq!(reason(&checkpoint), Some(StopReason::Tombstones));
}

#[test]
fn an_unsupported_batch_stops_the_partition_after_the_batches_before_it() {
    let obstacle = || Some(Obstacle::Unsupported("the cause".to_owned()));
    let (mut checkpoint, batches) = (started(), vec![ValidBatch::mirrored_gap(10..20, 0)]);
    let before = Converted { batches, end: 20, obstacle: obstacle(), ..Converted::default() };
    fetched(&mut checkpoint, &before, &at(10));
    assert_eq!(reason(&checkpoint), None);
    fetched(&mut checkpoint, &Converted { obstacle: obstacle(), ..Converted::default() }, &at(20));
    assert_stopped(&checkpoint, StopReason::Unsupported, "the cause");
}

/// Each change is a write to the metadata log.
#[test]
fn steady_copying_does_not_change_the_checkpoint() {
    let stored = MirrorCheckpoint { epochs: vec![(3, 0)], ..started() };
    let mut checkpoint = stored.clone();
    for position in [10_u64, 50, 100] {
        let now_ms = NOW_MS + position.cast_signed();
        let situation = Situation { now_ms, ..compacted_at(position, 0) };
        fetched(&mut checkpoint, &with_epochs(&[(3, position)]), &situation);
    }
    assert_eq!(checkpoint, stored);
}

#[test]
fn epochs_are_pruned_below_the_high_watermark_only() {
    let mut checkpoint = MirrorCheckpoint { epochs: vec![(1, 0), (2, 10), (3, 20)], ..started() };
    fetched(&mut checkpoint, &with_epochs(&[(4, 30)]), &Situation { high_watermark: 20, ..at(30) });
    assert_eq!(checkpoint.epochs, [(2, 10), (3, 20), (4, 30)]);
    // A failover truncates the log to the high watermark, and the source has changed too.
    assert_eq!(expected_epoch(&checkpoint, 20).map(|expected| expected.epoch), Some(2));
    fetched(&mut checkpoint, &with_epochs(&[(7, 20)]), &at(20));
    assert_eq!(checkpoint.epochs, [(2, 10), (7, 20)]);
}

#[test]
fn each_skipped_range_is_reported() {
    let mut checkpoint = MirrorCheckpoint { initial_end: 50, ..started() };
    expired(&mut checkpoint, 10, 20);
    expired(&mut checkpoint, 10, 30);
    // The source can delete more than the operator has seen.
    checkpoint.accepted = Some(StopReason::Overtaken);
    out_of_range(&mut checkpoint, 60, (70, 100), NOW_MS);
    let expected = ["10 to 19", "20 to 29", "60 to 69"]
        .map(|range| format!("the source deleted offsets {range} before they were copied"));
    assert_eq!(checkpoint.differences, expected);
}
