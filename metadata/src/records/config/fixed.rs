//! The options of a node that are read from its configuration at the start.

use super::MAX_LONG;
use crate::records::config::node_value::{
    MAX_NODE_MEMORY_BYTES, MS, NodeDefault, NodeOption, NodeValue,
};
use ottla_proto::STANDARD_MESSAGE_BYTES;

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
        "The address, HOST:PORT, that clients and other nodes connect to. Default: `listen`, \
         which then must not be a wildcard.",
    ),
    fixed(
        "allow_unauthenticated",
        NodeValue::Flag,
        NodeDefault::Flag(false),
        "Whether other hosts may use this node without authenticating, which gives them full \
         access. Otherwise a node starts only if each port is bound to loopback, or is protected \
         by `access_control` or required client certificates.",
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
        "catch_up_min_bytes_per_second",
        NodeValue::Number(0, 1 << 40),
        NodeDefault::Number(0),
        "The rate at which this node sends to a follower that catches up, even if the link seems \
         congested. The follower always gets twice the write rate of its lagging partitions, in \
         addition. `catch_up_bytes_per_second` takes precedence.",
    ),
    fixed(
        "cluster_id",
        NodeValue::Text,
        NodeDefault::None,
        "The cluster's name: 1 to 64 characters of [A-Za-z0-9_-]. Must be the same on every node.",
    ),
    fixed(
        "console",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether the HTTP port serves the web console at /console/. Default: only with `dev`.",
    ),
    fixed(
        "console_hosts",
        NodeValue::List,
        NodeDefault::None,
        "The HOST or HOST:PORT of each reverse proxy in front of the console. Without access \
         control, also any other name under which clients reach the console or the REST port.",
    ),
    fixed(
        "console_writes",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether the console may make changes while `access_control` is not on. Default: only \
         with `dev`.",
    ),
    fixed(
        "data_dir",
        NodeValue::Text,
        NodeDefault::None,
        "The directory for metadata and partitions. Format it once with `ottla node format`.",
    ),
    fixed(
        "dev",
        NodeValue::Flag,
        NodeDefault::Flag(false),
        "Development mode: formats a blank data directory automatically, and lets a voter that \
         lost its disk rejoin with a blank one. Do not use it in production.",
    ),
    fixed(
        "election_timeout_max_ms",
        MS,
        NodeDefault::Number(300),
        "The maximum time without a Raft leader before a voter starts an election. Each timeout \
         is chosen at random between the minimum and this value.",
    ),
    fixed(
        "election_timeout_min_ms",
        MS,
        NodeDefault::Number(150),
        "The minimum time without a Raft leader before a voter starts an election.",
    ),
    fixed(
        "erasure_interval_ms",
        NodeValue::Number(100, 7 * 24 * 60 * 60 * 1_000),
        NodeDefault::Number(6 * 60 * 60 * 1_000),
        "How long deleted bytes may stay in the journal or in a segment before it is rewritten. A \
         shorter time costs more disk bandwidth. See docs/operate/erasure.md.",
    ),
    fixed(
        "extra_data_dirs",
        NodeValue::List,
        NodeDefault::None,
        "Additional directories for partitions, each on its own disk. If one is missing or fails, \
         only its replicas go offline.",
    ),
    fixed(
        "group_session_timeout_ms",
        GROUP_SESSION,
        NodeDefault::Number(10_000),
        "The time without a heartbeat after which a gRPC consumer is removed from its group and \
         its partitions are reassigned. Must be the same on every node.",
    ),
    fixed(
        "heartbeat_interval_ms",
        MS,
        NodeDefault::Number(100),
        "The interval between heartbeats to the controller.",
    ),
    fixed(
        "http_listen",
        NodeValue::Listen,
        NodeDefault::Text("127.0.0.1:7501"),
        "The bind address, IP:PORT, for probes and metrics: /livez, /readyz, /startupz, /metrics \
         and /public_metrics.",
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
        "Whether the HTTP port also accepts plaintext connections when `tls` is on.",
    ),
    fixed(
        "journal_bytes",
        NodeValue::Number(0, 16 * 1024 * 1024 * 1024),
        NodeDefault::Number(ottla_commitlog::DEFAULT_JOURNAL_BYTES),
        "The limit for the journal of each data directory, which lets small writes to many \
         partitions share one sync. It needs 512 KiB per busy replica. The default is divided \
         among the directories. With 0, every partition syncs its own files.",
    ),
    fixed(
        "journal_dir",
        NodeValue::Text,
        NodeDefault::None,
        "A directory on another volume for the journals, which halves the writes to the data \
         directories. It holds acknowledged records, so it must be durable. 1 GiB is enough.",
    ),
    fixed(
        "kafka_advertise",
        NodeValue::Address,
        NodeDefault::None,
        "The address, HOST:PORT, that Kafka clients connect to. Default: the host of `advertise` \
         and the port of `kafka_listen`.",
    ),
    fixed(
        "kafka_listen",
        NodeValue::Listen,
        NodeDefault::None,
        "The bind address, IP:PORT, for the Kafka protocol. Default: disabled.",
    ),
    fixed(
        "listen",
        NodeValue::Listen,
        NodeDefault::Text("127.0.0.1:7401"),
        "The bind address, IP:PORT, for gRPC.",
    ),
    fixed(
        "log_cleaner_threads",
        NodeValue::Number(1, 16),
        NodeDefault::Number(1),
        "How many logs are compacted concurrently. Each thread gets `log_cleaner_bytes_per_second`, \
         and a share of `log_cleaner_key_map_bytes`.",
    ),
    fixed(
        "log_format",
        NodeValue::Word(&["text", "json"]),
        NodeDefault::Text("text"),
        "The format of the log, which is written to standard error.",
    ),
    fixed(
        "max_connection_bytes",
        NodeValue::Number(STANDARD_MESSAGE_BYTES as u64, MAX_NODE_MEMORY_BYTES),
        NodeDefault::Number(32 * 1024 * 1024),
        "The maximum bytes of requests, and separately of responses, that the node buffers for \
         one connection. At the limit, the connection waits for the client.",
    ),
    fixed(
        "max_connections",
        NodeValue::Number(16, 1_000_000),
        NodeDefault::Number(4096),
        "The maximum number of gRPC, Kafka and REST connections from clients and nodes. At the \
         limit, a new connection closes the one that has been idle longest. Each uses a \
         file descriptor.",
    ),
    fixed(
        "max_lag_partitions",
        NodeValue::Number(0, 1_000_000),
        NodeDefault::Number(1_000),
        "The maximum number of partitions for which `/metrics` reports the lag of this node's \
         consumer groups, with two series each. Beyond it, the last groups by name are only \
         counted.",
    ),
    fixed(
        "max_requests_per_connection",
        NodeValue::Number(16, 1_000_000),
        NodeDefault::Number(8192),
        "The maximum number of requests and streams in flight on one connection. A consumer uses \
         one per partition. Further requests fail with OVERLOADED.",
    ),
    fixed(
        "memory_limit_bytes",
        NodeValue::Limit(128 << 20, MAX_LONG),
        NodeDefault::Number(0),
        "The memory from which the node derives its budgets for requests and responses. Below 2 GiB, \
         the defaults of its caches shrink too. With 0, only the limit of its cgroup or machine applies.",
    ),
    fixed(
        "metrics_users",
        NodeValue::List,
        NodeDefault::None,
        "Users that may read the metrics without an ACL. ANONYMOUS allows everyone.",
    ),
    fixed(
        "network_round_trip_ms",
        NodeValue::Number(0, 2_000),
        NodeDefault::Number(0),
        "The longest round trip between nodes. Set it on every node if that exceeds 50 ms. It extends \
         the timeouts between nodes, and the defaults for sessions and elections.",
    ),
    fixed(
        "node_id",
        NodeValue::Number(1, MAX_LONG),
        NodeDefault::None,
        "The node's id. Must be unique in the cluster.",
    ),
    fixed(
        "offsets_retention_ms",
        MS,
        NodeDefault::Number(365 * 24 * 3_600_000),
        "How long committed offsets are kept after their group becomes empty or unsubscribes from \
         their topic. Must be the same on every node.",
    ),
    fixed(
        "oauth_audience",
        NodeValue::Text,
        NodeDefault::None,
        "The required audience of tokens (`aud`). Needed with `oauth_jwks`.",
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
        "The identity provider's public keys for token logins (OAUTHBEARER), as a JWK set: a file \
         or an https URL. They are reloaded every five minutes, and for an unknown key id.",
    ),
    fixed(
        "oauth_user_claim",
        NodeValue::Text,
        NodeDefault::Text("sub"),
        "The token claim that contains the user name.",
    ),
    fixed(
        "otlp_endpoint",
        NodeValue::Text,
        NodeDefault::None,
        "The OTLP collector (gRPC) that receives the spans of traced writes, such as \
         http://localhost:4317. Default: tracing is disabled.",
    ),
    fixed(
        "push_allow",
        NodeValue::List,
        NodeDefault::None,
        "Where queues may push jobs: origins such as https://*.example.net, and the non-public \
         networks that they may resolve to. Default: nowhere.",
    ),
    fixed(
        "rack",
        NodeValue::Text,
        NodeDefault::None,
        "The node's failure domain. Replicas are spread across racks.",
    ),
    fixed(
        "raft_heartbeat_ms",
        MS,
        NodeDefault::Number(50),
        "The interval between the Raft leader's heartbeats.",
    ),
    fixed(
        "recovery_bytes",
        NodeValue::Number(64 * 1024, 1 << 40),
        NodeDefault::Number(768 * 1024 * 1024),
        "About how much of its logs the node reads after a crash, besides the journal. Less costs \
         more IOPS while it runs.",
    ),
    fixed(
        "remote_cache_bytes",
        NodeValue::Number(8 << 20, MAX_NODE_MEMORY_BYTES),
        NodeDefault::Number(128 << 20),
        "The memory for records and indexes that were downloaded from the bucket.",
    ),
    fixed(
        "remote_delete_delay_ms",
        NodeValue::Number(1_000, MAX_LONG),
        NodeDefault::Number(60 * 60 * 1_000),
        "How long objects stay in the bucket after their records were deleted. They are removed \
         within twice this time.",
    ),
    fixed(
        "remote_download_bytes_per_second",
        NodeValue::Number(0, MAX_LONG),
        NodeDefault::Number(0),
        "The average rate at which this node may read records from the bucket. 0: no limit.",
    ),
    fixed(
        "remote_encryption_keys",
        NodeValue::Text,
        NodeDefault::None,
        "File with the master keys that encrypt objects: one per line, each 64 hexadecimal digits. \
         The first encrypts, and all decrypt. It is reloaded when it changes. Default: no \
         encryption.",
    ),
    fixed(
        "remote_max_requests",
        NodeValue::Number(1, 4096),
        NodeDefault::Number(32),
        "The most concurrent downloads, and the most concurrent uploads, of topics' objects.",
    ),
    fixed(
        "remote_object_bytes",
        NodeValue::Number(1024, 256 << 20),
        NodeDefault::Number(32 << 20),
        "The size at which a partition's new records are uploaded. Uploads use up to four times \
         this much memory.",
    ),
    fixed(
        "remote_storage_addressing",
        NodeValue::Word(&["path", "virtual"]),
        NodeDefault::None,
        "Whether requests name the bucket in their path or in their host name. Default: `path`.",
    ),
    fixed(
        "remote_storage_bulk_delete",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether the store supports DeleteObjects. Default: true.",
    ),
    fixed(
        "remote_storage_checksums",
        NodeValue::Flag,
        NodeDefault::None,
        "Whether uploads have a SHA-256 header, which Object Lock requires. Default: false.",
    ),
    fixed(
        "remote_storage_credentials",
        NodeValue::Text,
        NodeDefault::None,
        "File that contains ACCESS_KEY_ID:SECRET_ACCESS_KEY, or `instance` for the role of the \
         instance, task or pod. Default: the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. \
         A directory needs files with those names, and may have AWS_SESSION_TOKEN.",
    ),
    fixed(
        "remote_storage_endpoint",
        NodeValue::Text,
        NodeDefault::None,
        "The URL of an S3-compatible server. Default: AWS.",
    ),
    fixed(
        "remote_storage_region",
        NodeValue::Text,
        NodeDefault::None,
        "The region of the bucket. Default: AWS_REGION, or else us-east-1.",
    ),
    fixed(
        "remote_storage_url",
        NodeValue::Text,
        NodeDefault::None,
        "The bucket for tiered storage: s3://BUCKET/PREFIX, or file:///PATH for a directory that \
         all nodes share. Must be the same on every node. Default: disabled.",
    ),
    fixed(
        "remote_upload_bytes_per_second",
        NodeValue::Number(0, MAX_LONG),
        NodeDefault::Number(0),
        "The average rate at which this node may write records to the bucket. 0: no limit.",
    ),
    fixed(
        "remote_upload_interval_ms",
        NodeValue::Number(100, MAX_LONG),
        NodeDefault::Number(5 * 60 * 1_000),
        "The longest time between two uploads of a partition that has new records.",
    ),
    fixed(
        "rest_listen",
        NodeValue::Listen,
        NodeDefault::None,
        "The bind address, IP:PORT, for the REST API. It uses the TLS and authentication of \
         `http_listener`. Default: disabled.",
    ),
    fixed(
        "revision",
        NodeValue::Text,
        NodeDefault::None,
        "A label for the node's release and configuration, from which `ottla node check-rollout` \
         knows whether a rollout restarts it.",
    ),
    fixed(
        "schema_registry_credentials",
        NodeValue::Text,
        NodeDefault::None,
        "File that contains USER:PASSWORD for the schema registry.",
    ),
    fixed(
        "schema_registry_url",
        NodeValue::Text,
        NodeDefault::None,
        "The URL of a Confluent-compatible schema registry, with which the console shows Avro, \
         Protobuf and JSON Schema records as JSON. Default: the built-in registry.",
    ),
    fixed(
        "session_timeout_ms",
        MS,
        NodeDefault::Number(500),
        "The time without a heartbeat after which the controller fences a node.",
    ),
    fixed(
        "tls",
        NodeValue::Word(&["off", "allow", "require"]),
        NodeDefault::Text("off"),
        "Whether client and node connections use TLS. `allow` also accepts plaintext, for \
         migrating a running cluster.",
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
        "PEM file with the node's certificate, which must cover its advertised hosts. The node \
         also presents it to other nodes.",
    ),
    fixed(
        "tls_client_auth",
        NodeValue::Word(&["none", "requested", "required"]),
        NodeDefault::Text("none"),
        "Whether gRPC, Kafka and console clients must present a certificate. With `requested` it \
         is optional, but must be valid if presented.",
    ),
    fixed(
        "tls_client_ca",
        NodeValue::Text,
        NodeDefault::None,
        "PEM file with additional CAs for client certificates. Their certificates never identify \
         nodes.",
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
        "PEM file with the unencrypted private key of the node's certificate.",
    ),
    fixed(
        "tls_node_names",
        NodeValue::List,
        NodeDefault::None,
        "Common names, subjects or alternative names of other nodes' certificates, if their \
         subjects differ from this node's. Nodes have full access.",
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
        "The maximum transaction timeout that a producer may request. An abandoned transaction \
         can block read-committed consumers for this long. Must be the same on every node.",
    ),
    fixed(
        "voters",
        NodeValue::Voters,
        NodeDefault::None,
        "The initial voters of a new cluster. Must be the same on all of them. A node that is not \
         listed joins the cluster through them.",
    ),
];
