//! The roles of nodes at the moment, as one node knows them.

use super::load::STRICT;
use super::plan::Who;
use crate::kafka_workload::{PROCESSORS, Phase, Progress};
use crate::members::GROUP;
use crate::process::{Cluster, Node};
use crate::sim::PARTITIONS;
use anyhow::Context as _;
use futures::future;
use ottla_proto::v1;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::metadata_service_client::MetadataServiceClient;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Timeout of a request. A node that is cut off does not answer.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Longest wait for a Kafka processor to reach the end of a transaction.
const TRANSACTION_WITHIN: Duration = Duration::from_secs(3);

/// A partition's leader, if it has one, and its replicas.
pub(super) type Hosts = (Option<u64>, Vec<u64>);

#[derive(Clone, Debug, Default)]
pub(super) struct Roles {
    pub(super) controller: Option<u64>,
    pub(super) coordinator: Option<u64>,
    /// By partition of the topic with the strictest promise.
    pub(super) partitions: BTreeMap<u32, Hosts>,
}

impl Roles {
    /// The roles as the first node that answers knows them.
    pub(super) async fn now(cluster: &Cluster) -> anyhow::Result<Self> {
        let asked = running(cluster).map(|node| Box::pin(ask(node))).collect::<Vec<_>>();
        anyhow::ensure!(!asked.is_empty(), "no node runs");
        let answer = timeout(ANSWERS_WITHIN, future::select_ok(asked)).await;
        let ((metadata, coordinator), _) = answer.context("no node answers")??;
        let topic = metadata.topics.into_iter().next().context("no topic")?;
        let hosts = |partition: v1::PartitionMetadata| {
            (partition.partition, (partition.leader_id, partition.replicas))
        };
        let partitions = topic.partitions.into_iter().map(hosts).collect();
        Ok(Self { controller: metadata.controller_id, coordinator, partitions })
    }

    /// The node with this role.
    pub(super) async fn node(
        &self,
        who: Who,
        cluster: &Cluster,
        progress: &mut watch::Receiver<[Progress; PROCESSORS]>,
    ) -> anyhow::Result<u64> {
        let hosts = |partition| self.partitions.get(&partition).context("no such partition");
        match who {
            Who::Leader(partition) => hosts(partition % PARTITIONS)?.0.context("no leader"),
            Who::Follower(partition) => {
                let (leader, replicas) = hosts(partition % PARTITIONS)?;
                let follower = replicas.iter().find(|id| Some(**id) != *leader);
                follower.copied().context("no follower")
            }
            Who::Controller => self.controller.context("no controller"),
            Who::Coordinator => self.coordinator.context("no coordinator"),
            Who::TransactionCoordinator(processor) => {
                let progress = before_end_txn(progress, processor).await;
                progress.transaction_coordinator.context("no coordinator")
            }
            Who::ClassicCoordinator(processor) => before_end_txn(progress, processor)
                .await
                .group_coordinator
                .context("no coordinator"),
            Who::Any(number) => {
                let members: Vec<u64> = cluster.members().map(Node::id).collect();
                let chosen = members.get(number as usize % members.len().max(1));
                chosen.copied().context("no node")
            }
        }
    }
}

/// Waits until a processor is about to end a transaction.
async fn before_end_txn(
    progress: &mut watch::Receiver<[Progress; PROCESSORS]>,
    processor: usize,
) -> Progress {
    let count = |all: &[Progress; PROCESSORS]| all[processor].count(Phase::OffsetsSent);
    let before = count(&progress.borrow());
    // If other faults block the processor, its last known coordinator is the target.
    drop(timeout(TRANSACTION_WITHIN, progress.wait_for(|all| count(all) > before)).await);
    progress.borrow()[processor]
}

fn running(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster.members().filter(|node| node.is_running())
}

/// The metadata, and the coordinator of the group if there is one.
async fn ask(node: &Node) -> anyhow::Result<(v1::ClusterMetadata, Option<u64>)> {
    let channel = node.channel()?;
    let request = v1::GetMetadataRequest { topics: vec![STRICT.to_owned()] };
    let answer = MetadataServiceClient::new(channel.clone()).get_metadata(request).await?;
    let metadata = answer.into_inner().metadata.context("an empty answer")?;
    let find = v1::FindCoordinatorRequest { group: GROUP.to_owned() };
    let found = GroupServiceClient::new(channel).find_coordinator(find).await;
    Ok((metadata, found.ok().map(|found| found.into_inner().node_id)))
}

/// Whether every node runs and reports that the cluster is healthy: all replicas in sync.
pub(super) async fn healthy(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.members() {
        anyhow::ensure!(node.is_running(), "node {} does not run", node.id());
        let mut client = ClusterServiceClient::new(node.channel()?);
        let asked = client.get_cluster_health(v1::GetClusterHealthRequest {});
        let health = timeout(ANSWERS_WITHIN, asked).await.context("no answer in time")??;
        let health = health.into_inner();
        anyhow::ensure!(health.healthy, "node {}: {health:?}", node.id());
    }
    Ok(())
}
