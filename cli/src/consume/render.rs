//! Formats of a record on standard output: the raw bytes of its value and a newline, or a JSON
//! object.

use super::schemas::Decoded;
use ottla_client::Record;
use ottla_http_api::json::bytes;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};

/// The raw value and a newline. A null value is an empty line.
pub(crate) fn raw(out: &mut impl Write, record: &Record) -> io::Result<()> {
    out.write_all(record.value.as_deref().unwrap_or_default())?;
    out.write_all(b"\n")
}

/// One JSON object per line.
pub(crate) fn json(
    out: &mut impl Write,
    topic: &str,
    partition: u32,
    record: &Record,
    decoded: Option<Decoded>,
) -> io::Result<()> {
    let header = |header: &ottla_client::RecordHeader| json!({ "name": bytes(Some(&header.name)), "value": bytes(header.value.as_ref()) });
    let object = json!({
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": bytes(record.key.as_ref()),
        "value": bytes(record.value.as_ref()),
        "headers": record.headers.iter().map(header).collect::<Vec<_>>(),
    });
    let mut extra = BTreeMap::new();
    for (part, result) in decoded.into_iter().flatten() {
        // Raw, to keep the order of fields and the digits of numbers.
        extra.extend(match result {
            Some(Ok(json)) => Some((format!("decoded_{part}"), RawValue::from_string(json)?)),
            Some(Err(reason)) => Some((format!("{part}_error"), to_raw_value(&reason)?)),
            None => None,
        });
    }
    serde_json::to_writer(&mut *out, &Line { object, extra })?;
    out.write_all(b"\n")
}

#[derive(serde::Serialize)]
struct Line {
    #[serde(flatten)]
    object: Value,
    #[serde(flatten)]
    extra: BTreeMap<String, Box<RawValue>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ottla_client::RecordHeader;

    fn record() -> Record {
        let header = |value| RecordHeader { name: Bytes::from_static(b"h"), value };
        Record {
            offset: 7,
            timestamp_ms: 1000,
            key: None,
            value: Some(Bytes::from_static(b"\xff\0")),
            headers: vec![header(None), header(Some(Bytes::new()))],
        }
    }

    #[test]
    fn json_keeps_null_empty_and_binary_apart() {
        let mut out = Vec::new();
        json(&mut out, "t", 3, &record(), None).expect("a vector takes it");
        let read: Value = serde_json::from_slice(&out).expect("JSON");
        assert_eq!(
            read,
            json!({
                "topic": "t", "partition": 3, "offset": 7, "timestamp": 1000, "key": null,
                "value": { "base64": "/wA=" },
                "headers": [{ "name": "h", "value": null }, { "name": "h", "value": "" }],
            })
        );
        assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 1);
    }

    #[test]
    fn raw_is_the_value_and_nothing_else() {
        let mut out = Vec::new();
        raw(&mut out, &record()).expect("a vector takes it");
        raw(&mut out, &Record { value: None, ..record() }).expect("a vector takes it");
        assert_eq!(out, b"\xff\0\n\n");
    }
}
