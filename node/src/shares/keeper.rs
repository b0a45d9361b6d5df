//! Keeps retention from taking jobs that are not done: tells every node from which offset on the
//! groups of this node need records. One without a replica may get one at any time.

use super::Shares;
use futures::future::join_all;
use ottla_commitlog::Held;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1 as wire;
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, Offset, PartitionId, SHARES_TOPIC, v1};
use ottla_replication::{HoldReport, Needs, Replicas};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// How often. A node that starts deletes no old records before it has heard it.
const INTERVAL: Duration = Duration::from_secs(10);

/// How long another node may take to hear it.
const WITHIN: Duration = Duration::from_secs(5);

type All = BTreeMap<PartitionId, Held>;

/// Until the node stops.
pub(crate) async fn run(shares: Shares, replicas: Replicas, node_id: NodeId) {
    let mut turns = interval(INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        turns.tick().await;
        // First, so that a report never claims to be newer than its content.
        let positions = positions(&shares.metadata.image(), &replicas);
        let coordinated = shares.coordinator.by_partition().await;
        if coordinated.is_empty() {
            continue;
        }
        let image = shares.metadata.image();
        let needs = coordinated.iter().filter_map(|(index, groups)| {
            let position = Some(*positions.get(index)?);
            Some((*index, HoldReport { position, partitions: needed(&image, groups) }))
        });
        let needs: Needs = needs.collect();
        let request = request(&needs);
        replicas.hold(needs);
        let others = image.brokers.keys().filter(|node| **node != node_id);
        let (shares, image, request) = (&shares, &image, &request);
        let tellings = others.map(|node| async move {
            if let Err(error) = tell(shares, image, *node, request.clone()).await {
                tracing::debug!(%node, %error, "what is needed is told again later");
            }
        });
        join_all(tellings).await;
    }
}

/// Leader epoch and high watermark of each coordinator partition that this node leads.
fn positions(image: &Image, replicas: &Replicas) -> BTreeMap<u32, (LeaderEpoch, Offset)> {
    let position = |(id, _): (PartitionId, _)| {
        let status = *replicas.status(id)?.leading()?;
        Some((id.index, (status.leader_epoch, status.high_watermark)))
    };
    let topic = image.topic_by_name(SHARES_TOPIC).into_iter();
    topic.flat_map(|topic| image.partitions_of(topic.id)).filter_map(position).collect()
}

/// What the groups have not done yet.
fn needed(image: &Image, groups: &[v1::DescribeShareGroupResponse]) -> All {
    let mut needed = All::new();
    for group in groups {
        let longest_ms = group.options.as_ref().and_then(|options| options.keep_ms).unwrap_or(0);
        for queue in &group.partitions {
            let Some(topic) = image.topic_by_name(&queue.topic) else { continue };
            let id = PartitionId { topic: topic.id, index: queue.partition };
            let held = Held { from: queue.start, longest_ms };
            needed.entry(id).and_modify(|other| *other = other.and(held)).or_insert(held);
        }
    }
    needed
}

async fn tell(
    shares: &Shares,
    image: &Image,
    node: NodeId,
    request: wire::HoldRequest,
) -> Result<(), ApiError> {
    let Some(broker) = image.brokers.get(&node).filter(|broker| !broker.fenced) else {
        return Ok(());
    };
    let (host, port, epoch) = (broker.host.clone(), broker.port, LeaderEpoch(0));
    let there = Leader { node_id: node, epoch, host, port };
    let mut request = tonic::Request::new(request);
    request.set_timeout(WITHIN);
    let told = shares.leaders.shares(&there)?.hold(request).await;
    told.map(drop).map_err(|status| ApiError::from_status(&status))
}

fn request(needs: &Needs) -> wire::HoldRequest {
    let held = |(id, held): (&PartitionId, &Held)| wire::HeldPartition {
        partition: ottla_coordinator::partition(*id),
        from: held.from,
        longest_ms: held.longest_ms,
    };
    let of_one = |(index, report): (&u32, &HoldReport)| wire::HeldByCoordinator {
        index: *index,
        partitions: report.partitions.iter().map(held).collect(),
        leader_epoch: report.position.map(|(epoch, _)| epoch.0),
        high_watermark: report.position.map_or(0, |(_, offset)| offset),
    };
    wire::HoldRequest { coordinators: needs.iter().map(of_one).collect() }
}

/// What another node says.
pub(crate) fn read(request: wire::HoldRequest) -> Result<Needs, ApiError> {
    let held = |one: wire::HeldPartition| {
        let id = ottla_coordinator::read_partition(one.partition)?;
        Ok::<_, ApiError>((id, Held { from: one.from, longest_ms: one.longest_ms }))
    };
    let of_one = |one: wire::HeldByCoordinator| {
        let position = one.leader_epoch.map(|epoch| (LeaderEpoch(epoch), one.high_watermark));
        let partitions = one.partitions.into_iter().map(held).collect::<Result<All, _>>()?;
        Ok((one.index, HoldReport { position, partitions }))
    };
    request.coordinators.into_iter().map(of_one).collect()
}
