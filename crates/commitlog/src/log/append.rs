//! Appends, as leader and as follower.

use super::compact;
use super::index::Index;
use super::keys::KeyAdmission;
use super::producer_state::{Admission, Placement};
use super::snapshots::step_of;
use super::{Appended, Log, MAX_OFFSET, Slot, Unsynced, Writer};
use crate::format::{BatchHeader, FormatError, TimestampType, ValidBatch, check_batch};
use crate::producers::Step;
use crate::shared::Run;
use crate::vfs::VfsFile as _;
use crate::{LogConfig, LogError};
use bytes::{Bytes, BytesMut};
use ottla_proto::{LeaderEpoch, MAX_BATCH_BYTES, Offset};
use parking_lot::MutexGuard;

/// Most bytes in one append. An append goes into one segment, whose positions have 31 bits,
/// and a failed one must be small enough to cut away at once.
pub const MAX_APPEND_BYTES: usize = 256 * 1024 * 1024;

/// Smaller batches are joined before they are written: copying them is cheaper than a buffer
/// for each in the write and in memory.
const GATHER_BELOW_BYTES: usize = 4 * 1024;

/// A larger batch is most of its message, and is kept without a copy.
const DETACH_BELOW_BYTES: usize = 64 * 1024;

/// Memory that received bytes keep allocated, as a multiple of their length: they are part of
/// a message whose buffer may be larger.
const RECEIVED_COST_FACTOR: usize = 2;

/// Where an append puts its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendMode {
    /// In the segment's file, where they survive the end of the process.
    WriteThrough,
    /// In the write cache, without I/O or waiting. Only for a journaled log.
    Cached,
}

impl Unsynced {
    fn add(&mut self, bytes: usize, now_ms: Option<i64>) {
        self.appends += 1;
        self.bytes += bytes as u64;
        self.since_ms = self.since_ms.or(now_ms);
    }
}

impl Log {
    /// Appends `batches` in order: assigns offsets from the log end on, stamps `epoch`, and
    /// writes all of them or none. They can be read at once, and are durable after
    /// [`Log::sync`]. A new epoch is recorded first, as by [`Log::start_epoch`]. `now_ms` is
    /// milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// `Invalid` for no batches or too many bytes, `EpochWentBack`, `DiskFull` (nothing was
    /// appended), `Io` (the log is offline now), `Offline`.
    pub fn append_as_leader(
        &self,
        mut batches: Vec<ValidBatch>,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        let appended =
            self.try_append_as_leader(&mut batches, epoch, now_ms, AppendMode::WriteThrough)?;
        appended.ok_or_else(|| self.state.read().violation("only the cache declines an append"))
    }

    /// The same in a given mode. Returns `None` and leaves `batches` if the cache cannot take them.
    ///
    /// # Errors
    /// As [`Log::append_as_leader`].
    pub fn try_append_as_leader(
        &self,
        batches: &mut Vec<ValidBatch>,
        epoch: LeaderEpoch,
        now_ms: i64,
        mode: AppendMode,
    ) -> Result<Option<Appended>, LogError> {
        check_epoch(epoch)?;
        if now_ms < 0 {
            return Err(FormatError::Field { field: "append time", value: now_ms }.into());
        }
        let config = self.config();
        let at_append = config.timestamp_type == TimestampType::LogAppendTime && !config.mirrored;
        let append_time = at_append.then_some(now_ms);
        let Some(mut writer) = self.writer_for(mode) else { return Ok(None) };
        let mut headers = Vec::with_capacity(batches.len());
        let mut keys = KeyAdmission::new(&self.keys.recent, config.key_index, epoch);
        let (placed, steps, end) = {
            let state = self.state.read();
            state.check_online()?;
            if let Some(last) = state.epochs.last().filter(|last| epoch < *last) {
                return Err(LogError::EpochWentBack { last, got: epoch });
            }
            let mut admission =
                Admission::new(&state, config.renamed_at, self.has_lost_producers());
            let mut placed = Vec::with_capacity(batches.len());
            let mut next = state.end;
            for batch in batches.iter_mut() {
                check_offset(next)?;
                if let Some(place) = admission.check_origin(batch, next, &config) {
                    placed.push(place);
                    continue;
                }
                match append_time.filter(|_| !batch.is_mirrored()) {
                    Some(append_time) => batch.set_append_time(append_time),
                    None => batch.set_arrival_time(now_ms),
                }
                batch.stamp(next, epoch);
                let place = admission.admit(batch, keys.check(batch, state.end))?;
                if matches!(place, Placement::At(_)) {
                    keys.accept(batch);
                    headers.push(*batch.header());
                    next = batch.header().next_offset();
                }
                placed.push(place);
            }
            (placed, admission.steps, state.end)
        };
        let runs = || {
            let mut places = placed.iter();
            batches.retain(|_| matches!(places.next(), Some(Placement::At(_))));
            gather(std::mem::take(batches))
        };
        let is_done = (headers.is_empty() && !placed.is_empty())
            || self.append_run(&mut writer, runs, &headers, &steps, Some(now_ms), mode)?;
        let end_offset = headers.last().map_or(end, BatchHeader::next_offset);
        if is_done {
            keys.commit(&self.shared, end..end_offset);
            self.note_early_batches(&placed);
        }
        Ok(is_done.then_some(Appended { first_offset: end, end_offset, placed, append_time }))
    }

    /// Appends whole batches unchanged, with the offsets and epochs that a leader stamped. The
    /// first must start at the log end offset, or be a placeholder that reaches beyond it;
    /// then only that part is appended. Checks their CRCs, but not their records, which the
    /// leader checked. New epochs are recorded first. `batches` stays in memory: see [`detach`].
    ///
    /// # Errors
    /// As [`Log::append_as_leader`], and `NotContiguous`.
    pub fn append_as_follower(&self, batches: Bytes) -> Result<Appended, LogError> {
        let appended = self.try_append_as_follower(&batches, AppendMode::WriteThrough)?;
        appended.ok_or_else(|| self.state.read().violation("only the cache declines an append"))
    }

    /// The same in a given mode. Returns `None` if the cache cannot take the batches.
    ///
    /// # Errors
    /// As [`Log::append_as_follower`].
    pub fn try_append_as_follower(
        &self,
        batches: &Bytes,
        mode: AppendMode,
    ) -> Result<Option<Appended>, LogError> {
        let (mut headers, mut steps) = (Vec::new(), Vec::new());
        let mut position = 0;
        while position < batches.len() {
            let header = check_batch(&batches[position..])?;
            check_epoch(header.leader_epoch)?;
            check_offset(header.base_offset)?;
            let range = position..position + header.total_len();
            position = range.end;
            steps.extend(step_of(&header, || batches.slice(range))?);
            headers.push(header);
        }
        let mut run = match (headers.first(), headers.last()) {
            (Some(first), Some(last)) => {
                let (base, next) = (first.base_offset, last.next_offset());
                received(batches.clone(), base, next)
            }
            _ => return Err(FormatError::NoRecords.into()),
        };
        let Some(mut writer) = self.writer_for(mode) else { return Ok(None) };
        let end = self.state.read().end;
        if let Some(rest) = compact::rest_of_placeholder(&run.bytes, &mut headers, end) {
            run = received(rest, end, run.next);
        }
        let is_done = self.append_run(&mut writer, || vec![run], &headers, &steps, None, mode)?;
        let placed: Vec<_> = headers.iter().map(|h| Placement::At(h.base_offset)).collect();
        let (first, last) = (headers[0].base_offset, headers[headers.len() - 1].next_offset());
        Ok(is_done.then_some(Appended {
            first_offset: first,
            end_offset: last,
            placed,
            append_time: None,
        }))
    }

    fn writer_for(&self, mode: AppendMode) -> Option<MutexGuard<'_, Writer>> {
        match mode {
            AppendMode::WriteThrough => Some(self.writer.lock()),
            AppendMode::Cached => {
                self.writer.try_lock().filter(|it| !it.epochs_stale && !it.epoch_begun)
            }
        }
    }

    /// Whether appending `bytes` in `epoch` is expected to need neither a new segment nor a new
    /// checkpoint of epochs, which are synced. Does not block.
    #[must_use]
    pub fn appends_without_sync(&self, bytes: usize, epoch: LeaderEpoch) -> bool {
        let Some(writer) = self.writer.try_lock() else { return false };
        let (limit, state) = (self.config().segment_bytes, self.state.read());
        !(writer.epochs_stale || writer.epoch_begun)
            && state.epochs.last() == Some(epoch)
            && state.active().size + bytes as u64 <= limit
    }

    /// Notes that `epoch` starts at the log end offset. A new leader calls this before its
    /// first append, which makes the note durable before a record of the epoch can be read. An
    /// epoch without records is never durable, and need not be: no replica has anything of it.
    /// Does nothing if `epoch` is the last epoch already.
    ///
    /// # Errors
    /// `EpochWentBack`, `Offline`; `Invalid` for an epoch above 2^31 - 1.
    pub fn start_epoch(&self, epoch: LeaderEpoch) -> Result<(), LogError> {
        check_epoch(epoch)?;
        let mut writer = self.writer.lock();
        let mut state = self.state.write();
        state.check_online()?;
        match state.epochs.last() {
            Some(last) if epoch < last => Err(LogError::EpochWentBack { last, got: epoch }),
            Some(last) if epoch == last => Ok(()),
            _ => {
                let (end, known) = (state.end, state.epochs.len());
                state.epochs.assign(epoch, end);
                // The checkpoint may hold an earlier epoch without records.
                writer.epochs_stale |= state.epochs.len() <= known;
                writer.epoch_begun = true;
                Ok(())
            }
        }
    }

    /// Writes stamped batches that continue the log. `headers` describe the batches in `runs`,
    /// `steps` the producers' part of them. Returns false if the cache cannot take them.
    fn append_run(
        &self,
        writer: &mut Writer,
        runs: impl FnOnce() -> Vec<Run>,
        headers: &[BatchHeader],
        steps: &[Step],
        now_ms: Option<i64>,
        mode: AppendMode,
    ) -> Result<bool, LogError> {
        let (Some(first), Some(last)) = (headers.first(), headers.last()) else {
            return Err(FormatError::NoRecords.into());
        };
        let size = headers.iter().map(BatchHeader::total_len).sum::<usize>();
        check_sizes(size, headers)?;
        let (expected, last_epoch) = {
            let state = self.state.read();
            state.check_online()?;
            (state.end, state.epochs.last())
        };
        check_order(expected, last_epoch, headers)?;
        let config = self.config();
        let is_journaled = config.journaled && self.journal.is_some();
        // A new epoch and an abort marker each write another file.
        let may_cache = is_journaled
            && last_epoch == Some(last.leader_epoch)
            && !steps.iter().any(Step::is_marker);
        let stored = match mode {
            AppendMode::WriteThrough => {
                Some(self.write_through(writer, &config, runs(), (size, headers), steps)?)
            }
            AppendMode::Cached if may_cache => self.cache(&config, runs, (size, headers)),
            AppendMode::Cached => None,
        };
        let Some((slot, runs)) = stored else { return Ok(false) };
        let chunks = is_journaled.then(|| runs.iter().map(|run| run.bytes.clone()).collect());
        {
            let state = self.state.read();
            let is_unchanged = state.end == first.base_offset && state.active().size == slot.size;
            state.ensure(is_unchanged, "only the writer moves the log end")?;
        }
        // Memory first: a reader that sees the new end finds the data there.
        self.tail.push(runs);
        let mut checked = Ok(());
        let noted = self.note_producers(&slot.segment, steps, |state| {
            state.keep_for_journal(chunks, size as u64, last.next_offset());
            if let Some(active) = state.slots_mut().last_mut() {
                active.size += size as u64;
            }
            state.end = last.next_offset();
            state.unsynced.add(size, now_ms);
            state.appended_bytes += size as u64;
            checked = state.check_invariants();
        });
        self.count(first.base_offset, last.next_offset(), size);
        noted.and(checked).map(|()| true)
    }

    fn write_through(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        runs: Vec<Run>,
        (size, headers): (usize, &[BatchHeader]),
        steps: &[Step],
    ) -> Result<(Slot, Vec<Run>), LogError> {
        let epochs = headers.iter().map(|header| (header.leader_epoch, header.base_offset));
        self.record_epochs(writer, epochs)?;
        let slot = self
            .roll_if_full(config, size, headers)
            .and_then(|slot| self.make_room_for(&slot, steps).map(|()| slot))
            .inspect_err(|_| self.forget_epochs_beyond_end(writer))?;
        {
            let (state, epoch) = (self.state.read(), headers.last().map(|it| it.leader_epoch));
            state
                .ensure(state.epochs.last() == epoch, "an epoch is recorded before its records")?;
        }
        let buffers: Vec<&[u8]> = runs.iter().map(|run| &run.bytes[..]).collect();
        if let Err(error) = slot.segment.file.write_all_at(slot.size, &buffers) {
            self.forget_epochs_beyond_end(writer);
            return Err(self.undo_write(&slot, error));
        }
        slot.segment.file.reserve_if_needed(slot.size + size as u64, config.segment_bytes);
        note_in_index(&mut slot.segment.index.lock(), &slot, headers, config.index_interval_bytes);
        slot.segment.flush_index_if_due(self.vfs());
        Ok((slot, runs))
    }

    /// The caller holds `writer`.
    fn cache(
        &self,
        config: &LogConfig,
        runs: impl FnOnce() -> Vec<Run>,
        (size, headers): (usize, &[BatchHeader]),
    ) -> Option<(Slot, Vec<Run>)> {
        let (slot, budget) = (self.state.read().active().clone(), self.shared.write_cache()?);
        // Others hold this lock during I/O.
        let mut index = slot.segment.index.try_lock()?;
        if !slot.segment.file.has_space(slot.size + size as u64)
            || slot.is_full(config, (index.len(), Some(index.first_timestamp?)), size, headers)
        {
            return None;
        }
        let runs = runs();
        slot.segment.file.cache(slot.size, &runs, budget);
        note_in_index(&mut index, &slot, headers, config.index_interval_bytes);
        drop(index);
        Some((slot, runs))
    }

    fn count(&self, first: Offset, next: Offset, size: usize) {
        let figures = self.shared.figures();
        figures.appends.add(1);
        figures.appended_records.add(next - first);
        figures.appended_bytes.add(size as u64);
    }

    /// Durably records new epochs before their first records are written.
    fn record_epochs(
        &self,
        writer: &mut Writer,
        epochs: impl Iterator<Item = (LeaderEpoch, Offset)>,
    ) -> Result<(), LogError> {
        let changed = {
            let state = self.state.read();
            state.check_online()?;
            let owed = writer.epochs_stale || writer.epoch_begun;
            let mut changed = owed.then(|| state.epochs.clone());
            for (epoch, start) in epochs {
                let known = changed.as_ref().unwrap_or(&state.epochs).last();
                match known {
                    Some(last) if epoch < last => {
                        return Err(LogError::EpochWentBack { last, got: epoch });
                    }
                    Some(last) if epoch == last => {}
                    _ => {
                        changed.get_or_insert_with(|| state.epochs.clone()).assign(epoch, start);
                    }
                }
            }
            changed
        };
        if let Some(mut epochs) = changed {
            self.journal_epochs(writer, &epochs)?;
            let mut state = self.state.write();
            epochs.raise_start(state.start);
            state.epochs = epochs;
        }
        Ok(())
    }

    /// After a failed append: forgets epochs that were recorded for it. The file keeps them
    /// until its next write.
    fn forget_epochs_beyond_end(&self, writer: &mut Writer) {
        let mut state = self.state.write();
        let end = state.end;
        if state.epochs.truncate_beyond(end) {
            writer.epochs_stale = true;
        }
    }

    /// Cuts away what a failed write may have left. If that works, a full disk has no other
    /// consequence. The cut is durable, since whole batches may have been written, which must
    /// not reappear after "nothing was appended".
    fn undo_write(&self, slot: &Slot, error: std::io::Error) -> LogError {
        let error = LogError::io("write", &slot.segment.path, error);
        let _gate = self.gate.lock();
        if slot.segment.file.set_len(slot.size).is_err() {
            return self.offline(error);
        }
        if let Err(error) = self.sync_file(&slot.segment) {
            return error;
        }
        let mut state = self.state.write();
        if state.check_online().is_ok() {
            state.synced = state.end;
            state.unsynced = Unsynced::default();
        }
        drop(state);
        self.offline_unless_full(error)
    }
}

fn note_in_index(index: &mut Index, slot: &Slot, headers: &[BatchHeader], interval: u32) {
    let mut position = slot.size;
    for header in headers {
        index.note(slot.segment.base, header, position, interval);
        position += header.total_len() as u64;
    }
}

/// Copies small batches out of the message that they arrived in, so that the log does not keep all
/// of it in memory.
///
/// Call this on the receiving thread. Copies made during the append would be spread over the
/// allocator heaps of many blocking threads, which doubles a node's memory.
#[must_use]
pub fn detach(received: Bytes) -> Bytes {
    if received.len() < DETACH_BELOW_BYTES { Bytes::copy_from_slice(&received) } else { received }
}

/// Joins small batches, to be written and kept as one. Large ones stay as they are.
fn gather(batches: Vec<ValidBatch>) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::with_capacity(1);
    let mut rest = batches.into_iter();
    while let Some(first) = rest.next() {
        let (base, mut next) = (first.header().base_offset, first.header().next_offset());
        let small = |batch: &&ValidBatch| batch.len() < GATHER_BELOW_BYTES;
        // A single batch is copied only to release a larger buffer around it.
        let is_single = !rest.as_slice().first().is_some_and(|next| small(&next));
        if !small(&&first) || (is_single && first.fills_buffer()) {
            let bytes = first.into_bytes();
            let cost = bytes.capacity();
            runs.push(Run { bytes: bytes.freeze(), base, next, cost });
            continue;
        }
        let few = rest.as_slice().iter().take_while(small);
        let (count, size) = few.fold((0, first.len()), |(n, sum), b| (n + 1, sum + b.len()));
        let mut bytes = BytesMut::with_capacity(size);
        bytes.extend_from_slice(first.as_bytes());
        for batch in rest.by_ref().take(count) {
            bytes.extend_from_slice(batch.as_bytes());
            next = batch.header().next_offset();
        }
        runs.push(Run { bytes: bytes.freeze(), base, next, cost: size });
    }
    runs
}

/// Batches as received from a leader, with the offsets `base..next`.
fn received(bytes: Bytes, base: Offset, next: Offset) -> Run {
    let cost = RECEIVED_COST_FACTOR * bytes.len();
    Run { bytes, base, next, cost }
}

fn check_epoch(epoch: LeaderEpoch) -> Result<(), LogError> {
    if epoch.0 > i32::MAX as u32 {
        return Err(FormatError::Field { field: "leader epoch", value: epoch.0.into() }.into());
    }
    Ok(())
}

fn check_offset(offset: Offset) -> Result<(), LogError> {
    if offset > MAX_OFFSET {
        return Err(FormatError::Field { field: "base offset", value: offset as i64 }.into());
    }
    Ok(())
}

fn check_sizes(size: usize, headers: &[BatchHeader]) -> Result<(), LogError> {
    let largest = headers.iter().map(BatchHeader::total_len).max().unwrap_or(0);
    if largest > MAX_BATCH_BYTES {
        return Err(FormatError::TooLarge { size: largest, limit: MAX_BATCH_BYTES }.into());
    }
    if size > MAX_APPEND_BYTES {
        return Err(FormatError::TooLarge { size, limit: MAX_APPEND_BYTES }.into());
    }
    Ok(())
}

/// Checks that batches continue each other and the log, in offsets and in epochs.
fn check_order(
    mut expected: Offset,
    mut last_epoch: Option<LeaderEpoch>,
    headers: &[BatchHeader],
) -> Result<(), LogError> {
    for header in headers {
        if header.base_offset != expected {
            return Err(LogError::NotContiguous { expected, got: header.base_offset });
        }
        if let Some(last) = last_epoch.filter(|last| header.leader_epoch < *last) {
            return Err(LogError::EpochWentBack { last, got: header.leader_epoch });
        }
        expected = header.next_offset();
        last_epoch = Some(header.leader_epoch);
    }
    Ok(())
}
