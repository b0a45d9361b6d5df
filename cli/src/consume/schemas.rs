//! Decodes keys and values with a schema registry.

use bytes::Bytes;
use ottla_client::Record;
use ottla_schemas::{Decoder, KEY_HEADER, VALUE_HEADER};

/// For `key` and `value`: the JSON or the reason for its absence, if it has a schema.
pub(crate) type Decoded = [(&'static str, Option<Result<String, String>>); 2];

pub(super) fn decode(
    decoder: &mut Decoder,
    topic: &str,
    key: Option<&Bytes>,
    record: &Record,
) -> Decoded {
    let header = |name: &str| record.headers.iter().rfind(|it| it.name == name)?.value.as_deref();
    // A dead letter has the schema of its original topic.
    let topic =
        header(ottla_proto::headers::failure::TOPIC).map_or(topic.into(), String::from_utf8_lossy);
    [("key", KEY_HEADER, key), ("value", VALUE_HEADER, record.value.as_ref())].map(
        |(part, name, data)| {
            (part, data.and_then(|data| decoder.decode(&topic, data, header(name))))
        },
    )
}

/// Replaces the key and the value with their JSON. Reports those that stay raw on standard error.
pub(super) fn replaced(topic: &str, partition: u32, record: &Record, decoded: Decoded) -> Record {
    let mut record = record.clone();
    let offset = record.offset;
    for (data, (part, result)) in [&mut record.key, &mut record.value].into_iter().zip(decoded) {
        match result {
            Some(Ok(json)) => *data = Some(json.into()),
            Some(Err(reason)) => {
                eprintln!("cannot decode the {part} of {topic}-{partition}@{offset}: {reason}");
            }
            None => {}
        }
    }
    record
}
