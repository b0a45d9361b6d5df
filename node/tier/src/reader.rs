//! Serves replication's reads and lookups from the bucket.

use crate::Result;
use crate::bucket::{Bucket, is_unreadable, unavailable};
use crate::core::manifest::{Entry, entries_from};
use crate::core::names::{self, Kind};
use crate::core::object::{self, BLOCK_BYTES, Block};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_commitlog::format::batch_headers;
use ottla_host::blocking;
use ottla_metadata::Metadata;
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::records::{ObjectSpan, RemoteLog};
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use ottla_replication::{RemoteBatches, RemoteStorage};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// The largest request of a read-ahead. Stores spend as much time on a request as on a megabyte.
const MAX_RANGE_BYTES: u64 = 8 << 20;

/// How far downloads may be ahead of a fast reader: in full ranges, and in requests.
const READ_AHEAD_RANGES: u64 = 3;
const READ_AHEAD_REQUESTS: usize = 16;

/// The most blocks in one response.
const MAX_READ_BLOCKS: usize = 16;

pub struct Reader {
    pub bucket: Arc<Bucket>,
    pub metadata: Metadata,
}

/// Tells the reader where it could continue.
fn affects(span: ObjectSpan) -> impl Fn(ApiError) -> ApiError {
    move |error| error.with("unreadable_until", span.until)
}

impl Bucket {
    /// The first object that has offsets at or above `offset`, and meets a condition. The condition
    /// must hold for a page if it holds for one of its objects.
    pub(crate) async fn find_entry(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        offset: Offset,
        condition: impl Fn(&ObjectSpan) -> bool,
    ) -> Result<Option<Entry>> {
        let Some(summary) = log.manifest.filter(|_| offset < log.end) else { return Ok(None) };
        let manifest = self.manifest(id, summary).await?;
        let first = |entries: &[Entry]| {
            entries_from(entries, offset).iter().find(|it| condition(&it.span))?.below(log.end)
        };
        for page in entries_from(&manifest.pages, offset) {
            if condition(&page.span)
                && let Some(found) = first(&self.page(id, *page).await.map_err(affects(page.span))?)
            {
                return Ok(Some(found));
            }
        }
        Ok(first(&manifest.tail))
    }

    async fn entry_at(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        at: Offset,
    ) -> Result<Entry> {
        let found = self.find_entry(id, log, at, |_| true).await?;
        found.ok_or_else(|| {
            self.corrupt(&names::partition_dir(id), &format!("it lacks offset {at}"))
        })
    }

    /// See [`RemoteStorage::read`].
    pub(crate) async fn read(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<RemoteBatches> {
        let (mut found, mut next) = self
            .read_block(id, log, offsets.clone(), max_bytes)
            .await
            .inspect_err(|error| self.note_damage(id, offsets.start, error))?;
        // A quiet partition has tiny objects. Those that are cached need no fetch of their own.
        let (mut parts, end) = (vec![found.batches], offsets.end.min(log.end));
        let mut bytes = parts[0].len();
        while bytes < max_bytes.min(BLOCK_BYTES) / 2 && next < end && parts.len() < MAX_READ_BLOCKS
        {
            let more = self.read_block(id, log, next..offsets.end, max_bytes - bytes);
            let Some(Ok((more, after))) = more.now_or_never() else { break };
            let first = batch_headers(&more.batches).flatten().next();
            bytes += more.batches.len();
            if bytes > max_bytes || first.is_none_or(|(header, _)| header.base_offset < next) {
                break;
            }
            let new: Vec<_> =
                more.aborted.into_iter().filter(|it| !found.aborted.contains(it)).collect();
            found.aborted.extend(new);
            parts.push(more.batches);
            next = after;
        }
        found.batches = if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() };
        Ok(found)
    }

    /// Reads from one block. Also returns the offset after the batches.
    async fn read_block(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<(RemoteBatches, Offset)> {
        let entry = self.entry_at(id, log, offsets.start).await?;
        if entry.span.from > offsets.start {
            let gap = RemoteBatches::gap(offsets.start..entry.span.from.min(offsets.end));
            let (_, next) = object::select(&gap.batches, &offsets, max_bytes);
            return Ok((gap, next));
        }
        let index = self.index(id, entry).await.map_err(affects(entry.span))?;
        let Some((block, later)) = index.blocks_from(offsets.start).split_first() else {
            return Err(
                self.corrupt(&names::object(id, entry.id, Kind::Records), "its index is short")
            );
        };
        if max_bytes > 1 {
            // Small blocks share a request. Ranges are aligned, so that the next read starts no other.
            let end = (block.position + 1)
                .next_multiple_of(max_bytes.min(BLOCK_BYTES).next_power_of_two() as u64);
            if let count @ 2.. = later.partition_point(|it| it.position < end) {
                self.prefetch(id, entry, &index.blocks_from(offsets.start)[..=count]);
            }
        }
        let mut download = std::pin::pin!(self.block(id, entry, *block));
        let first = futures::poll!(download.as_mut());
        // A limit of one byte reads a single record, as queues do.
        if max_bytes > 1 {
            let ObjectSpan { from, until, bytes, .. } = block.span;
            let budget = self.read_rates.lock().read(
                id,
                from..until,
                bytes,
                self.opened.elapsed().as_millis() as u64,
            );
            self.read_ahead(id, log, (entry, later), offsets.end.min(log.end), budget);
        }
        let bytes = match first {
            std::task::Poll::Ready(bytes) => bytes,
            std::task::Poll::Pending => download.await,
        };
        let bytes = bytes.map_err(affects(block.span))?;
        let offsets = offsets.start..offsets.end.min(entry.span.until);
        let (batches, next) = object::select(&bytes, &offsets, max_bytes);
        Ok((RemoteBatches { batches, aborted: index.aborted(&(offsets.start..next)) }, next))
    }

    /// Starts the downloads of about `budget` bytes below `end`, without waiting for anything.
    fn read_ahead(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        (mut entry, later): (Entry, &[Block]),
        end: Offset,
        budget: u64,
    ) {
        let next_bytes =
            later.first().map_or(entry.span.bytes.min(BLOCK_BYTES as u64), |it| it.span.bytes);
        if 2 * budget <= next_bytes || self.inbound.is_busy() {
            return;
        }
        let max_range = (self.options.cache_bytes as u64 / 16).clamp(1, MAX_RANGE_BYTES);
        let range_bytes = (budget / READ_AHEAD_RANGES).next_power_of_two().min(max_range);
        let (mut requests, mut bytes) = (0, 0);
        let mut wants_more = |requested: u64| {
            (requests, bytes) = (requests + 1, bytes + requested);
            requests < READ_AHEAD_REQUESTS && bytes < budget.min(READ_AHEAD_RANGES * range_bytes)
        };
        let mut index;
        let mut blocks = Some(later);
        loop {
            let continues = match blocks {
                // Ranges are aligned, so that they do not shrink to the one block that a read frees.
                Some(blocks) => blocks[..blocks.partition_point(|block| block.span.from < end)]
                    .chunk_by(|a, b| a.position / range_bytes == b.position / range_bytes)
                    .all(|range| {
                        self.prefetch(id, entry, range);
                        wants_more(range.iter().map(|block| block.span.bytes).sum())
                    }),
                // The object's index is being downloaded.
                None => wants_more(entry.span.bytes),
            };
            if !continues || entry.span.until >= end {
                return;
            }
            let Some(Ok(next)) = self.entry_at(id, log, entry.span.until).now_or_never() else {
                return;
            };
            entry = next;
            index = self.index(id, entry).now_or_never().and_then(Result::ok);
            blocks = index.as_ref().map(|index| &index.blocks[..]);
        }
    }

    pub(crate) async fn find_time(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
        offsets: Range<Offset>,
        timestamp_ms: i64,
    ) -> Result<Option<(Offset, i64)>> {
        let may_have =
            |span: &ObjectSpan| span.max_timestamp >= timestamp_ms && span.from < offsets.end;
        let mut from = offsets.start;
        while let Some(entry) = self.find_entry(id, log, from, may_have).await? {
            let index = self.index(id, entry).await?;
            for block in index.blocks_from(from).iter().filter(|block| may_have(&block.span)) {
                let (bytes, offsets) =
                    (self.block(id, entry, *block).await?, from..offsets.end.min(entry.span.until));
                let found =
                    blocking(move || object::find_time(&bytes, &offsets, timestamp_ms)).await;
                let found = found.map_err(|lost| unavailable(lost.to_string()))?;
                let name = || names::object(id, entry.id, Kind::Records);
                if let Some(found) = found.map_err(|reason| self.corrupt(&name(), &reason))? {
                    return Ok(Some(found));
                }
            }
            from = entry.span.until;
        }
        Ok(None)
    }

    /// The largest timestamp from the log start on. The summary's may be that of a deleted record.
    pub(crate) async fn max_time(
        self: &Arc<Self>,
        id: PartitionId,
        log: &RemoteLog,
    ) -> Result<i64> {
        let Some(summary) = log.manifest else { return Ok(-1) };
        let (manifest, first) =
            (self.manifest(id, summary).await?, self.entry_at(id, log, log.start).await?);
        let page = match entries_from(&manifest.pages, log.start).first() {
            Some(page) => self.page(id, *page).await?,
            None => Arc::default(),
        };
        let index = self.index(id, first).await?;
        let entries = manifest.pages.iter().chain(&*page).chain(&manifest.tail);
        let spans = entries.map(|it| it.span).chain(index.blocks.iter().map(|it| it.span));
        let live = log.start..log.end;
        let whole = spans.filter(|it| live.contains(&it.from)).map(|it| it.max_timestamp).max();
        let Some(block) = index.blocks_from(log.start).first() else {
            return Ok(whole.unwrap_or(-1));
        };
        let bytes = self.block(id, first, *block).await?;
        let partial = blocking(move || object::max_time(&bytes, &live)).await;
        Ok(partial.map_err(|lost| unavailable(lost.to_string()))?.max(whole).unwrap_or(-1))
    }
}

impl RemoteStorage for Reader {
    fn max_time<'a>(&'a self, id: PartitionId, log: &'a RemoteLog) -> BoxFuture<'a, Result<i64>> {
        self.bucket.max_time(id, log).boxed()
    }

    fn read<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> BoxFuture<'a, Result<RemoteBatches>> {
        self.bucket.read(id, log, offsets, max_bytes).boxed()
    }

    fn find_time<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offsets: Range<Offset>,
        timestamp_ms: i64,
    ) -> BoxFuture<'a, Result<Option<(Offset, i64)>>> {
        self.bucket.find_time(id, log, offsets, timestamp_ms).boxed()
    }

    fn time_near<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offset: Offset,
    ) -> BoxFuture<'a, Result<i64>> {
        async move {
            let entry = self.bucket.entry_at(id, log, offset).await?;
            // The size of a backlog must not depend on its first object.
            let index = match self.bucket.index(id, entry).await {
                Err(error) if is_unreadable(&error) => return Ok(entry.span.first_timestamp),
                index => index?,
            };

            let span = index.blocks_from(offset).first().map_or(entry.span, |block| block.span);
            Ok(span.first_timestamp)
        }
        .boxed()
    }

    fn raise_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<()>> {
        let command = RemoteCommand::RaiseStart { id, epoch, start };
        self.metadata.administer(command, deadline).map(|result| result.map(drop)).boxed()
    }

    fn downloads(&self) -> watch::Receiver<()> {
        self.bucket.downloads.subscribe()
    }
}
