//! Builds the dead letter of a failed job. It has the format of the client's retry topics and dead
//! letters, so the same redrive works for both.

use ottla_coordinator::share::DeadLetter;
use ottla_proto::headers::{failure, is_failure_history};
use ottla_proto::v1;

/// Copies a record of `topic`, and adds headers that describe the failure.
pub(super) fn dead_letter(
    record: v1::ConsumedRecord,
    letter: &DeadLetter,
    topic: &str,
) -> v1::Record {
    let rounds = header_text(&record, failure::ROUNDS).and_then(|text| text.parse().ok());
    let rounds: u32 = rounds.unwrap_or(0);
    // The origin never comes from the record's headers: its producer could name any topic there.
    let failure_headers = [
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
    let failure_headers = failure_headers.map(|(name, value)| v1::Header {
        name: name.as_bytes().into(),
        value: Some(value.into()),
    });
    let user_headers =
        record.headers.into_iter().filter(|header| !is_failure_history(&header.name));
    let headers = user_headers.chain(failure_headers).collect();
    // Retention uses the timestamp, so the dead letter gets the current time.
    v1::Record { key: record.key, value: record.value, headers, timestamp_ms: None }
}

/// The last header with this name, if it is text.
pub(super) fn header_text<'a>(record: &'a v1::ConsumedRecord, name: &str) -> Option<&'a str> {
    let header = record.headers.iter().rfind(|header| header.name == name)?;
    str::from_utf8(header.value.as_ref()?).ok()
}
