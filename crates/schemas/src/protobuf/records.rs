//! Converts payloads to and from JSON.

use crate::json;
use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use prost_reflect::prost_types::Any;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage as _, SerializeOptions, Value,
};

/// In JSON, wraps an `Any` whose type the schema lacks, which would otherwise fail the whole record.
const UNKNOWN_TYPE_URL: &str = "type.googleapis.com/ottla.UnknownType";

pub(super) fn add_unknown_type(mut pool: DescriptorPool) -> Result<DescriptorPool> {
    let text = "syntax = 'proto3'; package ottla;
        message UnknownType { string type_url = 1; bytes value = 2; }";
    let file = protox::file::File::from_source("ottla-unknown.proto", text)?;
    pool.add_file_descriptor_proto(file.into())?;
    Ok(pool)
}

pub(super) fn decode(message: MessageDescriptor, payload: &[u8]) -> Result<String> {
    let mut value = Value::Message(DynamicMessage::decode(message, payload)?);
    let wrap = |any: Any| Ok(Any { value: any.encode_to_vec(), type_url: UNKNOWN_TYPE_URL.into() });
    replace_unknown_types(&mut value, wrap, 0)?;
    let message = value.as_message().context("not a message")?;
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    json::to_string(|out| message.serialize_with_options(out, &options))
}

pub(super) fn encode(message: MessageDescriptor, json: &str) -> Result<Vec<u8>> {
    let mut input = serde_json::Deserializer::from_str(json);
    let mut track = serde_path_to_error::Track::new();
    let tracked = serde_path_to_error::Deserializer::new(&mut input, &mut track);
    let message = DynamicMessage::deserialize(message, tracked)
        .map_err(|error| serde_path_to_error::Error::new(track.path(), error))?;
    input.end()?;
    let mut value = Value::Message(message);
    replace_unknown_types(&mut value, |wrapper| Ok(Any::decode(&*wrapper.value)?), 0)?;
    Ok(value.as_message().context("not a message")?.encode_to_vec())
}

/// Replaces each `Any` whose type the schema does not declare.
fn replace_unknown_types(
    value: &mut Value,
    replace: fn(Any) -> Result<Any>,
    depth: usize,
) -> Result<()> {
    ensure!(depth <= 2 * json::MAX_DEPTH, "the nesting depth exceeds {}", json::MAX_DEPTH);
    let visit = |child: &mut Value| replace_unknown_types(child, replace, depth + 1);
    match value {
        Value::List(items) => items.iter_mut().try_for_each(visit),
        Value::Map(entries) => entries.values_mut().try_for_each(visit),
        Value::Message(message) if message.descriptor().full_name() == "google.protobuf.Any" => {
            let mut any: Any = message.transcode_to()?;
            message.clear();
            let name = any.type_url.rsplit_once('/').filter(|_| any.type_url != UNKNOWN_TYPE_URL);
            match name.and_then(|it| message.descriptor().parent_pool().get_message_by_name(it.1)) {
                Some(known) => {
                    let inner = DynamicMessage::decode(known, &*std::mem::take(&mut any.value))?;
                    let mut inner = Value::Message(inner);
                    visit(&mut inner)?;
                    any.value = inner.as_message().context("not a message")?.encode_to_vec();
                }
                None => any = replace(any)?,
            }
            Ok(message.transcode_from(&any)?)
        }
        Value::Message(message) => message.fields_mut().try_for_each(|(_, field)| visit(field)),
        _ => Ok(()),
    }
}
