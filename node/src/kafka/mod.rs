//! Kafka's protocol, for programs that were written for Kafka.
//!
//! Each request is turned into what the gRPC services ask for, and goes through the same doors:
//! no rule of produce, fetch, groups or administration is here. What is here is Kafka's own:
//! requests for many partitions at once, error codes, and how its clients expect to be told.
//!
//! As in Kafka, a connection's requests are carried out one after the other, and answered in
//! their order: clients rely on both.
//!
//! Not its job: the bytes of messages (`ottla_kafka`), and classic groups
//! (`ottla_coordinator::classic`).

mod abandoned;
mod acls;
mod cluster;
mod committed;
mod configs;
mod connection;
mod described;
mod errors;
mod fetch;
mod groups;
mod members;
mod offsets;
mod options;
mod produce;
mod quotas;
mod records;
mod replicas;
mod sasl;
mod shares;
mod socket;
mod topics;
mod transactions;
mod users;

pub(crate) use connection::serve;

use crate::access::Caller;
use crate::limits::Connection;
use crate::services::{Cluster, Context, Groups, Log, ShareGroups};
use crate::transactions::Transactions;
use ottla_access::Resource;
use ottla_kafka::messages::NO_OPERATIONS;
use ottla_metadata::image::{Broker, Image};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId};
use ottla_replication::Isolation;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a call may take that has no time of its own, and does not wait for other members.
const WITHIN: Duration = Duration::from_secs(10);

/// The services behind the port.
#[derive(Clone)]
pub(crate) struct Kafka {
    pub(crate) context: Context,
    pub(crate) log: Log,
    pub(crate) groups: Groups,
    pub(crate) cluster: Cluster,
    pub(crate) transactions: Transactions,
    pub(crate) shares: ShareGroups,
    /// Held while options are changed, as far as that begins with what they are.
    pub(crate) option_changes: Arc<Mutex<()>>,
    /// Whether the first use of a topic creates it.
    pub(crate) creates_topics: bool,
}

/// What a request comes with.
#[derive(Clone)]
struct Call {
    version: i16,
    caller: Caller,
    client_id: String,
    client_host: String,
    connection: Arc<Connection>,
    /// Members of share groups on this connection.
    shares: shares::SharedSessions,
}

impl Kafka {
    fn image(&self) -> Arc<Image> {
        self.context.metadata.image()
    }
}

/// Each name once: an answer to a name that is repeated would take much more memory than the
/// request.
fn once<T: Ord>(names: Vec<T>) -> BTreeSet<T> {
    names.into_iter().collect()
}

/// All operations that there are on a thing, a bit for each.
#[derive(Clone, Copy)]
enum Operations {
    Topic = 3576,
    Group = 3400,
    Cluster = 8096,
}

impl Operations {
    /// Those that the caller may do, if it asks.
    fn told(self, is_asked: bool, caller: &Caller, with: Resource<'_>) -> i32 {
        if is_asked { self as i32 & i32::from(caller.rights(with).bits()) } else { NO_OPERATIONS }
    }
}

/// What is named once, and the names of all else: of two wishes for the same, none is carried out.
fn named_once<T, N: Ord + Clone>(all: Vec<T>, name: impl Fn(&T) -> N) -> (Vec<T>, BTreeSet<N>) {
    let (mut names, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    for one in &all {
        if !names.insert(name(one)) {
            repeated.insert(name(one));
        }
    }
    let singles = all.into_iter().filter(|one| !repeated.contains(&name(one))).collect();
    (singles, repeated)
}

/// Why what is named twice is refused.
fn repeated() -> ApiError {
    ApiError::new(ErrorReason::InvalidRequest, "the request names it more than once")
}

/// When a request with this timeout is to be answered.
fn deadline(timeout_ms: i32) -> Instant {
    let wish = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or_default());
    Instant::now() + wish.clamp(Duration::from_millis(1), crate::deadline::MAX_TIMEOUT)
}

/// Where a node's Kafka listener is, if it has one, with the node's number as Kafka has it.
fn endpoint(broker: &Broker) -> Option<(i32, String, i32)> {
    let (host, port) = broker.kafka.clone()?;
    Some((node_number(broker.node_id), host, port.into()))
}

/// Nodes with a Kafka listener have small numbers. -1 stands for none.
fn node_number(id: NodeId) -> i32 {
    i32::try_from(id.0).unwrap_or(-1)
}

/// An epoch as Kafka has it; beyond what it has numbers for, none.
fn epoch_number(epoch: u32) -> i32 {
    i32::try_from(epoch).unwrap_or(-1)
}

/// Refuses a client that knows another leader. -1: it does not know the leader's epoch.
fn check_epoch(asked: i32, epoch: u32) -> Result<(), ApiError> {
    let Ok(asked) = u32::try_from(asked) else { return Ok(()) };
    let reason = match asked.cmp(&epoch) {
        Ordering::Less => ErrorReason::FencedLeaderEpoch,
        Ordering::Equal => return Ok(()),
        Ordering::Greater => ErrorReason::UnknownLeaderEpoch,
    };
    Err(ApiError::new(reason, format!("the leader's epoch is {epoch}, not {asked}")))
}

/// What a reader wishes to see of transactions.
fn isolation(level: i8) -> Isolation {
    match level {
        1 => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    }
}

/// An offset as Kafka has it. Offsets are below 2^63.
fn offset_number(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}
