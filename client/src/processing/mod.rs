//! Common processing patterns built on [`Consumer`](crate::Consumer) and
//! [`Producer`](crate::Producer).
//!
//! - [`Processor`] retries a failed record in place ([`RetryPolicy`]), then through retry topics,
//!   and finally sends it to a dead-letter topic. [`replay_dead_letters`] sends it back.
//! - [`Parallel`] processes different keys concurrently.
//! - [`Requester`] and [`respond`] implement request/reply.
//! - [`exactly_once`] uses transactions to write results exactly once.
//!
//! The other patterns process each record at least once, so their handlers must be idempotent.
//! Their futures can be dropped at any time and restarted on the same consumer; unprocessed records
//! are then redelivered.
//!
//! ```no_run
//! use ottla_client::processing::{Processor, RetryPolicy};
//! use ottla_client::{Client, ConsumedRecord, Consumer, Producer, ProducerOptions};
//! use std::time::Duration;
//!
//! async fn bill(order: ConsumedRecord) -> Result<(), String> {
//!     Err(format!("nobody knows the customer of {:?}", order.value))
//! }
//!
//! # async fn work(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! // The consumer must also subscribe to the retry topic.
//! let topics = ["orders", "orders-retry"];
//! let consumer = Consumer::builder(&client).group("billing").subscribe(topics).build().await?;
//! let producer = Producer::new(&client, ProducerOptions::default());
//! // Try three times, and three more after a minute, then send to the dead-letter topic.
//! let mut processor = Processor::new(&consumer, &producer)
//!     .retry(RetryPolicy::default())
//!     .retry_topic("orders-retry", Duration::from_secs(60))
//!     .dead_letters("orders-dead");
//! processor.run(bill).await?;
//! # Ok(())
//! # }
//! ```

mod dead_letters;
mod exactly_once;
mod open;
mod parallel;
mod processor;
mod progress;
mod replay;
mod request;
mod retry;
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;

pub use dead_letters::{Failure, FailureTopics, replayed_for};
pub use exactly_once::exactly_once;
pub use parallel::Parallel;
pub use processor::Processor;
pub use replay::{
    RedriveReport, redrive, redrive_with_report, replay_dead_letters, replay_dead_letters_to,
};
pub use request::{CORRELATION_ID, REPLY_TO, Requester, respond};
pub use retry::RetryPolicy;

use crate::{ClientError, ConsumerError};
use std::time::SystemTime;
use std::time::UNIX_EPOCH;

/// An error that stopped processing or failed a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProcessingError {
    /// Reading records or committing offsets failed.
    #[error(transparent)]
    Consumer(#[from] ConsumerError),
    /// Writing a record failed, such as a retry, a dead letter or a reply.
    #[error("not written: {0}")]
    Producer(#[from] ClientError),
    /// The handler failed, and no retry or dead-letter topic is configured to take the record.
    #[error("record {offset} of {partition}: {cause}")]
    Handler {
        /// The record's partition.
        partition: crate::TopicPartition,
        /// The record's offset.
        offset: u64,
        /// The handler's error.
        cause: String,
    },
    /// A failed record, with its failure headers added, is too large for the retry or dead-letter
    /// topic. It is redelivered until that topic's `max.message.bytes` is raised.
    #[error(
        "record {offset} of {partition} cannot be processed, and is too large for {topic} with \
         the dead-letter headers: set max.message.bytes of {topic} to that of {} and {} more, \
         then restart ({error})", .partition.topic, dead_letters::HEADERS_BYTES
    )]
    TooLarge {
        /// The record's partition.
        partition: crate::TopicPartition,
        /// The record's offset.
        offset: u64,
        /// The retry or dead-letter topic.
        topic: String,
        /// The error that the write failed with.
        error: ClientError,
    },
    /// No reply arrived in time. The request may still have been processed.
    #[error("no reply within {0:?}")]
    NoReply(std::time::Duration),
}
