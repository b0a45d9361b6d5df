//! The machine that a node runs on, behind interfaces that a simulation can replace:
//! connections, names of hosts, threads for blocking work, and resource usage.
//!
//! The simulation (`chaos-tests/src/sim`) runs the nodes' own code, gRPC and Raft included. So
//! a node must not call the operating system directly where the simulation has to decide:
//!
//! - **Network**: a node connects and binds through [`Network`]; in production that is
//!   [`Tcp`]. It is a trait object and not a type parameter: beside a system call the dynamic
//!   call costs nothing that can be measured, and no other type has to name the network.
//!   [`ChannelOptions`] opens gRPC channels on it.
//! - **Blocking work**: [`blocking`] runs it on another thread. On a single-threaded runtime,
//!   which each simulated host has, it runs at once, so that a simulated disk answers in the
//!   order of the calls. [`InlineIo`] runs short disk operations on the runtime's own threads.
//! - **Disks** have an interface of their own, `commitlog::vfs`.
//! - **Time** needs none: all but a few metrics read tokio's clock, which the simulation
//!   controls. Leases need a clock that goes on while the machine is suspended ([`boottime`]).
//!   Timestamps come from the wall clock ([`unix_time`]).
//!
//! This is a crate because metadata, replication, node and client all need it, and none of
//! them is below all others.
//!
//! Not its job: what is said over a connection.

mod blocking_limit;
mod boottime;
mod channel;
mod cluster_clock;
mod coalescing_writer;
mod dedicated_runtime;
mod inline_io;
mod invariants;
mod keep_alive;
mod log_limiter;
mod memory_limit;
mod names;
mod net;
mod tcp;
mod usage;
mod wall_clock;
mod work;

pub use blocking_limit::BlockingLimit;
pub use boottime::boottime;
pub use channel::{
    ChannelOptions, ConnectError, HTTP2_CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES,
    HTTP2_STREAM_WINDOW_BYTES,
};
pub use cluster_clock::ClusterClock;
pub use coalescing_writer::{CoalescingWriter, joinable};
pub use dedicated_runtime::DedicatedRuntime;
pub use inline_io::InlineIo;
pub use invariants::{checks_invariants, enable_invariant_checks};
pub use keep_alive::{KeepAlive, KeepAliveStream, NO_PING_TIMEOUT, transfer_time};
pub use log_limiter::LogLimiter;
pub use memory_limit::memory_limit;
pub use names::{Lookup, Names};
pub use net::{Accept, HandshakeObserver, Listener, Network, Peer, Socket, Stream};
pub use tcp::Tcp;
pub use usage::{Usage, thread_disk_bytes};
pub use wall_clock::{unix_time, wall_clock_ms};
pub use work::{Blocking, WorkLost, blocking, cpus, delay_work};
