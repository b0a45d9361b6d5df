//! The topics that are being restored.

use super::{Image, Topic};
use crate::records::TopicRestore;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, PartitionId, TopicId};

impl Image {
    #[must_use]
    pub fn restore_of(&self, topic: TopicId) -> Option<&TopicRestore> {
        self.placement.topics.get(&topic)?.restore.as_ref()
    }

    /// Omits deleted topics.
    pub fn restores(&self) -> impl Iterator<Item = (&Topic, &TopicRestore)> {
        self.placement
            .topics
            .iter()
            .filter_map(|(id, it)| Some((&**self.topics.get(id)?, it.restore.as_ref()?)))
    }

    /// # Errors
    /// `LEADER_NOT_AVAILABLE`, which all clients retry, while the topic is being restored.
    pub fn check_restored(&self, topic: &str) -> Result<(), ApiError> {
        if self.placement.topics.is_empty()
            || self.topic_ids.get(topic).is_none_or(|id| self.restore_of(*id).is_none())
        {
            return Ok(());
        }
        let message = format!("topic `{topic}` is being restored");
        Err(ApiError::new(ErrorReason::LeaderNotAvailable, message).with("restoring", true))
    }

    /// # Errors
    /// `DISK_FULL` while the partition's restore would take space that clients need.
    pub fn check_restore_space(&self, id: PartitionId) -> Result<(), ApiError> {
        let mut replicas = self.partitions.get(&id).into_iter().flat_map(|it| it.origin());
        let paused = replicas.find(|node| {
            self.is_active(**node)
                && self
                    .placement
                    .pressure(**node)
                    .is_some_and(|it| it.paused_restores.contains(&id))
        });
        paused.map_or(Ok(()), |node| {
            let message = format!("the restore is paused until node {node} has more free space");
            Err(ApiError::new(ErrorReason::DiskFull, message).with("restore_paused", true))
        })
    }
}

impl From<&TopicRestore> for v1::TopicRestore {
    fn from(restore: &TopicRestore) -> Self {
        Self { id: restore.id.clone(), source: restore.source.clone() }
    }
}
