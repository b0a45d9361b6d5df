//! Caches recently read job records. Reading one record reads its whole batch, and its neighbors
//! are usually taken next. And many filtered queues read the same records, which are decoded once.

use crate::log::Records;
use ottla_filter::RecordIndex;
use ottla_proto::v1::{ConsumedRecord, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The indexes of the records may take twice as much.
const CACHE_BYTES: usize = 16 * 1024 * 1024;

/// The most that [`Recent::ahead`] returns of several reads.
const AHEAD_BYTES: usize = CACHE_BYTES / 2;

/// How long a read serves other queues. Its log start offset and high watermark go stale.
const FRESH_FOR: Duration = Duration::from_secs(10);

/// Unused read locks are dropped beyond this many.
const MAX_READ_LOCKS: usize = 1_000;

/// The result of one read.
pub(super) struct Chunk {
    from: Offset,
    pub(super) read: Records,
    pub(super) bytes: usize,
    pub(super) at: Instant,
    pub(super) index: RecordIndex,
}

#[derive(Default)]
struct Chunks {
    /// By the offset at which they end.
    by_end: BTreeMap<(PartitionId, Offset), Arc<Chunk>>,
    /// Oldest first.
    order: VecDeque<(PartitionId, Arc<Chunk>)>,
    bytes: usize,
}

/// Held during a read, so that concurrent callers reuse the result.
type ReadLock = Arc<tokio::sync::Mutex<()>>;

#[derive(Default)]
pub(super) struct Recent {
    chunks: Mutex<Chunks>,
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
        let chunk = self.find_or_read((id, offset), read).await?;
        let Records { records, next, .. } = &chunk.read;
        if *next <= offset {
            return Err(ApiError::new(R::OffsetNotAvailable, "the record is not available yet"));
        }
        let index = records.binary_search_by_key(&offset, |record| record.offset);
        Ok(index.ok().map(|index| records[index].clone()))
    }

    /// Returns consecutive reads, of which the first contains `offset` or is `read`.
    pub(super) async fn ahead(
        &self,
        id: PartitionId,
        offset: Offset,
        read: impl Future<Output = Result<Records, ApiError>>,
    ) -> Result<Vec<Arc<Chunk>>, ApiError> {
        let mut next = self.find(id, offset, FRESH_FOR);
        if next.is_none() {
            next = Some(self.insert(id, offset, read.await?));
        }
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        while let Some(chunk) = next.take() {
            bytes += chunk.bytes;
            next = self
                .find(id, chunk.read.next, FRESH_FOR)
                .filter(|it| bytes + it.bytes <= AHEAD_BYTES);
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    async fn find_or_read(
        &self,
        (id, offset): (PartitionId, Offset),

        read: impl Future<Output = Result<Records, ApiError>>,
    ) -> Result<Arc<Chunk>, ApiError> {
        if let Some(found) = self.find(id, offset, Duration::MAX) {
            return Ok(found);
        }
        let read_lock = self.read_lock(id);
        let _guard = read_lock.lock().await;
        match self.find(id, offset, Duration::MAX) {
            Some(found) => Ok(found),
            None => Ok(self.insert(id, offset, read.await?)),
        }
    }

    fn read_lock(&self, key: PartitionId) -> ReadLock {
        let mut read_locks = self.read_locks.lock();
        if read_locks.len() >= MAX_READ_LOCKS.max(read_locks.capacity()) {
            read_locks.retain(|_, read_lock| Arc::strong_count(read_lock) > 1);
        }
        Arc::clone(read_locks.entry(key).or_default())
    }

    fn find(&self, id: PartitionId, offset: Offset, max_age: Duration) -> Option<Arc<Chunk>> {
        let chunks = self.chunks.lock();
        let later = chunks.by_end.range((id, offset.saturating_add(1))..=(id, Offset::MAX));
        // Reads overlap, so the first one that ends later may also start later.
        let mut candidates = later.take(8).map(|(_, chunk)| chunk);
        candidates.find(|chunk| chunk.from <= offset && chunk.at.elapsed() < max_age).cloned()
    }

    /// Caches a read and evicts older ones. The newest is kept even if it is oversized.
    fn insert(&self, id: PartitionId, from: Offset, read: Records) -> Arc<Chunk> {
        let sizes = read.records.iter().map(|record| record.encoded_len() + size_of_val(record));
        let bytes = size_of::<Chunk>() + sizes.sum::<usize>();
        let chunk = Arc::new(Chunk {
            from,
            read,
            bytes,
            at: Instant::now(),
            index: RecordIndex::new(2 * bytes),
        });
        if chunk.read.next <= from {
            return chunk;
        }
        let mut chunks = self.chunks.lock();
        chunks.bytes += bytes;
        while chunks.bytes > CACHE_BYTES
            && let Some((id, oldest)) = chunks.order.pop_front()
        {
            chunks.bytes -= oldest.bytes;
            let key = (id, oldest.read.next);
            if chunks.by_end.get(&key).is_some_and(|cached| Arc::ptr_eq(cached, &oldest)) {
                chunks.by_end.remove(&key);
            }
        }
        chunks.by_end.insert((id, chunk.read.next), Arc::clone(&chunk));
        chunks.order.push_back((id, Arc::clone(&chunk)));
        chunk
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
            let found = Records {
                records: records([offset, offset + 2], bytes),
                next,
                log_start: 0,
                high_watermark: next,
            };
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
