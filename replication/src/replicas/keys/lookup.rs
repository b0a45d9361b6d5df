//! Finds a key's records through the index of a partition that this node leads.

use super::page::Page;
use super::{KeyPage, KeyQuery};
use crate::local::indexer::Indexer;
use crate::local::state::partition::Partition;
use crate::replicas::{Replicas, offline};
use crate::{FetchOptions, Isolation, ReplicaStatus};
use bytes::Bytes;
use futures::FutureExt as _;
use ottla_commitlog::Direction::{self, NewestFirst, OldestFirst};
use ottla_commitlog::format::KeyCondition;
use ottla_commitlog::{KeyIndexStatus, KeyOffsets};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, LeaderEpoch, Offset};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a request waits for the index, before it fails with the progress.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// A page ends early once it has taken this long.
const PAGE_TIME: Duration = Duration::from_secs(1);

const CONCURRENT_DOWNLOADS: usize = 16;

const ALL: Range<Offset> = 0..Offset::MAX;

pub(super) struct Lookup<'a> {
    replicas: &'a Replicas,
    index: Indexer<'a>,
    epoch: LeaderEpoch,
    deadline: Instant,
    /// Records below this offset have turned out to be missing.
    missing_to: AtomicU64,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(
        replicas: &'a Replicas,
        target: &'a Arc<Partition>,
        epoch: LeaderEpoch,
        deadline: Instant,
    ) -> Result<Self, ApiError> {
        let context = &replicas.context;
        let index = Indexer::of(context, target).ok_or_else(|| context.not_leader(target.id))?;
        if context.images.borrow().remote.restoring.contains(&target.id) {
            return Err(index.unavailable("the partition is being restored"));
        }
        Ok(Self { replicas, index, epoch, deadline, missing_to: 0.into() })
    }

    /// Fails once the leadership has ended, after which the log may have changed.
    fn status(&self) -> Result<ReplicaStatus, ApiError> {
        let Indexer { context, partition, .. } = self.index;
        partition
            .leading()
            .filter(|it| it.leader_epoch == self.epoch)
            .ok_or_else(|| context.not_leader(partition.id))
    }

    /// Limits `work` to the request's deadline, and to this leadership.
    pub(super) async fn in_time<T>(
        &self,
        work: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let result = timeout_at(self.deadline, work).await;
        self.status()?;
        result.map_err(|_| self.index.unavailable("the lookup timed out"))?
    }

    /// Waits until the index covers everything below `goal`.
    pub(super) async fn catch_up(&self, goal: Offset) -> Result<KeyIndexStatus, ApiError> {
        let index = &self.index;
        if let Some(status) = index.covers(goal) {
            return Ok(status);
        }
        index.partition.index_needed.notify_one();
        let advance = async {
            loop {
                let turn = index.partition.indexing.lock().await;
                let committed = self.status()?.high_watermark;
                index
                    .log
                    .config()
                    .key_index
                    .ok_or_else(|| index.unavailable("it is not enabled on this node"))?;
                let has_advanced =
                    index.covers(goal).is_none() && index.step(&index.threads.requests).await?;
                drop(turn);
                if let Some(status) = index.covers(goal) {
                    return Ok(status);
                }
                if !has_advanced {
                    let has_moved = |now: &ReplicaStatus| {
                        (now.leader_epoch, now.high_watermark) != (self.epoch, committed)
                    };
                    index.partition.published.leader_until(has_moved).await;
                }
            }
        };
        Box::pin(timeout_at(self.deadline.min(Instant::now() + CATCH_UP_TIMEOUT), advance))
            .await
            .map_err(|_| {
                let end = index.log.key_index_status().map_or(0, |it| it.offsets.end);
                let cause = if index.log.last_stable_offset(goal) <= end {
                    ", where a transaction is open"
                } else {
                    ""
                };
                index.unavailable(format!("it has reached offset {end} of {goal}{cause}"))
            })?
    }

    /// Searches the records below `goal`, or else all that are committed.
    async fn find(
        &self,
        key: &Bytes,
        offsets: Range<Offset>,
        direction: Direction,
        limit: usize,
        goal: Option<Offset>,
    ) -> Result<KeyOffsets, ApiError> {
        let index = &self.index;
        loop {
            // In this order, a record is ignored as deleted only if its successors are searched.
            let start = index.partition.log_start();
            let goal = goal
                .unwrap_or(self.status()?.high_watermark)
                .max(index.log.cleaned_to())
                .max(start);
            self.catch_up(goal).await?;
            let (log, key, offsets) =
                (Arc::clone(index.log), key.clone(), offsets.start.max(start)..offsets.end);
            let queues = &index.threads.lookups;
            let queue = &queues[index.partition.id.index as usize % queues.len()];
            let found = queue
                .run(&index.context.inline_io, move || {
                    log.find_key(&key, offsets, direction, limit)
                })
                .await
                .map_err(|lost| index.unavailable(lost))?
                .map_err(|error| index.unavailable(error))?;
            // Damage may have set the index back.
            if let Some(found) = found.filter(|it| it.indexed_to >= goal) {
                self.missing_to.fetch_max(found.sparse_to, Relaxed);
                return Ok(found);
            }
        }
    }

    /// Fills a page from the local log and the bucket.
    async fn read(&self, mut page: Page) -> Result<Page, ApiError> {
        let Indexer { context, partition, log, threads } = self.index;
        let failed = |error: String| offline(&context.name(partition.id), &error);
        let (started, mut prefetched) = (Instant::now(), BTreeSet::new());
        let mut pool = if page.is_long { &threads.histories } else { &threads.requests };
        while let Some(offset) =
            page.next().filter(|_| page.records.is_empty() || started.elapsed() < PAGE_TIME)
        {
            let mut downloaded = None;
            if offset < log.bounds().start {
                self.prefetch(&page, &mut prefetched);
                let (wait, isolation) = (Duration::ZERO, Isolation::ReadUncommitted);
                let options = FetchOptions {
                    topic: "",
                    partition: partition.id.index,
                    offset,
                    max_bytes: 1,
                    wait,
                    allow_follower: false,
                    isolation,
                };
                match Box::pin(self.replicas.fetch_remote(
                    partition,
                    options,
                    offset,
                    &self.status()?,
                ))
                .await
                {
                    Err(error) if error.reason == ErrorReason::OffsetOutOfRange => {
                        page.pending.pop_front();
                        continue;
                    }
                    fetched => downloaded = Some(fetched?.batches),
                }
            }
            let log = Arc::clone(log);
            let filled = pool.run(move || page.fill(&log, downloaded)).await;
            pool = &threads.histories;
            page = filled
                .map_err(|lost| failed(lost.to_string()))?
                .map_err(|error| failed(error.to_string()))?;
        }
        self.missing_to.fetch_max(page.missing_to, Relaxed);
        Ok(page)
    }

    /// Starts the downloads of a page's next records. The storage keeps their results.
    fn prefetch(&self, page: &Page, finished: &mut BTreeSet<Offset>) {
        let Indexer { context, partition, log, .. } = self.index;
        let Some((storage, remote)) = context.remote.as_ref().zip(partition.remote()) else {
            return;
        };
        let evicted = remote.start..remote.end.min(log.bounds().start);
        for &offset in
            page.pending.iter().take(CONCURRENT_DOWNLOADS).filter(|it| evicted.contains(it))
        {
            if !finished.contains(&offset)
                && storage
                    .read(partition.id, &remote, offset..evicted.end, 1)
                    .now_or_never()
                    .is_some()
            {
                finished.insert(offset);
            }
        }
    }

    /// The key's last record below the returned offset, which is at least the high watermark.
    async fn latest(&self, key: &Bytes) -> Result<(Option<v1::ConsumedRecord>, Offset), ApiError> {
        let mut newest = self.find(key, ALL, NewestFirst, 1, None).await?;
        let mut candidate = newest.offsets.clone();
        while let [offset] = candidate[..] {
            if let Some(record) = self.read(Page::new(candidate, 1)).await?.records.pop() {
                return Ok((Some(record), newest.indexed_to));
            }
            // The record is gone, perhaps only because a newer one has replaced it meanwhile.
            let before =
                std::mem::replace(&mut newest, self.find(key, ALL, NewestFirst, 1, None).await?);
            candidate = match newest.offsets == before.offsets {
                true => self.find(key, 0..offset, NewestFirst, 1, Some(offset)).await?.offsets,
                false => newest.offsets.clone(),
            };
        }
        Ok((None, newest.indexed_to))
    }

    pub(super) async fn prepare(
        &self,
        condition: &v1::KeyCondition,
    ) -> Result<KeyCondition, ApiError> {
        let (key, expected, log) = (&condition.key, condition.version, self.index.log);
        let found = self.find(key, ALL, NewestFirst, 1, Some(log.key_horizon(self.epoch))).await?;
        let (mut indexed, mut indexed_to) = (found.offsets.first().copied(), found.indexed_to);
        // A local entry may have outlived its record, and a condition must agree with a read.
        let local = indexed.filter(|it| *it >= log.bounds().start);
        if local > expected || indexed.is_some_and(|it| it < log.cleaned_to()) {
            let (record, searched_to) = Box::pin(self.latest(key)).await?;
            (indexed, indexed_to) = (record.map(|it| it.offset), searched_to);
        }
        Ok(KeyCondition {
            hash: self.index.context.shared.hash_key(key),
            expected,
            indexed,
            indexed_to,
        })
    }

    /// Adds what was indexed since `prepare`. Unlike that, it reads no record.
    pub(super) async fn refresh(
        &self,
        key: &Bytes,
        condition: &mut KeyCondition,
    ) -> Result<(), ApiError> {
        let newer = self.find(key, condition.indexed_to..Offset::MAX, NewestFirst, 1, None).await?;
        condition.indexed = newer.offsets.first().copied().or(condition.indexed);
        condition.indexed_to = newer.indexed_to;
        Ok(())
    }

    pub(super) async fn page(&self, query: &KeyQuery) -> Result<KeyPage, ApiError> {
        let KeyQuery { ref key, direction, from, max_records, max_bytes } = *query;
        let finish = |version, records, next| KeyPage {
            version,
            records,
            next,
            cleaned_to: self
                .index
                .partition
                .log_start()
                .max(self.index.log.cleaned_to())
                .max(self.missing_to.load(Relaxed)),
        };
        let (Some(latest), _) = self.latest(key).await? else {
            return Ok(finish(None, Vec::new(), None));
        };
        let version = latest.offset;
        let offsets = match direction {
            OldestFirst => from.unwrap_or(0)..Offset::MAX,
            NewestFirst => 0..from.map_or(Offset::MAX, |it| it.saturating_add(1)),
        };
        // It is not read again, because compaction may remove it meanwhile.
        let mut latest = offsets.contains(&version).then_some(latest);
        let mut page = Page::new(Vec::new(), max_bytes);
        if let Some(first) = latest.take_if(|_| direction == NewestFirst) {
            page.push(first);
        }
        let limit = max_records - page.records.len();
        if limit == 0 {
            return Ok(finish(Some(version), page.records, version.checked_sub(1)));
        }
        let older = offsets.start..offsets.end.min(version);
        let mut older = self.find(key, older, direction, limit + 1, Some(version)).await?.offsets;
        let beyond = older.get(limit).copied();
        older.truncate(limit);
        page.set_pending(older);
        let mut page = self.read(page).await?;
        let next = page.pending.front().copied().or(beyond).or_else(|| {
            let last = latest?;
            (page.records.len() == max_records || !page.push(last)).then_some(version)
        });
        Ok(finish(Some(version), page.records, next))
    }
}
