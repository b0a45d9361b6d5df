//! Per-connection limits, so that a faulty or hostile peer can neither exhaust the node's memory
//! nor disturb other clients and nodes.
//!
//! - **Connections.** Clients and nodes share a port, so with a plain maximum, idle sockets could
//!   lock out the metadata quorum. At `max_connections` the node accepts the new connection and
//!   evicts the longest idle one, much as Kafka does. Replication and heartbeat connections are
//!   never idle for long, and other connections between nodes reopen on demand.
//! - **Requests.** A client at HTTP/2's stream limit blocks silently, even with a heartbeat queued
//!   behind long polls. Instead, a layer counts requests and rejects the excess with a backoff. The
//!   default is large because a consumer has one stream per partition.
//! - **Received bytes.** Each stream may be partway through a long message. A message reserves
//!   its full length when its header arrives, or waits in the HTTP/2 window, so an admitted message
//!   can always complete. The reservation ends with the response or, on a stream, when the next
//!   message is read. After that, the node's produce memory limit covers it.
//! - **Sent bytes.** A peer may announce a 2 GiB window and read nothing. Data is therefore
//!   reserved from just before the log read until the socket accepts it, by the buffer itself
//!   (`Bytes::from_owner`). A waiting long poll reserves nothing.
//! - **Large messages** have [budgets of their own](LargeBudgets).
//!
//! [`MemoryPools`] bound the sum over all connections. [`crate::quotas`] limits a client id across
//! connections, and the replicas limit the node's memory for writes in flight.

mod budget;
mod large;
mod listener;
mod pool;
mod registry;

pub use budget::{Budget, Reservation};
pub use large::{LARGE_MESSAGE_BYTES, LargeBudgets};
pub use listener::{ClientStream, LimitedListener};
pub use pool::{Account, Charge, MIN_CHARGED_BYTES, MemoryPool, MemoryPools};
pub use registry::{Connection, ConnectionLimits, Connections, OpenRequest};
