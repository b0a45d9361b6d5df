//! Reads by key, within the client's quota and its connection's memory budget.

use super::open_topic;
use crate::connection::{LARGE_MESSAGE_BYTES, MIN_CHARGED_BYTES, Reservation};
use crate::log::fetch::{admit_read, charge, longest_field_of, reserve};
use crate::metrics::RequestKind;
use crate::operation::{Call, Operation, Policy as _};
use crate::quotas::Quota;
use futures::FutureExt as _;
use ottla_commitlog::Direction;
use ottla_proto::{ApiError, Leader, v1};
use ottla_replication::{KeyPage, KeyQuery};
use prost::Message as _;
use tokio::time::Instant;

const MAX_PAGE_RECORDS: u32 = 1_000;
const MAX_PAGE_BYTES: usize = 1024 * 1024;

impl Operation for v1::ReadKeyRequest {
    /// The reservation is to be kept until the response is encoded.
    type Response = (v1::ReadKeyResponse, Option<Reservation>);

    async fn execute(mut self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (Call { broker, context, deadline }, started) = (call, Instant::now());
        context.quota.admit(Quota::ConsumerBytes)?;
        let topic = open_topic(call, &self.topic, &self.topic_id, true).await?;
        let (partition, any_node) =
            (topic.partition_for_key(&self.key), std::mem::take(&mut self.any_node));
        self.topic_id = topic.id.to_wire().into();
        let query = KeyQuery {
            key: self.key.clone(),
            direction: if self.oldest_first {
                Direction::OldestFirst
            } else {
                Direction::NewestFirst
            },
            from: self.from_offset,
            max_records: self.max_records.clamp(1, MAX_PAGE_RECORDS) as usize,
            max_bytes: context.quota.limit_read(MAX_PAGE_BYTES),
        };
        let admit = || admit_read(broker, context, &topic.name, query.max_bytes, Some(deadline));
        let local = || {
            async {
                let mut memory = (None, None);
                let admitted = async { admit().await.map(|it| memory = it) };
                let page =
                    broker.replicas.read_key((&topic.name, partition), &query, admitted, deadline);
                let KeyPage { version, records, next, cleaned_to } =
                    broker.partitions.in_topic(&topic.name, Some(topic.id), page).await?;
                Ok((
                    v1::ReadKeyResponse {
                        version,
                        records,
                        next_offset: next,
                        cleaned_offset: cleaned_to,
                        ..Default::default()
                    },
                    Some(memory),
                ))
            }
            .boxed()
        };
        // Memory is not held while another node is awaited, which may itself be waiting for this one.
        let remote = |leader: &Leader, timeout| {
            broker.peers.read_key(leader, self.clone(), timeout).map(|it| Ok((it?, None))).boxed()
        };
        let (mut response, memory) = match any_node {
            true => {
                broker
                    .partitions
                    .on_leader((&topic.name, partition), deadline, local, remote)
                    .await?
            }
            false => local().await?,
        };
        let (memory, _large_read) = match memory {
            Some(memory) => memory,
            None => admit().await?,
        };
        context.reauthorize(&self.permission())?;
        let (bytes, (mut reservation, memory)) = (response.encoded_len(), memory.unzip());
        if let Some(connection) =
            context.connection.as_ref().filter(|_| bytes > LARGE_MESSAGE_BYTES)
        {
            reservation = Some(reserve(&connection.large.outgoing, bytes, Some(deadline)).await?);
        }
        if let Some(mut memory) = memory.filter(|_| bytes >= MIN_CHARGED_BYTES)
            && let Some(field) = longest_field_of(&mut response.records)
        {
            memory.resize(bytes);
            *field = memory.in_transfer().attach(std::mem::take(field));
        }
        broker.metrics.succeeded(RequestKind::Fetch, started.elapsed());
        let throttle_ms = charge(broker, context, bytes, response.records.len() as u64);
        Ok((
            v1::ReadKeyResponse {
                header: broker.header(),
                topic_id: self.topic_id,
                partition,
                throttle_ms,
                ..response
            },
            reservation,
        ))
    }
}
