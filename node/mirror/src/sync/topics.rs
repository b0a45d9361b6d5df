//! Creates the source's topics here, and follows their partitions and options.

use crate::Result;
use crate::core::topics::{Local, Options, classify, options};
use crate::link::Link;
use crate::source::{Source, TopicInfo, Topology};
use ottla_metadata::controller::{MirrorAction, SourceTopic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{FeatureLevel, StopReason};
use ottla_proto::SCHEMAS_TOPIC;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the source's topics that are mirrored afterwards.
pub(super) async fn sync(
    link: &Link,
    source: &mut Source,
    problems: &mut Vec<String>,
) -> Result<Topology> {
    let (mut topology, image) = (source.topology(None).await?, link.node.metadata.image());
    let mut names = Vec::new();
    // Its ids may mean other schemas here, so the topics that could use them wait too.
    let has_other_registry = topology.topics.contains_key(SCHEMAS_TOPIC)
        && link.selection.has_topic(SCHEMAS_TOPIC)
        && classify(&image, &link.name, SCHEMAS_TOPIC, 1).is_err();
    for (name, topic) in &topology.topics {
        match classify(&image, &link.name, name, topic.partitions()) {
            Ok(Local::Following) => names.push(name.as_str()),
            _ if !link.selection.has_topic(name) => {}
            Ok(Local::Missing) if has_other_registry => {
                problems.push(format!("topic `{name}` is not copied until `{SCHEMAS_TOPIC}` is"))
            }
            Ok(Local::Missing) => names.push(name),
            Ok(Local::Promoted) => {}
            Err(cause) => problems.push(format!("topic `{name}` is not copied: {cause}")),
        }
    }
    let has_new = names.iter().any(|name| !image.topic_ids.contains_key(*name));
    let mut configs = source.configs(&names, has_new).await?;
    for name in names {
        let found = configs.remove(name).unwrap_or_else(|| Ok(Vec::new()));
        let result = match found.and_then(|configs| options(&configs)) {
            Ok(options) => update(link, &image, name, &topology.topics[name], options).await,
            Err(cause) => Err(cause),
        };
        problems
            .extend(result.err().map(|cause| format!("topic `{name}` is not updated: {cause}")));
    }
    let image = link.node.metadata.image();
    topology.topics.retain(|name, topic| {
        let mirrored = image.topic_ids.get(name).and_then(|id| image.mirrors.following(*id));
        mirrored.is_some_and(|it| it.link == link.name && it.is_copy_of(topic.id))
    });
    Ok(topology)
}

/// The options that are set on an Ottla source's topics, and have other values here.
pub(super) async fn differing_options(
    link: &Link,
    source: &mut Source,
    topology: &Topology,
) -> Result<Vec<String>> {
    let (image, names) =
        (link.node.metadata.image(), Vec::from_iter(topology.topics.keys().map(String::as_str)));
    let mut all = Vec::new();
    for (topic, configs) in source.configs(&names, true).await? {
        let own = configs.and_then(|it| options(&it)).unwrap_or_default().own;
        for (name, here, _) in
            image.topic_by_name(&topic).into_iter().flat_map(|it| it.config.entries())
        {
            let there = own
                .get(name)
                .filter(|there| **there != here && (here != "checking" || *there != "true"));
            all.extend(there.map(|there| {
                format!("topic `{topic}` has {name}={here} here, and {there} at the source")
            }));
        }
    }
    Ok(all)
}

async fn update(
    link: &Link,
    image: &Image,
    name: &str,
    topic: &TopicInfo,
    Options { copied: mut configs, own: own_configs, .. }: Options,
) -> std::result::Result<(), String> {
    // Applications expect the index after a failover.
    if image.feature_level >= FeatureLevel::KEYS_WITH_QUEUES
        && let Some(local) = image.topic_by_name(name)
    {
        local.config.adopt_key_options(&mut configs, &own_configs);
    }
    if is_current(image, name, topic, &configs) {
        return Ok(());
    }
    let topic = SourceTopic {
        name: name.to_owned(),
        source_id: topic.id,
        partitions: topic.partitions(),
        configs,
        own_configs,
        new_id: TopicId::random(),
        placement_seed: rand::random(),
    };
    link.change(MirrorAction::SyncTopic(topic)).await.map_err(|error| error.message)
}

/// Whether the controller would change nothing.
fn is_current(
    image: &Image,
    name: &str,
    topic: &TopicInfo,
    set: &BTreeMap<String, String>,
) -> bool {
    let Some(local) = image.topic_by_name(name) else { return false };
    if image.mirrors.following(local.id).is_some_and(|it| !it.is_copy_of(topic.id)) {
        let checkpoint = image.mirrors.checkpoint(PartitionId { topic: local.id, index: 0 });
        let is_stopped = matches!(checkpoint.stopped, Some((StopReason::Recreated, _)));
        if !is_stopped {
            tracing::error!(topic = name, "mirroring stopped: the source's topic was re-created");
        }
        return is_stopped;
    }
    let config = local.config.altered(set, &BTreeSet::new());
    local.partitions >= topic.partitions() && config.is_ok_and(|config| config == local.config)
}
