//! The builder of a consumer.

use super::options::ConsumerOptions;
use super::types::{IsolationLevel, OffsetReset, Subscription, TopicPartition};
use crate::{Client, StartPosition};
use std::time::Duration;

/// Builds a [`Consumer`](crate::Consumer): what it reads, and how.
#[must_use]
pub struct ConsumerBuilder {
    pub(super) client: Client,
    pub(super) options: ConsumerOptions,
    pub(super) group: Option<String>,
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
            subscription: None,
            assigned: Vec::new(),
            clock: ottla_host::boottime,
        }
    }

    /// Sets the group, whose committed offsets the consumer starts from and updates. If it
    /// subscribes, it also shares the partitions with the group's other members.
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

    /// Subscribes to all topics whose whole name matches this regular expression (RE2 syntax),
    /// including future ones, but no internal topics.
    pub fn subscribe_pattern(mut self, pattern: impl Into<String>) -> Self {
        self.subscription.get_or_insert_default().pattern = Some(pattern.into());
        self
    }

    /// Reads these partitions, regardless of other readers. Starts at the group's committed
    /// offsets if there is a group, or else as the reset policy says.
    pub fn assign(mut self, partitions: impl IntoIterator<Item = TopicPartition>) -> Self {
        self.assigned.extend(partitions.into_iter().map(|partition| (partition, None)));
        self
    }

    /// Reads this partition from the given position on.
    pub fn assign_at(mut self, partition: TopicPartition, at: StartPosition) -> Self {
        self.assigned.push((partition, Some(at)));
        self
    }

    /// Where to start without a committed offset, or if that offset no longer exists. Default:
    /// at the first existing record.
    pub fn reset(mut self, reset: OffsetReset) -> Self {
        self.options.reset = reset;
        self
    }

    /// Which records of transactions are read.
    pub fn isolation(mut self, isolation: IsolationLevel) -> Self {
        self.options.isolation = isolation;
        self
    }

    /// Interval at which processed records are committed. A record is processed when the
    /// application asks for more. Default: one second.
    pub fn auto_commit(mut self, every: Duration) -> Self {
        self.options.auto_commit = Some(every);
        self
    }

    /// Disables automatic commits.
    pub fn manual_commit(mut self) -> Self {
        self.options.auto_commit = None;
        self
    }

    /// Makes this a static member: it gets its partitions back if it returns under this name
    /// within its session.
    pub fn instance_id(mut self, name: impl Into<String>) -> Self {
        self.options.instance_id = Some(name.into());
        self
    }

    /// Reads from in-sync followers in this rack if the leader is elsewhere.
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.options.rack = Some(rack.into());
        self
    }

    /// Changes any other option.
    pub fn options(mut self, change: impl FnOnce(&mut ConsumerOptions)) -> Self {
        change(&mut self.options);
        self
    }
}
