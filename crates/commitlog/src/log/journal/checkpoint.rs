//! Syncs what a full file of the journal covers, in small steps, so that the file can be reused.

use super::Journal;
use super::file::Dependent;
use crate::LogError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// About what a slow volume writes in 40 ms.
const STEP_BYTES: u64 = 1024 * 1024;

/// The cost of syncing a file, in bytes of sequential writes.
const FILE_COST_BYTES: u64 = 96 * 1024;

/// A checkpoint in progress. Commits continue meanwhile, and steps may run concurrently.
pub struct Checkpoint {
    journal: Arc<Journal>,
    first_sequence: u64,
    pending: Mutex<Vec<(Arc<str>, Dependent)>>,
    total: usize,
    synced: AtomicUsize,
}

impl Journal {
    /// `None` if no file waits for a checkpoint.
    #[must_use]
    pub fn start_checkpoint(self: &Arc<Self>) -> Option<Checkpoint> {
        let previous = &self.state.lock().previous;
        // The same order each time gives every log a full turn to gather its bytes.
        let mut logs = Vec::from_iter(previous.logs.clone());
        logs.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Some(Checkpoint {
            journal: Arc::clone(self),
            first_sequence: previous.first_sequence()?,
            total: logs.len(),
            pending: Mutex::new(logs),
            synced: AtomicUsize::new(0),
        })
    }
}

impl Checkpoint {
    /// The share of the logs that are synced.
    #[must_use]
    pub fn progress(&self) -> f64 {
        (self.synced.load(SeqCst) + 1) as f64 / (self.total + 1) as f64
    }

    /// Syncs a few logs together. Returns false if none was left.
    ///
    /// # Errors
    /// A log has failed. The journal keeps its records for the next start.
    pub fn step(&self) -> Result<bool, LogError> {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while bytes < STEP_BYTES
            && let Some(next) = self.pending.lock().pop()
        {
            bytes += FILE_COST_BYTES + next.1.open_log().map_or(0, |log| log.dirty_bytes());
            group.push(next);
        }
        group.iter().for_each(|(_, log)| log.start_writeback());
        for (name, log) in &group {
            // A log that was deleted meanwhile needs no sync.
            if let Err(error) = log.sync(self.journal.shared.vfs())
                && self.journal.state.lock().previous.logs.contains_key(name)
            {
                return Err(error);
            }
        }
        self.synced.fetch_add(group.len(), SeqCst);
        Ok(!group.is_empty())
    }

    /// Takes the remaining steps, and frees the file. No step may be in flight.
    ///
    /// # Errors
    /// A log or the journal has failed. The file is kept for the next start.
    pub fn finish(&self) -> Result<(), LogError> {
        while self.step()? {}
        if self.synced.load(SeqCst) < self.total {
            return Err(LogError::Offline { reason: "a log could not be synced".to_owned() });
        }
        self.journal.release(self.first_sequence, self.total)
    }
}
