//! Inspects and controls a consumer's partitions.

use super::consumer::Consumer;
use super::shared::Begin;
use super::types::Subscription;
use super::types::{ConsumerError, TopicPartition};
use crate::StartPosition;
use crate::consumer::shared::Command;

impl Consumer {
    /// Returns the partitions currently assigned to this consumer.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared.shelf.lock().assignment()
    }

    /// Returns the offset of the next record the consumer will return from a partition, or `None`
    /// if it is not known yet or the partition is not assigned.
    #[must_use]
    pub fn position(&self, partition: &TopicPartition) -> Option<u64> {
        self.shared.shelf.lock().position(partition)
    }

    /// Returns the number of offsets from the [`position`](Self::position) in a partition to its
    /// end, or `None` if there is no position.
    ///
    /// # Errors
    ///
    /// Fails if the partition's leader does not respond in time.
    pub async fn lag(&self, partition: &TopicPartition) -> Result<Option<u64>, ConsumerError> {
        let (client, isolation) = (&self.shared.client, self.shared.options.isolation);
        let end = client
            .offset_seen(&partition.topic, partition.partition, StartPosition::End, isolation)
            .await?;
        Ok(self.position(partition).map(|position| end.saturating_sub(position)))
    }

    /// Returns `true` if auto-commit is enabled.
    #[must_use]
    pub fn auto_commits(&self) -> bool {
        self.shared.options.auto_commit.is_some()
    }

    /// The earlier name of [`auto_commits`](Self::auto_commits).
    #[must_use]
    pub fn commits_by_itself(&self) -> bool {
        self.auto_commits()
    }

    /// The consumer's group, if it has one.
    pub(crate) fn group(&self) -> Option<&str> {
        self.shared.group.as_deref()
    }

    /// Returns this consumer's group member ID.
    #[must_use]
    pub fn member_id(&self) -> &str {
        &self.shared.member_id
    }

    /// Moves the read position of a partition and discards its buffered records.
    ///
    /// # Errors
    ///
    /// Returns `NotAssigned` if the partition is not assigned to this consumer. Also fails if `to`
    /// cannot be resolved to an offset.
    pub async fn seek(
        &self,
        partition: &TopicPartition,
        to: StartPosition,
    ) -> Result<(), ConsumerError> {
        let (client, isolation) = (&self.shared.client, self.shared.options.isolation);
        let offset =
            client.offset_seen(&partition.topic, partition.partition, to, isolation).await?;
        let held = self.shared.shelf.lock().find(partition);
        let held = held.ok_or_else(|| ConsumerError::NotAssigned(vec![partition.clone()]))?;
        let at = StartPosition::Offset(offset);
        self.shared.begin(&held, Begin { at, committed: None });
        Ok(())
    }

    /// Hands out a record and its successors again, if the partition is still assigned.
    /// Without a runtime nothing is handed out any longer.
    pub(crate) fn go_back(&self, partition: &TopicPartition, offset: u64) {
        let held = self.shared.shelf.lock().find(partition);
        if let (Some(held), Ok(_)) = (held, tokio::runtime::Handle::try_current()) {
            let at = StartPosition::Offset(offset);
            self.shared.begin(&held, Begin { at, committed: None });
        }
    }

    /// Stops returning records from these partitions until they are resumed. They remain assigned.
    ///
    /// # Errors
    ///
    /// Returns `NotAssigned` with any partitions that are not assigned. The others are still
    /// paused.
    pub fn pause<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Result<(), ConsumerError> {
        self.set_paused(partitions, true)
    }

    /// Resumes paused partitions.
    ///
    /// # Errors
    ///
    /// Returns `NotAssigned` with any partitions that are not assigned. The others are still
    /// resumed.
    pub fn resume<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Result<(), ConsumerError> {
        self.set_paused(partitions, false)
    }

    fn set_paused<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        paused: bool,
    ) -> Result<(), ConsumerError> {
        let mut shelf = self.shared.shelf.lock();
        let all = partitions.into_iter();
        let unknown: Vec<_> = all.filter(|one| !shelf.pause(one, paused)).cloned().collect();
        drop(shelf);
        self.shared.news.notify_one();
        if unknown.is_empty() { Ok(()) } else { Err(ConsumerError::NotAssigned(unknown)) }
    }

    /// Replaces the subscription. The group then updates the assignment.
    ///
    /// # Errors
    ///
    /// Returns `Invalid` if the consumer was built without a subscription, and `Closed` if it is
    /// closed.
    pub async fn subscribe<T: Into<String>>(
        &self,
        topics: impl IntoIterator<Item = T>,
        pattern: Option<String>,
    ) -> Result<(), ConsumerError> {
        if self.shared.lease.borrow().is_none() {
            let what = "a consumer that was assigned partitions cannot subscribe";
            return Err(ConsumerError::Invalid(what.to_owned()));
        }
        let topics = topics.into_iter().map(Into::into).collect();
        let wants = Command::Subscribe(Subscription { topics, pattern });
        self.shared.commands.send(wants).await.map_err(|_| ConsumerError::Closed)
    }
}
