//! The key index: the offsets of every key's committed records.
//!
//! It is derived from the log in the background, and no change of the log waits for it. Instead, it
//! verifies itself: after a start or a truncation it drops what the log no longer confirms, and it
//! indexes again what a damaged file covered. An entry may outlive its record until a merge.
//!
//! With tiered storage, the index starts before the local log. So callers pass the log start offset.

mod build;
mod copy;
mod index;
mod merge;
mod recent;
mod run;
#[cfg(test)]
mod tests;

pub use build::Evicted;
pub use copy::{KeyIndexCopy, KeyIndexPart};
pub(super) use recent::KeyAdmission;
pub(crate) use run::verify_run;

use super::Log;
use crate::LogError;
use index::Index;
use ottla_proto::{LeaderEpoch, Offset};
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use recent::Recent;
use run::{Entry, Run};
use siphasher::sip128::SipHasher24;
use std::ops::Range;
use std::sync::Arc;

pub(crate) const EXTENSION: &str = "keys";

#[derive(Default)]
pub(super) struct Keys {
    /// Held by whoever changes the index, including the I/O.
    updating: Mutex<()>,
    /// Written only under `updating`, and never during I/O.
    index: RwLock<Option<Box<Index>>>,
    pub(super) recent: Mutex<Option<Recent>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    OldestFirst,
    NewestFirst,
}

impl Direction {
    /// Iterates in this direction over items that are sorted oldest first.
    pub fn order<I: IntoIterator<IntoIter: DoubleEndedIterator>>(
        self,
        items: I,
    ) -> impl Iterator<Item = I::Item> {
        let mut items = items.into_iter();
        std::iter::from_fn(
            move || if self == Self::OldestFirst { items.next() } else { items.next_back() },
        )
    }
}

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyOffsets {
    pub offsets: Vec<Offset>,
    /// Records from this offset on were not searched.
    pub indexed_to: Offset,
    /// Records below this offset may have been deleted before they were indexed.
    pub sparse_to: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyIndexStatus {
    /// The offsets that the index covers.
    pub offsets: Range<Offset>,
    /// A restart indexes the records from this offset again.
    pub flushed_to: Offset,
    pub disk_bytes: u64,
    /// The last record whose key belongs in another partition.
    pub misplaced: Option<Offset>,
}

impl Log {
    /// The index, if it is known to agree with the log.
    fn key_index(&self) -> Option<MappedRwLockReadGuard<'_, Index>> {
        let space = self.config().key_index?;
        let generation = Some(self.state.read().generation);
        let index = RwLockReadGuard::try_map(self.keys.index.read(), Option::as_deref).ok()?;
        (index.generation == generation && index.tail.is_of(space)).then_some(index)
    }

    /// `None` until [`Log::advance_key_index`] has loaded and verified the index. Does not block.
    #[must_use]
    pub fn key_index_status(&self) -> Option<KeyIndexStatus> {
        self.key_index().map(|index| KeyIndexStatus {
            offsets: index.start()..index.tail.end,
            flushed_to: index.tail.from,
            disk_bytes: index.runs.iter().map(|it| it.bytes()).sum(),
            misplaced: index.tail.misplaced,
        })
    }

    /// How far the index must reach for a conditional append in `epoch`.
    #[must_use]
    pub fn key_horizon(&self, epoch: LeaderEpoch) -> Offset {
        let start = self.keys.recent.lock().as_ref().and_then(|it| it.start_in(epoch));
        start.unwrap_or_else(|| self.bounds().end)
    }

    /// Frees the memory of recently written keys. Conditional appends in flight that have looked up
    /// their keys below `offset` must be retried.
    pub fn forget_recent_keys(&self, offset: Offset) {
        self.keys.recent.lock().take_if(|it| !it.forget_below(offset));
    }

    /// Below this offset, each key has at most one record.
    #[must_use]
    pub fn cleaned_to(&self) -> Offset {
        self.state.read().clean_to
    }

    /// Finds up to `limit` records of a key within `offsets`. They may have been deleted. Returns
    /// `None` if the index must advance first.
    ///
    /// # Errors
    /// `Io` if the process is out of descriptors.
    pub fn find_key(
        &self,
        key: &[u8],
        mut offsets: Range<Offset>,
        direction: Direction,
        limit: usize,
    ) -> Result<Option<KeyOffsets>, LogError> {
        let compacted = offsets.start..self.cleaned_to();
        let is_latest = (direction, limit, offsets.end) == (Direction::NewestFirst, 1, Offset::MAX);
        if !is_latest && !compacted.is_empty() {
            let Some(survivor) = self.search(key, compacted, Direction::NewestFirst, 1)? else {
                return Ok(None);
            };
            offsets.start = survivor.offsets.first().copied().unwrap_or(offsets.start);
        }
        // A merge may have dropped an entry whose successor is not indexed yet.
        let found = self.search(key, offsets, direction, limit)?;
        Ok(found.filter(|it| it.indexed_to >= self.cleaned_to()))
    }

    fn search(
        &self,
        key: &[u8],
        offsets: Range<Offset>,
        direction: Direction,
        limit: usize,
    ) -> Result<Option<KeyOffsets>, LogError> {
        let Some(index) = self.key_index().filter(|it| it.start() <= offsets.start) else {
            return Ok(None);
        };
        let hash = SipHasher24::new_with_key(&index.tail.secret).hash(key).as_u64();
        let range = Entry { hash, offset: offsets.start }..Entry {
            hash,
            offset: offsets.end.max(offsets.start),
        };
        let mut newest = Vec::from_iter(
            direction.order(index.unflushed.range(range.clone())).take(limit).map(|it| it.offset),
        );
        let (runs, indexed_to, sparse_to) =
            (index.runs.clone(), index.tail.end, index.tail.sparse_to);
        drop(index);
        let mut found = Vec::new();
        if direction == Direction::NewestFirst {
            found.append(&mut newest);
        }
        for run in direction.order(&runs) {
            if let Err(error) = run.find(&range, direction, limit, &mut found) {
                self.discard_if_damaged(run, &error);
                return if error.is_transient() { Err(error) } else { Ok(None) };
            }
        }
        found.append(&mut newest);
        found.truncate(limit);
        Ok(Some(KeyOffsets { offsets: found, indexed_to, sparse_to }))
    }

    /// Checks every page of the runs that start within `offsets`.
    pub(super) fn scrub_key_index(&self, offsets: Range<Offset>) {
        let runs = self.key_index().map(|index| index.runs.clone()).unwrap_or_default();
        for run in runs.iter().filter(|run| offsets.contains(&run.header.coverage.from)) {
            if let Err(error) = run.verify() {
                self.discard_if_damaged(run, &error);
            }
        }
    }

    /// Drops a damaged run and everything after it. A run that a merge has removed is not damaged.
    fn discard_if_damaged(&self, run: &Arc<Run>, error: &LogError) {
        if error.is_transient() {
            return;
        }
        let _updating = self.keys.updating.lock();
        self.change_key_index(|index| {
            let Some(position) = index.position(run) else { return Vec::new() };
            tracing::warn!(%error, "rebuilding a damaged key index");
            index.truncate(position)
        });
    }

    /// Removes the runs that `change` returns. The caller holds `updating`.
    fn change_key_index(&self, change: impl FnOnce(&mut Index) -> Vec<Arc<Run>>) {
        let dropped = self.keys.index.write().as_deref_mut().map(change);
        for run in dropped.into_iter().flatten().rev() {
            run.remove(self.vfs());
        }
    }

    fn key_index_files(&self) -> Result<Vec<String>, LogError> {
        let mut names =
            self.vfs().list(&self.dir).map_err(|error| LogError::io("list", &self.dir, error))?;
        names.retain(|name| name.rsplit('.').next() == Some(EXTENSION));
        names.sort();
        Ok(names)
    }

    /// Frees the memory and the files of the index if it is disabled. A file that remains is harmless.
    pub fn remove_unused_key_index(&self) {
        let _updating = self.keys.updating.lock();
        if self.config().key_index.is_none() {
            self.keys.index.write().take();
            self.keys.recent.lock().take();
            for name in self.key_index_files().unwrap_or_default() {
                let _ = self.vfs().remove_file(&self.dir.join(name));
            }
        }
    }
}
