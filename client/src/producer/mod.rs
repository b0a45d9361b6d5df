//! Writing: records are gathered into batches for each partition, the batches are sent to the
//! partition's leader in order, and each record gets its outcome.
//!
//! ```text
//! TopicProducer::send ─▶ PartitionQueue ─▶ worker ─▶ Link (one per leader) ─▶ node
//!       awaits room         batches      Pipeline       ProduceStream
//! ```
//!
//! While five batches of a partition are unanswered, further records gather in the next one.
//! So programs that send single records without linger get large batches, too.

mod identities;
mod link;
mod parcel;
mod partitioner;
mod parts;
mod pipeline;
mod queue;
mod record;
mod send_order;
mod throttle;
mod topic;
mod transaction;
mod worker;

pub use ottla_proto::partition_for_key;
pub use partitioner::Partitioner;
pub use record::{Acks, Delivered, Delivery, ProducerRecord, TrySendError, TrySendReason};
pub use topic::TopicProducer;
pub use transaction::{Transaction, TransactionError};

use crate::outputs::{Flush, Outputs, Receipt};
use crate::{Client, ClientError};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use identities::Identities;
use link::Links;
use ottla_commitlog::format::{Compression, NewRecord};
use ottla_trace::Tracer;
use parking_lot::Mutex;
use queue::PartitionQueue;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use topic::Topic;
use transaction::Transactions;
use worker::Context;

/// Default size of a batch. One partition is limited to five of them per round trip, without
/// idempotence to one: 512 KiB at 3 ms is 170 MB/s.
const DEFAULT_BATCH_BYTES: usize = 512 * 1024;

/// Default memory for unacknowledged records: full batches of some sixty partitions.
const DEFAULT_BUFFER_BYTES: usize = 32 * 1024 * 1024;

/// How long a record waits for room before batches in the buffer are sent without further
/// linger.
const SHORT_LINGER: Duration = Duration::from_millis(10);

/// Configuration for a [`Producer`].
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The acknowledgement required for a write to succeed. Defaults to [`Acks::All`].
    pub acks: Acks,
    /// The compression codec for batches. Defaults to no compression. A batch is sent uncompressed
    /// if compression would not make it smaller.
    pub compression: Compression,
    /// How long a batch waits for more records. It is sent sooner if the buffer is full. Defaults
    /// to 5 ms.
    pub linger: Duration,
    /// Maximum batch size in bytes, further limited by the topic's `max.message.bytes`. Defaults to
    /// 512 KiB.
    pub batch_bytes: usize,
    /// Size of the buffer for unacknowledged records, in bytes. `send` waits while the buffer is
    /// full. A larger record waits until the buffer is empty, and then takes all of it. Defaults to
    /// 32 MiB and is capped at 4 GiB.
    pub buffer_bytes: usize,
    /// A custom partitioner for records without an explicit partition. By default, keys are hashed
    /// as in Kafka's clients ([`partition_for_key`]), and records without a key fill a batch for
    /// one partition at a time.
    pub partitioner: Option<Arc<dyn Partitioner>>,
    /// Maximum time from `send` until a record is acknowledged or fails, including all retries.
    /// Defaults to 30 seconds.
    pub delivery_timeout: Duration,
    /// Whether leaders deduplicate retried batches, so that each is written once. Defaults to
    /// `true`. Requires cluster feature level 2.
    ///
    /// An idempotent producer keeps up to five batches in flight per partition. Without
    /// idempotence, or with [`Acks::None`], the limit is one, and a retried batch may be written
    /// twice.
    pub idempotent: bool,
    /// Whether to retry a batch that may already have been written. If `false`, its records fail
    /// with an indefinite error. Defaults to `true`.
    pub retry_indefinite: bool,
    /// Enables transactions ([`Producer::begin`]) and identifies the producer across restarts. If
    /// two producers use the same ID, the older one is fenced.
    ///
    /// A transactional producer can send records only inside a transaction. It always uses
    /// [`Acks::All`], `idempotent` and `retry_indefinite`, regardless of those options.
    pub transactional_id: Option<String>,
    /// How long a transaction may stay open before the cluster aborts it. Defaults to 60 seconds
    /// and is limited by the nodes' `transaction_max_timeout_ms`. Read-committed consumers cannot
    /// read past an open transaction.
    pub transaction_timeout: Duration,
    /// Records a span for each batch, from the first attempt to the final result. Nodes configured
    /// with a collector add their own spans. Tracing is disabled by default.
    pub tracer: Tracer,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            compression: Compression::None,
            linger: Duration::from_millis(5),
            batch_bytes: DEFAULT_BATCH_BYTES,
            buffer_bytes: DEFAULT_BUFFER_BYTES,
            partitioner: None,
            delivery_timeout: Duration::from_secs(30),
            idempotent: true,
            retry_indefinite: true,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
            tracer: Tracer::default(),
        }
    }
}

/// Cumulative counters for a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerStats {
    /// Number of records acknowledged or, with [`Acks::None`], sent.
    pub records: u64,
    /// Total size of those records' keys and values, in bytes.
    pub bytes: u64,
    /// Number of records whose delivery failed.
    pub failed: u64,
    /// Total number of batch retries.
    pub retries: u64,
    /// Number of records resent after an attempt that may have been applied.
    pub in_doubt: u64,
    /// Number of `in_doubt` records that may be in the log twice because the leader could not
    /// deduplicate them. Zero for an idempotent producer, unless it uses [`Acks::Leader`] and a
    /// leader lost acknowledged records.
    pub possible_duplicates: u64,
}

impl ProducerStats {
    fn acknowledged(&mut self, records: &[NewRecord]) {
        let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
        self.records += records.len() as u64;
        self.bytes += records.iter().map(|r| len(&r.key) + len(&r.value)).sum::<usize>() as u64;
    }
}

/// Writes records to topics.
///
/// Cloning is cheap. Clones share one buffer, per-partition ordering and streams.
///
/// Records are sent in the background. Buffered records are lost, with a warning, when the last
/// clone and the last [`TopicProducer`] are dropped, so call [`flush`](Self::flush) or
/// [`shutdown`](Self::shutdown) before the application exits.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<Shared>,
}

impl Client {
    /// Creates a producer with the default options.
    #[must_use]
    pub fn producer(&self) -> Producer {
        Producer::new(self, ProducerOptions::default())
    }
}

struct Shared {
    context: Arc<Context>,
    /// One permit per byte of buffer.
    buffer: Arc<Semaphore>,
    order: send_order::SendOrder,
    topics: Mutex<HashMap<String, Arc<Topic>>>,
    /// All queues, for flush and shutdown.
    queues: Mutex<Vec<Arc<PartitionQueue>>>,
    /// One task per queue. They end when the producer is dropped.
    workers: Mutex<JoinSet<()>>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        let outcomes = self.queues.get_mut().iter().flat_map(|queue| queue.flush());
        let batches =
            outcomes.map(futures::FutureExt::now_or_never).filter(Option::is_none).count();
        if batches > 0 {
            tracing::warn!(batches, "a producer was dropped without a flush: records may be lost");
            if let Some(outputs) = self.outputs() {
                let receipt = Receipt::default();
                receipt.clone().ignore();
                outputs.fail(ClientError::MaybeWritten(Box::new(ClientError::Closed)), receipt);
            }
        }
    }
}

impl Shared {
    fn outputs(&self) -> Option<&Arc<Outputs>> {
        self.context.transactions.is_none().then(|| self.context.client.outputs())
    }
}

impl Flush for Shared {
    fn flush(&self) -> BoxFuture<'static, ()> {
        join_all(self.queues.lock().iter().flat_map(|queue| queue.flush())).map(drop).boxed()
    }
}

impl Producer {
    /// Creates a producer with the given options.
    #[must_use]
    pub fn new(client: &Client, mut options: ProducerOptions) -> Self {
        // A permit count is 32 bits wide.
        options.buffer_bytes = options.buffer_bytes.clamp(1, u32::MAX as usize);
        if options.transactional_id.is_some() {
            (options.acks, options.idempotent, options.retry_indefinite) = (Acks::All, true, true);
        }
        let buffer = Arc::new(Semaphore::new(options.buffer_bytes));
        let transactions = options.transactional_id.clone();
        let transactions = transactions
            .map(|id| Transactions::new(client.clone(), id, options.transaction_timeout));
        let context = Arc::new(Context {
            client: client.clone(),
            options,
            links: Links::new(client.clone()),
            identities: Identities::new(client.clone()),
            stats: Mutex::default(),
            transactions,
        });
        let shared = Arc::new(Shared {
            context,
            buffer,
            order: Default::default(),
            topics: Mutex::default(),
            queues: Mutex::default(),
            workers: Mutex::new(JoinSet::new()),
        });
        if let Some(outputs) = shared.outputs() {
            outputs.register(Arc::<Shared>::downgrade(&shared));
        }
        Self { shared }
    }

    /// Returns a handle for writing to one topic.
    ///
    /// When partitions are added to the topic, the handle starts using them. As in other clients,
    /// this changes which partition a key maps to.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC`, or if the cluster is unreachable.
    pub async fn topic(&self, name: &str) -> Result<TopicProducer, ClientError> {
        let known = self.shared.topics.lock().get(name).cloned();
        let topic = match known {
            Some(topic) => topic,
            None => {
                let client = &self.shared.context.client;
                let shape = client.topic_shape(name).await?;
                client.follow(name);
                let topic = Arc::new(Topic::new(name, &shape, &self.shared.context.options));
                self.shared.topics.lock().entry(name.to_owned()).or_insert(topic).clone()
            }
        };
        Ok(TopicProducer::new(self.clone(), topic))
    }

    /// Queues a record for a topic. See [`TopicProducer::send`].
    ///
    /// # Errors
    ///
    /// Fails like [`topic`](Self::topic) and [`TopicProducer::send`].
    pub async fn send(&self, topic: &str, record: ProducerRecord) -> Result<Delivery, ClientError> {
        let known = self.shared.topics.lock().get(topic).cloned();
        if let Some(known) = known {
            return TopicProducer::new(self.clone(), known).send(record).await;
        }
        let _guard = self.shared.order.lock(topic).await;
        self.topic(topic).await?.send_locked(record).await
    }

    /// Sends a record to a topic and waits for its acknowledgement. See
    /// [`TopicProducer::send_and_wait`].
    ///
    /// # Errors
    ///
    /// Fails like [`topic`](Self::topic) and [`TopicProducer::send_and_wait`].
    pub async fn send_and_wait(
        &self,
        topic: &str,
        record: ProducerRecord,
    ) -> Result<Delivered, ClientError> {
        let delivery = self.send(topic, record).await?;
        self.topic(topic).await?.deliver_now(delivery).await
    }

    /// Sends all buffered records without waiting for `linger`, and waits until each is
    /// acknowledged or has failed. Each record's `Delivery` reports its result.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not cancel any sends.
    pub async fn flush(&self) {
        self.shared.flush().await;
    }

    /// Stops accepting records and waits until every buffered record is acknowledged or has failed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses no records. They continue to be sent as long as the producer
    /// exists.
    pub async fn shutdown(&self) {
        self.shared.buffer.close();
        for queue in self.shared.queues.lock().iter() {
            queue.close();
        }
        self.flush().await;
    }

    /// Ends the linger of all batches, because the buffer is full.
    fn hurry(&self) {
        self.shared.queues.lock().iter().for_each(|queue| queue.hurry());
    }

    /// Returns a snapshot of the producer's counters.
    #[must_use]
    pub fn stats(&self) -> ProducerStats {
        *self.shared.context.stats.lock()
    }

    fn start_queue(&self, topic: &Topic, partition: u32) -> Arc<PartitionQueue> {
        let linger = self.shared.context.options.linger;
        let queue =
            Arc::new(PartitionQueue::new(partition, linger, self.shared.outputs().cloned()));
        let mut queues = self.shared.queues.lock();
        if self.shared.buffer.is_closed() {
            queue.close();
        }
        queues.push(queue.clone());
        let work = worker::run(self.shared.context.clone(), topic.name.clone(), queue.clone());
        self.shared.workers.lock().spawn(work);
        queue
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod topic_tests;
