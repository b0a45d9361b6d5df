//! The options of a node that are read from its configuration at the start.

use super::MAX_LONG;
use crate::records::config::node_value::{
    MAX_NODE_MEMORY_BYTES, MS, NodeDefault, NodeOption, NodeValue,
};
use ottla_proto::MAX_GRPC_MESSAGE_BYTES;

const fn fixed(
    name: &'static str,
    value: NodeValue,
    default: NodeDefault,
    doc: &'static str,
) -> NodeOption {
    NodeOption { name, doc, value, default, dynamic: false }
}

/// Session timeout of group members. The minimum leaves room for the coordinator's lease and
/// three heartbeats. The maximum is half an hour, as in Kafka: for so long, partitions of a
/// dead member are not read.
const GROUP_SESSION: NodeValue = NodeValue::Number(4_000, 30 * 60 * 1_000);

/// Sorted by name.
pub(super) const FIXED: &[NodeOption] = &[
    fixed(
        "access_control",
        NodeValue::Word(&["off", "observe", "on"]),
        NodeDefault::Text("off"),
        "Whether the node rejects requests that no ACL allows. `observe` only logs them. Needs \
         `tls`, or a listener that is reserved for nodes.",
    ),
    fixed(
        "advertise",
        NodeValue::Address,
        NodeDefault::None,
        "Address, HOST:PORT, that clients and other nodes are told. Where there is none, \
         `listen`, which then must not be a wildcard.",
    ),
    fixed(
        "authentication",
        NodeValue::List,
        NodeDefault::None,
        "How clients may authenticate: scram, plain, oauth, certificate, anonymous; or only node, \
         which reserves the listener for nodes. Listing plain or oauth allows them without TLS. \
         Default: all, with plain and oauth only over TLS.",
    ),
    fixed(
        "auto_create_topics",
        NodeValue::Flag,
        NodeDefault::Flag(false),
        "Whether a Kafka client that asks for a topic which does not exist has it created, \
         with `num_partitions` partitions.",
    ),
    fixed(
        "cluster_id",
        NodeValue::Text,
        NodeDefault::None,
        "Name of the cluster: 1 to 64 of [A-Za-z0-9_-], the same on every node.",
    ),
    fixed(
        "console",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether the HTTP port has a page for people, at /console/. Where nothing is said, only \
         with `dev`.",
    ),
    fixed(
        "console_writes",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether the console may change something although `access_control` is not on. Where \
         nothing is said, only with `dev`.",
    ),
    fixed(
        "data_dir",
        NodeValue::Text,
        NodeDefault::None,
        "Where the node keeps everything: the metadata, and partitions. Formatted once, by \
         `ottla node format`.",
    ),
    fixed(
        "dev",
        NodeValue::Flag,
        NodeDefault::Flag(false),
        "Formats a blank data directory by itself, and lets a voter that lost its disk come \
         back blank. Never for data that matters.",
    ),
    fixed(
        "election_timeout_max_ms",
        MS,
        NodeDefault::Number(300),
        "Longest time without a Raft leader before a voter stands for election: each election \
         draws one between this and the shortest.",
    ),
    fixed(
        "election_timeout_min_ms",
        MS,
        NodeDefault::Number(150),
        "Shortest time without a Raft leader before a voter stands for election.",
    ),
    fixed(
        "extra_data_dirs",
        NodeValue::List,
        NodeDefault::None,
        "Further directories for partitions, each on a disk of its own. One that is missing \
         or fails takes only what lies there offline.",
    ),
    fixed(
        "group_session_timeout_ms",
        GROUP_SESSION,
        NodeDefault::Number(10_000),
        "Silence after which a member of a consumer group is put out and others read its \
         partitions; the members are told. The same on every node: each may coordinate.",
    ),
    fixed(
        "heartbeat_interval_ms",
        MS,
        NodeDefault::Number(100),
        "How often the node tells the controller that it lives.",
    ),
    fixed(
        "http_listen",
        NodeValue::Listen,
        NodeDefault::Text("127.0.0.1:7501"),
        "Address, IP:PORT, that probes and metrics are asked for at: /livez, /readyz, \
         /startupz, /metrics, /public_metrics.",
    ),
    fixed(
        "http_listener",
        NodeValue::Text,
        NodeDefault::None,
        "The named listener whose certificate and authentication the HTTP port uses. Default: \
         those of the top-level options.",
    ),
    fixed(
        "http_tls",
        NodeValue::Word(&["allow", "require"]),
        NodeDefault::Text("allow"),
        "Where `tls` is on: whether probes and metrics are also answered without it.",
    ),
    fixed(
        "journal_bytes",
        NodeValue::Number(0, 1024 * 1024 * 1024),
        NodeDefault::Number(64 * 1024 * 1024),
        "Size of the journal in each data directory, through which small writes to many \
         partitions share one sync. A start after a crash reads it into memory. 0: every \
         partition syncs its own files.",
    ),
    fixed(
        "kafka_advertise",
        NodeValue::Address,
        NodeDefault::None,
        "Address, HOST:PORT, that Kafka's clients are told. Where there is none, the host that \
         `advertise` names and the port of `kafka_listen`.",
    ),
    fixed(
        "kafka_listen",
        NodeValue::Listen,
        NodeDefault::None,
        "Address, IP:PORT, at which the node speaks Kafka's protocol. Where there is none, it \
         does not.",
    ),
    fixed(
        "listen",
        NodeValue::Listen,
        NodeDefault::Text("127.0.0.1:7401"),
        "Address, IP:PORT, that the gRPC port binds to.",
    ),
    fixed(
        "log_format",
        NodeValue::Word(&["text", "json"]),
        NodeDefault::Text("text"),
        "How log lines are written, on standard error.",
    ),
    fixed(
        "max_connection_bytes",
        NodeValue::Number(MAX_GRPC_MESSAGE_BYTES as u64, MAX_NODE_MEMORY_BYTES),
        NodeDefault::Number(32 * 1024 * 1024),
        "Bytes of requests that the node holds for one connection, and as many of answers. \
         What is more waits until the caller has sent the rest, or read.",
    ),
    fixed(
        "max_connections",
        NodeValue::Number(16, 1_000_000),
        NodeDefault::Number(4096),
        "Connections of clients and other nodes, to the gRPC port and to Kafka's. For one more \
         the one that has been silent longest is closed. Each takes an open file.",
    ),
    fixed(
        "max_lag_partitions",
        NodeValue::Number(0, 1_000_000),
        NodeDefault::Number(1_000),
        "Partitions of consumer groups whose lag `/metrics` shows, two series each, for the \
         groups that the node coordinates. Groups that come last by name are only counted.",
    ),
    fixed(
        "max_requests_per_connection",
        NodeValue::Number(16, 1_000_000),
        NodeDefault::Number(8192),
        "Requests and streams that one connection has open; a consumer has one for each \
         partition. Further ones are refused (OVERLOADED).",
    ),
    fixed(
        "metrics_users",
        NodeValue::List,
        NodeDefault::None,
        "Users that may read the metrics without an ACL. ANONYMOUS allows everybody.",
    ),
    fixed(
        "node_id",
        NodeValue::Number(1, MAX_LONG),
        NodeDefault::None,
        "The node's number, unique in the cluster.",
    ),
    fixed(
        "offsets_retention_ms",
        MS,
        NodeDefault::Number(7 * 24 * 3_600_000),
        "How long committed offsets are kept once their group has no members, or none that \
         reads their topic. The same on every node: each may coordinate.",
    ),
    fixed(
        "oauth_audience",
        NodeValue::Text,
        NodeDefault::None,
        "For whom tokens must be made (`aud`), with `oauth_jwks`: one for another service is \
         refused.",
    ),
    fixed(
        "oauth_issuer",
        NodeValue::Text,
        NodeDefault::None,
        "The required issuer of tokens (`iss`). Default: the one that the signing key states, or \
         else any.",
    ),
    fixed(
        "oauth_jwks",
        NodeValue::Text,
        NodeDefault::None,
        "Public keys of the identity provider whose tokens are taken as logins (OAUTHBEARER), as \
         a JWK set: a file, or the https address where it publishes them. They are read again \
         every five minutes, and when a token has a new one.",
    ),
    fixed(
        "oauth_user_claim",
        NodeValue::Text,
        NodeDefault::Text("sub"),
        "What of a token is the user's name.",
    ),
    fixed(
        "otlp_endpoint",
        NodeValue::Text,
        NodeDefault::None,
        "Where spans of writes are sent whose senders trace them: an OTLP collector (gRPC), \
         such as http://localhost:4317. Where there is none, no spans are made.",
    ),
    fixed(
        "rack",
        NodeValue::Text,
        NodeDefault::None,
        "Failure domain of the node; replicas are spread over racks.",
    ),
    fixed(
        "raft_heartbeat_ms",
        MS,
        NodeDefault::Number(50),
        "Interval of the Raft leader's heartbeats.",
    ),
    fixed(
        "session_timeout_ms",
        MS,
        NodeDefault::Number(500),
        "Silence after which the controller fences a node.",
    ),
    fixed(
        "tls",
        NodeValue::Word(&["off", "allow", "require"]),
        NodeDefault::Text("off"),
        "Whether connections of clients and between nodes have TLS. `allow` takes both, for the \
         time in which a running cluster changes from one to the other.",
    ),
    fixed(
        "tls_ca",
        NodeValue::Text,
        NodeDefault::None,
        "PEM file with the CAs of the nodes' certificates. They are trusted for clients too. All \
         TLS files are reloaded when they change.",
    ),
    fixed(
        "tls_certificate",
        NodeValue::Text,
        NodeDefault::None,
        "File with the node's certificate, in PEM, for the hosts that it advertises; nodes show \
         it to each other too.",
    ),
    fixed(
        "tls_client_auth",
        NodeValue::Word(&["none", "requested", "required"]),
        NodeDefault::Text("none"),
        "Whether clients must show a certificate, at the gRPC port and at Kafka's. One that is \
         shown where it is requested must hold, too.",
    ),
    fixed(
        "tls_client_ca",
        NodeValue::Text,
        NodeDefault::None,
        "PEM file with further CAs for client certificates. Their certificates are never those \
         of nodes.",
    ),
    fixed(
        "tls_crl",
        NodeValue::Text,
        NodeDefault::None,
        "PEM file with certificate revocation lists. The node closes the connections of clients \
         whose certificates are revoked.",
    ),
    fixed(
        "tls_key",
        NodeValue::Text,
        NodeDefault::None,
        "File with the key of the node's certificate, in PEM and without a password.",
    ),
    fixed(
        "tls_node_names",
        NodeValue::List,
        NodeDefault::None,
        "Common names, subjects or alternative names of other nodes' certificates, if their \
         subjects differ from this node's. Nodes may do everything.",
    ),
    fixed(
        "tls_user_pattern",
        NodeValue::Text,
        NodeDefault::None,
        "Regular expression whose first group is the user name in a certificate's subject, such \
         as CN=alice,OU=sales,O=Example; or in an alternative name, if it starts with ^URI:, \
         ^DNS: or ^email:. Default: the common name, or else an alternative name.",
    ),
    fixed(
        "transaction_max_timeout_ms",
        NodeValue::Number(1_000, i32::MAX as u64),
        NodeDefault::Number(15 * 60 * 1_000),
        "Longest time that a producer may give its transactions. Readers of committed records \
         wait for so long behind one whose producer is gone. The same on every node: each may \
         coordinate.",
    ),
    fixed(
        "voters",
        NodeValue::Voters,
        NodeDefault::None,
        "The voters that a new cluster begins with, the same on each of them. A node that is \
         not among them joins the cluster that they are.",
    ),
];
