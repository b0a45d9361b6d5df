//! Options of the cluster, of single nodes and of groups, and what follows from them for topics.
//!
//! A topic's options in force are computed when a record is replayed and are part of the topic
//! in the image. So a reader that follows a topic also follows the cluster's defaults.

use super::{Image, Topic};
use crate::records::{
    ConfigChanged, ConfigResource, Durability, GroupConfig, GroupConfigChanged, NodeOptions,
    OptionEntry, TopicConfig, TopicConfigChanged, TopicOptions,
};
use ottla_proto::{MetadataOffset, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Options that are set for the cluster or for one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Defaults of topics; only the cluster has any.
    pub topics: TopicConfig,
    /// Options of the node, or defaults of all nodes.
    pub nodes: NodeOptions,
}

impl Settings {
    /// Whether no option is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The options that are set, by name.
    #[must_use]
    pub fn set_options(&self) -> BTreeMap<String, String> {
        let mut all = self.nodes.set_options();
        all.append(&mut self.topics.set_options());
        all
    }
}

impl Topic {
    /// The partition in which a key belongs.
    #[must_use]
    pub fn partition_for_key(&self, key: &[u8]) -> u32 {
        self.config.key_partitioner.partition(key, self.partitions)
    }

    /// The topic with other options. `before` is the offset before the record that sets them.
    fn configured(&self, config: TopicConfig, before: MetadataOffset) -> Self {
        let was = (self.config.durability, config.durability);
        let memory_until = match was {
            (Durability::Memory, Durability::Disk) => MetadataOffset(before.0 + 1),
            _ => self.memory_until,
        };
        Self { config, memory_until, ..self.clone() }
    }
}

impl Image {
    /// The options that are set for the cluster or for one node.
    #[must_use]
    pub fn settings_of(&self, resource: ConfigResource) -> Arc<Settings> {
        self.settings.get(&resource).map(Arc::clone).unwrap_or_default()
    }

    /// The options that a node follows besides its own configuration: those set for the node,
    /// otherwise those set for the cluster.
    #[must_use]
    pub fn node_options(&self, node: NodeId) -> NodeOptions {
        let cluster = self.settings_of(ConfigResource::Cluster);
        self.settings_of(ConfigResource::Node(node)).nodes.or(&cluster.nodes)
    }

    /// The options of a topic. If its partitions differ in their number of replicas,
    /// `min.insync.replicas` is the highest value in force.
    #[must_use]
    pub fn describe_options(&self, topic: &Topic) -> Vec<OptionEntry> {
        let replicas = self.partitions_of(topic.id).map(|(_, one)| one.replication_factor());
        topic.config.describe(replicas.max())
    }

    /// Returns the options that are set for a consumer group.
    #[must_use]
    pub fn group_config(&self, group: &str) -> GroupConfig {
        self.group_configs.get(group).copied().unwrap_or_default()
    }

    pub(super) fn replay_group_config(&mut self, r: &GroupConfigChanged) {
        if r.config == GroupConfig::default() {
            self.group_configs.remove(&r.group);
        } else {
            self.group_configs.insert(r.group.clone(), r.config);
        }
    }

    /// The cluster's defaults of topics.
    pub(crate) fn topic_defaults(&self) -> Arc<TopicOptions> {
        let cluster = self.settings.get(&ConfigResource::Cluster);
        cluster.map(|cluster| Arc::new(cluster.topics.options().clone())).unwrap_or_default()
    }

    pub(super) fn replay_config(&mut self, r: &TopicConfigChanged) -> Result<(), String> {
        let known = self.topics.get(&r.id).ok_or_else(|| format!("unknown topic {}", r.id))?;
        let config = r.config.with_defaults(&self.topic_defaults());
        let topic = known.configured(config, self.offset);
        self.topics.insert(r.id, Arc::new(topic));
        Ok(())
    }

    pub(super) fn replay_settings(&mut self, r: &ConfigChanged) -> Result<(), String> {
        let settings = Settings { topics: r.topics.clone(), nodes: r.nodes.clone() };
        if r.resource != ConfigResource::Cluster && settings.topics != TopicConfig::default() {
            return Err(format!("{} has options of topics", r.resource));
        }
        if settings.is_empty() {
            self.settings.remove(&r.resource);
        } else {
            self.settings.insert(r.resource, Arc::new(settings));
        }
        if r.resource == ConfigResource::Cluster {
            self.hand_down();
        }
        Ok(())
    }

    /// Updates the options in force of every topic with the cluster's defaults.
    fn hand_down(&mut self) {
        let defaults = self.topic_defaults();
        let changed: Vec<Topic> = self
            .topics
            .values()
            .filter_map(|topic| {
                let config = topic.config.with_defaults(&defaults);
                (config != topic.config).then(|| topic.configured(config, self.offset))
            })
            .collect();
        for topic in changed {
            self.topics.insert(topic.id, Arc::new(topic));
        }
    }
}
