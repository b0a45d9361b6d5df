//! Matches the records of a partition for all filtered queues that wait at the same offset. A queue
//! hears of records only when one matches, so the others cost it an index lookup per read.

use super::recent::Chunk;
use futures::future::BoxFuture;
use ottla_coordinator::share::Read;
use ottla_filter::{Bindings, Match};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Larger reads are matched on a blocking thread, if they are parsed as JSON or serve many queues.
const INLINE_BYTES: usize = 64 * 1024;
const INLINE_QUEUES: usize = 32;

/// A queue gets no further chunk beyond this many bytes of matches.
const MATCH_BYTES: usize = 1024 * 1024;

/// How long the end of a log counts as known.
const END_LIFETIME: Duration = Duration::from_secs(1);

/// Reads consecutive chunks from an offset.
pub(super) type Source =
    Box<dyn Fn(Offset) -> BoxFuture<'static, Result<Vec<Arc<Chunk>>, ApiError>> + Send>;

/// The progress of one queue's read.
pub(super) struct Scan {
    bindings: Arc<Bindings>,
    partition: u32,
    /// Records from here on are not needed.
    end: Offset,
    read: Read,
    /// When the last chunk was read.
    read_at: Instant,
}

impl Scan {
    pub(super) fn new(bindings: Arc<Bindings>, partition: u32, from: Offset, end: Offset) -> Self {
        let read = Read { from, next: from, ..Read::default() };
        Self { bindings, partition, end, read, read_at: Instant::now() }
    }

    fn advance(&mut self, chunks: &[Arc<Chunk>]) {
        let (read, mut bytes) = (&mut self.read, 0);
        for chunk in chunks {
            let records = &chunk.read.records;
            let [first, last] =
                [read.next, self.end].map(|at| records.partition_point(|it| it.offset < at));
            read.skipped += (first..last).len() as u64;
            let visit = |index: usize| {
                let record = &records[index];
                match self.bindings.matches(self.partition, record.offset, record) {
                    Match::Yes => {
                        read.skipped -= 1;
                        bytes += record.encoded_len();
                        read.records.push(record.clone());
                    }
                    Match::Unparsable => read.unparsable += 1,
                    Match::No => {}
                }
            };
            match self.bindings.candidates(&chunk.index, records) {
                Some(found) => found
                    .into_iter()
                    .map(|it| it as usize)
                    .filter(|it| (first..last).contains(it))
                    .for_each(visit),
                None => (first..last).for_each(visit),
            }
            (read.next, self.read_at) = (self.end.min(chunk.read.next), chunk.at);
            read.is_at_end = chunk.read.next >= chunk.read.high_watermark;
            if bytes >= MATCH_BYTES {
                break;
            }
        }
    }

    fn result(&mut self) -> Read {
        self.read.is_at_end &= self.read_at.elapsed() < END_LIFETIME;
        std::mem::take(&mut self.read)
    }

    /// Matches chunks for this queue alone.
    pub(super) async fn run(mut self, chunks: Vec<Arc<Chunk>>) -> Result<Read, ApiError> {
        self.read.log_start = chunks.first().map_or(0, |chunk| chunk.read.log_start);
        let scan = move || {
            self.advance(&chunks);
            self.result()
        };
        ottla_host::blocking(scan).await.map_err(failed)
    }
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(R::Internal, format!("cannot match records: {error}"))
}

struct Waiter {
    /// `None` once its queue has stopped waiting.
    scan: Arc<Mutex<Option<Scan>>>,
    reads_values: bool,
    /// Dropped when the scan has a result.
    error: oneshot::Sender<ApiError>,
}

/// The waiters at each offset. One task serves each entry.
#[derive(Default)]
pub(super) struct Feeds(Mutex<BTreeMap<(PartitionId, Offset), Vec<Waiter>>>);

impl Feeds {
    /// Advances a scan until a record matches, the log stays idle, or `interrupt` completes.
    pub(super) async fn wait(
        self: &Arc<Self>,
        id: PartitionId,
        scan: Scan,
        source: impl FnOnce() -> Source,
        interrupt: impl Future,
    ) -> Result<Read, ApiError> {
        let (offset, reads_values) = (scan.read.from, scan.bindings.reads_values());
        let (scan, (error, ended)) = (Arc::new(Mutex::new(Some(scan))), oneshot::channel());
        if self.add((id, offset), vec![Waiter { scan: Arc::clone(&scan), reads_values, error }]) {
            tokio::spawn(Arc::clone(self).serve(id, offset, source()));
        }
        let error = tokio::select! {
            biased;
            error = ended => error.ok(),
            _ = interrupt => None,
        };
        let read = scan.lock().take().map(|mut scan| scan.result()).unwrap_or_default();
        error.filter(|_| read.next == offset).map_or(Ok(read), Err)
    }

    /// Returns whether the offset needs a task.
    fn add(&self, key: (PartitionId, Offset), waiters: Vec<Waiter>) -> bool {
        let mut feeds = self.0.lock();
        let present = feeds.entry(key).or_default();
        let is_first = present.is_empty();
        present.extend(waiters);
        is_first
    }

    async fn serve(self: Arc<Self>, id: PartitionId, mut offset: Offset, source: Source) {
        loop {
            let reading = source(offset);
            let chunks = reading.await;
            let mut waiters = self.0.lock().remove(&(id, offset)).unwrap_or_default();
            let chunks = match chunks {
                Ok(chunks) => chunks,
                Err(error) => {
                    return waiters.into_iter().for_each(|it| drop(it.error.send(error.clone())));
                }
            };
            let next = chunks.last().map_or(offset, |chunk| chunk.read.next);
            let is_slow = chunks.iter().any(|chunk| chunk.bytes > INLINE_BYTES)
                && (waiters.len() > INLINE_QUEUES || waiters.iter().any(|it| it.reads_values));
            let advance = move || {
                waiters.retain(|waiter| {
                    !waiter.error.is_closed()
                        && waiter.scan.lock().as_mut().is_some_and(|scan| {
                            scan.advance(&chunks);
                            scan.read.records.is_empty() && next > offset
                        })
                });
                waiters
            };
            let waiters = if is_slow {
                ottla_host::blocking(advance).await.unwrap_or_default()
            } else {
                advance()
            };
            if waiters.is_empty() || !self.add((id, next), waiters) {
                return;
            }
            offset = next;
        }
    }
}
