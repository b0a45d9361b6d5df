//! The broker: every operation of a node, implemented once for all protocols.
//!
//! A protocol adapter builds a [`RequestContext`], translates a request into an [`Operation`] and
//! passes it to [`Broker::call`], which authorizes, executes and audits it. The `policy` module
//! lists the permission and the audit rule of every operation.
//!
//! Operations use the `ottla.v1` messages where those fit. The broker knows neither tonic nor
//! Kafka's messages, and reaches other nodes through [`Peers`].

pub mod admin;
mod audit;
mod audit_writer;
pub mod auth;
mod broker;
mod bucket;
mod catalog;
pub mod clients;
pub mod connection;
mod context;
mod forward;
pub mod group;
pub mod group_config;
mod internal_topics;
mod listing;
pub mod log;
pub mod metrics;
mod mirror;
mod operation;
mod peers;
mod policy;
pub mod quotas;
mod runtime;
mod schemas;
pub mod share;
pub mod transaction;

pub use broker::Broker;
pub use catalog::{Catalog, CatalogWatch, NodeInfo, Partition, Topic};
pub use context::RequestContext;
pub use forward::Routing;
pub use operation::{Dispatch, MAX_TIMEOUT, Operation, Policy};
pub use ottla_coordinator::{Guard, is_stale_connection};
pub use ottla_host::wall_clock_ms as now_ms;
pub use ottla_metadata::with_fencing_token;
pub use ottla_mirror::{QUEUE_CONFIG, encode_queue, lag_records as mirror_lag_records};
pub use peers::{PeerResponse, Peers};
pub use runtime::{BrokerOptions, BrokerRuntime};
