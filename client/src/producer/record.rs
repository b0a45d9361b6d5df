//! A record to write, and its outcome.

use crate::outputs::Receipt;
use crate::{ClientError, RecordHeader};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::Shared;
use ottla_proto::headers::{DELIVER_AT, EXPIRES_AT, JOB_ID, PRIORITY, ROUTING_KEY};
use ottla_proto::v1;
use serde::Serialize;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::oneshot;

/// A record to be written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// The key. By default, records with equal keys go to the same partition. `None` is distinct
    /// from an empty key.
    pub key: Option<Bytes>,
    /// The value. `None` is distinct from an empty value, and is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// Headers, in order; names may repeat.
    pub headers: Vec<RecordHeader>,
    /// The timestamp in milliseconds since the Unix epoch. If `None`, the
    /// producer uses the current time.
    pub timestamp_ms: Option<i64>,
    /// An explicit partition, which overrides the key. If `None`, the partitioner chooses: by
    /// default from the key or, without a key, the partition whose batch is being filled.
    pub partition: Option<u32>,
}

impl ProducerRecord {
    /// Creates a record with a value and no key.
    pub fn value(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record with a key and a value.
    pub fn keyed(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::value(value) }
    }

    /// Creates a record whose value is `value` serialized as JSON.
    ///
    /// # Errors
    ///
    /// Fails if `value` cannot be represented as JSON, such as a map whose keys cannot be converted
    /// to strings.
    pub fn json(value: &impl Serialize) -> serde_json::Result<Self> {
        Ok(Self::value(serde_json::to_vec(value)?))
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Appends a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.headers.push(RecordHeader { name: name.into(), value: Some(value.into()) });
        self
    }

    /// Schedules the job so that no [worker](crate::WorkQueue) receives it before `time`, which may
    /// be up to a year ahead. A scheduled job does not block later jobs.
    #[must_use]
    pub fn deliver_at(self, time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.with_header(DELIVER_AT, since.as_millis().to_string())
    }

    /// Schedules the job so that no worker receives it until `delay` from now. See `deliver_at`.
    #[must_use]
    pub fn deliver_after(self, delay: Duration) -> Self {
        self.deliver_at(SystemTime::now() + delay)
    }

    /// Makes the job a dead letter if no worker has it when `ttl` from now has passed.
    #[must_use]
    pub fn expires_after(self, ttl: Duration) -> Self {
        self.with_header(
            EXPIRES_AT,
            ottla_host::unix_time().saturating_add(ttl).as_millis().to_string(),
        )
    }

    /// Sets the text that filters route on. Defaults to the record's key.
    #[must_use]
    pub fn routing_key(self, key: impl Into<Bytes>) -> Self {
        self.with_header(ROUTING_KEY, key.into())
    }

    /// Sets the job's priority, from 0 (the default) to 9. If the share group has priorities
    /// enabled, workers receive higher-priority jobs first.
    #[must_use]
    pub fn priority(self, priority: u8) -> Self {
        self.with_header(PRIORITY, priority.to_string())
    }

    /// Sets the job's deduplication ID.
    ///
    /// A job with a duplicate ID within the share group's repeat window is skipped. The window is
    /// zero by default, which disables deduplication. IDs are compared per partition, so the ID
    /// also becomes the key if the record has none.
    #[must_use]
    pub fn job_id(mut self, id: impl Into<Bytes>) -> Self {
        let id = id.into();
        self.key.get_or_insert_with(|| id.clone());
        self.with_header(JOB_ID, id)
    }
}

/// The acknowledgement a producer requires before it considers a record written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// No acknowledgement. The producer learns neither the result nor the offset. A node that
    /// cannot write the record closes the stream, and later records use a new one.
    None,
    /// The leader has written the record. The record can be lost if the leader fails.
    Leader,
    /// All in-sync replicas have the record, and there are at least `min.insync.replicas` of them.
    #[default]
    All,
}

impl Acks {
    pub(crate) fn to_wire(self) -> v1::Acks {
        match self {
            Self::None => v1::Acks::None,
            Self::Leader => v1::Acks::Leader,
            Self::All => v1::Acks::All,
        }
    }
}

/// The location of a successfully written record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition the record was written to.
    pub partition: u32,
    /// The record's offset, or `None` with [`Acks::None`].
    pub offset: Option<u64>,
}

/// Outcome of records that were sent together: the offset of the first.
pub(super) type Written = Result<Option<u64>, ClientError>;

/// Outcome of a batch.
#[derive(Clone, Debug)]
pub(super) enum BatchOutcome {
    Whole(Written),
    /// The batch was sent in parts: the first record and the outcome of each.
    Parts(Arc<[(u64, Written)]>),
}

impl From<Written> for BatchOutcome {
    fn from(written: Written) -> Self {
        Self::Whole(written)
    }
}

impl BatchOutcome {
    pub(super) fn first_error(&self) -> Option<&ClientError> {
        match self {
            Self::Whole(written) => written.as_ref().err(),
            Self::Parts(parts) => parts.iter().find_map(|(_, written)| written.as_ref().err()),
        }
    }

    /// Outcome of one of its records.
    pub(super) fn of(&self, record: u64) -> Written {
        let (first, written) = match self {
            Self::Whole(written) => (0, written),
            Self::Parts(parts) => {
                let after = parts.partition_point(|(first, _)| *first <= record);
                let (first, written) = &parts[after - 1];
                (*first, written)
            }
        };
        written.clone().map(|offset| offset.map(|offset| offset + record - first))
    }
}

/// A batch's outcome, shared by all of its records.
pub(super) type SharedOutcome = Shared<oneshot::Receiver<BatchOutcome>>;

/// A future that resolves to the result of writing one record.
///
/// Dropping it does not cancel the send.
#[derive(Debug)]
pub struct Delivery {
    partition: u32,
    /// Position in its batch.
    index: u64,
    outcome: SharedOutcome,
    /// Released with the result.
    receipt: Option<Receipt>,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(receipt) = self.receipt.take() {
            receipt.ignore();
        }
    }
}

impl Delivery {
    pub(super) fn new(
        partition: u32,
        index: u64,
        outcome: SharedOutcome,
        receipt: Receipt,
    ) -> Self {
        Self { partition, index, outcome, receipt: Some(receipt) }
    }

    /// Returns the partition the record is sent to.
    #[must_use]
    pub fn partition(&self) -> u32 {
        self.partition
    }
}

impl Future for Delivery {
    type Output = Result<Delivered, ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = std::task::ready!(self.outcome.poll_unpin(cx));
        self.receipt = None;
        Poll::Ready(match outcome {
            Ok(outcome) => {
                let partition = self.partition;
                outcome.of(self.index).map(|offset| Delivered { partition, offset })
            }
            // The producer was dropped, perhaps while the batch was in flight.
            Err(_) => Err(ClientError::MaybeWritten(Box::new(ClientError::Closed))),
        })
    }
}

/// The reason [`super::TopicProducer::try_send`] did not queue a record.
#[derive(Clone, Debug)]
pub enum TrySendReason {
    /// The buffer is currently full.
    Full,
    /// The record is invalid, or the producer cannot accept records because it is closed or has no
    /// open transaction. Waiting for buffer space will not help.
    Refused(ClientError),
}

/// The error returned by `try_send`. Contains the record that was not queued.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", match .reason {
    TrySendReason::Full => "the producer's buffer is full".to_owned(),
    TrySendReason::Refused(error) => error.to_string(),
})]
pub struct TrySendError {
    /// The record that was not queued.
    pub record: ProducerRecord,
    /// The reason it was not queued.
    pub reason: TrySendReason,
}
