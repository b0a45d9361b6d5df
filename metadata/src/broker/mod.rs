//! This node as a broker: its registration with the active controller, its heartbeats, and the
//! early election when the controller dies.

mod early_election;
pub(crate) mod health_probe;
pub(crate) mod pings;
pub(crate) mod registration;
pub(crate) mod vote_claim;
