//! The configuration of one node: a TOML file, overridden by environment variables
//! `OTTLA_<OPTION>`, overridden by command-line flags. Names, defaults and bounds are in
//! `ottla_metadata::records::node_options`.
//!
//! Not its job: options that are set in the metadata, for this node or for all, and take
//! precedence (`live`); options of topics.

mod address;
mod check;
mod derived;
mod exposure;
mod file;
mod given;
mod listener_options;
mod listeners;
mod options;
mod reference;
pub mod spelling;
#[cfg(test)]
mod tests;
mod url;

pub use address::HostPort;
pub use given::{Given, Origin};
pub(crate) use listeners::ListenerConfig;
pub use listeners::NamedListener;
pub use ottla_broker::auth::{AccessMode, AuthMethod};
pub use ottla_metadata::records::node_options;
pub use reference::reference;

use listener_options::{ListenerTables, split_variable};
use options::{check_bounds, default, of_file, typed};
use ottla_metadata::records::{ClientQuotas, node_option};
use ottla_proto::NodeId;
use ottla_schemas::{Decoder, RegistryClient};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use thiserror::Error;
pub(crate) use url::is_of_this_host;

/// Format of the log lines on standard error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// Whether connections have TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    #[default]
    Off,
    /// They may.
    Allow,
    Require,
}

/// The same of the HTTP port, where the others have TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HttpTls {
    #[default]
    Allow,
    Require,
}

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsClientAuth {
    #[default]
    None,
    Requested,
    Required,
}

/// The options of one node. Unknown keys are errors.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// This node's number, from 1, unique in the cluster.
    pub node_id: u64,
    /// Name of the cluster: 1 to 64 of `[A-Za-z0-9_-]`, the same on every node.
    pub cluster_id: String,
    /// Where this node keeps everything: the metadata, and partitions. Formatted once,
    /// used by one process.
    pub data_dir: PathBuf,
    /// Further directories for partitions, each on a disk of its own. One that is
    /// missing or fails takes only what lies there offline.
    #[serde(default)]
    pub extra_data_dirs: Vec<PathBuf>,
    /// Address the gRPC port binds to.
    pub listen: SocketAddr,
    /// Address that clients and other nodes are told. Default: `listen`, which
    /// then must not be a wildcard.
    pub advertise: Option<HostPort>,
    /// Address at which Kafka's clients are served, if they are.
    pub kafka_listen: Option<SocketAddr>,
    /// Address that they are told.
    pub kafka_advertise: Option<HostPort>,
    /// How the clients of these two ports may authenticate.
    pub authentication: Option<Vec<AuthMethod>>,
    /// Further listeners, for clients only.
    #[serde(skip)]
    pub named_listeners: BTreeMap<String, NamedListener>,
    /// Whether a Kafka client's first use of a topic creates it.
    pub auto_create_topics: bool,
    /// Partitions of a topic whose creator names no number.
    pub num_partitions: u32,
    /// Address of the HTTP port (`/livez`, `/readyz`, `/metrics`).
    pub http_listen: SocketAddr,
    /// The listener whose certificate and authentication it uses.
    pub http_listener: Option<String>,
    /// Address of the REST API, if it is served.
    pub rest_listen: Option<SocketAddr>,
    /// Where jobs may be pushed.
    #[serde(default)]
    pub push_allow: Vec<String>,
    /// Users that may read the metrics without an ACL.
    #[serde(default)]
    pub metrics_users: Vec<String>,
    /// Whether it also answers without TLS.
    pub http_tls: HttpTls,
    /// Whether the HTTP port has the console.
    pub console: Option<bool>,
    /// Host names of reverse proxies for the console.
    #[serde(default)]
    pub console_hosts: Vec<String>,
    /// Whether the console may change something without access control.
    pub console_writes: Option<bool>,
    /// Whether other hosts may use the ports without authenticating.
    pub allow_unauthenticated: bool,
    /// Whether requests are refused that no ACL allows.
    pub access_control: AccessMode,
    /// Whether connections of clients and between nodes have TLS.
    pub tls: TlsMode,
    /// The authorities' certificates.
    pub tls_ca: Option<PathBuf>,
    /// This node's certificate.
    pub tls_certificate: Option<PathBuf>,
    /// Its private key.
    pub tls_key: Option<PathBuf>,
    /// Whether clients show a certificate.
    pub tls_client_auth: TlsClientAuth,
    /// CAs that are trusted only for clients.
    pub tls_client_ca: Option<PathBuf>,
    /// Certificate revocation lists.
    pub tls_crl: Option<PathBuf>,
    /// Names in the certificates of nodes, besides that in this node's own.
    #[serde(default)]
    pub tls_node_names: Vec<String>,
    /// What of a certificate's subject is the user's name: the first group of a regular
    /// expression. Default: the common name.
    pub tls_user_pattern: Option<String>,
    /// The keys of an identity provider whose tokens are taken: a file or an address.
    pub oauth_jwks: Option<String>,
    /// For whom its tokens must be made.
    pub oauth_audience: Option<String>,
    /// Who must have made them, if that matters.
    pub oauth_issuer: Option<String>,
    /// The claim with the user's name.
    pub oauth_user_claim: String,
    /// Where spans of traced writes are sent: an OTLP collector, `http://HOST:PORT`.
    pub otlp_endpoint: Option<String>,
    /// The schema registry with which the console decodes records.
    pub schema_registry_url: Option<String>,
    /// A file with its user and password.
    pub schema_registry_credentials: Option<PathBuf>,
    /// The bucket of tiered storage, if there is one.
    pub remote_storage_url: Option<String>,
    /// Its server, unless that is AWS.
    pub remote_storage_endpoint: Option<String>,
    /// Its region.
    pub remote_storage_region: Option<String>,
    /// `path` or `virtual`.
    pub remote_storage_addressing: Option<String>,
    /// Whether it supports DeleteObjects.
    pub remote_storage_bulk_delete: Option<bool>,
    /// Whether uploads have a checksum header.
    pub remote_storage_checksums: Option<bool>,
    /// The most concurrent requests in each direction.
    pub remote_max_requests: u32,
    /// The limit for downloads, or 0.
    pub remote_download_bytes_per_second: u64,
    /// The limit for uploads, or 0.
    pub remote_upload_bytes_per_second: u64,
    /// A file with its access key, or `instance`.
    pub remote_storage_credentials: Option<String>,
    /// A file with the master keys of its objects.
    pub remote_encryption_keys: Option<PathBuf>,
    /// Memory for downloads.
    pub remote_cache_bytes: u32,
    /// The size at which records are uploaded.
    pub remote_object_bytes: u64,
    /// The longest time between two uploads of a partition.
    pub remote_upload_interval_ms: u64,
    /// How long unused objects stay.
    pub remote_delete_delay_ms: u64,
    /// Failure domain of this node. Replicas are spread over racks.
    pub rack: Option<String>,
    /// A label for the release and the configuration.
    pub revision: Option<String>,
    /// The initial voters of a new cluster, the same on each of them: id to address. A node
    /// that is not among them joins the cluster of these voters.
    pub voters: BTreeMap<String, HostPort>,
    /// Format of log lines.
    pub log_format: LogFormat,
    /// `error`, `warn`, `info`, `debug`, `trace`, or a tracing filter.
    pub log_level: String,
    /// Formats a blank data directory at the start, and lets a voter that lost its disk come
    /// back blank. Never for data that matters.
    pub dev: bool,
    /// A follower that has not caught up for this long leaves the ISR.
    pub replica_lag_max_ms: u64,
    /// Interval of heartbeats to the controller.
    pub heartbeat_interval_ms: u64,
    /// Without a heartbeat for this long, the controller fences the node.
    pub session_timeout_ms: u64,
    /// Without a heartbeat for this long, a member leaves its consumer group.
    pub group_session_timeout_ms: u32,
    /// How long committed offsets are kept for groups without members.
    pub offsets_retention_ms: u64,
    /// Longest time that a producer may give its transactions.
    pub transaction_max_timeout_ms: u32,
    /// Partitions of consumer groups whose lag `/metrics` shows.
    pub max_lag_partitions: u32,
    /// Shortest time without a Raft leader before a voter stands for election.
    pub election_timeout_min_ms: u64,
    /// Longest such time; each election draws one between the two.
    pub election_timeout_max_ms: u64,
    /// Interval of the Raft leader's heartbeats.
    pub raft_heartbeat_ms: u64,
    /// The longest round trip between nodes; 0 in a local network.
    pub network_round_trip_ms: u64,
    /// How long a sync may take before its disk counts as hung; 0 disables the check.
    pub disk_timeout_ms: u64,
    /// The memory from which budgets are derived: as configured, or else as detected.
    pub memory_limit_bytes: u64,
    /// Bytes of produce requests this node holds at once; more are throttled.
    pub max_in_flight_produce_bytes: u32,
    /// Quotas of client ids on this node.
    pub client_quotas: ClientQuotas,
    /// Bytes of requests, and of answers, that this node holds for one connection.
    pub max_connection_bytes: u32,
    /// Connections to the gRPC port.
    pub max_connections: u32,
    /// Requests and streams that one connection has open.
    pub max_requests_per_connection: u32,
    /// How often `retention.ms` and `retention.bytes` are applied.
    pub log_retention_check_ms: u64,
    /// How long deleted bytes may stay in a journal, a segment or an object before it is rewritten.
    pub erasure_interval_ms: u64,
    /// How long data that was set aside is kept.
    pub deletion_grace_ms: u64,
    /// How long after the start an election waits for absent replicas.
    pub election_wait_ms: u64,
    /// Interval between passes of the scrubber.
    pub scrub_interval_ms: u64,
    /// Least rate of the scrubber; 0 disables it.
    pub scrub_bytes_per_second: u64,
    /// How often the logs are checked for records to compact.
    pub log_cleaner_backoff_ms: u64,
    /// Most bytes per second that compaction reads and writes.
    pub log_cleaner_bytes_per_second: u64,
    /// Memory for the keys of a compaction; held only while one runs.
    pub log_cleaner_key_map_bytes: u32,
    /// Most bytes per second that this node sends to followers outside the ISR, all together.
    /// 0: no limit; in-sync replicas go first anyway.
    pub catch_up_bytes_per_second: u64,
    /// The same for replicas that a reassignment adds.
    pub reassignment_bytes_per_second: u64,
    /// How often `flush.ms` and `flush.messages` are applied.
    pub log_flush_check_ms: u64,
    /// Free bytes of a disk below which an operator should look; at most 15 % of it. 0: never.
    pub disk_alert_free_bytes: u64,
    /// Free bytes of a disk below which clients' writes to it are refused; at most 5 % of
    /// it. 0: until it is full.
    pub disk_refuse_free_bytes: u64,
    /// Memory for the newest records, which are then read without the disk. 0: none.
    pub hot_tail_bytes: u32,
    /// Limit for the write-ahead journal of each data directory. 0: none.
    pub journal_bytes: u64,
    /// A directory on another volume for the journals.
    pub journal_dir: Option<PathBuf>,
    /// What a recovery may have to read of all logs together.
    pub recovery_bytes: u64,
    /// Logs that are compacted concurrently.
    pub log_cleaner_threads: u32,
    /// The rate that a follower which catches up gets even on a link that seems congested.
    pub catch_up_min_bytes_per_second: u64,
    /// How long a stopping node tries to hand its leaderships over.
    pub shutdown_timeout_ms: u64,
    /// Every option with a value, as text, and where it was set.
    #[serde(skip)]
    pub given: BTreeMap<&'static str, Given>,
    /// A warning for each environment variable that resembles an option.
    #[serde(skip)]
    pub misspelled: Vec<String>,
}

/// Longest cluster id, in characters.
pub const MAX_CLUSTER_ID_LEN: usize = 64;

/// Largest quorum: more voters make every metadata write slower and the
/// cluster no safer.
pub const MAX_VOTERS: usize = 5;

/// Why a configuration cannot be used.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read configuration file {path}: {source}")]
    Read {
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// Not TOML, an unknown key, or a value of the wrong type.
    #[error("{origin}: {message}")]
    Parse {
        /// The file, or the configuration as a whole.
        origin: String,
        /// The parser's message.
        message: String,
    },
    /// An invalid value.
    #[error("{place}configuration option `{option}`: {message}")]
    Invalid {
        /// Where it was set, followed by a colon; empty if it was not.
        place: String,
        option: &'static str,
        /// What is wrong and what was expected.
        message: String,
    },
}

impl ConfigError {
    pub(crate) fn invalid(option: &'static str, message: String) -> Self {
        Self::Invalid { place: String::new(), option, message }
    }

    fn in_listener(self, name: &str) -> Self {
        match self {
            Self::Invalid { option, message, .. } => {
                Self::Invalid { place: format!("listener `{name}`: "), option, message }
            }
            other => other,
        }
    }

    /// Adds where the option was set.
    fn at(self, places: &BTreeMap<&'static str, String>) -> Self {
        match self {
            Self::Invalid { place, option, message } if place.is_empty() => {
                let place = places.get(option).map(|place| format!("{place}: "));
                Self::Invalid { place: place.unwrap_or_default(), option, message }
            }
            other => other,
        }
    }
}

impl NodeConfig {
    /// Reads the configuration: `file`, under the process's `OTTLA_*`
    /// variables, under `flags` (option name and value).
    ///
    /// # Errors
    /// [`ConfigError`], naming the option or the place in the file.
    pub fn load(file: Option<&Path>, flags: &[(String, String)]) -> Result<Self, ConfigError> {
        let mut places = BTreeMap::new();
        Self::read(file, flags, &mut places).map_err(|error| error.at(&places))
    }

    /// `places`: where each option is set, for error messages.
    fn read(
        file: Option<&Path>,
        flags: &[(String, String)],
        places: &mut BTreeMap<&'static str, String>,
    ) -> Result<Self, ConfigError> {
        let mut written = file.map(file::read).transpose()?.unwrap_or_default();
        let mut table = toml::Table::new();
        let mut origins = BTreeMap::new();
        for option in node_options() {
            if let Some((place, value)) = written.remove(option.name) {
                origins.insert(option.name, Origin::File);
                places.insert(option.name, place);
                table.insert(option.name.to_owned(), of_file(option, value)?);
            } else if let Some(value) = default(option) {
                origins.insert(option.name, Origin::Default);
                table.insert(option.name.to_owned(), value);
            }
            let variable = format!("OTTLA_{}", option.name.to_uppercase());
            let set = ottla_input::variable(&variable);
            if let Some(text) = set.map_err(|error| ConfigError::invalid(option.name, error))? {
                origins.insert(option.name, Origin::Environment);
                places.insert(option.name, variable);
                table.insert(option.name.to_owned(), typed(option, &text)?);
            }
        }
        let mut listeners = ListenerTables::default();
        if let Some((origin, tables)) = written.remove("listeners") {
            listeners.add_file(&origin, tables)?;
        }
        let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let variables: Vec<_> = variables.collect();
        variables.iter().try_for_each(|variable| listeners.add_variable(variable))?;
        let unknown = |origin, name: &str| {
            let message = spelling::unknown_option(name, spelling::top_level());
            Err(ConfigError::Parse { origin, message })
        };
        if let Some((name, (origin, _))) = written.pop_first() {
            return unknown(origin, &name);
        }
        for (name, text) in flags {
            if let Some(path) = name.strip_prefix("listeners.") {
                listeners.add_flag(path, text)?;
                continue;
            }
            let origin = "command line".to_owned();
            let Some(option) = node_option(name) else { return unknown(origin, name) };
            origins.insert(option.name, Origin::Flag);
            places.insert(option.name, origin);
            table.insert(name.to_owned(), typed(option, text)?);
        }
        check_bounds(&table)?;
        let given = given::shown(&table, &origins);
        let origin = file.map_or_else(|| "configuration".to_owned(), |f| f.display().to_string());
        let config: Self = table.try_into().map_err(|error: toml::de::Error| {
            ConfigError::Parse { origin, message: error.message().to_owned() }
        })?;
        let others = variables.iter().filter(|name| split_variable(name).is_none());
        let misspelled = others.filter_map(|name| spelling::misspelled(name)).collect();
        let mut config = Self { given, named_listeners: listeners.finish()?, misspelled, ..config };
        config.derive_defaults();
        config.check()?;
        Ok(config)
    }

    fn named_dirs(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let extra = self.extra_data_dirs.iter().map(|dir| ("extra_data_dirs", &**dir));
        std::iter::once(("data_dir", &*self.data_dir)).chain(extra)
    }

    /// Whether the HTTP port has a page for people.
    #[must_use]
    pub fn has_console(&self) -> bool {
        self.console.unwrap_or(self.dev)
    }

    /// Returns the console's decoder, if there is a schema registry. Blocks.
    pub(crate) fn schema_decoder(&self) -> Result<Option<Decoder>, ConfigError> {
        let Some(url) = &self.schema_registry_url else { return Ok(None) };
        let (credentials, ca) = (&self.schema_registry_credentials, &self.tls_ca);
        match RegistryClient::new(url, credentials.as_deref(), ca.as_deref()) {
            Ok(registry) => Ok(Some(Decoder::new(registry))),
            Err(error) => {
                Err(ConfigError::invalid("schema_registry_credentials", error.to_string()))
            }
        }
    }

    /// All data directories, the one with the metadata first.
    #[must_use]
    pub fn data_dirs(&self) -> Vec<PathBuf> {
        self.named_dirs().map(|(_, dir)| dir.to_owned()).collect()
    }

    /// The address for clients and other nodes.
    #[must_use]
    pub fn advertised(&self) -> HostPort {
        self.advertise.clone().unwrap_or_else(|| HostPort {
            host: self.listen.ip().to_string(),
            port: self.listen.port(),
        })
    }

    /// The quorum's voters by id.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] where a key is not a node id.
    pub fn voter_addresses(&self) -> Result<BTreeMap<NodeId, HostPort>, ConfigError> {
        let parse = |(id, address): (&String, &HostPort)| match id.parse() {
            Ok(id) if id > 0 => Ok((NodeId(id), address.clone())),
            _ => Err(ConfigError::invalid("voters", format!("`{id}` is not a node id"))),
        };
        self.voters.iter().map(parse).collect()
    }
}
