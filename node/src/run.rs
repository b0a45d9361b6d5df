//! The life of a node: open, join, serve, hand over, stop.
//!
//! Not its job: what happens inside these steps. It only fixes their order.

use crate::config::NodeConfig;
use crate::health::{readiness, report_health, set_serving};
use crate::live::{self, Followers, InForce};
use crate::metrics::{Changes, Metrics};
use crate::node::{Host, Node};
use crate::ports::{Certificates, Port};
use crate::telemetry::{self, LogLevels};
use crate::{catalog, first_user, http, signals, spans};
use anyhow::{Context as _, anyhow};
use futures::future::BoxFuture;
use ottla_broker::auth::Authorizer;
use ottla_broker::clients::Protocol;
use ottla_broker::connection::{ConnectionLimits, Connections, LimitedListener, MemoryPools};
use ottla_commitlog::LogError;
use ottla_console::Console;
use ottla_metadata::Metadata;
use ottla_proto::NodeId;
use ottla_replication::Replicas;
use ottla_tls::RELOAD_INTERVAL;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

/// How often a node that waits to start on a full disk looks for free space.
const LOOK_FOR_ROOM: Duration = Duration::from_secs(1);

/// How long unfinished writes may take when the node stops: many times the duration of a sync,
/// and short compared with a supervisor's limit.
const FINISH_WRITES_TIMEOUT: Duration = Duration::from_secs(2);

/// How long open calls may take to end once the node has released its partitions.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a node may take to stop in addition to `shutdown_timeout_ms`. The sum is below the
/// 30 s after which supervisors kill a process (`deploy`).
const REST_OF_STOP: Duration = Duration::from_secs(17);

/// Runs one node until a signal or `stop` ends it, then stops it gracefully.
///
/// # Errors
/// What kept it from starting, or from stopping cleanly.
pub fn run(config: NodeConfig, stop: CancellationToken) -> Running {
    Box::pin(async move {
        crate::storage::keep_files_private();
        let levels = telemetry::init(&config)?;
        let stop = signals::or(stop)?;
        run_with(Host::default(), config, levels, stop).await
    })
}

/// A running node, to be polled. The boxed type keeps compile times down: the code of an
/// `async fn` is compiled in each crate that awaits it, with everything that it awaits.
pub type Running = BoxFuture<'static, anyhow::Result<()>>;

/// Runs one node in the given environment until `stop`, then stops it gracefully. Neither
/// handles signals nor sets up logging, which are per process.
///
/// # Errors
/// What kept it from starting, or from stopping cleanly.
pub fn run_on(host: Host, config: NodeConfig, stop: CancellationToken) -> Running {
    Box::pin(run_with(host, config, LogLevels::default(), stop))
}

async fn run_with(
    host: Host,
    config: NodeConfig,
    levels: LogLevels,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let node = open_when_there_is_room(host, config, levels, &stop).await?;
    let served = node.serve(&stop).await;
    if let Err(error) = &served {
        error!("node stops: {error:#}");
    }
    served
}

/// Waits while a disk is full instead of ending: a supervisor might stop restarting the node,
/// which would then stay away although there is space again.
async fn open_when_there_is_room(
    host: Host,
    config: NodeConfig,
    levels: LogLevels,
    stop: &CancellationToken,
) -> anyhow::Result<Node> {
    let mut told = false;
    loop {
        let error = match Node::open(host.clone(), config.clone(), levels.clone()).await {
            Err(error) if lacks_room(&error) => error,
            opened => return opened,
        };
        if !std::mem::replace(&mut told, true) {
            warn!("waiting for free disk space to start: {error:#}");
        }
        tokio::select! {
            () = stop.cancelled() => return Err(error),
            () = tokio::time::sleep(LOOK_FOR_ROOM) => {}
        }
    }
}

fn lacks_room(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        let io = cause.downcast_ref::<std::io::Error>();
        io.is_some_and(ottla_commitlog::lacks_room)
            || matches!(cause.downcast_ref(), Some(LogError::DiskFull { .. }))
    })
}

impl Node {
    async fn serve(self, stop: &CancellationToken) -> anyhow::Result<()> {
        // Ends clients' calls. The node's own last longer, for the hand-over.
        let clients = CancellationToken::new();
        let servers = CancellationToken::new();
        let (health, health_service) = tonic_health::server::health_reporter();
        // A new reporter starts as "serving".
        set_serving(&health, false).await;
        let broker = &self.runtime.broker;
        let routes = ottla_grpc_api::routes(Arc::clone(broker), clients.clone())?
            .add_service(self.metadata.raft_service())
            .add_service(self.metadata.controller_service())
            .add_service(self.replicas.service())
            .add_service(health_service);
        let decoder = self.config.schema_decoder()?;
        let hosts = ottla_http_api::hosts::AllowedHosts {
            name: (!broker.authorizer().is_enforced()).then(|| self.config.advertised().host),
            proxies: self.config.console_hosts.clone(),
        };
        let console = self.config.has_console().then(|| Console {
            decoder,
            broker: Arc::clone(broker),
            peers: Arc::clone(&self.peers),
            routes: routes.clone(),
            allows_writes: self.config.console_writes.unwrap_or(self.config.dev),
            hosts: hosts.clone(),
            requires_certificate: self.config.console_requires_certificate(),
        });
        let console = console.map_or_else(ottla_console::disabled, Console::router);
        let pools = MemoryPools::new(self.config.pool_bytes());
        let connections = Connections::new(connection_limits(&self.config), pools.clone());
        let changes = Arc::new(Changes::default());
        let metrics = Metrics::new(&self, Arc::clone(&connections), Arc::clone(&changes));
        let limited = |(mut listener, policy): Port, protocol| {
            broker.clients().watch_handshakes(&mut listener, protocol);
            LimitedListener::new(listener, policy, Arc::clone(&connections))
        };
        let mut serving = JoinSet::new();
        for port in self.ports.grpc {
            let (broker, routes) = (Arc::clone(broker), routes.clone());
            let (window, stop) = (self.config.max_window_bytes(), servers.clone());
            serving.spawn(ottla_grpc_api::serve(
                broker,
                limited(port, Protocol::Grpc),
                routes,
                window,
                stop,
            ));
        }
        // These end as soon as the node starts to stop.
        let mut tasks = JoinSet::new();
        tasks.spawn(changes.follow(self.metadata.clone(), NodeId(self.config.node_id)));
        let ready = readiness(Arc::clone(broker), stop.clone());
        let (runtime, users) = (Arc::clone(&self.runtime), self.config.metrics_users.clone());
        let ((listener, policy), http_connections) =
            (self.ports.http, Connections::new(http::LIMITS, pools));
        let listener = LimitedListener::new(listener, policy, Arc::clone(&http_connections));
        let probes = tokio::spawn(http::serve(
            listener,
            users,
            ready,
            metrics,
            runtime,
            console,
            servers.clone(),
        ));
        let (all, authorizer) = ([Arc::clone(&connections), http_connections], broker.authorizer());
        tasks.spawn(follow_certificates(self.certificates, all, Arc::clone(authorizer)));
        self.metadata.set_starting(true);
        tasks.spawn(report_health(
            Arc::clone(broker),
            self.metadata.clone(),
            self.replicas.clone(),
            health.clone(),
        ));

        tokio::select! {
            joined = self.metadata.join() => joined?,
            () = stop.cancelled() => {
                servers.cancel();
                return Ok(());
            }
        }
        self.runtime.spawn_tasks(&mut tasks, self.config.has_console());
        tokio::spawn(first_user::create(self.config.clone(), self.metadata.clone()));
        info!(address = %self.config.listen, advertised = %self.config.advertised(), "node serves");
        for port in self.ports.kafka {
            info!(address = %port.0.local_addr(), "node serves Kafka's clients");
            tokio::spawn(ottla_kafka_api::serve(
                Arc::clone(broker),
                limited(port, Protocol::Kafka),
                clients.clone(),
            ));
        }
        if let Some(port) = self.ports.rest {
            info!(address = %port.0.local_addr(), "node serves the REST API");
            let requires_certificate = self.config.console_requires_certificate();
            let api = ottla_http_api::rest::router(
                Arc::clone(broker),
                requires_certificate,
                hosts,
                stop.clone(),
            );
            tokio::spawn(http::serve_rest(limited(port, Protocol::Rest), api, clients.clone()));
        }
        // Detached, so that it settles its jobs while the node hands its partitions over.
        tokio::spawn(ottla_http_api::push::run(self.egress, clients.clone()));
        let followers = Followers {
            replicas: self.replicas.clone(),
            shared: self.shared.clone(),
            levels: self.levels.clone(),
            quotas: Arc::clone(&self.quotas),
        };
        let (config, images) = (self.config.clone(), self.metadata.images());
        tasks.spawn(live::follow(config, images, self.in_force, followers));
        let mut catalog = JoinSet::new();
        let (shared, data_dirs) = (self.shared.clone(), Arc::clone(&self.data_dirs));
        catalog.spawn(catalog::follow(self.metadata.clone(), shared, data_dirs, clients.clone()));
        let evicted = tokio::select! {
            () = stop.cancelled() => None,
            evicted = self.metadata.evicted() => Some(evicted),
        };

        let InForce { shutdown_timeout, .. } = InForce::of(&self.config, &self.metadata.image());
        let stopping = tokio::time::Instant::now();
        if evicted.is_none() {
            self.runtime.flush_bucket(shutdown_timeout / 2).await;
        }
        tasks.abort_all();
        set_serving(&health, false).await;
        if let Some(evicted) = evicted {
            catalog.abort_all();
            // An evicted node has nothing to hand over.
            clients.cancel();
            let close = async {
                self.runtime.shutdown().await;
                if let Err(error) = self.replicas.shutdown().await {
                    warn!("not every log could be synced: {error}");
                }
                self.metadata.shutdown().await;
            };
            // A failing disk may be the reason for the eviction, and would block this.
            let _in_time = tokio::time::timeout(REST_OF_STOP, close).await;
            servers.cancel();
            return Err(evicted.into());
        }
        let shutdown_timeout = shutdown_timeout - stopping.elapsed().min(shutdown_timeout / 2);
        let end = async {
            hand_over(&self.replicas, &self.metadata, shutdown_timeout).await;
            clients.cancel();
            self.runtime.shutdown().await;
            let epoch = self.metadata.broker().borrow().epoch;
            self.replicas.shutdown().await.context("not every log could be synced")?;
            self.metadata.shutdown().await;
            catalog.join_next().await;
            if let Some(epoch) = epoch {
                self.data_dirs.mark_clean_shutdown(epoch)?;
            }
            servers.cancel();
            if tokio::time::timeout(DRAIN_TIMEOUT, serving.join_all()).await.is_err() {
                warn!("cancelling requests that did not finish in time");
            }
            probes.abort();
            spans::end(self.tracing).await;
            info!("node stopped cleanly");
            Ok(())
        };
        let within = shutdown_timeout + REST_OF_STOP;
        tokio::time::timeout(within, end).await.unwrap_or_else(|_| {
            let seconds = within.as_secs();
            Err(anyhow!("did not stop in order within {seconds} s: the next start checks the logs"))
        })
    }
}

/// Reloads the TLS files, and closes the connections that they no longer admit.
async fn follow_certificates(
    certificates: Certificates,
    connections: [Arc<Connections>; 2],
    authorizer: Arc<Authorizer>,
) {
    while !certificates.0.is_empty() {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        for (_, tls) in &certificates.0 {
            tls.reload().await;
        }
        let (connections, authorizer) = (connections.clone(), Arc::clone(&authorizer));
        let sweep = move || connections.iter().for_each(|port| port.close_untrusted(&authorizer));
        // Fails only when the runtime stops.
        drop(ottla_host::blocking(sweep).await);
    }
}

fn connection_limits(config: &NodeConfig) -> ConnectionLimits {
    ConnectionLimits {
        connections: config.max_connections as usize,
        requests: config.max_requests_per_connection as usize,
        bytes: config.max_connection_bytes,
    }
}

/// Moves this node's leaderships to other nodes while it still serves. It drains writes first:
/// the producer of a write that the transfer interrupts would not know its outcome.
async fn hand_over(replicas: &Replicas, metadata: &Metadata, within: Duration) {
    let deadline = Instant::now() + FINISH_WRITES_TIMEOUT.min(within);
    if !replicas.drain_writes(deadline - Instant::now()).await {
        warn!("some writes were still in flight at the leadership handover");
    }
    if !replicas.followers_caught_up(deadline - Instant::now()).await {
        warn!("some in-sync replicas did not have everything before the hand-over");
    }
    if let Err(error) = metadata.controlled_shutdown(within).await {
        warn!("leaderships were not handed over: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::MetadataError;
    use std::io;

    #[test]
    fn only_want_of_room_is_waited_for() {
        let no_room = || io::Error::from_raw_os_error(28);
        let over_quota = io::Error::from_raw_os_error(122);
        assert!(lacks_room(&MetadataError::Io(over_quota).into()));
        assert!(lacks_room(&MetadataError::Io(no_room()).into()));
        assert!(lacks_room(&LogError::DiskFull { path: "log".into() }.into()));
        assert!(lacks_room(&anyhow::Error::new(no_room()).context("formatting")));
        let broken = io::Error::from_raw_os_error(5);
        assert!(!lacks_room(&MetadataError::Io(broken).into()));
        assert!(!lacks_room(&anyhow::anyhow!("No space left on device")));
    }
}
