//! Reads one partition from an offset on: in order, without duplicates or gaps, also when its
//! leader changes.
//!
//! Not its job: sharing partitions among consumers.

use crate::backoff::Deadline;
use crate::consumer::fetch::batch::{Answer, Credit, MAX_UNPACKED_BYTES, ReadBatch};
use crate::consumer::fetch::credit::{self, ConsumeStream};
use crate::consumer::start_position::StartPosition;
use crate::consumer::types::IsolationLevel;
use crate::leader::{LeaderSearch, Waits};
use crate::metadata::FoundLeader;
use crate::{Client, ClientError};
use futures::stream::{self, Stream, TryStreamExt};
use ottla_commitlog::format::Record;
use ottla_proto::{ApiError, TopicId, v1};
use std::time::Duration;
use tokio::time::Instant;
use v1::fetch_response::Payload;

/// A stream that lasted this long has worked. The error that ends it is a new failure, with
/// the whole recovery time.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// How long to read from a leader before trying a follower in the reader's rack again. By then
/// its failure should be over, and such rare switches cost little.
const FOLLOWER_AGAIN: Duration = Duration::from_secs(30);

/// Configuration for a [`PartitionReader`].
#[derive(Clone, Debug)]
pub struct ReaderOptions {
    /// Maximum number of records the node may send ahead of the caller. Defaults to 65,536.
    pub window_records: u64,
    /// Maximum number of bytes the node may send ahead of the caller. A batch that exceeds the
    /// limit is sent on its own. Defaults to 4 MiB.
    pub window_bytes: u64,
    /// How long to search for a working leader after losing the previous one. Defaults to 30
    /// seconds.
    pub recovery_timeout: Duration,
    /// The reader's rack (failure domain). If set, the reader prefers an in-sync follower in this
    /// rack to a leader in another. Followers serve the same records, possibly slightly later.
    pub rack: Option<String>,
    /// The ID of the topic to read. The reader does not switch to a re-created topic with the same
    /// name. Defaults to the ID the topic has when the reader is opened.
    pub topic_id: Option<TopicId>,
    /// The isolation level for transactional records. Defaults to `ReadCommitted`.
    pub isolation: IsolationLevel,
}

impl Default for ReaderOptions {
    fn default() -> Self {
        Self {
            window_records: 64 * 1024,
            window_bytes: 4 * 1024 * 1024,
            recovery_timeout: Duration::from_secs(30),
            rack: None,
            topic_id: None,
            isolation: IsolationLevel::default(),
        }
    }
}

/// Reads the records of one partition in order.
pub struct PartitionReader {
    client: Client,
    topic: String,
    partition: u32,
    options: ReaderOptions,
    /// Offset of the next record to hand out.
    position: u64,
    /// The leader epoch in which the reader reached its position.
    pub(crate) leader_epoch: Option<u32>,
    until: Option<u64>,
    filter: Option<v1::RecordFilter>,
    stream: Option<ConsumeStream>,
    /// The current failure, since the last working stream ended.
    trouble: Option<Trouble>,
    /// When reading from a follower last failed.
    follower_failed: Option<Instant>,
    /// A stream has worked, so the topic exists, or did.
    has_begun: bool,
    /// Credit of records from [`Self::next_kept`] that was not returned yet.
    pub(crate) kept: Credit,
}

impl PartitionReader {
    /// Opens a reader at `start`.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` or `UNKNOWN_PARTITION`, or if no leader responds in time.
    pub async fn open(
        client: &Client,
        topic: &str,
        partition: u32,
        start: StartPosition,
        mut options: ReaderOptions,
    ) -> Result<Self, ClientError> {
        if options.topic_id.is_none() {
            options.topic_id = client.topic_shape(topic).await?.id;
        }
        let position = client.offset_seen(topic, partition, start, options.isolation).await?;
        client.follow(topic);
        Ok(Self {
            client: client.clone(),
            topic: topic.to_owned(),
            partition,
            options,
            position,
            leader_epoch: None,
            until: None,
            filter: None,
            stream: None,
            trouble: None,
            follower_failed: None,
            has_begun: false,
            kept: Credit::default(),
        })
    }

    /// Makes the reader stop at `offset`, exclusive.
    #[must_use]
    pub fn read_until(mut self, offset: u64) -> Self {
        self.until = Some(offset);
        self
    }

    /// Makes the node send only the records that match. Batches can then be empty, and only advance
    /// the position.
    #[must_use]
    pub fn filter(mut self, filter: v1::RecordFilter) -> Self {
        (self.filter, self.stream) = (Some(filter), None);
        self
    }

    /// Returns the ID of the topic being read, if known.
    #[must_use]
    pub fn topic_id(&self) -> Option<TopicId> {
        self.options.topic_id
    }

    /// Whether a node has accepted this reader, even if there were no records yet.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Returns the offset of the next record to read.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Waits for the next batch of records, following leader changes. Returns `None` at the offset
    /// set by [`Self::read_until`].
    ///
    /// # Errors
    ///
    /// Fails with an error such as `OFFSET_OUT_OF_RANGE`, or if no leader is reachable within
    /// `recovery_timeout`. The position is preserved, so the next call resumes from it.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe: the future can be dropped and the call repeated.
    pub async fn next_batch(&mut self) -> Result<Option<ReadBatch>, ClientError> {
        Ok(self.next_kept().await?.map(|(batch, credit)| {
            self.give_back(credit);
            batch
        }))
    }

    /// Like [`Self::next_batch`], but the records take up window until their credit is [given
    /// back](Self::give_back). The future may be dropped and the call repeated.
    pub(crate) async fn next_kept(&mut self) -> Result<Option<(ReadBatch, Credit)>, ClientError> {
        loop {
            if self.until.is_some_and(|until| self.position >= until) {
                self.stream = None;
                return Ok(None);
            }
            if self.kept.unpacked >= MAX_UNPACKED_BYTES {
                // The caller must return credit and call again before more is unpacked.
                if let Some(stream) = &mut self.stream {
                    stream.receive_ahead().await;
                }
                std::future::pending::<()>().await;
            }
            if self.stream.as_ref().is_some_and(|stream| self.should_be_nearer(stream)) {
                self.stream = None;
            }
            if self.stream.is_none() {
                self.recover(None).await?;
            }
            let Some(stream) = &mut self.stream else { continue };
            let leader = stream.leader().clone();
            let answer =
                self.client.while_leading(&self.topic, self.partition, &leader, stream.next());
            let mut answer = match answer.await {
                Ok(answer) => answer,
                Err(error) => {
                    self.recover(Some(error)).await?;
                    continue;
                }
            };
            let (batch, credit) = match answer.read(self.partition, self.position, self.until) {
                Ok(read) => read,
                Err(error) => {
                    // Continuing with the stream would skip the unreadable records.
                    self.stream = None;
                    return Err(error);
                }
            };
            self.leader_epoch = Some(answer.leader_epoch);
            stream.keep(answer);
            stream.received(credit);
            self.kept.add(credit);
            self.position = batch.next_offset;
            if !batch.records.is_empty() || self.filter.is_some() {
                return Ok(Some((batch, credit)));
            }
            self.give_back(credit);
        }
    }

    /// Returns credit, so that the node can send more.
    pub(crate) fn give_back(&mut self, credit: Credit) {
        self.kept.subtract(credit);
        self.grant();
    }

    /// Changes the window, which limits what the node sends ahead.
    pub(crate) fn set_window(&mut self, window: Credit) {
        self.options.window_records = window.records;
        self.options.window_bytes = window.bytes;
        self.grant();
    }

    fn window(&self) -> Credit {
        let (records, bytes) = (self.options.window_records, self.options.window_bytes);
        Credit { records, bytes, unpacked: 0 }
    }

    fn grant(&mut self) {
        let (window, kept) = (self.window(), self.kept);
        if let Some(stream) = &mut self.stream {
            stream.grant(window, kept);
        }
    }

    /// Converts the reader into a stream of batches. The stream ends after the first error.
    pub fn into_batches(self) -> impl Stream<Item = Result<ReadBatch, ClientError>> + Send {
        stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next_batch().await?.map(|batch| (batch, reader)))
        })
    }

    /// Converts the reader into a stream of records. The stream ends after the first error.
    pub fn into_records(self) -> impl Stream<Item = Result<Record, ClientError>> + Send {
        self.into_batches()
            .map_ok(|batch| stream::iter(batch.records.into_iter().map(Ok)))
            .try_flatten()
    }

    /// Opens a new stream at the current position. `lost` is the error that ended the last
    /// one.
    async fn recover(&mut self, mut lost: Option<ClientError>) -> Result<(), ClientError> {
        // Not a failure of the node: the next stream carries a new token.
        let expired = lost.take_if(|error| error.api().is_some_and(ApiError::is_token_expired));
        if let Some(stream) = self.stream.take() {
            if stream.delivered || expired.is_some() || stream.age() >= STABLE_AFTER {
                self.trouble = None;
                self.has_begun = true;
            }
            if stream.from_follower && lost.is_some() {
                self.follower_failed = Some(Instant::now());
            }
            if lost.as_ref().is_some_and(ClientError::is_transport) {
                self.client.pool().discard(stream.connection()).await;
            }
        }
        if lost.as_ref().is_none_or(ClientError::is_retriable)
            && let Some(follower) = self.follower()
        {
            match self.open_stream(follower, true).await {
                Ok(stream) => {
                    self.stream = Some(stream);
                    return Ok(());
                }
                Err(error) => {
                    self.follower_failed = Some(Instant::now());
                    lost = Some(error);
                }
            }
        }
        let new_trouble = || Trouble { since: Instant::now(), waits: Waits::default() };
        let mut trouble = self.trouble.take().unwrap_or_else(new_trouble);
        let deadline = Deadline::at(trouble.since, self.options.recovery_timeout);
        let mut search = LeaderSearch::new(&self.client, &self.topic, self.partition, deadline)
            .after(std::mem::take(&mut trouble.waits));
        let stream = self.reopen(&mut search, lost).await?;
        trouble.waits = search.into_waits();
        self.stream = Some(stream);
        self.trouble = Some(trouble);
        Ok(())
    }

    async fn reopen(
        &self,
        search: &mut LeaderSearch<'_>,
        mut last: Option<ClientError>,
    ) -> Result<ConsumeStream, ClientError> {
        let what = format!("reading {}-{}", self.topic, self.partition);
        loop {
            if let Some(error) = &last {
                if !error.is_retriable() {
                    return Err(error.clone());
                }
                let (topic, partition, position) = (&self.topic, self.partition, self.position);
                tracing::debug!(topic, partition, position, %error, "trying again");
                search.again(&what, error).await?;
            }
            let leader = match search.find().await {
                Ok(leader) => leader,
                Err(error) => return Err(search.conclude(&what, error, last)),
            };
            match self.open_stream(leader, false).await {
                Ok(stream) => return Ok(stream),
                Err(error) => last = Some(error),
            }
        }
    }

    async fn open_stream(
        &self,
        from: FoundLeader,
        allow_follower: bool,
    ) -> Result<ConsumeStream, ClientError> {
        let start = v1::ConsumeStart {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.position,
            format: v1::PayloadFormat::RecordBatches.into(),
            allow_follower,
            topic_id: self.options.topic_id.map(|id| id.to_wire().into()).unwrap_or_default(),
            isolation: self.options.isolation.to_wire().into(),
            filter: self.filter.clone(),
            last_leader_epoch: self.leader_epoch,
        };
        ConsumeStream::open(&self.client, from, start, self.window(), self.kept).await
    }

    /// The follower to read from: one in this reader's rack, unless a follower failed
    /// recently.
    fn follower(&self) -> Option<FoundLeader> {
        if self.follower_failed.is_some_and(|at| at.elapsed() < FOLLOWER_AGAIN) {
            return None;
        }
        let rack = self.options.rack.as_deref()?;
        self.client.metadata().follower_in(rack, &self.topic, self.partition)
    }

    /// Whether to switch from the leader to a follower that is now available.
    fn should_be_nearer(&self, stream: &ConsumeStream) -> bool {
        !stream.from_follower && stream.age() >= FOLLOWER_AGAIN && self.follower().is_some()
    }
}

/// A failure that has lasted since the last working stream.
struct Trouble {
    since: Instant,
    waits: Waits,
}

impl Client {
    /// Fetches one batch of committed records, starting at `offset` and limited to roughly
    /// `max_bytes`. Waits up to `max_wait` for the first record.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `OFFSET_OUT_OF_RANGE`.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: u32,
        offset: u64,
        max_bytes: u32,
        max_wait: Duration,
    ) -> Result<ReadBatch, ClientError> {
        let request = v1::FetchRequest {
            topic: topic.to_owned(),
            partition,
            offset,
            max_bytes,
            max_wait_ms: u32::try_from(max_wait.as_millis()).unwrap_or(u32::MAX),
            format: v1::PayloadFormat::RecordBatches.into(),
            isolation: v1::IsolationLevel::ReadCommitted.into(),
            ..Default::default()
        };
        let deadline = Deadline::after(max_wait.saturating_add(self.options().request_timeout));
        let answer = self.fetch_until(&request, deadline).await?;
        let batches = match answer.payload {
            None => bytes::Bytes::new(),
            Some(Payload::RecordBatches(batches)) => batches,
            Some(Payload::Records(_)) => return Err(credit::decoded_records()),
        };
        let mut answer = Answer {
            batches,
            next_offset: answer.next_offset,
            high_watermark: answer.high_watermark,
            log_start_offset: answer.log_start_offset,
            leader_epoch: answer.leader_epoch,
            aborted: answer.aborted,
        };
        Ok(answer.read(partition, offset, None)?.0)
    }
}
