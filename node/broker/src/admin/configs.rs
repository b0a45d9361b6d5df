//! Reads configuration and quotas, and applies changes that depend on their current values.

use super::cluster::QUORUM_TIMEOUT;
use super::{check_topic_name, settings, unknown_topic};
use crate::operation::{Call, Operation};
use crate::{Broker, Topic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{
    FeatureLevel, KEY_OPTIONS, KEY_PARTITIONER, OptionEntry, TopicConfig, TopicSource,
    is_discardable, is_kafka_option, is_schema_option,
};
use ottla_proto::v1::{self, ConfigSource};
use ottla_proto::{ApiError, NodeId};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::time::timeout;

/// Returns the options of a node, or the defaults of the cluster.
pub struct DescribeNodeConfig {
    pub node: Option<NodeId>,
    /// Whether this node's possibly stale metadata is enough.
    pub local: bool,
}

impl Operation for DescribeNodeConfig {
    type Response = Vec<v1::ConfigOption>;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let current = broker.image(self.local, deadline);
        let image = match self.node == Some(broker.node_id) {
            // This node's own image is what applies here, even without a quorum.
            true => timeout(QUORUM_TIMEOUT, current)
                .await
                .ok()
                .and_then(Result::ok)
                .unwrap_or_else(|| broker.metadata.image()),
            false => current.await?,
        };
        node_config(broker, &image, self.node)
    }
}

pub struct DescribeTopicConfig {
    pub name: String,
    /// Whether to return the cluster's defaults too.
    pub with_defaults: bool,
}

impl Operation for DescribeTopicConfig {
    type Response = (Vec<OptionEntry>, Vec<v1::ConfigOption>);

    async fn execute(self, Call { broker, .. }: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = broker.metadata.image();
        let defaults = if self.with_defaults { settings::of_cluster(&image) } else { Vec::new() };
        Ok((image.describe_options(find_topic(&image, &self.name)?), defaults))
    }
}

impl Operation for v1::AlterTopicConfigRequest {
    type Response = v1::AlterTopicConfigResponse;

    async fn execute(mut self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        Box::pin(super::consent::check_options(call, &self)).await?;
        Box::pin(crate::log::keys::enable::prepare(call.broker, &mut self)).await?;
        call.broker.check_tiering(&self.set)?;
        discard_unstorable(call, &mut self.set, &mut self.unset).await?;
        call.broker.metadata.administer(self, call.deadline).await
    }
}

impl Operation for v1::AlterConfigRequest {
    type Response = v1::AlterConfigResponse;

    async fn execute(mut self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.check_tiering(&self.set)?;
        discard_unstorable(call, &mut self.set, &mut self.unset).await?;
        call.broker.metadata.administer(self, call.deadline).await
    }
}

/// Removes the discardable changes to options without effect, if the feature level does not allow
/// storing them. The controller cannot do this: it may run a release that rejects these options.
pub(super) async fn discard_unstorable(
    call: Call<'_>,
    set: &mut HashMap<String, String>,
    unset: &mut Vec<String>,
) -> Result<(), ApiError> {
    let metadata = &call.broker.metadata;
    let level = metadata.image().feature_level;
    if set.keys().chain(unset.iter()).any(|name| is_unstorable(level, name)) {
        // This node may not have seen the upgrade yet.
        discard_at(metadata.current_image(call.deadline).await?.feature_level, set, unset);
    }
    Ok(())
}

/// The options from feature level 6 on that Kafka does not have.
fn is_own_option(name: &str) -> bool {
    name == "deletion.protection" || KEY_OPTIONS.contains(&name) || is_schema_option(name)
}

fn is_unstorable(level: FeatureLevel, name: &str) -> bool {
    (level < FeatureLevel::SAFE_RECOVERY && is_own_option(name))
        || (level < FeatureLevel::KEYS_WITH_QUEUES && name == KEY_PARTITIONER)
        || (level < FeatureLevel::SCHEMAS && is_schema_option(name))
        || (level < FeatureLevel::KAFKA_OPTIONS && is_kafka_option(name))
}

/// Tools write back every option that was described, including the defaults.
fn discard_at(level: FeatureLevel, set: &mut HashMap<String, String>, unset: &mut Vec<String>) {
    let has_no_effect = |name: &str, value: &str| match is_own_option(name) {
        true => TopicConfig::default()
            .entries()
            .any(|it| it.0 == name && it.1.eq_ignore_ascii_case(value)),
        false => is_discardable(name, value),
    };
    set.retain(|name, value| !(is_unstorable(level, name) && has_no_effect(name, value)));
    unset.retain(|name| !is_unstorable(level, name));
}

pub enum ConfigTarget {
    Topic(String),
    /// One node, or all.
    Node(Option<NodeId>),
}

pub enum ConfigEdit {
    Set(String),
    Delete,
    /// Adds comma-separated items to a list.
    Append(String),
    /// Removes comma-separated items from a list.
    Subtract(String),
}

pub struct AlterConfigs {
    pub target: ConfigTarget,
    pub edits: BTreeMap<String, ConfigEdit>,
    /// Whether the options that are not edited return to their defaults.
    pub replace: bool,
    pub validate_only: bool,
}

impl Operation for AlterConfigs {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { target, edits, replace, validate_only } = self;
        call.broker.metadata.current_image(call.deadline).await?;
        let _exclusive = call.broker.config_changes.lock().await;
        // For an unknown target the controller returns the error.
        let current = current_values(call.broker, &target).unwrap_or_default();
        let dropped = current
            .iter()
            .filter(|(name, (_, is_set))| replace && *is_set && !edits.contains_key(*name))
            // Kafka's tools do not know these options, and would remove them by accident.
            .filter(|(name, _)| !is_own_option(name));
        let (mut set, mut unset) =
            (HashMap::new(), dropped.map(|(name, _)| name.clone()).collect::<Vec<_>>());
        for (name, edit) in edits {
            let list = current.get(&name).map_or("", |(value, _)| value);
            let without = |items: &str| {
                let is_named = |one: &str| items.split(',').any(|item| item.trim() == one);
                list.split(',').filter(|one| !one.is_empty() && !is_named(one)).collect::<Vec<_>>()
            };
            match edit {
                ConfigEdit::Set(value) => _ = set.insert(name, value),
                // As in Kafka, deleting an option that does not exist succeeds.
                ConfigEdit::Delete if !current.contains_key(&name) => {}
                ConfigEdit::Delete => unset.push(name),
                ConfigEdit::Append(item) => {
                    _ = set.insert(name, [without(&item), vec![&item]].concat().join(","))
                }
                ConfigEdit::Subtract(item) => _ = set.insert(name, without(&item).join(",")),
            }
        }
        match target {
            ConfigTarget::Topic(name) => {
                let request = v1::AlterTopicConfigRequest {
                    name,
                    set,
                    unset,
                    validate_only,
                    ..Default::default()
                };
                call.run(request).await.map(drop)
            }
            ConfigTarget::Node(node) => {
                let node_id = node.map(|node| node.0);
                call.run(v1::AlterConfigRequest {
                    node_id,
                    set,
                    unset,
                    validate_only,
                    ..Default::default()
                })
                .await
                .map(drop)
            }
        }
    }
}

/// The value of each option, and whether it is set on the target itself.
fn current_values(
    broker: &Broker,
    target: &ConfigTarget,
) -> Result<BTreeMap<String, (String, bool)>, ApiError> {
    let image = broker.metadata.image();
    Ok(match target {
        ConfigTarget::Topic(name) => {
            let entry = |one: OptionEntry| {
                (one.info.name.to_owned(), (one.value, one.source == TopicSource::Topic))
            };
            image.describe_options(find_topic(&image, name)?).into_iter().map(entry).collect()
        }
        ConfigTarget::Node(node) => {
            let own = if node.is_some() { ConfigSource::Node } else { ConfigSource::Cluster };
            let entry = |one: v1::ConfigOption| {
                (one.name.clone(), (one.value().to_owned(), one.source() == own))
            };
            node_config(broker, &image, *node)?.into_iter().map(entry).collect()
        }
    })
}

fn node_config(
    broker: &Broker,
    image: &Image,
    node: Option<NodeId>,
) -> Result<Vec<v1::ConfigOption>, ApiError> {
    match node {
        None => Ok(settings::of_cluster(image)),
        Some(node) => settings::of_node(image, node, broker.node_id, &broker.settings.options),
    }
}

fn find_topic<'a>(image: &'a Image, name: &str) -> Result<&'a Arc<Topic>, ApiError> {
    image
        .topic_by_name(name)
        .ok_or_else(|| check_topic_name(name).err().unwrap_or_else(|| unknown_topic(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_of_deletion_protection_is_discarded_below_level_6() {
        for (level, value, kept) in
            [(5, "false", (0, 0)), (5, "true", (1, 0)), (6, "false", (1, 1))]
        {
            let mut set = HashMap::from([("deletion.protection".to_owned(), value.to_owned())]);
            let mut unset = vec!["deletion.protection".to_owned()];
            discard_at(FeatureLevel(level), &mut set, &mut unset);
            assert_eq!((set.len(), unset.len()), kept, "{value} at level {level}");
        }
    }
}
