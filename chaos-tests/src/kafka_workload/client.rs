//! Routing, timeouts and retries, as in the Java client and librdkafka.
//!
//! When a request times out, the client closes the connection, looks up the leader or coordinator
//! again and resends. The abandoned request stays in the old socket, where the node may read it
//! much later.
//!
//! Unlike those two, it follows metadata with an older leader epoch, as clients without KIP-320 do.
//! So its requests also reach deposed leaders.

use super::context::Context;
use super::held::HeldRequests;
use super::responses::{ClientRequest, TopicIds};
use crate::history::{Call, Outcome};
use crate::kafka::Connection;
use anyhow::{Context as _, bail};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, Handling, Malformed, Request as _, handling};
use rand::seq::IteratorRandom as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// `request.timeout.ms`, scaled down so that many faults outlast it.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long the coordinator may hold a JoinGroup.
pub(super) const REBALANCE_TIMEOUT: Duration = Duration::from_secs(8);

/// The timeout after the last fault. It exceeds every deadline within a node, so a response that
/// takes longer hangs.
const HANG_TIMEOUT: Duration = Duration::from_secs(25);

/// `retry.backoff.ms`.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

const API_VERSIONS: i16 = 3;
const METADATA: i16 = 12;
const FIND_COORDINATOR: i16 = 3;

/// The role that a request is addressed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    Leader(&'static str, i32),
    GroupCoordinator(&'static str),
    /// The client's name is its transactional id.
    TransactionCoordinator,
}

#[derive(Clone)]
struct Broker {
    id: i32,
    address: String,
    leader_epoch: i32,
}

/// An error code in a response.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{api} v{version} returned {code:?} (handling in real clients: {handling:?})")]
pub(super) struct Rejection {
    pub(super) api: &'static str,
    version: i16,
    pub(super) code: ErrorCode,
    pub(super) handling: Handling,
}

impl Rejection {
    /// The most severe code of a response.
    pub(super) fn of<R: ClientRequest>(version: i16, response: &R::Response) -> Option<Self> {
        let codes = R::codes(response).into_iter().filter(|code| *code != ErrorCode::None);
        let (api, key) = (R::API.name, R::API.key);
        codes
            .map(|code| Self { api, version, code, handling: handling(key, version, code) })
            .max_by_key(|rejection| rejection.handling)
    }

    pub(super) fn is_fatal(self) -> bool {
        self.handling >= Handling::Fatal
    }

    /// Whether the same request is sent again.
    fn is_retriable(self) -> bool {
        self.handling == Handling::Retry
    }
}

/// What a node knows of the client's previous fetch (KIP-227).
pub(super) struct FetchSession {
    pub(super) id: i32,
    pub(super) next_epoch: i32,
    pub(super) partition: (&'static str, i32),
    pub(super) offset: u64,
}

/// One client's connections and cached routes.
pub(super) struct Client {
    pub(super) context: Arc<Context>,
    pub(super) name: String,
    /// When the latest attempt was sent.
    pub(super) sent_at: Duration,
    /// The fetch session with each node.
    pub(super) sessions: BTreeMap<u64, FetchSession>,
    connections: BTreeMap<String, Connection>,
    /// The last connection to each address that timed out and whose close is delayed.
    abandoned: BTreeMap<String, Connection>,
    held: HeldRequests,
    routes: BTreeMap<Route, Broker>,
    topic_ids: TopicIds,
    /// The address that failed last, which lookups avoid.
    unreachable: Option<String>,
}

impl Client {
    pub(super) fn new(context: &Arc<Context>, name: String) -> Self {
        Self {
            context: Arc::clone(context),
            name,
            sent_at: Duration::ZERO,
            sessions: BTreeMap::new(),
            connections: BTreeMap::new(),
            abandoned: BTreeMap::new(),
            held: HeldRequests::default(),
            routes: BTreeMap::new(),
            topic_ids: TopicIds::new(),
            unreachable: None,
        }
    }

    pub(super) fn log(&self, line: &str) {
        (self.context.environment.log)(&format!("kafka {}: {line}", self.name));
    }

    /// Adds an operation that ends now to the history.
    pub(super) fn record(&self, started: Duration, call: Call, outcome: Outcome) {
        let times = (started, self.context.now());
        self.context.recorder.operation(&self.name, times, call, outcome, None);
    }

    /// The node that a route leads to, if it is cached.
    pub(super) fn node(&self, route: Route) -> Option<u64> {
        self.routes.get(&route).and_then(|broker| broker.id.try_into().ok())
    }

    /// Sends a request until it succeeds.
    ///
    /// # Errors
    /// A [`Rejection`] that is not retriable; a response that is malformed or hangs.
    pub(super) async fn call<R: ClientRequest>(
        &mut self,
        route: Route,
        version: i16,
        request: R,
    ) -> anyhow::Result<R::Response> {
        let response = self.pipeline(route, version, &mut [request]).await?.remove(0);
        Rejection::of::<R>(version, &response).map_or(Ok(response), |error| Err(error.into()))
    }

    /// Like [`call`](Self::call), but returns `None` where that would retry.
    pub(super) async fn attempt<R: ClientRequest>(
        &mut self,
        route: Route,
        version: i16,
        request: R,
    ) -> anyhow::Result<Option<R::Response>> {
        let response = self.pipeline_once(route, version, &mut [request]).await?.pop();
        let rejection = response.as_ref().and_then(|one| Rejection::of::<R>(version, one));
        rejection.map_or(Ok(response), |error| Err(error.into()))
    }

    /// Has all requests in flight at once, and resends from the first that fails until each has
    /// a response that is not retriable.
    pub(super) async fn pipeline<R: ClientRequest>(
        &mut self,
        route: Route,
        version: i16,
        requests: &mut [R],
    ) -> anyhow::Result<Vec<R::Response>> {
        let mut done = Vec::new();
        while done.len() < requests.len() {
            done.extend(self.pipeline_once(route, version, &mut requests[done.len()..]).await?);
        }
        Ok(done)
    }

    /// Returns the responses up to the first request that needs a retry, after the backoff for it.
    async fn pipeline_once<R: ClientRequest>(
        &mut self,
        route: Route,
        version: i16,
        requests: &mut [R],
    ) -> anyhow::Result<Vec<R::Response>> {
        let broker = self.resolve(route).await?;
        for request in requests.iter_mut() {
            request.set_leader_epoch(broker.leader_epoch);
            request.set_topic_ids(&self.topic_ids);
        }
        let responses = self.exchange(&broker.address, version, requests).await?;
        let is_final = |response: &R::Response| {
            !Rejection::of::<R>(version, response).is_some_and(Rejection::is_retriable)
        };
        let done: Vec<_> = responses.into_iter().take_while(is_final).collect();
        if done.len() < requests.len() {
            self.routes.remove(&route);
            sleep(RETRY_BACKOFF).await;
        }
        Ok(done)
    }

    async fn resolve(&mut self, route: Route) -> anyhow::Result<Broker> {
        loop {
            if let Some(broker) = self.routes.get(&route) {
                return Ok(broker.clone());
            }
            let found = match route {
                Route::Leader(topic, partition) => self.find_leader(topic, partition).await?,
                Route::GroupCoordinator(group) => {
                    self.find_coordinator(group.to_owned(), 0).await?
                }
                Route::TransactionCoordinator => {
                    self.find_coordinator(self.name.clone(), 1).await?
                }
            };
            match found {
                Some(broker) => drop(self.routes.insert(route, broker)),
                None => sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn find_leader(&mut self, topic: &str, index: i32) -> anyhow::Result<Option<Broker>> {
        let name = MetadataTopicName { name: Some(topic.to_owned()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![name]), ..Default::default() };
        let metadata = self.look_up(METADATA, request).await?;
        // librdkafka never recovers from it.
        anyhow::ensure!(
            metadata.iter().all(|it| !it.brokers.is_empty()),
            "Metadata lists no broker"
        );
        Ok(metadata.and_then(|metadata| {
            let partition =
                metadata.topics.first()?.partitions.iter().find(|p| p.index == index)?;
            self.topic_ids.insert(topic.to_owned(), metadata.topics[0].topic_id);
            let leader = metadata.brokers.iter().find(|b| b.node_id == partition.leader_id)?;
            let address = format!("{}:{}", leader.host, leader.port);
            Some(Broker { id: leader.node_id, address, leader_epoch: partition.leader_epoch })
        }))
    }

    async fn find_coordinator(
        &mut self,
        key: String,
        key_type: i8,
    ) -> anyhow::Result<Option<Broker>> {
        let request = FindCoordinatorRequest { key, key_type, ..Default::default() };
        Ok(self.look_up(FIND_COORDINATOR, request).await?.map(|found| {
            let address = format!("{}:{}", found.host, found.port);
            Broker { id: found.node_id, address, leader_epoch: -1 }
        }))
    }

    /// Sends a request once, to a random node. `None`: retry.
    async fn look_up<R: ClientRequest>(
        &mut self,
        version: i16,
        request: R,
    ) -> anyhow::Result<Option<R::Response>> {
        let all = &self.context.environment.bootstrap;
        let reachable = all.iter().filter(|address| self.unreachable.as_ref() != Some(address));
        let address = reachable.choose(&mut rand::rng()).or(all.first());
        let address = address.context("no bootstrap address")?.clone();
        let response = self.exchange(&address, version, &[request]).await?.pop();
        match response.as_ref().and_then(|response| Rejection::of::<R>(version, response)) {
            None => Ok(response),
            Some(rejection) if !rejection.is_fatal() => Ok(None),
            // Not a `Rejection`: callers would take it for the outcome of their own request.
            Some(rejection) => bail!("{rejection}"),
        }
    }

    /// One attempt. Returns the responses that arrived before the connection failed or timed out.
    async fn exchange<R: ClientRequest>(
        &mut self,
        address: &str,
        version: i16,
        requests: &[R],
    ) -> anyhow::Result<Vec<R::Response>> {
        self.held.release_before::<R>().await;
        let mut responses = Vec::new();
        let mut connection = match self.take_connection(address).await {
            Ok(connection) => connection,
            Err(error) => {
                self.disconnected(address, &format!("cannot connect: {error}"));
                return Ok(responses);
            }
        };
        let (api, is_healed) = (R::API.name, self.context.healed.is_cancelled());
        if let [request] = requests
            && self.context.holds_requests()
        {
            let Some(free) = self.held.hold(connection, version, request) else {
                self.disconnected(address, &format!("{api} is held"));
                return Ok(responses);
            };
            connection = free;
        }
        let limit = match is_healed {
            true => HANG_TIMEOUT,
            false if R::API == JoinGroupRequest::API => REBALANCE_TIMEOUT + REQUEST_TIMEOUT,
            false => REQUEST_TIMEOUT,
        };
        self.sent_at = self.context.now();
        let attempt = async {
            for request in requests {
                connection.send(version, request).await?;
            }
            for _ in requests {
                responses.push(connection.answer::<R>(version).await?);
            }
            anyhow::Ok(())
        };
        match timeout(limit, attempt).await {
            Ok(Ok(())) => drop(self.connections.insert(address.to_owned(), connection)),
            Ok(Err(error)) if error.is::<Malformed>() => return Err(error.context(api)),
            Ok(Err(error)) => self.disconnected(address, &format!("{api}: {error}")),
            Err(_) if is_healed => {
                self.disconnected(address, "no response");
                bail!("the {api} response of {address} hangs for {limit:?} without any fault")
            }
            Err(_) => {
                self.disconnected(address, &format!("{api} timed out"));
                if self.context.environment.delays_close {
                    self.abandoned.insert(address.to_owned(), connection);
                }
            }
        }
        for rejection in responses.iter().filter_map(|one| Rejection::of::<R>(version, one)) {
            self.log(&format!("{address}: {api}: {:?}", rejection.code));
        }
        Ok(responses)
    }

    /// The caller owns the connection, so that cancelling a request closes it.
    async fn take_connection(&mut self, address: &str) -> anyhow::Result<Connection> {
        if let Some(connection) = self.connections.remove(address) {
            return Ok(connection);
        }
        let network = &*self.context.environment.network;
        let open = async {
            let mut connection = Connection::open_over(network, address).await?;
            // Real clients send nothing else until this returns.
            connection.ask(API_VERSIONS, &ApiVersionsRequest::default()).await?;
            if let Some((user, password)) = self.context.environment.login {
                let code = connection.log_in(user, password).await?;
                anyhow::ensure!(code == ErrorCode::None, "the login failed: {code:?}");
            }
            Ok(connection)
        };
        // Name resolution and the TLS handshake come on top of the request.
        timeout(2 * REQUEST_TIMEOUT, open).await?
    }

    fn disconnected(&mut self, address: &str, reason: &str) {
        self.log(&format!("{address}: {reason}"));
        self.routes.retain(|_, broker| broker.address != address);
        self.unreachable = Some(address.to_owned());
    }
}

/// A duration as the protocol has it.
pub(super) fn millis(duration: Duration) -> i32 {
    duration.as_millis().try_into().unwrap_or(i32::MAX)
}
