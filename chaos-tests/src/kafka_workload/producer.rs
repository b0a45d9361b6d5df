//! An idempotent producer with up to five batches in flight.

use super::client::{Client, REQUEST_TIMEOUT, Rejection, Route, millis};
use super::{INPUT, key};
use crate::history::{Call, Outcome, Send};
use anyhow::Context as _;
use ottla_commitlog::format::{BatchOptions, NewRecord, ProducerSequence, encode_batch};
use ottla_kafka::messages::*;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;

/// `max.in.flight.requests.per.connection`.
const MAX_IN_FLIGHT: i32 = 5;

/// Pause between two bursts of batches.
const PAUSE: Duration = Duration::from_millis(150);

const INIT_PRODUCER_ID: i16 = 4;
const PRODUCE: i16 = 11;

/// Writes until a batch sent after the last fault is acknowledged. Returns the end offset.
pub(super) async fn run(mut client: Client, partition: i32) -> anyhow::Result<u64> {
    let (route, key) = (Route::Leader(INPUT, partition), key(INPUT, partition));
    let init = client.call(route, INIT_PRODUCER_ID, InitProducerIdRequest::default()).await?;
    let (id, epoch) = (init.producer_id, init.producer_epoch);
    let value = |sequence| format!("{partition}/{sequence}");
    let mut next = 0;
    loop {
        let (is_last, started) = (client.context.healed.is_cancelled(), client.context.now());
        let burst = next..next + rand::random_range(1..=MAX_IN_FLIGHT);
        next = burst.end;
        let requests = burst.clone().map(|base_sequence| {
            let sequence = ProducerSequence { id, epoch, base_sequence };
            request((INPUT, partition), Some(sequence), None, &[value(base_sequence)])
        });
        let mut requests = requests.collect::<anyhow::Result<Vec<_>>>()?;
        for (sequence, response) in burst.zip(client.pipeline(route, PRODUCE, &mut requests).await?)
        {
            if let Some(rejection) = Rejection::of::<ProduceRequest>(PRODUCE, &response) {
                return Err(rejection).context(client.name);
            }
            // The partition has no other producer, and each batch has one record.
            let offset = base_offset(&response)?;
            let expected = u64::try_from(sequence)?;
            anyhow::ensure!(offset == expected, "{key}: record {sequence} is at offset {offset}");
            let send = Send { key: key.clone(), value: value(sequence), offset: Some(offset) };
            client.record(started, Call::Send(send), Outcome::Ok);
        }
        if is_last {
            return Ok(next.try_into()?);
        }
        sleep(PAUSE).await;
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
