//! The gRPC port: translates calls into the broker's operations, and carries the broker's calls to
//! other nodes.

mod admin;
mod bucket;
mod deadline;
mod groups;
mod identify;
mod internal;
mod keys;
mod limits;
mod log;
mod mirrors;
mod peers;
mod server;
mod service;
mod shares;
mod timed;
mod transactions;
mod work;

pub use identify::Identified;
pub use limits::Screened;
pub use peers::GrpcPeers;
pub use server::{routes, serve};
pub use timed::Timed;
