//! The buffer and state of one partition on the shelf.

use crate::consumer::fetch::batch::Credit;
use ottla_commitlog::format::Record;
use ottla_proto::PartitionId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Limits a batch that is merged from several reads.
const MAX_MERGED_BYTES: u64 = 256 * 1024;

/// Credit being returned to a partition's reader.
#[derive(Debug, Default)]
pub(crate) struct Credits {
    back: Mutex<Credit>,
    news: Notify,
}

impl Credits {
    pub(crate) fn give(&self, credit: Credit) {
        self.back.lock().add(credit);
        self.news.notify_one();
    }

    /// Waits for returned credit.
    pub(crate) async fn take(&self) -> Credit {
        self.news.notified().await;
        std::mem::take(&mut *self.back.lock())
    }
}

/// Records of one answer.
pub(crate) struct Shelved {
    pub(crate) records: std::vec::IntoIter<Record>,
    pub(crate) next_offset: u64,
    pub(crate) high_watermark: u64,
    pub(crate) credit: Credit,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The partition is being read, or will be.
    #[default]
    Reading,
    /// Revoked, but the application was not told yet.
    Stopping,
    /// Being released, after a last commit.
    Releasing,
}

#[derive(Default)]
pub(crate) struct Slot {
    pub(crate) id: Option<PartitionId>,
    pub(crate) generation: u64,
    pub(crate) phase: Phase,
    /// Number of the current reader. Earlier ones are ignored.
    pub(crate) feed: u64,
    pub(crate) reader: Option<AbortHandle>,
    pub(crate) credits: Arc<Credits>,
    pub(crate) shelved: VecDeque<Shelved>,
    /// Whether the partition is in the queue of those with records to hand out.
    pub(crate) queued: bool,
    pub(crate) paused: bool,
    /// Offset of the next record to hand out, once known.
    pub(crate) position: Option<u64>,
    /// Offset after the last processed record. A record is processed when the application asks
    /// for more.
    pub(crate) processed: Option<u64>,
    pub(crate) committed: Option<u64>,
}

impl Slot {
    /// Merges the first reads into one. Otherwise an application with a cost per batch, such as a
    /// transaction, could not catch up with a producer of single records.
    pub(crate) fn merge_small_reads(&mut self, max_records: usize) {
        let (mut records, mut bytes) = (0, 0);
        let fits = |read: &&Shelved| {
            records += read.records.len();
            bytes += read.credit.bytes.max(read.credit.unpacked);
            records <= max_records && bytes <= MAX_MERGED_BYTES
        };
        let count @ 2.. = self.shelved.iter().take_while(fits).count() else { return };
        let (mut records, mut credit) = (Vec::new(), Credit::default());
        for read in self.shelved.range_mut(..count) {
            records.extend(read.records.by_ref());
            credit.add(read.credit);
        }
        self.shelved.drain(..count - 1);
        let last = &mut self.shelved[0];
        (last.records, last.credit) = (records.into_iter(), credit);
    }

    /// Stops the reader and drops buffered records.
    pub(crate) fn clear(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.abort();
        }
        self.shelved.clear();
    }

    pub(crate) fn may_be_taken(&self) -> bool {
        self.phase == Phase::Reading && !self.paused && !self.shelved.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_merged_within_both_limits() {
        for (max_records, bytes, merged) in
            [(1, 1, 1), (3, 1, 3), (9, 1, 5), (9, MAX_MERGED_BYTES / 2, 2)]
        {
            let read = |offset| Shelved {
                records: vec![Record {
                    offset,
                    timestamp_ms: 0,
                    key: None,
                    value: None,
                    headers: Vec::new(),
                }]
                .into_iter(),
                next_offset: offset + 1,
                high_watermark: offset + 1,
                credit: Credit { records: 1, bytes, unpacked: 0 },
            };
            let mut slot = Slot { shelved: (0..5).map(read).collect(), ..Slot::default() };
            slot.merge_small_reads(max_records);
            let first = &slot.shelved[0];
            assert_eq!(
                [first.records.len() as u64, first.next_offset, first.credit.records],
                [merged; 3]
            );
            assert!(slot.shelved.drain(..).flat_map(|it| it.records).map(|it| it.offset).eq(0..5));
        }
    }
}
