//! The list of a partition's objects. Old entries move into immutable pages, so that an upload
//! rewrites little, and a node needs little of it in memory.

use super::cipher::Cipher;
use ottla_metadata::records::{ManifestSummary, ObjectId, ObjectSpan};
use ottla_proto::Offset;
use serde::{Deserialize, Serialize};

pub(crate) const PAGE_ENTRIES: usize = 256;

/// An object of records, or a page of such entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: ObjectId,
    pub(crate) span: ObjectSpan,
    pub(crate) objects: u64,
    /// Where the index of an object of records starts. It extends to the end.
    pub(crate) index_position: u64,
    pub(crate) cipher: Cipher,
}

impl Entry {
    /// The entry of a page, unless that is empty.
    pub(crate) fn of_page(id: ObjectId, cipher: Cipher, entries: &[Self]) -> Option<Self> {
        let span = merged(entries.iter().map(|entry| entry.span))?;
        Some(Self { id, span, objects: entries.len() as u64, index_position: 0, cipher })
    }

    /// The part below the end of the log, which a restore or a failback may have lowered.
    pub(crate) fn below(&self, end: Offset) -> Option<Self> {
        let span = ObjectSpan { until: self.span.until.min(end), ..self.span };
        (span.from < end).then_some(Self { span, ..*self })
    }
}

/// Entries are sorted and do not overlap. The first page may begin with some below the log start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) pages: Vec<Entry>,
    pub(crate) tail: Vec<Entry>,
}

/// The entries from the first that has offsets at or above `offset`.
pub(crate) fn entries_from(entries: &[Entry], offset: Offset) -> &[Entry] {
    &entries[entries.partition_point(|entry| entry.span.until <= offset)..]
}

pub(crate) fn merged(spans: impl IntoIterator<Item = ObjectSpan>) -> Option<ObjectSpan> {
    spans.into_iter().reduce(|all, next| ObjectSpan {
        until: next.until,
        bytes: all.bytes + next.bytes,
        max_timestamp: all.max_timestamp.max(next.max_timestamp),
        ..all
    })
}

impl Manifest {
    /// Forgets what ends at or below the log start.
    pub(crate) fn trim(&mut self, start: Offset) {
        for entries in [&mut self.pages, &mut self.tail] {
            entries.retain(|entry| entry.span.until > start);
        }
    }

    /// Removes the entries of a full tail, which belong in a new page.
    pub(crate) fn take_full_tail(&mut self) -> Option<Vec<Entry>> {
        (self.tail.len() >= PAGE_ENTRIES).then(|| std::mem::take(&mut self.tail))
    }

    /// Summarizes a trimmed manifest. `first_page` has the entries of its first page, if there is
    /// one. Returns `None` if it has no records.
    pub(crate) fn summary(
        &self,
        (id, key_id): (ObjectId, u64),
        first_page: &[Entry],
        start: Offset,
    ) -> Option<ManifestSummary> {
        let live = || {
            entries_from(first_page, start)
                .iter()
                .chain(self.pages.iter().skip(1))
                .chain(&self.tail)
        };
        let ObjectSpan { bytes, max_timestamp, .. } = merged(live().map(|entry| entry.span))?;
        let (objects, oldest) = (live().map(|entry| entry.objects).sum(), live().next()?.span);
        Some(ManifestSummary { id, key_id, objects, bytes, max_timestamp, oldest })
    }
}
