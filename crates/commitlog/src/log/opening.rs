//! What is known of a log while it is opened: its segments, its start and end, its epochs, and
//! what had to be repaired.
//!
//! Not its job: the order of the steps (`open`), and checking batches (`recovery`).

use super::{compact, evidence, outdated};
use crate::LogError;
use crate::checkpoint;
use crate::checkpoint::{CheckpointError, write_plain_atomically};
use crate::config::LogConfig;
use crate::format::BatchHeader;
use crate::log::START_FILE;
use crate::log::epochs::{Epochs, read_epochs};
use crate::log::segment;

use crate::log::recovery_point::{self, RecoveryPoint};
use crate::log::segment::{Cursor, Segment, remove_files};
use crate::log::walk::HEADERS_CHUNK_BYTES;
use crate::log::{EPOCHS_FILE, Slot};
use crate::producers::Producers;
use crate::vfs::Vfs;
use ottla_proto::{LeaderEpoch, Offset};
use std::path::Path;
use std::sync::Arc;

/// What a node knows about a replica's log from other sources.
#[derive(Clone, Copy, Debug, Default)]
pub struct Expected {
    /// The log was durable below this offset, so no crash explains damage there.
    pub synced: Offset,
    /// No batch has a later leader epoch.
    pub max_epoch: Option<LeaderEpoch>,
}

impl Expected {
    pub(super) fn rules_out(self, epoch: LeaderEpoch) -> bool {
        self.max_epoch.is_some_and(|max| epoch > max)
    }
}

/// The segments on disk, and what is known of them while the log is opened.
pub(super) struct Opening<'a> {
    pub(super) vfs: &'a dyn Vfs,
    pub(super) dir: &'a Path,
    pub(super) config: LogConfig,
    pub(super) start: Offset,
    pub(super) slots: Vec<Slot>,
    pub(super) recovery: Recovery,
    /// The producers' state after the scanned part; `None` if nothing was scanned.
    pub(super) producers: Option<Producers>,
    pub(super) point: Option<RecoveryPoint>,
    /// Where truncated bytes are kept, if the log is a partition's replica.
    pub(super) set_aside: Option<&'a Path>,
}

impl<'a> Opening<'a> {
    pub(super) fn find(
        shared: &'a crate::Shared,
        dir: &'a Path,
        config: LogConfig,
        set_aside: Option<&'a Path>,
    ) -> Result<Self, LogError> {
        let vfs = shared.vfs();
        compact::settle(vfs, dir)?;
        let mut bases = segment::bases(vfs, dir, "log")?;
        let recorded = read_start(vfs, dir)?;
        if set_aside.is_some() {
            keep_lost_start(vfs, dir, recorded, &mut bases)?;
        }
        let start = recorded.max(bases.first().copied()).unwrap_or(0);
        let recovery = Recovery::default();
        let mut this = Self {
            vfs,
            dir,
            config,
            start,
            slots: Vec::new(),
            recovery,
            producers: None,
            point: None,
            set_aside,
        };
        // Segments below the recorded log start are already deleted.
        let first = bases.partition_point(|base| *base <= start).saturating_sub(1);
        if first > 0 {
            // The new start may be visible without being durable.
            this.sync_dir()?;
        }
        for base in &bases[..first] {
            this.remove(*base)?;
        }
        for base in &bases[first..] {
            let segment = Segment::open(vfs, dir, *base)?;
            let size = segment.file_len()?;
            if Some(base) != bases.last() {
                segment.unpin(&shared.files);
            }
            this.slots.push(Slot { segment: Arc::new(segment), size });
        }
        this.point = recovery_point::load(vfs, dir, this.slots.last())?;
        Ok(this)
    }

    pub(super) fn discard_point(&mut self) -> Result<(), LogError> {
        self.point.take().map_or(Ok(()), |_| recovery_point::remove_durably(self.vfs, self.dir))
    }

    pub(super) fn remove(&self, base: Offset) -> Result<(), LogError> {
        remove_files(self.vfs, self.dir, base)?;
        self.sync_dir()
    }

    pub(super) fn sync_dir(&self) -> Result<(), LogError> {
        self.vfs.sync_dir(self.dir).map_err(|error| LogError::io("sync", self.dir, error))
    }

    /// The end of a log after a clean stop: the last index entry, and the few headers after
    /// it.
    pub(super) fn clean_tail(&mut self) -> Result<Tail, LogError> {
        let Some(slot) = self.slots.last() else {
            return Ok(Tail { end: self.start, seen: None, last_epoch: None });
        };
        let interval = self.config.index_interval_bytes;
        let header = slot.segment.tail(self.vfs, self.start, slot.size, interval)?;
        let end = header.map_or(slot.segment.base, |header| header.next_offset());
        let readable = header.filter(|header| header.last_offset() >= self.start);
        let last_epoch = readable.map(|header| header.leader_epoch);
        Ok(Tail { end, seen: None, last_epoch })
    }

    /// Makes log start, log end and segments consistent. Returns the log end offset.
    pub(super) fn settle_start(&mut self, end: Offset) -> Result<Offset, LogError> {
        if end < self.start {
            // A reset was interrupted after it had recorded its start.
            self.discard_point()?;
            while let Some(slot) = self.slots.pop() {
                self.remove(slot.segment.base)?;
            }
            self.producers = None;
        }
        let end = end.max(self.start);
        if self.slots.is_empty() {
            let segment = Segment::create(self.vfs, self.dir, end)?;
            self.sync_dir()?;
            self.slots.push(Slot { segment: Arc::new(segment), size: 0 });
        }
        Ok(end)
    }

    /// The recorded epochs if they fit the log, otherwise those of a walk over every header.
    /// Epochs without records at the end are dropped.
    pub(super) fn epochs(&mut self, tail: &Tail, end: Offset) -> Result<Epochs, LogError> {
        let recorded = read_epochs(self.vfs, self.dir)?;
        let empty = self.slots.iter().all(|slot| slot.size == 0);
        let unscanned = self.unscanned_last_epoch(tail)?;
        let fits = |epochs: &Epochs| {
            let from_the_start = tail.end <= self.start || epochs.covers(self.start);
            from_the_start
                && unscanned.is_none_or(|last| epochs.epoch_of(tail.end - 1) == Some(last))
                && (self.set_aside.is_none()
                    || self.recovery.hole.is_some()
                    || self.confirms_last_boundaries(epochs, tail.end))
                && match &tail.seen {
                    Some(seen) => epochs.agree_with(seen, tail.end),
                    None => tail.last_epoch.is_none_or(|last| {
                        // Later epochs may have begun without records.
                        let (known, next) = epochs.end_of(last).unzip();
                        known == Some(last) && next.flatten().is_none_or(|next| next >= tail.end)
                    }),
                }
        };
        let believed = recorded.clone().or_else(|| empty.then(Epochs::default)).filter(fits);
        let mut epochs = match believed {
            Some(epochs) => epochs,
            None => {
                let (epochs, unverified) = self.walk_epochs()?;
                if self.set_aside.is_some() {
                    // No CRC covers either, so the batches may be what is wrong.
                    evidence::write_marker(
                        self.vfs,
                        self.dir,
                        "its leader epochs had to be rebuilt",
                    )?;
                    // An interrupted reset leaves an empty checkpoint, which is no damage.
                    if recorded != Some(Epochs::default()) {
                        for base in unverified {
                            outdated::write_marker(self.vfs, self.dir, base)?;
                        }
                    }
                }
                self.recovery.epochs_rebuilt = true;
                epochs
            }
        };
        epochs.truncate_beyond(end);
        epochs.raise_start(self.start);
        if recorded.as_ref() != Some(&epochs) && !(recorded.is_none() && epochs.last().is_none()) {
            let path = self.dir.join(EPOCHS_FILE);
            write_plain_atomically(self.vfs, &path, &epochs.encode_for(&self.config))
                .map_err(|error| LogError::io("write", &path, error))?;
        }
        Ok(epochs)
    }

    /// Whether the readable batches on both sides of the last changes of epoch agree with `epochs`.
    fn confirms_last_boundaries(&self, epochs: &Epochs, end: Offset) -> bool {
        let confirmed = (self.point.as_ref())
            .filter(|point| point.boundaries_crc == Some(epochs.boundaries_crc(point.next)));
        let from = self.start.max(confirmed.map_or(0, |point| point.next.saturating_sub(1)));
        epochs.last_boundaries(end).filter(|offset| *offset >= from).all(|offset| {
            let stored = self.stored_epoch(offset).ok().flatten();
            stored.is_none() || stored == epochs.epoch_of(offset)
        })
    }

    /// The epoch of a replica's last batch, if `tail` does not cover it. Elections rank logs by this
    /// epoch, so the log is suspect if only the checkpoint has it.
    fn unscanned_last_epoch(&self, tail: &Tail) -> Result<Option<LeaderEpoch>, LogError> {
        let scanned = tail.seen.as_ref().map_or(tail.last_epoch, Epochs::last);
        if self.set_aside.is_none() || scanned.is_some() || tail.end <= self.start {
            return Ok(None);
        }
        match self.stored_epoch(tail.end - 1) {
            Ok(None) | Err(LogError::Corrupt { .. }) => {
                evidence::write_marker(self.vfs, self.dir, "its last batch is unreadable")
                    .map(|()| None)
            }
            stored => stored,
        }
    }

    fn stored_epoch(&self, offset: Offset) -> Result<Option<LeaderEpoch>, LogError> {
        let Some(slot) = self.slots.iter().rfind(|slot| slot.segment.base <= offset) else {
            return Ok(None);
        };
        let found =
            slot.segment.locate(self.vfs, offset, slot.size, self.config.index_interval_bytes)?;
        Ok(found.map(|(header, _)| header.leader_epoch))
    }

    /// Notes a batch's epoch, unless the whole batch is below the log start.
    pub(super) fn note_epoch(&self, epochs: &mut Epochs, header: &BatchHeader) {
        if header.last_offset() >= self.start && epochs.last() < Some(header.leader_epoch) {
            epochs.assign(header.leader_epoch, header.base_offset.max(self.start));
        }
    }

    /// Derives the epochs from the batch headers. Damaged batches get the epoch of a neighbour, which
    /// their repair corrects. Also returns the base offsets of the [unverified](outdated) segments.
    fn walk_epochs(&self) -> Result<(Epochs, Vec<Offset>), LogError> {
        let (mut epochs, mut unverified, mut last) = (Epochs::default(), Vec::new(), None);
        for (index, Slot { segment, size }) in self.slots.iter().enumerate() {
            // A replay mixes two histories if the segment or the journal is outdated. An outdated
            // journal is replayed even after a clean shutdown.
            let may_be_mixed = index + 1 == self.slots.len();
            let mut from = Some(Cursor { position: 0, offset: segment.base });
            while let Some(mut next) = from.take() {
                let mut walker = segment.walk(next.position, *size, HEADERS_CHUNK_BYTES);
                let mut previous = next;
                loop {
                    // No CRC covers a base offset. Batches may be missing below the log start.
                    let expected = next.offset..=next.offset.max(self.start);
                    match walker.next_header() {
                        Ok(Some((header, _))) if expected.contains(&header.base_offset) => {
                            if epochs.last().is_none()
                                && (segment.base..header.next_offset()).contains(&self.start)
                            {
                                epochs.assign(header.leader_epoch, self.start);
                            }
                            self.note_epoch(&mut epochs, &header);
                            if let Some((base, epoch)) =
                                last.replace((segment.base, header.leader_epoch))
                                && epoch != header.leader_epoch
                                && (base != segment.base || may_be_mixed)
                                && unverified.last() != Some(&base)
                            {
                                unverified.push(base);
                            }
                            previous = next;
                            next = Cursor {
                                position: walker.position(),
                                offset: header.next_offset(),
                            };
                        }
                        Ok(None) => break,
                        Ok(Some(_)) | Err(LogError::Corrupt { .. }) => {
                            let (path, position) = (segment.path.display(), next.position);
                            tracing::error!(%path, position, "some leader epochs could not be recovered");
                            // The previous batch may have a wrong length or count.
                            let damaged = segment
                                .probe()
                                .intact_at(previous.position, *size)?
                                .map_or(previous, |_| next);
                            from = segment.probe().next_intact(damaged, *size)?;
                            break;
                        }
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok((epochs, unverified))
    }
}

/// The end of the log.
pub(super) struct Tail {
    pub(super) end: Offset,
    /// Epochs of the scanned batches; `None` if there were none.
    pub(super) seen: Option<Epochs>,
    pub(super) last_epoch: Option<LeaderEpoch>,
}

/// What opening a log found, and what it changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Segments that were read to their end; 0 after a clean stop.
    pub segments_scanned: u32,
    /// Bytes that were read for that.
    pub bytes_scanned: u64,
    /// The new end offset, if the log was cut.
    pub cut_at: Option<Offset>,
    /// Bytes that were cut away.
    pub cut_bytes: u64,
    /// Why it was cut.
    pub reason: Option<String>,
    /// The first damaged offset of the last segment before intact ones, and what is wrong with it.
    pub hole: Option<(Offset, String)>,
    /// What is wrong with the finished segment before the last, if it is missing or not whole.
    /// Nothing was cut for it; reads of what is missing fail.
    pub damage: Option<String>,
    /// The checkpoint of leader epochs was missing or wrong, and was rebuilt.
    pub epochs_rebuilt: bool,
    /// A snapshot of the producers' state was missing or damaged. The state was rebuilt from
    /// an older one, or none, and the batch headers.
    pub producers_rebuilt: bool,
}

impl Recovery {
    pub(super) fn report(&self, dir: &Path) {
        let Self { segments_scanned, bytes_scanned, cut_bytes, epochs_rebuilt, .. } = *self;
        let producers_rebuilt = self.producers_rebuilt;
        if let Some(damage) = &self.damage {
            tracing::error!(dir = %dir.display(), damage, "a finished segment is damaged");
        }
        if let (Some(cut_at), Some(reason)) = (self.cut_at, &self.reason) {
            tracing::warn!(
                dir = %dir.display(), segments_scanned, bytes_scanned, cut_at, cut_bytes, reason,
                "recovered a log and truncated its tail"
            );
        } else if segments_scanned > 0 || epochs_rebuilt || producers_rebuilt {
            tracing::info!(
                dir = %dir.display(), segments_scanned, bytes_scanned, epochs_rebuilt,
                producers_rebuilt, "recovered a log"
            );
        }
    }
}

/// Puts an empty segment in the place of lost first ones, so that their records count as damaged.
/// A higher log start would make the other replicas delete them too.
fn keep_lost_start(
    vfs: &dyn Vfs,
    dir: &Path,
    recorded: Option<Offset>,
    bases: &mut Vec<Offset>,
) -> Result<(), LogError> {
    let Some(&first) = bases.first().filter(|first| **first > recorded.unwrap_or(0)) else {
        return Ok(());
    };
    let by_epochs = read_epochs(vfs, dir)?.and_then(|epochs| Some(epochs.iter().next()?.1));
    let start = recorded.max(by_epochs).unwrap_or(0);
    if start < first {
        evidence::write_marker(vfs, dir, "its first segment is missing")?;
        Segment::create(vfs, dir, start)?;
        bases.insert(0, start);
    }
    Ok(())
}

/// The recorded log start offset; `None` if there is none that can be read.
pub(super) fn read_start(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Offset>, LogError> {
    let path = dir.join(START_FILE);
    match checkpoint::read(vfs, &path) {
        Ok(bytes) => Ok(bytes.and_then(|bytes| std::str::from_utf8(&bytes).ok()?.parse().ok())),
        Err(error @ CheckpointError::Garbage { .. }) => {
            tracing::warn!(%error, "using the first segment's offset as log start");
            Ok(None)
        }
        Err(CheckpointError::Io { path, source }) => Err(LogError::io("read", &path, source)),
    }
}
