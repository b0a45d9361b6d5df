//! The rules as tables. Paths are relative to the workspace root.

/// Lists of names, by the folder of a crate.
pub(crate) type Table = &'static [(&'static str, &'static [&'static str])];

/// Folders or files whose code is a function of state and event.
pub(crate) const PURE: &[&str] = &[
    "crates/access/src",
    "cli/apply/src/core",
    "node/coordinator/src/group/classic",
    "crates/filter/src",
    "crates/kafka/src",
    "node/mirror/src/core",
    "crates/schemas/src/registry",
    "node/tier/src/core",
    "metadata/src/records",
    "metadata/src/image",
    "metadata/src/planner",
    "metadata/src/controller",
    "metadata/src/health",
    "metadata/src/recovery/planner.rs",
    "metadata/src/quorum/election_rules.rs",
    "replication/src/core",
    "replication/src/flow",
    "replication/src/room",
    "crates/commitlog/src/format",
    "crates/commitlog/src/producers",
    "client/src/consumer/group/membership",
    "client/src/producer/pipeline",
    "node/coordinator/src/group/consumer",
    "node/coordinator/src/group/mixed",
    "node/coordinator/src/share/core",
    "node/coordinator/src/transaction/core",
    "node/broker/src/quotas/ledger.rs",
    "node/broker/src/admin/forecast.rs",
];

/// Names that give access to a clock, randomness, files, threads or the network. An entry matches
/// consecutive segments anywhere in a path, and `*` is any one segment. The traits of `std::io` are
/// allowed, because codecs use them on memory.
pub(crate) const IMPURE: &[&str] = &[
    "async",
    "await",
    "tokio",
    "tokio_stream",
    "tokio_util",
    "openraft",
    "Instant",
    "SystemTime",
    "UNIX_EPOCH",
    "unix_time",
    "wall_clock_ms",
    "std::fs",
    "std::net",
    "std::thread",
    "std::env",
    "std::process",
    "stdin",
    "stdout",
    "stderr",
    "print",
    "println",
    "eprint",
    "eprintln",
    "rand",
    "rand_core",
    "*::random",
    "new_v4",
    "Mutex",
    "MutexGuard",
    "RwLock",
    "thread_local",
    "crate::vfs",
];

/// The top-level folders. Crates and their tests depend only on their own folder and earlier ones.
pub(crate) const FOLDERS: &[&str] =
    &["proto", "crates", "metadata", "replication", "node", "client", "cli", "chaos-tests"];

/// Every workspace crate, and the workspace crates that it may depend on, without `ottla-`.
pub(crate) const DEPENDENCIES: Table = &[
    ("crates/access", &[]),
    ("crates/input", &[]),
    ("proto", &[]),
    ("crates/host", &[]),
    ("crates/grpc", &[]),
    ("crates/trace", &[]),
    ("crates/kafka", &[]),
    ("crates/tls", &["host", "input"]),
    ("crates/profiles", &["input"]),
    ("crates/schemas", &["input", "tls"]),
    ("crates/commitlog", &["proto"]),
    ("crates/filter", &["commitlog", "proto"]),
    ("metadata", &["access", "commitlog", "host", "input", "proto"]),
    ("replication", &["commitlog", "grpc", "host", "metadata", "proto", "trace"]),
    // It uses `kafka` for the subscriptions and assignments of classic members in mixed groups.
    (
        "node/coordinator",
        &["access", "commitlog", "filter", "host", "kafka", "metadata", "proto", "replication"],
    ),
    (
        "node/mirror",
        &[
            "access",
            "commitlog",
            "host",
            "input",
            "kafka",
            "metadata",
            "proto",
            "replication",
            "tls",
        ],
    ),
    // It uses `mirror` to append a restored, compacted log at its old offsets.
    (
        "node/tier",
        &["commitlog", "host", "input", "metadata", "mirror", "proto", "replication", "tls"],
    ),
    (
        "node/broker",
        &[
            "access",
            "commitlog",
            "coordinator",
            "filter",
            "host",
            "metadata",
            "mirror",
            "proto",
            "replication",
            "schemas",
            "tier",
            "tls",
            "trace",
        ],
    ),
    // Adapters reach the cluster only through the broker. They use `access`, `commitlog` and `kafka`
    // for data types and formats.
    ("node/grpc-api", &["broker", "grpc", "host", "kafka", "proto"]),
    ("node/kafka-api", &["access", "broker", "commitlog", "host", "kafka", "proto"]),
    ("node/http-api", &["broker", "host", "proto", "schemas", "tls"]),
    ("node/console", &["access", "broker", "grpc-api", "http-api", "proto", "schemas"]),
    (
        "node",
        &[
            "access",
            "broker",
            "commitlog",
            "console",
            "coordinator",
            "grpc-api",
            "host",
            "http-api",
            "input",
            "kafka-api",
            "metadata",
            "proto",
            "replication",
            "schemas",
            "tier",
            "tls",
            "trace",
        ],
    ),
    (
        "client",
        &["access", "commitlog", "grpc", "host", "input", "profiles", "proto", "tls", "trace"],
    ),
    // It uses `coordinator` and `metadata` to parse and validate options as a node does.
    (
        "cli/apply",
        &[
            "access",
            "client",
            "coordinator",
            "filter",
            "host",
            "input",
            "metadata",
            "proto",
            "schemas",
        ],
    ),
    ("chaos-tests/features", &[]),
    ("cli/backup", &["client", "commitlog", "host", "proto"]),
    (
        "cli",
        &[
            "access", "apply", "backup", "client", "filter", "host", "http-api", "input", "node",
            "profiles", "proto", "schemas", "tls",
        ],
    ),
    (
        "chaos-tests",
        &[
            "apply",
            "backup",
            "client",
            "commitlog",
            "host",
            "kafka",
            "metadata",
            "node",
            "proto",
            "replication",
            "tier",
            "tls",
        ],
    ),
];

/// Workspace crates that are also allowed as dev-dependencies.
pub(crate) const DEV_DEPENDENCIES: Table =
    &[("client", &["coordinator"]), ("crates/grpc", &["proto"]), ("chaos-tests", &["access"])];

/// External crates that a crate may depend on directly only in tests. A trailing `*` matches any
/// suffix.
pub(crate) const FORBIDDEN_DEPENDENCIES: Table = &[
    ("crates/access", &["tokio*", "tonic*"]),
    ("node/broker", &["axum", "http*", "tonic*", "tower*"]),
    ("crates/commitlog", &["tonic*"]),
    ("node/kafka-api", &["tonic*"]),
    ("crates/kafka", &["tokio*", "tonic*"]),
];

/// Uses between sibling modules that the cycle check ignores: crate, user, used. Give the reason.
pub(crate) const CYCLE_EXCEPTIONS: &[(&str, &str, &str)] = &[
    // `Broker` holds the state of each area, and the operations of every area run on `Broker`.
    ("node/broker", "broker", "admin"),
    ("node/broker", "broker", "group"),
    ("node/broker", "broker", "log"),
    ("node/broker", "broker", "schemas"),
    ("node/broker", "broker", "mirror"),
    ("node/broker", "broker", "share"),
    ("node/broker", "broker", "transaction"),
];

/// The top-level modules of a crate. Each may use only those before it.
pub(crate) const LAYERS: Table = &[
    (
        "metadata",
        &[
            "records",
            "image",
            "planner",
            "controller",
            "health",
            "quorum",
            "recovery",
            "status",
            "options",
            "error",
            "context",
            "membership",
            "active_controller",
            "broker",
            "scrub",
            "startup",
            "metadata",
        ],
    ),
    (
        "replication",
        &[
            "core",
            "flow",
            "pacing",
            "room",
            "cluster",
            "remote",
            "options",
            "log_config",
            "budget",
            "api",
            "local",
            "replicas",
        ],
    ),
];
