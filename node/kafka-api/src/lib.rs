//! The Kafka port: translates Kafka's requests into the broker's operations.
//!
//! It contains only what belongs to the protocol: framing, SASL, sessions, request versions, error
//! codes and Kafka's names for options. The requests of a connection take effect and are answered
//! in order. Only Produce requests overlap: one is queued while earlier ones wait for replication.

mod abandoned;
mod acls;
mod broker_options;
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
mod versions;

pub use connection::serve;

use futures::{StreamExt as _, stream::FuturesOrdered};
use ottla_access::Resource;
use ottla_broker::log::Isolation;
use ottla_broker::{Broker, Dispatch, MAX_TIMEOUT, NodeInfo, RequestContext, is_stale_connection};
use ottla_kafka::Request;
use ottla_kafka::messages::NO_OPERATIONS;
use ottla_proto::{ApiError, LeaderEpoch, NodeId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of an operation whose request has none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait for records, whatever the client requests.
const MAX_FETCH_WAIT: Duration = Duration::from_secs(60);

/// Limits the memory for the items of one request.
const CONCURRENT_ITEMS: usize = 64;

/// Handles one request.
struct Handler {
    broker: Arc<Broker>,
    context: RequestContext,
    version: i16,
    /// The share group members of the request's connection.
    shares: shares::SharedSessions,
    /// Whether the connection serves more than a consumer's requests to its coordinator.
    is_shared_connection: bool,
    /// Set if a coordinator found the connection stale. It is then closed without a response.
    is_stale: AtomicBool,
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
        let result = self.broker.call(&self.context, operation, deadline).await;
        if result.as_ref().is_err_and(|error| is_stale_connection(&error.clone().into())) {
            self.is_stale.store(true, Ordering::Relaxed);
        }
        result
    }

    /// The id of a requested topic, if this version of `R` has ids instead of names.
    fn requested_id<R: Request>(&self, id: [u8; 16]) -> Option<TopicId> {
        TopicId::from_wire(&id).filter(|_| self.version > R::API.newest_by_name())
    }

    /// The name of a requested topic. Fails only for an unknown id.
    fn requested_name<R: Request>(&self, name: &str, id: [u8; 16]) -> Result<String, ApiError> {
        match self.requested_id::<R>(id) {
            Some(id) => self.broker.catalog().topic_name(id),
            None => Ok(name.to_owned()),
        }
    }

    /// Records an error from the translation of a request. The broker records those of operations.
    fn rejected(&self, error: ApiError) -> ApiError {
        self.context.record_error(&error);
        error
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

/// Processes items concurrently, so that they share round trips to the metadata quorum. The results
/// keep their order.
async fn concurrently<T, F: Future>(items: Vec<T>, process: impl Fn(T) -> F) -> Vec<F::Output> {
    let (mut results, mut pending) = (Vec::new(), FuturesOrdered::new());
    for item in items {
        pending.push_back(process(item));
        if pending.len() == CONCURRENT_ITEMS {
            results.extend(pending.next().await);
        }
    }
    results.append(&mut pending.collect().await);
    results
}

/// Kafka stores offsets under an empty group id, which was once Java's default. Here it is an alias.
fn group_name(id: &str) -> String {
    if id.is_empty() { "__unnamed" } else { id }.to_owned()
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

/// Converts a request's timeout to a deadline. Some clients leave it at 0.
fn deadline(timeout_ms: i32) -> Instant {
    let timeout = u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT).min(MAX_TIMEOUT)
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
