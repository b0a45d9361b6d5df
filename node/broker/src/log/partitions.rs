//! The read path of all operations, wherever the leader is.

use super::decompression::Decompression;
use super::payload;
use crate::forward::{connection_lost, leader_changed};
use crate::{PeerResponse, Peers};
use futures::future::BoxFuture;
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::{BatchOptions, Compression, ProducerSequence};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::produce_request::Payload;
use ottla_proto::v1::{self, ErrorReason as R, fetch_response};
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, Offset, PartitionId, TopicId};
use ottla_replication::{FetchOptions, Fetched, Isolation, Replicas};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time for the response of another node, in addition to its wait for records.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a replaced leader may still take to respond.
const HANDOVER: Duration = Duration::from_millis(200);

const ELECTION_BACKOFF: Duration = Duration::from_millis(100);

/// The replicas that may serve a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// This node, if it is the leader.
    Leader,
    /// This node, if it is the leader or an in-sync follower.
    Replica,
    /// This node's replica, or else the leader on another node.
    Anywhere,
    /// The leader, on any node. A follower may lack the latest acknowledged records.
    AnyLeader,
}

/// The parameters of one read.
#[derive(Clone)]
pub struct FetchParams {
    pub topic: String,
    /// Fails the read if the topic was re-created.
    pub topic_id: Option<TopicId>,
    pub partition: u32,
    pub offset: Offset,
    /// The first batch is returned even if it is larger.
    pub max_bytes: usize,
    /// How long to wait for the first record.
    pub wait: Duration,
    pub from: ReadFrom,
    pub isolation: Isolation,
}

impl FetchParams {
    /// A read of committed records from any node.
    pub(crate) fn committed(
        topic: &str,
        partition: u32,
        offset: Offset,
        max_bytes: usize,
        wait: Duration,
    ) -> Self {
        let (from, isolation) = (ReadFrom::Anywhere, Isolation::ReadCommitted);
        Self {
            topic: topic.to_owned(),
            topic_id: None,
            partition,
            offset,
            max_bytes,
            wait,
            from,
            isolation,
        }
    }
}

/// Decoded records.
pub(crate) struct Records {
    pub(crate) records: Vec<v1::ConsumedRecord>,
    /// The offset to continue from.
    pub(crate) next: Offset,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
}

/// Accesses partitions without authorization or retries.
#[derive(Clone)]
pub(crate) struct Partitions {
    pub(crate) metadata: Metadata,
    pub(crate) node_id: NodeId,
    pub(super) replicas: Replicas,
    pub(super) peers: Arc<dyn Peers>,
    pub(crate) decompression: Decompression,
}

impl Partitions {
    pub(crate) fn new(
        node_id: NodeId,
        metadata: Metadata,
        replicas: Replicas,
        peers: Arc<dyn Peers>,
        decompression_jobs: usize,
    ) -> Self {
        Self {
            metadata,
            node_id,
            replicas,
            peers,
            decompression: Decompression::new(decompression_jobs),
        }
    }

    /// Reads stored batches. `reserve` runs once there is data, before it is read into memory.
    pub(crate) async fn fetch(
        &self,
        params: &FetchParams,
        reserve: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<Fetched, ApiError> {
        let FetchParams { partition, offset, max_bytes, wait, isolation, .. } = *params;
        let topic = &*params.topic;
        let allow_follower = matches!(params.from, ReadFrom::Replica | ReadFrom::Anywhere);
        let options =
            FetchOptions { topic, partition, offset, max_bytes, wait, allow_follower, isolation };
        let fetch = async {
            match self.replicas.fetch(options, reserve).await {
                Err(ApiError { reason: R::NotLeader, leader: Some(leader), .. })
                    if matches!(params.from, ReadFrom::Anywhere | ReadFrom::AnyLeader) =>
                {
                    Box::pin(self.fetch_from(&leader, params)).await
                }
                fetched => fetched,
            }
        };
        self.in_topic(topic, params.topic_id, fetch).await
    }

    /// Runs a read that finds its topic by name, and fails it if that topic has another ID or is being restored.
    pub(crate) async fn in_topic<T>(
        &self,
        topic: &str,
        expected: Option<TopicId>,
        read: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        self.check_topic(topic, expected)?;
        let result = read.await;
        // Ids are never reused, so one that matches before and after also matched in between. An
        // error, too, may concern a newer topic.
        self.check_topic(topic, expected)?;
        result
    }

    fn check_topic(&self, topic: &str, expected: Option<TopicId>) -> Result<(), ApiError> {
        self.metadata.image().check_restored(topic)?;
        check_topic_id(&self.replicas.images().borrow(), topic, expected)
    }

    async fn fetch_from(&self, leader: &Leader, params: &FetchParams) -> Result<Fetched, ApiError> {
        let isolation = match params.isolation {
            Isolation::ReadCommitted => v1::IsolationLevel::ReadCommitted,
            Isolation::ReadUncommitted => v1::IsolationLevel::ReadUncommitted,
        };
        let request = v1::FetchRequest {
            topic: params.topic.clone(),
            // The leader's metadata may be older or newer than this node's.
            topic_id: params.topic_id.map(|id| id.to_wire().into()).unwrap_or_default(),
            partition: params.partition,
            offset: params.offset,
            max_bytes: u32::try_from(params.max_bytes).unwrap_or(u32::MAX),
            max_wait_ms: u32::try_from(params.wait.as_millis()).unwrap_or(u32::MAX),
            isolation: isolation.into(),
            // A stored batch always fits in a response; its decoded records may not.
            format: v1::PayloadFormat::RecordBatches.into(),
            ..Default::default()
        };
        let response = self.peers.fetch(leader, request, params.wait + RESPONSE_TIMEOUT);
        let response =
            self.while_leading((&params.topic, params.partition), leader, response).await?;
        // Only the log's index uses the last stable offset of an aborted transaction.
        let aborted = |v1::AbortedTransaction { producer_id, first_offset, last_offset }| {
            AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset: 0 }
        };
        Ok(Fetched {
            batches: match response.payload {
                Some(fetch_response::Payload::RecordBatches(batches)) => batches,
                _ => Default::default(),
            },
            aborted: response.aborted.into_iter().map(aborted).collect(),
            high_watermark: response.high_watermark,
            last_stable_offset: response.last_stable_offset.unwrap_or(response.high_watermark),
            log_start: response.log_start_offset,
            leader_epoch: LeaderEpoch(response.leader_epoch),
        })
    }

    /// Runs a request here or, if another node leads the partition, there. Waits for an election or
    /// the key index. The request must be authorized and charged here, because `remote` uses this node's identity.
    pub(crate) async fn on_leader<'a, T>(
        &self,
        partition: (&str, u32),
        deadline: Instant,
        local: impl Fn() -> BoxFuture<'a, Result<T, ApiError>>,
        remote: impl Fn(&Leader, Duration) -> PeerResponse<T>,
    ) -> Result<T, ApiError> {
        loop {
            let result = match local().await {
                Err(ApiError { reason: R::NotLeader, leader: Some(leader), .. }) => {
                    self.while_leading(
                        partition,
                        &leader,
                        remote(&leader, deadline - Instant::now()),
                    )
                    .await
                }
                result => result,
            };
            let is_transient = result.as_ref().is_err_and(|error| {
                matches!(
                    error.reason,
                    R::NotLeader | R::LeaderNotAvailable | R::ShuttingDown | R::KeyIndexUnavailable
                )
            });
            if !is_transient || Instant::now() + ELECTION_BACKOFF >= deadline {
                return result;
            }
            sleep(ELECTION_BACKOFF).await;
        }
    }

    /// Waits for a leader's response, but only briefly once another node leads: it may be frozen.
    pub(super) async fn while_leading<T>(
        &self,
        (topic, index): (&str, u32),
        leader: &Leader,
        response: PeerResponse<T>,
    ) -> Result<T, ApiError> {
        let is_replaced = |image: &Arc<Image>| {
            let id = image.topic_by_name(topic).map(|topic| PartitionId { topic: topic.id, index });
            id.is_some_and(|id| leader_changed(image, id, leader))
        };
        let replaced = async {
            drop(self.metadata.images().wait_for(is_replaced).await);
            sleep(HANDOVER).await;
        };
        tokio::select! {
            biased;
            response = response => response.map_err(connection_lost),
            () = replaced => Err(ApiError::new(R::LeadershipLost, "the leader was replaced")),
        }
    }

    /// Encodes records as the first batch of a producer's epoch. The batch is compressed if it would
    /// exceed `limit` otherwise.
    pub(crate) async fn encode(
        &self,
        records: Vec<v1::Record>,
        (id, epoch): (i64, i16),
        limit: usize,
    ) -> Result<Payload, ApiError> {
        let producer = Some(ProducerSequence { id, epoch, base_sequence: 0 });
        let now_ms = self.metadata.clock().now_ms();
        let encode = move |records, compression| {
            let options = BatchOptions { producer, compression, ..BatchOptions::default() };
            payload::encode(v1::RecordSet { records }, &options, now_ms)
        };
        let batch = match encode(records.clone(), Compression::None) {
            Ok(batch) if batch.len() <= limit => batch,
            _ => self.decompression.run(move || encode(records, Compression::Zstd)).await??,
        };
        Ok(Payload::RecordBatch(batch.freeze()))
    }

    /// Reads and decodes records.
    pub(crate) async fn records(&self, params: FetchParams) -> Result<Records, ApiError> {
        let Fetched { batches, aborted, log_start, high_watermark, .. } =
            self.fetch(&params, async { Ok(()) }).await?;
        let (records, next) = self
            .decompression
            .records((batches, aborted), params.offset, payload::DecodeLimits::NONE)
            .await?;
        Ok(Records { records, next, log_start, high_watermark })
    }
}

pub(super) fn check_topic_id(
    image: &Image,
    topic: &str,
    expected: Option<TopicId>,
) -> Result<(), ApiError> {
    // The partition lookup reports an unknown topic.
    match expected.and_then(|id| image.topic_by_name(topic).filter(|it| it.id != id)) {
        Some(found) => {
            let message = format!("topic {topic:?} was deleted and recreated since it was read");
            Err(ApiError::new(R::UnknownTopic, message).with("topic_id_now", found.id))
        }
        None => Ok(()),
    }
}
