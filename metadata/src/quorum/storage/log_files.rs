//! The files of Raft's log: a log of the commitlog engine, and checkpoints for the vote and
//! the last purged id.
//!
//! Raft's view of its log is in memory and ahead of the files. An entry is readable as soon as
//! Raft appends it, and gone as soon as Raft purges it.
//!
//! Not its job: the order of writes. One thread makes them (`log_writer`).

mod scrub;

use crate::quorum::storage::files::{LOG, MetadataDir, PURGED, VOTE};
use crate::quorum::storage::segments::{Encoded, next_index};
use crate::quorum::storage::witness::WitnessStore;
use crate::quorum::types::{self, Entry, LogId, Vote};
use ottla_commitlog::{Cleanup, Log, LogConfig, LogError, OpenMode, format};
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use std::collections::BTreeMap;
use std::io;
use std::ops::{Range, RangeBounds};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// Bytes of recent entries kept in memory, so that applying them and sending them to followers
/// that keep up needs no disk reads.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

/// Segment size of the Raft log. Only whole segments are purged, so this bounds the disk space
/// used beyond the entries that are needed.
const SEGMENT_BYTES: u64 = 1024 * 1024;

/// Bytes read from disk at a time.
const READ_BYTES: usize = 4 * 1024 * 1024;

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
    /// `None` after a failed repair.
    engine: RwLock<Option<Log>>,
    pub(crate) dir: MetadataDir,
    pub(crate) witness: Arc<WitnessStore>,
    /// Excludes the scrubber during a write. Holds the purged id that is on disk.
    writing: Mutex<Option<LogId>>,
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
    /// The last entry that was written to the files.
    written: Option<LogId>,
    /// Index of the first entry, if there is one.
    first: u64,
    /// The latest entries by index, without gaps, with their encoded size. Includes all that
    /// are not yet written to the files.
    cache: BTreeMap<u64, (Entry, usize)>,
    cached_bytes: usize,
}

fn open_engine(dir: &MetadataDir) -> Result<Log, LogError> {
    let cleanup = Cleanup { delete: false, compact: false };
    let config = LogConfig {
        segment_bytes: SEGMENT_BYTES,
        cleanup,
        // This log is opened before the feature level is known.
        writes_checksums: false,
        ..LogConfig::default()
    };
    Ok(Log::open(&dir.shared, &dir.join(LOG), config, OpenMode::Recover)?.0)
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
    /// Opens a log that `salvage` has checked, and found to end at `last`.
    pub(crate) fn open(
        dir: &MetadataDir,
        witness: Arc<WitnessStore>,
        last: Option<LogId>,
    ) -> Result<Self, LogStoreError> {
        let (vote, purged) = (dir.load(VOTE)?.intact(), dir.load(PURGED)?.intact());
        let log = open_engine(dir)?;
        if let Some(purged) = &purged {
            // A crash may have come between writing the checkpoint and deleting the entries.
            drop_purged(&log, purged)?;
        }
        let found = log.bounds().start..log.bounds().end;
        let expected = next_index(purged)..next_index(last);
        if found != expected {
            let what = format!("it has the entries {found:?}, expected {expected:?}");
            return Err(LogStoreError::Damaged { dir: dir.path.clone(), what });
        }
        witness.advance(|witness| (witness.vote, witness.synced) = (vote, last));
        let state =
            State { vote, purged, last, written: last, first: found.start, ..State::default() };
        let files = Self {
            engine: RwLock::new(Some(log)),
            dir: dir.clone(),
            witness,
            writing: Mutex::new(purged),
            state: Mutex::new(state),
            open: watch::Sender::new(()),
        };
        // Raft applies the log up to this entry, so the log must have that very entry.
        if let Some(id) = files.witness.get().committed
            && files.read(id.index..id.index + 1, usize::MAX)?.iter().any(|it| it.log_id == id)
        {
            files.note_committed(Some(id));
        }
        Ok(files)
    }

    fn log(&self) -> io::Result<MappedRwLockReadGuard<'_, Log>> {
        RwLockReadGuard::try_map(self.engine.read(), Option::as_ref)
            .map_err(|_| io::Error::other("a repair of the Raft log failed"))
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

    /// Reads from disk, blocking.
    fn read_disk(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let (mut next, mut bytes) = (range.start, 0);
        while next < range.end && (bytes < max_bytes || entries.is_empty()) {
            let read = READ_BYTES.min(max_bytes - bytes);
            let batches = self.log()?.read(next, range.end, read).map_err(io::Error::other)?;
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
        let _writing = self.writing.lock();
        if let Some(first) = encoded.first() {
            self.adopt_first_index(first.entry.log_id.index)?;
        }
        while let Some(first) = encoded.first() {
            let epoch = first.epoch;
            let count = encoded.iter().take_while(|next| next.epoch == epoch).count();
            let batches = encoded[..count].iter().map(|next| next.batch.clone()).collect();
            let expected = first.entry.log_id.index;
            let end = self.log()?.bounds().end;
            if expected != end {
                let what = format!("entry {expected} appended to a log that ends at {end}");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
            }
            if self.log()?.last_epoch() > Some(epoch) {
                // A term is recorded before its first entry, and stays if that entry is lost. The
                // next leader may send an entry of an earlier term in its place.
                self.log()?.truncate_to(end).map_err(io_error)?;
            }
            self.log()?.append_as_leader(batches, epoch, 0).map_err(io_error)?;
            let written = encoded.drain(..count).next_back().map(|last| last.entry.log_id);
            let mut state = self.state.lock();
            state.written = written;
            state.wrote(next_index(written));
        }
        Ok(())
    }

    /// Lets an empty, never purged log begin at the index of its first entry.
    fn adopt_first_index(&self, index: u64) -> io::Result<()> {
        let bounds = self.log()?.bounds();
        let empty = bounds.start == bounds.end && self.state.lock().purged.is_none();
        if empty && bounds.end != index {
            self.log()?.reset_to(index).map_err(io_error)?;
        }
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.log()?.sync().map_err(io::Error::other)?;
        let written = self.state.lock().written;
        self.witness.advance(|witness| witness.synced = written);
        Ok(())
    }

    pub(crate) fn save_vote(&self, vote: Vote) -> io::Result<()> {
        let _writing = self.writing.lock();
        self.dir.store(VOTE, &vote)?;
        self.witness.advance(|witness| witness.vote = Some(vote));
        self.state.lock().vote = Some(vote);
        Ok(())
    }

    /// Records Raft's commit index in memory.
    pub(crate) fn note_committed(&self, committed: Option<LogId>) {
        self.state.lock().committed = committed;
    }

    pub(crate) fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        let purged = self.writing.lock();
        let bounds = self.log()?.bounds();
        let end = last.map_or(bounds.start, |last| last.index + 1);
        if end >= bounds.end {
            return Ok(());
        }
        let kept = last.or(*purged);
        self.witness.store(|witness| witness.synced = kept)?;
        self.log()?.truncate_to(end).map_err(io_error)?;
        let mut state = self.state.lock();
        state.forget(end..);
        state.written = kept;
        state.last = last.or(state.purged);
        Ok(())
    }

    /// Purges from the files what [`let_go`](Self::let_go) has hidden.
    pub(crate) fn purge(&self, upto: LogId) -> io::Result<()> {
        // The checkpoint goes first: after a crash the log may hold more than it claims, never
        // less.
        let mut purged = self.writing.lock();
        self.dir.store(PURGED, &upto)?;
        *purged = Some(upto);
        let written = self.state.lock().written.max(*purged);
        self.state.lock().written = written;
        self.witness.advance(|witness| witness.synced = witness.synced.max(*purged));
        drop_purged(&*self.log()?, &upto).map_err(io_error)
    }
}

fn drop_purged(log: &Log, purged: &LogId) -> Result<(), LogError> {
    let (next, bounds) = (purged.index + 1, log.bounds());
    if next >= bounds.end && (bounds.start, bounds.end) != (next, next) {
        log.reset_to(next)
    } else if next > bounds.start {
        log.delete_before(next)
    } else {
        Ok(())
    }
}

/// Keeps the kind of a disk-full error, so that the writer can wait for space.
fn io_error(error: LogError) -> io::Error {
    match error {
        LogError::DiskFull { .. } => io::Error::new(io::ErrorKind::StorageFull, error),
        error => io::Error::other(error),
    }
}
