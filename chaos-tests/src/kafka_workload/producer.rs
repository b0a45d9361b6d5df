//! An idempotent producer with up to five batches in flight.
//!
//! Like the Java client, it sends new batches to the current leader while earlier ones wait at a
//! former leader. It often takes a new id, so that faults hit a producer's first write.

use super::client::{Client, REQUEST_TIMEOUT, Rejection, Route, millis};
use super::context::Context;
use super::{INPUT, key};
use crate::history::{Call, Outcome, Send};
use anyhow::Context as _;
use futures::future::try_join_all;
use ottla_commitlog::format::{BatchOptions, NewRecord, ProducerSequence, encode_batch};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;

/// `max.in.flight.requests.per.connection`.
const MAX_IN_FLIGHT: usize = 5;

/// Pause between two bursts of batches.
const PAUSE: Duration = Duration::from_millis(150);

/// The interval between new batches while a burst is unacknowledged.
const STALLED_INTERVAL: Duration = Duration::from_millis(700);

/// The probability that a burst is the first of a new producer id.
const NEW_ID_PROBABILITY: f64 = 0.5;

const INIT_PRODUCER_ID: i16 = 4;
const PRODUCE: i16 = 11;

/// Writes until a batch sent after the last fault is acknowledged. Returns the end offset.
pub(super) async fn run(mut client: Client, partition: i32) -> anyhow::Result<u64> {
    let (route, key) = (Route::Leader(INPUT, partition), key(INPUT, partition));
    let value = |offset| format!("{partition}/{offset}");
    let (mut producer, mut end) = (new_producer(&mut client, route).await?, 0);
    loop {
        let (is_last, started) = (client.context.healed.is_cancelled(), client.context.now());
        let window = (end..).zip(producer.base_sequence..).take(MAX_IN_FLIGHT);
        let requests = window.map(|(offset, base_sequence)| {
            let sequence = ProducerSequence { base_sequence, ..producer };
            request((INPUT, partition), Some(sequence), None, &[value(offset)])
        });
        for response in write(&mut client, route, requests.collect::<Result<_, _>>()?).await? {
            if let Some(rejection) = Rejection::of::<ProduceRequest>(PRODUCE, &response) {
                return Err(rejection).context(client.name);
            }
            // The partition has no other producer, and each batch has one record.
            let offset = base_offset(&response)?;
            anyhow::ensure!(offset == end, "{key}: record {end} is at offset {offset}");
            let send = Send { key: key.clone(), value: value(end), offset: Some(offset) };
            client.record(started, Call::Send(send), Outcome::Ok);
            end += 1;
            producer.base_sequence += 1;
        }
        if is_last {
            return Ok(end);
        }
        if rand::random_bool(NEW_ID_PROBABILITY) {
            producer = new_producer(&mut client, route).await?;
        }
        sleep(PAUSE).await;
    }
}

async fn new_producer(client: &mut Client, route: Route) -> anyhow::Result<ProducerSequence> {
    let init = client.call(route, INIT_PRODUCER_ID, InitProducerIdRequest::default()).await?;
    Ok(ProducerSequence { id: init.producer_id, epoch: init.producer_epoch, base_sequence: 0 })
}

/// Writes a burst from the start of `window`, and the rest too if the burst stalls.
async fn write(
    client: &mut Client,
    route: Route,
    mut window: Vec<ProduceRequest>,
) -> anyhow::Result<Vec<ProduceResponse>> {
    let (burst, rest) = window.split_at_mut(rand::random_range(1..=MAX_IN_FLIGHT));
    let (context, name) = (Arc::clone(&client.context), client.name.clone());
    let mut has_stalled = false;
    let send_rest = async {
        sleep(STALLED_INTERVAL).await;
        has_stalled = true;
        try_join_all((0..).zip(rest.iter()).map(async |(index, request)| {
            sleep(STALLED_INTERVAL * index).await;
            send_ahead(&context, &name, route, request.clone()).await
        }))
        .await
    };
    let mut responses = tokio::select! {
        biased;
        responses = client.pipeline(route, PRODUCE, burst) => responses?,
        Err(error) = send_rest => return Err(error),
    };
    if has_stalled {
        responses.extend(client.pipeline(route, PRODUCE, rest).await?);
    }
    Ok(responses)
}

/// Sends a batch once, to the leader in fresh metadata. Its retry obtains the outcome.
async fn send_ahead(
    context: &Arc<Context>,
    name: &str,
    route: Route,
    request: ProduceRequest,
) -> anyhow::Result<()> {
    // The Java client retries after a gap unless the batch is its oldest.
    let is_gap = |it: &Rejection| it.code == ErrorCode::OutOfOrderSequenceNumber;
    match Client::new(context, name.to_owned()).attempt(route, PRODUCE, request).await {
        Err(error) if !error.downcast_ref().is_some_and(is_gap) => Err(error),
        _ => Ok(()),
    }
}

/// A request with one batch.
pub(super) fn request(
    (topic, index): (&str, i32),
    producer: Option<ProducerSequence>,
    transactional_id: Option<String>,
    values: &[String],
) -> anyhow::Result<ProduceRequest> {
    let timestamp_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    let record = |value: &String| NewRecord {
        value: Some(value.clone().into()),
        timestamp_ms,
        ..NewRecord::default()
    };
    let transactional = transactional_id.is_some();
    let options = BatchOptions { producer, transactional, ..BatchOptions::default() };
    let batch = encode_batch(&values.iter().map(record).collect::<Vec<_>>(), &options)?;
    let partitions = vec![ProducePartition { index, records: Some(batch.freeze()) }];
    let topics = vec![ProduceTopic { name: topic.to_owned(), partitions, ..Default::default() }];
    Ok(ProduceRequest { transactional_id, acks: -1, timeout_ms: millis(REQUEST_TIMEOUT), topics })
}

/// The offset of the batch of a successful [`request`].
pub(super) fn base_offset(response: &ProduceResponse) -> anyhow::Result<u64> {
    let partition = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    Ok(partition.context("an empty Produce response")?.base_offset.try_into()?)
}
