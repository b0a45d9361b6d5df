//! Patterns of processing, on top of [`Consumer`](crate::Consumer) and
//! [`Producer`](crate::Producer):
//!
//! - retries at once ([`RetryPolicy`]), then through retry topics, then dead letters
//!   ([`Processor`], [`replay_dead_letters`]);
//! - keys in parallel ([`Parallel`]);
//! - request and reply ([`Requester`], [`respond`]);
//! - results that are written exactly once, in transactions ([`exactly_once`]).
//!
//! All others process a record at least once, so processing it twice must do no harm. They may be
//! dropped at any moment, and started again on the same consumer: records that were not processed
//! are delivered again.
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
//! // The retry topic is read, too.
//! let topics = ["orders", "orders-retry"];
//! let consumer = Consumer::builder(&client).group("billing").subscribe(topics).build().await?;
//! let producer = Producer::new(&client, ProducerOptions::default());
//! // Three times at once, once more after a minute, then for people to look at.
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
mod request;
mod retry;
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;

pub use dead_letters::{
    Failure, FailureTopics, redrive, replay_dead_letters, replay_dead_letters_to, replayed_for,
};
pub use exactly_once::exactly_once;
pub use parallel::Parallel;
pub use processor::Processor;
pub use request::{CORRELATION_ID, REPLY_TO, Requester, respond};
pub use retry::RetryPolicy;

use crate::{ClientError, ConsumerError};
use std::time::SystemTime;
use std::time::UNIX_EPOCH;

/// Why processing ended before the consumer was closed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProcessingError {
    /// Records could not be read, or offsets not committed.
    #[error(transparent)]
    Consumer(#[from] ConsumerError),
    /// A record could not be written: to a retry topic, as a dead letter or as a reply.
    #[error("not written: {0}")]
    Producer(#[from] ClientError),
    /// The application's handler failed, and no topic is set for such records.
    #[error("record {offset} of {partition}: {cause}")]
    Handler {
        /// The record's partition.
        partition: crate::TopicPartition,
        /// The record's offset.
        offset: u64,
        /// The handler's error.
        cause: String,
    },
    /// A record that cannot be processed does not fit, with headers that say why, into the
    /// topic for failures. It comes again until `max.message.bytes` of that topic is raised.
    #[error(
        "record {offset} of {partition} cannot be processed, and does not fit into {topic} with \
         headers that say so: set max.message.bytes of {topic} to that of {} and {} more, and \
         start again ({error})", .partition.topic, dead_letters::HEADERS_BYTES
    )]
    TooLarge {
        /// The record's partition.
        partition: crate::TopicPartition,
        /// The record's offset.
        offset: u64,
        /// The topic for failures.
        topic: String,
        /// That topic's refusal.
        error: ClientError,
    },
    /// No reply came in time. The request may have been carried out.
    #[error("no reply within {0:?}")]
    NoReply(std::time::Duration),
}
