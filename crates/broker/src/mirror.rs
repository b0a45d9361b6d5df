//! Operations on mirrors, and their access to coordinators and other nodes.

use crate::group::{CommittedBy, Committer, check_group};
use crate::operation::{Call, Operation};
use crate::{Broker, internal_topics};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::group::consumer::Commit;
use ottla_coordinator::share::{SetStart, ShareCoordinator};
use ottla_coordinator::{Coordinator as _, Request as _};
use ottla_metadata::image::Image;
use ottla_mirror::Cluster;
use ottla_proto::internal::v1::{self as internal, mirror_request::Call as MirrorCall};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, GROUPS_TOPIC, Leader, LeaderEpoch, NodeId, PartitionId};
use ottla_proto::{SHARES_TOPIC, TopicId};
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, timeout_at};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, ApiError>;

impl Operation for v1::CreateMirrorRequest {
    type Response = v1::CreateMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        let check = broker.mirrors.create(&**broker, self, deadline).boxed().await?;
        Ok(v1::CreateMirrorResponse { header: broker.header(), check: Some(check) })
    }
}

impl Operation for v1::AlterMirrorRequest {
    type Response = v1::AlterMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        broker.mirrors.alter(self, deadline).boxed().await?;
        Ok(v1::AlterMirrorResponse { header: broker.header() })
    }
}

impl Operation for v1::DescribeMirrorsRequest {
    type Response = v1::DescribeMirrorsResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        let mirrors = broker.mirrors.describe(&**broker, &self, deadline).boxed().await?;
        Ok(v1::DescribeMirrorsResponse { header: broker.header(), mirrors })
    }
}

impl Operation for v1::PromoteMirrorRequest {
    type Response = v1::PromoteMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        let response = broker.mirrors.promote(&**broker, self, deadline).boxed().await?;
        // So that the caller can write through this node immediately.
        broker.metadata.current_image(deadline).await?;
        Ok(v1::PromoteMirrorResponse { header: broker.header(), ..response })
    }
}

impl Operation for v1::DeleteMirrorRequest {
    type Response = v1::DeleteMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        broker.mirrors.delete(&self.name, deadline).boxed().await?;
        Ok(v1::DeleteMirrorResponse { header: broker.header() })
    }
}

impl Operation for internal::MirrorRequest {
    type Response = internal::MirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        let call = self.call.ok_or_else(|| ApiError::invalid("unknown mirror call"))?;
        broker.call_node(broker.node_id, call, deadline).await
    }
}

/// The audit entry of a source, without its credentials.
pub(crate) fn describe_source(source: Option<&v1::MirrorSource>) -> Option<&[String]> {
    source.map(|source| &source.bootstrap_servers[..])
}

impl Cluster for Broker {
    fn call_node(
        &self,
        node: NodeId,
        call: MirrorCall,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<internal::MirrorResponse>> {
        if node == self.node_id {
            return serve(self, call, deadline).boxed();
        }
        async move {
            let image = self.metadata.image();
            let unknown = || ApiError::new(R::UnknownNode, format!("node {node} is unknown"));
            let peer = image.brokers.get(&node).ok_or_else(unknown)?;
            let (host, port, epoch) = (peer.host.clone(), peer.port, LeaderEpoch(0));
            let (peer, request) = (
                Leader { node_id: node, epoch, host, port },
                internal::MirrorRequest { call: Some(call) },
            );
            let late =
                |_| ApiError::new(R::RequestTimedOut, format!("node {node} did not respond"));
            let response = self.peers.mirror(&peer, request, deadline - Instant::now());
            timeout_at(deadline, response).await.map_err(late)?
        }
        .boxed()
    }

    fn commit(&self, offsets: internal::MirroredOffsets) -> BoxFuture<'_, Result<()>> {
        async move {
            let deadline = Instant::now() + COMMIT_TIMEOUT;
            check_group(&offsets.group)?;
            let topic = if offsets.is_share_group { SHARES_TOPIC } else { GROUPS_TOPIC };
            let image = internal_topics::ensure(&self.metadata, topic, deadline).await?;
            let partition = match offsets.is_share_group {
                true => ShareCoordinator::partition_of(&image, &offsets.group),
                false => GroupCoordinator::partition_of(&image, &offsets.group),
            };
            let coordinator = partition.and_then(|id| image.partitions.get(&id)?.leader);
            let none = || ApiError::new(R::CoordinatorNotAvailable, "it has no coordinator here");
            let call = MirrorCall::Commit(offsets);
            self.call_node(coordinator.ok_or_else(none)?, call, deadline).await.map(drop)
        }
        .boxed()
    }
}

async fn serve(
    broker: &Broker,
    call: MirrorCall,
    deadline: Instant,
) -> Result<internal::MirrorResponse> {
    let mut response = internal::MirrorResponse::default();
    match call {
        MirrorCall::Status(name) => {
            response.mirrors = broker.mirrors.status(&name);
            let disks = broker.replicas.disks();
            response.free_bytes = disks.iter().map(|disk| disk.space.map(|it| it.free)).sum();
        }
        MirrorCall::Commit(offsets) => {
            let late = |_| ApiError::new(R::RequestTimedOut, "its coordinator did not respond");
            timeout_at(deadline, commit_here(broker, offsets, deadline)).await.map_err(late)??;
        }
        MirrorCall::Promote(request) => {
            response.promoted =
                Some(broker.mirrors.promote_here(broker, &request, deadline).await?);
        }
    }
    Ok(response)
}

/// Stores offsets, unless they are stale: sent by an earlier controller, or of promoted topics.
async fn commit_here(
    broker: &Broker,
    request: internal::MirroredOffsets,
    deadline: Instant,
) -> Result<()> {
    let internal::MirroredOffsets { group, is_share_group, offsets, term, is_restore } = request;
    // Keeps the offsets of a later controller from passing between the check and the write.
    let _order = broker.mirrored_commits.lock(term).await;
    let image = broker.metadata.current_image(deadline).await?;
    if term < broker.metadata.quorum().term {
        return Err(ApiError::new(R::NotController, "the active controller has changed"));
    }
    let commits = offsets.into_iter().filter_map(|offset| to_commit(&image, offset, is_restore));
    let commits: Vec<_> = commits.collect();
    if commits.is_empty() {
        return Ok(());
    }
    if is_share_group {
        let partitions = commits.iter().map(|commit| (commit.partition, commit.offset)).collect();
        let coordinator = &broker.shares.router.coordinator;
        return SetStart { partitions }.execute(coordinator, &group.into(), deadline).await;
    }
    Ok(broker.groups.commit(&group, CommittedBy::Consumer(Committer::Anybody), commits).await?)
}

fn to_commit(
    image: &Image,
    mirrored: internal::MirroredOffset,
    is_restore: bool,
) -> Option<Commit> {
    let internal::MirroredOffset { topic_id, partition: index, offset, metadata } = mirrored;
    let partition = PartitionId { topic: TopicId::from_wire(&topic_id)?, index };
    let is_mirrored = image.mirrors.following(partition.topic).is_some();
    (is_mirrored || is_restore).then_some(Commit {
        partition,
        offset,
        leader_epoch: None,
        metadata,
    })
}

/// Lets the commits of one controller run concurrently, and those of the next only after them.
#[derive(Default)]
pub(crate) struct CommitOrder(RwLock<u64>);

impl CommitOrder {
    async fn lock(&self, term: u64) -> RwLockReadGuard<'_, u64> {
        let latest = self.0.read().await;
        if *latest >= term {
            return latest;
        }
        drop(latest);
        let mut latest = self.0.write().await;
        *latest = term.max(*latest);
        latest.downgrade()
    }
}
