//! The Rust client for Ottla, a Kafka-compatible replicated log and work queue.
//!
//! - [`Client::builder`] connects to a cluster.
//! - [`Producer`] writes records, optionally in transactions.
//! - [`Consumer`] reads records, standalone or as a member of a consumer group.
//! - [`PartitionReader`] reads a single partition.
//! - [`WorkQueue`] distributes records to workers as jobs.
//! - [`KeyedTopic`] reads records by key, and appends them conditionally.
//! - [`Admin`] manages topics, groups, users and nodes.
//! - [`processing`] adds retries, dead letters, parallel processing by key, and request/reply.
//!
//! The client follows partition leader changes automatically. It implements only the wire protocol
//! and the record batch format, and does not depend on cluster internals.
//!
//! # Examples
//!
//! ```no_run
//! use ottla_client::{Consumer, NewTopic, ProducerRecord};
//!
//! # async fn first() -> Result<(), Box<dyn std::error::Error>> {
//! // List several nodes in case one is down, or use `Client::from_env`.
//! let client = ottla_client::connect("localhost:7401,localhost:7402").await?;
//! client.admin().create_topic(NewTopic::new("orders", 3)).await?;
//!
//! let producer = client.producer();
//! let written = producer.send_and_wait("orders", ProducerRecord::keyed("alice", "a lamp")).await?;
//! println!("{written:?}");
//! // For throughput, queue records with `send` and await their deliveries afterwards.
//! let mut deliveries = Vec::new();
//! for customer in ["bob", "carol"] {
//!     deliveries.push(producer.send("orders", ProducerRecord::keyed(customer, "a chair")).await?);
//! }
//! for delivery in deliveries {
//!     delivery.await?;
//! }
//!
//! // Group members share the partitions and resume from the group's committed offsets.
//! let billing = Consumer::builder(&client).group("billing").subscribe(["orders"]);
//! let consumer = billing.build().await?;
//! while let Some(order) = consumer.next_record().await? {
//!     println!("{} at {}: {}", order.partition, order.offset, order.value_str());
//! #   break;
//! }
//!
//! // Before exiting, commit offsets, leave the group and flush buffered records.
//! consumer.close().await?;
//! producer.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Complete programs are in `client/examples`.
//!
//! Keys and values are [`bytes::Bytes`], with helpers for text and JSON such as [`Record::json`]
//! and [`ProducerRecord::json`].
//!
//! # Error handling
//!
//! [`ClientError::is_retriable`] reports whether a retry may succeed, and
//! [`ClientError::is_indefinite`] whether a failed write may have been applied.
//!
//! # Cancel safety
//!
//! Any future may be dropped at any time, for example by a timeout. Cancelling a read has no
//! effect. A cancelled write or admin operation may still be applied if its request was already
//! sent. Individual methods document any other consequences.

#![warn(missing_docs)]

mod access;
mod admin;
mod backoff;
mod backup;
mod bucket;
mod builder;
mod channel;
mod client;
mod clients;
mod connect;
mod consumer;
mod credentials;
mod deleted_topics;
mod endpoint;
mod error;
mod fencing;
mod groups;
mod keys;
mod leader;
mod login;
mod losses;
mod metadata;
mod mirrors;
mod offsets;
mod options;
mod outputs;
pub mod processing;
mod producer;
mod queue;
mod raw_fetch;
mod reassign;
mod registry;
mod restart;
mod settings;
mod shares;
#[cfg(test)]
mod testing;
mod transactions;
mod unknown_topic;

pub use access::UserChange;
pub use admin::{Admin, Elected, Election, Grown, NewTopic, Probe, TopicChange, TopicDescription};
pub use builder::ClientBuilder;
pub use bytes::Bytes;
pub use client::Client;
pub use connect::{DEFAULT_BOOTSTRAP, connect};
pub use consumer::{
    ConsumedBatch, ConsumedRecord, Consumer, ConsumerBuilder, ConsumerError, ConsumerEvent,
    ConsumerOptions, IsolationLevel, Next, OffsetReset, PartitionReader, ReadBatch, ReaderOptions,
    Records, StartPosition, TopicPartition,
};
pub use credentials::Credentials;
pub use endpoint::HostPort;
pub use error::ClientError;
pub use groups::{Lag, Reached};
pub use keys::{Append, Appended, FoldOptions, HistoryOptions, KeyPage, KeyedTopic};
pub use login::Login;
pub use mirrors::MirrorVerification;
pub use offsets::Extent;
pub use options::ClientOptions;
pub use ottla_commitlog::format::{Compression, Record, RecordHeader};
pub use ottla_proto::conflict::Conflict;
pub use ottla_proto::queue_export::QueueExport;
pub use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, Offset, TopicId, v1};
pub use ottla_tls::{ClientAuth, OwnFiles, TlsFiles, TlsOptions};
#[cfg(feature = "otlp")]
pub use ottla_trace::{ExportError, Exporter};
pub use ottla_trace::{Side, Span, Tracer};
pub use producer::{
    Acks, Delivered, Delivery, Partitioner, Producer, ProducerOptions, ProducerRecord,
    ProducerStats, TopicProducer, Transaction, TransactionError, TrySendError, TrySendReason,
    partition_for_key,
};
pub use queue::{Job, Jobs, WorkQueue};
pub use reassign::Reassigned;
pub use settings::ConfigChange;

/// The types of a custom network, for [`Client::connect_over`].
pub mod network {
    pub use ottla_host::{Accept, HandshakeObserver, Listener, Network, Peer, Socket, Stream};
}

/// The result of adding partitions to a topic.
pub type AddedPartitions = Grown;

/// A listing that may lack the entries of some nodes.
pub type PartialListing<T> = Reached<T>;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
