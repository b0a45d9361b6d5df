//! The Rust client of Ottla. [`Client`] connects, [`Producer`] writes, [`Consumer`] reads
//! alone or in a group, [`PartitionReader`] reads one partition, and [`Admin`] administers.
//! All of them follow a partition's leader when it changes. [`processing`] adds retries, dead
//! letters, parallel processing by key, and request/reply.
//!
//! ```no_run
//! use ottla_client::{Consumer, NewTopic, ProducerRecord};
//!
//! # async fn first() -> Result<(), Box<dyn std::error::Error>> {
//! // Any node will do. Name several: one may be down. `Client::from_env` needs none.
//! let client = ottla_client::connect("localhost:7401,localhost:7402").await?;
//! client.admin().create_topic(NewTopic::new("orders", 3)).await?;
//!
//! let producer = client.producer();
//! let written = producer.send_and_wait("orders", ProducerRecord::keyed("alice", "a lamp")).await?;
//! println!("{written:?}");
//! // Many records: `send` waits until there is room, and its delivery until it is written.
//! let mut deliveries = Vec::new();
//! for customer in ["bob", "carol"] {
//!     deliveries.push(producer.send("orders", ProducerRecord::keyed(customer, "a chair")).await?);
//! }
//! for delivery in deliveries {
//!     delivery.await?;
//! }
//!
//! // The members of a group share the partitions, and go on where the group was.
//! let billing = Consumer::builder(&client).group("billing").subscribe(["orders"]);
//! let consumer = billing.build().await?;
//! while let Some(order) = consumer.next_record().await? {
//!     println!("{} at {}: {}", order.partition, order.offset, order.value_str());
//! #   break;
//! }
//!
//! // Before the program ends: commits and leaves, writes what is buffered.
//! consumer.close().await?;
//! producer.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Keys and values are [`bytes::Bytes`], also as text and JSON: [`Record::json`],
//! [`ProducerRecord::json`]. Errors tell what can be done about them:
//! [`ClientError::is_retriable`], [`ClientError::is_indefinite`].
//!
//! Futures may be dropped at any time, for instance by a timeout. A dropped read has no
//! effect. A dropped change may have been made if it was already sent. Other consequences are
//! documented with the method. Example programs are in `client/examples`.
//!
//! Not its job: anything a node decides. The client knows the protocol and the record batch
//! format, but no internals of the cluster.

#![warn(missing_docs)]

mod access;
mod admin;
mod backoff;
mod channel;
mod client;
mod connect;
mod consumer;
mod credentials;
mod endpoint;
mod error;
mod groups;
mod leader;
mod login;
mod metadata;
mod offsets;
mod options;
pub mod processing;
mod producer;
mod queue;
mod raw_fetch;
mod reassign;
mod restart;
mod settings;
mod shares;
#[cfg(test)]
mod testing;
mod transactions;
mod unknown_topic;

pub use access::UserChange;
pub use admin::{Admin, Elected, Election, Grown, NewTopic, Probe, TopicChange, TopicDescription};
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
pub use login::Login;
pub use offsets::Extent;
pub use options::ClientOptions;
pub use ottla_commitlog::format::{Compression, Record, RecordHeader};
pub use ottla_proto::v1;
pub use ottla_tls::{OwnFiles, TlsFiles};
pub use ottla_trace::Tracer;
#[cfg(feature = "otlp")]
pub use ottla_trace::{ExportError, Exporter};
pub use producer::{
    Acks, Delivered, Delivery, Partitioner, Producer, ProducerOptions, ProducerRecord,
    ProducerStats, TopicProducer, Transaction, TransactionError, TrySendError, TrySendReason,
    partition_for_key,
};
pub use queue::{Job, Jobs, WorkQueue};
pub use reassign::Reassigned;
pub use settings::ConfigChange;
