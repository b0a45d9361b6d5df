//! gRPC calls that pass payloads between a message and the socket without a copy.
//!
//! tonic encodes each message into one buffer, and collects a received message in another
//! before it decodes it: two copies of every record batch. A codec of our own cannot avoid
//! them, since both buffers belong to tonic. So this crate replaces the bodies of calls, below
//! the codec:
//!
//! - **Sending:** prost writes into a buffer that takes a large `Bytes` as a part of its own.
//!   The body is a short part, the payload as it lies in memory, and a short part. Each part
//!   becomes a DATA frame where HTTP/2 windows have room.
//! - **Receiving:** the pieces that HTTP/2 read are kept as they are, and prost decodes across
//!   them. A payload within one piece is a slice of it.
//!
//! Generated clients and services stay in use. Put a [`Client`] around a channel and a
//! [`ServerLayer`] around a server; calls that need it use [`answer`], [`ask`] and
//! [`Messages`]. Without the layers, or where a peer compresses, the same calls work with
//! tonic's copies. The bytes on the wire are the same gRPC.
//!
//! Two protections of tonic's buffer are kept: pieces below 1 KiB are joined, so that a sender
//! of one-byte frames cannot make the list larger than the data; and a message above the limit
//! is refused when its header is read.
//!
//! Unary calls (`Fetch`, `Produce`) still copy. Clients in other languages start with them;
//! the Rust client does not use them for its data path.
//!
//! Not its job: connections, deadlines, and the contents of messages.

mod incoming;
mod layer;
mod outgoing;
mod pieces;
mod rope;
#[cfg(test)]
mod tests;

pub use incoming::Messages;
pub use layer::{Client, Server, ServerLayer};
pub use outgoing::{Answers, Shared, answer, ask};

/// Length of the prefix of each message: whether it is compressed, and its length in bytes
/// (<https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>,
/// Length-Prefixed-Message).
const HEADER_BYTES: usize = 5;
