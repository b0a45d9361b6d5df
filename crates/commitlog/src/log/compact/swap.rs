//! Replaces segments by a rewritten one. After a crash at any point either the old ones or the
//! new one count, never a mixture.
//!
//! 1. `BASE.log.cleaned` is written and synced. It does not count.
//! 2. It is renamed to `BASE-END.swap`, and the directory is synced. From here on it counts
//!    for everything from BASE to below END. If it lowers the purge horizon, the name is
//!    `BASE-END-HORIZON.swap`, because neither horizon is true of both versions.
//! 3. The old segments are removed, the new indexes are written, and the directory is synced.
//! 4. It is renamed to `BASE.log`, and the directory is synced.
//!
//! A start continues after the last step that it finds done.

use super::horizon;
use super::rewrite::Rewritten;
use crate::LogError;
use crate::log::compact::files::{CLEANED, cleaned_path, remove_unfinished};
use crate::log::segment::{base_of, log_path, remove_files, remove_indexes};
use crate::log::{Log, Slot};
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::ops::Range;
use std::path::{Path, PathBuf};

const SWAP: &str = ".swap";

/// The name of a swap file, such as `00000000000000000042-00000000000000000077.swap`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SwapName {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    horizon: Option<Offset>,
}

impl SwapName {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let numbers =
            name.strip_suffix(SWAP)?.split('-').map(|it| base_of(&format!("{it}.log"), "log"));
        match numbers.collect::<Option<Vec<_>>>()?[..] {
            [base, end] => Some(Self { base, end, horizon: None }),
            [base, end, horizon] => Some(Self { base, end, horizon: Some(horizon) }),
            _ => None,
        }
    }

    fn path(self, dir: &Path) -> PathBuf {
        let Self { base, end, horizon } = self;
        let horizon = horizon.map(|it| format!("-{it:020}")).unwrap_or_default();
        dir.join(format!("{base:020}-{end:020}{horizon}{SWAP}"))
    }
}

impl Log {
    /// Replaces `old`, neighbours that end at `end`, by `new`. Returns false and does nothing
    /// if they have changed since `generation`. Appends and reads go on; changes that remove
    /// segments wait. `refetched` are offsets for which `new` has none of this log's batches.
    pub(super) fn swap(
        &self,
        generation: u64,
        old: &[Slot],
        end: Offset,
        new: Rewritten,
        refetched: Option<Range<Offset>>,
    ) -> Result<bool, LogError> {
        let _shape = self.shape.lock();
        let base = old[0].segment.base;
        {
            let state = self.state.read();
            state.check_online()?;
            let Some(at) = place_of(&state.slots, old).filter(|_| state.generation == generation)
            else {
                return Ok(false);
            };
            // After a crash, recovery would remove every segment in the swap file's range.
            let next = state.slots[at + old.len()].segment.base;
            let fits = new.slot.segment.base == base && end == next;
            state.ensure(fits, "a rewritten segment covers the offsets of those it replaces")?;
        }
        let own = self.purge_horizon();
        // This log may have purged the tombstones of refetched records meanwhile.
        if refetched.as_ref().is_some_and(|it| it.end < own) {
            return Ok(false);
        }
        self.store_horizon(own.max(new.purged_to))?;
        self.forget_sizes()?;
        let lowered = refetched.map(|it| it.start.max(new.purged_to)).filter(|it| *it < own);
        let swap = SwapName { base, end, horizon: lowered }.path(&self.dir);
        (self.vfs().rename(&cleaned_path(&self.dir, base), &swap))
            .map_err(|error| self.offline_unless_full(LogError::io("rename", &swap, error)))?;
        self.sync_dir()?;
        if let Some(Err(error)) = lowered.map(|it| horizon::write(self.vfs(), &self.dir, it)) {
            // Nothing has been replaced yet, so a full disk only cancels the swap.
            let is_cancelled = matches!(error, LogError::DiskFull { .. })
                && horizon::read(self.vfs(), &self.dir).is_ok_and(|it| it == Some(own))
                && remove_unfinished(self.vfs(), &swap).is_ok()
                && self.sync_dir().is_ok();
            return Err(if is_cancelled { error } else { self.offline(error) });
        }
        self.tail.forget_below(end);
        let slot = new.slot.clone();
        {
            let mut state = self.state.write();
            let at = place_of(&state.slots, old)
                .ok_or_else(|| state.violation("no other change overlaps a swap"))?;
            state.slots_mut().splice(at..at + old.len(), [new.slot]);
            state.purge_horizon = lowered.or(state.purge_horizon);
            state.check_invariants()?;
        }
        // A reader of the old segments must neither use the new files nor overwrite them.
        old.iter().for_each(|slot| slot.segment.retire());
        let replaced: Vec<Offset> = old.iter().map(|slot| slot.segment.base).collect();
        let write_indexes = || match self.seal_indexes(&slot) {
            // The entries stay in memory.
            Err(LogError::DiskFull { .. }) => Ok(()),
            sealed => sealed,
        };
        replace(self.vfs(), &self.dir, &swap, base, &replaced, write_indexes)
            .map_err(|error| self.offline(error))?;
        slot.segment.unpin(&self.shared.files);
        Ok(true)
    }
}

/// The position of `part` in `all`, if it is unchanged.
fn place_of(all: &[Slot], part: &[Slot]) -> Option<usize> {
    let base = part[0].segment.base;
    let at = all.binary_search_by_key(&base, |slot| slot.segment.base).ok()?;
    // The active segment is never replaced.
    let there = all[..all.len() - 1].get(at..at + part.len())?;
    let same = |(one, other): (&Slot, &Slot)| {
        std::sync::Arc::ptr_eq(&one.segment, &other.segment) && one.size == other.size
    };
    there.iter().zip(part).all(same).then_some(at)
}

/// Steps 3 and 4. The removal must be durable before the rename: otherwise the new segment
/// could reappear beside old ones that it replaces.
fn replace(
    vfs: &dyn Vfs,
    dir: &Path,
    swap: &Path,
    base: Offset,
    replaced: &[Offset],
    write_indexes: impl FnOnce() -> Result<(), LogError>,
) -> Result<(), LogError> {
    for gone in replaced.iter().filter(|gone| **gone != base) {
        remove_files(vfs, dir, *gone)?;
    }
    remove_indexes(vfs, dir, base)?;
    write_indexes()?;
    sync_dir(vfs, dir)?;
    let path = log_path(dir, base);
    vfs.rename(swap, &path).map_err(|error| LogError::io("rename", &path, error))?;
    sync_dir(vfs, dir)
}

fn sync_dir(vfs: &dyn Vfs, dir: &Path) -> Result<(), LogError> {
    vfs.sync_dir(dir).map_err(|error| LogError::io("sync", dir, error))
}

/// Completes or undoes an interrupted compaction in `dir`. Must run before anything else reads
/// the directory.
pub(in crate::log) fn settle(vfs: &dyn Vfs, dir: &Path) -> Result<(), LogError> {
    let names = vfs.list(dir).map_err(|error| LogError::io("list", dir, error))?;
    let swaps: Vec<SwapName> = names.iter().filter_map(|name| SwapName::parse(name)).collect();
    if !swaps.is_empty() {
        // The rename may not be durable yet, and nothing may be removed before it is.
        sync_dir(vfs, dir)?;
    }
    for swap @ SwapName { base, end, horizon: lowered } in swaps {
        lowered.map_or(Ok(()), |lowered| horizon::write(vfs, dir, lowered))?;
        // Any file of a segment counts: a crash may have left only an index.
        let replaced: Vec<Offset> = names
            .iter()
            .filter_map(|name| base_of(name, name.split_once('.')?.1))
            .filter(|found| (base..end).contains(found))
            .collect();
        tracing::info!(dir = %dir.display(), base, end, "finishing an interrupted compaction");
        replace(vfs, dir, &swap.path(dir), base, &replaced, || Ok(()))?;
    }
    for name in names.iter().filter(|name| name.ends_with(CLEANED)) {
        remove_unfinished(vfs, &dir.join(name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_what_is_replaced() {
        for (name, horizon) in [
            ("00000000000000000042-00000000000000000077.swap", None),
            ("00000000000000000042-00000000000000000077-00000000000000000050.swap", Some(50)),
        ] {
            let swap = SwapName { base: 42, end: 77, horizon };
            assert_eq!(swap.path(Path::new("/d")), Path::new("/d").join(name));
            assert_eq!(SwapName::parse(name), Some(swap));
        }
        for other in ["00000000000000000042.swap", "42-77.swap", "00000000000000000042.log"] {
            assert_eq!(SwapName::parse(other), None, "{other}");
        }
    }
}
