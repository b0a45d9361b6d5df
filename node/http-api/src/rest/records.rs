//! `POST /v1/topics/{topic}/records`.

use super::error::{Failure, respond_with_results};
use super::{Api, Call, Named, TIMEOUT, body};
use crate::json::Data;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use futures::future::join_all;
use http::{HeaderMap, StatusCode};
use ottla_broker::RequestContext;
use ottla_broker::log::ProduceAnywhere;
use ottla_broker::share::ClaimKey;
use ottla_proto::v1::{self, ErrorReason, produce_request::Payload};
use ottla_proto::{ApiError, Partitioner, partition_for_key};
use prost::Message as _;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;
use tokio::time::Instant;

const MAX_RECORDS: usize = 10_000;
const MAX_HEADERS: usize = 1_000;

/// Each record gets a copy.
const MAX_KEY_BYTES: usize = 1_024;

/// An upper bound of what a batch adds to a record.
const RECORD_OVERHEAD: usize = 96;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Body {
    #[serde(deserialize_with = "at_most")]
    pub(super) records: Vec<Record>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    key: Option<Data>,
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<Data>>,
    /// Any JSON, which becomes the value as it is written.
    #[serde(default, deserialize_with = "present")]
    json: Option<Box<RawValue>>,
    #[serde(default, deserialize_with = "headers")]
    headers: Vec<v1::Header>,
    pub(super) partition: Option<u32>,
    timestamp: Option<i64>,
}

impl Record {
    pub(super) fn names_value(&self) -> bool {
        self.value.is_some() || self.json.is_some()
    }

    /// `index` is its position in the request.
    pub(super) fn convert(self, index: usize) -> Result<v1::Record, ApiError> {
        let Self { key, value, json, headers, timestamp, .. } = self;
        // Generated clients send null for the field that they do not use.
        let json = json.filter(|json| value.is_none() || json.get() != "null");
        let value = value.flatten();
        if value.is_some() && json.is_some() {
            return Err(ApiError::invalid(format!("record {index} has both `value` and `json`")));
        }
        let value = value.map(|value| value.0).or(json.map(|json| json.get().to_owned().into()));
        Ok(v1::Record { key: key.map(|key| key.0), value, headers, timestamp_ms: timestamp })
    }
}

/// Distinguishes null from an absent field.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<Bytes>, ApiError> {
    match headers.get("idempotency-key") {
        Some(key) if !(1..=MAX_KEY_BYTES).contains(&key.len()) => {
            Err(ApiError::invalid(format!("an `Idempotency-Key` has 1 to {MAX_KEY_BYTES} bytes")))
        }
        key => Ok(key.map(|key| Bytes::copy_from_slice(key.as_bytes()))),
    }
}

/// Stops at the limit, because empty records take far more memory than JSON.
fn at_most<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Record>, D::Error> {
    struct Records;
    impl<'de> Visitor<'de> for Records {
        type Value = Vec<Record>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of records")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            collect(MAX_RECORDS, "records", || list.next_element())
        }
    }
    deserializer.deserialize_seq(Records)
}

/// Headers are an object, or a list that can repeat a name.
fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<v1::Header>, D::Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Listed {
        name: Data,
        value: Option<Data>,
    }
    fn header((name, value): (Data, Option<Data>)) -> v1::Header {
        v1::Header { name: name.0, value: value.map(|value| value.0) }
    }
    struct Headers;
    impl<'de> Visitor<'de> for Headers {
        type Value = Vec<v1::Header>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object of strings, or a list of names and values")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            collect(MAX_HEADERS, "headers", || Ok(map.next_entry()?.map(header)))
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let listed = |Listed { name, value }| header((name, value));
            collect(MAX_HEADERS, "headers", || Ok(list.next_element()?.map(listed)))
        }
    }
    deserializer.deserialize_any(Headers)
}

fn collect<T, E: serde::de::Error>(
    limit: usize,
    what: &str,
    mut next: impl FnMut() -> Result<Option<T>, E>,
) -> Result<Vec<T>, E> {
    let all: Vec<T> =
        std::iter::from_fn(|| next().transpose()).take(limit + 1).collect::<Result<_, _>>()?;
    if all.len() > limit { Err(E::custom(format!("more than {limit} {what}"))) } else { Ok(all) }
}

pub(super) async fn produce(
    (State(api), Path(topic)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, headers, body: Body { records }, connection, charge: _charge } =
        api.receive(request).await?;
    if records.is_empty() {
        return Err(ApiError::invalid("`records` is empty").into());
    }
    let _reserved = body::reserve(&connection, records.len()).await?;
    let deadline = Instant::now() + TIMEOUT;
    let known =
        api.broker.catalog().topic(&topic).map(|it| (it.partitions, it.config.key_partitioner));
    let is_new =
        |count| records.iter().any(|record| record.partition.is_some_and(|index| index >= count));
    let (partitions, partitioner) = match known.filter(|(count, _)| !is_new(*count)) {
        Some(known) => known,
        // This node's metadata may lag behind a change that the caller has just made.
        None => {
            let request = v1::DescribeTopicRequest { name: topic.clone(), local: false };
            let described = api.broker.call(&context, request, deadline).await?;
            let topic = described.topic.unwrap_or_default();
            (
                topic.partitions.len().max(1) as u32,
                Partitioner::from_name(&topic.partitioner).unwrap_or_default(),
            )
        }
    };
    let idempotency_key = idempotency_key(&headers)?;
    let unkeyed = match &idempotency_key {
        Some(key) => partition_for_key(key, partitions),
        None => rand::random_range(0..partitions),
    };
    let (mut targets, mut converted) = (Vec::new(), Vec::new());
    for (index, record) in records.into_iter().enumerate() {
        let by_key = record.key.as_ref().map(|key| partitioner.partition(&key.0, partitions));
        targets.push(record.partition.or(by_key).unwrap_or(unkeyed));
        converted.push(record.convert(index)?);
    }
    if let Some(key) = idempotency_key {
        let claim = ClaimKey { topic: topic.clone(), key, records: converted };
        converted = api.broker.call(&context, claim, deadline).await?.ok_or_else(|| {
            let error = ApiError::invalid("this `Idempotency-Key` was used for other records");
            Failure::with_status(StatusCode::UNPROCESSABLE_ENTITY, error)
        })?;
    }
    let mut by_partition: BTreeMap<u32, Vec<(usize, v1::Record)>> = BTreeMap::new();
    for (partition, record) in targets.into_iter().zip(converted.into_iter().enumerate()) {
        by_partition.entry(partition).or_default().push(record);
    }
    let writes = by_partition
        .into_iter()
        .map(|(partition, records)| write(&api, &context, (&topic, partition), records, deadline));
    let mut results: Vec<_> = join_all(writes).await.into_iter().flatten().collect();
    results.sort_by_key(|(index, _)| *index);
    let position =
        |(partition, offset): (u32, u64)| json!({ "partition": partition, "offset": offset });
    Ok(respond_with_results(
        &connection,
        "records",
        results.into_iter().map(|(_, result)| result.map(position)),
    ))
}

/// The index of a record in the request, and its partition and offset.
type Written = (usize, Result<(u32, u64), ApiError>);

/// Writes records in order, in batches that fit the topic's limit. An oversized one fails alone.
async fn write(
    api: &Api,
    context: &RequestContext,
    (topic, partition): (&str, u32),
    records: Vec<(usize, v1::Record)>,
    deadline: Instant,
) -> Vec<Written> {
    let limit = api.broker.catalog().max_message_bytes(topic).unwrap_or(usize::MAX);
    let (mut records, mut results) = (records.into_iter().peekable(), Vec::new());
    while records.peek().is_some() {
        let mut bytes = 0;
        let mut fits = |(_, record): &(usize, v1::Record)| {
            let is_first = bytes == 0;
            bytes += record.encoded_len() + RECORD_OVERHEAD;
            is_first || bytes <= limit
        };
        let (indexes, batch): (Vec<_>, _) =
            std::iter::from_fn(|| records.next_if(&mut fits)).unzip();
        let payload = Some(Payload::Records(v1::RecordSet { records: batch }));
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition,
            payload,
            ..Default::default()
        };
        let written = api.broker.call(context, ProduceAnywhere(request), deadline).await;
        let result =
            |position: u64| written.clone().map(|it| (partition, it.base_offset() + position));
        results.extend(indexes.into_iter().zip((0..).map(result)));
        if let Err(error) = written
            && error.reason != ErrorReason::RecordTooLarge
        {
            // Writing the others would reorder them with a retry.
            results.extend(records.by_ref().map(|(index, _)| (index, Err(error.clone()))));
        }
    }
    results
}
