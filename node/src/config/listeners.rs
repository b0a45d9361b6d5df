//! Listeners: the default one of the top-level options, and the named ones.

use super::{AccessMode, AuthMethod, ConfigError, HostPort, NodeConfig, TlsClientAuth, TlsMode};
use ottla_metadata::records::{Addresses, DEFAULT_LISTENER};
use ottla_tls::{ClientAuth, OwnFiles, TlsOptions};
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// A table `[listeners.NAME]`. Unset TLS options are those of the top level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct NamedListener {
    listen: Option<SocketAddr>,
    advertise: Option<HostPort>,
    kafka_listen: Option<SocketAddr>,
    kafka_advertise: Option<HostPort>,
    authentication: Option<Vec<AuthMethod>>,
    tls: Option<TlsMode>,
    tls_certificate: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_client_auth: Option<TlsClientAuth>,
    tls_client_ca: Option<PathBuf>,
    tls_crl: Option<PathBuf>,
}

/// A listener with its inherited and default values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenerConfig {
    pub(crate) name: String,
    pub(crate) grpc: Option<Port>,
    pub(crate) kafka: Option<Port>,
    pub(crate) authentication: Option<Vec<AuthMethod>>,
    pub(crate) mode: TlsMode,
    /// Meaningless if the mode is off.
    pub(crate) tls: TlsOptions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) listen: SocketAddr,
    pub(crate) advertise: HostPort,
}

impl NodeConfig {
    /// All listeners, starting with the default one.
    pub(crate) fn listeners(&self) -> Vec<ListenerConfig> {
        let named = self.named_listeners.iter().map(|(name, set)| self.resolve(name, set));
        [self.default_listener()].into_iter().chain(named).collect()
    }

    pub(crate) fn default_listener(&self) -> ListenerConfig {
        let set = NamedListener {
            listen: Some(self.listen),
            advertise: self.advertise.clone(),
            kafka_listen: self.kafka_listen,
            kafka_advertise: self.kafka_advertise.clone(),
            authentication: self.authentication.clone(),
            ..NamedListener::default()
        };
        self.resolve(DEFAULT_LISTENER, &set)
    }

    /// The listener whose certificate and authentication the HTTP port uses.
    pub(crate) fn listener_of_http(&self) -> ListenerConfig {
        let named =
            self.http_listener.as_ref().and_then(|it| self.named_listeners.get_key_value(it));
        named.map_or_else(|| self.default_listener(), |(name, set)| self.resolve(name, set))
    }

    fn resolve(&self, name: &str, set: &NamedListener) -> ListenerConfig {
        let port = |listen: SocketAddr, advertise: &Option<HostPort>, host: Option<&HostPort>| {
            let host = host.map_or_else(|| listen.ip().to_string(), |other| other.host.clone());
            let advertise = advertise.clone().unwrap_or(HostPort { host, port: listen.port() });
            Port { listen, advertise }
        };
        let grpc = set.listen.map(|listen| port(listen, &set.advertise, None));
        let grpc_host = grpc.as_ref().map(|port| &port.advertise).or(set.advertise.as_ref());
        let kafka = set.kafka_listen.map(|listen| port(listen, &set.kafka_advertise, grpc_host));

        let is_default = name == DEFAULT_LISTENER;
        let inherit = |own: &Option<PathBuf>, top: &Option<PathBuf>| own.clone().or(top.clone());
        let client_ca = inherit(&set.tls_client_ca, &self.tls_client_ca);
        let client_ca = if is_default { client_ca } else { inherit(&client_ca, &self.tls_ca) };
        let methods = set.authentication.as_ref();
        let identifies = self.access_control != AccessMode::Off
            && (is_default
                || client_ca.is_some()
                    && methods.is_none_or(|it| it.contains(&AuthMethod::Certificate)));
        let client_auth = match set.tls_client_auth.unwrap_or(self.tls_client_auth) {
            TlsClientAuth::None if !identifies => ClientAuth::None,
            TlsClientAuth::None | TlsClientAuth::Requested => ClientAuth::Requested,
            TlsClientAuth::Required => ClientAuth::Required,
        };
        let own = inherit(&set.tls_certificate, &self.tls_certificate)
            .zip(inherit(&set.tls_key, &self.tls_key));
        let as_voter = self.voters.get(&self.node_id.to_string()).filter(|_| is_default);
        let reached_at = grpc.iter().chain(&kafka).map(|port| &port.advertise).chain(as_voter);
        let mut hosts: Vec<_> = reached_at.map(|address| address.host.clone()).collect();
        hosts.sort();
        hosts.dedup();
        let tls = TlsOptions {
            ca: self.tls_ca.clone().filter(|_| is_default),
            own: own.map(|(certificate, key)| OwnFiles { certificate, key }),
            client_auth,
            client_ca,
            crl: inherit(&set.tls_crl, &self.tls_crl),
            hosts,
            fixed_subject: is_default && identifies && self.tls_node_names.is_empty(),
        };
        let (mode, authentication) = (set.tls.unwrap_or(self.tls), set.authentication.clone());
        ListenerConfig { name: name.to_owned(), grpc, kafka, authentication, mode, tls }
    }

    pub(super) fn check_listeners(&self) -> Result<(), ConfigError> {
        if let Some(name) = self.http_listener.as_ref().filter(|name| *name != DEFAULT_LISTENER)
            && !self.named_listeners.contains_key(name)
        {
            return Err(ConfigError::invalid(
                "http_listener",
                format!("no listener is named `{name}`"),
            ));
        }
        if self
            .rest_listen
            .is_some_and(|address| address.port() != 0 && address == self.http_listen)
        {
            return Err(ConfigError::invalid(
                "rest_listen",
                format!("another port uses {}", self.http_listen),
            ));
        }
        let mut bound = Vec::from_iter(self.rest_listen.into_iter().chain([self.http_listen]));
        for listener in self.listeners() {
            let checked =
                listener.check_ports(&mut bound).and_then(|()| listener.check_security(self));
            checked.map_err(|error| match listener.is_default() {
                true => error,
                false => error.in_listener(&listener.name),
            })?;
            if listener.kafka.is_some() && i32::try_from(self.node_id).is_err() {
                let message = format!("at most {} where `kafka_listen` is set", i32::MAX);
                return Err(ConfigError::invalid("node_id", message));
            }
        }
        Ok(())
    }
}

impl ListenerConfig {
    pub(crate) fn is_default(&self) -> bool {
        self.name == DEFAULT_LISTENER
    }

    /// Whether `authentication` names this method.
    pub(crate) fn lists(&self, method: AuthMethod) -> bool {
        self.authentication.as_ref().is_some_and(|methods| methods.contains(&method))
    }

    /// The name of one of its options, as a flag sets it.
    pub(crate) fn option(&self, name: &str) -> String {
        if self.is_default() { name.to_owned() } else { format!("listeners.{}.{name}", self.name) }
    }

    /// Each port with its protocol and the option that binds it.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (&'static str, &'static str, &Port)> {
        let grpc = self.grpc.iter().map(|port| ("gRPC", "listen", port));
        grpc.chain(self.kafka.iter().map(|port| ("Kafka", "kafka_listen", port)))
    }

    pub(crate) fn addresses(&self) -> Addresses {
        let [grpc, kafka] = [&self.grpc, &self.kafka]
            .map(|port| port.as_ref().map(|it| (it.advertise.host.clone(), it.advertise.port)));
        Addresses { grpc, kafka }
    }

    fn check_ports(&self, bound: &mut Vec<SocketAddr>) -> Result<(), ConfigError> {
        if self.ports().next().is_none() {
            return Err(ConfigError::invalid(
                "listen",
                "needed unless `kafka_listen` is set".to_owned(),
            ));
        }
        for (_, option, Port { listen, advertise }) in self.ports() {
            if advertise.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
                let message = format!(
                    "others cannot connect to the wildcard {advertise}; set the address at which \
                     they reach `{option}`"
                );
                let option = if option == "listen" { "advertise" } else { "kafka_advertise" };
                return Err(ConfigError::invalid(option, message));
            }
            if listen.port() != 0 && bound.contains(listen) {
                return Err(ConfigError::invalid(option, format!("another port uses {listen}")));
            }
            bound.push(*listen);
        }
        Ok(())
    }

    fn check_security(&self, config: &NodeConfig) -> Result<(), ConfigError> {
        use AuthMethod::{Certificate, Node, Oauth};
        let (has_tls, is_default) = (self.mode != TlsMode::Off, self.is_default());
        let has_ca = self.tls.ca.is_some() || self.tls.client_ca.is_some();
        let has_access_control = config.access_control != AccessMode::Off;
        let methods = self.authentication.as_ref().map(Vec::len);
        const NEEDED: &str = "needed where `tls` is not off; `ottla certs` makes such files";
        let missing_own =
            if config.tls_certificate.is_none() { "tls_certificate" } else { "tls_key" };
        let problems = [
            (has_tls && is_default && self.tls.ca.is_none(), "tls_ca", NEEDED),
            (has_tls && self.tls.own.is_none(), missing_own, NEEDED),
            (
                has_tls && !has_ca && self.tls.client_auth != ClientAuth::None,
                "tls_client_ca",
                "needed to verify client certificates",
            ),
            (
                has_access_control && is_default && !has_tls && !self.lists(Node),
                "access_control",
                "needs `tls`, so that nodes authenticate each other by certificate, or \
                 `authentication = [\"node\"]` on a private network",
            ),
            (methods.is_some() && !has_access_control, "authentication", "needs `access_control`"),
            (methods == Some(0), "authentication", "expected at least one method"),
            (
                self.lists(Node) && !is_default,
                "authentication",
                "nodes use only the default listener",
            ),
            (
                self.lists(Node) && methods != Some(1),
                "authentication",
                "`node` excludes other methods",
            ),
            (
                self.lists(Node) && self.kafka.is_some(),
                "kafka_listen",
                "this listener is reserved for nodes; move the Kafka port to a named listener",
            ),
            (
                self.lists(Certificate) && !(has_tls && has_ca),
                "authentication",
                "`certificate` needs `tls` and a CA",
            ),
            (
                self.lists(Oauth) && config.oauth_jwks.is_none(),
                "authentication",
                "`oauth` needs `oauth_jwks`",
            ),
        ];
        let problem = problems.into_iter().find(|(applies, ..)| *applies);
        problem.map_or(Ok(()), |(_, option, why)| Err(ConfigError::invalid(option, why.to_owned())))
    }
}
