//! The consumer's records, events, policies and errors.

use crate::{ClientError, Record, v1};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// What a group member subscribes to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub(super) topics: Vec<String>,
    /// Also all topics whose whole name matches this.
    pub(super) pattern: Option<String>,
}

/// A topic name and partition index.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Index of the partition in the topic.
    pub partition: u32,
}

impl TopicPartition {
    /// Creates an identifier from a topic name and a partition index.
    pub fn new(topic: impl Into<Arc<str>>, partition: u32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A record and its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The partition that the record was read from.
    pub partition: TopicPartition,
    /// The record with its offset.
    pub record: Record,
}

impl Deref for ConsumedRecord {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

/// Records of one partition, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedBatch {
    /// The partition that the records were read from.
    pub partition: TopicPartition,
    /// The records, at least one.
    pub records: Vec<Record>,
    /// The offset at which reading continues after this batch.
    pub next_offset: u64,
    /// The partition's high watermark: records below this offset are committed. The lag is
    /// `high_watermark - next_offset`.
    pub high_watermark: u64,
}

/// An event that a consumer reports in addition to records.
#[derive(Clone, Debug)]
pub enum ConsumerEvent {
    /// These partitions were assigned. Reading starts at the committed offset, or according to the
    /// reset policy, unless the application [seeks](crate::Consumer::seek) now.
    Assigned(Vec<TopicPartition>),
    /// The group is revoking these partitions, and no more of their records are returned. They are
    /// released on the next request for records. Until then, the application can still commit their
    /// offsets.
    Revoking(Vec<TopicPartition>),
    /// The group has fenced this member, and other members may already own these partitions. Their
    /// offsets can no longer be committed, so uncommitted records are redelivered to the next
    /// owner.
    Lost(Vec<TopicPartition>),
    /// The requested offset is out of range, and reading continues at the earliest record. That needs
    /// [`skip_deleted`](crate::ConsumerBuilder::skip_deleted), unless the offset is beyond the end
    /// and the reset policy is [`OffsetReset::Earliest`].
    Reset {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        from: u64,
        /// The offset at which reading continues.
        to: u64,
    },
    /// The topic or partition does not exist, or was deleted, and is skipped. Reported only for
    /// manually assigned partitions; a group member's partitions are [revoked](Self::Revoking)
    /// instead.
    Gone(TopicPartition),
    /// The partition's leader has been unreachable for some time. Reading resumes as soon as a
    /// leader is available.
    Delayed {
        /// The affected partition.
        partition: TopicPartition,
        /// The last error.
        error: ClientError,
    },
}

/// A batch of records or an event, as returned by `Consumer::next`.
#[derive(Clone, Debug)]
pub enum Next {
    /// Records of one partition.
    Batch(ConsumedBatch),
    /// An event, such as a changed assignment.
    Event(ConsumerEvent),
}

/// Where to start reading when there is no committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// Start at the earliest available record.
    #[default]
    Earliest,
    /// Start after the last record. A group commits this offset immediately, so no records are
    /// skipped if another member takes over. Partitions added after the group was created are read
    /// from the beginning.
    Latest,
    /// Return an error.
    Fail,
}

/// Controls which transactional records are visible to a reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Read all records below the high watermark, including those of open and aborted transactions.
    ReadUncommitted,
    /// Read only non-transactional records and those of committed transactions. The reader does not
    /// advance past an open transaction.
    #[default]
    ReadCommitted,
}

impl IsolationLevel {
    pub(crate) fn to_wire(self) -> v1::IsolationLevel {
        match self {
            Self::ReadUncommitted => v1::IsolationLevel::ReadUncommitted,
            Self::ReadCommitted => v1::IsolationLevel::ReadCommitted,
        }
    }
}

/// An error returned by a consumer. The variant determines how the application should recover.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumerError {
    /// The request is invalid or unsupported, and had no effect.
    #[error("{0}")]
    Invalid(String),
    /// There is no committed offset, and the reset policy is [`OffsetReset::Fail`]. The application
    /// must seek.
    #[error("no offset is committed for {0}")]
    NoOffset(TopicPartition),
    /// The requested offset is out of range, for example because retention deleted unread records.
    /// The partition is not read until the application seeks.
    #[error("offset {offset} of {partition} is not in the log: {error}")]
    OutOfRange {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: u64,
        /// The node's error.
        error: ClientError,
    },
    /// Reading a partition failed with a non-retriable error. The consumer keeps trying anyway.
    #[error("{partition} cannot be read: {error}")]
    Partition {
        /// The affected partition.
        partition: TopicPartition,
        /// The underlying error.
        error: ClientError,
    },
    /// This manually assigned partition does not exist, or was deleted, and no other partition
    /// remains. Returned only by methods that do not report events ([`ConsumerEvent::Gone`]).
    #[error("{0} does not exist, and nothing else is assigned")]
    NothingLeft(TopicPartition),
    /// The group permanently rejected this member.
    #[error("group {group}: {error}")]
    Group {
        /// Name of the group.
        group: String,
        /// The coordinator's error.
        error: ClientError,
    },
    /// These partitions are not, or are no longer, assigned to this consumer, so their offsets were
    /// not committed. Their uncommitted records are redelivered to the current owner.
    #[error("not assigned to this consumer: {}", listed(.0))]
    NotAssigned(Vec<TopicPartition>),
    /// The group coordinator rejected the commit or could not be reached in time.
    #[error("offsets were not committed: {0}")]
    Commit(ClientError),
    /// A request to a node failed. Also returned if a producer of the same client failed to write a
    /// record whose [`Delivery`](crate::Delivery) was dropped: automatic commits then stop until the
    /// application requests records again.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The consumer is closed.
    #[error("the consumer is closed")]
    Closed,
}

impl ConsumerError {
    /// Returns the underlying client error, if any.
    #[must_use]
    pub fn client(&self) -> Option<&ClientError> {
        match self {
            Self::OutOfRange { error, .. }
            | Self::Partition { error, .. }
            | Self::Group { error, .. }
            | Self::Commit(error)
            | Self::Client(error) => Some(error),
            Self::Invalid(_)
            | Self::NoOffset(_)
            | Self::NothingLeft(_)
            | Self::NotAssigned(_)
            | Self::Closed => None,
        }
    }
}

fn listed(partitions: &[TopicPartition]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
