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
mod throttle;
mod topic;
mod transaction;
mod worker;

pub use ottla_proto::partition_for_key;
pub use partitioner::Partitioner;
pub use record::{Acks, Delivered, Delivery, ProducerRecord, TrySendError, TrySendReason};
pub use topic::TopicProducer;
pub use transaction::{Transaction, TransactionError};

use crate::{Client, ClientError};
use futures::future::join_all;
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

/// Settings of a [`Producer`].
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// When a record counts as written.
    pub acks: Acks,
    /// How batches are compressed. A batch that would not become smaller is sent uncompressed.
    pub compression: Compression,
    /// How long a batch waits for more records. It is sent sooner if the buffer is full.
    pub linger: Duration,
    /// Largest batch, in bytes. The topic's `max.message.bytes` limits it, too.
    pub batch_bytes: usize,
    /// Memory for unacknowledged records, in bytes, at most 4 GiB. When it is full, `send`
    /// waits.
    pub buffer_bytes: usize,
    /// Chooses partitions for records that name none. By default a key decides, as in Kafka's
    /// clients ([`partition_for_key`]), and records without one fill a batch for one partition
    /// after another.
    pub partitioner: Option<Arc<dyn Partitioner>>,
    /// Time from `send` to a record's outcome, with all retries.
    pub delivery_timeout: Duration,
    /// Whether leaders recognise a batch that is sent again, so that it is written once. Then
    /// up to five batches of a partition are in flight. Otherwise, and with [`Acks::None`], it
    /// is one, and a batch that is sent again may be written twice. Needs feature level 2 of
    /// the cluster.
    pub idempotent: bool,
    /// Whether a batch is sent again that may have been written already. If not, its records
    /// fail with an indefinite error.
    pub retry_indefinite: bool,
    /// Names the program over its restarts, so that it can write in transactions
    /// ([`Producer::begin`]), and only so: of two producers with the same name the older one is
    /// fenced. Then the producer is idempotent, with [`Acks::All`], whatever is said above.
    pub transactional_id: Option<String>,
    /// How long a transaction may take before the cluster aborts it, up to the nodes'
    /// `transaction_max_timeout_ms`. Readers of committed records wait behind an open one.
    pub transaction_timeout: Duration,
    /// Traces each batch as a span, from the first attempt to the outcome. Nodes with a
    /// collector add their own spans. By default nothing is traced.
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

/// Counters of a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerStats {
    /// Records acknowledged; with [`Acks::None`], sent.
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Records whose delivery ended with an error.
    pub failed: u64,
    /// Attempts after the first, over all batches.
    pub retries: u64,
    /// Records sent again after an attempt that may have been carried out.
    pub in_doubt: u64,
    /// Those of them that the log may have twice, because the leader could not recognise them.
    /// None if the producer is idempotent, unless with [`Acks::Leader`] a leader lost
    /// acknowledged records.
    pub possible_duplicates: u64,
}

impl ProducerStats {
    fn acknowledged(&mut self, records: &[NewRecord]) {
        let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
        self.records += records.len() as u64;
        self.bytes += records.iter().map(|r| len(&r.key) + len(&r.value)).sum::<usize>() as u64;
    }
}

/// Writes to topics. Cheap to clone; clones share buffer, order and streams.
///
/// Records are sent in the background. When the last clone and the last [`TopicProducer`] are
/// dropped, the buffer is lost: call [`flush`](Self::flush) or [`shutdown`](Self::shutdown)
/// before a program ends.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<Shared>,
}

impl Client {
    /// A producer with default options.
    #[must_use]
    pub fn producer(&self) -> Producer {
        Producer::new(self, ProducerOptions::default())
    }
}

struct Shared {
    context: Arc<Context>,
    /// One permit per byte of buffer.
    buffer: Arc<Semaphore>,
    topics: Mutex<HashMap<String, Arc<Topic>>>,
    /// All queues, for flush and shutdown.
    queues: Mutex<Vec<Arc<PartitionQueue>>>,
    /// One task per queue. They end when the producer is dropped.
    workers: Mutex<JoinSet<()>>,
}

impl Producer {
    /// Creates a producer on a client's cluster.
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
        Self {
            shared: Arc::new(Shared {
                context,
                buffer,
                topics: Mutex::default(),
                queues: Mutex::default(),
                workers: Mutex::new(JoinSet::new()),
            }),
        }
    }

    /// A handle for writing to one topic. When the topic grows, records go to the new
    /// partitions as well, and keys move, as in all clients.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC, or the cluster cannot be reached.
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
    /// Those of `TopicProducer::send` and [`topic`](Self::topic).
    pub async fn send(&self, topic: &str, record: ProducerRecord) -> Result<Delivery, ClientError> {
        self.topic(topic).await?.send(record).await
    }

    /// Writes a record to a topic. See [`TopicProducer::send_and_wait`].
    ///
    /// # Errors
    /// Those of `TopicProducer::send_and_wait` and [`topic`](Self::topic).
    pub async fn send_and_wait(
        &self,
        topic: &str,
        record: ProducerRecord,
    ) -> Result<Delivered, ClientError> {
        self.topic(topic).await?.send_and_wait(record).await
    }

    /// Sends the whole buffer without further linger, and returns when each of its records has
    /// an outcome, which its delivery tells. Dropping the future cancels nothing.
    pub async fn flush(&self) {
        let queues = self.shared.queues.lock().clone();
        join_all(queues.iter().flat_map(|queue| queue.flush())).await;
    }

    /// Takes no more records, and returns when all have an outcome. Dropping the future loses
    /// nothing: the buffer is sent as long as the producer exists.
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

    /// The counters so far.
    #[must_use]
    pub fn stats(&self) -> ProducerStats {
        *self.shared.context.stats.lock()
    }

    fn start_queue(&self, topic: &Topic, partition: u32) -> Arc<PartitionQueue> {
        let linger = self.shared.context.options.linger;
        let queue = Arc::new(PartitionQueue::new(partition, linger));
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
