//! Records as JSON, in the format of `ottla consume --format json`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_proto::v1;
use serde::Deserialize;
use serde::de::{Deserializer, Error as _};
use serde_json::{Value, json};

/// Null, a string if the bytes are UTF-8, and otherwise `{"base64": …}`.
#[must_use]
pub fn bytes(value: Option<&Bytes>) -> Value {
    match value.map(|value| (value, str::from_utf8(value))) {
        None => Value::Null,
        Some((_, Ok(text))) => text.into(),
        Some((value, Err(_))) => json!({ "base64": STANDARD.encode(value) }),
    }
}

pub(crate) fn job(job: &v1::SharedJob) -> Value {
    let absent = v1::ConsumedRecord::default();
    let mut json = record(&job.topic, job.partition, job.record.as_ref().unwrap_or(&absent));
    json["deliveries"] = job.deliveries.into();
    json
}

pub(crate) fn record(topic: &str, partition: u32, record: &v1::ConsumedRecord) -> Value {
    let header = |header: &v1::Header| json!({ "name": bytes(Some(&header.name)), "value": bytes(header.value.as_ref()) });
    json!({
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": bytes(record.key.as_ref()),
        "value": bytes(record.value.as_ref()),
        "headers": record.headers.iter().map(header).collect::<Value>(),
    })
}

/// The records of a queue that no worker accepted, by reason.
#[must_use]
pub fn totals(queue: &v1::ListedShareGroup) -> [(&'static str, u64); 9] {
    [
        ("dead_letters", queue.dead_letters),
        ("expired", queue.expired),
        ("overflowed", queue.overflowed),
        ("duplicates", queue.duplicates),
        ("cancelled", queue.cancelled),
        ("redriven_for_others", queue.redriven_for_others),
        ("skipped", queue.skipped),
        ("unparsable", queue.unparsable),
        ("lost", queue.lost),
    ]
}

/// A string or `{"base64": …}`.
pub(crate) struct Data(pub(crate) Bytes);

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            deny_unknown_fields,
            expecting = r#"expected a string or {"base64": "…"}"#
        )]
        enum Encoded {
            Text(String),
            Binary { base64: String },
        }
        match Encoded::deserialize(deserializer)? {
            Encoded::Text(text) => Ok(Self(text.into())),
            Encoded::Binary { base64 } => {
                STANDARD.decode(base64).map(|bytes| Self(bytes.into())).map_err(D::Error::custom)
            }
        }
    }
}
