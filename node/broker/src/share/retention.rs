//! Keeps retention from deleting unfinished jobs. Reports the first offsets that this node's groups
//! need to every node, because any node may get a replica at any time.

use crate::Broker;
use crate::operation::{Call, Operation};
use futures::TryFutureExt as _;
use futures::future::join_all;
use ottla_commitlog::Held;
use ottla_coordinator::share;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1 as wire;
use ottla_proto::{ApiError, Leader, LeaderEpoch, Offset, PartitionId, SHARES_TOPIC};
use ottla_replication::{HoldReport, Needs, Replicas};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// A starting node deletes no old records until it has received a report.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends reports until the node stops.
pub(crate) async fn run(broker: &Broker) {
    let Broker { metadata, replicas, .. } = broker;
    let mut ticks = interval(REPORT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        // First, so that a report never claims to be newer than its content.
        let positions = positions(&metadata.image(), replicas);
        let needed = broker.shares.router.coordinator.needed().await;
        if needed.is_empty() {
            continue;
        }
        let needs = needed.into_iter().filter_map(|(index, partitions)| {
            Some((index, HoldReport { position: Some(*positions.get(&index)?), partitions }))
        });
        let needs: Needs = needs.collect();
        let request = request(&needs);
        replicas.hold(needs);
        send(broker, request).await;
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

/// Holds dead letters on all nodes until their queue reports them.
pub(super) async fn lease(broker: &Broker, id: PartitionId, from: Offset) {
    broker.replicas.lease(id, from);
    let held = wire::HeldPartition { partition: share::partition(id), from, ..Default::default() };
    send(broker, wire::HoldRequest { lease: Some(held), ..Default::default() }).await;
}

/// Sends a report to all other nodes. One that misses it gets the next.
pub(super) async fn send(broker: &Broker, request: wire::HoldRequest) {
    let image = broker.metadata.image();
    let others =
        image.brokers.values().filter(|peer| !peer.fenced && peer.node_id != broker.node_id);
    let reports = others.map(|peer| {
        let (node_id, host, port, epoch) =
            (peer.node_id, peer.host.clone(), peer.port, LeaderEpoch(0));
        let sent = broker.peers.hold(
            &Leader { node_id, epoch, host, port },
            request.clone(),
            REPORT_TIMEOUT,
        );
        sent.inspect_err(
            move |error| tracing::debug!(node = %node_id, %error, "a report of queues failed"),
        )
    });
    join_all(reports).await;
}

fn request(needs: &Needs) -> wire::HoldRequest {
    let held = |(id, held): (&PartitionId, &Held)| wire::HeldPartition {
        partition: share::partition(*id),
        from: held.from,
        longest_ms: held.longest_ms,
        finished: held.finished.iter().flat_map(|range| [range.start, range.end]).collect(),
    };
    let convert = |(index, report): (&u32, &HoldReport)| wire::HeldByCoordinator {
        index: *index,
        partitions: report.partitions.iter().map(held).collect(),
        leader_epoch: report.position.map(|(epoch, _)| epoch.0),
        high_watermark: report.position.map_or(0, |(_, offset)| offset),
    };
    wire::HoldRequest { coordinators: needs.iter().map(convert).collect(), ..Default::default() }
}

impl Operation for wire::HoldRequest {
    type Response = wire::HoldResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        self.full.iter().for_each(|report| call.broker.shares.full.receive(report));
        if let Some(held) = self.lease.clone() {
            call.broker.replicas.lease(share::read_partition(held.partition)?, held.from);
        }
        call.broker.replicas.hold(decode(self)?);
        Ok(wire::HoldResponse {})
    }
}

fn decode(request: wire::HoldRequest) -> Result<Needs, ApiError> {
    let held = |one: wire::HeldPartition| {
        let id = share::read_partition(one.partition)?;
        let finished = one.finished.chunks_exact(2).map(|pair| pair[0]..pair[1]).collect();
        Ok::<_, ApiError>((id, Held { from: one.from, longest_ms: one.longest_ms, finished }))
    };
    let convert = |one: wire::HeldByCoordinator| {
        let position = one.leader_epoch.map(|epoch| (LeaderEpoch(epoch), one.high_watermark));
        let partitions = one.partitions.into_iter().map(held).collect::<Result<_, _>>()?;
        Ok((one.index, HoldReport { position, partitions }))
    };
    request.coordinators.into_iter().map(convert).collect()
}
