//! Shows Avro, Protobuf and JSON Schema records as JSON, with the schemas of a Confluent-compatible
//! registry. Records and schemas are untrusted, so their size and depth are limited.

mod avro;
mod decoder;
mod frame;
mod json;
mod protobuf;
mod registry;
mod stack;

pub use decoder::Decoder;
pub use frame::{KEY_HEADER, VALUE_HEADER};
pub use registry::{Registry, check_url};
