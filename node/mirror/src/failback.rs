//! Turns a former primary's log into a copy of its successor's.
//!
//! It may have a tail that was never copied, or come from an older disk image and have other records
//! since. Only the records show that. Those that the source lacks are saved in a topic, and then the
//! log is rewound to the last offset at which both agree.

use crate::Result;
use crate::core::acls::hash;
use crate::core::batches::committed_only;
use crate::core::checkpoint;
use crate::core::failback::{Action, Difference, Divergence, Evidence};
use crate::link::{Cluster, Link, Node};
use crate::reader::{Input, LocalPartition, Pairs, Reader};
use crate::source::{SourcePartition, unavailable};
use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use ottla_commitlog::format::Record;
use ottla_host::blocking;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{EpochPartition, EpochTopic, OffsetForLeaderEpochRequest};
use ottla_metadata::controller::{MirrorAction, check_topic_name, unknown_topic};
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{FeatureLevel, MirrorCheckpoint, MirroredTopic};
use ottla_proto::{Offset, PartitionId, v1};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Of the topics with saved records.
pub const UNREPLICATED_PREFIX: &str = "__unreplicated.";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const CONCURRENT_PARTITIONS: usize = 4;

/// About 9 MB.
const MAX_TAIL_KEYS: usize = 900_000;

/// The offsets at the end that are searched first for a common record.
const FIRST_WINDOW: Offset = 1_024;

/// Runs until it is dropped.
pub(crate) async fn run(link: &Link, cluster: &dyn Cluster) {
    loop {
        let image = link.node.metadata.image();
        let is_led = |id: &PartitionId| {
            image.partitions[id].leader == Some(link.node.id)
                && image.mirrors.topics[&id.topic].link == link.name
        };
        let due = image
            .mirrors
            .checkpoints
            .iter()
            .filter(|(id, it)| it.needs_comparison() && it.stopped.is_none() && is_led(id));
        let due = Vec::from_iter(due.map(|(id, _)| *id));
        let image = &image;
        stream::iter(due)
            .for_each_concurrent(CONCURRENT_PARTITIONS, |id| async move {
                let error = Box::pin(reconcile(link, cluster, image, id)).await.err();
                link.state.progress.lock().partitions.entry(id).or_default().error =
                    error.map(|it| it.message).unwrap_or_default();
            })
            .await;
        sleep(POLL_INTERVAL).await;
    }
}

/// Ends the transactions that a rewind had reopened when its topic was promoted. No coordinator knows
/// them any more. Runs until it is dropped.
pub(crate) async fn write_markers(node: Arc<Node>, cluster: Arc<dyn Cluster>) {
    let mut images = node.metadata.images();
    let is_pending = |topic: &MirroredTopic| !topic.markers.is_empty();
    while images.wait_for(|it| it.mirrors.topics.values().any(|it| is_pending(it))).await.is_ok() {
        // A stale image could repeat markers, which would end later transactions.
        if let Ok(image) = node.metadata.current_image(Instant::now() + WRITE_TIMEOUT).await {
            for (&topic, copy) in &image.mirrors.topics {
                for markers in copy.markers.chunk_by(|one, other| one.0 == other.0) {
                    let id = PartitionId { topic, index: markers[0].0 };
                    let writes = markers
                        .iter()
                        .map(|(_, marker)| cluster.write_marker(id, marker.clone().into()));
                    let written = MirrorAction::MarkersWritten(id, copy.adopted_at);
                    // A log that is still a copy would acknowledge them without writing them.
                    if node.replicas.led_log(id).is_some_and(|(_, log)| !log.config().mirrored)
                        && !join_all(writes).await.contains(&false)
                        && let Err(error) =
                            node.change(&copy.link, written, Instant::now() + WRITE_TIMEOUT).await
                    {
                        tracing::debug!(%error, "retrying the markers of a promoted topic");
                    }
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn reconcile(
    link: &Link,
    cluster: &dyn Cluster,
    image: &Image,
    id: PartitionId,
) -> Result<()> {
    let (topic, copy) = (&image.topics[&id.topic], &image.mirrors.topics[&id.topic]);
    // A marker that arrived later would take one of the source's offsets.
    let local = LocalPartition::open(&link.node.replicas, &topic.name, id)?.settled()?;
    let mut source = link.source().partition(&topic.name, id.index).await?;
    if !copy.is_copy_of(source.topic_id) || !local.log.config().mirrored {
        return Err(unavailable("the topic is changing"));
    }
    let mut next = MirrorCheckpoint::clone(&image.mirrors.checkpoint(id));
    (next.version, next.start, next.synced_at_ms) =
        (next.version + 1, Some(0), link.node.metadata.clock().now_ms());
    let (epoch, end, source_start) =
        (local.status.leader_epoch, local.stable_end, source.offsets.start);
    let promoted =
        promoted_end(&mut source, next.inherited_epoch.take().unwrap_or(-1)).await?.min(end);
    let can_rewind = image.feature_level >= FeatureLevel::DISASTER_RECOVERY;
    let evidence =
        Evidence { local: local.status.log_start..end, source_start, promoted, can_rewind };
    let (cut, action) = evidence.decide(compare(&local, &mut source, evidence.shared()).await?);
    next.skip_to = source_start;
    // No local record stays, so the log starts where the source's does.
    if cut <= local.status.log_start {
        next.start = Some(source_start);
    }
    if local.status.log_start < source_start.min(cut) && !link.settings.options.follow_deletes {
        next.note_difference(format!("the source has deleted the records below offset {source_start}, which stay here until they expire"));
    }
    if action == Action::Stop {
        checkpoint::diverged(&mut next, end, cut.cast_signed());
    } else if let Action::SaveAndRewind(own_from) = action {
        let mut own = Reader::new(Input::Local(&local), own_from..end);
        if let Some(from) = own.peek().await?.map(|first| first.offset) {
            let saved = save_tail(link, cluster, &local, (topic, copy.adopted_at), from).await?;
            let mut text = format!(
                "the source lacks offsets {from} to {}, which were moved to topic `{saved}`",
                end - 1
            );
            if from < promoted && (from < source_start || topic.config.cleanup_policy.compacts()) {
                text += &format!("; it may have replaced or deleted those below {promoted}");
            }
            tracing::warn!(mirror = link.name, topic = topic.name, partition = id.index, "{text}");
            next.note_difference(text);
        }
        let log = Arc::clone(&local.log);
        let planned =
            blocking(move || log.plan_rewind(cut, epoch.next())).await.map_err(unavailable)?;
        let (rewind, markers) = planned.map_err(unavailable)?;
        (next.rewind, next.markers) = (Some(rewind), markers);
    }
    let local_start = local.status.log_start.min(cut);
    if source_start < local_start {
        next.note_difference(format!(
            "offsets {source_start} to {} were deleted here, and are not copied again",
            local_start - 1
        ));
    }
    next.restrict_to(image.feature_level);
    link.change(MirrorAction::Checkpoints(vec![(id, epoch, next)])).await
}

/// An upper bound for the offsets that the source has copied from here.
async fn promoted_end(source: &mut SourcePartition, leader_epoch: i32) -> Result<Offset> {
    if leader_epoch < 0 {
        return Ok(0);
    }
    let partitions = vec![EpochPartition {
        index: source.name.1.cast_signed(),
        current_leader_epoch: -1,
        leader_epoch,
    }];
    let topics = vec![EpochTopic { name: source.name.0.clone(), partitions }];
    let mut response =
        source.connection.call(&OffsetForLeaderEpochRequest { replica_id: -1, topics }).await?;
    match response.topics.pop().and_then(|mut it| it.partitions.pop()) {
        Some(it) if it.error_code == ErrorCode::None => {
            Ok(it.end_offset.try_into().unwrap_or(Offset::MAX).min(source.offsets.end))
        }
        failed => {
            Err(source.error(failed.map_or(ErrorCode::UnknownServerError, |it| it.error_code)))
        }
    }
}

async fn compare(
    local: &LocalPartition<'_>,
    source: &mut SourcePartition,
    shared: Range<Offset>,
) -> Result<Divergence> {
    let mut found =
        Divergence { cut: shared.end, own_from: after_last_common(local, source, &shared).await? };
    let (log, anchor, is_compacted) =
        (Arc::clone(&local.log), found.own_from, local.log.config().cleanup.compact);
    // A transaction that was open there may have ended differently.
    let open = blocking(move || log.transactions_at(anchor))
        .await
        .map_err(unavailable)?
        .map_err(unavailable)?;
    // Compaction changes any part of a log: the source may have removed a key with its tombstone,
    // and the local tail may have replaced a value.
    let from = if is_compacted { 0 } else { open.into_values().fold(anchor, Offset::min) };
    let tail_keys =
        if is_compacted { keys_from(local, anchor).await? } else { Some(HashSet::new()) };
    // Another replica may have compacted such a record away, or this one may do so before the rewind.
    let is_replaced =
        |record: &Record| tail_keys.as_ref().is_none_or(|keys| keys.contains(&key_hash(record)));
    let mut pairs = Pairs::new(local, Input::Source(source), from.max(shared.start)..shared.end);
    while let Some(pair) = pairs.next().await? {
        if pair.local == pair.source && !pair.source.as_ref().is_some_and(is_replaced) {
            continue;
        }
        let difference = Difference {
            offset: pair.offset,
            batch_start: pair.batch_start,
            has_local_record: pair.local.is_some(),
        };
        if !found.add(difference, is_compacted) {
            break;
        }
    }
    Ok(found)
}

fn key_hash(record: &Record) -> u64 {
    hash(record.key.as_deref().unwrap_or_default())
}

/// Returns `None` if there are too many.
async fn keys_from(local: &LocalPartition<'_>, offset: Offset) -> Result<Option<HashSet<u64>>> {
    let offsets = offset.max(local.status.log_start)..local.stable_end;
    let (mut reader, mut keys) = (Reader::new(Input::Local(local), offsets), HashSet::new());
    while keys.len() < MAX_TAIL_KEYS
        && let Some(record) = reader.peek().await?
    {
        keys.insert(key_hash(record));
        reader.advance();
    }
    Ok((keys.len() < MAX_TAIL_KEYS).then_some(keys))
}

/// The offset after the last record that both logs have, or the start of the range.
async fn after_last_common(
    local: &LocalPartition<'_>,
    source: &mut SourcePartition,
    shared: &Range<Offset>,
) -> Result<Offset> {
    let (mut end, mut window, mut last) = (shared.end, FIRST_WINDOW, None);
    while end > shared.start && last.is_none() {
        let from = end.saturating_sub(window).max(shared.start);
        let mut pairs = Pairs::new(local, Input::Source(source), from..end);
        while let Some(pair) = pairs.next().await? {
            if pair.local == pair.source {
                last = Some(pair.offset);
            }
        }
        (end, window) = (from, window.saturating_mul(4));
    }
    Ok(last.map_or(shared.start, |offset| offset + 1))
}

/// Copies the committed records from `start` on to the same offsets of another topic, and returns its
/// name. The prefix keeps it out of mirrors, and of the patterns that match the original.
async fn save_tail(
    link: &Link,
    cluster: &dyn Cluster,
    local: &LocalPartition<'_>,
    (topic, adopted_at): (&Topic, u64),
    start: Offset,
) -> Result<String> {
    let mut name = format!("{UNREPLICATED_PREFIX}{}.{adopted_at}", topic.name);
    if check_topic_name(&name).is_err() {
        name = format!("{UNREPLICATED_PREFIX}{}.{adopted_at}", topic.id);
    }
    let configs = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let request = v1::CreateTopicRequest {
        name: name.clone(),
        partitions: topic.partitions,
        configs,
        ..Default::default()
    };
    let (metadata, deadline) = (&link.node.metadata, || Instant::now() + WRITE_TIMEOUT);
    match Box::pin(metadata.administer(request, deadline())).await {
        Err(error) if error.reason != v1::ErrorReason::TopicAlreadyExists => return Err(error),
        _ => {}
    }
    let id = *metadata
        .current_image(deadline())
        .await?
        .topic_ids
        .get(&name)
        .ok_or_else(|| unknown_topic(&name))?;
    let save_from = async |from_offset| -> Result<Offset> {
        let read = local.fetch(from_offset).await?;
        let (record_batches, next) =
            committed_only(&read.batches, &read.aborted).map_err(unavailable)?;
        let until_offset =
            next.ok_or_else(|| unavailable(format!("offset {from_offset} cannot be read")))?;
        let request = v1::ImportBatchesRequest {
            topic: name.clone(),
            topic_id: id.to_wire().into(),
            partition: local.id.index,
            log_start_offset: start,
            from_offset,
            until_offset,
            record_batches,
        };
        cluster.import(request, deadline()).await?;
        Ok(until_offset)
    };
    let mut offset = start;
    while offset < local.stable_end {
        offset = save_from(offset).await.map_err(|mut error| {
            if offset > start {
                error.message += &format!(
                    "; only offsets {start} to {} are saved in topic `{name}`",
                    offset - 1
                );
            }
            error
        })?;
    }
    Ok(name)
}
