//! The files of Raft's log: a log of the commitlog engine, and checkpoints for the vote and
//! the last purged id.
//!
//! Raft's view of its log is in memory and ahead of the files. An entry is readable as soon as
//! Raft appends it, and gone as soon as Raft purges it.
//!
//! Not its job: the order of writes. One thread makes them (`log_writer`).

use crate::quorum::storage::committed::CommittedHint;
use crate::quorum::storage::truncated_tail;
use crate::quorum::types::{self, Entry, LogId, Vote};
use ottla_commitlog::format::{self, BatchOptions, NewRecord, ValidBatch};
use ottla_commitlog::{Cleanup, Log, LogConfig, LogError, OpenMode, Shared, checkpoint};
use ottla_proto::LeaderEpoch;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::io;
use std::ops::{Range, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// Largest log entry including its batch, in bytes. Every release can read this, and it is enough
/// for about 70,000 partition changes.
pub(crate) const MAX_ENTRY_BYTES: usize = ottla_proto::STANDARD_BATCH_BYTES;

/// Bytes of recent entries kept in memory, so that applying them and sending them to followers
/// that keep up needs no disk reads.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

/// Segment size of the Raft log. Only whole segments are purged, so this bounds the disk space
/// used beyond the entries that are needed.
const SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// Bytes read from disk at a time.
const READ_BYTES: usize = 4 * 1024 * 1024;

const LOG_DIR: &str = "log";
const VOTE_FILE: &str = "vote";
const COMMITTED_FILE: &str = "committed";
const PURGED_FILE: &str = "purged";

/// Completes when the owner of some open files has closed them.
pub(crate) struct Stopped(pub(crate) watch::Receiver<()>);

impl Stopped {
    pub(crate) async fn wait(mut self) {
        // Nothing is ever sent: the wait ends when the channel closes.
        while self.0.changed().await.is_ok() {}
    }
}

/// Why a Raft log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogStoreError {
    /// The log engine could not open it.
    #[error("the Raft log: {0}")]
    Log(#[from] LogError),
    /// A file beside the log could not be read.
    #[error("the Raft log: {0}")]
    Io(#[from] io::Error),
    /// Something that Raft relies on is missing or unreadable.
    #[error("the Raft log in {dir} is damaged: {what}")]
    Damaged {
        /// Directory of the Raft log.
        dir: PathBuf,
        /// What is wrong with it.
        what: String,
    },
}

/// The open files and their in-memory state. Shared by readers and the writer thread.
pub(crate) struct LogFiles {
    log: Log,
    shared: Arc<Shared>,
    dir: PathBuf,
    committed: CommittedHint,
    state: Mutex<State>,
    /// Dropped last, after the log, which writes when it is closed.
    open: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Index of the first entry, if there is one.
    first: u64,
    /// The latest entries by index, without gaps, with their encoded size. Includes all that
    /// are not yet written to the files.
    cache: BTreeMap<u64, (Entry, usize)>,
    cached_bytes: usize,
}

/// An entry and its encoded batch.
pub(crate) struct Encoded {
    pub(crate) entry: Entry,
    pub(crate) batch: ValidBatch,
    pub(crate) epoch: LeaderEpoch,
}

impl Encoded {
    pub(crate) fn new(entry: Entry) -> io::Result<Self> {
        let epoch = u32::try_from(entry.log_id.leader_id.term).map(LeaderEpoch);
        let epoch = epoch.map_err(|_| io::Error::other("more than 2^32 Raft terms"))?;
        let value = types::encode(&entry)?.into();
        let record = NewRecord { key: None, value: Some(value), headers: vec![], timestamp_ms: 0 };
        let batch =
            format::encode_batch(&[record], &BatchOptions::default()).map_err(io::Error::other)?;
        let batch = ValidBatch::new(batch, MAX_ENTRY_BYTES).map_err(io::Error::other)?;
        Ok(Self { entry, batch, epoch })
    }
}

impl State {
    /// Adds an entry to the in-memory view.
    fn take(&mut self, entry: Entry, size: usize) {
        let index = entry.log_id.index;
        if self.last.is_none() {
            self.first = index;
        }
        self.last = Some(entry.log_id);
        self.cached_bytes += size;
        self.cache.insert(index, (entry, size));
    }

    /// Everything before `end` is in the files, so the cache may drop it.
    fn wrote(&mut self, end: u64) {
        while self.cached_bytes > CACHE_BYTES
            && let Some(oldest) = self.cache.first_entry()
            && *oldest.key() < end
        {
            let (_, size) = oldest.remove();
            self.cached_bytes -= size;
        }
    }

    fn forget(&mut self, range: impl RangeBounds<u64>) {
        let dropped: Vec<u64> = self.cache.range(range).map(|(&index, _)| index).collect();
        for index in dropped {
            if let Some((_, size)) = self.cache.remove(&index) {
                self.cached_bytes -= size;
            }
        }
    }

    /// The part of `range` that the log has.
    fn clamp(&self, range: Range<u64>) -> Range<u64> {
        let end = self.last.map_or(0, |last| last.index + 1);
        range.start.max(self.first)..range.end.min(end)
    }

    /// Cached entries from the start of `range`: at least one if any, and no more than
    /// `max_bytes` otherwise.
    fn cached(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for (entry, size) in range.map_while(|index| self.cache.get(&index)) {
            bytes += size;
            if !entries.is_empty() && bytes > max_bytes {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }
}

impl LogFiles {
    /// Opens the log in `dir`, creating it if absent.
    pub(crate) fn open(shared: &Arc<Shared>, dir: &Path) -> Result<Self, LogStoreError> {
        let cleanup = Cleanup { delete: false, compact: false };
        let config = LogConfig { segment_bytes: SEGMENT_BYTES, cleanup, ..LogConfig::default() };
        let (log, recovery) = Log::open(shared, &dir.join(LOG_DIR), config, OpenMode::Recover)?;
        tracing::debug!(?recovery, "opened the Raft log");
        let committed = CommittedHint::open(shared.vfs(), &dir.join(COMMITTED_FILE))?;
        if let Some(cut) = truncated_tail::judge(&recovery, committed.read()?.as_ref()) {
            cut.report(dir, &recovery);
        }
        let dir = dir.to_owned();
        let files = Self {
            log,
            shared: Arc::clone(shared),
            dir,
            committed,
            state: Mutex::default(),
            open: watch::Sender::new(()),
        };
        files.load()?;
        Ok(files)
    }

    /// Completes when the last user of the files has dropped them.
    pub(crate) fn stopped(&self) -> Stopped {
        Stopped(self.open.subscribe())
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.state.lock().vote
    }

    pub(crate) fn committed(&self) -> Option<LogId> {
        self.state.lock().committed
    }

    /// The last purged id, and the id of the last entry.
    pub(crate) fn ends(&self) -> (Option<LogId>, Option<LogId>) {
        let state = self.state.lock();
        (state.purged, state.last)
    }

    /// The first entries of `range` from memory: at least one, and no more than `max_bytes`
    /// otherwise. `None` if they must be read from disk.
    pub(crate) fn recent(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        let state = self.state.lock();
        let range = state.clamp(range);
        let entries = state.cached(range.clone(), max_bytes);
        (range.is_empty() || !entries.is_empty()).then_some(entries)
    }

    /// Like [`recent`](Self::recent), but reads from disk what is not in memory. Blocks.
    pub(crate) fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let Range { start: mut next, end } = self.state.lock().clamp(range);
        let mut entries = Vec::new();
        while next < end {
            let (recent, on_disk) = {
                let state = self.state.lock();
                let on_disk = state.cache.first_key_value().map_or(end, |(&index, _)| index);
                (state.cached(next..end, max_bytes), on_disk.min(end))
            };
            let more =
                if recent.is_empty() { self.read_disk(next..on_disk, max_bytes)? } else { recent };
            next += more.len() as u64;
            let over = more.is_empty() || max_bytes < usize::MAX;
            entries.extend(more);
            if over {
                break;
            }
        }
        Ok(entries)
    }

    /// Makes entries readable before they are written to the files.
    pub(crate) fn take(&self, entries: &[Encoded]) {
        let mut state = self.state.lock();
        for Encoded { entry, batch, .. } in entries {
            state.take(entry.clone(), batch.len());
        }
    }

    /// Hides entries up to `upto`. Returns whether the files must still be purged.
    pub(crate) fn let_go(&self, upto: LogId) -> bool {
        let mut state = self.state.lock();
        if state.purged.is_some_and(|purged| purged.index >= upto.index) {
            return false;
        }
        state.forget(..=upto.index);
        state.purged = Some(upto);
        state.first = state.first.max(upto.index + 1);
        if state.last.is_none_or(|last| last.index <= upto.index) {
            state.last = Some(upto);
        }
        true
    }

    /// Whether the log accounts for an applied id. `covered` is the end of the snapshot, which
    /// accounts for everything before it.
    pub(crate) fn justifies(&self, applied: &LogId, covered: Option<&LogId>) -> bool {
        if covered.is_some_and(|covered| covered.index >= applied.index) {
            return true;
        }
        let (purged, last) = self.ends();
        if let Some(purged) = purged.filter(|purged| purged.index >= applied.index) {
            return purged.index > applied.index || purged == *applied;
        }
        last.is_some_and(|last| last.index >= applied.index)
            && self
                .read_disk(applied.index..applied.index + 1, usize::MAX)
                .is_ok_and(|entries| entries.first().is_some_and(|entry| entry.log_id == *applied))
    }

    /// Reads a checkpoint beside the log; `None` if there is none. A damaged one is an error,
    /// because Raft must not silently forget its promises.
    fn read_checkpoint<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, LogStoreError> {
        let path = self.dir.join(name);
        let damaged = |what: String| LogStoreError::Damaged { dir: self.dir.clone(), what };
        let bytes = checkpoint::read(self.shared.vfs(), &path)
            .map_err(|error| damaged(format!("{name}: {error}")))?;
        let decode = |bytes: Vec<u8>| types::decode(&bytes);
        bytes.map(decode).transpose().map_err(|error| damaged(format!("{name}: {error}")))
    }

    fn write_checkpoint<T: serde::Serialize>(&self, name: &str, value: &T) -> io::Result<()> {
        let bytes = types::encode(value)?;
        checkpoint::write_atomically(self.shared.vfs(), &self.dir.join(name), &bytes)
    }

    fn load(&self) -> Result<(), LogStoreError> {
        let mut state = State {
            vote: self.read_checkpoint(VOTE_FILE)?,
            purged: self.read_checkpoint(PURGED_FILE)?,
            ..State::default()
        };
        if let Some(purged) = state.purged {
            // A crash may have come between writing the checkpoint and deleting the entries.
            self.drop_purged(&purged)?;
        }
        let bounds = self.log.bounds();
        let expected = state.purged.map_or(bounds.start, |purged| purged.index + 1);
        let damaged = |what: String| LogStoreError::Damaged { dir: self.dir.clone(), what };
        if bounds.start != expected && bounds.start < bounds.end {
            let what = format!("it starts at {}, expected {expected}", bounds.start);
            return Err(damaged(what));
        }
        state.last = state.purged;
        state.first = expected;
        if bounds.start < bounds.end {
            let last = self.read_disk(bounds.end - 1..bounds.end, usize::MAX)?;
            state.last = last.first().map(|entry| entry.log_id);
            if state.vote.is_none() {
                return Err(damaged("there are entries and no vote".to_owned()));
            }
        }
        // Entries may be applied before they are durable here, so a power loss can leave the
        // hint ahead of the log.
        state.committed = self
            .committed
            .read()?
            .filter(|committed| state.last.is_some_and(|last| last.index >= committed.index));
        *self.state.lock() = state;
        Ok(())
    }

    fn drop_purged(&self, purged: &LogId) -> Result<(), LogError> {
        let next = purged.index + 1;
        let bounds = self.log.bounds();
        if next >= bounds.end
            && bounds != (ottla_commitlog::Bounds { start: next, end: next, ..bounds })
        {
            self.log.reset_to(next)
        } else if next > bounds.start {
            self.log.delete_before(next)
        } else {
            Ok(())
        }
    }

    /// Reads from disk, blocking.
    fn read_disk(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let (mut next, mut bytes) = (range.start, 0);
        while next < range.end && (bytes < max_bytes || entries.is_empty()) {
            let read = READ_BYTES.min(max_bytes - bytes);
            let batches = self.log.read(next, range.end, read).map_err(io::Error::other)?;
            bytes += batches.len();
            for record in format::decode_records(&batches) {
                let record = record.map_err(io::Error::other)?;
                let entry: Entry = types::decode(&record.value.unwrap_or_default())?;
                if record.offset != next || entry.log_id.index != next {
                    let what = format!("entry {} at offset {next}", entry.log_id);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, what));
                }
                next += 1;
                entries.push(entry);
            }
            if batches.is_empty() {
                break;
            }
        }
        Ok(entries)
    }
}

// Writes, called only by the writer thread.
impl LogFiles {
    /// Appends the entries and removes them from `encoded`. After an error, those not yet
    /// appended remain there.
    pub(crate) fn append(&self, encoded: &mut Vec<Encoded>) -> io::Result<()> {
        if let Some(first) = encoded.first() {
            self.adopt_first_index(first.entry.log_id.index)?;
        }
        while let Some(first) = encoded.first() {
            let epoch = first.epoch;
            let count = encoded.iter().take_while(|next| next.epoch == epoch).count();
            let batches = encoded[..count].iter().map(|next| next.batch.clone()).collect();
            let expected = first.entry.log_id.index;
            let end = self.log.bounds().end;
            if expected != end {
                let what = format!("entry {expected} appended to a log that ends at {end}");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
            }
            self.log.append_as_leader(batches, epoch, 0).map_err(io_error)?;
            encoded.drain(..count);
            self.state.lock().wrote(self.log.bounds().end);
        }
        Ok(())
    }

    /// Lets an empty, never purged log begin at the index of its first entry.
    fn adopt_first_index(&self, index: u64) -> io::Result<()> {
        let bounds = self.log.bounds();
        let empty = bounds.start == bounds.end && self.state.lock().purged.is_none();
        if empty && bounds.end != index {
            self.log.reset_to(index).map_err(io_error)?;
        }
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.log.sync().map(drop).map_err(io::Error::other)
    }

    pub(crate) fn save_vote(&self, vote: Vote) -> io::Result<()> {
        self.write_checkpoint(VOTE_FILE, &vote)?;
        self.state.lock().vote = Some(vote);
        Ok(())
    }

    /// Records Raft's commit index in memory.
    pub(crate) fn note_committed(&self, committed: Option<LogId>) {
        self.state.lock().committed = committed;
    }

    pub(crate) fn write_committed(&self, committed: &LogId) -> io::Result<()> {
        self.committed.write(committed)
    }

    pub(crate) fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        let bounds = self.log.bounds();
        let end = last.map_or(bounds.start, |last| last.index + 1);
        if end >= bounds.end {
            return Ok(());
        }
        self.log.truncate_to(end).map_err(io_error)?;
        let mut state = self.state.lock();
        state.forget(end..);
        state.last = last.or(state.purged);
        Ok(())
    }

    /// Purges from the files what [`let_go`](Self::let_go) has hidden.
    pub(crate) fn purge(&self, upto: LogId) -> io::Result<()> {
        // The checkpoint goes first: after a crash the log may hold more than it claims, never
        // less.
        self.write_checkpoint(PURGED_FILE, &upto)?;
        self.drop_purged(&upto).map_err(io_error)
    }
}

/// Keeps the kind of a disk-full error, so that the writer can wait for space.
fn io_error(error: LogError) -> io::Error {
    match error {
        LogError::DiskFull { .. } => io::Error::new(io::ErrorKind::StorageFull, error),
        error => io::Error::other(error),
    }
}
