//! Workers for both ports that send only what a test tells them to.

use crate::queue_edges::PATIENCE;
use anyhow::Context as _;
use ottla_chaos::kafka::Connection;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;
use v1::share_group_service_client::ShareGroupServiceClient;

/// A `Work` stream for the queue and the topic of one name.
pub(crate) struct WorkStream {
    requests: mpsc::UnboundedSender<v1::WorkRequest>,
    responses: Streaming<v1::WorkResponse>,
}

impl WorkStream {
    pub(crate) async fn open(channel: Channel, name: &str) -> anyhow::Result<Self> {
        let (requests, outgoing) = mpsc::unbounded_channel();
        let start = Some(v1::WorkStart {
            group: name.to_owned(),
            topics: vec![name.to_owned()],
            ..Default::default()
        });
        requests.send(v1::WorkRequest { start, ..Default::default() })?;
        let mut service = ShareGroupServiceClient::new(channel);
        let responses = service.work(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
        let mut stream = Self { requests, responses };
        stream.next().await?;
        Ok(stream)
    }

    pub(crate) async fn next(&mut self) -> anyhow::Result<v1::WorkResponse> {
        timeout(PATIENCE, self.responses.message()).await??.context("the stream ended")
    }

    /// Adds credit, and returns the jobs of the next response.
    pub(crate) async fn take(&mut self, add_credit: u32) -> anyhow::Result<Vec<v1::SharedJob>> {
        self.requests.send(v1::WorkRequest { add_credit, ..Default::default() })?;
        Ok(self.next().await?.jobs)
    }

    /// Does not wait for the result.
    pub(crate) fn accept(&self, job: &v1::SharedJob) -> anyhow::Result<()> {
        let settlements = vec![job.settlement(v1::Verdict::Accept)];
        Ok(self.requests.send(v1::WorkRequest { settlements, ..Default::default() })?)
    }

    /// Returns why the settlement failed, if it did.
    pub(crate) async fn settle(
        &mut self,
        job: &v1::SharedJob,
        verdict: v1::Verdict,
    ) -> anyhow::Result<Option<v1::ErrorReason>> {
        let settlement = job.settlement(verdict);
        self.requests
            .send(v1::WorkRequest { settlements: vec![settlement], ..Default::default() })?;
        let response = self.next().await?;
        let ([settled], []) = (&response.settled[..], &response.jobs[..]) else {
            anyhow::bail!("expected one result and no job");
        };
        Ok(settled.error.as_ref().map(v1::Error::reason))
    }
}

/// A Kafka share session for partition 0 of a topic, in the group with the topic's name.
pub(crate) struct ShareSession {
    connection: Connection,
    topic: v1::TopicMetadata,
    epoch: i32,
}

impl ShareSession {
    pub(crate) const MEMBER: &str = "member";

    pub(crate) fn new(connection: Connection, topic: v1::TopicMetadata) -> Self {
        Self { connection, topic, epoch: 0 }
    }

    /// Accepts an offset, if there is one, and fetches. Also returns the throttle time.
    pub(crate) async fn fetch(
        &mut self,
        accept: Option<i64>,
    ) -> anyhow::Result<(ShareFetchedPartition, i32)> {
        let batch = |at| AcknowledgementBatch {
            first_offset: at,
            last_offset: at,
            acknowledge_types: vec![1],
        };
        let acknowledgement_batches = accept.map(batch).into_iter().collect();
        let partitions =
            vec![AcknowledgedPartition { partition_index: 0, acknowledgement_batches }];
        let topic = ShareFetchTopic { topic_id: self.topic.topic_id[..].try_into()?, partitions };
        let request = ShareFetchRequest {
            group_id: Some(self.topic.name.clone()),
            member_id: Some(Self::MEMBER.to_owned()),
            share_session_epoch: self.epoch,
            max_wait_ms: 500,
            max_records: 500,
            topics: if self.epoch == 0 || accept.is_some() { vec![topic] } else { Vec::new() },
            ..Default::default()
        };
        self.epoch += 1;
        let mut response = self.connection.ask(1, &request).await?;
        assert_eq!(response.error_code, ErrorCode::None);
        let partition = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        Ok((partition.unwrap_or_default(), response.throttle_time_ms))
    }

    /// Fetches until it gets jobs, and returns their offsets.
    pub(crate) async fn take(&mut self) -> anyhow::Result<Vec<i64>> {
        let fetching = async {
            loop {
                let acquired = self.fetch(None).await?.0.acquired_records;
                if !acquired.is_empty() {
                    return Ok(acquired
                        .iter()
                        .flat_map(|one| one.first_offset..=one.last_offset)
                        .collect());
                }
            }
        };
        timeout(PATIENCE, fetching).await?
    }
}
