//! The log of one partition.
//!
//! Locks, always taken in this order:
//! - `cleaning`: one compaction at a time;
//! - `writer`: one change of the log at a time (append, truncate, …);
//! - `gate`: one fdatasync at a time, and no truncation meanwhile. Linux reports a failed
//!   write-back once per open file, so of two concurrent syncs one could succeed for bytes
//!   that the other saw lost;
//! - `shape`: one replacement or removal of finished segments at a time;
//! - `points`: one recovery point is written at a time, and none while the log is cut;
//! - a segment's `rebuilding_aborted`, then its `aborted`, which makes a marker and the transaction
//!   that it aborts visible together;
//! - a segment's `rebuilding_index`, then its `index`;
//! - the two locks of a `SegmentFile`;
//! - `state`: what readers see. Held for moments, never during I/O.
//!
//! When the disk fails (EIO) or is full:
//! - **Append, new epoch:** EIO takes the log offline. On a full disk nothing has changed
//!   (`DiskFull`), and the same can be tried again. No part of a refused append is ever
//!   visible.
//! - **Write-back** of cached appends: offline. The journal keeps them.
//! - **Sync**, alone or within a change: offline. It is not retried, and what was not synced
//!   may be lost.
//! - **Roll, truncate, reset, deletion from the start, retention:** EIO takes the log offline,
//!   and the next start completes the change or finds the log as it was. After `DiskFull` the
//!   next call does what is left; the log is offline if files could be neither changed nor
//!   left.
//! - **Compaction:** a failed read or a full disk leaves the log as it was. A failed write or
//!   sync takes it offline, even one of the new file.
//! - **Indexes, snapshots:** rebuilt.
//! - **Read:** only that read fails. **Open:** fails with the file's name; nothing is cut.
//!
//! A violated invariant also takes the log offline (`invariants`).
//!
//! An offline log refuses changes with the first error. Reads go on, nothing that was synced
//! is lost, and the log opens again. `tests/every_fault.rs` fails each disk call of each
//! change once, in every way, then cuts the power.

mod aborted;
mod append;
mod compact;
pub(crate) mod epochs;
mod evidence;
mod held;
pub(crate) mod holes;
mod index;
mod invariants;
pub(crate) mod journal;
pub(crate) mod keys;
mod open;
mod open_producers;
mod opening;
mod outdated;
mod producer_repair;
mod producer_state;
mod read;
mod recovery;
mod recovery_point;
mod retention;
mod rewind;
mod roll;
mod salvage;
mod scrub;
mod scrub_derived;
pub(crate) mod segment;
pub(crate) mod segment_file;
mod segment_index;
pub(crate) mod snapshots;
mod sync;
mod tiering;
mod times;
mod torn;
mod truncate;
pub(crate) mod walk;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;

pub use crate::config::MAX_OFFSET;
pub use append::{AppendMode, MAX_APPEND_BYTES, detach};
pub(crate) use compact::{CLEANER_FILE, HORIZON_FILE, SIZES_FILE, SwapName};
pub use compact::{Cleaner, Compacted, CompactionEnd, DEFAULT_KEY_MAP_BYTES, Dirtiness, Repair};
pub(crate) use evidence::{PRODUCERS_LOST_FILE, SUSPECT_FILE, TAIL_LOST_FILE};
pub use held::Held;
pub use holes::Salvaged;
pub(crate) use index::{
    INDEX_CHECKSUMS, IndexFiles, TXN_CHECKSUMS, covered_size, verify_checksums,
};
pub use opening::{Expected, Recovery};
pub use producer_state::Placement;
pub use recovery_point::write_recovery_points;
pub(crate) use recovery_point::{RECOVERY_POINT_FILE, RecoveryPoint};
pub use retention::Retained;
pub use scrub::{Damage, Scrubbed};

use crate::checkpoint::{write_atomically, write_plain_atomically};
use crate::producers::Producers;
use crate::shared::Tail;
use crate::vfs::Vfs;
use crate::{LogConfig, LogError, Shared};
use epochs::Epochs;
use journal::{Membership, UnsyncedTail};
use ottla_proto::{LeaderEpoch, Offset};
use parking_lot::{Mutex, RwLock};
use recovery_point::Points;
use segment::Segment;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

/// Largest segment, in bytes: positions in it have 31 bits, as in Kafka.
pub(crate) const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
pub(crate) const START_FILE: &str = "log-start-offset-checkpoint";

/// How the log was last closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Everything was synced, and nothing was written since: nothing is scanned.
    Clean,
    /// Unknown: the end of the log is checked, and cut where it is bad.
    Recover,
}

/// The offsets of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Log start offset: the first record that can be read.
    pub start: Offset,
    /// Log end offset: that of the next record.
    pub end: Offset,
    /// Everything below this offset is durable.
    pub synced: Offset,
}

/// The result of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record: the log end offset before the append.
    pub first_offset: Offset,
    /// The log end offset after the append.
    pub end_offset: Offset,
    /// Where each batch was placed, in order.
    pub placed: Vec<Placement>,
    /// The time that the records got, in milliseconds since the Unix epoch, where the leader
    /// gives them theirs (`message.timestamp.type=LogAppendTime`).
    pub append_time: Option<i64>,
}

/// The end of a leader epoch in this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch known here that is not above the requested one.
    pub epoch: LeaderEpoch,
    /// Start of the next known epoch, or the log end offset.
    pub end_offset: Offset,
}

/// The log of one partition. All methods take `&self` and may block on the disk. Share it
/// between threads by `Arc`.
pub struct Log {
    shared: Arc<Shared>,
    dir: PathBuf,
    config: RwLock<LogConfig>,
    cleaning: Mutex<compact::Thinned>,
    writer: Mutex<Writer>,
    gate: Mutex<()>,
    shape: Mutex<()>,
    points: Mutex<Points>,
    state: RwLock<State>,
    /// The newest records, in memory.
    tail: Tail,
    journal: Option<Membership>,
    /// Unrepaired damage, by the base offset of its segment.
    damage: Mutex<BTreeMap<Offset, Damage>>,
    /// Whether the directory has the marker of `evidence`.
    is_suspect: AtomicBool,
    has_lost_tail: AtomicBool,
    has_lost_producers: AtomicBool,
    /// Whether the log belongs to a partition, whose node repairs it.
    is_replica: bool,
    keys: keys::Keys,
}

/// State that only a change of the log needs.
struct Writer {
    /// The checkpoint of epochs may be wrong: it must be written before the next change.
    epochs_stale: bool,
    /// The last epoch has no records yet and is not in the checkpoint, which must be written
    /// before its first record.
    epoch_begun: bool,
    /// A replay of the journal may overwrite the checkpoint of epochs.
    has_journaled_epochs: bool,
    /// The name of the log's directory is durable. Not so for a log that never held anything:
    /// if the directory is lost, the next start makes the same log.
    anchored: bool,
}

/// The state that readers see.
struct State {
    /// In order of offset, never empty. The last is the active segment.
    slots: Arc<Vec<Slot>>,
    start: Offset,
    end: Offset,
    synced: Offset,
    epochs: Epochs,
    producers: Producers,
    /// The newest snapshot of the producers' state.
    snapshot: Option<Offset>,
    /// Incremented by truncations and resets: bytes that were read without the lock are valid
    /// only if it has not changed.
    generation: u64,
    unsynced: Unsynced,
    /// Some bytes of the active segment may be durable only in the journal.
    depends_on_journal: bool,
    /// Journaled bytes whose writeback has not started.
    dirty_bytes: u64,
    /// Since the log was opened.
    appended_bytes: u64,
    /// Everything below this offset is compacted.
    clean_to: Offset,
    /// `None` until it has been stored.
    purge_horizon: Option<Offset>,
    /// Compaction has met corrupt data.
    uncleanable: bool,
    /// The first failed write, sync or invariant. A check can set it under the read lock.
    offline: OnceLock<String>,
}

/// Appended data that is not synced yet.
#[derive(Default)]
struct Unsynced {
    appends: u64,
    bytes: u64,
    /// Append time of the oldest part, ms; `None` if it was not given.
    since_ms: Option<i64>,
    /// The data itself, if the journal can take it.
    tail: Option<UnsyncedTail>,
}

#[derive(Clone)]
struct Slot {
    segment: Arc<Segment>,
    /// Bytes that may be read.
    size: u64,
}

impl State {
    /// Index of the slot that holds `offset`, or would hold it.
    fn slot_of(&self, offset: Offset) -> usize {
        self.slots.partition_point(|slot| slot.segment.base <= offset).saturating_sub(1)
    }

    /// The same segment with its present size, unless it was removed or replaced.
    fn current(&self, slot: &Slot) -> Option<Slot> {
        let current = &self.slots[self.slot_of(slot.segment.base)];
        Arc::ptr_eq(&current.segment, &slot.segment).then(|| current.clone())
    }

    /// Readers share the list, which may be long. It is copied only if it changes meanwhile.
    fn slots_mut(&mut self) -> &mut Vec<Slot> {
        Arc::make_mut(&mut self.slots)
    }

    fn active(&self) -> &Slot {
        self.slots.last().expect("a log has at least one segment")
    }
}

impl Log {
    /// Log start, log end and synced offset, at one moment.
    #[must_use]
    pub fn bounds(&self) -> Bounds {
        let state = self.state.read();
        Bounds { start: state.start, end: state.end, synced: state.synced }
    }

    /// The largest known epoch: of the last record, or begun since.
    #[must_use]
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.state.read().epochs.last()
    }

    /// Where `epoch` starts in this log, if it is known.
    #[must_use]
    pub fn epoch_start(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.state.read().epochs.start_of(epoch)
    }

    /// Where `epoch`, or the largest known epoch below it, ends. `None` if every known epoch
    /// is above it. (KIP-101, KIP-279)
    #[must_use]
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        let state = self.state.read();
        let (epoch, end) = state.epochs.end_of(epoch)?;
        Some(EpochEnd { epoch, end_offset: end.unwrap_or(state.end) })
    }

    /// The newest `count` epochs that have records, with their start offsets, and the log end offset.
    #[must_use]
    pub fn recent_epochs(&self, count: usize) -> (Vec<(LeaderEpoch, Offset)>, Offset) {
        let state = self.state.read();
        let mut epochs: Vec<_> = state.epochs.iter().filter(|(_, at)| *at < state.end).collect();
        (epochs.split_off(epochs.len().saturating_sub(count)), state.end)
    }

    /// Why the log refuses changes, if it does.
    #[must_use]
    pub fn offline_reason(&self) -> Option<String> {
        self.state.read().offline.get().cloned()
    }

    /// Bytes in the log's segments.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.state.read().slots.iter().map(|slot| slot.size).sum()
    }

    /// The number of segments.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.state.read().slots.len()
    }

    /// Bytes that were appended since the log was opened.
    #[must_use]
    pub fn appended_bytes(&self) -> u64 {
        self.state.read().appended_bytes
    }

    /// The current configuration.
    #[must_use]
    pub fn config(&self) -> LogConfig {
        *self.config.read()
    }

    /// Changes the configuration from the next append or maintenance on.
    pub fn configure(&self, config: LogConfig) {
        *self.config.write() = config;
    }

    /// The log's directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn active_segment(&self) -> Arc<Segment> {
        Arc::clone(&self.state.read().active().segment)
    }

    fn vfs(&self) -> &dyn Vfs {
        self.shared.vfs()
    }

    /// Takes the log offline for a failed write or sync, and returns the error. A full disk is
    /// reported as `Io` here, since the change could not be undone.
    fn offline(&self, error: LogError) -> LogError {
        let error = match error {
            LogError::DiskFull { path } => {
                let source = std::io::ErrorKind::StorageFull.into();
                LogError::Io { operation: "change", path, source }
            }
            error => error,
        };
        if self.state.write().offline.set(error.to_string()).is_ok() {
            tracing::error!(dir = %self.dir.display(), %error, "taking the log offline");
        }
        error
    }

    /// Takes the log offline for any error but a full disk, which leaves the log as it was.
    fn offline_unless_full(&self, error: LogError) -> LogError {
        if matches!(error, LogError::DiskFull { .. }) { error } else { self.offline(error) }
    }

    /// Durably writes the checkpoint of epochs. Every log writes this file first, so this is
    /// also what makes its directory durable. A caller that holds `gate` has left the journal.
    fn write_epochs(&self, writer: &mut Writer, epochs: &Epochs) -> Result<(), LogError> {
        if writer.has_journaled_epochs {
            self.leave_journal(writer)?;
        }
        self.anchor(writer)?;
        let path = self.dir.join(EPOCHS_FILE);
        writer.epochs_stale = true;
        write_plain_atomically(self.vfs(), &path, &epochs.encode_for(&self.config()))
            .map_err(|error| self.offline_unless_full(LogError::io("write", &path, error)))?;
        (writer.epochs_stale, writer.epoch_begun) = (false, false);
        Ok(())
    }

    /// Makes the name of the log's directory durable. The names in it are synced by the code
    /// that writes the files.
    fn anchor(&self, writer: &mut Writer) -> Result<(), LogError> {
        if !writer.anchored {
            let parent = open::parent_of(&self.dir);
            self.vfs()
                .sync_dir(parent)
                .map_err(|error| self.offline_unless_full(LogError::io("sync", parent, error)))?;
            writer.anchored = true;
        }
        Ok(())
    }

    /// Durably writes the log start offset.
    fn write_start(&self, start: Offset) -> Result<(), LogError> {
        let path = self.dir.join(START_FILE);
        write_atomically(self.vfs(), &path, start.to_string().as_bytes())
            .map_err(|error| self.offline_unless_full(LogError::io("write", &path, error)))
    }

    fn sync_dir(&self) -> Result<(), LogError> {
        self.vfs()
            .sync_dir(&self.dir)
            .map_err(|error| self.offline(LogError::io("sync", &self.dir, error)))
    }
}

impl Log {
    /// Makes everything durable, and writes what the next start would otherwise have to read
    /// headers for. Afterwards the log can be read but not changed. Dropping an open log does
    /// the same without the sync, and reports no errors. So a clean stop must close its logs
    /// first.
    ///
    /// # Errors
    /// As [`sync`](Self::sync): the next start must not be [`OpenMode::Clean`]. If other data
    /// cannot be written the next start takes longer, which is no error.
    pub fn close(&self) -> Result<(), LogError> {
        let writer = self.writer.lock();
        // An offline log also writes its cache, because it may be set aside next.
        // The syncs below report a failed write.
        let _ = self.active_segment().file.release_space(false);
        self.sync()?;
        self.sync_dependents()?;
        // Waits for a deletion of segments, and for a recovery point that is being written.
        let _shape = self.shape.lock();
        self.points.lock().cancel();
        self.sync_index();
        self.write_out(&writer);
        self.state.write().offline.get_or_init(|| "it is closed".to_owned());
        Ok(())
    }

    /// To be called before the log is deleted from the disk: it takes no more changes, writes
    /// nothing when it is dropped, and is never restored from the journal.
    pub fn discard(&self) {
        self.state.write().offline.get_or_init(|| "it is being deleted".to_owned());
        self.points.lock().cancel();
        let slots = self.state.read().slots.clone();
        slots.iter().for_each(|slot| slot.segment.retire());
        if let Some(member) = &self.journal {
            // After a failure the journal opens no more logs, so none can inherit the records.
            let _ = member.journal.forget(&member.name);
        }
    }

    /// Writes derived data that is only in memory, which the next start would have to read
    /// headers for. A log that never held anything writes nothing, since the next start must
    /// not take its directory for durable.
    fn write_out(&self, writer: &Writer) {
        if !writer.anchored {
            return;
        }
        let (active, epochs) = {
            let state = self.state.read();
            (state.active().clone(), writer.epochs_stale.then(|| state.epochs.clone()))
        };
        let path = self.dir.join(EPOCHS_FILE);
        if let Some(epochs) = epochs
            && let Err(error) =
                write_plain_atomically(self.vfs(), &path, &epochs.encode_for(&self.config()))
        {
            tracing::warn!(path = %path.display(), %error, "failed to write the leader epochs");
        }
        let segment = &active.segment;
        segment.report_index_write(segment.index.lock().flush(segment.index_files(self.vfs())));
        self.store_checksums(segment);
        segment.report_index_write(self.write_aborted(&active));
        self.close_producers(segment);
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if self.state.get_mut().check_online().is_ok() && self.write_back().is_ok() {
            self.write_out(&self.writer.lock());
        }
    }
}
