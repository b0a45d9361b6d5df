//! Writing to one topic: checks a record, waits for room, chooses a partition.

use super::partitioner::Sticky;
use super::queue::{Entry, PartitionQueue};
use super::{
    Delivered, Delivery, Producer, ProducerOptions, ProducerRecord, SHORT_LINGER, TrySendError,
    TrySendReason,
};
use crate::ClientError;
use crate::metadata::{MetadataCache, TopicShape};
use ottla_commitlog::format::{HEADER_LEN, NewRecord, encoded_len_of};
use ottla_proto::ApiError;
use ottla_proto::Partitioner;
use ottla_proto::v1::ErrorReason;
use parking_lot::RwLock;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, TryAcquireError};
use tokio::time::timeout;

/// Memory of a record beyond its encoded bytes. It keeps empty records from filling memory
/// unnoticed.
const RECORD_OVERHEAD_BYTES: usize = 160;

/// What the checks of a record need to know of the topic.
#[derive(Clone, Copy)]
struct Shape {
    partitioner: Partitioner,
    partitions: u32,
    /// Largest batch, in bytes.
    max_batch_bytes: usize,
}

/// A topic's queues, shared by all handles for it.
pub(super) struct Topic {
    pub(super) name: Arc<str>,
    /// Largest batch that the topic takes, by the latest metadata.
    max_batch_bytes: AtomicUsize,
    /// Each queue exists from its first record on.
    queues: RwLock<Vec<Option<Arc<PartitionQueue>>>>,
    /// Number of partitions, by the latest metadata.
    partitions: AtomicU32,
    /// An index into [`Partitioner::ALL`].
    partitioner: AtomicUsize,
    /// Version of that metadata.
    seen: AtomicU64,
    /// The partition for records without a key.
    sticky: Sticky,
}

impl Topic {
    pub(super) fn new(name: &str, shape: &TopicShape, options: &ProducerOptions) -> Self {
        assert!(shape.partitions > 0, "a topic has at least one partition");
        let batch_bytes = options.batch_bytes.min(shape.max_batch_bytes);
        Self {
            name: name.into(),
            max_batch_bytes: AtomicUsize::new(shape.max_batch_bytes),
            queues: RwLock::default(),
            partitions: AtomicU32::new(shape.partitions),
            partitioner: AtomicUsize::new(shape.partitioner as usize),
            seen: AtomicU64::new(0),
            // Random, so that many short-lived producers do not all begin with the same
            // partition.
            sticky: Sticky::new(rand::random_range(0..shape.partitions), batch_bytes),
        }
    }

    /// The topic's shape by the latest metadata.
    fn shape(&self, metadata: &MetadataCache) -> Shape {
        let version = metadata.current_version();
        if self.seen.load(Relaxed) != version
            && self.seen.swap(version, Relaxed) != version
            && let Some(shape) = metadata.topic(&self.name)
            && shape.partitions > 0
        {
            self.partitions.store(shape.partitions, Relaxed);
            self.partitioner.store(shape.partitioner as usize, Relaxed);
            self.max_batch_bytes.store(shape.max_batch_bytes, Relaxed);
        }
        Shape {
            partitions: self.partitions.load(Relaxed),
            partitioner: Partitioner::ALL[self.partitioner.load(Relaxed)],
            max_batch_bytes: self.max_batch_bytes.load(Relaxed),
        }
    }
}

/// A producer handle for a single topic.
#[derive(Clone)]
pub struct TopicProducer {
    producer: Producer,
    topic: Arc<Topic>,
}

impl TopicProducer {
    pub(super) fn new(producer: Producer, topic: Arc<Topic>) -> Self {
        Self { producer, topic }
    }

    /// Returns the topic's partition count according to the client's latest metadata.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.shape().partitions
    }

    fn shape(&self) -> Shape {
        self.topic.shape(self.producer.shared.context.client.metadata())
    }

    /// By how many bytes the record is too large for this topic, by the latest metadata.
    pub(crate) fn excess(&self, record: &ProducerRecord) -> usize {
        (HEADER_LEN + encoded_len(record)).saturating_sub(self.shape().max_batch_bytes)
    }

    /// Queues a record, waiting for buffer space if necessary.
    ///
    /// The returned [`Delivery`] resolves to the result of the write. The records of a partition are
    /// written in the order in which these futures were first polled.
    ///
    /// # Errors
    ///
    /// Fails if the record is too large or specifies a partition that
    /// does not exist, if the producer is closed, or if it is transactional and has no open
    /// transaction. The record is not queued in these cases.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped before it completes, the record is not sent.
    pub async fn send(&self, mut record: ProducerRecord) -> Result<Delivery, ClientError> {
        let order = &self.producer.shared.order;
        if order.is_idle() {
            match self.try_send(record) {
                Ok(delivery) => return Ok(delivery),
                Err(error) => record = error.record,
            }
        }
        let _guard = order.lock(&self.topic.name).await;
        self.send_locked(record).await
    }

    /// The caller holds the topic's lock in `SendOrder`.
    pub(super) async fn send_locked(
        &self,
        mut record: ProducerRecord,
    ) -> Result<Delivery, ClientError> {
        let mut shape = self.shape();
        self.choose(&mut record, shape);
        let mut checked = self.check(&record, shape);
        if let Err(ClientError::Api(_)) = &checked {
            // The topic may have grown, or may take larger records now.
            self.producer.shared.context.client.topic_shape(&self.topic.name).await?;
            shape = self.shape();
            checked = self.check(&record, shape);
        }
        let (encoded, cost) = checked?;
        let memory = self.room(cost).await?;
        Ok(self.enqueue(record, encoded, memory, shape))
    }

    /// Sends a record without waiting for `linger`, and waits for its acknowledgement.
    ///
    /// For higher throughput, queue records with [`send`](Self::send) and await their deliveries
    /// afterwards.
    ///
    /// # Errors
    ///
    /// Returns any error from [`send`](Self::send) or from the record's [`Delivery`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the record may still be written.
    pub async fn send_and_wait(&self, record: ProducerRecord) -> Result<Delivered, ClientError> {
        self.deliver_now(self.send(record).await?).await
    }

    pub(super) async fn deliver_now(&self, delivery: Delivery) -> Result<Delivered, ClientError> {
        self.queue(delivery.partition()).hurry();
        delivery.await
    }

    /// Waits for room in the buffer.
    async fn room(&self, cost: u32) -> Result<OwnedSemaphorePermit, ClientError> {
        let buffer = &self.producer.shared.buffer;
        match buffer.clone().try_acquire_many_owned(cost) {
            Err(TryAcquireError::NoPermits) => {}
            outcome => return outcome.map_err(|_| ClientError::Closed),
        }
        let mut room = pin!(buffer.clone().acquire_many_owned(cost));
        loop {
            match timeout(SHORT_LINGER, &mut room).await {
                Ok(outcome) => return outcome.map_err(|_| ClientError::Closed),
                Err(_) => self.producer.hurry(),
            }
        }
    }

    /// Queues a record like [`Self::send`], but fails immediately if the buffer is full.
    ///
    /// # Errors
    ///
    /// Returns the record, which was not queued, with a [`TrySendReason`].
    #[allow(clippy::result_large_err)] // it is the record handed back
    pub fn try_send(&self, mut record: ProducerRecord) -> Result<Delivery, TrySendError> {
        let shape = self.shape();
        self.choose(&mut record, shape);
        let (encoded, cost) = match self.check(&record, shape) {
            Ok(checked) => checked,
            Err(error) => {
                return Err(TrySendError { record, reason: TrySendReason::Refused(error) });
            }
        };
        let reason = match self.producer.shared.buffer.clone().try_acquire_many_owned(cost) {
            Ok(memory) => return Ok(self.enqueue(record, encoded, memory, shape)),
            Err(TryAcquireError::NoPermits) => TrySendReason::Full,
            Err(TryAcquireError::Closed) => TrySendReason::Refused(ClientError::Closed),
        };
        Err(TrySendError { record, reason })
    }

    /// Asks the application's own partitioner, if there is one.
    fn choose(&self, record: &mut ProducerRecord, shape: Shape) {
        if record.partition.is_none()
            && let Some(partitioner) = &self.producer.shared.context.options.partitioner
        {
            let name = &self.topic.name;
            record.partition = partitioner.partition(name, record, shape.partitions);
        }
    }

    /// The record's largest encoded length, and its cost in buffer memory.
    fn check(&self, record: &ProducerRecord, shape: Shape) -> Result<(usize, u32), ClientError> {
        let transactions = self.producer.shared.context.transactions.as_ref();
        if transactions.is_some_and(|transactions| !transactions.is_taking()) {
            let message = "the producer is transactional, but no transaction is open".to_owned();
            return Err(ClientError::InvalidArgument(message));
        }
        if let Some(partition) = record.partition
            && partition >= shape.partitions
        {
            let message = format!(
                "topic {} has {} partitions; partition {partition} does not exist",
                self.topic.name, shape.partitions
            );
            return Err(ApiError::new(ErrorReason::UnknownPartition, message).into());
        }
        let encoded = encoded_len(record);
        let limit = shape.max_batch_bytes;
        if HEADER_LEN + encoded > limit {
            let message = format!(
                "a record of up to {} bytes, including its batch header, exceeds the {limit} \
                 bytes of max.message.bytes of topic {}",
                HEADER_LEN + encoded,
                self.topic.name
            );
            return Err(ApiError::new(ErrorReason::RecordTooLarge, message).into());
        }
        // A record that exceeds the buffer takes all of it.
        let capacity = self.producer.shared.context.options.buffer_bytes;
        let cost = (encoded + RECORD_OVERHEAD_BYTES).min(capacity);
        Ok((encoded, u32::try_from(cost).unwrap_or(u32::MAX)))
    }

    fn enqueue(
        &self,
        record: ProducerRecord,
        encoded: usize,
        memory: OwnedSemaphorePermit,
        shape: Shape,
    ) -> Delivery {
        let partition = record.partition.or_else(|| {
            record.key.as_ref().map(|key| shape.partitioner.partition(key, shape.partitions))
        });
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(ottla_host::wall_clock_ms);
        let ProducerRecord { key, value, headers, .. } = record;
        let record = NewRecord { key, value, headers, timestamp_ms };
        let entry = Entry { record, encoded, memory };
        match partition {
            Some(partition) => self.append(partition, entry, shape),
            None => self.append_anywhere(entry, shape),
        }
    }

    fn append(&self, partition: u32, entry: Entry, shape: Shape) -> Delivery {
        let wanted = self.producer.shared.context.options.batch_bytes;
        self.queue(partition).append(entry, wanted.min(shape.max_batch_bytes))
    }

    fn append_anywhere(&self, entry: Entry, shape: Shape) -> Delivery {
        let sticky = &self.topic.sticky;
        let partition = sticky.take(entry.encoded, shape.partitions);
        let delivery = self.append(partition, entry, shape);
        let is_filling = |partition| self.queue(partition).is_filling();
        sticky.turn(
            is_filling,
            || self.waiting(shape.partitions),
            |below| rand::random_range(0..below),
        );
        delivery
    }

    /// Number of batches that wait, by partition.
    fn waiting(&self, partitions: u32) -> Vec<usize> {
        let queues = self.topic.queues.read();
        let waiting = |partition| match queues.get(partition as usize) {
            Some(Some(queue)) => queue.waiting(),
            _ => 0,
        };
        (0..partitions).map(waiting).collect()
    }

    fn queue(&self, partition: u32) -> Arc<PartitionQueue> {
        let index = partition as usize;
        if let Some(Some(queue)) = self.topic.queues.read().get(index) {
            return queue.clone();
        }
        let mut queues = self.topic.queues.write();
        if queues.len() <= index {
            queues.resize(index + 1, None);
        }
        queues[index]
            .get_or_insert_with(|| self.producer.start_queue(&self.topic, partition))
            .clone()
    }
}

/// Most bytes that the record adds to a batch.
fn encoded_len(record: &ProducerRecord) -> usize {
    encoded_len_of(record.key.as_ref(), record.value.as_ref(), &record.headers)
}
