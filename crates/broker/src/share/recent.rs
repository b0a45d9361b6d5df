//! Caches recently read job records. Reading one record reads its whole batch, and its neighbors
//! are usually taken next: they are due at the same time, or were evicted under memory pressure.

use crate::log::Records;
use ottla_proto::v1::{ConsumedRecord, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

const CACHE_BYTES: usize = 16 * 1024 * 1024;

/// Unused read locks are dropped beyond this many partitions.
const MAX_READ_LOCKS: usize = 1_000;

/// The records of one read, in offset order.
struct Entry {
    partition: PartitionId,
    offsets: Range<Offset>,
    records: Vec<ConsumedRecord>,
    bytes: usize,
}

/// Held while reading a partition, so that concurrent callers reuse the result.
type ReadLock = Arc<tokio::sync::Mutex<()>>;

#[derive(Default)]
pub(super) struct Recent {
    /// Oldest first.
    entries: Mutex<VecDeque<Entry>>,
    read_locks: Mutex<HashMap<PartitionId, ReadLock>>,
}

impl Recent {
    /// Returns the record at `offset` if it exists, and awaits `read` on a cache miss. Fails with
    /// `OFFSET_NOT_AVAILABLE` if the read returns nothing.
    pub(super) async fn get(
        &self,
        id: PartitionId,
        offset: Offset,
        read: impl Future<Output = Result<Records, ApiError>>,
    ) -> Result<Option<ConsumedRecord>, ApiError> {
        if let Some(found) = self.find(id, offset) {
            return Ok(found);
        }
        let read_lock = self.read_lock(id);
        let _guard = read_lock.lock().await;
        if let Some(found) = self.find(id, offset) {
            return Ok(found);
        }
        let Records { records, next, .. } = read.await?;
        if next <= offset {
            return Err(ApiError::new(R::OffsetNotAvailable, "the record is not available yet"));
        }
        self.insert(id, offset..next, records);
        Ok(self.find(id, offset).flatten())
    }

    fn read_lock(&self, id: PartitionId) -> ReadLock {
        let mut read_locks = self.read_locks.lock();
        if read_locks.len() > MAX_READ_LOCKS {
            read_locks.retain(|_, read_lock| Arc::strong_count(read_lock) > 1);
        }
        Arc::clone(read_locks.entry(id).or_default())
    }

    /// The outer `None` is a cache miss.
    fn find(&self, id: PartitionId, offset: Offset) -> Option<Option<ConsumedRecord>> {
        let entries = self.entries.lock();
        let is_in = |cached: &&Entry| cached.partition == id && cached.offsets.contains(&offset);
        let records = &entries.iter().rev().find(is_in)?.records;
        let index = records.binary_search_by_key(&offset, |record| record.offset);
        Some(index.ok().map(|index| records[index].clone()))
    }

    /// Caches a read and evicts older ones. The newest entry is kept even if it is oversized.
    fn insert(&self, partition: PartitionId, offsets: Range<Offset>, records: Vec<ConsumedRecord>) {
        let bytes = records.iter().map(|record| record.encoded_len() + size_of_val(record)).sum();
        let mut entries = self.entries.lock();
        let mut left = CACHE_BYTES.saturating_sub(bytes);
        let fitting = entries.iter().rev().take_while(|cached| {
            let fits = cached.bytes <= left;
            left = left.saturating_sub(cached.bytes);
            fits
        });
        let surplus = entries.len() - fitting.count();
        entries.drain(..surplus);
        entries.push_back(Entry { partition, offsets, records, bytes });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    fn records(offsets: impl IntoIterator<Item = Offset>, bytes: usize) -> Vec<ConsumedRecord> {
        let value = Some(vec![0; bytes].into());
        let record = |offset| ConsumedRecord { offset, value: value.clone(), ..Default::default() };
        offsets.into_iter().map(record).collect()
    }

    #[tokio::test]
    async fn neighbours_are_read_once() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let (recent, reads) = (Recent::default(), AtomicUsize::new(0));
        let get = |offset: Offset, next, bytes| {
            let found =
                Records { records: records([offset, offset + 2], bytes), next, log_start: 0 };
            recent.get(id, offset, async {
                reads.fetch_add(1, Relaxed);
                tokio::task::yield_now().await;
                Ok(found)
            })
        };
        let offset = |found: Result<Option<ConsumedRecord>, ApiError>| {
            found.expect("is read").map(|record| record.offset)
        };
        // The second concurrent call waits for the first.
        let (first, other) = tokio::join!(get(5, 9, 1), get(7, 9, 1));
        assert_eq!((offset(first), offset(other), reads.load(Relaxed)), (Some(5), Some(7), 1));
        // Removed by compaction.
        assert_eq!((offset(get(6, 9, 1).await), reads.load(Relaxed)), (None, 1));
        assert_eq!((offset(get(9, 12, 1).await), reads.load(Relaxed)), (Some(9), 2));
        // A large entry evicts the others.
        assert_eq!(offset(get(20, 23, CACHE_BYTES).await), Some(20));
        assert_eq!((offset(get(5, 9, 1).await), reads.load(Relaxed)), (Some(5), 4));
        let nothing = get(30, 30, 1).await.expect_err("nothing was found");
        assert_eq!(nothing.reason, R::OffsetNotAvailable);
    }
}
