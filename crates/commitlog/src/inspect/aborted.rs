//! Checks a segment's `.txnindex` against its markers, if it has no stored checksums. That is the
//! case for the last segment of a running log.

use super::entries::Entries;
use super::problem::{Problems, Severity};
use crate::format::BatchHeader;
use crate::log::snapshots;
use crate::producers::{ABORTED_TXN_LEN, AbortedTxn, Producers};
use crate::vfs::Vfs;
use bytes::Bytes;
use ottla_proto::Offset;
use std::path::Path;

pub(super) struct AbortedCheck {
    entries: Entries<ABORTED_TXN_LEN>,
    producers: Producers,
}

impl AbortedCheck {
    /// `None` if the segment has no such index, or if the transactions before it are unknown.
    pub(super) fn open(vfs: &dyn Vfs, log: &Path, base: Offset) -> Option<Self> {
        let entries = Entries::open(vfs, &log.with_extension("txnindex")).ok()??;
        let producers = match snapshots::read(vfs, log.parent()?, base) {
            Ok(snapshot) => snapshot.producers,
            Err(_) if base == 0 => Producers::default(),
            Err(_) => return None,
        };
        Some(Self { entries, producers })
    }

    /// Compares the next batch with the next entry. Returns `None` if later batches cannot be compared.
    /// An index may lack entries: it can start at any marker.
    pub(super) fn batch(
        mut self,
        header: &BatchHeader,
        bytes: &Bytes,
        problems: &mut Problems,
    ) -> Option<Self> {
        // Compaction keeps the entry of a transaction whose first records it removes.
        if header.record_count != header.last_offset_delta + 1 {
            return None;
        }
        let step = snapshots::step_of(header, || bytes.clone()).ok()?;
        let aborted = step.and_then(|step| self.producers.apply(&step));
        let stored = self.entries.peek().ok()??;
        let entry = AbortedTxn::decode(&stored);
        if entry.last_offset > header.last_offset() {
            return Some(self);
        }
        if aborted.is_none_or(|aborted| aborted.encode() != stored) {
            self.report(problems);
            return None;
        }
        self.entries.step();
        Some(self)
    }

    /// After the last batch, no entry may be left.
    pub(super) fn end(mut self, problems: &mut Problems) {
        if self.entries.peek().is_ok_and(|entry| entry.is_some()) {
            self.report(problems);
        }
    }

    fn report(&self, problems: &mut Problems) {
        let (reason, outcome) =
            ("the log has no such aborted transaction", super::indexes::REBUILT);
        problems.add(
            &self.entries.path,
            self.entries.position(),
            Severity::Derived,
            reason,
            outcome,
        );
    }
}
