//! Ottla's protocol: the generated messages and services of `ottla.v1` (for clients) and
//! `ottla.internal.v1` (between nodes), the id types that all crates share, and the wire form
//! of errors. It also has the pure functions on which clients and nodes must agree: key
//! partitioning, follower selection, redrives and restart checks.
//!
//! Not its job: any other decision. What a message means is documented where it is handled.

pub mod headers;
pub mod ids;
mod partitioning;
mod racks;
mod topics;

#[cfg(feature = "grpc")]
pub mod conflict;
#[cfg(feature = "grpc")]
mod error;
#[cfg(feature = "grpc")]
pub mod health;
#[cfg(feature = "grpc")]
pub mod queue_export;
#[cfg(feature = "grpc")]
pub mod redrive;
#[cfg(feature = "grpc")]
pub mod restart;
#[cfg(feature = "grpc")]
mod unary;

#[cfg(feature = "grpc")]
pub use error::{ApiError, ERROR_DOMAIN, Leader, reason_name};
pub use ids::*;
pub use partitioning::{Partitioner, partition_for_key};
pub use racks::nearby_follower;
#[cfg(feature = "grpc")]
pub use topics::uncovered_partition;
pub use topics::{
    AUDIT_TOPIC, CHECK_PREFIX, COORDINATOR_TOPICS, GROUPS_TOPIC, SCHEMAS_TOPIC, SHARES_TOPIC,
    TRANSACTIONS_TOPIC, check_started_at, coordinator_partition, is_internal_topic,
};

/// The public protocol, for clients.
#[cfg(feature = "grpc")]
#[allow(unreachable_pub, clippy::all, clippy::large_futures)]
pub mod v1 {
    include!("generated/ottla.v1.rs");

    impl SharedJob {
        /// A settlement of this job's lease.
        #[must_use]
        pub fn settlement(&self, verdict: Verdict) -> Settlement {
            Settlement {
                topic: self.topic.clone(),
                partition: self.partition,
                offset: self.record.as_ref().map_or(0, |record| record.offset),
                deliveries: self.deliveries,
                lease_id: self.lease_id,
                verdict: verdict.into(),
                ..Default::default()
            }
        }
    }

    impl RestoreShareGroupRequest {
        /// The topics that the request refers to.
        pub fn topics(&self) -> impl Iterator<Item = &String> {
            let bound = self.bindings.iter().map(|bindings| &bindings.topic);
            bound.chain(self.jobs.as_ref().map(|_| &self.topic))
        }
    }

    // Released clients have these traits, which prost does not derive for a message with a map.
    impl Eq for TopicSummary {}

    impl std::hash::Hash for TopicSummary {
        fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
            (&self.name, &self.topic_id).hash(state);
        }
    }

    /// Omits the secrets, and the URL because it may contain a token.
    impl std::fmt::Debug for Push {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            let url = self.url.as_deref().map(crate::url_origin);
            let mut push = f.debug_struct("Push");
            push.field("origin", &url).field("secrets", &self.secrets.len());
            push.field("paused", &self.paused).finish_non_exhaustive()
        }
    }

    /// Omits the credentials.
    impl std::fmt::Debug for MirrorSource {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            let mut source = f.debug_struct("MirrorSource");
            source.field("bootstrap_servers", &self.bootstrap_servers).finish_non_exhaustive()
        }
    }
}

/// The protocol between nodes of one cluster. Not for clients. It may change between releases,
/// as long as rolling upgrades work.
#[cfg(feature = "grpc")]
pub mod internal {
    /// Version 1 of the internal protocol.
    #[allow(unreachable_pub, clippy::all, clippy::large_futures)]
    pub mod v1 {
        include!("generated/ottla.internal.v1.rs");
    }
}

/// The compiled descriptors of every service, for gRPC server reflection.
#[cfg(feature = "grpc")]
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");

/// Largest record batch that a log accepts and a topic may allow (`max.message.bytes`), in bytes.
/// It fits a value of 64 MiB with its key and headers.
pub const MAX_BATCH_BYTES: usize = 65 * 1024 * 1024;

/// Largest record batch that every release can store and read, in bytes. A topic needs feature
/// level 5 to allow more. Coordinators and the metadata log never write more.
pub const STANDARD_BATCH_BYTES: usize = 8 * 1024 * 1024;

/// Most bytes that one read returns to a client, unless a single batch or record is larger.
pub const MAX_FETCH_BYTES: usize = 8 * 1024 * 1024;

/// Largest gRPC message that carries records, in bytes. It equals Kafka's limit for a request, and
/// fits the largest batch in either payload format.
pub const MAX_GRPC_MESSAGE_BYTES: usize = 100 * 1024 * 1024;

/// Largest message that every release accepts, in bytes. A node buffers a larger one only for a
/// topic that allows its records.
pub const STANDARD_MESSAGE_BYTES: usize = message_bytes_for(STANDARD_BATCH_BYTES);

/// Returns the size of a gRPC message that fits a batch of `batch_bytes` and its envelope. Plain
/// records take at most about twice the size of their batch.
#[must_use]
pub const fn message_bytes_for(batch_bytes: usize) -> usize {
    2 * batch_bytes + 1024 * 1024
}

/// Creates a generated gRPC client that accepts responses of up to [`MAX_GRPC_MESSAGE_BYTES`]
/// instead of tonic's 4 MiB. The server enforces the limit on requests.
///
/// This is a macro because the generated clients share no trait.
#[macro_export]
macro_rules! service_client {
    ($client:ident, $channel:expr) => {
        $client::new($channel).max_decoding_message_size($crate::MAX_GRPC_MESSAGE_BYTES)
    };
}

/// The default of `Push::max_concurrency`.
pub const DEFAULT_PUSH_CONCURRENCY: u32 = 16;

/// Returns the scheme, host and port of a URL.
#[must_use]
pub fn url_origin(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    format!("{scheme}://{}", authority.rsplit('@').next().unwrap_or_default())
}

/// Request header with the client id, by which quotas apply: at most [`MAX_CLIENT_ID_BYTES`]
/// of visible ASCII and spaces.
pub const CLIENT_ID_HEADER: &str = "ottla-client-id";

/// Request header with the fencing token of an administrative change, as a decimal number.
pub const FENCING_TOKEN_HEADER: &str = "ottla-fencing-token";

/// Longest client id, in bytes: the same limit as for other names.
pub const MAX_CLIENT_ID_BYTES: usize = 255;
