//! Rewrites a damaged segment from its readable batches and another copy of the rest. The result
//! replaces the segment as a compacted one does, so nothing is removed before it is complete.

mod give_up;

use super::files::{cleaned_path, remove_unfinished, temporary_path};
use super::follow::part_of_placeholder;
use super::rewrite::Rewritten;
use crate::LogError;
use crate::format::{BatchHeader, batch_headers, check_batch};
use crate::log::epochs::Epochs;
use crate::log::holes::Salvaged;
use crate::log::segment::Segment;
use crate::log::snapshots::Restored;
use crate::log::walk::{HEADERS_CHUNK_BYTES, SCAN_CHUNK_BYTES};
use crate::log::{Log, MAX_SEGMENT_BYTES, Slot, snapshots};
use crate::producers::{AbortedTxn, Producers};
use crate::vfs::VfsFile as _;
use crate::vfs::create_dir_durably;
use bytes::Bytes;
use ottla_proto::{MAX_BATCH_BYTES, Offset};
use std::io::ErrorKind::NotFound;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A segment that is being rewritten. A log can have one at a time. Dropping it cancels the repair.
pub struct Repair {
    log: Arc<Log>,
    generation: u64,
    old: Slot,
    new: Slot,
    path: PathBuf,
    remaining: Range<Offset>,
    /// If the segment's end is lost, later segments may be too. The repair then stops at this size.
    split_bytes: u64,
    /// The repair also stops where the log diverges from the leader's.
    split_offset: Offset,
    /// The base offsets of the first and the last batch that overruled the log's leader epochs.
    overruling: Option<RangeInclusive<Offset>>,
    purged_to: Offset,
    /// The offsets for which none of the log's own batches remain, although they may be intact.
    refetched: Option<Range<Offset>>,
    /// The offsets whose loss is accepted.
    holes: Vec<Range<Offset>>,
}

impl Log {
    /// Starts to rewrite the segment that contains `offset`, after sealing it if it is active.
    ///
    /// # Errors
    /// `OutOfRange`, `DiskFull`, `Io`, `Offline`.
    pub fn start_repair(self: &Arc<Self>, offset: Offset) -> Result<Repair, LogError> {
        self.recreate_directory()?;
        if self.state.read().active().segment.base <= offset {
            self.finish_segment()?;
        }
        let (generation, old, remaining) = {
            let state = self.state.read();
            state.check_online()?;
            let (start, end) = (state.start, state.end);
            let [old, next, ..] = &state.slots[state.slot_of(offset)..] else {
                return Err(LogError::OutOfRange { requested: offset, start, end });
            };
            (state.generation, old.clone(), old.segment.base.max(start)..next.segment.base)
        };
        let largest = MAX_SEGMENT_BYTES - 2 * MAX_BATCH_BYTES as u64;
        let split_bytes = match self.read_from_disk(remaining.end - 1, 1) {
            Ok(_) => u64::MAX,
            Err(_) => self.config().segment_bytes.min(largest).max(old.size + 1),
        };
        let diverges_at = self.damage.lock().get(&old.segment.base).and_then(|it| it.diverges_at);
        let split_offset = diverges_at.filter(|at| *at > remaining.start).unwrap_or(Offset::MAX);
        let path = temporary_path(&self.dir, "repair");
        let file =
            self.vfs().create(&path).map_err(|error| LogError::io("create", &path, error))?;
        let new =
            Slot { segment: Segment::of_file(&self.dir, old.segment.base, file).into(), size: 0 };
        Ok(Repair {
            log: Arc::clone(self),
            generation,
            old,
            new,
            path,
            remaining,
            split_bytes,
            split_offset,
            overruling: None,
            purged_to: 0,
            refetched: None,
            holes: Vec::new(),
        })
    }

    /// Open segments stay readable after their directory was removed, so they can be written back.
    fn recreate_directory(&self) -> Result<(), LogError> {
        // A log is closed, with this lock, before its directory is set aside.
        let mut writer = self.writer.lock();
        self.state.read().check_online()?;
        if !self.vfs().list(&self.dir).is_err_and(|error| error.kind() == NotFound) {
            return Ok(());
        }
        // If the parent is missing too, the disk may be unmounted.
        let parent = self.vfs().list(self.dir.parent().unwrap_or(&self.dir));
        let created = parent.and_then(|_| create_dir_durably(self.vfs(), &self.dir));
        created
            .map_err(|error| self.offline_unless_full(LogError::io("mkdir", &self.dir, error)))?;
        let epochs = self.state.read().epochs.clone();
        self.write_epochs(&mut writer, &epochs)?;
        drop(writer);
        self.mark_suspect("its directory was removed")
    }

    /// Derives the leader epochs from the batches again. A higher epoch before a `confirmed` batch is
    /// damage, which is repaired next. Any other damaged header changes nothing.
    fn rebuild_epochs(&self, confirmed: &RangeInclusive<Offset>) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        let bounds = self.bounds();
        let slots = self.state.read().slots.clone();
        let (mut epochs, mut last_change, mut disproved) = (Epochs::default(), None, None);
        for slot in slots.iter() {
            let mut walker = slot.segment.walk(0, slot.size, HEADERS_CHUNK_BYTES);
            while let Some((header, position)) = walker.next_header()? {
                if header.last_offset() < bounds.start {
                    continue;
                }
                if confirmed.contains(&header.base_offset) && epochs.lower_to(header.leader_epoch) {
                    disproved = last_change;
                }
                if epochs.last() > Some(header.leader_epoch) {
                    return Err(LogError::corrupt(
                        &slot.segment.path,
                        position,
                        "the leader epoch decreases",
                    ));
                }
                if epochs.assign(header.leader_epoch, header.base_offset.max(bounds.start)) {
                    last_change = Some((&slot.segment.path, position));
                }
            }
        }
        // The current epoch may have no records yet.
        if let Some(current) = self.last_epoch().filter(|epoch| Some(*epoch) > epochs.last()) {
            epochs.assign(current, bounds.end);
        }
        self.write_epochs(&mut writer, &epochs)?;
        self.state.write().epochs = epochs;
        drop(writer);
        if let Some((path, position)) = disproved {
            self.note_corruption(&LogError::corrupt(
                path,
                position,
                "the leader epoch is too high",
            ));
        }
        Ok(())
    }
}

impl Repair {
    /// The offsets that are still needed. `None` once the repair can [finish](Self::finish).
    #[must_use]
    pub fn remaining(&self) -> Option<Range<Offset>> {
        Some(self.remaining.clone()).filter(|it| {
            it.start < it.end.min(self.split_offset) && self.new.size < self.split_bytes
        })
    }

    /// Whether the segment's batches are valid, but may be from before a compaction or a truncation.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.old.segment.is_outdated.load(Relaxed)
    }

    /// Whether the whole segment is replaced, and everything before it has been purged.
    #[must_use]
    pub fn replaces_prefix(&self) -> bool {
        self.is_outdated()
            && self.log.purge_horizon().max(self.log.bounds().start) >= self.old.segment.base
    }

    /// Makes an outdated segment readable, because no better copy exists.
    pub fn accept_outdated(&self) {
        self.old.segment.is_outdated.store(false, Relaxed);
    }

    /// Copies the next readable batches of the log itself. Returns their size: 0 at the damage.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn copy_local(&mut self) -> Result<u64, LogError> {
        match self.log.salvage(self.remaining.start, SCAN_CHUNK_BYTES) {
            Ok(Salvaged::Batches(batches)) => self.append(&batches, false),
            Ok(Salvaged::HoleUntil(_)) | Err(_) => Ok(0),
        }
    }

    /// Copies the next batch if it is a marker with one flipped bit in its leader epoch, and returns
    /// its size. No CRC covers that epoch, and the checkpoint may be what is wrong. So this is only
    /// for markers that no other replica has.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn correct_marker_epoch(&mut self) -> Result<u64, LogError> {
        match self.log.salvage_with(self.remaining.start, 1, self.overruling.is_none()) {
            Ok(Salvaged::Batches(marker)) => self.append(&marker, false),
            Ok(Salvaged::HoleUntil(_)) | Err(_) => Ok(0),
        }
    }

    /// Notes that appended batches may lack the tombstones and markers below `horizon`.
    pub fn raise_purge_horizon(&mut self, horizon: Offset) {
        self.purged_to = self.purged_to.max(horizon);
    }

    /// Notes that all batches since `from` came from other copies. If they reach the log's purge
    /// horizon, they restore the tombstones and markers that it has purged, and the horizon falls to
    /// `from`. Otherwise the repair cannot finish.
    pub fn lower_purge_horizon(&mut self, from: Offset) {
        // A repair that stops early discards the rest of the segment too.
        self.refetched = Some(from..self.remaining().map_or(self.remaining.end, |it| it.start));
    }

    /// Appends as many of `batches` as are valid and continue the segment, and returns their size.
    /// An offset and a leader epoch identify a record, so any replica can be the source. One that
    /// `is_authoritative` overrules this log's leader epochs.
    ///
    /// # Errors
    /// `DiskFull`, `Io`. The repair must be dropped.
    pub fn append(&mut self, batches: &Bytes, is_authoritative: bool) -> Result<u64, LogError> {
        let (position, mut accepted) = (self.new.size, Vec::new());
        let (interval, log_start) =
            (self.log.config().index_interval_bytes, self.log.bounds().start);
        for (header, range) in batch_headers(batches).map_while(Result::ok) {
            let (Some(wanted), mut batch) = (self.remaining(), batches.slice(range)) else { break };
            if header.next_offset() <= wanted.start {
                continue;
            }
            if header.base_offset > wanted.start
                || check_batch(&batch).is_err()
                || give_up::is_given_up(&header, &self.holes)
            {
                break;
            }
            // The log can start within a batch, and replicas merge placeholders differently.
            let is_first = self.new.size == 0 && wanted.start <= log_start;
            let lowest = if is_first { self.new.segment.base } else { wanted.start };
            let end = wanted.end.min(self.split_offset);
            let part = header.base_offset.max(lowest)..header.next_offset().min(end);
            if part != (header.base_offset..header.next_offset()) {
                let Some(placeholder) = part_of_placeholder(&header, part) else { break };
                batch = placeholder.freeze();
            }
            let (header, segment) = (BatchHeader::parse(&batch)?, &self.new.segment);
            let contradicts = !self.log.confirms_epoch(&header);
            if (contradicts && !is_authoritative)
                || self.new.size + batch.len() as u64 > MAX_SEGMENT_BYTES
            {
                break;
            }
            if contradicts {
                let first = self.overruling.as_ref().map_or(header.base_offset, |it| *it.start());
                self.overruling = Some(first..=header.base_offset);
            }
            segment.index.lock().note(segment.base, &header, self.new.size, interval);
            self.new.size += batch.len() as u64;
            self.remaining.start = header.next_offset();
            accepted.extend_from_slice(&batch);
        }
        let written = self.new.segment.file.write_all_at(position, &[&accepted]);
        written.map_err(|error| LogError::io("write", &self.path, error))?;
        self.new.segment.file.start_writeback();
        Ok(accepted.len() as u64)
    }

    /// Replaces the damaged segment. Returns false if the repair is incomplete, or if the log was
    /// truncated or compacted meanwhile.
    ///
    /// # Errors
    /// `DiskFull`, `Io`, `Offline`; `Corrupt` for other damage.
    pub fn finish(self) -> Result<bool, LogError> {
        let (log, segment, end) = (&self.log, &self.new.segment, self.remaining.start);
        let (vfs, base) = (log.vfs(), segment.base);
        segment.file.sync_data().map_err(|error| LogError::io("fdatasync", &self.path, error))?;
        let producers = self.replay(&mut |aborted| segment.aborted.lock().note(aborted))?;
        // Later snapshots and indexes may describe the batches that were replaced.
        let has_hole = self.holes.iter().any(|hole| hole.start < end && base < hole.end);
        if (has_hole && log.state.read().producers.has_seen_transactions())
            || self.opens_unknown_transaction(&producers)
        {
            log.lose_producers();
        }

        let _cleaning = log.cleaning.lock();
        if self.remaining().is_some() || !self.prepare_swap()? {
            return Ok(false);
        }
        if self.is_outdated() && self.overruling.as_ref().is_some_and(|it| *it.start() == base) {
            log.mark_unverified_before(base)?;
        }
        let cleaned = cleaned_path(&log.dir, base);
        vfs.rename(&self.path, &cleaned)
            .map_err(|error| LogError::io("rename", &cleaned, error))?;
        let new = Rewritten {
            slot: self.new.clone(),
            changed: true,
            removed: 0,
            purged_to: self.purged_to.min(end),
        };
        let old = std::slice::from_ref(&self.old);
        if !log.swap(self.generation, old, end, new, self.refetched.clone())? {
            return remove_unfinished(vfs, &cleaned).map(|()| false);
        }
        log.damage.lock().remove(&base);
        log.state.write().uncleanable = false;
        if let Some(overruling) = &self.overruling {
            // Other damage can prevent this. The new batches are unreadable until a retry succeeds.
            log.rebuild_epochs(overruling).inspect_err(|error| log.record_damage(base, error))?;
        }
        Ok(true)
    }

    /// Whether a transaction continues in the next segment, which has no record of it. That happens
    /// if the log was copied after its compaction. The abort marker would then hide nothing.
    fn opens_unknown_transaction(&self, producers: &Producers) -> bool {
        let mut opened = producers.active();
        opened.retain(|it| it.open_since >= Some(self.new.segment.base));
        if opened.is_empty() {
            return false;
        }
        let next = snapshots::read(self.log.vfs(), &self.log.dir, self.remaining.end);
        let known = next.map(|it| it.producers.active()).unwrap_or_default();
        opened.iter().any(|it| {
            let same = known.binary_search_by_key(&it.id, |known| known.id).ok();
            same.and_then(|at| known[at].open_since).is_none_or(|at| Some(at) > it.open_since)
        })
    }

    /// Returns the producer state after the batches that were appended so far.
    fn replay(&self, note: &mut impl FnMut(AbortedTxn)) -> Result<Producers, LogError> {
        let (log, base) = (&self.log, self.new.segment.base);
        let (start, interval) = (log.bounds().start, log.config().index_interval_bytes);
        let slots = log.state.read().slots.clone();
        let Restored { mut producers, is_partial, .. } =
            snapshots::state_at(log.vfs(), &log.dir, &slots, start, base, interval)?;
        if is_partial {
            log.lose_producers();
        }
        snapshots::replay(
            log.vfs(),
            &self.new,
            start,
            base..self.remaining.start,
            interval,
            &mut producers,
            note,
        )?;
        Ok(producers)
    }

    /// Gives the offsets that did not fit an empty segment, which is repaired next.
    fn prepare_swap(&self) -> Result<bool, LogError> {
        let (log, base) = (&self.log, self.old.segment.base);
        let _shape = log.shape.lock();
        let at = {
            let state = log.state.read();
            let at = state.slot_of(base);
            if state.generation != self.generation
                || !Arc::ptr_eq(&state.slots[at].segment, &self.old.segment)
            {
                return Ok(false);
            }
            at
        };
        // The other copy may be less compacted.
        log.forget_clean_beyond(base)?;
        if !self.remaining.is_empty() {
            let segment = Segment::create(log.vfs(), &log.dir, self.remaining.start)?;
            let error = LogError::corrupt(&segment.path, 0, "its records are missing");
            log.state.write().slots_mut().insert(at + 1, Slot { segment: segment.into(), size: 0 });
            log.note_corruption(&error);
        }
        Ok(true)
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        // Otherwise the next start removes it.
        let _ = remove_unfinished(self.log.vfs(), &self.path);
    }
}
