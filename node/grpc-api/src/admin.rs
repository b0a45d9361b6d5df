//! The services for topics, the cluster, access control and metadata.

use crate::limits::with_reservation;
use crate::service::{Reply, ResponseStream, service};
use ottla_broker::admin::{DescribeNodeConfig, ListAcls, ListUsers, acl_to_wire};
use ottla_proto::{NodeId, v1};
use tonic::{Request, Response};

service! {
    v1::topic_service_server::TopicService;
    [
        create_topic(v1::CreateTopicRequest) -> v1::CreateTopicResponse;
        delete_topic(v1::DeleteTopicRequest) -> v1::DeleteTopicResponse;
        purge_topic(v1::PurgeTopicRequest) -> v1::PurgeTopicResponse;
        restore_topic(v1::RestoreTopicRequest) -> v1::RestoreTopicResponse;
        list_deleted_topics(v1::ListDeletedTopicsRequest) -> v1::ListDeletedTopicsResponse;
        alter_topic_config(v1::AlterTopicConfigRequest) -> v1::AlterTopicConfigResponse;
        create_partitions(v1::CreatePartitionsRequest) -> v1::CreatePartitionsResponse;
        reassign_partitions(v1::ReassignPartitionsRequest) -> v1::ReassignPartitionsResponse;
        cancel_reassignments(v1::CancelReassignmentsRequest) -> v1::CancelReassignmentsResponse;
        list_reassignments(v1::ListReassignmentsRequest) -> v1::ListReassignmentsResponse;
        elect_leader(v1::ElectLeaderRequest) -> v1::ElectLeaderResponse;
        accept_loss(v1::AcceptLossRequest) -> v1::AcceptLossResponse;
        list_topics(v1::ListTopicsRequest) -> v1::ListTopicsResponse;
        describe_topic(v1::DescribeTopicRequest) -> v1::DescribeTopicResponse;
        begin_restore(v1::BeginRestoreRequest) -> v1::BeginRestoreResponse;
        restore_offsets(v1::RestoreOffsetsRequest) -> v1::RestoreOffsetsResponse;
        finish_restore(v1::FinishRestoreRequest) -> v1::FinishRestoreResponse;
    ]
}

service! {
    v1::cluster_service_server::ClusterService;
    [
        get_cluster_info(v1::GetClusterInfoRequest) -> v1::GetClusterInfoResponse;
        check_restart(v1::CheckRestartRequest) -> v1::CheckRestartResponse;
        get_cluster_health(v1::GetClusterHealthRequest) -> v1::GetClusterHealthResponse;
        describe_quorum(v1::DescribeQuorumRequest) -> v1::DescribeQuorumResponse;
        add_voter(v1::AddVoterRequest) -> v1::AddVoterResponse;
        remove_node(v1::RemoveNodeRequest) -> v1::RemoveNodeResponse;
        replace_disk(v1::ReplaceDiskRequest) -> v1::ReplaceDiskResponse;
        drain_node(v1::DrainNodeRequest) -> v1::DrainNodeResponse;
        list_clients(v1::ListClientsRequest) -> v1::ListClientsResponse;
        call_registry(v1::CallRegistryRequest) -> v1::CallRegistryResponse;
        read_registry(v1::ReadRegistryRequest) -> v1::ReadRegistryResponse;
        describe_autopilot(v1::DescribeAutopilotRequest) -> v1::DescribeAutopilotResponse;
        alter_autopilot(v1::AlterAutopilotRequest) -> v1::AlterAutopilotResponse;
        start_moves(v1::StartMovesRequest) -> v1::StartMovesResponse;
        upgrade_features(v1::UpgradeFeaturesRequest) -> v1::UpgradeFeaturesResponse;
        alter_config(v1::AlterConfigRequest) -> v1::AlterConfigResponse;
        list_quotas(v1::ListQuotasRequest) -> v1::ListQuotasResponse;
        set_quota(v1::SetQuotaRequest) -> v1::SetQuotaResponse;
    ]

    async fn describe_config(
        &self,
        request: Request<v1::DescribeConfigRequest>,
    ) -> Reply<v1::DescribeConfigResponse> {
        let node = request.get_ref().node_id.map(NodeId);
        let options = self.run(request, |_| Ok(DescribeNodeConfig { node, local: false })).await?;
        Ok(Response::new(v1::DescribeConfigResponse { header: self.broker.header(), options }))
    }
}

service! {
    v1::access_service_server::AccessService;
    [
        alter_user(v1::AlterUserRequest) -> v1::AlterUserResponse;
        delete_user(v1::DeleteUserRequest) -> v1::DeleteUserResponse;
        alter_acls(v1::AlterAclsRequest) -> v1::AlterAclsResponse;
        export_access(v1::ExportAccessRequest) -> v1::ExportAccessResponse;
        import_access(v1::ImportAccessRequest) -> v1::ImportAccessResponse;
        check_access(v1::CheckAccessRequest) -> v1::CheckAccessResponse;
        describe_caller(v1::DescribeCallerRequest) -> v1::DescribeCallerResponse;
    ]

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Reply<v1::ListUsersResponse> {
        let users = self.run(request, |_| Ok(ListUsers { local: false })).await?;
        Ok(Response::new(v1::ListUsersResponse { header: self.broker.header(), users }))
    }

    async fn list_acls(&self, request: Request<v1::ListAclsRequest>) -> Reply<v1::ListAclsResponse> {
        let acls = self.run(request, |_| Ok(ListAcls { local: false })).await?;
        let acls = acls.iter().map(|acl| acl_to_wire(acl)).collect();
        Ok(Response::new(v1::ListAclsResponse { header: self.broker.header(), acls }))
    }
}

#[tonic::async_trait]
impl v1::metadata_service_server::MetadataService for crate::service::Api {
    async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Reply<v1::GetMetadataResponse> {
        let (response, reservation) = self.run(request, Ok).await?;
        Ok(with_reservation(response, reservation))
    }

    type WatchMetadataStream = ResponseStream<v1::WatchMetadataResponse>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Reply<Self::WatchMetadataStream> {
        let (watch, stop) = (self.run(request, Ok).await?, self.stop.clone());
        // A slow client skips snapshots, but never the latest. A stopping node ends without an error.
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        tokio::spawn(async move {
            tokio::select! {
                result = watch.run(&sender) => if let Err(error) = result {
                    drop(sender.send(Err(error.into())).await);
                },
                () = stop.cancelled() => {}
                () = sender.closed() => {}
            }
        });
        Ok(Response::new(receiver.into()))
    }
}
