//! Downloads and their results, within a limit in bytes.
//!
//! A download outlives the request that started it, and its result is not evicted before it has been
//! read. Otherwise a consumer of many partitions would evict its own blocks, and download them again.

use crate::Result;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a result waits for its reader before it can be evicted.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a failure is reported before the download is repeated.
const FAILURE_BACKOFF: Duration = Duration::from_millis(500);

/// The memory of an entry without its value.
const ENTRY_BYTES: usize = 512;

/// An object's name, and a position in it.
pub(crate) type Key = (String, u64);

pub(crate) type Value = Arc<dyn Any + Send + Sync>;

/// Yields a value and its size.
pub(crate) type Download = BoxFuture<'static, Result<(Value, usize)>>;

/// A download, and the estimated size of its value.
pub(crate) type Load = (Key, usize, Download);

struct Entry {
    bytes: usize,
    /// `None` during the download.
    result: Option<(Result<Value>, Instant)>,
    /// The entry's key in `Entries::evictable`, once the download has finished.
    rank: Option<(Instant, u64)>,
}

#[derive(Default)]
struct Entries {
    by_key: BTreeMap<Key, Entry>,
    /// By the time from which each may be evicted.
    evictable: BTreeMap<(Instant, u64), Key>,
    sequence: u64,
    bytes: usize,
    /// Of downloads in flight, and of results that nobody has read.
    unread_bytes: usize,
    unread: BTreeMap<Key, usize>,
}

pub(crate) struct Cache {
    capacity: usize,
    entries: Mutex<Entries>,
    changed: watch::Sender<()>,
}

impl Entries {
    fn rank(&mut self, key: &Key, evictable_at: Instant) {
        let Some(entry) = self.by_key.get_mut(key) else { return };
        self.sequence += 1;
        let rank = (evictable_at, self.sequence);
        entry.rank.replace(rank).and_then(|old| self.evictable.remove(&old));
        self.evictable.insert(rank, key.clone());
    }

    fn mark_read(&mut self, key: &Key) {
        self.unread_bytes -= self.unread.remove(key).unwrap_or(0);
    }

    fn remove(&mut self, key: &Key) {
        self.mark_read(key);
        if let Some(entry) = self.by_key.remove(key) {
            self.bytes -= entry.bytes;
            entry.rank.and_then(|rank| self.evictable.remove(&rank));
        }
    }

    /// Evicts until `bytes` fit.
    fn make_room(&mut self, bytes: usize, capacity: usize) -> bool {
        while self.bytes + bytes > capacity {
            match self.evictable.first_key_value() {
                Some((&(at, _), key)) if at <= Instant::now() => self.remove(&key.clone()),
                _ => return false,
            }
        }
        true
    }
}

impl Cache {
    /// `changed` is notified whenever a pending [`get`](Self::get) may be able to proceed.
    pub(crate) fn new(capacity: usize, changed: watch::Sender<()>) -> Arc<Self> {
        Arc::new(Self { capacity, entries: Mutex::default(), changed })
    }

    /// A huge value counts as half of the cache. So it always fits beside prefetched values, and
    /// they do not evict it between two reads.
    fn charge(&self, bytes: usize) -> usize {
        (bytes + ENTRY_BYTES).min(self.capacity / 2)
    }

    /// Returns a value, and starts its download of about `bytes` if necessary. Cancel safe.
    pub(crate) async fn get(
        self: &Arc<Self>,
        key: Key,
        bytes: usize,
        download: impl Fn() -> Download,
    ) -> Result<Value> {
        let mut changed = self.changed.subscribe();
        loop {
            if let Some(result) = self.take(&key) {
                return result;
            }
            {
                let mut entries = self.entries.lock();
                if !entries.by_key.contains_key(&key)
                    && entries.make_room(self.charge(bytes), self.capacity)
                {
                    self.start(&mut entries, (key.clone(), bytes, download()), false);
                }
            }
            // Unread results become evictable without a notification.
            let _ = timeout(FAILURE_BACKOFF, changed.changed()).await;
        }
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.entries.lock().by_key.contains_key(key)
    }

    /// Starts all or none of some downloads that nobody waits for yet. Half of the cache is left to
    /// those that somebody does.
    pub(crate) fn prefetch(self: &Arc<Self>, loads: Vec<Load>) {
        let bytes: usize = loads.iter().map(|(_, bytes, _)| bytes + ENTRY_BYTES).sum();
        let mut entries = self.entries.lock();
        // Abandoned results must not disable prefetching.
        while entries.unread_bytes + bytes > self.capacity / 2 {
            let now = Instant::now();
            let mut expired = entries.evictable.range(..(now, u64::MAX)).map(|(_, key)| key);
            let Some(key) = expired.find(|key| entries.unread.contains_key(*key)).cloned() else {
                return;
            };
            entries.mark_read(&key);
        }
        if loads.iter().all(|(key, ..)| !entries.by_key.contains_key(key))
            && entries.make_room(bytes, self.capacity)
        {
            loads.into_iter().for_each(|load| self.start(&mut entries, load, true));
        }
    }

    /// Adds a value that this node has uploaded, if there is room.
    pub(crate) fn insert(&self, key: &Key, value: Value, bytes: usize) {
        let (mut entries, bytes) = (self.entries.lock(), self.charge(bytes));
        if !entries.by_key.contains_key(key) && entries.make_room(bytes, self.capacity) {
            let result = Some((Ok(value), Instant::now()));
            entries.bytes += bytes;
            entries.by_key.insert(key.clone(), Entry { bytes, result, rank: None });
            entries.rank(key, Instant::now());
        }
    }

    /// Removes a value, unless a reader still waits for it.
    pub(crate) fn evict(&self, key: &Key) {
        let mut entries = self.entries.lock();
        if !entries.unread.contains_key(key) {
            entries.remove(key);
        }
    }

    fn take(&self, key: &Key) -> Option<Result<Value>> {
        let mut entries = self.entries.lock();
        let (result, at) = entries.by_key.get(key)?.result.clone()?;
        // Every failure is reported once, unless its reader has given up.
        let lasts = if entries.unread.contains_key(key) { UNREAD_TIMEOUT } else { FAILURE_BACKOFF };
        if result.is_err() && at.elapsed() >= lasts {
            entries.remove(key);
            return None;
        }
        entries.mark_read(key);
        entries.rank(key, Instant::now());
        Some(result)
    }

    fn start(self: &Arc<Self>, entries: &mut Entries, load: Load, is_prefetch: bool) {
        let (key, bytes, download) = load;
        let bytes = self.charge(bytes);
        entries.bytes += bytes;
        entries.unread_bytes += bytes;
        entries.unread.insert(key.clone(), bytes);
        entries.by_key.insert(key.clone(), Entry { bytes, result: None, rank: None });
        let cache = Arc::clone(self);
        tokio::spawn(async move { cache.finish(&key, download.await, is_prefetch) });
    }

    fn finish(&self, key: &Key, result: Result<(Value, usize)>, is_prefetch: bool) {
        let mut entries = self.entries.lock();
        // Otherwise a reader would get the error of one request for each of its blocks.
        if is_prefetch && result.is_err() {
            entries.mark_read(key);
        }
        let Some(entry) = entries.by_key.get_mut(key) else { return };
        let bytes = self.charge(result.as_ref().map_or(0, |(_, bytes)| *bytes));
        let estimate = std::mem::replace(&mut entry.bytes, bytes);
        entry.result = Some((result.map(|(value, _)| value), Instant::now()));
        entries.bytes = entries.bytes + bytes - estimate;
        entries.rank(key, Instant::now() + UNREAD_TIMEOUT);
        drop(entries);
        self.changed.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use ottla_proto::ApiError;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    const BYTES: usize = 10_000 - ENTRY_BYTES;

    fn key(number: u64) -> Key {
        ("object".to_owned(), number)
    }

    fn counted(count: &AtomicUsize) -> impl Fn() -> Download {
        move || {
            count.fetch_add(1, Relaxed);
            tokio::time::sleep(Duration::from_millis(30))
                .map(|()| Ok((Arc::new(()) as _, BYTES)))
                .boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn more_readers_than_fit_download_nothing_twice() {
        let (cache, count) = (Cache::new(30_000, watch::Sender::new(())), AtomicUsize::new(0));
        let mut pending: Vec<u64> = (0..20).collect();
        let mut changed = cache.changed.subscribe();
        while !pending.is_empty() {
            // As a fetch of many partitions does: it polls each once.
            pending
                .retain(|it| cache.get(key(*it), BYTES, counted(&count)).now_or_never().is_none());
            assert!(cache.entries.lock().bytes <= 30_000);
            let _ = timeout(FAILURE_BACKOFF, changed.changed()).await;
        }
        assert_eq!(count.load(Relaxed), 20);
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_downloads_block_nothing_for_long() {
        let (cache, count) = (Cache::new(40_000, watch::Sender::new(())), AtomicUsize::new(0));
        let prefetch = |keys: &[u64]| {
            cache.prefetch(keys.iter().map(|it| (key(*it), BYTES, counted(&count)())).collect());
            keys.iter().filter(|it| cache.contains(&key(**it))).count()
        };
        assert_eq!([prefetch(&[0, 1, 2]), prefetch(&[0, 1]), prefetch(&[2])], [0, 2, 0], "half");
        cache.get(key(10), 99_000, counted(&count)).await.unwrap();
        tokio::time::advance(UNREAD_TIMEOUT).await;
        assert_eq!(prefetch(&[11]), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_value_that_was_read_can_be_evicted() {
        let (cache, count) = (Cache::new(30_000, watch::Sender::new(())), AtomicUsize::new(0));
        assert!(cache.get(key(1), BYTES, counted(&count)).now_or_never().is_none());
        cache.evict(&key(1));
        cache.get(key(1), BYTES, counted(&count)).await.unwrap();
        assert_eq!(count.load(Relaxed), 1);
        cache.evict(&key(1));
        assert_eq!((cache.contains(&key(1)), cache.entries.lock().bytes), (false, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_repeated_only_after_a_backoff() {
        let (cache, count) = (Cache::new(30_000, watch::Sender::new(())), AtomicUsize::new(0));
        let failing = || async { Err(ApiError::invalid("no")) }.boxed();
        cache.get(key(1), BYTES, failing).await.unwrap_err();
        cache.get(key(1), BYTES, counted(&count)).await.unwrap_err();
        tokio::time::advance(FAILURE_BACKOFF).await;
        cache.get(key(1), BYTES, counted(&count)).await.unwrap();

        cache.prefetch(vec![(key(2), BYTES, failing())]);
        tokio::time::sleep(2 * FAILURE_BACKOFF).await;
        cache.get(key(2), BYTES, counted(&count)).await.expect("nobody waited for the failure");
    }
}
