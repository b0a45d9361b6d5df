//! Reads and writes partitions for the node itself, wherever their leaders are.
//!
//! Not its job: retries, and what is written.

use crate::leaders::Leaders;
use crate::payload;
use crate::unpacking::Unpacking;
use bytes::Bytes;
use ottla_commitlog::AbortedTxn;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::produce_request::Payload;
use ottla_proto::v1::{self, ErrorReason as R, fetch_response};
use ottla_proto::{ApiError, NodeId, Offset, PartitionId};
use ottla_replication::{Acks, FetchOptions, Isolation, ProduceOptions, Replicas, leader_in};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Request;

/// How much longer than a leader waits for records its answer may take.
const ANSWER: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Partitions {
    pub(crate) node_id: NodeId,
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    pub(crate) leaders: Arc<Leaders>,
    pub(crate) unpacking: Unpacking,
}

/// What was read.
pub(crate) struct Found {
    pub(crate) records: Vec<v1::ConsumedRecord>,
    /// Where to go on.
    pub(crate) next: Offset,
    pub(crate) log_start: Offset,
}

impl Partitions {
    /// Writes records, and waits until they are committed.
    ///
    /// # Errors
    /// As any write has them.
    pub(crate) async fn write(
        &self,
        image: &Image,
        (topic, index): (&str, u32),
        records: v1::RecordSet,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let id = image.topic_by_name(topic).map(|topic| PartitionId { topic: topic.id, index });
        let payload = Some(Payload::Records(records));
        match id.and_then(|id| leader_in(image, id)) {
            Some(leader) if leader.node_id != self.node_id => {
                let (topic, partition) = (topic.to_owned(), index);
                let request =
                    v1::ProduceRequest { topic, partition, payload, ..Default::default() };
                let mut request = Request::new(request);
                request.set_timeout(deadline.saturating_duration_since(Instant::now()));
                let written = self.leaders.log(&leader)?.produce(request).await;
                written.map(drop).map_err(|status| ApiError::from_status(&status))
            }
            _ => {
                let batch = payload::batch(payload, None, false, crate::wall_clock::now_ms())?;
                let options = ProduceOptions::new(Acks::All, deadline);
                self.replicas.produce(topic, index, batch, options).await?.wait().await.map(drop)
            }
        }
    }

    /// Reads committed records, from this node's replica if it may answer. Waits for the first.
    ///
    /// # Errors
    /// As any read has them.
    pub(crate) async fn read(
        &self,
        (topic, partition): (&str, u32),
        offset: Offset,
        max_bytes: u32,
        wait: Duration,
    ) -> Result<Found, ApiError> {
        let options = FetchOptions {
            topic,
            partition,
            offset,
            max_bytes: max_bytes as usize,
            wait,
            allow_follower: true,
            isolation: Isolation::ReadCommitted,
        };
        let (batches, aborted, log_start) = match self
            .replicas
            .fetch(options, async { Ok(()) })
            .await
        {
            Ok(found) => (found.batches, found.aborted, found.log_start),
            Err(ApiError { reason: R::NotLeader, leader: Some(leader), .. }) => {
                let mut request = Request::new(v1::FetchRequest {
                    topic: topic.to_owned(),
                    partition,
                    offset,
                    max_bytes,
                    max_wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
                    isolation: v1::IsolationLevel::ReadCommitted.into(),
                    // A stored batch always fits in a response; its decoded records may not.
                    format: v1::PayloadFormat::RecordBatches.into(),
                    ..Default::default()
                });
                request.set_timeout(wait + ANSWER);
                let found = self.leaders.log(&leader)?.fetch(request).await;
                let found = found.map_err(|status| ApiError::from_status(&status))?.into_inner();
                let batches = match found.payload {
                    Some(fetch_response::Payload::RecordBatches(batches)) => batches,
                    _ => Bytes::new(),
                };
                (batches, found.aborted.iter().map(aborted_txn).collect(), found.log_start_offset)
            }
            Err(error) => return Err(error),
        };
        let (records, next) = self.unpacking.records((batches, aborted), offset, u64::MAX).await?;
        Ok(Found { records, next, log_start })
    }
}

fn aborted_txn(aborted: &v1::AbortedTransaction) -> AbortedTxn {
    let v1::AbortedTransaction { producer_id, first_offset, last_offset } = *aborted;
    // Only the log's index uses the last stable offset.
    AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset: 0 }
}
