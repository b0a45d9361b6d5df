//! The mirrors of an image.

use super::Image;
use crate::records::{MirrorChanged, MirrorCheckpoint, MirrorLink, MirroredTopic};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, PartitionId, TopicId};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirrors {
    pub links: OrdMap<String, Arc<MirrorLink>>,
    pub topics: OrdMap<TopicId, Arc<MirroredTopic>>,
    /// Absent until a partition's first contact with the source, and after its promotion.
    pub checkpoints: OrdMap<PartitionId, Arc<MirrorCheckpoint>>,
}

impl Mirrors {
    /// The mirror's entry of a topic that is not promoted, and therefore read-only.
    #[must_use]
    pub fn following(&self, topic: TopicId) -> Option<&Arc<MirroredTopic>> {
        self.topics.get(&topic).filter(|topic| topic.promoted_epochs.is_none())
    }

    /// The topics of a link that are not promoted.
    pub fn followers_of(&self, link: &str) -> impl Iterator<Item = (TopicId, &Arc<MirroredTopic>)> {
        let all = self.topics.iter().map(|(id, topic)| (*id, topic));
        all.filter(move |(_, topic)| topic.link == link && topic.promoted_epochs.is_none())
    }

    /// # Errors
    /// `UNKNOWN_MIRROR`.
    pub fn link(&self, name: &str) -> Result<&Arc<MirrorLink>, ApiError> {
        let unknown = || format!("mirror `{name}` does not exist");
        self.links.get(name).ok_or_else(|| ApiError::new(ErrorReason::UnknownMirror, unknown()))
    }

    #[must_use]
    pub fn checkpoint(&self, id: PartitionId) -> Arc<MirrorCheckpoint> {
        self.checkpoints.get(&id).cloned().unwrap_or_default()
    }

    /// # Errors
    /// `LEADER_NOT_AVAILABLE` until a promoted topic's reopened transactions have ended.
    pub fn check_markers_written(&self, topic: TopicId) -> Result<(), ApiError> {
        match self.topics.get(&topic).is_some_and(|it| !it.markers.is_empty()) {
            true => Err(ApiError::new(
                ErrorReason::LeaderNotAvailable,
                "a promoted topic is still ending its transactions",
            )),
            false => Ok(()),
        }
    }

    /// The records that turn `before` into these mirrors.
    pub(crate) fn changes_since(&self, before: &Self) -> Vec<MirrorChanged> {
        let links = diff(&before.links, &self.links);
        let topics = diff(&before.topics, &self.topics);
        let partitions = diff(&before.checkpoints, &self.checkpoints);
        (links.map(|(name, link)| MirrorChanged::Link { name, link }))
            .chain(topics.map(|(id, topic)| MirrorChanged::Topic { id, topic }))
            .chain(partitions.map(|(id, checkpoint)| MirrorChanged::Partition { id, checkpoint }))
            .collect()
    }

    pub(super) fn forget_topic(&mut self, topic: TopicId) {
        self.topics.remove(&topic);
        self.forget_checkpoints(topic);
    }

    fn forget_checkpoints(&mut self, topic: TopicId) {
        let all = PartitionId { topic, index: 0 }..=PartitionId { topic, index: u32::MAX };
        for id in self.checkpoints.range(all).map(|(id, _)| *id).collect::<Vec<_>>() {
            self.checkpoints.remove(&id);
        }
    }
}

impl Image {
    /// Rejects a client's change to a topic that is mirrored or being restored.
    ///
    /// # Errors
    /// `TOPIC_READ_ONLY`, or `LEADER_NOT_AVAILABLE` during a restore.
    pub fn check_writable(&self, topic: &str) -> Result<(), ApiError> {
        self.check_restored(topic)?;
        self.check_not_copying(topic)
    }

    /// Rejects a change to a topic whose leaders copy its records from a mirror's source or the bucket.
    ///
    /// # Errors
    /// `TOPIC_READ_ONLY`, or `LEADER_NOT_AVAILABLE` during a download from the bucket.
    pub fn check_not_copying(&self, topic: &str) -> Result<(), ApiError> {
        if !self.remote.restoring.is_empty()
            && self.topic_ids.get(topic).is_some_and(|id| self.remote.is_restoring(*id))
        {
            let message = format!("topic `{topic}` is read-only until it is restored");
            // Retriable, because a download also follows an unclean election.
            return Err(ApiError::new(ErrorReason::LeaderNotAvailable, message));
        }
        if self.mirrors.topics.is_empty() {
            return Ok(());
        }
        let Some(mirrored) = self.topic_ids.get(topic).and_then(|id| self.mirrors.following(*id))
        else {
            return Ok(());
        };
        let link = &mirrored.link;
        let message = format!("topic `{topic}` is read-only until mirror `{link}` is promoted");
        Err(ApiError::new(ErrorReason::TopicReadOnly, message).with("mirror", link))
    }

    pub(super) fn replay_mirror(&mut self, record: &MirrorChanged) -> Result<(), String> {
        let mirrors = &mut self.mirrors;
        match record {
            MirrorChanged::Link { name, link } => set(&mut mirrors.links, name, link.as_ref()),
            MirrorChanged::Topic { id, topic } => {
                if !self.topics.contains_key(id) {
                    return Err(format!("unknown topic {id}"));
                }
                set(&mut mirrors.topics, id, topic.as_ref());
                if mirrors.following(*id).is_none() {
                    mirrors.forget_checkpoints(*id);
                }
            }
            MirrorChanged::Partition { id, checkpoint } => {
                if mirrors.following(id.topic).is_none() || !self.partitions.contains_key(id) {
                    return Err(format!("partition {id} is not mirrored"));
                }
                set(&mut mirrors.checkpoints, id, checkpoint.as_ref());
            }
        }
        Ok(())
    }
}

fn set<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, Arc<V>>, key: &K, value: Option<&V>) {
    match value {
        Some(value) => map.insert(key.clone(), Arc::new(value.clone())),
        None => map.remove(key),
    };
}

fn diff<'a, K: Ord + Clone, V: Clone + PartialEq>(
    before: &'a OrdMap<K, Arc<V>>,
    after: &'a OrdMap<K, Arc<V>>,
) -> impl Iterator<Item = (K, Option<V>)> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
            (key.clone(), Some(V::clone(value)))
        }
        DiffItem::Remove(key, _) => (key.clone(), None),
    })
}
