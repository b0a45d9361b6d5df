//! Operations on mirrors, and their access to coordinators and other nodes.

mod groups;

pub(crate) use groups::CommitOrder;

use crate::group::check_group;
use crate::operation::{Call, Operation};
use crate::peers::address_of;
use crate::{Broker, internal_topics};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::{fencing_token, with_fencing_token};
use ottla_mirror::Cluster;
use ottla_proto::internal::v1::{self as internal, mirror_request::Call as MirrorCall};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, GROUPS_TOPIC, NodeId, SHARES_TOPIC};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, ApiError>;

impl Operation for v1::CreateMirrorRequest {
    type Response = v1::CreateMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        check_fence(broker, deadline).await?;
        let check = broker.mirrors.create(&**broker, self, deadline).boxed().await?;
        Ok(v1::CreateMirrorResponse { header: broker.header(), check: Some(check) })
    }
}

impl Operation for v1::AlterMirrorRequest {
    type Response = v1::AlterMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        check_fence(broker, deadline).await?;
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
        check_fence(broker, deadline).await?;
        let response = broker.mirrors.promote(&**broker, self, deadline).boxed().await?;
        // So that the caller can write through this node immediately.
        broker.metadata.current_image(deadline).await?;
        Ok(v1::PromoteMirrorResponse { header: broker.header(), ..response })
    }
}

impl Operation for v1::DeleteMirrorRequest {
    type Response = v1::DeleteMirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        check_fence(broker, deadline).await?;
        broker.mirrors.delete(&self.name, deadline).boxed().await?;
        Ok(v1::DeleteMirrorResponse { header: broker.header() })
    }
}

impl Operation for v1::VerifyMirrorRequest {
    type Response = v1::VerifyMirrorResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response> {
        let leader = leader_of(call, &self.topic, self.partition).await?;
        let response =
            call.broker.call_node(leader, MirrorCall::Verify(self), call.deadline).await?;
        Ok(v1::VerifyMirrorResponse {
            header: call.broker.header(),
            ..response.verified.unwrap_or_default()
        })
    }
}

impl Operation for v1::RollBackMirrorRequest {
    type Response = v1::RollBackMirrorResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response> {
        let leader = leader_of(call, &self.topic, self.partition).await?;
        let response =
            call.broker.call_node(leader, MirrorCall::RollBack(self), call.deadline).await?;
        Ok(v1::RollBackMirrorResponse {
            header: call.broker.header(),
            ..response.rolled_back.unwrap_or_default()
        })
    }
}

/// A change may first wait for the source, or find nothing to do, so it is also fenced at its start.
async fn check_fence(broker: &Broker, deadline: Instant) -> Result<()> {
    let request = internal::CheckFenceRequest { mirrors: true, ..Default::default() };
    broker.metadata.check_fence(request, deadline).boxed().await
}

async fn leader_of(call: Call<'_>, topic: &str, index: u32) -> Result<NodeId> {
    let image = call.broker.metadata.current_image(call.deadline).await?;
    let none = || ApiError::new(R::LeaderNotAvailable, format!("{topic}-{index} has no leader"));
    image.partitions[&crate::log::partition_of(&image, topic, index)?].leader.ok_or_else(none)
}

impl Operation for internal::MirrorRequest {
    type Response = internal::MirrorResponse;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Self::Response> {
        let call = self.call.ok_or_else(|| ApiError::invalid("unknown mirror call"))?;
        with_fencing_token(self.fencing_token, broker.call_node(broker.node_id, call, deadline))
            .await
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
            let request =
                internal::MirrorRequest { call: Some(call), fencing_token: fencing_token() };
            let peer = address_of(peer);
            let late =
                |_| ApiError::new(R::RequestTimedOut, format!("node {node} did not respond"));
            let response = self.peers.mirror(&peer, request, deadline - Instant::now());
            timeout_at(deadline, response).await.map_err(late)?
        }
        .boxed()
    }

    fn import(
        &self,
        request: v1::ImportBatchesRequest,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<()>> {
        self.import_batches(request, deadline).map(|it| it.map(drop)).boxed()
    }

    fn write_marker(
        &self,
        id: ottla_proto::PartitionId,
        batch: bytes::Bytes,
    ) -> BoxFuture<'_, bool> {
        self.markers.write_again(id, batch).boxed()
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
            timeout_at(deadline, groups::commit(broker, offsets, deadline))
                .await
                .map_err(late)??;
        }
        MirrorCall::Groups(name) => {
            let lists = timeout_at(deadline, groups::list(broker, &name)).await.unwrap_or_default();
            response.coordinators = lists.len() as u32;
            response.groups.extend(lists.into_iter().flatten().filter(|it| !it.offsets.is_empty()));
        }
        MirrorCall::Verify(request) => {
            response.verified = Some(broker.mirrors.verify(&request, deadline).boxed().await?)
        }
        MirrorCall::RollBack(request) => {
            response.rolled_back = Some(broker.mirrors.roll_back(request, deadline).boxed().await?)
        }
        MirrorCall::Promote(request) => {
            response.promoted =
                Some(broker.mirrors.promote_here(broker, &request, deadline).await?);
        }
    }
    Ok(response)
}
