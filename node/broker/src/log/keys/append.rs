//! Conditional appends.

use super::open_topic;
use crate::log::{Discarded, Produce, check_not_internal};
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use futures::FutureExt as _;
use ottla_metadata::image::Topic;
use ottla_proto::v1::{self, produce_request::Payload};
use ottla_proto::{ApiError, Leader, PartitionId};
use prost::Message as _;

/// Each costs a lookup.
const MAX_CONDITIONS: usize = 1_000;

pub struct Append {
    pub request: v1::AppendRequest,
    /// As in [`Produce`].
    pub discarded: Option<Discarded>,
}

impl Operation for Append {
    type Response = v1::AppendResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (mut request, Call { broker, context, deadline }) = (self.request, call);
        context.quota.admit(Quota::ProducerBytes)?;
        context.quota.charge(
            Quota::ProducerBytes,
            request.conditions.iter().map(|it| it.encoded_len()).sum(),
        );
        check_not_internal(&request.topic)?;
        if let Some(discarded) = self.discarded {
            return Err(discarded.error(&broker.catalog(), &request.topic));
        }
        let topic =
            open_topic(call, &request.topic, &request.topic_id, !request.conditions.is_empty())
                .await?;
        let partition = partition_of(&request, &topic)?;
        if !std::mem::take(&mut request.any_node) {
            return append(call, &topic, partition, request).await;
        }
        (request.topic_id, request.partition) = (topic.id.to_wire().into(), Some(partition));
        let local = || append(call, &topic, partition, request.clone()).boxed();
        let remote = |leader: &Leader, timeout| {
            let throttle = context.quota.charge(
                Quota::ProducerBytes,
                request.records.iter().map(|it| it.encoded_len()).sum(),
            );
            let response = broker.peers.append(leader, request.clone(), timeout);
            async move { Ok(v1::AppendResponse { throttle_ms: throttle.ms(), ..response.await? }) }
                .boxed()
        };
        Box::pin(broker.partitions.on_leader((&topic.name, partition), deadline, local, remote))
            .await
    }
}

async fn append(
    call: Call<'_>,
    topic: &Topic,
    partition: u32,
    request: v1::AppendRequest,
) -> Result<v1::AppendResponse, ApiError> {
    let Call { broker, deadline, .. } = call;
    let conditions = broker.replicas.prepare_conditions(&request, partition, deadline);
    let conditions = broker.partitions.in_topic(&topic.name, Some(topic.id), conditions).await?;
    let (id, epoch) = (PartitionId { topic: topic.id, index: partition }, conditions.epoch);
    let write = Produce::from(v1::ProduceRequest {
        topic: request.topic,
        partition,
        payload: Some(Payload::Records(v1::RecordSet { records: request.records })),
        producer: request.producer,
        ..Default::default()
    });
    let result = write.enqueue(call, Some(conditions)).await?.response().await;
    if let Some(conflict) = result.as_ref().err().and_then(ApiError::conflict) {
        Box::pin(broker.replicas.confirm_conflict(id, epoch, conflict, deadline)).await?;
    }
    result.map(|it| v1::AppendResponse {
        base_offset: it.base_offset(),
        header: it.header,
        partition,
        throttle_ms: it.throttle_ms,
        topic_id: topic.id.to_wire().into(),
    })
}

/// Validates a request, and returns its partition.
fn partition_of(request: &v1::AppendRequest, topic: &Topic) -> Result<u32, ApiError> {
    if request.records.is_empty() || request.conditions.len() > MAX_CONDITIONS {
        return Err(ApiError::invalid(format!(
            "an append has at least one record, and at most {MAX_CONDITIONS} conditions"
        )));
    }
    // As with any write, an explicit partition overrides the records' keys unless they are indexed.
    let written = request
        .records
        .iter()
        .filter(|_| request.partition.is_none())
        .filter_map(|it| it.key.as_ref());
    let keys = request.conditions.iter().map(|it| &it.key).chain(written);
    let mut partitions =
        request.partition.into_iter().chain(keys.map(|key| topic.partition_for_key(key)));
    let first = partitions.next().or((topic.partitions == 1).then_some(0));
    let first =
        first.ok_or_else(|| ApiError::invalid("an append without keys needs a partition"))?;
    match partitions.find(|it| *it != first) {
        None => Ok(first),
        Some(other) => Err(ApiError::invalid(format!(
            "an append is atomic in one partition, but this one spans partitions {first} and {other} of \
             `{}`: append each key separately, or use a topic with one partition",
            topic.name
        ))),
    }
}
