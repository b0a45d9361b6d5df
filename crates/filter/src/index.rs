//! Finds the records of a chunk that may match, so that each queue need not match all of them.

#[cfg(test)]
mod tests;

use crate::Message;
use crate::column::Column;
use crate::query::{Query, Source};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Building a column costs more than a scan, so a chunk with few readers is not indexed.
const UNINDEXED_CALLS: usize = 3;

/// Limits the search for a column, and the number of passes over the records.
const MAX_COLUMNS: usize = 32;

/// An index of one chunk of records, shared by the queues that read it. A column is built on first
/// use, and callers that need a new column wait while one is being built.
#[derive(Debug)]
pub struct RecordIndex {
    max_bytes: usize,
    calls: AtomicUsize,
    /// An append-only list, so that lookups take no lock.
    columns: OnceLock<Box<Slot>>,
}

#[derive(Debug)]
struct Slot {
    source: Source,
    /// `None` if the column did not fit.
    column: Option<Column>,
    /// The budget that remains for later slots.
    free_bytes: usize,
    next: OnceLock<Box<Self>>,
}

impl RecordIndex {
    /// Creates an empty index that retains at most `max_bytes` on the heap.
    #[must_use]
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, calls: AtomicUsize::new(0), columns: OnceLock::new() }
    }

    pub(crate) fn candidates(&self, query: &Query, records: &[impl Message]) -> Option<Vec<u32>> {
        // The load keeps later calls from writing to a shared cache line.
        if self.calls.load(Relaxed) < UNINDEXED_CALLS
            && self.calls.fetch_add(1, Relaxed) < UNINDEXED_CALLS
        {
            return None;
        }
        // Overlapping alternatives could otherwise collect each record thousands of times.
        let count = self.count(query, records).filter(|count| *count <= records.len())?;
        let mut positions = Vec::with_capacity(count);
        if count > 0 {
            self.collect(query, records, &mut positions)?;
            positions.sort_unstable();
            positions.dedup();
        }
        Some(positions)
    }

    /// The number of positions that `collect` adds, or `None` if the query excludes no record.
    fn count(&self, query: &Query, records: &[impl Message]) -> Option<usize> {
        match query {
            Query::Unrestricted => None,
            Query::All(parts) => Some(self.most_selective(parts, records)?.1),
            Query::Any(parts) => parts.iter().map(|part| self.count(part, records)).sum(),
            Query::Lookup(source, ranges) => {
                Some(self.column(source, records)?.lookup(ranges).map(<[u32]>::len).sum())
            }
        }
    }

    fn collect(&self, query: &Query, records: &[impl Message], out: &mut Vec<u32>) -> Option<()> {
        match query {
            Query::Unrestricted => None,
            Query::All(parts) => self.collect(self.most_selective(parts, records)?.0, records, out),
            Query::Any(parts) => parts.iter().try_for_each(|part| self.collect(part, records, out)),
            Query::Lookup(source, ranges) => {
                out.extend(self.column(source, records)?.lookup(ranges).flatten());
                Some(())
            }
        }
    }

    fn most_selective<'a>(
        &self,
        parts: &'a [Query],
        records: &[impl Message],
    ) -> Option<(&'a Query, usize)> {
        let mut best = None;
        for part in parts {
            match self.count(part, records) {
                Some(0) => return Some((part, 0)),
                Some(count) if best.is_none_or(|(_, least)| count < least) => {
                    best = Some((part, count));
                }
                _ => {}
            }
        }
        best
    }

    fn column(&self, source: &Source, records: &[impl Message]) -> Option<&Column> {
        let (mut next, mut free_bytes) = (&self.columns, self.max_bytes);
        for _ in 0..MAX_COLUMNS {
            let budget = free_bytes.checked_sub(size_of::<Slot>() + source.heap_bytes())?;
            let slot = next.get_or_init(|| {
                let column = Column::build(source, records, budget);
                let free_bytes = budget - column.as_ref().map_or(0, Column::heap_bytes);
                Box::new(Slot { source: source.clone(), column, free_bytes, next: OnceLock::new() })
            });
            if slot.source == *source {
                return slot.column.as_ref();
            }
            (next, free_bytes) = (&slot.next, slot.free_bytes);
        }
        None
    }
}
