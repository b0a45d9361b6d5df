//! The part of the metadata that adapters need to translate: names, ids and addresses.

use ottla_metadata::image::Image;
pub use ottla_metadata::image::{Broker as NodeInfo, Partition, Topic};
use ottla_metadata::records::{ConfigResource, FeatureLevel, OptionEntry, TopicConfig};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, DirectoryId, NodeId, PartitionId, STANDARD_BATCH_BYTES, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// A snapshot for lookups. Listing topics, and reading users, ACLs or node options, are operations.
#[derive(Clone)]
pub struct Catalog(pub(crate) Arc<Image>);

impl Catalog {
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.0.topic_by_name(name)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.0.topics.get(&id)
    }

    /// Fails with `UNKNOWN_TOPIC`.
    pub fn topic_name(&self, id: TopicId) -> Result<String, ApiError> {
        let unknown =
            || ApiError::new(ErrorReason::UnknownTopic, format!("no topic has the id {id}"));
        Ok(self.topic_by_id(id).ok_or_else(unknown)?.name.clone())
    }

    /// The `max.message.bytes` of a topic that exists.
    pub fn max_message_bytes(&self, topic: &str) -> Option<usize> {
        self.topic(topic).map(|topic| topic.config.max_message_bytes as usize)
    }

    /// Whether a client's batch is too large for a topic whatever it contains. A standard batch is
    /// not: the topic's `compression.type` may shrink it.
    pub fn is_oversized(&self, topic: &str, bytes: usize) -> bool {
        bytes > STANDARD_BATCH_BYTES
            && self.max_message_bytes(topic).is_none_or(|limit| bytes > limit)
    }

    /// The options that a new topic would have. Empty if they are invalid.
    pub fn describe_new_options(
        &self,
        set: &BTreeMap<String, String>,
        replicas: usize,
    ) -> Vec<OptionEntry> {
        let defaults = self.0.settings_of(ConfigResource::Cluster).topics.options().clone();
        let config =
            TopicConfig::default().with_defaults(&defaults.into()).altered(set, &[].into());
        config.map(|it| it.describe(Some(replicas))).unwrap_or_default()
    }

    /// The id of a partition that exists.
    pub fn partition_id(&self, topic: &str, index: u32) -> Option<PartitionId> {
        let topic = self.topic(topic).filter(|topic| index < topic.partitions)?;
        Some(PartitionId { topic: topic.id, index })
    }

    pub fn partition(&self, id: PartitionId) -> Option<&Arc<Partition>> {
        self.0.partitions.get(&id)
    }

    pub fn partitions_of(
        &self,
        topic: TopicId,
    ) -> impl Iterator<Item = (PartitionId, &Arc<Partition>)> {
        self.0.partitions_of(topic)
    }

    pub fn leader(&self, id: PartitionId) -> Option<&Arc<NodeInfo>> {
        self.node(self.partition(id)?.leader?)
    }

    pub fn node(&self, id: NodeId) -> Option<&Arc<NodeInfo>> {
        self.0.brokers.get(&id)
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Arc<NodeInfo>> {
        self.0.brokers.values()
    }

    /// The data directory in which a member of the quorum keeps the metadata log.
    pub fn quorum_directory(&self, id: NodeId) -> Option<DirectoryId> {
        self.0.voter_directories.get(&id).copied()
    }

    /// The offset of the last metadata record in this snapshot.
    pub fn version(&self) -> u64 {
        self.0.offset.0
    }

    pub fn supports_transactions(&self) -> bool {
        self.0.feature_level >= FeatureLevel::TRANSACTIONS
    }
}

/// Notifies of new snapshots.
pub struct CatalogWatch(pub(crate) watch::Receiver<Arc<Image>>);

impl CatalogWatch {
    /// Waits for the next snapshot. Returns `None` when the node stops. Cancel safe.
    pub async fn changed(&mut self) -> Option<Catalog> {
        self.0.changed().await.ok()?;
        Some(Catalog(Arc::clone(&self.0.borrow_and_update())))
    }
}
