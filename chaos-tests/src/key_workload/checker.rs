//! Checks that a partition's history is linearizable. The log orders the writes, so no search is
//! needed: each operation takes effect at the first log position that explains its result, and that
//! is not before any operation that had ended when it started.

#[cfg(test)]
mod tests;

use super::history::{Call, Entry, Outcome, Page, PartitionHistory, Version, Write};
use anyhow::{Context as _, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(history: &PartitionHistory, is_compacted: bool) -> anyhow::Result<()> {
    let log = Log::reconstruct(history, is_compacted)?;
    log.check_retained(&history.log)?;
    let mut operations = Vec::from_iter(&history.operations);
    operations.sort_by_key(|it| it.start);
    let (mut committed, mut positions_by_end) = (0, BTreeMap::<u64, u64>::new());
    for operation in operations {
        while let Some(ended) =
            positions_by_end.first_entry().filter(|it| *it.key() < operation.start)
        {
            committed = committed.max(ended.remove());
        }
        let position = match &operation.call {
            Call::Write(write) => log.check_write(write, committed),
            Call::Read(page) => log.check_page(page, committed),
        };
        let context = || format!("{operation:?}, with {committed} records committed at its start");
        positions_by_end.insert(operation.end, position.with_context(context)?);
    }
    Ok(())
}

/// The log before compaction. It has a gap where an unacknowledged record was removed unread.
#[derive(Default)]
struct Log<'a> {
    entries: BTreeMap<u64, &'a Entry>,
    offsets_by_id: BTreeMap<u64, u64>,
    offsets_by_key: BTreeMap<&'a str, BTreeSet<u64>>,
    end: u64,
    is_compacted: bool,
}

impl<'a> Log<'a> {
    fn reconstruct(history: &'a PartitionHistory, is_compacted: bool) -> anyhow::Result<Self> {
        let mut observed = Vec::from_iter(history.log.iter().map(|(offset, it)| (*offset, it)));
        let mut sent = BTreeMap::new();
        for operation in &history.operations {
            match &operation.call {
                Call::Read(page) => {
                    observed.extend(page.records.iter().map(|it| (it.offset, &it.entry)))
                }
                Call::Write(write) => {
                    sent.extend(write.entries.iter().map(|it| (it.id, write)));
                    if let Outcome::Written { offset } = write.outcome {
                        observed.push((offset, &write.entries[0]));
                    }
                }
            }
        }
        let mut log = Self { is_compacted, ..Self::default() };
        for (offset, entry) in observed {
            let source = sent.get(&entry.id).and_then(|write| {
                Some((*write, write.entries.iter().position(|it| it == entry)? as u64))
            });
            let (write, index) = source.with_context(|| format!("{entry:?} was never sent"))?;
            log.insert(offset.checked_sub(index).context("an append is torn")?, write)?;
        }
        sent.retain(|id, it| it.outcome == Outcome::Unknown && !log.offsets_by_id.contains_key(id));
        let gaps = log.end as usize - log.entries.len();
        ensure!(gaps == 0 || is_compacted && gaps <= sent.len(), "{gaps} offsets have no record");
        Ok(log)
    }

    fn insert(&mut self, base: u64, write: &'a Write) -> anyhow::Result<()> {
        let may_apply = matches!(write.outcome, Outcome::Written { .. } | Outcome::Unknown);
        ensure!(may_apply, "a failed write is at offset {base}: {write:?}");
        for (offset, entry) in (base..).zip(&write.entries) {
            let first = *self.offsets_by_id.entry(entry.id).or_insert(offset);
            ensure!(first == offset, "{entry:?} is written twice, at {first} and {offset}");
            let other = *self.entries.entry(offset).or_insert(entry);
            ensure!(other == entry, "offset {offset} has two records: {other:?} and {entry:?}");
            self.offsets_by_key.entry(&entry.key).or_default().insert(offset);
            self.end = self.end.max(offset + 1);
        }
        Ok(())
    }

    fn check_retained(&self, retained: &BTreeMap<u64, Entry>) -> anyhow::Result<()> {
        for (offset, entry) in &self.entries {
            let is_obsolete =
                entry.value.is_none() || self.offsets_by_key[&*entry.key].last() > Some(offset);
            ensure!(
                retained.contains_key(offset) || self.is_compacted && is_obsolete,
                "{entry:?} at offset {offset} is lost"
            );
        }
        Ok(())
    }

    /// Whether the key may have had this version when the log ended at `position`.
    fn has_version(&self, key: &str, version: Version, position: u64) -> bool {
        let last =
            self.offsets_by_key.get(key).and_then(|it| it.range(..position).next_back()).copied();
        let is_tombstone = last.is_some_and(|it| self.entries[&it].value.is_none());
        let mut gaps = (last.unwrap_or(0)..position).filter(|it| !self.entries.contains_key(it));
        version == last
            || self.is_compacted
                && match version {
                    Some(version) => gaps.any(|gap| gap == version),
                    None => is_tombstone || gaps.next().is_some(),
                }
    }

    fn first_position(&self, key: &str, version: Version, committed: u64) -> anyhow::Result<u64> {
        (committed..=self.end)
            .find(|position| self.has_version(key, version, *position))
            .context("the version is stale or was never committed")
    }

    /// Returns the position below which the result proves the log to be committed.
    fn check_write(&self, write: &Write, committed: u64) -> anyhow::Result<u64> {
        if let Some(&base) = self.offsets_by_id.get(&write.entries[0].id) {
            ensure!(base >= committed, "offset {base} was observed before the write started");
            let holds = write.expected_end.is_none_or(|end| end == base)
                && write.conditions.iter().all(|(key, it)| self.has_version(key, *it, base));
            ensure!(holds, "a condition does not hold at offset {base}");
        }
        match &write.outcome {
            Outcome::Written { offset } => Ok(offset + write.entries.len() as u64),
            Outcome::Failed | Outcome::Unknown => Ok(committed),
            Outcome::KeyConflict { key, version }
                if write.conditions.get(key).is_some_and(|it| it != version) =>
            {
                self.first_position(key, *version, committed)
            }
            Outcome::EndConflict { end } if write.expected_end.is_some_and(|it| it != *end) => {
                ensure!(
                    (committed..=self.end).contains(end),
                    "the end is stale or was never committed"
                );
                Ok(*end)
            }
            _ => bail!("the conflict contradicts no condition"),
        }
    }

    /// Returns a position, like `check_write`.
    fn check_page(&self, page: &Page, committed: u64) -> anyhow::Result<u64> {
        let position = self.first_position(&page.key, page.version, committed)?;
        let found = Vec::from_iter(page.records.iter().map(|it| it.offset));
        let offsets = self.offsets_by_key.get(&*page.key).into_iter().flatten().copied();
        let mut expected = Vec::from_iter(offsets.filter(|it| page.covers(*it)));
        expected.retain(|it| !self.is_compacted || Some(*it) == page.version || found.contains(it));
        if page.newest_first {
            expected.reverse();
        }
        ensure!(found == expected, "the page differs from the log, which has {expected:?}");
        Ok(position)
    }
}
