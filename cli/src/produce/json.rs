//! Parses a record from a JSON object, in the format of `ottla consume --format json`.

use anyhow::{Context, anyhow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::{ProducerRecord, RecordHeader};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, de::DeserializeOwned};
use std::fmt;
use std::marker::PhantomData;

/// Bytes in JSON: a string, or `{"base64": …}`.
enum Data {
    Text(String),
    Binary(Base64),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Base64 {
    base64: String,
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Shapes;

        impl<'de> Visitor<'de> for Shapes {
            type Value = Data;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string, null, or {\"base64\": \"…\"}")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Data, E> {
                Ok(Data::Text(text.to_owned()))
            }

            fn visit_string<E: de::Error>(self, text: String) -> Result<Data, E> {
                Ok(Data::Text(text))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Data, A::Error> {
                Base64::deserialize(MapAccessDeserializer::new(map)).map(Data::Binary)
            }
        }

        deserializer.deserialize_any(Shapes)
    }
}

/// Accepts only a JSON object. What serde derives accepts an array for a struct, too.
struct Object<T>(T);

impl<'de, T: DeserializeOwned> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Named<T>(PhantomData<T>);

        impl<'de, T: DeserializeOwned> Visitor<'de> for Named<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map))
            }
        }

        deserializer.deserialize_map(Named(PhantomData)).map(Object)
    }
}

/// Accepts an explicit null, but not a missing field. Otherwise an export that leaves out
/// empty fields would write tombstones and delete keys.
fn given<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Data>, D::Error> {
    Option::deserialize(deserializer)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    name: Data,
    #[serde(deserialize_with = "given")]
    value: Option<Data>,
}

/// Milliseconds since 1970, or a date and a time.
struct Moment(i64);

impl<'de> Deserialize<'de> for Moment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Ways;

        impl Visitor<'_> for Ways {
            type Value = Moment;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("milliseconds since 1970, or such as \"2026-01-31T12:00:00Z\"")
            }

            fn visit_i64<E: de::Error>(self, ms: i64) -> Result<Moment, E> {
                Ok(Moment(ms))
            }

            fn visit_u64<E: de::Error>(self, ms: u64) -> Result<Moment, E> {
                let ms = i64::try_from(ms);
                ms.map(Moment).map_err(|_| E::custom("the timestamp is out of range"))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Moment, E> {
                let moment = ottla_input::moment(text);
                moment.map(Moment).ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }

        deserializer.deserialize_any(Ways)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    #[serde(default)]
    key: Option<Data>,
    #[serde(deserialize_with = "given")]
    value: Option<Data>,
    #[serde(default)]
    headers: Vec<Object<Header>>,
    #[serde(default)]
    timestamp: Option<Moment>,
    /// The record's old place. Accepted and ignored.
    #[serde(default, rename = "topic")]
    _topic: IgnoredAny,
    #[serde(default, rename = "partition")]
    _partition: IgnoredAny,
    #[serde(default, rename = "offset")]
    _offset: IgnoredAny,
    /// Added by `--schema-registry`. Also ignored.
    #[serde(default, rename = "decoded_key", alias = "key_error")]
    _decoded_key: IgnoredAny,
    #[serde(default, rename = "decoded_value", alias = "value_error")]
    _decoded_value: IgnoredAny,
}

fn bytes(data: Data) -> anyhow::Result<Bytes> {
    match data {
        Data::Text(text) => Ok(text.into()),
        Data::Binary(Base64 { base64 }) => Ok(STANDARD
            .decode(&base64)
            .context("the value of \"base64\" is not valid base64")?
            .into()),
    }
}

/// Parses one line.
pub(super) fn record(line: &[u8]) -> anyhow::Result<ProducerRecord> {
    let Object(record): Object<Record> = serde_json::from_slice(line).map_err(|error| {
        let (text, column) = (error.to_string(), error.column());
        // Drop serde's line number: its input is always a single line.
        let what = text.rsplit_once(" at line ").map_or(&*text, |(what, _)| what);
        anyhow!(
            "expected an object with a value (null for a tombstone) and optional key, headers \
             and timestamp, as printed by `ottla consume --format json`: {what} (column {column})"
        )
    })?;
    let header = |Object(header): Object<Header>| {
        let value = header.value.map(bytes).transpose()?;
        Ok(RecordHeader { name: bytes(header.name)?, value })
    };
    Ok(ProducerRecord {
        key: record.key.map(bytes).transpose()?,
        value: record.value.map(bytes).transpose()?,
        headers: record.headers.into_iter().map(header).collect::<anyhow::Result<_>>()?,
        timestamp_ms: record.timestamp.map(|Moment(ms)| ms),
        partition: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_says_all_of_a_record() {
        let line = r#"{"partition":3,"offset":7,"timestamp":1000,"key":"k","value":{"base64":"/wA="},
            "headers":[{"name":"h","value":null},{"name":"h","value":""}]}"#;
        let header = |value: Option<&'static str>| RecordHeader {
            name: "h".into(),
            value: value.map(Bytes::from),
        };
        let expected = ProducerRecord {
            key: Some("k".into()),
            value: Some(Bytes::from_static(b"\xff\0")),
            headers: vec![header(None), header(Some(""))],
            timestamp_ms: Some(1000),
            partition: None,
        };
        assert_eq!(record(line.as_bytes()).expect("an object"), expected);
        let null = record(br#"{"key":"k","value":null}"#).expect("a tombstone");
        assert_eq!((null.key, null.value), (Some("k".into()), None));
        let dated = record(br#"{"value":"v","timestamp":"1970-01-01T01:00:01+01:00"}"#);
        assert_eq!(dated.expect("a date").timestamp_ms, Some(1000));
    }

    #[test]
    fn objects_that_say_something_else_are_refused() {
        for (line, told) in [
            ("text", "expected"),
            ("[]", "expected an object"),
            (r#"["alice","42"]"#, "expected an object"),
            ("{}", "missing field `value`"),
            (r#"{"key":"alice"}"#, "missing field `value` (column 15)"),
            (r#"{"value":1}"#, "expected a string, null"),
            (r#"{"value":["aGk="]}"#, "expected a string, null"),
            (r#"{"value":{"base64":"?"}}"#, "base64"),
            (r#"{"value":"v","value":"w"}"#, "duplicate field"),
            (r#"{"value":"v","colour":"red"}"#, "colour"),
            (r#"{"value":"v","timestamp":1.5}"#, "milliseconds since 1970"),
            (r#"{"value":"v","timestamp":"noon"}"#, "milliseconds since 1970"),
            (r#"{"value":"v","headers":[{"value":"x"}]}"#, "missing field `name`"),
            (r#"{"value":"v","headers":[{"name":"x"}]}"#, "missing field `value`"),
            (r#"{"value":"v","headers":[["x","y"]]}"#, "expected an object"),
            (r#"{"value":"v"} {"value":"v"}"#, "trailing characters"),
        ] {
            let error = format!("{:#}", record(line.as_bytes()).expect_err(line));
            assert!(error.contains(told) && !error.contains("at line"), "{line}: {error}");
        }
    }
}
