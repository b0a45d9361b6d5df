//! The active controller, which runs on the leader of the metadata quorum, and the client that
//! reaches it from any node.
//!
//! Not its job: the rules by which it decides (`controller`).

pub mod access_wire;
pub(crate) mod administration;
pub(crate) mod autopilot;
mod autopilot_calls;
mod autopilot_wire;
pub(crate) mod client;
pub(crate) mod fencing;
mod liveness;
mod quiesce;
pub(crate) mod run;
pub(crate) mod service;
pub(crate) mod wire;
