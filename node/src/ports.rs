//! Binds the ports of all listeners, with their TLS and authentication.

use crate::config::{AuthMethod, HttpTls, ListenerConfig, NodeConfig, TlsMode};
use crate::peer_network::PeerNetwork;
use anyhow::Context as _;
use ottla_broker::auth::{ListenerPolicy, NodeAuth};
use ottla_host::{Listener, Network};
use ottla_metadata::records::DEFAULT_LISTENER;
use ottla_tls::{Plain, Protocol, Tls, TlsError};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A bound port, and how its clients authenticate.
pub(crate) type Port = (Listener, ListenerPolicy);

pub(crate) struct Ports {
    pub(crate) grpc: Vec<Port>,
    pub(crate) kafka: Vec<Port>,
    pub(crate) http: Port,
    pub(crate) rest: Option<Port>,
}

/// The certificates of each listener that has TLS.
#[derive(Clone, Default)]
pub(crate) struct Certificates(pub(crate) Vec<(ListenerConfig, Arc<Tls>)>);

impl Certificates {
    pub(crate) async fn open(listeners: Vec<ListenerConfig>) -> Result<Self, TlsError> {
        let mut all = Vec::new();
        for listener in listeners.into_iter().filter(|listener| listener.mode != TlsMode::Off) {
            all.push((listener.clone(), Tls::open(listener.tls).await?));
        }
        Ok(Self(all))
    }

    fn of(&self, name: &str) -> Option<&(ListenerConfig, Arc<Tls>)> {
        self.0.iter().find(|(listener, _)| listener.name == name)
    }

    /// Defects of the certificates in use, and why new ones were rejected.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems: Vec<_> = self.0.iter().flat_map(|(_, tls)| tls.problems()).collect();
        problems.sort();
        problems.dedup();
        problems
    }

    /// The options with certificates, and their expiry in seconds since the Unix epoch.
    pub(crate) fn expiries(&self) -> std::collections::BTreeSet<(String, i64)> {
        let all = self.0.iter().flat_map(|(listener, tls)| {
            let expiry = tls.expiry();
            [
                ("tls_certificate", expiry.own),
                ("tls_ca", expiry.ca),
                ("tls_client_ca", expiry.client_ca),
            ]
            .map(|(option, end)| Some((listener.option(option), end?)))
        });
        all.flatten().collect()
    }

    /// The network through which a node reaches other nodes.
    pub(crate) fn to_nodes(
        &self,
        config: &NodeConfig,
        network: Arc<dyn Network>,
    ) -> Arc<dyn Network> {
        let network = match self.of(DEFAULT_LISTENER) {
            Some((listener, tls)) => ottla_tls::outgoing(network, Arc::clone(tls), plain(listener)),
            None => network,
        };
        Arc::new(PeerNetwork::new(network, Duration::from_millis(config.network_round_trip_ms)))
    }

    fn policy(&self, listener: &ListenerConfig) -> ListenerPolicy {
        ListenerPolicy {
            name: listener.name.as_str().into(),
            tls: self.of(&listener.name).map(|(_, tls)| Arc::clone(tls)),
            methods: listener.authentication.clone(),
            nodes: match listener.mode {
                _ if !listener.is_default() => NodeAuth::Never,
                TlsMode::Off if listener.lists(AuthMethod::Node) => NodeAuth::Network,
                _ => NodeAuth::Certificate,
            },
        }
    }
}

impl Ports {
    pub(crate) async fn bind(
        config: &NodeConfig,
        network: &dyn Network,
        certificates: &Certificates,
    ) -> anyhow::Result<Self> {
        let (mut grpc, mut kafka) = (Vec::new(), Vec::new());
        for listener in config.listeners() {
            for (what, option, port) in Vec::from_iter(listener.ports()) {
                let bound = bind(network, port.listen, what, &listener.option(option)).await?;
                let (ports, protocol) = match option {
                    "listen" => (&mut grpc, Protocol::Grpc),
                    _ => (&mut kafka, Protocol::Kafka),
                };
                ports.push(secure(
                    bound,
                    certificates.policy(&listener),
                    protocol,
                    plain(&listener),
                ));
            }
        }
        let mut policy = certificates.policy(&config.listener_of_http());
        // The console shows the nodes' own addresses, and others can reach this port.
        policy.name = DEFAULT_LISTENER.into();
        if policy.nodes == NodeAuth::Network {
            policy.nodes = NodeAuth::Never;
        }
        let mut rest = None;
        if let Some(address) = config.rest_listen {
            let bound = bind(network, address, "REST", "rest_listen").await?;
            rest = Some(secure(
                bound,
                policy.clone(),
                Protocol::Http,
                plain(&config.listener_of_http()),
            ));
        }
        let plain = if config.http_tls == HttpTls::Allow { Plain::Allowed } else { Plain::Refused };
        let http = bind(network, config.http_listen, "HTTP", "http_listen").await?;
        Ok(Self { grpc, kafka, http: secure(http, policy, Protocol::Http, plain), rest })
    }

    pub(crate) fn numbers(&self) -> Vec<u16> {
        let all = self.grpc.iter().chain(&self.kafka).chain(&self.rest).chain([&self.http]);
        all.map(|(listener, _)| listener.local_addr().port()).collect()
    }
}

async fn bind(
    network: &dyn Network,
    address: SocketAddr,
    what: &str,
    option: &str,
) -> anyhow::Result<Listener> {
    let failed = || format!("cannot bind the {what} port {address} (option `{option}`)");
    network.bind(address).await.with_context(failed)
}

fn secure(bound: Listener, policy: ListenerPolicy, protocol: Protocol, plain: Plain) -> Port {
    match &policy.tls {
        Some(tls) => (ottla_tls::incoming(Arc::clone(tls), bound, protocol, plain), policy),
        None => (bound, policy),
    }
}

fn plain(listener: &ListenerConfig) -> Plain {
    if listener.mode == TlsMode::Require { Plain::Refused } else { Plain::Allowed }
}

/// The network through which a program on the node's host reaches other nodes.
///
/// # Errors
/// The certificates cannot be used.
pub async fn network(
    config: &NodeConfig,
    network: Arc<dyn Network>,
) -> Result<Arc<dyn Network>, TlsError> {
    Ok(Certificates::open(vec![config.default_listener()]).await?.to_nodes(config, network))
}
