//! One Ottla node: reads its configuration, opens its data directories, wires metadata,
//! replication, the broker and the protocol adapters together, and stops without losing anything.

mod broker;
mod catalog;
pub mod config;
mod expiry;
mod first_user;
mod health;
mod http;
mod https;
mod identity_provider;
pub mod inspect;
mod live;
mod log_filter;
mod metrics;
mod node;
mod peer_network;
mod ports;
mod preflight;
pub mod recovery;
mod run;
mod signals;
mod spans;
mod storage;
mod telemetry;
mod tiering;

pub use first_user::leave_first_user;
pub use node::Host;
pub use ports::network;
pub use preflight::{check, check_options};
pub use run::{Running, run, run_on};
pub use storage::format;

/// The version that nodes report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The highest feature level of a cluster that this release can join.
pub const MAX_FEATURE_LEVEL: u16 = ottla_metadata::records::FeatureLevel::NEWEST.0;
