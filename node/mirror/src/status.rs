//! Collects what the nodes know of a mirror, and describes it.

use crate::link::{Cluster, LinkState, Node};
use crate::settings;
use crate::source::Address;
use futures::future::join_all;
use ottla_metadata::image::Image;
use ottla_metadata::records::{MirrorLink, MirroredTopic, StopReason};
use ottla_proto::internal::v1::{self as internal, mirror_request::Call};
use ottla_proto::v1::{self, MirrorState as State};
use ottla_proto::{PartitionId, TopicId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const THROTTLE_MEMORY: Duration = Duration::from_secs(10);

const MAX_WARNINGS: usize = 100;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's part of a mirror.
pub(crate) fn local(node: &Node, name: &str, state: &LinkState) -> internal::MirrorStatus {
    let (image, progress, now_ms) =
        (node.metadata.image(), state.progress.lock(), node.metadata.clock().now_ms());
    let ids = image.mirrors.followers_of(name).flat_map(|(topic, _)| image.partitions_of(topic));
    let partitions = ids.filter_map(|(id, _)| {
        let status = *node.replicas.status(id)?.leading()?;
        let known = progress.partitions.get(&id).cloned().unwrap_or_default();
        let checkpoint = image.mirrors.checkpoint(id);
        if checkpoint.rewind.is_some_and(|it| status.leader_epoch < it.epoch) {
            return None;
        }
        let stored_ms =
            checkpoint.start.filter(|_| !known.is_held_back).map(|_| checkpoint.synced_at_ms);
        let synced_at_ms = known.complete_at_ms.or(stored_ms);
        Some(internal::MirrorProgress {
            topic_id: id.topic.to_wire().into(),
            partition: id.index,
            start_offset: status.log_start.max(checkpoint.start.unwrap_or(0)),
            end_offset: status.high_watermark,
            source_end_offset: known.source_end,
            source_epoch: known.source_epoch,
            lag_ms: synced_at_ms.map(|at| now_ms.saturating_sub(at).max(0).unsigned_abs()),
            is_held_back: known.is_held_back,
            error: known.error,
            is_stopped: checkpoint.stopped.is_some(),
        })
    });
    let partitions: Vec<_> = partitions.collect();
    let lag: Option<u64> = partitions.iter().map(lag_records).sum();
    let is_paused = image.mirrors.links.get(name).is_some_and(|link| link.is_paused);
    let is_controller = node.metadata.quorum().active_here;
    let offsets_age = progress.offsets_read_at.filter(|_| is_controller).map(|at| at.elapsed());
    let throttled = progress.throttled_until.filter(|until| until.elapsed() < THROTTLE_MEMORY);
    let throttled = throttled.map(|_| "the copy is throttled by the source's quota".to_owned());
    internal::MirrorStatus {
        name: name.to_owned(),
        warnings: progress.warnings.iter().cloned().chain(throttled).collect(),
        partitions,
        copied_bytes: progress.counters.bytes,
        bytes_per_second: progress.rate.bytes_per_second(),
        remaining_ms: lag.and_then(|lag| progress.rate.remaining_ms(lag)),
        problems: if is_paused { Vec::new() } else { progress.problems.clone() },
        offsets_age_ms: offsets_age.map(|age| age.as_millis() as u64),
    }
}

/// The offsets that the source had at the last contact, and that are not committed here.
#[must_use]
pub fn lag_records(partition: &internal::MirrorProgress) -> Option<u64> {
    let copied = partition.end_offset.max(partition.start_offset);
    Some(partition.source_end_offset?.saturating_sub(copied))
}

/// What the nodes that responded know.
#[derive(Default)]
pub(crate) struct Status {
    /// As their current leaders report them.
    pub(crate) partitions: BTreeMap<PartitionId, internal::MirrorProgress>,
    /// Each node's part of each mirror, without its partitions.
    parts: Vec<internal::MirrorStatus>,
    pub(crate) free_bytes: Option<u64>,
}

impl Status {
    /// An empty `name` selects all mirrors.
    pub(crate) async fn gather(cluster: &dyn Cluster, image: &Image, name: &str) -> Self {
        let deadline = Instant::now() + STATUS_TIMEOUT;
        let nodes: Vec<_> = image.brokers.values().filter(|node| !node.fenced).collect();
        let calls = nodes
            .iter()
            .map(|it| cluster.call_node(it.node_id, Call::Status(name.into()), deadline));
        let mut status = Self { free_bytes: Some(0), ..Self::default() };
        for (node, response) in nodes.iter().zip(join_all(calls).await) {
            let response = response.unwrap_or_default();
            status.free_bytes =
                status.free_bytes.zip(response.free_bytes).map(|(sum, free)| sum + free);
            for mut part in response.mirrors {
                status.partitions.extend(part.partitions.drain(..).filter_map(|partition| {
                    let topic = TopicId::from_wire(&partition.topic_id)?;
                    let id = PartitionId { topic, index: partition.partition };
                    (image.partitions.get(&id)?.leader == Some(node.node_id))
                        .then_some((id, partition))
                }));
                status.parts.push(part);
            }
        }
        status
    }

    pub(crate) fn describe(&self, image: &Image, name: &str, link: &MirrorLink) -> v1::Mirror {
        let topics = image.mirrors.topics.iter().filter(|(_, topic)| topic.link == name);
        let mut topics: Vec<_> = topics.map(|(id, it)| self.topic(image, link, *id, it)).collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        let parts: Vec<_> = self.parts.iter().filter(|part| part.name == name).collect();
        let problems: Vec<_> = parts.iter().flat_map(|part| part.problems.clone()).collect();
        let copied = topics.iter().filter(|topic| topic.state() != State::Promoted);
        let lag = total(copied.map(|topic| topic.lag));
        let own_state = match (link.is_promoted, link.is_paused, problems.is_empty()) {
            (true, ..) => State::Promoted,
            (_, true, _) => State::Paused,
            (.., true) => State::Copying,
            (.., false) => State::Retrying,
        };
        let address = |(host, port): &(String, u16)| Address { host: host.clone(), port: *port };
        let remaining: Option<Vec<_>> = parts.iter().map(|part| part.remaining_ms).collect();
        let mut warnings = Vec::from_iter(parts.iter().flat_map(|part| part.warnings.clone()));
        warnings.sort();
        warnings.dedup();
        warnings.extend(differences(image, name, link));
        if let Some(more @ 1..) = warnings.len().checked_sub(MAX_WARNINGS) {
            warnings.truncate(MAX_WARNINGS);
            warnings.push(format!("there are {more} more warnings"));
        }
        v1::Mirror {
            name: name.to_owned(),
            warnings,
            bootstrap_servers: (link.source.bootstrap_servers.iter())
                .map(|server| address(server).to_string())
                .collect(),
            promoted_at_ms: link.promoted_at_ms,
            security: settings::security(&link.source),
            source_cluster_id: link.source_cluster_id.clone(),
            options: Some(settings::options_to_wire(link.options.clone())),
            state: topics.iter().map(|topic| topic.state).fold(own_state.into(), i32::max),
            topics,
            problems,
            bytes_per_second: parts.iter().map(|part| part.bytes_per_second).sum(),
            remaining_ms: lag.records.and(remaining).and_then(|all| all.into_iter().max()),
            offsets_age_ms: parts.iter().filter_map(|part| part.offsets_age_ms).min(),
            lag: Some(lag),
        }
    }

    fn topic(
        &self,
        image: &Image,
        link: &MirrorLink,
        id: TopicId,
        mirrored: &MirroredTopic,
    ) -> v1::MirrorTopic {
        let is_following = mirrored.promoted_epochs.is_none();
        let ids = || image.partitions_of(id).map(|(id, _)| id).filter(|_| is_following);
        let partitions: Vec<_> = ids().map(|id| self.partition(image, link, id)).collect();
        let known = ids().filter_map(|id| self.partitions.get(&id));
        v1::MirrorTopic {
            name: image.topics[&id].name.clone(),
            source_topic_id: mirrored.source_id.to_vec().into(),
            state: partitions.iter().map(|it| it.state).fold(State::Promoted.into(), i32::max),
            partition_count: image.topics[&id].partitions,
            lag: is_following.then(|| total(partitions.iter().map(|partition| partition.lag))),
            records: known.map(|it| it.end_offset.saturating_sub(it.start_offset)).sum(),
            partitions,
            promoted_epochs: mirrored.promoted_epochs.iter().flatten().map(|it| it.0).collect(),
        }
    }

    fn partition(&self, image: &Image, link: &MirrorLink, id: PartitionId) -> v1::MirrorPartition {
        let known = self.partitions.get(&id);
        let (state, error) = match (&image.mirrors.checkpoint(id).stopped, known) {
            (Some((StopReason::Waiting, cause)), _) => (State::Waiting, cause.clone()),
            (Some((_, cause)), _) => (State::Stopped, cause.clone()),
            _ if link.is_paused => (State::Paused, String::new()),
            (_, None) => (State::Retrying, "the partition has no reachable leader here".to_owned()),
            (_, Some(known)) if known.error.is_empty() => (State::Copying, String::new()),
            (_, Some(known)) => (State::Retrying, known.error.clone()),
        };
        let (records, ms) = (known.and_then(lag_records), known.and_then(|known| known.lag_ms));
        // The source's end is not followed any more.
        let records = records.filter(|_| state != State::Stopped);
        v1::MirrorPartition {
            partition: id.index,
            state: state.into(),
            end_offset: known.map(|known| known.end_offset),
            source_end_offset: known.and_then(|known| known.source_end_offset),
            lag: Some(v1::MirrorLag { records, ms }),
            error,
        }
    }
}

fn differences(image: &Image, name: &str, link: &MirrorLink) -> Vec<String> {
    let stuck = link.groups.ahead_of.join(", ");
    let mut all = Vec::from_iter((!stuck.is_empty()).then(|| format!("group offsets do not wait for {stuck}, so results that groups wrote there may be missing")));
    for (id, _) in image.mirrors.followers_of(name).flat_map(|(id, _)| image.partitions_of(id)) {
        let (topic, checkpoint) = (&image.topics[&id.topic].name, image.mirrors.checkpoint(id));
        all.extend(
            checkpoint.differences.iter().map(|text| format!("{topic}-{}: {text}", id.index)),
        );
    }
    all
}

fn total(lags: impl Iterator<Item = Option<v1::MirrorLag>>) -> v1::MirrorLag {
    let none = v1::MirrorLag { records: Some(0), ms: Some(0) };
    lags.map(Option::unwrap_or_default).fold(none, |total, lag| v1::MirrorLag {
        records: total.records.zip(lag.records).map(|(sum, more)| sum.saturating_add(more)),
        ms: total.ms.zip(lag.ms).map(|(longest, ms)| longest.max(ms)),
    })
}
