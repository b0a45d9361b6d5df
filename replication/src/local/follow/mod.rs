//! The follower's end of replication: one connection to each node that leads a partition
//! followed here, reopened whenever it breaks.

mod connection;
mod pieces;

pub(super) use connection::outbox;
