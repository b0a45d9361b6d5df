//! The transaction coordinator: producers and their transactions, stored in `__transaction_state`.
//!
//! [`Transactions`] is the pure core. [`InitRequest`], [`AddPartitions`], [`EndRequest`], [`Abort`]
//! and [`Describe`] are the [requests](crate::Request).

mod coordinator;
mod core;
mod markers;
mod open;
mod requests;
mod shard;
mod wire;

pub use self::core::*;
pub use crate::records::lists as encode_partitions;
pub use coordinator::{ProducerIdSource, TransactionCoordinator};
pub use markers::{Marker, MarkerWriter};
pub use requests::{Abort, AddPartitions, Added, Describe, EndRequest, InitRequest};
pub use wire::decode_partitions;
