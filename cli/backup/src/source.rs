//! Reads batches of a partition as they are on its leader's disk.

use anyhow::Context as _;
use bytes::Bytes;
use ottla_client::{Client, IsolationLevel, StartPosition, v1};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::v1::fetch_response::Payload;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Bytes of one response. Together with the number of partitions read at once it bounds the
/// memory.
const FETCH_BYTES: u32 = 4 * 1024 * 1024;

/// How long a leader may wait for records. A new leader may first have to learn that they are
/// committed.
const MAX_WAIT_MS: u32 = 500;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A partition that is copied while it is in use.
pub(crate) trait Log {
    /// Reads from an offset below the end that this isolation level sees.
    async fn fetch(&self, offset: u64, isolation: v1::IsolationLevel) -> anyhow::Result<Fetched>;
}

/// The result of a fetch.
#[derive(Debug)]
pub(crate) enum Fetched {
    /// Whole batches. The first may begin below the offset.
    Batches { batches: Bytes, aborted: Vec<v1::AbortedTransaction>, next_offset: u64 },
    /// The offset is gone: this is where the log starts now.
    StartsAt(u64),
}

pub(crate) struct Source<'a> {
    pub(crate) client: &'a Client,
    pub(crate) topic: &'a v1::TopicMetadata,
    pub(crate) partition: u32,
    /// How long a committed offset may be unreadable.
    pub(crate) timeout: Duration,
}

impl Source<'_> {
    /// The log start offset, or the last stable offset.
    pub(crate) async fn offset(&self, position: StartPosition) -> anyhow::Result<u64> {
        let isolation = IsolationLevel::ReadCommitted;
        Ok(self.client.offset_seen(&self.topic.name, self.partition, position, isolation).await?)
    }
}

impl Log for Source<'_> {
    async fn fetch(&self, offset: u64, isolation: v1::IsolationLevel) -> anyhow::Result<Fetched> {
        let request = v1::FetchRequest {
            last_leader_epoch: None,
            topic: self.topic.name.clone(),
            topic_id: self.topic.topic_id.clone(),
            partition: self.partition,
            offset,
            max_bytes: FETCH_BYTES,
            max_wait_ms: MAX_WAIT_MS,
            format: v1::PayloadFormat::RecordBatches.into(),
            allow_follower: false,
            isolation: isolation.into(),
            max_decoded_bytes: 0,
            filter: None,
        };
        let place = || format!("{}-{} at offset {offset}", request.topic, request.partition);
        let started = Instant::now();
        loop {
            // A new leader may not know yet that the offset is committed.
            let obstacle = match self.client.fetch_raw(&request).await {
                Ok(response) if response.next_offset > offset => return batches(response),
                Ok(response) => format!("committed up to {}", response.high_watermark),
                Err(error) if error.is(R::OffsetOutOfRange) => {
                    match error.api().and_then(log_start) {
                        Some(start) if start > offset => return Ok(Fetched::StartsAt(start)),
                        _ => error.to_string(),
                    }
                }
                Err(error) => return Err(error).with_context(place),
            };
            anyhow::ensure!(
                started.elapsed() < self.timeout,
                "cannot read {}: {obstacle}",
                place()
            );
            sleep(RETRY_BACKOFF).await;
        }
    }
}

fn batches(response: v1::FetchResponse) -> anyhow::Result<Fetched> {
    let batches = match response.payload {
        None => Bytes::new(),
        Some(Payload::RecordBatches(batches)) => batches,
        Some(Payload::Records(_)) => anyhow::bail!("a node sent records instead of batches"),
    };
    Ok(Fetched::Batches { batches, aborted: response.aborted, next_offset: response.next_offset })
}

fn log_start(error: &ApiError) -> Option<u64> {
    error.metadata.get("log_start_offset")?.parse().ok()
}
