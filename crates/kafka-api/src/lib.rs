//! The Kafka port: translates Kafka's requests into the broker's operations.
//!
//! It contains only what belongs to the protocol: framing, SASL, sessions, request versions, error
//! codes and Kafka's names for options. The requests of a connection take effect and are answered
//! in order. Only Produce requests overlap: one is queued while earlier ones wait for replication.

mod abandoned;
mod acls;
mod cluster;
mod committed;
mod configs;
mod connection;
mod errors;
mod fetch;
mod fetch_window;
mod group_configs;
mod groups;
mod members;
mod offsets;
mod options;
mod produce;
mod producers;
mod quorum;
mod quotas;
mod replicas;
mod resources;
mod responses;
mod sasl;
mod sequences;
mod shares;
mod socket;
mod topic_partitions;
mod topics;
mod transactions;
mod users;

pub use connection::serve;

use ottla_access::Resource;
use ottla_broker::log::Isolation;
use ottla_broker::{Broker, Dispatch, MAX_TIMEOUT, NodeInfo, RequestContext};
use ottla_kafka::messages::NO_OPERATIONS;
use ottla_proto::{ApiError, LeaderEpoch, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of an operation whose request has none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait for records, whatever the client requests.
const MAX_FETCH_WAIT: Duration = Duration::from_secs(60);

/// Handles one request.
struct Handler {
    broker: Arc<Broker>,
    context: RequestContext,
    version: i16,
    /// The share group members of the request's connection.
    shares: shares::SharedSessions,
}

impl Handler {
    async fn call<O: Dispatch<E>, E: From<ApiError> + Into<ApiError> + Clone>(
        &self,
        operation: O,
    ) -> Result<O::Response, E> {
        self.call_until(operation, Instant::now() + DEFAULT_TIMEOUT + self.broker.slack()).await
    }

    async fn call_until<O: Dispatch<E>, E: From<ApiError> + Into<ApiError> + Clone>(
        &self,
        operation: O,
        deadline: Instant,
    ) -> Result<O::Response, E> {
        self.broker.call(&self.context, operation, deadline).await
    }

    /// The id, host and port of a node on the client's listener, if it has that listener.
    fn endpoint(&self, node: &NodeInfo) -> Option<(i32, String, i32)> {
        let (host, port) = self.context.addresses(node).kafka?;
        Some((node_number(node.node_id), host, port.into()))
    }

    /// The caller's ACL operations on a resource, if it requested them.
    fn authorized_operations(&self, all: Operations, is_requested: bool, on: Resource<'_>) -> i32 {
        match (is_requested, self.context.can_describe(on)) {
            (true, true) => all as i32 & i32::from(self.context.rights(on).bits()),
            (true, false) if on == Resource::CLUSTER => 0,
            _ => NO_OPERATIONS,
        }
    }
}

/// Nests items under their topics, as most responses do.
fn group_by_topic<K: Ord, T>(
    items: impl Iterator<Item = (K, T)>,
) -> impl Iterator<Item = (K, Vec<T>)> {
    let mut topics: BTreeMap<K, Vec<T>> = BTreeMap::new();
    items.for_each(|(topic, item)| topics.entry(topic).or_default().push(item));
    topics.into_iter()
}

/// Deduplicates names. Responding to every repetition would take far more memory than the request.
fn unique<T: Ord>(names: Vec<T>) -> BTreeSet<T> {
    names.into_iter().collect()
}

/// The ACL operations that apply to each resource type, as a bit set.
#[derive(Clone, Copy)]
enum Operations {
    Topic = 3576,
    Group = 3400,
    Cluster = 8096,
}

/// Returns the unique entries and the duplicated names. Callers reject all duplicates.
fn split_duplicates<T, N: Ord + Clone>(
    all: Vec<T>,
    name: impl Fn(&T) -> N,
) -> (Vec<T>, BTreeSet<N>) {
    let (mut names, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    for one in &all {
        if !names.insert(name(one)) {
            repeated.insert(name(one));
        }
    }
    let singles = all.into_iter().filter(|one| !repeated.contains(&name(one))).collect();
    (singles, repeated)
}

/// The error for a duplicated name.
fn repeated() -> ApiError {
    ApiError::invalid("duplicate entry in the request")
}

/// Converts a request's timeout to a deadline.
fn deadline(timeout_ms: i32) -> Instant {
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or_default());
    Instant::now() + timeout.clamp(Duration::from_millis(1), MAX_TIMEOUT)
}

/// Nodes with a Kafka listener have ids that fit. -1 means none.
fn node_number(id: NodeId) -> i32 {
    i32::try_from(id.0).unwrap_or(-1)
}

/// Converts an epoch. One that does not fit becomes -1 (unknown).
fn epoch_number(epoch: u32) -> i32 {
    i32::try_from(epoch).unwrap_or(-1)
}

/// The leader epoch that a client expects. -1 means any.
fn expected_epoch(epoch: i32) -> Option<LeaderEpoch> {
    u32::try_from(epoch).ok().map(LeaderEpoch)
}

/// Maps a negative index to one that no partition has.
fn partition_index(index: i32) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Converts an index, a count or a duration, and saturates.
fn int32(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// The end of a fetch's wait for records.
fn fetch_deadline(max_wait_ms: i32) -> Instant {
    Instant::now()
        + Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0)).min(MAX_FETCH_WAIT)
}

fn isolation(level: i8) -> Isolation {
    match level {
        1 => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    }
}

/// Converts an offset. Offsets are below 2^63.
fn offset_number(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

/// Tools remove the slash with which Java prints an address.
fn java_address(host: &str) -> String {
    format!("/{host}")
}
