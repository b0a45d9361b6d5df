//! Describes the nodes, their disks and the health of the cluster.

use super::metadata::describe;
use super::{addresses, redundancy};
use crate::operation::{Call, Operation};
use crate::{Broker, RequestContext};
use futures::future::join_all;
use ottla_commitlog::data_dir::DirectoryState;
use ottla_metadata::controller::MAX_MEMBER_LAG;
use ottla_metadata::image::{Image, Partition};
use ottla_metadata::{QuorumStatus, listener_to_wire};
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, PartitionId, restart, v1};
use ottla_replication::{DiskStatus, Integrity, LocalLog, ReplicaCounts, Room};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for the quorum when a response is possible without it. Longer than an election, and
/// shorter than the timeout of a health check.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_millis(800);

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
            header: broker.header(),
            controller_id: quorum.leader.map(|id| id.0),
            controller_term: quorum.term,
            nodes: nodes(broker, context, &image, &members(&quorum)),
            voters: quorum.voters.iter().map(|id| id.0).collect(),
            learners: quorum.learners.iter().map(|id| id.0).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            data_directories: broker.replicas.disks().iter().map(directory).collect(),
            feature_level: image.feature_level.0.into(),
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

impl Operation for v1::GetClusterHealthRequest {
    type Response = v1::GetClusterHealthResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let image = broker.metadata.current_image(deadline).await?;
        let quorum = broker.metadata.quorum();
        let controller_id = quorum.leader.map(|id| id.0);
        let fenced: Vec<u64> = image
            .brokers
            .values()
            .filter(|broker| broker.fenced)
            .map(|broker| broker.node_id.0)
            .collect();
        let unregistered: Vec<u64> = members(&quorum)
            .into_iter()
            .filter(|id| !image.brokers.contains_key(id))
            .map(|id| id.0)
            .collect();
        let leaderless = select(&image, |_, partition| partition.leader.is_none());
        let under_replicated =
            select(&image, |_, partition| partition.isr.len() < partition.replication_factor());
        let under_min_isr = select(&image, |id, partition| {
            image.topics.get(&id.topic).is_some_and(|topic| {
                partition.isr.len() < topic.config.effective_min_isr(partition.replication_factor())
            })
        });
        let deadline = Instant::now() + QUORUM_TIMEOUT;
        let described = broker.metadata.administer(v1::DescribeQuorumRequest {}, deadline);
        let (described, (stuck_coordinators, integrity)) =
            tokio::join!(described, local_problems(broker, &image));
        // False if there is no active controller, or it does not respond.
        let has_controller = controller_id.is_some() && described.is_ok();
        let described = described.unwrap_or_default();
        let starting = starting(&image, described.brokers_heard.as_ref());
        let members_where = |matches: fn(&v1::QuorumMember) -> bool| -> Vec<u64> {
            described.members.iter().filter(|one| matches(one)).map(|one| one.node_id).collect()
        };
        let silent = members_where(|one| one.voter && !one.up);
        let behind = members_where(|one| !one.voter && (!one.up || one.lag > MAX_MEMBER_LAG));
        let listeners = image.brokers.iter().map(|(id, node)| (*id, node.all_listeners()));
        let address_problems = addresses::problems(listeners);
        let healthy = has_controller
            && address_problems.is_empty()
            && stuck_coordinators.is_empty()
            && integrity.iter().all(|node| node.problems.is_empty())
            && silent.is_empty()
            && behind.is_empty()
            && starting.is_empty()
            && fenced.is_empty()
            && unregistered.is_empty()
            && leaderless.is_empty()
            && under_replicated.is_empty();
        Ok(v1::GetClusterHealthResponse {
            integrity,
            header: broker.header(),
            healthy,
            controller_id: controller_id.filter(|_| has_controller),
            fenced_nodes: fenced,
            unregistered_nodes: unregistered,
            leaderless_partitions: leaderless,
            under_replicated_partitions: under_replicated,
            under_min_isr_partitions: under_min_isr,
            silent_voters: silent,
            learners_behind: behind,
            starting_nodes: starting,
            address_problems,
            stuck_coordinators,
        })
    }
}

fn integrity(broker: &Broker) -> v1::NodeIntegrity {
    let Integrity {
        scrubbed_bytes, scrub_total_bytes, scrub_passes, repairs, mut problems, ..
    } = broker.replicas.integrity();
    let quorum = broker.metadata.quorum();
    let abstention = quorum.abstention.filter(|_| quorum.voters.contains(&broker.node_id));
    problems.extend(abstention.map(|reason| format!("it does not vote: {reason}")));
    v1::NodeIntegrity {
        node_id: broker.node_id.0,
        problems,
        scrubbed_bytes,
        scrub_total_bytes,
        scrub_passes,
        repairs,
    }
}

/// Collects the stuck coordinators and the integrity of all nodes that respond in time.
async fn local_problems(broker: &Broker, image: &Image) -> (Vec<String>, Vec<v1::NodeIntegrity>) {
    let nodes = image.brokers.values().filter(|node| !node.fenced).map(|node| async move {
        let (node_id, host, port, epoch) =
            (node.node_id, node.host.clone(), node.port, LeaderEpoch(0));
        let (stuck, integrity) = if node_id == broker.node_id {
            (broker.stuck_coordinators(), Some(integrity(broker)))
        } else {
            let (peer, request) =
                (Leader { node_id, epoch, host, port }, v1::GetClusterInfoRequest { local: true });
            let info = timeout(
                QUORUM_TIMEOUT,
                broker.peers.get_cluster_info(&peer, request, QUORUM_TIMEOUT),
            )
            .await;
            info.ok()
                .and_then(Result::ok)
                .map(|info| (info.stuck_coordinators, info.integrity))
                .unwrap_or_default()
        };
        (stuck.into_iter().map(move |problem| format!("node {node_id}: {problem}")), integrity)
    });
    let (stuck, integrity): (Vec<_>, Vec<_>) = join_all(nodes).await.into_iter().unzip();
    (stuck.into_iter().flatten().collect(), integrity.into_iter().flatten().collect())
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
fn members(quorum: &QuorumStatus) -> Vec<NodeId> {
    quorum.voters.iter().chain(&quorum.learners).copied().collect()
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
