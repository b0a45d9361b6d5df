//! Snapshots of the state of idempotent producers, `NNNNNNNNNNNNNNNNNNNN.snapshot`: what all
//! batches below the offset in the name say of them.
//!
//! The log alone does not have that state: retention and compaction remove batches whose
//! producers must still be known. So it is restored from the newest snapshot and the batches
//! after it. One is written and synced at the start of every segment but the first, and
//! deleted with the segment. One is written when the log is closed, not synced: only a start
//! after a clean stop uses it. Any other start removes it, because the log may have been cut
//! and rewritten below it.
//!
//! Differences from Kafka:
//! - **Five batches of each producer, not one.** With one, after a restart or a change of
//!   leader, a retry of the four before it would be refused as out of order although it is in
//!   the log, and the client would report its records as lost. So this is a format of our own,
//!   which Kafka's tools cannot read.
//! - **An empty state is written too**, in some 30 bytes. So a missing snapshot always means a
//!   lost one, and the state is rebuilt from the batches (`Recovery::producers_rebuilt`).
//!   Otherwise a log without producers would need a full scan at every start.
//! - **Written in place**, without a temporary file and a rename. The CRC detects a torn one,
//!   and a lost one costs only a scan.
//!
//! A failed write of a snapshot therefore neither refuses appends nor takes the log offline. A
//! snapshot below the first segment is not used, because it lacks what was deleted since. So a
//! deletion first replaces a lost snapshot of the segment that becomes the first. If the state
//! cannot be derived completely, a replica repairs it (`producer_repair`).

use super::epochs::{Epochs, read_epochs};
use super::segment::bases;
use super::walk::{SCAN_CHUNK_BYTES, WalkedBatch};
use super::{Log, Slot};
use crate::LogError;
use crate::checkpoint::{self, CheckpointError};
use crate::error::is_transient;
use crate::format::{BatchHeader, FormatError, check_batch, decode_marker};
use crate::producers::{AbortedTxn, Marker, Producers, Step};
use crate::vfs::Vfs;
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, Offset};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(super) const EXTENSION: &str = "snapshot";

/// Precedes the leader epoch of the last batch, and a snapshot of version 1. The epoch reveals a
/// snapshot from before a truncation.
const VERSION_WITH_EPOCH: u8 = 2;

/// The contents of a snapshot file.
pub(crate) struct Snapshot {
    pub(crate) producers: Producers,
    last_epoch: Option<LeaderEpoch>,
}

impl Log {
    /// The bytes of the snapshot at `at`, in the newest version that this log may write.
    pub(super) fn encode_snapshot(
        &self,
        producers: &Producers,
        epochs: &Epochs,
        at: Offset,
    ) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Some(epoch) = at.checked_sub(1).and_then(|last| epochs.epoch_of(last))
            && self.is_replica
            && self.config().extends_checkpoints
        {
            bytes.push(VERSION_WITH_EPOCH);
            bytes.extend(epoch.0.to_be_bytes());
        }
        bytes.extend(producers.encode(at));
        bytes
    }

    /// The state in the snapshot at `at`, unless it is unreadable or may be outdated.
    pub(super) fn read_snapshot(&self, at: Offset) -> Option<Producers> {
        let snapshot = read(self.vfs(), &self.dir, at).ok()?;
        (!snapshot.contradicts(self.epoch_of(at.saturating_sub(1)))).then_some(snapshot.producers)
    }
}

impl Snapshot {
    fn contradicts(&self, epoch: Option<LeaderEpoch>) -> bool {
        self.last_epoch.zip(epoch).is_some_and(|(own, other)| own != other)
    }

    /// Whether the last batch has another epoch. It is read only if the checkpoint of epochs, which
    /// may itself be outdated, does not confirm the snapshot.
    fn is_outdated(
        &self,
        vfs: &dyn Vfs,
        dir: &Path,
        slots: &[Slot],
        at: Offset,
        interval: u32,
    ) -> Result<bool, LogError> {
        let slot = slots.iter().rfind(|slot| slot.segment.base < at);
        let Some(Slot { segment, size }) = slot.filter(|_| self.last_epoch.is_some()) else {
            return Ok(false);
        };
        if read_epochs(vfs, dir)?.and_then(|it| it.epoch_of(at - 1)) == self.last_epoch {
            return Ok(false);
        }
        match segment.locate(vfs, at - 1, *size, interval) {
            Err(LogError::Corrupt { .. }) => Ok(false),
            found => Ok(self.contradicts(found?.map(|(header, _)| header.leader_epoch))),
        }
    }
}

/// The state at some offset, and its source.
#[derive(Default)]
pub(super) struct Restored {
    pub(super) producers: Producers,
    /// The snapshot that it was restored from, if any.
    pub(super) snapshot: Option<Offset>,
    /// A snapshot was missing or damaged.
    pub(super) rebuilt: bool,
    /// The state lacks batches that are damaged, or that were deleted before a lost snapshot.
    pub(super) is_partial: bool,
}

pub(super) fn snapshot_path(dir: &Path, at: Offset) -> PathBuf {
    dir.join(format!("{at:020}.{EXTENSION}"))
}

/// Writes `bytes` as the snapshot at `at`. After a crash it may be
/// missing or damaged, which costs a scan.
pub(super) fn write(vfs: &dyn Vfs, dir: &Path, at: Offset, bytes: &[u8]) -> io::Result<()> {
    checkpoint::write_in_place(vfs, &snapshot_path(dir, at), bytes).map(|_| ())
}

/// As [`write`], and syncs the file. The caller syncs the directory. Removes the file if the sync
/// fails, because it would remain readable only until a power loss.
pub(super) fn write_durably(vfs: &dyn Vfs, dir: &Path, at: Offset, bytes: &[u8]) -> io::Result<()> {
    let path = snapshot_path(dir, at);
    let synced = checkpoint::write_in_place(vfs, &path, bytes)?.sync_data();
    synced.inspect_err(|_| drop(vfs.remove_file(&path)))
}

/// Removes the snapshot at `at`. Returns whether there was one. The caller syncs the
/// directory.
pub(super) fn remove(vfs: &dyn Vfs, dir: &Path, at: Offset) -> Result<bool, LogError> {
    let path = snapshot_path(dir, at);
    match vfs.remove_file(&path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(LogError::io("remove", &path, error)),
    }
}

/// The snapshot at `at`, or why it cannot be used.
pub(crate) fn read(vfs: &dyn Vfs, dir: &Path, at: Offset) -> Result<Snapshot, String> {
    decode(checkpoint::read(vfs, &snapshot_path(dir, at)), at)
}

pub(crate) fn decode(
    stored: Result<Option<Vec<u8>>, CheckpointError>,
    at: Offset,
) -> Result<Snapshot, String> {
    let bytes = stored.map_err(|error| error.reason())?.ok_or("it is gone")?;
    let (last_epoch, state) = match bytes.split_first_chunk() {
        Some((&[VERSION_WITH_EPOCH, a, b, c, d], state)) => {
            (Some(LeaderEpoch(u32::from_be_bytes([a, b, c, d]))), state)
        }
        _ => (None, &bytes[..]),
    };
    let producers = Producers::decode(state, at).map_err(|error| error.to_string())?;
    Ok(Snapshot { producers, last_epoch })
}

/// The state at `at`, from the newest readable snapshot and the batches after it. `slots` must
/// reach up to `at`. The rest of a segment is skipped after a bad batch: an incomplete state
/// must not keep the log from opening.
pub(super) fn state_at(
    vfs: &dyn Vfs,
    dir: &Path,
    slots: &[Slot],
    log_start: Offset,
    at: Offset,
    interval: u32,
) -> Result<Restored, LogError> {
    let mut restored = Restored::default();
    let oldest = slots.first().map_or(at, |slot| slot.segment.base);
    let mut from = oldest;
    // A snapshot below the first segment lacks what was deleted since.
    let usable = oldest..=at;
    for offset in
        bases(vfs, dir, EXTENSION)?.into_iter().rev().filter(|offset| usable.contains(offset))
    {
        let path = snapshot_path(dir, offset);
        let stored = match checkpoint::read(vfs, &path) {
            Err(CheckpointError::Io { source, .. }) if is_transient(&source) => {
                return Err(LogError::io("open", &path, source));
            }
            stored => stored,
        };
        match decode(stored, offset) {
            Ok(snapshot) if snapshot.is_outdated(vfs, dir, slots, offset, interval)? => {
                tracing::warn!(path = %path.display(), "the snapshot has another leader epoch than the log");
                // The segment may be the outdated file, so a repair must derive the state.
                (restored.rebuilt, restored.is_partial) = (true, true);
            }
            Ok(snapshot) => {
                restored.producers = snapshot.producers;
                restored.snapshot = Some(offset);
                from = offset;
                break;
            }
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "snapshot cannot be used");
                restored.rebuilt = true;
            }
        }
    }
    let first = slots.partition_point(|slot| slot.segment.base <= from).saturating_sub(1);
    // Every segment but the first begins with a snapshot.
    let newest = slots.partition_point(|slot| slot.segment.base <= at).saturating_sub(1);
    restored.rebuilt |= newest > first;
    restored.is_partial |= restored.snapshot.is_none() && oldest > 0;
    for (index, slot) in
        slots.iter().enumerate().skip(first).take_while(|(_, slot)| slot.segment.base < at)
    {
        let end = slots.get(index + 1).map_or(0, |next| next.segment.base.min(at));
        match replay(vfs, slot, log_start, from..at, interval, &mut restored.producers, &mut |_| {})
        {
            Err(LogError::Corrupt { path, position, reason }) => {
                tracing::warn!(
                    path = %path.display(),
                    position,
                    reason,
                    "some producer state could not be recovered"
                );
                (restored.rebuilt, restored.is_partial) = (true, true);
            }
            reached => restored.is_partial |= reached? < end,
        }
    }
    Ok(restored)
}

/// Passes the batches of `slot` within `offsets` to `producers`, and the transactions that they abort
/// to `aborted`. Returns the offset after the last batch.
pub(super) fn replay(
    vfs: &dyn Vfs,
    slot: &Slot,
    log_start: Offset,
    offsets: Range<Offset>,
    interval: u32,
    producers: &mut Producers,
    aborted: &mut dyn FnMut(AbortedTxn),
) -> Result<Offset, LogError> {
    let segment = &slot.segment;
    let mut next = offsets.start.max(segment.base);
    let mut first_position = 0;
    if next > segment.base && !offsets.is_empty() {
        match segment.locate_exactly(vfs, next, log_start, slot.size, interval)? {
            Some((header, position)) => (next, first_position) = (header.base_offset, position),
            None => return Ok(next),
        }
    }
    let mut walker =
        segment.walk(first_position, slot.size, SCAN_CHUNK_BYTES).checking_offsets(next, log_start);
    while next < offsets.end
        && let Some(WalkedBatch { header, position, bytes }) = walker.next_batch()?
    {
        if header.base_offset >= offsets.end {
            break;
        }
        // A damaged header could hide a transaction, or make a new batch look like a duplicate.
        let corrupt = |error| LogError::corrupt(&segment.path, position, error);
        check_batch(bytes).map_err(corrupt)?;
        next = header.next_offset();
        if header.base_offset < offsets.start {
            continue;
        }
        let step = step_of(&header, || Bytes::copy_from_slice(bytes)).map_err(corrupt)?;
        if let Some(entry) = step.and_then(|step| producers.apply(&step)) {
            aborted(entry);
        }
    }
    Ok(next)
}

/// What a batch changes in the producers' state; `None` if nothing. `bytes` is called only for
/// a control batch.
pub(crate) fn step_of(
    header: &BatchHeader,
    bytes: impl FnOnce() -> Bytes,
) -> Result<Option<Step>, FormatError> {
    if header.producer().is_none() {
        return Ok(None);
    }
    let marker = if header.is_control() && !header.is_placeholder() {
        let marker = decode_marker(&bytes())?;
        let commit = marker.kind == crate::format::TxnOutcome::Commit;
        Some(Marker { commit, coordinator_epoch: marker.coordinator_epoch })
    } else {
        None
    };
    Ok(Step::of(header, marker))
}
