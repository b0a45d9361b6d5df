//! `ShareGroupService`.

use crate::service::{Reply, ResponseStream, service};
use crate::work;
use ottla_broker::share::ListShareGroups;
use ottla_proto::v1;
use tonic::{Request, Response, Streaming};

service! {
    v1::share_group_service_server::ShareGroupService;
    [
        describe_share_group(v1::DescribeShareGroupRequest) -> v1::DescribeShareGroupResponse;
        alter_share_group(v1::AlterShareGroupRequest) -> v1::AlterShareGroupResponse;
        bind_share_group(v1::BindShareGroupRequest) -> v1::BindShareGroupResponse;
        alter_push(v1::AlterPushRequest) -> v1::AlterPushResponse;
        validate_push(v1::ValidatePushRequest) -> v1::ValidatePushResponse;
        list_jobs(v1::ListJobsRequest) -> v1::ListJobsResponse;
        restore_share_group(v1::RestoreShareGroupRequest) -> v1::RestoreShareGroupResponse;
        cancel_jobs(v1::CancelJobsRequest) -> v1::CancelJobsResponse;
        redrive_dead_letters(v1::RedriveDeadLettersRequest) -> v1::RedriveDeadLettersResponse;
        delete_share_group(v1::DeleteShareGroupRequest) -> v1::DeleteShareGroupResponse;
    ]

    type WorkStream = ResponseStream<v1::WorkResponse>;

    async fn work(&self, request: Request<Streaming<v1::WorkRequest>>) -> Reply<Self::WorkStream> {
        let context = self.context(&request);
        Ok(Response::new(work::serve(self.clone(), context, request.into_inner())))
    }

    async fn list_share_groups(
        &self,
        request: Request<v1::ListShareGroupsRequest>,
    ) -> Reply<v1::ListShareGroupsResponse> {
        let (all, coverage) = self.run(request, |_| Ok(ListShareGroups { measure: true })).await?;
        let groups = all.into_iter().filter_map(|one| one.group).collect();
        Ok(Response::new(v1::ListShareGroupsResponse { header: self.broker.header(), groups, coverage: Some(coverage) }))
    }
}
