//! The schema registry. Every node replays its topic, decides requests from that state, and appends
//! the result on condition that the log has not grown. So it needs no leader of its own.

mod access;
mod replay;
mod requests;
mod topic;
mod validation;

pub(crate) use replay::Registry;
