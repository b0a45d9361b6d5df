//! Describes the nodes and their disks.

use super::conditions::integrity;
use super::metadata::describe;
use super::redundancy;
use crate::operation::{Call, Operation};
use crate::{Broker, RequestContext};
use ottla_commitlog::data_dir::DirectoryState;
use ottla_metadata::image::Image;
use ottla_metadata::{QuorumStatus, listener_to_wire};
use ottla_proto::{ApiError, NodeId, restart, v1};
use ottla_replication::{DiskStatus, LocalLog, ReplicaCounts, Room};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Timeout for the quorum when a response is possible without it. Longer than an election, and
/// shorter than the timeout of a health check.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_millis(800);

impl Operation for v1::ListClientsRequest {
    type Response = v1::ListClientsResponse;

    async fn execute(self, Call { broker, .. }: Call<'_>) -> Result<Self::Response, ApiError> {
        Ok(v1::ListClientsResponse { header: broker.header(), clients: broker.clients.list() })
    }
}

impl Operation for v1::GetClusterInfoRequest {
    type Response = v1::GetClusterInfoResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let image = broker.image(self.local, deadline).await?;
        let quorum = broker.metadata.quorum();
        Ok(v1::GetClusterInfoResponse {
            integrity: Some(integrity(broker)),
            conditions: broker.conditions(),
            header: broker.header(),
            controller_id: quorum.leader.map(|id| id.0),
            controller_term: quorum.term,
            nodes: nodes(broker, context, &image, &members(&quorum)),
            voters: quorum.voters.iter().map(|id| id.0).collect(),
            learners: quorum.learners.iter().map(|id| id.0).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            data_directories: broker.replicas.disks().iter().map(directory).collect(),
            feature_level: image.feature_level.0.into(),
            cluster_identity: image.identity.map(|it| it.to_string()).unwrap_or_default(),
            open_ports: broker.settings.open_ports.clone(),
            warnings: (broker.settings.warnings)(&image)
                .into_iter()
                .chain(broker.tier.iter().flat_map(|tier| tier.problems()))
                // From one node only, because health lists the warnings of all.
                .chain(quorum.active_here.then(|| redundancy::warning(&image)).flatten())
                .collect(),
            produced_bytes: broker.metrics.produced_bytes.load(Relaxed),
            fetched_bytes: broker.metrics.fetched_bytes.load(Relaxed),
            stuck_coordinators: broker.stuck_coordinators(),
            local_replicas: Some(local_replicas(broker.replicas.counts())),
        })
    }
}

impl Operation for v1::CheckRestartRequest {
    type Response = v1::CheckRestartResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let quorum = broker.metadata.administer(v1::DescribeQuorumRequest {}, deadline).await?;
        // Read last: a node that has just started must not be judged by the ISRs from before.
        let image = broker.metadata.current_image(deadline).await?;
        let nodes = nodes(broker, context, &image, &members(&broker.metadata.quorum()));
        let by_name = image.topic_ids.values().filter_map(|id| image.topics.get(id));
        let topics = by_name
            .map(|topic| (describe(&image, topic), topic.config.min_insync_replicas as usize));
        let check = restart::check(self.node_id, &nodes, &quorum, topics)?;
        Ok(v1::CheckRestartResponse { header: broker.header(), ..check })
    }
}

/// Returns the data directories of this node, and its logs.
pub struct DescribeLogDirs;

impl Operation for DescribeLogDirs {
    type Response = (Vec<v1::DataDirectory>, Vec<LocalLog>);

    async fn execute(self, Call { broker, .. }: Call<'_>) -> Result<Self::Response, ApiError> {
        Ok((broker.replicas.disks().iter().map(directory).collect(), broker.replicas.logs()))
    }
}

fn nodes(
    broker: &Broker,
    context: &RequestContext,
    image: &Image,
    members: &[NodeId],
) -> Vec<v1::ClusterNode> {
    let mut leaders: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut replicas: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut leaving: BTreeMap<NodeId, u32> = BTreeMap::new();
    for partition in image.partitions.values() {
        for replica in partition.removing() {
            *leaving.entry(replica).or_default() += 1;
        }
        if let Some(leader) = partition.leader {
            *leaders.entry(leader).or_default() += 1;
        }
        for replica in &partition.replicas {
            *replicas.entry(*replica).or_default() += 1;
        }
    }
    let known: BTreeSet<NodeId> = members.iter().chain(image.brokers.keys()).copied().collect();
    known
        .into_iter()
        .map(|id| {
            let node = image.brokers.get(&id);
            let configured = || {
                let voter = broker.settings.voters.get(&id).cloned();
                let (host, port) = voter.filter(|_| context.uses_default_listener())?;
                Some(v1::Endpoint { host, port: port.into() })
            };
            let listeners = node.into_iter().flat_map(|node| node.all_listeners());
            v1::ClusterNode {
                node_id: id.0,
                endpoint: node.map_or_else(configured, |node| context.endpoint(node)),
                listeners: listeners.map(|(name, at)| listener_to_wire(name, &at)).collect(),
                rack: node.and_then(|node| node.rack.clone()),
                registered: node.is_some(),
                fenced: node.is_none_or(|node| node.fenced),
                broker_epoch: node.map_or(0, |node| node.epoch.0),
                leaders: leaders.get(&id).copied().unwrap_or(0),
                replicas: replicas.get(&id).copied().unwrap_or(0),
                draining: image.draining.contains(&id),
                leaving_replicas: leaving.get(&id).copied().unwrap_or(0),
                min_feature_level: node.map_or(0, |node| node.levels.min.0.into()),
                max_feature_level: node.map_or(0, |node| node.levels.max.0.into()),
            }
        })
        .collect()
}

/// Voters and learners of the quorum, as this node knows them.
pub(super) fn members(quorum: &QuorumStatus) -> Vec<NodeId> {
    quorum.voters.iter().chain(&quorum.learners).copied().collect()
}

fn directory(disk: &DiskStatus) -> v1::DataDirectory {
    use v1::DataDirectoryState as S;
    let status = &disk.directory;
    let (state, reason) = match &status.state {
        DirectoryState::Online => (S::Online, String::new()),
        DirectoryState::Suspect { reason } => (S::Suspect, reason.clone()),
        DirectoryState::Offline { reason } => (S::Offline, reason.clone()),
    };
    v1::DataDirectory {
        path: status.path.display().to_string(),
        partitions: u32::try_from(status.partitions).unwrap_or(u32::MAX),
        state: state.into(),
        reason,
        free_bytes: disk.space.map(|space| space.free),
        total_bytes: disk.space.map(|space| space.total),
        room: match (disk.space, disk.room) {
            (None, _) => v1::DiskRoom::Unspecified,
            (Some(_), Room::Enough) => v1::DiskRoom::Enough,
            (Some(_), Room::Low) => v1::DiskRoom::Low,
            (Some(_), Room::NoWrites) => v1::DiskRoom::NoWrites,
            (Some(_), Room::NoCopies) => v1::DiskRoom::NoCopies,
        }
        .into(),
        alert_free_bytes: disk.levels.alert,
        refuse_free_bytes: disk.levels.writes,
        refuse_copies_free_bytes: disk.levels.copies,
        log_bytes: disk.space.map(|_| disk.log_bytes),
    }
}

fn local_replicas(counts: ReplicaCounts) -> v1::LocalReplicas {
    let ReplicaCounts { opening, leading, accepting, following, leaderless, offline } = counts;
    v1::LocalReplicas { opening, leading, accepting, following, leaderless, offline }
}
