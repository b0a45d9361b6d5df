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

/// A partition, identified by the name of its topic and its index.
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
    /// Offset at which reading continues after them.
    pub next_offset: u64,
    /// Records below this offset are committed. The distance from `next_offset` is the lag.
    pub high_watermark: u64,
}

/// An event that a consumer reports beside records.
#[derive(Clone, Debug)]
pub enum ConsumerEvent {
    /// These partitions were assigned. Reading starts at the committed offset or as the reset
    /// policy says, unless the application [seeks](crate::Consumer::seek) now.
    Assigned(Vec<TopicPartition>),
    /// The group revokes these partitions, and no more of their records are handed out. They
    /// are released with the next call for records. Until then processed records can be
    /// committed.
    Revoking(Vec<TopicPartition>),
    /// The group has fenced this member, and others may own these partitions by now. Offsets
    /// can no longer be committed, so their uncommitted records are delivered again, to
    /// whichever member has the partition.
    Lost(Vec<TopicPartition>),
    /// The requested offset is not in the log, and reading continues where the reset policy
    /// says.
    Reset {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        from: u64,
        /// The offset at which reading continues.
        to: u64,
    },
    /// The topic or partition does not exist (any longer) and is skipped. Only without a
    /// group: a member's partitions are [revoked](Self::Revoking) instead.
    Gone(TopicPartition),
    /// No leader could be reached for some time. Reading continues as soon as one is.
    Delayed {
        /// The affected partition.
        partition: TopicPartition,
        /// The last error.
        error: ClientError,
    },
}

/// Result of a call for records or events.
#[derive(Clone, Debug)]
pub enum Next {
    /// Records of one partition.
    Batch(ConsumedBatch),
    /// An event, such as a changed assignment.
    Event(ConsumerEvent),
}

/// Where to start without a committed offset, or if that offset is not in the log any longer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the first existing record.
    #[default]
    Earliest,
    /// After the last record. A group commits this start offset at once, so that nothing is
    /// skipped when another member takes over. Partitions added after the group was created
    /// are read from their start.
    Latest,
    /// Report an error instead.
    Fail,
}

/// Which records of transactions are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// All committed to the log, whatever became of their transaction.
    #[default]
    ReadUncommitted,
    /// Only those of committed transactions, and all that belong to none. The reader waits behind
    /// an open transaction.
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

/// The consumer's errors, distinguished by what the application can do.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumerError {
    /// The request is invalid or unsupported. Nothing was done.
    #[error("{0}")]
    Invalid(String),
    /// There is no offset to start at, and the policy is [`OffsetReset::Fail`]. The
    /// application has to seek.
    #[error("nothing was committed for {0}")]
    NoOffset(TopicPartition),
    /// The requested offset is not in the log, and the policy is [`OffsetReset::Fail`]. The
    /// application has to seek.
    #[error("offset {offset} of {partition} is not in the log: {error}")]
    OutOfRange {
        /// The affected partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: u64,
        /// The node's error.
        error: ClientError,
    },
    /// A partition cannot be read, and waiting does not help. It is retried nevertheless.
    #[error("{partition} cannot be read: {error}")]
    Partition {
        /// The affected partition.
        partition: TopicPartition,
        /// The reason.
        error: ClientError,
    },
    /// This assigned partition does not exist (any longer), and no other is left to read.
    /// Reported only to callers that do not take events ([`ConsumerEvent::Gone`]).
    #[error("{0} does not exist, and nothing else is assigned")]
    NothingLeft(TopicPartition),
    /// The group refuses this member permanently.
    #[error("group {group}: {error}")]
    Group {
        /// Name of the group.
        group: String,
        /// The coordinator's reason.
        error: ClientError,
    },
    /// These partitions are not, or no longer, assigned to this consumer, and nothing was
    /// committed for them. Their current owner decides, and their records are delivered again.
    #[error("not assigned to this consumer: {}", listed(.0))]
    NotAssigned(Vec<TopicPartition>),
    /// The group's coordinator refused the commit, or was not reached in time.
    #[error("offsets were not committed: {0}")]
    Commit(ClientError),
    /// A request to a node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The consumer is closed.
    #[error("the consumer is closed")]
    Closed,
}

impl ConsumerError {
    /// The underlying client error, if there is one.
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
