//! Applies metadata images to the local partitions: starts, updates and deletes them.

use crate::core::{Durability, Member, Millis, View};
use crate::local::Context;
use crate::local::leaving::{logs, reaper};
use crate::local::task::{self, Start};
use crate::log_config::{for_coordinator, key_space, log_config};
use ottla_commitlog::data_dir::set_aside::logs_in_service;
use ottla_commitlog::data_dir::{LocateError, Place, Wanted};
use ottla_commitlog::{LogConfig, LogError};
use ottla_host::blocking;
use ottla_metadata::image::{self, Delta, Image, Topic};
use ottla_metadata::records::{self, FeatureLevel};
use ottla_proto::{COORDINATOR_TOPICS, NodeId, PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Follows the metadata until the node stops.
pub(crate) async fn run(context: Arc<Context>, on_disk: Vec<PartitionId>) {
    let stop = context.stop.clone();
    let work = futures::future::join(follow_images(&context, on_disk), reaper::run(&context));
    stop.run_until_cancelled(work).await;
}

async fn follow_images(context: &Arc<Context>, on_disk: Vec<PartitionId>) {
    let epoch = context.cluster.registered().await;
    context.broker_epoch.set(epoch).expect("set here, once");
    let mut images = context.cluster.images();
    let registered = |image: &Arc<Image>| {
        image.brokers.get(&context.node_id).is_some_and(|broker| broker.epoch >= epoch)
    };
    // An image with this registration is newer than every topic that can have a log on this
    // disk. An older image must not decide which logs to delete (KAFKA-13127, KAFKA-14616), or
    // whether to lead.
    let Ok(first) = images.wait_for(registered).await.map(|image| Arc::clone(&image)) else {
        return;
    };
    set_strays_aside(context, &first, on_disk).await;
    let mut limits = context.limits.subscribe();
    let mut handled = Arc::new(Image::default());
    let mut next = first;
    let mut waiting = BTreeSet::new();
    loop {
        if next.offset >= handled.offset {
            waiting = apply(context, &handled, &next, waiting).await;
            context.images.send_replace(Arc::clone(&next));
            handled = next;
        }
        tokio::select! {
            changed = images.changed() => if changed.is_err() { return },
            () = context.leaving.changed() => {}
            () = tokio::time::sleep(task::OPEN_BACKOFF), if !waiting.is_empty() => {}
            // The sender lives as long as this task.
            _ = limits.changed() => {
                let all: Vec<PartitionId> = context.partitions.read().keys().copied().collect();
                all.into_iter().for_each(|id| settle(context, &handled, id, None));
            }
        }
        next = Arc::clone(&images.borrow_and_update());
    }
}

/// The metadata may have lost their topic or their assignment, so stray logs are never deleted here.
async fn set_strays_aside(context: &Arc<Context>, image: &Image, on_disk: Vec<PartitionId>) {
    let is_stray = |id: &PartitionId| !is_here(context, image, *id);
    let mut strays: BTreeSet<PartitionId> = on_disk.into_iter().filter(is_stray).collect();
    for (directory, path) in logs::online_directories(context) {
        let shared = Arc::clone(&context.shared);
        let Ok(Ok(found)) = blocking(move || logs_in_service(shared.vfs(), &path)).await else {
            continue;
        };
        // Their last records may be only in the journal.
        if found.iter().any(is_stray)
            && let Err(error) = context.journal(directory).await
        {
            tracing::warn!(%error, "failed to replay the journal: stray logs may lack records");
            // On a full disk, their space may be what the replay needs.
            if !matches!(error, LogError::DiskFull { .. }) {
                context.leaving.unreplayed.lock().extend(found.iter().copied().filter(is_stray));
            }
        }
        strays.extend(found.into_iter().filter(is_stray));
    }
    for id in strays {
        let context = Arc::clone(context);
        // A panic has been logged.
        let _ = blocking(move || logs::retire(&context, id, None, None)).await;
    }
}

fn is_here(context: &Context, image: &Image, id: PartitionId) -> bool {
    image.partitions.get(&id).is_some_and(|partition| partition.replicas.contains(&context.node_id))
}

/// Updates the local partitions from one image to the next, and those in `waiting`. It waits
/// only for the placement of new logs; existing partitions take their view when they get to
/// it. Returns the partitions to retry: their old log is still being deleted, or the disk is too
/// full to place them.
async fn apply(
    context: &Arc<Context>,
    before: &Image,
    after: &Image,
    waiting: BTreeSet<PartitionId>,
) -> BTreeSet<PartitionId> {
    let delta = Delta::between(before, after);
    let mut touched = waiting;
    touched.extend(delta.partitions.iter().map(|change| change.key));
    touched.extend(delta.remote_logs.iter().map(|change| change.key));
    for change in &delta.offline_replicas {
        let lists = [&change.before, &change.after];
        touched.extend(lists.into_iter().flatten().flat_map(|list| list.iter().copied()));
    }
    let mut brokers: BTreeSet<NodeId> = delta.brokers.iter().map(|change| change.key).collect();
    let full = |image: &Image, node| {
        image.placement.pressure(node).filter(|it| it.has_full_disk()).cloned()
    };
    brokers.extend(after.brokers.keys().filter(|node| full(before, **node) != full(after, **node)));
    let mut topics: BTreeSet<TopicId> = delta.topics.iter().map(|change| change.key).collect();
    topics.extend(delta.mirrored_topics.iter().map(|change| change.key));
    if !brokers.is_empty() || !topics.is_empty() {
        for id in context.partitions.read().keys() {
            let concerned = topics.contains(&id.topic)
                || after.partitions.get(id).is_some_and(|partition| {
                    partition.replicas.iter().any(|n| brokers.contains(n))
                });
            if concerned {
                touched.insert(*id);
            }
        }
    }
    if before.feature_level != after.feature_level {
        touched.extend(context.partitions.read().keys());
    }
    let comes_back =
        |id: &PartitionId| is_here(context, after, *id) && context.leaving.contains(*id);
    let mut waiting: BTreeSet<PartitionId> = touched.extract_if(.., comes_back).collect();
    // Only for the first image may a partition's log already be on the disks.
    let at_start = !context.opening.progress().borrow().known;
    let new: Vec<PartitionId> = touched
        .iter()
        .copied()
        .filter(|id| is_here(context, after, *id) && context.partition(*id).is_none())
        .collect();
    let mut places = locate(context, after, new, at_start).await;
    if at_start {
        let is_placed = |place: &&_| !matches!(place, Err(LocateError::DiskFull));
        context.opening.expect(places.values().filter(is_placed).count());
    }
    for id in touched {
        let place = match places.remove(&id) {
            Some(Ok(place)) => Some(Ok(place)),
            Some(Err(LocateError::Offline(reason))) => Some(Err(reason)),
            Some(Err(LocateError::DiskFull)) => {
                context
                    .warn_rate_limited(id, "no disk space to place a log; waiting for free space");
                waiting.insert(id);
                continue;
            }
            None => None,
        };
        settle(context, after, id, place.map(|place| Start { place, at_start }));
    }
    waiting
}

/// Finds or chooses the directories of partitions that are new to this process.
async fn locate(
    context: &Arc<Context>,
    image: &Image,
    new: Vec<PartitionId>,
    may_be_old: bool,
) -> BTreeMap<PartitionId, Result<Place, LocateError>> {
    if new.is_empty() {
        return BTreeMap::new();
    }
    let mut wanted: Vec<Wanted> = new
        .iter()
        .map(|&partition| {
            let isr = image.partitions.get(&partition).map(|partition| &partition.isr[..]);
            let is_copy = image
                .partitions
                .get(&partition)
                .is_some_and(|it| it.adding().contains(&context.node_id));
            let preferred = context.disks.preferred(is_copy);
            Wanted { partition, may_be_old, sole_copy: isr == Some(&[context.node_id]), preferred }
        })
        .collect();
    let (context, image, ids) = (Arc::clone(context), image.clone(), new.clone());
    let places = blocking(move || {
        let errors = logs::bring_back(&context, &image, &ids);
        wanted.retain(|it| !errors.contains_key(&it.partition));
        let places = wanted.iter().map(|it| it.partition).zip(context.data_dirs.locate(&wanted));
        places.chain(errors.into_iter().map(|(id, error)| (id, Err(error)))).collect()
    });
    places.await.unwrap_or_else(|lost| {
        new.into_iter().map(|id| (id, Err(LocateError::Offline(lost.to_string())))).collect()
    })
}

fn settle(context: &Arc<Context>, image: &Image, id: PartitionId, start: Option<Start>) {
    let wanted = image
        .topics
        .get(&id.topic)
        .zip(image.partitions.get(&id))
        .filter(|(_, partition)| partition.replicas.contains(&context.node_id));
    let Some((topic, partition)) = wanted else {
        // If a reassignment brings it back, its empty log is not a loss.
        if image.partitions.contains_key(&id) {
            context.old_watermarks.lock().remove(&id);
        }
        if let Some(gone) = context.partitions.write().remove(&id) {
            context.leaving.begin(id);
            gone.delete();
        }
        return;
    };
    let view = view(image, topic, id, partition, lag_max(context));
    let journaled = view.durability == Durability::Disk
        && image.feature_level >= FeatureLevel::JOURNAL
        && context.limits().journal_bytes > 0;
    let mirrored =
        image.mirrors.following(id.topic).is_some() || image.remote.restoring.contains(&id);
    let remote = image.offloaded(id).cloned();
    let renamed_at = topic.renamed.and_then(|(epoch, count)| (id.index < count).then_some(epoch));
    let rewind = image.mirrors.checkpoints.get(&id).and_then(|it| it.rewind);
    let key_index = key_space(topic, id.index);
    let config = LogConfig {
        journaled,
        mirrored,
        renamed_at,
        rewind,
        key_index,
        journals_epochs: image.feature_level >= FeatureLevel::LARGE_DISKS,
        extends_checkpoints: image.feature_level >= FeatureLevel::LARGE_DISKS,
        writes_checksums: image.feature_level >= FeatureLevel::INDEX_CHECKSUMS,
        tracks_purges: image.feature_level >= FeatureLevel::LOSS_TRACKING,
        keeps_tombstones: partition.isr.len() < partition.replicas.len(),
        ..log_config(&topic.config)
    };
    let config =
        if COORDINATOR_TOPICS.contains(&&*topic.name) { for_coordinator(config) } else { config };
    if let Some(known) = context.partition(id) {
        known.configure(config);
        known.set_adding(partition.adding());
        let awaits_indexes = key_index.is_some()
            && partition.leader == Some(context.node_id)
            && image.feature_level >= FeatureLevel::KEYS_WITH_QUEUES;
        known.set_view(view, remote, awaits_indexes);
        return;
    }
    let start = start.expect("a place was asked for each that was not here");
    let started = task::spawn(context, id, (view, remote), config, start);
    started.set_adding(partition.adding());
    context.partitions.write().insert(id, started);
}

fn lag_max(context: &Context) -> Millis {
    Millis::try_from(context.limits().replica_lag_max.as_millis()).unwrap_or(Millis::MAX)
}

pub(crate) fn view(
    image: &Image,
    topic: &Topic,
    id: PartitionId,
    partition: &image::Partition,
    lag_max: Millis,
) -> View {
    let member = |node: &NodeId| {
        let broker = image.brokers.get(node);
        Member {
            node: *node,
            broker_epoch: broker.map(|broker| broker.epoch),
            eligible: image.can_serve(*node, id) && !image.yields_isr_place(*node, id, partition),
        }
    };
    View {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.iter().map(member).collect(),
        isr: partition.isr.iter().copied().collect(),
        recovering: partition.recovering,
        clean_since: (image.feature_level >= FeatureLevel::SAFE_RECOVERY)
            .then(|| partition.unclean_epoch.unwrap_or(ottla_proto::LeaderEpoch(0))),
        min_isr: topic.config.effective_min_isr(partition.replication_factor()),
        durability: match topic.config.durability {
            records::Durability::Disk => Durability::Disk,
            records::Durability::Memory => Durability::Memory,
        },
        lag_max,
    }
}
