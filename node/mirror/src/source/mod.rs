//! A Kafka client for the source, with only the requests that a mirror needs.

mod admin;
mod connection;
mod connector;
mod groups;
mod oauth;
mod offsets;
mod topology;

pub(crate) use connection::Connection;
pub(crate) use connector::{Connector, SaslMechanism};
pub(crate) use groups::{GroupKey, Groups};
pub(crate) use offsets::{EARLIEST, LATEST, SourcePartition, list_offsets, sample};
pub(crate) use topology::{SourceLeader, TopicInfo, Topology};

use crate::Result;
use ottla_kafka::{ErrorCode, Request};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A partition of the source: its topic's name, and its index.
pub(crate) type PartitionName = (String, u32);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

pub(crate) fn unavailable(message: impl ToString) -> ApiError {
    ApiError::new(ErrorReason::SourceUnavailable, message.to_string())
}

/// Describes an error code of the source.
pub(crate) fn explain(code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed => {
            "the source denies access: the mirror needs Read and DescribeConfigs on the topic"
                .into()
        }
        ErrorCode::GroupAuthorizationFailed => {
            "the source denies access: the mirror needs Describe on the group".into()
        }
        ErrorCode::ClusterAuthorizationFailed => {
            "the source denies access: the mirror needs Describe on the cluster".into()
        }
        ErrorCode::UnknownTopicOrPartition => {
            "the source does not have this partition; create it there".into()
        }
        ErrorCode::CorruptMessage => {
            "the source cannot read the next records (CorruptMessage); repair or delete them there"
                .into()
        }
        code => format!("the source returned {code:?}"),
    }
}

/// Groups consecutive partitions by topic, as requests list them.
pub(crate) fn by_topic<'a, P, T>(
    partitions: impl IntoIterator<Item = (&'a str, P)>,
    topic: impl Fn(String, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(&str, Vec<P>)> = Vec::new();
    for (name, partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == name => partitions.push(partition),
            _ => topics.push((name, vec![partition])),
        }
    }
    topics.into_iter().map(|(name, partitions)| topic(name.to_owned(), partitions)).collect()
}

/// Sends one request at a time, and keeps a connection to each broker.
pub(crate) struct Source {
    connector: Arc<Connector>,
    /// `None` accepts any cluster.
    cluster_id: Option<String>,
    brokers: BTreeMap<i32, Address>,
    /// The broker that last responded to a request for any broker.
    preferred: Option<Address>,
    connections: BTreeMap<Address, Connection>,
}

impl Source {
    pub(crate) fn new(connector: Arc<Connector>, cluster_id: Option<String>) -> Self {
        let (brokers, connections) = Default::default();
        Self { connector, cluster_id, brokers, preferred: None, connections }
    }

    async fn call<R: Request>(&mut self, address: &Address, request: &R) -> Result<R::Response> {
        let mut connection = self.checkout(address).await?;
        let response = connection.call(request).await?;
        self.connections.insert(address.clone(), connection);
        Ok(response)
    }

    /// Takes a connection out of the pool, so that a failed or cancelled call drops it.
    pub(crate) async fn checkout(&mut self, address: &Address) -> Result<Connection> {
        match self.connections.remove(address).filter(|open| open.is_usable_for(address)) {
            Some(connection) => Ok(connection),
            None => self.connector.connect(address).await,
        }
    }

    async fn call_any<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        let bootstrap = self.connector.source.bootstrap_servers.iter();
        let bootstrap = bootstrap.map(|(host, port)| Address { host: host.clone(), port: *port });
        let mut others: Vec<_> = bootstrap.chain(self.brokers.values().cloned()).collect();
        // The preferred broker comes up again last, in case only its connection was stale.
        let preferred = self.preferred.take();
        others.sort_by_key(|address| (Some(address) == preferred.as_ref(), address.clone()));
        others.dedup();
        let mut last_error = unavailable("the source has no address");
        for address in preferred.into_iter().chain(others) {
            match self.call(&address, request).await {
                Ok(response) => {
                    self.preferred = Some(address);
                    return Ok(response);
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }
}
