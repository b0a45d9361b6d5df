//! Creates the source's topics here, and follows their partitions and options.

use crate::Result;
use crate::core::topics::{Local, classify, options};
use crate::link::Link;
use crate::source::{Source, TopicInfo, Topology};
use ottla_metadata::controller::{MirrorAction, SourceTopic};
use ottla_metadata::image::Image;
use ottla_metadata::records::StopReason;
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
    for (name, topic) in &topology.topics {
        match classify(&image, &link.name, name, topic.partitions()) {
            Ok(Local::Following) => names.push(name.as_str()),
            _ if !link.selection.has_topic(name) => {}
            Ok(Local::Missing) => names.push(name),
            Ok(Local::Promoted) => {}
            Err(cause) => problems.push(format!("topic `{name}` is not copied: {cause}")),
        }
    }
    let mut configs = source.configs(&names, false).await?;
    for name in names {
        let found = configs.remove(name).unwrap_or_else(|| Ok(Vec::new()));
        let result = match found.and_then(|configs| options(&configs)) {
            Ok(options) => update(link, &image, name, &topology.topics[name], options.copied).await,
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

async fn update(
    link: &Link,
    image: &Image,
    name: &str,
    topic: &TopicInfo,
    configs: BTreeMap<String, String>,
) -> std::result::Result<(), String> {
    if is_current(image, name, topic, &configs) {
        return Ok(());
    }
    let topic = SourceTopic {
        name: name.to_owned(),
        source_id: topic.id,
        partitions: topic.partitions(),
        configs,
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
