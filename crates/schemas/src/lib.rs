//! Avro, Protobuf and JSON Schema: the [`registry`]'s rules, the validation of records, and their
//! conversion from and to JSON. Records and schemas are untrusted, so their size and depth are limited.

mod avro;
mod client;
mod copy;
mod decoder;
mod encoder;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod json;
mod json_schema;
mod lru;
mod problem;
mod protobuf;
pub mod registry;
mod schema;
mod stack;
mod validator;

pub use client::{RegistryClient, check_url, subject_path, subject_topic, type_of_file};
pub use copy::CopyPlan;
pub use decoder::Decoder;
pub use encoder::Encoder;
pub use frame::{KEY_HEADER, VALUE_HEADER};
pub use validator::{Rejection, Rule, Validator};
