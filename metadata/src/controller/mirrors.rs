//! Mirrors: their links, topics and checkpoints.

use super::draft::Draft;
use super::mirror_command::{AlterMirror, MirrorAction, MirrorCommand, SourceTopic};
use super::partitions::confirmed;
use super::topics::{self, unknown_topic};
use super::{AlterTopicConfig, CreatePartitions, CreateTopic, Reply, create_partitions};
use crate::image::Image;
use crate::records::{
    CopyState, FeatureLevel, KEY_INDEX, KeyIndex, MIRRORED_OPTIONS, MirrorChanged,
    MirrorCheckpoint, MirrorLink, MirroredTopic, PartitionChanged, RemoteChanged, StopReason,
    Tiering, enables_tiering,
};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId, TopicId};

/// Mirrors of a cluster. Each has connections and buffers on every node.
const MAX_LINKS: usize = 16;

pub(super) fn run(draft: &mut Draft, command: MirrorCommand) -> Result<Reply, ApiError> {
    let (MirrorCommand { name, action }, before) = (command, draft.mark());
    let result = match action {
        MirrorAction::Create { link, adopt } => create(draft, &name, link, &adopt),
        MirrorAction::Alter(change) => alter(draft, &name, change),
        MirrorAction::Delete => delete(draft, &name),
        MirrorAction::SyncTopic(topic) => sync_topic(draft, &name, topic),
        MirrorAction::CopiedAcls(acls) => change_link(draft, &name, |link| link.copied_acls = acls),
        MirrorAction::Groups(groups) => change_link(draft, &name, |link| link.groups = groups),
        MirrorAction::Checkpoints(checkpoints) => {
            store_checkpoints(draft, checkpoints);
            Ok(())
        }
        MirrorAction::Promote(topics) => promote(draft, &name, topics, 0),
        MirrorAction::PromoteAt(topics, at_ms) => promote(draft, &name, topics, at_ms),
        MirrorAction::MarkersWritten(id, adopted_at) => {
            clear_markers(draft, id, adopted_at);
            Ok(())
        }
    };
    result.map(|()| Reply::MirrorChanged).inspect_err(|_| draft.restore(&before))
}

/// Rejects a change of options that the mirror would revert.
pub(super) fn check_options(image: &Image, request: &AlterTopicConfig) -> Result<(), ApiError> {
    let mut names = request.set.keys().chain(&request.unset);
    match names.any(|name| MIRRORED_OPTIONS.contains(&name.as_str())) {
        true => image.check_not_copying(&request.name),
        false => Ok(()),
    }
}

fn create(
    draft: &mut Draft,
    name: &str,
    link: MirrorLink,
    adopt: &[(TopicId, [u8; 16])],
) -> Result<(), ApiError> {
    let links = &draft.image().mirrors.links;
    // An unfinished reversal may be repeated with other settings.
    let is_retry = |known: &MirrorLink| {
        known.is_paused && link.is_paused && known.source_cluster_id == link.source_cluster_id
    };
    match links.get(name) {
        None if links.len() >= MAX_LINKS => {
            return Err(ApiError::invalid(format!("a cluster can have {MAX_LINKS} mirrors")));
        }
        Some(known) if **known == link => {}
        Some(known) if !known.is_promoted && !is_retry(known) => {
            if (&known.source, &known.options) != (&link.source, &link.options) {
                let message = format!("mirror `{name}` already exists with other settings");
                return Err(ApiError::new(R::MirrorAlreadyExists, message));
            }
        }
        _ => draft.push(MirrorChanged::Link { name: name.to_owned(), link: Some(link) }),
    }
    for &(id, source_id) in adopt {
        let image = draft.image();
        let topic = image.topics.get(&id).ok_or_else(|| unknown_topic(&id.to_string()))?;
        topics::check_topic_name(&topic.name)?;
        if image.mirrors.following(id).is_some_and(|topic| topic.link == name) {
            continue;
        }
        image.check_writable(&topic.name)?;
        image.mirrors.check_markers_written(id)?;
        let adopted_at =
            if image.feature_level >= FeatureLevel::DISASTER_RECOVERY { image.offset.0 } else { 0 };
        let topic =
            MirroredTopic { link: name.to_owned(), source_id, adopted_at, ..Default::default() };
        draft.push(MirrorChanged::Topic { id, topic: Some(topic) });
        start_new_epochs(draft, id);
        let message = "waiting for the source's promotion: run `ottla mirror reverse` again";
        change_checkpoints(draft, id, |_, checkpoint| {
            checkpoint.stopped = Some((StopReason::Waiting, message.to_owned()));
            Ok(())
        })?;
    }
    Ok(())
}

fn alter(draft: &mut Draft, name: &str, change: AlterMirror) -> Result<(), ApiError> {
    let AlterMirror { source, options, paused, accept_loss, reversed, verified } = change;
    // A rollback may need other credentials.
    if source.is_none() || options.is_some() || paused.is_some() {
        check_active(draft.image(), name)?;
    }
    change_link(draft, name, |link| {
        link.source = source.unwrap_or_else(|| link.source.clone());
        link.options = options.unwrap_or_else(|| link.options.clone());
        link.is_paused = paused.unwrap_or(link.is_paused);
    })?;
    for topic in accept_loss {
        let id = follower(draft.image(), name, &topic)?;
        change_checkpoints(draft, id, |index, checkpoint| {
            match checkpoint.stopped.take() {
                Some((reason, cause)) if reason.is_acceptable() => {
                    checkpoint.accepted = Some(reason);
                    let loss = cause.split_once("; ").map_or(&*cause, |(loss, _advice)| loss);
                    checkpoint.note_difference(format!("an operator accepted that {loss}"));
                }
                Some((_, cause)) => {
                    return Err(ApiError::invalid(format!(
                        "{topic}-{index} cannot resume: {cause}"
                    )));
                }
                None => {}
            }
            Ok(())
        })?;
    }
    for (topic, epochs) in reversed {
        let id = follower(draft.image(), name, &topic)?;
        change_checkpoints(draft, id, |index, checkpoint| {
            if checkpoint.stopped.take_if(|(reason, _)| *reason == StopReason::Waiting).is_some() {
                // A partition that the source never copied must be empty here.
                let epoch = epochs.get(index as usize).map(|epoch| epoch.cast_signed());
                checkpoint.inherited_epoch = Some(epoch.unwrap_or(-1));
                if let Some(&at_ms) = verified.get(&topic) {
                    (checkpoint.start, checkpoint.synced_at_ms) = (Some(0), at_ms);
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn delete(draft: &mut Draft, name: &str) -> Result<(), ApiError> {
    let image = draft.image().clone();
    if let Some((id, _)) = image.mirrors.followers_of(name).next() {
        let topic = &image.topics[&id].name;
        return Err(ApiError::invalid(format!(
            "mirror `{name}` still copies topics such as `{topic}`: promote them, or pause the \
             mirror and delete them"
        )));
    }
    for (&id, _) in image.mirrors.topics.iter().filter(|(_, topic)| topic.link == name) {
        image.mirrors.check_markers_written(id)?;
        draft.push(MirrorChanged::Topic { id, topic: None });
    }
    if image.mirrors.links.contains_key(name) {
        draft.push(MirrorChanged::Link { name: name.to_owned(), link: None });
    }
    Ok(())
}

fn sync_topic(draft: &mut Draft, link: &str, topic: SourceTopic) -> Result<(), ApiError> {
    let SourceTopic {
        name,
        source_id,
        partitions,
        mut configs,
        own_configs,
        new_id,
        placement_seed,
    } = topic;
    check_active(draft.image(), link)?;
    let (validate_only, assignments) = (false, Vec::new());
    let Some(local) = draft.image().topic_by_name(&name).cloned() else {
        topics::check_topic_name(&name)?;
        let mut request = CreateTopic {
            name,
            topic_id: new_id,
            partitions,
            replication_factor: 0,
            configs,
            validate_only,
            placement_seed,
            assignments,
        };
        add_own_options(draft, &mut request, own_configs);
        topics::create(draft, &request)?;
        let topic = MirroredTopic { link: link.to_owned(), source_id, ..Default::default() };
        draft.push(MirrorChanged::Topic { id: new_id, topic: Some(topic) });
        return Ok(());
    };
    let id = follower(draft.image(), link, &name)?;
    if !draft.image().mirrors.topics[&id].is_copy_of(source_id) {
        let message = "the source's topic was deleted and created again; delete the topic here to \
                       copy the new one, or promote it with --force to keep the old one";
        return change_checkpoints(draft, id, |_, checkpoint| {
            checkpoint.stopped = Some((StopReason::Recreated, message.to_owned()));
            Ok(())
        });
    }
    // The copy must follow its source, even where that rules out an index.
    let breaks_keys = partitions > local.partitions
        || local
            .config
            .altered(&configs, &[].into())
            .is_ok_and(|it| it.check_key_change(&local.config).is_err());
    if breaks_keys {
        configs.remove(KEY_INDEX);
    }
    let unset = breaks_keys.then(|| KEY_INDEX.to_owned()).into_iter().collect();
    let options = AlterTopicConfig { name: name.clone(), set: configs, unset, validate_only };
    topics::alter_config(draft, &options)?;
    if partitions > local.partitions {
        let request =
            CreatePartitions { name, partitions, validate_only, placement_seed, assignments };
        create_partitions::create(draft, &request)?;
    }
    Ok(())
}

/// A topic that is copied again keeps its options. A new one gets the source's.
fn add_own_options(
    draft: &mut Draft,
    request: &mut CreateTopic,
    mut options: std::collections::BTreeMap<String, String>,
) {
    let image = draft.image().clone();
    let previous = image
        .deleted
        .values()
        .filter(|it| it.topic.name == request.name)
        .max_by_key(|it| it.offset);
    options.extend(previous.into_iter().flat_map(|it| it.topic.config.set_options()));
    options.retain(|name, value| {
        !MIRRORED_OPTIONS.contains(&&**name)
            && (image.remote.claim.is_some() || !enables_tiering(name, value))
    });
    if let Some(value) = options.get_mut(KEY_INDEX).filter(|it| **it == KeyIndex::On.to_string()) {
        *value = KeyIndex::Checking.to_string();
    }
    let factor = previous.and_then(|it| it.partitions.first()).map_or(0, |it| it.replicas.len());
    let mut try_with = |change: &dyn Fn(&mut CreateTopic)| {
        let (mut changed, before) = (request.clone(), draft.mark());
        change(&mut changed);
        let created = topics::create(draft, &changed);
        if super::features::within_level(draft, &before, created).is_ok() {
            *request = changed;
        }
        draft.restore(&before);
    };
    if factor > 0 {
        try_with(&|it| it.replication_factor = u32::try_from(factor).unwrap_or(0));
    }
    for (name, value) in options {
        try_with(&|it| _ = it.configs.insert(name.clone(), value.clone()));
    }
}

/// Starts a leader epoch in which replicas may discard committed records, as after an unclean election.
fn rewind(draft: &mut Draft, id: PartitionId, offset: ottla_proto::Offset) {
    let image = draft.image().clone();
    let (partition, tiering) = (&image.partitions[&id], image.topics[&id.topic].tiering());
    let leader_epoch = partition.leader_epoch.next();
    draft.push(PartitionChanged {
        leader: Some(partition.leader.into()),
        leader_epoch,
        unclean_epoch: Some(leader_epoch),
        ..confirmed(id, partition)
    });
    if tiering != Tiering::Off {
        let mut log = image.remote.log(id).ending_at(offset);
        // The copy may have values that both logs have compacted away.
        if tiering == Tiering::Copy {
            log.copy = CopyState::Outdated;
        }
        draft.push(RemoteChanged::Log { id, log });
    }
}

fn store_checkpoints(draft: &mut Draft, all: Vec<(PartitionId, LeaderEpoch, MirrorCheckpoint)>) {
    for (id, leader_epoch, checkpoint) in all {
        let image = draft.image();
        if image.mirrors.following(id.topic).is_some()
            && image.partitions.get(&id).is_some_and(|it| it.leader_epoch == leader_epoch)
            && image.mirrors.checkpoint(id).version + 1 == checkpoint.version
        {
            if let Some(new) = checkpoint.rewind.filter(|it| it.epoch == leader_epoch.next()) {
                rewind(draft, id, new.offset);
            }
            draft.push(MirrorChanged::Partition { id, checkpoint: Some(checkpoint) });
        }
    }
}

fn promote(
    draft: &mut Draft,
    name: &str,
    only: Option<Vec<TopicId>>,
    at_ms: i64,
) -> Result<(), ApiError> {
    change_link(draft, name, |link| link.is_promoted |= only.is_none())?;
    let image = draft.image().clone();
    for (id, topic) in image.mirrors.followers_of(name) {
        if only.as_ref().is_none_or(|only| only.contains(&id)) {
            change_link(draft, name, |link| link.promoted_at_ms = at_ms)?;
            let epochs = image.partitions_of(id).map(|(_, partition)| partition.leader_epoch);
            let promoted_epochs = Some(epochs.collect());
            let markers = image.partitions_of(id).flat_map(|(id, _)| {
                std::iter::repeat(id.index).zip(image.mirrors.checkpoint(id).markers.clone())
            });
            let topic = MirroredTopic {
                promoted_epochs,
                markers: markers.collect(),
                ..MirroredTopic::clone(topic)
            };
            draft.push(MirrorChanged::Topic { id, topic: Some(topic) });
            start_new_epochs(draft, id);
        }
    }
    Ok(())
}

fn clear_markers(draft: &mut Draft, id: PartitionId, adopted_at: u64) {
    if let Some(known) =
        draft.image().mirrors.topics.get(&id.topic).filter(|it| it.adopted_at == adopted_at)
    {
        let mut topic = MirroredTopic::clone(known);
        topic.markers.retain(|(index, _)| *index != id.index);
        draft.push(MirrorChanged::Topic { id: id.topic, topic: Some(topic) });
    }
}

/// Separates a topic's copied records from its own by a leader epoch. A partition without a leader
/// gets one with its next election.
fn start_new_epochs(draft: &mut Draft, topic: TopicId) {
    let image = draft.image().clone();
    let led = image.partitions_of(topic).filter(|(_, partition)| partition.leader.is_some());
    draft.extend(led.map(|(id, partition)| PartitionChanged {
        leader: Some(partition.leader.into()),
        leader_epoch: partition.leader_epoch.next(),
        ..confirmed(id, partition)
    }));
}

fn check_active(image: &Image, name: &str) -> Result<(), ApiError> {
    match image.mirrors.link(name)?.is_promoted {
        true => Err(ApiError::invalid(format!("mirror `{name}` was promoted"))),
        false => Ok(()),
    }
}

fn follower(image: &Image, link: &str, topic: &str) -> Result<TopicId, ApiError> {
    let id = *image.topic_ids.get(topic).ok_or_else(|| unknown_topic(topic))?;
    match image.mirrors.following(id) {
        Some(mirrored) if mirrored.link == link => Ok(id),
        _ => Err(ApiError::invalid(format!("mirror `{link}` does not copy topic `{topic}`"))),
    }
}

fn change_link(
    draft: &mut Draft,
    name: &str,
    change: impl FnOnce(&mut MirrorLink),
) -> Result<(), ApiError> {
    let before = draft.image().mirrors.link(name)?;
    let mut link = MirrorLink::clone(before);
    change(&mut link);
    if link != **before {
        draft.push(MirrorChanged::Link { name: name.to_owned(), link: Some(link) });
    }
    Ok(())
}

fn change_checkpoints(
    draft: &mut Draft,
    topic: TopicId,
    change: impl Fn(u32, &mut MirrorCheckpoint) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let image = draft.image().clone();
    for (id, _) in image.partitions_of(topic) {
        let before = image.mirrors.checkpoint(id);
        let mut checkpoint = MirrorCheckpoint::clone(&before);
        change(id.index, &mut checkpoint)?;
        checkpoint.restrict_to(image.feature_level);
        if checkpoint != *before {
            checkpoint.version += 1;
            draft.push(MirrorChanged::Partition { id, checkpoint: Some(checkpoint) });
        }
    }
    Ok(())
}
