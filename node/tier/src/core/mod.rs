//! The formats of the bucket, and the decisions about it. Pure.

pub(crate) mod cipher;
pub(crate) mod erasure;
pub(crate) mod flow;
pub(crate) mod history;
pub(crate) mod manifest;
pub(crate) mod names;
pub(crate) mod object;
pub(crate) mod plan;
pub(crate) mod sweep;
#[cfg(test)]
pub(crate) mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// MessagePack with field names, so that fields can be added.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("plain structs always serialise into memory")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(bytes).map_err(|error| format!("it is malformed: {error}"))
}
