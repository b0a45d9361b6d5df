//! Keeps retention from deleting unfinished jobs. Reports the first offsets that this node's groups
//! need to every node, because any node may get a replica at any time.

use crate::Broker;
use crate::operation::{Call, Operation};
use futures::future::join_all;
use ottla_commitlog::Held;
use ottla_coordinator::share;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1 as wire;
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, Offset, PartitionId, SHARES_TOPIC, v1};
use ottla_replication::{HoldReport, Needs, Replicas};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// A starting node deletes no old records until it has received a report.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

type Holds = BTreeMap<PartitionId, Held>;

/// Sends reports until the node stops.
pub(crate) async fn run(broker: &Broker) {
    let Broker { metadata, replicas, node_id, .. } = broker;
    let mut ticks = interval(REPORT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        // First, so that a report never claims to be newer than its content.
        let positions = positions(&metadata.image(), replicas);
        let coordinated = broker.shares.router.coordinator.by_partition().await;
        if coordinated.is_empty() {
            continue;
        }
        let image = metadata.image();
        let needs = coordinated.iter().filter_map(|(index, groups)| {
            let position = Some(*positions.get(index)?);
            Some((*index, HoldReport { position, partitions: needed(&image, groups) }))
        });
        let needs: Needs = needs.collect();
        let request = request(&needs);
        replicas.hold(needs);
        let others = image.brokers.keys().filter(|node| *node != node_id);
        let (image, request) = (&image, &request);
        let reports = others.map(|node| async move {
            if let Err(error) = send(broker, image, *node, request.clone()).await {
                tracing::debug!(%node, %error, "what is needed is told again later");
            }
        });
        join_all(reports).await;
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

/// Returns the first unfinished offset of each partition, across all groups.
fn needed(image: &Image, groups: &[v1::DescribeShareGroupResponse]) -> Holds {
    let mut needed = Holds::new();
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

async fn send(
    broker: &Broker,
    image: &Image,
    node: NodeId,
    request: wire::HoldRequest,
) -> Result<(), ApiError> {
    let Some(peer) = image.brokers.get(&node).filter(|peer| !peer.fenced) else {
        return Ok(());
    };
    let (host, port, epoch) = (peer.host.clone(), peer.port, LeaderEpoch(0));
    broker
        .peers
        .hold(&Leader { node_id: node, epoch, host, port }, request, REPORT_TIMEOUT)
        .await
        .map(drop)
}

fn request(needs: &Needs) -> wire::HoldRequest {
    let held = |(id, held): (&PartitionId, &Held)| wire::HeldPartition {
        partition: share::partition(*id),
        from: held.from,
        longest_ms: held.longest_ms,
    };
    let convert = |(index, report): (&u32, &HoldReport)| wire::HeldByCoordinator {
        index: *index,
        partitions: report.partitions.iter().map(held).collect(),
        leader_epoch: report.position.map(|(epoch, _)| epoch.0),
        high_watermark: report.position.map_or(0, |(_, offset)| offset),
    };
    wire::HoldRequest { coordinators: needs.iter().map(convert).collect() }
}

impl Operation for wire::HoldRequest {
    type Response = wire::HoldResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.replicas.hold(decode(self)?);
        Ok(wire::HoldResponse {})
    }
}

fn decode(request: wire::HoldRequest) -> Result<Needs, ApiError> {
    let held = |one: wire::HeldPartition| {
        let id = share::read_partition(one.partition)?;
        Ok::<_, ApiError>((id, Held { from: one.from, longest_ms: one.longest_ms }))
    };
    let convert = |one: wire::HeldByCoordinator| {
        let position = one.leader_epoch.map(|epoch| (LeaderEpoch(epoch), one.high_watermark));
        let partitions = one.partitions.into_iter().map(held).collect::<Result<Holds, _>>()?;
        Ok((one.index, HoldReport { position, partitions }))
    };
    request.coordinators.into_iter().map(convert).collect()
}
