//! Kafka's wire protocol, as a broker sees it: requests are read, responses are written. A
//! function of bytes, without I/O.
//!
//! A message has a number (its [API key](Api)) and a version, which decides what fields it has
//! and how they are written; from some version on it is *flexible*: lengths are varints, and
//! every structure ends with tagged fields, which a reader may skip. [`messages`] declares each
//! message once, with the versions of its fields, and has both directions of it: tests are
//! clients.
//!
//! Bytes come from strangers. A number on the wire reserves no memory unless as many elements fit
//! into the bytes that are left, and what all of a request take is bounded by its length.
//! Batches of records are passed on as they are ([`bytes::Bytes`]), without a copy.
//!
//! Not its job: what a request means, and batches of records (`ottla_commitlog::format`).

mod api;
mod client_errors;
mod error_code;
mod frame;
#[macro_use]
mod structure;
mod assignment;
pub mod messages;
mod primitives;
mod produce_scanner;
mod read;
mod write;

pub use api::{APIS, AnyRequest, Api, Request, RequestHeader, decode};
pub use assignment::{AssignedTopic, ConsumerAssignment, ConsumerMetadata, ConsumerSubscription};
pub use client_errors::{Handling, handling};
pub use error_code::ErrorCode;
pub use frame::{encode_request, encode_request_of, encode_response, header, read_response};
pub use primitives::{Double, OrNull};
pub use produce_scanner::{ProduceScanner, ScannedPartition};
pub use read::{Malformed, Reader};
pub use write::Writer;

#[cfg(test)]
mod tests;

/// A value of the protocol.
pub trait Wire: Sized {
    /// The fewest bytes that a value takes in any version.
    const LEAST: usize;

    /// Reads a value.
    ///
    /// # Errors
    /// The bytes are none, or not enough.
    fn read(from: &mut Reader) -> Result<Self, Malformed>;

    /// Writes the value.
    fn write(&self, to: &mut Writer);

    /// Replaces each error code in the value.
    fn map_errors(&mut self, _map: &dyn Fn(ErrorCode) -> ErrorCode) {}
}
