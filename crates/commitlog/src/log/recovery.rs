//! Recovery after an unclean stop.
//!
//! A segment is synced before the next one accepts data, so a crash can only have damaged the
//! last one. That is read from its recovery point or its first byte on, and cut at the first
//! batch that is not whole, in order and valid by its CRC. If no crash explains that batch, a
//! replica keeps it as a hole to repair, and continues with the next intact one. Without one, it cuts
//! the batch and becomes suspect.
//!
//! A finished segment that is missing or does not reach the next one is damage that no crash
//! explains. Nothing after it is cut, because it can still be read and may be the only copy.
//! The damage is reported here, and to readers of what is missing.

use super::epochs::{Epochs, read_epochs};
use super::index::{Index, Trust, TxnIndex};
use super::segment::{Cursor, log_path};
use super::walk::{SCAN_CHUNK_BYTES, WalkedBatch};
use super::{Slot, evidence, salvage, torn};
use crate::LogError;
use crate::format::{BatchHeader, check_batch};
use crate::log::opening::{Expected, Opening, Recovery, Tail};
use crate::vfs::VfsFile as _;
use ottla_proto::{LeaderEpoch, Offset};

struct Scan {
    next: Offset,
    epoch: Option<LeaderEpoch>,
    good_bytes: u64,
    bad: Option<String>,
}

/// Finds the valid end of the log, cuts what follows, and syncs the rest.
pub(super) fn recover(opening: &mut Opening<'_>, expected: Expected) -> Result<Tail, LogError> {
    // A name may be visible and not durable, if its directory's sync failed or was never
    // reached.
    opening.sync_dir()?;
    if opening.point.is_none() {
        opening.drop_unfounded()?;
    }
    let Some(mut slot) = opening.slots.last().cloned() else {
        return Ok(Tail { end: opening.start, seen: None, last_epoch: None });
    };
    slot.segment.pin()?;
    if opening.point.as_ref().is_none_or(|point| point.position < slot.size) {
        // Data that a crash left in the page cache counts only once it is synced; data that a
        // failed sync left there never does.
        sync(&slot)?;
        if let Err(error) = slot.segment.file.drop_clean_cache() {
            tracing::warn!(
                path = %slot.segment.path.display(),
                %error,
                "failed to drop the page cache; recovery may read cached data"
            );
        }
        slot.size = slot.segment.file_len()?;
    }
    let begin = begin(opening, &slot)?;
    let mut seen = Epochs::default();
    let begun_at = begin.good_bytes;
    let scan = match opening.set_aside {
        Some(_) => scan_past_holes(opening, &slot, &mut seen, begin, expected)?,
        None => scan(opening, &slot, &mut seen, begin, &|_, _| Ok(false))?,
    };
    let files = slot.segment.index_files(opening.vfs);
    slot.segment.report_index_write(slot.segment.aborted.lock().write(files));
    opening.recovery.segments_scanned += 1;
    opening.recovery.bytes_scanned += slot.size - begun_at;
    if let Some(reason) = scan.bad.clone() {
        if let Some(dir) = opening.set_aside {
            if !has_torn_tail(&slot, &scan)? {
                evidence::write_tail_marker(opening.vfs, opening.dir, "its tail was corrupt")?;
            }
            salvage::copy(
                opening.vfs,
                &slot.segment.file,
                scan.good_bytes..slot.size,
                &log_path(dir, scan.next),
            )?;
        }
        cut(&mut opening.recovery, &mut slot, scan.good_bytes, scan.next, reason)?;
        sync(&slot)?;
    }
    opening.slots.pop();
    opening.slots.push(slot);
    let last_epoch = seen.last().or(scan.epoch);
    Ok(Tail { end: scan.next, seen: Some(seen), last_epoch })
}

/// Scans a replica's segment up to a torn write, or to damage that no intact batch follows.
fn scan_past_holes(
    opening: &mut Opening<'_>,
    slot: &Slot,
    seen: &mut Epochs,
    mut from: Scan,
    expected: Expected,
) -> Result<Scan, LogError> {
    let (vfs, dir) = (opening.vfs, opening.dir);
    let recorded = read_epochs(vfs, dir)?.unwrap_or_default();
    // No CRC covers a batch's epoch or the checkpoint, so a third source must decide between them.
    let has_wrong_epoch = |header: &BatchHeader, position: u64| {
        if recorded.epoch_of(header.base_offset).is_none_or(|it| it >= header.leader_epoch) {
            return Ok(false);
        }
        let next =
            slot.segment.probe().header_at(position + header.total_len() as u64, slot.size)?;
        Ok(expected.rules_out(header.leader_epoch)
            || next.is_some_and(|it| it.leader_epoch < header.leader_epoch))
    };
    loop {
        let stop = scan(opening, slot, seen, from, &has_wrong_epoch)?;
        let Some(reason) = &stop.bad else { return Ok(stop) };
        // A lost frame of the journal leaves zeros, as a torn write does.
        let marker = dir.join(evidence::TAIL_LOST_FILE);
        let may_be_torn = match vfs.open_read_only(&marker) {
            Ok(_) => false,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                stop.next >= expected.synced
            }
            Err(error) => return Err(LogError::io("open", &marker, error)),
        };
        if may_be_torn && has_torn_tail(slot, &stop)? {
            return Ok(stop);
        }
        let damaged = Cursor { position: stop.good_bytes, offset: stop.next };
        let Some(next) = slot.segment.probe().next_intact(damaged, slot.size)? else {
            return Ok(stop);
        };
        evidence::create(vfs, dir, evidence::PRODUCERS_LOST_FILE)?;
        // The index lacks the timestamps of the hole.
        slot.segment.index.lock().trust = Trust::Damaged(stop.good_bytes as u32);
        opening
            .recovery
            .hole
            .get_or_insert_with(|| (stop.next, format!("{}: {reason}", name(slot))));
        // A higher epoch than that of the next batch means that the checkpoint is damaged too.
        let next_epoch =
            slot.segment.probe().header_at(next.position, slot.size)?.map(|it| it.leader_epoch);
        for (epoch, start) in
            recorded.iter().filter(|(_, at)| (stop.next..next.offset).contains(at))
        {
            if seen.last() < Some(epoch) && Some(epoch) <= next_epoch {
                seen.assign(epoch, start);
            }
        }
        from = Scan { next: next.offset, good_bytes: next.position, bad: None, ..stop };
    }
}

fn has_torn_tail(Slot { segment, size }: &Slot, scan: &Scan) -> Result<bool, LogError> {
    let (mut tail, len) = (Vec::new(), (size - scan.good_bytes) as usize);
    let read = segment.file.read_at(scan.good_bytes, len.min(torn::EXAMINED_BYTES), &mut tail);
    read.map_err(|error| LogError::io("read", &segment.path, error))?;
    Ok(torn::is_torn(&tail, scan.good_bytes, scan.next))
}

/// Where the scan of the last segment begins, with its indexes and the producers' state up to
/// there.
fn begin(opening: &mut Opening<'_>, slot: &Slot) -> Result<Scan, LogError> {
    let (vfs, segment, interval) =
        (opening.vfs, &slot.segment, opening.config.index_interval_bytes);
    if let Some(point) = opening.point.as_mut().filter(|point| point.position <= slot.size) {
        point.restore_indexes(vfs, segment);
        let restored = match segment.truncate_index(vfs, point.position, point.next, interval) {
            // One of the two files may be from before a truncation.
            Ok(Some(last)) if last.leader_epoch != point.epoch => {
                Err(format!("the batch before it has leader epoch {}", last.leader_epoch))
            }
            Ok(_) => Ok(()),
            Err(LogError::Corrupt { reason, .. }) => Err(reason),
            Err(error) => return Err(error),
        };
        let Err(reason) = restored else {
            opening.producers = Some(std::mem::take(&mut point.producers));
            return Ok(Scan {
                next: point.next,
                epoch: Some(point.epoch),
                good_bytes: point.position,
                bad: None,
            });
        };
        tracing::warn!(path = %segment.path.display(), reason, "the recovery point does not match the log");
    }
    opening.discard_point()?;
    opening.begin_producers(segment.base)?;
    segment.aborted.lock().replace(TxnIndex::empty());
    segment.index.lock().replace(Index::empty());
    Ok(Scan { next: segment.base, epoch: None, good_bytes: 0, bad: None })
}

fn sync(slot: &Slot) -> Result<(), LogError> {
    let segment = &slot.segment;
    segment.file.sync_data().map_err(|error| LogError::io("fdatasync", &segment.path, error))
}

impl Opening<'_> {
    /// Checks that the segment before the last reaches up to it. An empty last one after a gap
    /// is removed: an interrupted reset had created it.
    fn drop_unfounded(&mut self) -> Result<(), LogError> {
        while let [.., before, last] = &self.slots[..] {
            let base = last.segment.base;
            let interval = self.config.index_interval_bytes;
            let tail = before.segment.tail(self.vfs, self.start, before.size, interval);
            // The segment is finished, so its index belongs on disk.
            before.segment.index.lock().replace(Index::unloaded());
            let damage = match tail {
                Ok(header) => {
                    let end = header.map_or(before.segment.base, |header| header.next_offset());
                    // Below the log start batches may be missing: see `check`.
                    if end <= base && end.max(self.start.min(base)) == base {
                        break;
                    }
                    if last.size == 0 && end < base {
                        self.remove(base)?;
                        self.slots.pop();
                        continue;
                    }
                    format!("{} ends at {end}, the next begins at {base}", name(before))
                }
                Err(LogError::Corrupt { position, reason, .. }) => {
                    format!("{} at byte {position}: {reason}", name(before))
                }
                Err(error) => return Err(error),
            };
            self.recovery.damage = Some(damage);
            break;
        }
        Ok(())
    }
}

fn name(slot: &Slot) -> String {
    slot.segment.path.display().to_string()
}

/// Reads a segment from `scan` up to the first bad batch. Notes epochs and index entries.
fn scan(
    opening: &mut Opening<'_>,
    slot: &Slot,
    seen: &mut Epochs,
    mut scan: Scan,
    has_wrong_epoch: &dyn Fn(&BatchHeader, u64) -> Result<bool, LogError>,
) -> Result<Scan, LogError> {
    let segment = &slot.segment;
    let mut index = segment.index.lock();
    let mut walker = segment.walk(scan.good_bytes, slot.size, SCAN_CHUNK_BYTES);
    loop {
        let WalkedBatch { header, position, bytes } = match walker.next_batch() {
            Ok(Some(batch)) => batch,
            Ok(None) => break,
            Err(LogError::Corrupt { reason, .. }) => {
                scan.bad = Some(reason);
                break;
            }
            Err(error) => return Err(error),
        };
        scan.bad = check(opening.start, &scan, bytes);
        if scan.bad.is_none()
            && scan.epoch != Some(header.leader_epoch)
            && has_wrong_epoch(&header, position)?
        {
            scan.bad = Some(format!("leader epoch {} is too high", header.leader_epoch));
        }
        if scan.bad.is_some() {
            break;
        }
        opening.note_epoch(seen, &header);
        opening.note_producer(segment, &header, bytes);
        // Epochs below the log start are forgotten, and need not be in order.
        if header.last_offset() >= opening.start {
            scan.epoch = Some(header.leader_epoch);
        }
        index.note(segment.base, &header, position, opening.config.index_interval_bytes);
        scan.next = header.next_offset();
        scan.good_bytes = walker.position();
    }
    drop(index);
    Ok(scan)
}

/// What is wrong with the next batch of the scan, if anything.
fn check(start: Offset, scan: &Scan, bytes: &[u8]) -> Option<String> {
    let header = match check_batch(bytes) {
        Ok(header) => header,
        Err(error) => return Some(error.to_string()),
    };
    // Below the log start batches may be missing: the log was truncated within a batch that
    // also holds the log start, and continued at the log start.
    let skips_deleted = (scan.next..=start).contains(&header.base_offset);
    if header.base_offset != scan.next && !skips_deleted {
        return Some(format!("offset {} where {} follows", header.base_offset, scan.next));
    }
    (scan.epoch > Some(header.leader_epoch))
        .then(|| format!("leader epoch {} goes back", header.leader_epoch))
}

/// Cuts the last segment after its last valid batch.
fn cut(
    recovery: &mut Recovery,
    slot: &mut Slot,
    good_bytes: u64,
    end: Offset,
    reason: String,
) -> Result<(), LogError> {
    recovery.cut_at = Some(end);
    recovery.cut_bytes = slot.size - good_bytes;
    recovery.reason = Some(reason);
    let Slot { segment, size } = slot;
    segment
        .file
        .set_len(good_bytes)
        .map_err(|error| LogError::io("truncate", &segment.path, error))?;
    *size = good_bytes;
    Ok(())
}
