//! The builder of a consumer.

use super::options::ConsumerOptions;
use super::types::{IsolationLevel, OffsetReset, Subscription, TopicPartition};
use crate::{Client, StartPosition};
use ottla_proto::v1;
use std::time::Duration;

/// A builder for a [`Consumer`](crate::Consumer).
#[must_use]
pub struct ConsumerBuilder {
    pub(super) client: Client,
    pub(super) options: ConsumerOptions,
    pub(super) group: Option<String>,
    pub(super) filter: Option<v1::RecordFilter>,
    pub(super) session_timeout_ms: u32,
    pub(super) skips_deleted: bool,
    pub(super) subscription: Option<Subscription>,
    pub(super) assigned: Vec<(TopicPartition, Option<StartPosition>)>,
    /// The clock of the member's lease.
    pub(super) clock: fn() -> Duration,
}

impl ConsumerBuilder {
    pub(super) fn new(client: &Client) -> Self {
        let client_id = client.options().client_id.clone();
        Self {
            client: client.clone(),
            options: ConsumerOptions { client_id, ..ConsumerOptions::default() },
            group: None,
            filter: None,
            session_timeout_ms: 0,
            skips_deleted: false,
            subscription: None,
            assigned: Vec::new(),
            clock: ottla_host::boottime,
        }
    }

    /// Sets the consumer group. The consumer resumes from the group's committed offsets and commits
    /// to it. If it subscribes to topics, it also shares their partitions with the other members.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// Subscribes to these topics and shares their partitions with the other members of the
    /// group. The topics need not exist yet.
    pub fn subscribe<T: Into<String>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        let subscription = self.subscription.get_or_insert_default();
        subscription.topics.extend(topics.into_iter().map(Into::into));
        self
    }

    /// Subscribes to all topics whose full name matches this regular expression (RE2 syntax),
    /// including topics created later. Internal topics are excluded.
    pub fn subscribe_pattern(mut self, pattern: impl Into<String>) -> Self {
        self.subscription.get_or_insert_default().pattern = Some(pattern.into());
        self
    }

    /// Assigns partitions manually, without coordinating with other consumers.
    ///
    /// Reading starts at the group's committed offsets, if any. Otherwise the reset policy applies.
    pub fn assign(mut self, partitions: impl IntoIterator<Item = TopicPartition>) -> Self {
        self.assigned.extend(partitions.into_iter().map(|partition| (partition, None)));
        self
    }

    /// Assigns a partition manually and starts reading at the given position.
    pub fn assign_at(mut self, partition: TopicPartition, at: StartPosition) -> Self {
        self.assigned.push((partition, Some(at)));
        self
    }

    /// Sets where to start when there is no committed offset. Defaults to the earliest available
    /// record.
    pub fn reset(mut self, reset: OffsetReset) -> Self {
        self.options.reset = reset;
        self
    }

    /// Continues at the earliest record if the next offset is out of range, for example because
    /// retention deleted unread records. By default, that is an
    /// [error](crate::ConsumerError::OutOfRange).
    pub fn skip_deleted(mut self) -> Self {
        self.skips_deleted = true;
        self
    }

    /// Sets the isolation level for transactional records. Defaults to `ReadCommitted`.
    pub fn isolation(mut self, isolation: IsolationLevel) -> Self {
        self.options.isolation = isolation;
        self
    }

    /// Makes the nodes send only the records that match. The others count as processed, so the
    /// committed offset advances even if nothing matches.
    pub fn filter(mut self, filter: v1::RecordFilter) -> Self {
        self.filter = Some(filter);
        self
    }

    /// Sets the interval at which processed records are committed. A record counts as processed
    /// once the application requests more. Defaults to 1 second.
    pub fn auto_commit(mut self, every: Duration) -> Self {
        self.options.auto_commit = Some(every);
        self
    }

    /// Sets how long the member keeps its partitions without a heartbeat, from 4 seconds to 30
    /// minutes. Defaults to the node's, normally 10 seconds. A group's own timeout overrides it.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
        self
    }

    /// Disables automatic commits.
    pub fn manual_commit(mut self) -> Self {
        self.options.auto_commit = None;
        self
    }

    /// Makes the consumer a static member. It keeps its partitions if it rejoins with the same
    /// instance ID before its session expires.
    pub fn instance_id(mut self, name: impl Into<String>) -> Self {
        self.options.instance_id = Some(name.into());
        self
    }

    /// Sets the consumer's rack. If a partition's leader is in another rack, the consumer reads
    /// from an in-sync follower in this one.
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.options.rack = Some(rack.into());
        self
    }

    /// Modifies the options directly, including those without a builder method.
    pub fn options(mut self, change: impl FnOnce(&mut ConsumerOptions)) -> Self {
        change(&mut self.options);
        self
    }
}
