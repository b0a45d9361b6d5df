//! A job that nobody could do, as a record with what happened. It is as the client's retry topics
//! and dead letters are, so the same way leads back.

use ottla_coordinator::DeadLetter;
use ottla_proto::headers::{REPLAYED_FOR, failure};
use ottla_proto::v1;

/// The dead letter of a record of this topic.
pub(super) fn dead_letter(
    record: v1::ConsumedRecord,
    letter: &DeadLetter,
    topic: &str,
) -> v1::Record {
    let before = |name: &str| {
        let found = record.headers.iter().rev().find(|header| header.name == name.as_bytes())?;
        String::from_utf8(found.value.as_ref()?.to_vec()).ok()
    };
    let rounds = before(failure::ROUNDS).and_then(|rounds| rounds.parse::<u32>().ok()).unwrap_or(0);
    // The origin never comes from the record's headers: its producer could name any topic there.
    let told = [
        (failure::TOPIC, topic.to_owned()),
        (failure::PARTITION, letter.partition.index.to_string()),
        (failure::OFFSET, record.offset.to_string()),
        (failure::TIMESTAMP, record.timestamp_ms.to_string()),
        (failure::CAUSE, letter.cause.clone()),
        (failure::ROUNDS, rounds.saturating_add(1).to_string()),
        (failure::NOT_BEFORE, "0".to_owned()),
        (failure::GROUP, letter.group.to_string()),
        (failure::DELIVERIES, letter.lease.deliveries.to_string()),
    ];
    let told = told.map(|(name, value)| v1::Header {
        name: name.as_bytes().into(),
        value: Some(value.into()),
    });
    let is_ours = |header: &v1::Header| {
        header.name.starts_with(failure::PREFIX.as_bytes()) || header.name == REPLAYED_FOR
    };
    let own = record.headers.iter().filter(|header| !is_ours(header)).cloned();
    let headers = own.chain(told).collect();
    // Retention goes by the timestamp: it has that of now.
    v1::Record { key: record.key, value: record.value, headers, timestamp_ms: None }
}
