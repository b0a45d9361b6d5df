//! Makes the bucket complete: every node uploads what it leads, and then one stores a catalog.

use super::positions;
use crate::Broker;
use crate::operation::{Call, Operation};
use crate::peers::address_of;
use futures::FutureExt as _;
use futures::future::join_all;
use ottla_metadata::records::Tiering;
use ottla_proto::internal::v1::{FlushNodeRequest, FlushNodeResponse, FlushedPartition};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const MAX_PROBLEMS: usize = 1_000;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

pub(crate) struct FlushReport {
    /// What may still be missing in the bucket.
    pub(crate) incomplete: Vec<String>,
    /// The partitions for which no leader responded.
    unconfirmed: Vec<PartitionId>,
}

/// Leaves time for the next step, and for the response.
fn before(deadline: Instant) -> Instant {
    deadline - (deadline - Instant::now()) / 8
}

async fn within<T>(
    deadline: Instant,
    step: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let late = |_| ApiError::new(R::RemoteStorageUnavailable, "the flush timed out");
    timeout_at(deadline, step).await.map_err(late)?
}

impl Operation for v1::FlushBucketRequest {
    type Response = v1::FlushBucketResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let incomplete = flush_with_retries(broker, before(deadline)).boxed().await?;
        Ok(v1::FlushBucketResponse { header: broker.header(), incomplete })
    }
}

impl Operation for FlushNodeRequest {
    type Response = FlushNodeResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        flush_node(broker, deadline).boxed().await
    }
}

/// Repeats a flush that a failover interrupted, once the partitions have leaders again.
async fn flush_with_retries(broker: &Broker, deadline: Instant) -> Result<Vec<String>, ApiError> {
    let mut report = flush(broker, deadline).boxed().await?;
    while !report.unconfirmed.is_empty() && Instant::now() + 2 * RETRY_BACKOFF < deadline {
        sleep(RETRY_BACKOFF).await;
        let image = broker.metadata.image();
        let is_ready = |id| image.partitions.get(id).is_none_or(|it| it.leader.is_some());
        if report.unconfirmed.iter().any(is_ready) {
            report = flush(broker, deadline).boxed().await.unwrap_or(report);
        }
    }
    Ok(report.incomplete)
}

pub(crate) async fn flush(broker: &Broker, deadline: Instant) -> Result<FlushReport, ApiError> {
    let tier = broker.bucket(R::InvalidRequest)?;
    within(deadline, tier.check_writable()).await?;
    let (image, uploads_end) = (broker.metadata.current_image(deadline).await?, before(deadline));
    let nodes = Vec::from_iter(image.brokers.values().filter(|node| !node.fenced));
    let calls = nodes.iter().map(|node| match node.node_id == broker.node_id {
        true => flush_node(broker, uploads_end).boxed(),
        false => broker.peers.flush_node(
            &address_of(node),
            FlushNodeRequest {},
            uploads_end - Instant::now(),
        ),
    });
    let calls = Vec::from_iter(calls.map(|call| within(uploads_end, call)));
    let (mut incomplete, mut flushed) = (Vec::new(), BTreeMap::new());
    for (node, response) in nodes.iter().zip(join_all(calls).await) {
        let response = response
            .map_err(|it| incomplete.push(format!("node {}: {}", node.node_id, it.message)));
        for FlushedPartition { topic_id, partition, problem } in
            response.unwrap_or_default().partitions
        {
            flushed.insert((Some(node.node_id), TopicId::from_wire(&topic_id), partition), problem);
        }
    }
    within(deadline, tier.flush_catalog()).await?;
    let mut expected = Vec::from_iter(positions::slots(&image).into_iter().map(|(id, ..)| id));
    for topic in image.topics.values().filter(|topic| topic.tiering() != Tiering::Off) {
        match topic.uploads() {
            true => expected.extend(image.partitions_of(topic.id).map(|(id, _)| id)),
            false => incomplete.push(format!("{}: remote.log.copy.disable is set", topic.name)),
        }
    }
    let mut unconfirmed = Vec::new();
    for id in expected {
        let problem = flushed.remove(&(image.partitions[&id].leader, Some(id.topic), id.index));
        let problem = problem.unwrap_or_else(|| {
            unconfirmed.push(id);
            Some("no leader has confirmed its upload".to_owned())
        });
        let name = &image.topics[&id.topic].name;
        incomplete.extend(problem.map(|problem| format!("{name}-{}: {problem}", id.index)));
    }
    // Any node may have found damage.
    for ((_, topic, index), problem) in flushed {
        let found = topic.and_then(|id| image.topics.get(&id)).zip(problem);
        let text = found.map(|(topic, problem)| format!("{}-{index}: {problem}", topic.name));
        incomplete.extend(text.filter(|it| !incomplete.contains(it)));
    }
    incomplete.truncate(MAX_PROBLEMS);
    Ok(FlushReport { incomplete, unconfirmed })
}

async fn flush_node(broker: &Broker, deadline: Instant) -> Result<FlushNodeResponse, ApiError> {
    let tier = broker.bucket(R::InvalidRequest)?;
    broker.metadata.current_image(deadline).await?;
    tier.check_writable().await?;
    let positions = positions::store(broker, tier, true).await?.into_iter().map(|id| (id, None));
    let entry = |(id, problem): (PartitionId, _)| FlushedPartition {
        topic_id: id.topic.to_wire().into(),
        partition: id.index,
        problem,
    };
    let logs = tier.flush_logs(before(deadline)).await;
    let damage = tier.check_damage().await.into_iter().map(|(id, problem)| (id, Some(problem)));
    Ok(FlushNodeResponse { partitions: positions.chain(logs).chain(damage).map(entry).collect() })
}
