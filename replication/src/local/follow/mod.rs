//! The follower's end of replication: one connection for each leader and data directory,
//! reopened whenever it breaks.

mod connection;
mod pieces;

pub(super) use connection::outbox;
