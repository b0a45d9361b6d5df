//! `GroupService`.

use crate::service::{Reply, service};
use crate::transactions::producer;
use ottla_broker::Guard;
use ottla_broker::group::{
    CommitOffsets, CommittedBy, Committer, ConsumerHeartbeat, CoordinatorKey, DescribeGroup,
    FetchOffsets, FindCoordinator, GroupDescription, GroupSummary, ListGroups, classic,
};
use ottla_broker::transaction::TransactionRef;
use ottla_broker::{Catalog, RequestContext};
use ottla_kafka::{AssignedTopic, ConsumerAssignment};
use ottla_proto::{ApiError, v1};
use std::sync::Arc;
use tonic::{Request, Response};

service! {
    v1::group_service_server::GroupService;
    [
        describe_lag(v1::DescribeLagRequest) -> v1::DescribeLagResponse;
        delete_group(v1::DeleteGroupRequest) -> v1::DeleteGroupResponse;
    ]

    async fn find_coordinator(
        &self,
        request: Request<v1::FindCoordinatorRequest>,
    ) -> Reply<v1::FindCoordinatorResponse> {
        let context = self.context(&request);
        let found = self.run(request, |find| Ok(FindCoordinator(CoordinatorKey::Group(find.group))));
        let (node, epoch) = found.await?;
        let unreachable = || {
            let message = format!("node {} does not have this listener", node.node_id);
            ApiError::new(v1::ErrorReason::CoordinatorNotAvailable, message)
        };
        Ok(Response::new(v1::FindCoordinatorResponse {
            header: self.broker.header(),
            node_id: node.node_id.0,
            endpoint: Some(context.endpoint(&node).ok_or_else(unreachable)?),
            coordinator_epoch: epoch.0,
        }))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Reply<v1::HeartbeatResponse> {
        let heartbeat = |request| Ok(ConsumerHeartbeat { request, default_session_ms: None });
        Ok(Response::new(self.run(request, heartbeat).await?))
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Reply<v1::CommitOffsetsResponse> {
        let fencing_token = self.run(request, commit).await?.fencing_token;
        Ok(Response::new(v1::CommitOffsetsResponse { header: self.broker.header(), fencing_token }))
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Reply<v1::FetchOffsetsResponse> {
        Ok(Response::new(self.run(request, |fetch| Ok(FetchOffsets::from(fetch))).await?))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Reply<v1::ListGroupsResponse> {
        let (groups, coverage) = self.run(request, |_| Ok(ListGroups)).await?;
let (groups, coverage) = (groups.into_iter().map(listed).collect(), Some(coverage));
        Ok(Response::new(v1::ListGroupsResponse { header: self.broker.header(), groups, coverage }))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Reply<v1::DescribeGroupResponse> {
        let context = self.context(&request);
        let found = self.run(request, |describe| Ok(DescribeGroup(describe.group))).await?;
        Ok(Response::new(described(&context, &self.broker.catalog(), found)))
    }
}

fn commit(request: v1::CommitOffsetsRequest) -> Result<CommitOffsets, ApiError> {
    let v1::CommitOffsetsRequest {
        group,
        member_id,
        member_epoch,
        offsets,
        transaction,
        fencing_token,
    } = request;
    let committer =
        member_id.map_or(Committer::Anybody, |id| Committer::Member(id.into(), member_epoch));
    let transaction = transaction.map(
        |v1::TransactionOfProducer { transactional_id, producer_id, producer_epoch }| {
            let transaction = TransactionRef { id: transactional_id.into(), adds_partition: true };
            (producer(v1::ProducerIdentity { producer_id, producer_epoch }), transaction)
        },
    );
    Ok(CommitOffsets {
        retention_ms: 0,
        group,
        committer: CommittedBy::Consumer(committer),
        transaction,
        offsets,
        strict: true,
        guard: Guard::from_token(fencing_token),
    })
}

fn listed((id, summary): (Arc<str>, GroupSummary)) -> v1::ListedGroup {
    let (state, members) = match summary {
        GroupSummary::Consumer { state, members, .. } => (state, members),
        GroupSummary::Classic(group) => (classic_state(group.state), group.members.len()),
    };
    v1::ListedGroup {
        group: id.to_string(),
        state: state.into(),
        members: u32::try_from(members).unwrap_or(u32::MAX),
    }
}

fn classic_state(state: classic::State) -> v1::GroupState {
    match state {
        classic::State::Empty => v1::GroupState::Empty,
        classic::State::PreparingRebalance | classic::State::CompletingRebalance => {
            v1::GroupState::Reconciling
        }
        classic::State::Stable => v1::GroupState::Stable,
    }
}

/// The assignments of classic members are opaque, and are shown only for plain consumers.
fn described(
    context: &RequestContext,
    catalog: &Catalog,
    found: GroupDescription,
) -> v1::DescribeGroupResponse {
    let GroupDescription { consumer, classic, .. } = found;
    if classic.members.is_empty() {
        return consumer;
    }
    let topic = |topic: AssignedTopic| v1::TopicPartitions {
        topic_id: catalog
            .topic(&topic.name)
            .map_or_else(Vec::new, |found| found.id.to_wire())
            .into(),
        topic: topic.name,
        partitions: topic.partitions.into_iter().filter_map(|p| u32::try_from(p).ok()).collect(),
    };
    let member = |member: &classic::DescribedMember| {
        let assigned = ConsumerAssignment::decode(member.assignment.clone()).unwrap_or_default();
        let visible = assigned.topics.into_iter().filter(|one| context.can_see_topic(&one.name));
        let assigned: Vec<_> = visible.map(topic).collect();
        v1::GroupMember {
            member_id: member.member.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            target: assigned.clone(),
            assigned,
            classic: true,
            ..v1::GroupMember::default()
        }
    };
    v1::DescribeGroupResponse {
        state: classic_state(classic.state).into(),
        members: classic.members.iter().map(member).collect(),
        assignor: classic.protocol,
        ..consumer
    }
}
