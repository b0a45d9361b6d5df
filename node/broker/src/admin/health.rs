//! The health of the cluster: what the metadata shows, and what each node reports.

use super::addresses;
use super::cluster::{QUORUM_TIMEOUT, members};
use crate::NodeInfo;
use crate::operation::{Call, Operation};
use futures::future::join_all;
use ottla_metadata::controller::MAX_MEMBER_LAG;
use ottla_metadata::image::{Image, Partition};
use ottla_proto::health::{DISK_FULL, NODE_DOWN, name_nodes};
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, PartitionId, v1};
use tokio::time::{Instant, timeout_at};

impl Operation for v1::GetClusterHealthRequest {
    type Response = v1::GetClusterHealthResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (broker, metadata) = (call.broker, &call.broker.metadata);
        let started = Instant::now();
        let image = metadata.current_image(call.deadline).await?;
        let is_short_of_time = call.deadline - Instant::now() < started.elapsed();
        let deadline = call.deadline.min(Instant::now() + QUORUM_TIMEOUT + metadata.slack());
        let mut reports = Vec::new();
        for node in image.brokers.values() {
            reports.push(report_of(Call { deadline, ..call }, node));
        }
        // A majority has just confirmed a controller, so a slow response does not mean that there is none.
        let described = metadata.administer(v1::DescribeQuorumRequest {}, call.deadline);
        let (described, reports) = tokio::join!(described, join_all(reports));
        if is_short_of_time && Instant::now() >= call.deadline {
            // The caller retries. Otherwise, nodes that had no time to respond would count as down.
            let message = "the controller confirmed the metadata too late to ask the nodes";
            return Err(ApiError::new(v1::ErrorReason::ControllerNotAvailable, message));
        }
        let quorum = described.map_err(|error| {
            ApiError::new(v1::ErrorReason::ControllerNotAvailable, error.message)
        })?;
        let mut health = v1::GetClusterHealthResponse {
            header: broker.header(),
            controller_id: Some(quorum.leader_id),
            ..of_metadata(&image, &members(&metadata.quorum()), &quorum)
        };
        health.conditions = cluster_conditions(&health, &reports);
        let mut silent = Vec::new();
        for (node, report) in image.brokers.values().zip(reports) {
            let Some(report) = report else {
                silent.extend((!node.fenced).then_some(node.node_id.0));
                continue;
            };
            let stuck = report.stuck_coordinators.iter();
            health
                .stuck_coordinators
                .extend(stuck.map(|it| format!("node {}: {it}", node.node_id)));
            health.integrity.extend(report.integrity);
            health.conditions.extend(report.conditions);
        }
        let silent = name_nodes("nodes that do not report their health", &silent);
        health.conditions.extend(silent.map(|message| NODE_DOWN.with(message)));
        // Older releases report the last two without conditions.
        health.healthy = health.conditions.iter().all(|condition| !condition.is_error)
            && health.stuck_coordinators.is_empty()
            && health.address_problems.is_empty();
        Ok(health)
    }
}

/// A voter with a full disk cannot append to the metadata log. It is not down, so `NODE_DOWN` would
/// give the wrong remedy.
fn cluster_conditions(
    health: &v1::GetClusterHealthResponse,
    reports: &[Option<v1::GetClusterInfoResponse>],
) -> Vec<v1::HealthCondition> {
    let is_full = |node: u64| {
        let mut conditions = reports.iter().flatten().flat_map(|report| &report.conditions);
        conditions.any(|it| it.name == DISK_FULL.name && it.node_id == Some(node))
    };
    let mut health = health.clone();
    health.silent_voters.retain(|node| !is_full(*node));
    health.cluster_conditions()
}

async fn report_of(call: Call<'_>, node: &NodeInfo) -> Option<v1::GetClusterInfoResponse> {
    let request = v1::GetClusterInfoRequest { local: true };
    if node.node_id == call.broker.node_id {
        return request.execute(call).await.ok();
    }
    let (node_id, host, port) = (node.node_id, node.host.clone(), node.port);
    let peer = Leader { node_id, epoch: LeaderEpoch(0), host, port };
    let response =
        call.broker.peers.get_cluster_info(&peer, request, call.deadline - Instant::now());
    timeout_at(call.deadline, response).await.ok()?.ok()
}

fn of_metadata(
    image: &Image,
    members: &[NodeId],
    quorum: &v1::DescribeQuorumResponse,
) -> v1::GetClusterHealthResponse {
    let members_where = |matches: fn(&v1::QuorumMember) -> bool| {
        quorum.members.iter().filter(|one| matches(one)).map(|one| one.node_id).collect()
    };
    let unregistered = members.iter().filter(|id| !image.brokers.contains_key(*id));
    let listeners = image.brokers.iter().map(|(id, node)| (*id, node.all_listeners()));
    v1::GetClusterHealthResponse {
        fenced_nodes: image
            .brokers
            .values()
            .filter(|it| it.fenced)
            .map(|it| it.node_id.0)
            .collect(),
        unregistered_nodes: unregistered.map(|id| id.0).collect(),
        starting_nodes: starting(image, quorum.brokers_heard.as_ref()),
        silent_voters: members_where(|one| one.voter && !one.up),
        learners_behind: members_where(|one| !one.voter && (!one.up || one.lag > MAX_MEMBER_LAG)),
        leaderless_partitions: select(image, |_, it| it.leader.is_none()),
        under_replicated_partitions: select(image, |_, it| it.isr.len() < it.replication_factor()),
        under_min_isr_partitions: select(image, |id, it| {
            image.effective_min_isr(id).is_some_and(|min| it.isr.len() < min)
        }),
        address_problems: addresses::problems(listeners),
        ..Default::default()
    }
}

/// Returns the unfenced brokers that have not registered again. The metadata alone cannot show
/// this: it only changes when a controller commits a record.
fn starting(image: &Image, registered: Option<&v1::BrokersHeard>) -> Vec<u64> {
    let Some(registered) = registered else { return vec![] };
    let is_serving = |id: NodeId| {
        registered.brokers.iter().any(|broker| broker.node_id == id.0 && !broker.starting)
    };
    let unfenced = image.brokers.values().filter(|broker| !broker.fenced);
    unfenced.map(|broker| broker.node_id).filter(|id| !is_serving(*id)).map(|id| id.0).collect()
}

fn select(
    image: &Image,
    matches: impl Fn(PartitionId, &Partition) -> bool,
) -> Vec<v1::PartitionRef> {
    image
        .partitions
        .iter()
        .filter(|(id, partition)| matches(**id, partition))
        .filter_map(|(id, _)| {
            let topic = image.topics.get(&id.topic)?;
            Some(v1::PartitionRef { topic: topic.name.clone(), partition: id.index })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_with_a_full_disk_is_not_down() {
        let health = v1::GetClusterHealthResponse {
            controller_id: Some(1),
            silent_voters: vec![2, 3],
            ..Default::default()
        };
        let full = v1::HealthCondition { node_id: Some(2), ..DISK_FULL.with("no free space") };
        let report = v1::GetClusterInfoResponse { conditions: vec![full], ..Default::default() };
        assert_eq!(
            cluster_conditions(&health, &[Some(report), None]),
            [NODE_DOWN.with("voters that are unresponsive: node 3")]
        );
    }
}
