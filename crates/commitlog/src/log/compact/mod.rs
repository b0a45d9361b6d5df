//! Compaction: Kafka's log cleaner (`cleanup.policy` `compact`). Of every key only the latest
//! record stays, at its offset.
//!
//! Two passes over finished segments, outside the locks of appends and reads. The first notes
//! the latest offset of each key in the dirty part. If there are more keys than fit into
//! memory, they spill to disk (`spill`). The second writes what stays into new files, from the
//! log start on. That order matters: when a tombstone goes, the records that it deletes are
//! gone already.
//!
//! **Removed batches leave placeholders.** Kafka's cleaner leaves gaps between offsets. Here
//! each run of removed batches of one leader epoch becomes a *placeholder*, an empty batch of
//! 61 bytes that covers their offsets. So every offset from the log start on is in exactly one
//! batch. Followers, recovery and `ottla log verify` check that, and can tell a lost segment
//! from a compacted one. Kafka's cleaner writes such batches too, for a producer's last batch,
//! so its tools read them. Consequences:
//! - Readers continue at the offset after a batch, not after its last record.
//! - A placeholder covers one leader epoch, so that epochs can be rebuilt from batches, and
//!   fewer than 2^31 offsets.
//! - A producer's last batch gets a placeholder of its own, with the producer's id, epoch and
//!   sequence, until the producer has written another batch.
//! - A follower's log may end within a placeholder of its leader (`follow`).
//! - A segment of which nothing is left has 61 bytes. The next compaction merges it with its
//!   neighbours.
//!
//! Not its job: when to compact, how fast, and which log first.

mod checkpoint;
mod decide;
mod erase;
mod files;
mod follow;
mod horizon;
mod keymap;
mod map;
mod range;
mod repair;
mod rewrite;
mod sizes;
mod spill;
mod superseded;
mod swap;
mod thin;

pub(crate) use checkpoint::CLEANER_FILE;
pub(in crate::log) use checkpoint::read as read_clean;
pub(in crate::log) use follow::rest_of_placeholder;
pub(crate) use horizon::HORIZON_FILE;
pub(in crate::log) use horizon::read as read_horizon;
pub use keymap::{Cleaner, DEFAULT_KEY_MAP_BYTES};
pub use range::Dirtiness;
pub use repair::Repair;
pub(crate) use sizes::SIZES_FILE;
pub(crate) use swap::SwapName;
pub(in crate::log) use swap::settle;
pub(in crate::log) use thin::Thinned;

use crate::log::Log;
use crate::{LogConfig, LogError};
use decide::{Keys, LastBatches, Rules, Transactions};
use files::{cleaned_path, remove_unfinished};
use ottla_proto::Offset;
use range::{Range, groups};
use std::ops::ControlFlow;

/// The result of [`Log::compact`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Whether it finished.
    pub end: CompactionEnd,
    /// Everything below this offset is compacted now.
    pub clean_to: Offset,
    /// Size of the segments that were rewritten, before.
    pub bytes_before: u64,
    /// Their size now.
    pub bytes_after: u64,
    /// Number of records that were removed.
    pub records_removed: u64,
}

/// How a compaction ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompactionEnd {
    /// There was nothing to compact.
    #[default]
    Nothing,
    /// Finished as far as the memory for keys allowed. [`Log::dirty`] tells what is left.
    Done,
    /// The caller cancelled it. Segments that were replaced before stay replaced.
    Cancelled,
    /// The log was truncated or its start was raised meanwhile. Try again.
    Overtaken,
}

enum Stop {
    Failed(LogError),
    Cancelled,
}

impl From<LogError> for Stop {
    fn from(error: LogError) -> Self {
        Self::Failed(error)
    }
}

/// Reports bytes that were read or written to the caller, which may cancel.
struct Pace<'a>(&'a mut dyn FnMut(u64) -> ControlFlow<()>);

impl Pace<'_> {
    fn did(&mut self, bytes: usize) -> Result<(), Stop> {
        match (self.0)(bytes as u64) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Stop::Cancelled),
        }
    }
}

impl Log {
    /// Compacts finished segments below `up_to` (the high watermark), if `cleanup.policy` has
    /// `compact`, as far as the memory of `cleaner` allows. Appends and reads go on; a second
    /// compaction of the same log waits.
    ///
    /// `pace` is called after every batch with the number of bytes read and written. It may
    /// sleep, and it may cancel.
    ///
    /// # Errors
    /// `DiskFull`, and `Io` of a failed read: segments that were replaced before stay
    /// replaced, and nothing else has changed. `Corrupt`: the same, and the log is not
    /// [due](Dirtiness) again until it is reopened. `Io` of a write or a sync: the log is
    /// offline now. `Offline`.
    pub fn compact(
        &self,
        now_ms: i64,
        up_to: Offset,
        cleaner: &mut Cleaner,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Compacted, LogError> {
        let _one_at_a_time = self.cleaning.lock();
        let config = self.config();
        if !config.cleanup.compact {
            return Ok(Compacted::default());
        }
        self.roll_if_overdue(&config, now_ms)?;
        let range = self.cleanable(&config, now_ms, up_to)?;
        let mut done = Compacted { clean_to: range.clean_to, ..Compacted::default() };
        if range.end <= range.clean_to {
            return Ok(done);
        }
        let result = self.run(&config, now_ms, &range, cleaner, &mut Pace(pace), &mut done);
        cleaner.end();
        done.end = self.conclude(&range, result)?;
        tracing::info!(dir = %self.dir.display(), ?done, "compacted");
        Ok(done)
    }

    fn conclude(
        &self,
        range: &Range,
        result: Result<CompactionEnd, Stop>,
    ) -> Result<CompactionEnd, LogError> {
        match result {
            Ok(end) => Ok(end),
            Err(Stop::Cancelled) => Ok(CompactionEnd::Cancelled),
            // The data may have been truncated while it was read.
            Err(Stop::Failed(_)) if self.state.read().generation != range.generation => {
                Ok(CompactionEnd::Overtaken)
            }
            Err(Stop::Failed(LogError::OutOfRange { .. })) => Ok(CompactionEnd::Overtaken),
            Err(Stop::Failed(error))
                if error.is_transient() && self.bounds().start > range.start =>
            {
                Ok(CompactionEnd::Overtaken)
            }
            Err(Stop::Failed(error)) => {
                self.state.write().uncleanable |= matches!(error, LogError::Corrupt { .. });
                Err(error)
            }
        }
    }

    fn run(
        &self,
        config: &LogConfig,
        now_ms: i64,
        range: &Range,
        cleaner: &mut Cleaner,
        pace: &mut Pace<'_>,
        done: &mut Compacted,
    ) -> Result<CompactionEnd, Stop> {
        // Records of an outdated segment would supersede valid ones.
        for (index, slot) in range.slots.iter().enumerate() {
            self.check_complete(slot, range.ends_at(index))?;
        }
        let transactions = Transactions::new(self.aborted_transactions(range.start, range.end)?);
        let mut clean_to = map::fill(self, range, cleaner, &transactions, pace)?;
        let mut superseded = None;
        if clean_to < range.end {
            let found = spill::superseded(self, range, cleaner, &transactions, pace);
            superseded = found.map_err(|stop| self.stopped(stop))?;
            clean_to = match superseded {
                Some(_) => range.end,
                None => map::fill(self, range, cleaner, &transactions, pace)?,
            };
        }
        let keys = match superseded {
            Some(superseded) => {
                cleaner.end();
                Keys::Superseded(superseded)
            }
            None => Keys::Latest(cleaner),
        };
        let mut rules = Rules {
            now_ms,
            delete_retention_ms: config.delete_retention_ms,
            keeps_tombstones: config.keeps_tombstones,
            purged_to: 0,
            start: range.start,
            clean_to,
            keys,
            producers: LastBatches(self.state.read().producers.last_offsets()),
            transactions,
        };
        for group in groups(range, clean_to, config) {
            if !self.replace_group(range, group, &mut rules, pace, done)? {
                return Ok(CompactionEnd::Overtaken);
            }
        }
        if !self.record_clean(range.generation, clean_to)? {
            return Ok(CompactionEnd::Overtaken);
        }
        done.clean_to = clean_to;
        Ok(CompactionEnd::Done)
    }

    /// Replaces neighbouring segments by what `rules` keep. Returns false if they changed meanwhile.
    fn replace_group(
        &self,
        range: &Range,
        group: std::ops::Range<usize>,
        rules: &mut Rules<'_>,
        pace: &mut Pace<'_>,
        done: &mut Compacted,
    ) -> Result<bool, Stop> {
        let old = &range.slots[group.clone()];
        let end = range.ends_at(group.end - 1);
        let before: u64 = old.iter().map(|slot| slot.size).sum();
        let new = rewrite::rewrite(self, old, rules, pace);
        let cleaned = cleaned_path(&self.dir, old[0].segment.base);
        let outcome = match new {
            // A replica has fallen behind or was added meanwhile, and would have to start afresh.
            Ok(new) if new.purged_to > 0 && self.config().keeps_tombstones => Ok((false, 0, 0)),
            Ok(new) if !new.changed => {
                remove_unfinished(self.vfs(), &cleaned)?;
                return Ok(true);
            }
            Ok(new) => {
                let (after, removed) = (new.slot.size, new.removed);
                self.swap(range.generation, old, end, new, None)
                    .map(|swapped| (swapped, after, removed))
                    .map_err(Stop::Failed)
            }
            Err(stop) => Err(self.stopped(stop)),
        };
        match outcome {
            Ok((true, after, removed)) => {
                done.bytes_before += before;
                done.bytes_after += after;
                done.records_removed += removed;
                Ok(true)
            }
            Ok((false, ..)) => {
                remove_unfinished(self.vfs(), &cleaned)?;
                Ok(false)
            }
            Err(stop) => {
                // Best effort: the next attempt or the next start removes it.
                let _ = self.vfs().remove_file(&cleaned);
                Err(stop)
            }
        }
    }

    /// A failed write or sync takes the log offline, even of a temporary file: it is the log's
    /// disk that failed.
    fn stopped(&self, stop: Stop) -> Stop {
        match stop {
            Stop::Failed(error @ LogError::Io { operation, .. })
                if operation != "read" && !error.is_transient() =>
            {
                Stop::Failed(self.offline_unless_full(error))
            }
            stop => stop,
        }
    }
}
