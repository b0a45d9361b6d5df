//! Decides whether a partition may continue, and what a new leader must know for that.

use super::batches::{Converted, Obstacle};
use ottla_metadata::records::{MirrorCheckpoint, StopReason};
use ottla_proto::Offset;
use std::ops::Range;

/// The shortest interval at which the time of being in sync is stored.
const MIN_SYNCED_INTERVAL_MS: u64 = 60_000;

const DIVERGED_ADVICE: &str =
    "this may be their only copy, so save them before you delete the topic here to copy it again";

/// The offset at which to read the source.
pub(crate) fn fetch_offset(checkpoint: &MirrorCheckpoint, position: Offset) -> Offset {
    position.max(checkpoint.start.unwrap_or(0)).max(checkpoint.skip_to)
}

/// The source's leader epoch that must reach the end of the local log (KIP-320).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpectedEpoch {
    pub(crate) epoch: i32,
    /// Whether the source must have records of exactly this epoch.
    is_exact: bool,
}

pub(crate) fn expected_epoch(
    checkpoint: &MirrorCheckpoint,
    position: Offset,
) -> Option<ExpectedEpoch> {
    match checkpoint.epochs.iter().rfind(|(_, start)| *start < position) {
        // A source without epochs can only be checked by its offsets.
        Some(&(epoch, _)) => (epoch >= 0).then_some(ExpectedEpoch { epoch, is_exact: true }),
        None => {
            let inherited = checkpoint.inherited_epoch.filter(|_| position > 0);
            inherited.map(|epoch| ExpectedEpoch { epoch, is_exact: false })
        }
    }
}

impl ExpectedEpoch {
    /// Whether the source's response to OffsetForLeaderEpoch shows that it has the local records.
    pub(crate) fn is_met(self, (epoch, end): (i32, i64), position: Offset) -> bool {
        self.epoch >= 0 && end >= position.cast_signed() && (epoch == self.epoch || !self.is_exact)
    }
}

/// The source's log does not contain the local one.
pub(crate) fn diverged(checkpoint: &mut MirrorCheckpoint, position: Offset, source_end: i64) {
    let from = u64::try_from(source_end).ok().filter(|end| *end < position);
    let records = match from {
        Some(from) => format!("offsets {from} to {}", position - 1),
        None => format!("records before offset {position}"),
    };
    let message = format!("the source lacks {records}, which are here; {DIVERGED_ADVICE}");
    checkpoint.stopped = Some((StopReason::Diverged, message));
}

/// The source rejected the fetch offset, and has the offsets `start..end`.
pub(crate) fn out_of_range(
    checkpoint: &mut MirrorCheckpoint,
    position: Offset,
    (start, end): (Offset, Offset),
    now_ms: i64,
) {
    let offset = fetch_offset(checkpoint, position);
    if end < offset {
        diverged(checkpoint, offset, end.cast_signed());
    } else if start <= offset {
        // The source's leader changed in between.
    } else if checkpoint.start.is_none() && position == 0 {
        (checkpoint.start, checkpoint.synced_at_ms) = (Some(start), now_ms);
        checkpoint.initial_end = end;
    } else if checkpoint.accepted == Some(StopReason::Overtaken) {
        skip_lost(checkpoint, offset..start);
    } else {
        let loss = describe_loss(offset..start);
        let message = format!("{loss}; resume with --accept-loss to continue without them");
        checkpoint.stopped = Some((StopReason::Overtaken, message));
    }
}

/// Skips records that the source's retention deleted during the first copy. A mirror that had started
/// later would lack them too.
pub(crate) fn expired(checkpoint: &mut MirrorCheckpoint, position: Offset, start: Offset) {
    let offset = fetch_offset(checkpoint, position);
    if (offset + 1..=checkpoint.initial_end).contains(&start) {
        skip_lost(checkpoint, offset..start);
    }
}

/// Continues after `lost`, and reports it unless an operator has accepted exactly this range.
fn skip_lost(checkpoint: &mut MirrorCheckpoint, lost: Range<Offset>) {
    checkpoint.skip_to = lost.end;
    let loss = describe_loss(lost);
    if !checkpoint.differences.iter().any(|it| it.ends_with(&loss)) {
        checkpoint.note_difference(loss);
    }
}

fn describe_loss(lost: Range<Offset>) -> String {
    format!("the source deleted offsets {} to {} before they were copied", lost.start, lost.end - 1)
}

/// Skips records that were deleted on purpose, and would be deleted here too.
pub(crate) fn purged(checkpoint: &mut MirrorCheckpoint, position: Offset, start: Offset) {
    if checkpoint.start.is_some() && start > fetch_offset(checkpoint, position) {
        checkpoint.skip_to = start;
    }
}

/// A partition at the time of a successful fetch.
pub(crate) struct Situation {
    pub(crate) position: Offset,
    pub(crate) high_watermark: Offset,
    /// The source's last stable offset.
    pub(crate) source_end: Offset,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_ms: Option<u64>,
    /// When this node last found that nothing was missing.
    pub(crate) synced_at_ms: Option<i64>,
    pub(crate) now_ms: i64,
}

/// Updates the checkpoint for batches that were fetched. They may be appended once it is stored,
/// unless it is stopped.
pub(crate) fn fetched(checkpoint: &mut MirrorCheckpoint, converted: &Converted, at: &Situation) {
    if checkpoint.start.is_none() {
        (checkpoint.start, checkpoint.synced_at_ms) = (Some(0), at.now_ms);
        checkpoint.initial_end = at.source_end;
    }
    let markers =
        checkpoint.markers.iter().filter_map(|marker| super::batches::first_offset(marker));
    if checkpoint.rewind.is_some_and(|it| markers.fold(it.offset, Offset::max) < at.high_watermark)
    {
        (checkpoint.rewind, checkpoint.markers) = Default::default();
    }
    let age = |since_ms: i64| u64::try_from(at.now_ms.saturating_sub(since_ms)).unwrap_or(0);
    let behind_ms = age(checkpoint.synced_at_ms.max(at.synced_at_ms.unwrap_or(0)));
    if let Some(limit) = at.tombstone_ms.filter(|limit| behind_ms > *limit)
        && converted.is_compacted
        && Some(at.position) > checkpoint.start
        && checkpoint.accepted != Some(StopReason::Tombstones)
    {
        let message = format!(
            "the copy has been behind for longer than delete.retention.ms ({limit}), so keys that \
             the source deleted may remain here; resume with --accept-loss, or delete the topic \
             here to copy it again"
        );
        checkpoint.stopped = Some((StopReason::Tombstones, message));
        return;
    }
    // The batches before an obstacle are copied first.
    match converted.obstacle.as_ref().filter(|_| converted.batches.is_empty()) {
        Some(Obstacle::Overlaps) => diverged(checkpoint, at.position, -1),
        Some(Obstacle::Unsupported(cause)) => {
            let message = format!("{cause}; resume with --accept-loss to skip such batches");
            checkpoint.stopped = Some((StopReason::Unsupported, message));
        }
        None => {}
    }
    note_epochs(checkpoint, &converted.epochs, at);
    // Only what is committed survives a failover.
    if at.high_watermark >= at.source_end {
        let interval = at.tombstone_ms.map(|limit| (limit / 4).max(MIN_SYNCED_INTERVAL_MS));
        let is_due = interval.is_some_and(|interval| age(checkpoint.synced_at_ms) > interval);
        if checkpoint.accepted.take().is_some() || is_due {
            checkpoint.synced_at_ms = at.now_ms;
        }
    }
}

fn note_epochs(checkpoint: &mut MirrorCheckpoint, fetched: &[(i32, Offset)], at: &Situation) {
    if fetched.is_empty() {
        return;
    }
    let mut epochs = checkpoint.epochs.clone();
    // Later entries describe batches that were never appended, or were truncated.
    epochs.retain(|(_, start)| *start < at.position);
    epochs.extend(fetched);
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    if epochs != checkpoint.epochs {
        // The log never shrinks below the high watermark, so one entry suffices there.
        let committed = epochs.iter().filter(|(_, start)| *start < at.high_watermark).count();
        checkpoint.epochs = epochs.split_off(committed.saturating_sub(1));
    }
}
