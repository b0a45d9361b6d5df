//! Promotion: planned, with a proof that nothing is missing, or forced.

use super::offsets::{self, GroupReading, Published, Snapshot};
use super::{acls, topics};
use crate::Result;
use crate::link::{Cluster, Link, Node};
use crate::source::{PartitionName, Source, Topology};
use crate::status::Status;
use ottla_metadata::controller::{MirrorAction, unknown_topic};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_metadata::with_fencing_token;
use ottla_proto::v1::{self, ErrorReason, MirrorState};
use ottla_proto::{ApiError, Offset, TopicId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How long the source must be unchanged.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The part of the deadline that is kept for the steps after the copy has caught up.
const RESERVE: Duration = Duration::from_secs(1);

fn not_ready(message: String) -> ApiError {
    ApiError::new(ErrorReason::MirrorNotReady, message)
}

fn action(node: &Node, only: Option<Vec<TopicId>>) -> MirrorAction {
    match node.metadata.image().feature_level >= FeatureLevel::DISASTER_RECOVERY {
        true => MirrorAction::PromoteAt(only, node.metadata.clock().now_ms()),
        false => MirrorAction::Promote(only),
    }
}

/// The requested topics that are not promoted yet; `None` for the whole mirror.
fn resolve(image: &Image, request: &v1::PromoteMirrorRequest) -> Result<Option<Vec<TopicId>>> {
    image.mirrors.link(&request.name)?;
    let mut ids = Vec::new();
    for name in &request.topics {
        let id = *image.topic_ids.get(name).ok_or_else(|| unknown_topic(name))?;
        if image.mirrors.topics.get(&id).is_none_or(|topic| topic.link != request.name) {
            let message = format!("mirror `{}` does not copy topic `{name}`", request.name);
            return Err(ApiError::invalid(message));
        }
        ids.extend(image.mirrors.following(id).map(|_| id));
    }
    Ok((!request.topics.is_empty()).then_some(ids))
}

/// Describes the topics that the request promotes.
fn describe(
    image: &Image,
    status: &Status,
    request: &v1::PromoteMirrorRequest,
) -> Result<v1::Mirror> {
    let mut mirror = status.describe(image, &request.name, image.mirrors.link(&request.name)?);
    mirror.topics.retain(|topic| {
        topic.state() != MirrorState::Promoted
            && (request.topics.is_empty() || request.topics.contains(&topic.name))
    });
    Ok(mirror)
}

/// Promotes without contacting the source.
pub(crate) async fn forced(
    node: &Node,
    cluster: &dyn Cluster,
    request: &v1::PromoteMirrorRequest,
    deadline: Instant,
) -> Result<v1::PromoteMirrorResponse> {
    let image = node.metadata.current_image(deadline).await?;
    let only = resolve(&image, request)?;
    let mirror = describe(&image, &Status::gather(cluster, &image, &request.name).await, request)?;
    node.change(&request.name, action(node, only), deadline).await?;
    let mut warnings = [mirror.problems, mirror.warnings].concat();
    for (&id, checkpoint) in &image.mirrors.checkpoints {
        let name = &image.topics[&id.topic].name;
        let is_promoted = || mirror.topics.iter().any(|it| it.name == *name);
        let Some(rewind) = checkpoint.rewind.filter(|_| is_promoted()) else { continue };
        warnings.push(format!(
            "a failback has truncated {name}-{} at offset {}",
            id.index, rewind.offset
        ));
    }
    if let Some(longest) = mirror
        .topics
        .iter()
        .map(|topic| topic.lag.and_then(|it| it.ms))
        .reduce(|one, other| one.zip(other).map(|(one, other)| one.max(other)))
    {
        let since = |what: &str, age_ms: Option<u64>| match age_ms {
            Some(ms) => format!("{what} in the last {} s may be missing", ms.div_ceil(1000)),
            None => format!("{what} may be missing; the time of the last copy is unknown"),
        };
        warnings.push(since("records that the source accepted", longest));
        warnings.push(since("offsets that groups committed", mirror.offsets_age_ms));
        warnings
            .push("stop the source's producers if it returns: both clusters accept writes".into());
    } else {
        warnings.push("no topic was left to promote; an earlier attempt may have succeeded".into());
    }
    Ok(v1::PromoteMirrorResponse { header: None, topics: mirror.topics, warnings })
}

/// The source's state, as far as it concerns the topics to promote.
struct Reading {
    groups: GroupReading,
    topology: Topology,
    ends: BTreeMap<PartitionName, Result<Offset>>,
    /// Mirrored topics that were excluded since, and are not verified.
    excluded: Vec<String>,
}

/// Promotes once the source is quiet and everything is copied. Runs on the active controller's node.
pub(crate) async fn planned(
    link: &Link,
    cluster: &dyn Cluster,
    request: &v1::PromoteMirrorRequest,
    deadline: Instant,
) -> Result<v1::PromoteMirrorResponse> {
    let (node, mut source) = (&*link.node, link.source());
    let image = node.metadata.current_image(deadline).await?;
    let (only, settings) = (resolve(&image, request)?, image.mirrors.link(&link.name)?);
    if settings.is_promoted || only.as_ref().is_some_and(Vec::is_empty) {
        return Ok(v1::PromoteMirrorResponse::default());
    }
    if settings.is_paused {
        return Err(not_ready(format!("mirror `{}` is paused: resume it first", link.name)));
    }
    let (first, quiet_at) =
        (read(link, cluster, &mut source, request).await?, Instant::now() + QUIET_PERIOD);
    let mut snapshot = Snapshot::new(link, first.groups.clone(), &first.ends, 0);
    let status = catch_up(link, cluster, (&snapshot, &first.topology), deadline).await?;
    let options = topics::differing_options(link, &mut source, &first.topology).await?;
    sleep_until(quiet_at).await;

    let mut promotions = link.state.promotions.lock().await;
    *promotions += 1;
    snapshot.prepare(link, only.is_none().then_some(&BTreeMap::new())).await?;
    let mut published = Published::new(node.metadata.quorum().term);
    // The mirror copies these anyway, so only the promotion itself can be late.
    with_fencing_token(None, published.publish(cluster, &snapshot, *promotions)).await;
    let mut problems = published.problems;
    if link.settings.options.acls {
        with_fencing_token(None, acls::sync(link, &mut source, &mut problems)).await;
    }
    if let Some(problem) = problems.into_iter().next() {
        return Err(not_ready(problem));
    }
    // Last, so that as little time as possible passes between this check and the promotion.
    let second = read(link, cluster, &mut source, request).await?;
    if let Some(((topic, index), _)) =
        second.ends.iter().find(|(name, end)| first.ends.get(name) != Some(end))
    {
        return Err(still_written(topic, *index));
    }
    if second.topology.topics != first.topology.topics {
        return Err(not_ready("a leader at the source changed during the check: retry".into()));
    }
    let later = Snapshot::new(link, second.groups, &second.ends, 0);
    let has_changed = |key: &&_| {
        let [before, after] =
            [&snapshot, &later].map(|it| it.groups.get(*key).map_or(&[][..], |it| &it.offsets));
        before != after
    };
    if let Some(key) = later.groups.keys().chain(snapshot.groups.keys()).find(has_changed) {
        let name = &key.name;
        return Err(not_ready(format!(
            "group {name:?} still consumes at the source: stop it first"
        )));
    }
    let v1::Mirror { topics, warnings, .. } = describe(&node.metadata.image(), &status, request)?;
    node.change(&link.name, action(node, only), deadline).await?;
    let active = snapshot.groups.keys().filter(|key| first.groups.source[key].has_members);
    let active = active.map(|key| format!("group {:?} still has members at the source", key.name));
    let excluded = first
        .excluded
        .iter()
        .map(|name| format!("topic `{name}` is excluded, and was not verified"));
    let warnings = std::collections::BTreeSet::from_iter(
        active.chain(excluded).chain(warnings).chain(later.warnings).chain(options),
    );
    Ok(v1::PromoteMirrorResponse { header: None, topics, warnings: warnings.into_iter().collect() })
}

fn still_written(topic: &str, index: u32) -> ApiError {
    not_ready(format!("{topic}-{index} still receives records at the source: stop its producers"))
}

async fn read(
    link: &Link,
    cluster: &dyn Cluster,
    source: &mut Source,
    request: &v1::PromoteMirrorRequest,
) -> Result<Reading> {
    let is_requested = |name: &String| match request.topics.is_empty() {
        true => link.selection.has_topic(name),
        false => request.topics.contains(name),
    };
    let (mut groups, mut problems) =
        (offsets::read(link, cluster, source, true).await?, Vec::new());
    // Nodes of older releases do not list their groups.
    if link.node.metadata.image().feature_level
        >= ottla_metadata::records::FeatureLevel::DISASTER_RECOVERY
    {
        groups.local = groups.local.complete()?;
    }
    let mut topology = topics::sync(link, source, &mut problems).await?;
    let concerns =
        |problem: &String| request.topics.iter().any(|it| problem.contains(&format!("`{it}`")));
    if let Some(problem) = problems.into_iter().find(|it| request.topics.is_empty() || concerns(it))
    {
        return Err(not_ready(problem));
    }
    topology.topics.retain(|name, _| is_requested(name));
    let image = link.node.metadata.image();
    let names =
        image.mirrors.followers_of(&link.name).map(|(id, _)| image.topics[&id].name.clone());
    let (names, mut excluded): (Vec<_>, Vec<_>) = names.partition(is_requested);
    excluded.retain(|_| request.topics.is_empty());
    if let Some(name) = names.iter().find(|name| !topology.topics.contains_key(*name)) {
        return Err(not_ready(format!(
            "the source's topic `{name}` was deleted: delete it here, or promote it with --force"
        )));
    }
    let ends = source.ends(&topology, false).await;
    for (name, stable) in source.ends(&topology, true).await {
        let (stable, end, (topic, index)) = (stable?, ends[&name].clone()?, name);
        if stable > end {
            return Err(still_written(&topic, index));
        }
        if stable < end {
            return Err(not_ready(format!(
                "{topic}-{index} has an open transaction at the source: stop its producer, and \
                 wait for the transaction to end"
            ))
            .with("open_transaction", true));
        }
    }
    Ok(Reading { groups, topology, ends, excluded })
}

/// Waits until each partition equals the source's, and was checked against its current leader.
async fn catch_up(
    link: &Link,
    cluster: &dyn Cluster,
    (snapshot, topology): (&Snapshot, &Topology),
    deadline: Instant,
) -> Result<Status> {
    loop {
        let image = link.node.metadata.image();
        let status = Status::gather(cluster, &image, &link.name).await;
        let mut behind = None;
        for (id, end) in &snapshot.ends {
            let Some(end) = *end else { continue };
            let name = &image.topics.get(&id.topic).ok_or_else(|| unknown_topic("?"))?.name;
            let (index, known) = (id.index, status.partitions.get(id));
            if let Some((_, cause)) = &image.mirrors.checkpoint(*id).stopped {
                return Err(not_ready(format!("{name}-{index} is stopped: {cause}")));
            }
            if known.is_some_and(|known| known.source_end_offset > Some(end)) {
                return Err(still_written(name, index));
            }
            let epoch = topology.leader(name, index).map(|leader| leader.epoch);
            if !known.is_some_and(|it| it.end_offset == end && it.source_epoch == epoch) {
                let (copied, error) = known.map_or((0, ""), |it| (it.end_offset, &it.error));
                let separator = if error.is_empty() { "" } else { ": " };
                behind.get_or_insert_with(|| {
                    format!("{name}-{index} is at offset {copied} of {end}{separator}{error}")
                });
            }
        }
        match behind {
            None => return Ok(status),
            Some(behind) if Instant::now() + RESERVE >= deadline => {
                let error = not_ready(format!("the copy has not caught up: {behind}"));
                return Err(error.with("catching_up", true));
            }
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    }
}
