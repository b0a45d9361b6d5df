//! The permission and the audit rule of every operation.
//!
//! [`Operation`](crate::Operation) requires a row here, so an operation without one does not compile.

use crate::admin::access_backup::describe_import;
use crate::admin::*;
use crate::auth::Permission as P;
use crate::group::*;
use crate::group_config::*;
use crate::log::*;
use crate::mirror::describe_source;
use crate::operation::{Call, Dispatch, Operation as _, Policy};
use crate::share::*;
use crate::transaction::*;
use futures::future::BoxFuture;
use ottla_access::Operation::{self, Alter, Delete, Describe, DescribeConfigs, Read, Write};
use ottla_proto::internal::v1 as internal;
use ottla_proto::{ApiError, is_internal_topic, v1};
use std::marker::PhantomData;
use std::slice;

/// A row is `operation: permission, audit;`, where `op` is the operation. The audit rule is
/// `audited` (with its `Debug` text), `audited(format, ...)`, `not_audited`, or `audited_inside` for
/// an operation that makes its change through an audited one. `as` gives another error type.
macro_rules! policies {
    ($op:ident => $($operation:ty $(as $error:ty)?: $permission:expr, $audit:ident $(($($text:tt)*))?;)*) => {
        $(#[allow(unused_variables)]
        impl Policy for $operation {
            fn permission(&self) -> P<'_> {
                let $op = self;
                $permission
            }

            fn audit(&self) -> Option<String> {
                let $op = self;
                policies!(@$audit $op $($($text)*)?)
            }
        }

        impl Dispatch<policies!(@error $($error)?)> for $operation {
            fn dispatch<'a>(
                self,
                call: Call<'a>,
                _: PhantomData<fn(&'a Self)>,
            ) -> BoxFuture<'a, Result<Self::Response, policies!(@error $($error)?)>> {
                Box::pin(self.execute(call))
            }
        })*
    };
    (@error) => { ApiError };
    (@error $error:ty) => { $error };
    (@audited $op:ident) => { Some(format!("{:?}", $op)) };
    (@audited $op:ident $($text:tt)+) => { Some(format!($($text)+)) };
    (@audited_inside $op:ident) => { None };
    (@not_audited $op:ident) => { None };
}

policies! { op =>
    // Records
    Produce: produce(&op.request), not_audited;
    ProduceAnywhere: produce(&op.0), not_audited;
    Fetch: P::topic(Read, &op.0.topic), not_audited;
    Consume: P::topic(Read, &op.0.topic), not_audited;
    FetchMany<'_>: P::PerResource, not_audited;
    v1::SearchRequest: P::topic(Read, &op.topic), not_audited;
    ListOffset: P::topic(Describe, &op.topic), not_audited;
    v1::DescribeLogsRequest: named_topics(&op.topics), not_audited;
    EndOfEpoch: P::topic(Describe, &op.topic), not_audited;
    DescribeProducers<'_>: P::topic(Read, op.topic), not_audited;
    v1::DeleteRecordsRequest: change_topic(Delete, &op.topic), audited;

    // Keys. A conflict reveals a version.
    Append: P::topic(Write, &op.request.topic).and(P::topic(Read, &op.request.topic)), not_audited;
    PutKey: P::topic(Write, &op.topic).and(P::topic(Read, &op.topic)), not_audited;
    v1::ReadKeyRequest: P::topic(Read, &op.topic), not_audited;
    v1::DescribeKeyIndexRequest: P::topic(Describe, &op.topic), not_audited;

    // Topics
    v1::GetMetadataRequest: named_topics(&op.topics), not_audited;
    v1::WatchMetadataRequest: named_topics(&op.topics), not_audited;
    v1::ListTopicsRequest: P::PerResource, not_audited;
    ListVisibleTopics: P::PerResource, not_audited;
    FindTopic: P::PerResource, audited_inside;
    v1::DescribeTopicRequest: P::topic(Describe, &op.name), not_audited;
    v1::CreateTopicRequest: P::create_topic(&op.name), audited;
    v1::CreatePartitionsRequest: change_topic(Alter, &op.name), audited;
    v1::DeleteTopicRequest: P::topic(Delete, &op.name), audited;
    v1::PurgeTopicRequest: P::topic(Delete, &op.name), audited;
    // Under a new name, other ACLs decide who reads the records.
    v1::RestoreTopicRequest: match &*op.new_name {
        "" => P::topic(Delete, &op.name),
        new_name => P::create_topic(new_name).and(P::topic(Read, &op.name))
            .and(P::topic(Delete, &op.name)),
    }, audited;
    v1::ListDeletedTopicsRequest: P::PerResource, not_audited;
    DeleteTopicById: P::topic(Delete, &op.name),
        audited("DeleteTopicRequest {{ name: {:?}, id: {:?} }}", op.name, op.id);

    // Configuration
    DescribeTopicConfig: P::topic(DescribeConfigs, &op.name), not_audited;
    DescribeNodeConfig: P::cluster(DescribeConfigs), not_audited;
    ListConfigResources: P::cluster(DescribeConfigs), not_audited;
    DescribeQuotas: P::cluster(DescribeConfigs), not_audited;
    v1::AlterTopicConfigRequest: change_topic(Operation::AlterConfigs, &op.name), audited;
    v1::AlterConfigRequest: P::cluster(Operation::AlterConfigs), audited;
    AlterConfigs: P::PerResource, audited_inside;
    AlterQuota: P::cluster(Operation::AlterConfigs), audited;
    v1::ListQuotasRequest: P::cluster(DescribeConfigs), not_audited;
    v1::SetQuotaRequest: P::cluster(Operation::AlterConfigs), audited_inside;
    DescribeGroupConfig: P::group(DescribeConfigs, &op.group), not_audited;
    AlterGroupConfig: P::group(Operation::AlterConfigs, &op.group)
        .and_topics(Write, op.dead_letter_topic()), audited;

    // Cluster
    v1::GetClusterInfoRequest: P::cluster(Describe), not_audited;
    v1::GetClusterHealthRequest: P::cluster(Describe), not_audited;
    v1::ListClientsRequest: P::cluster(Describe), not_audited;
    v1::CheckRestartRequest: P::cluster(Describe), not_audited;
    v1::DescribeQuorumRequest: P::cluster(Describe), not_audited;
    v1::ListReassignmentsRequest: P::cluster(Describe), not_audited;
    ListAssignments: P::cluster(Describe), not_audited;
    DescribeLogDirs: P::cluster(Describe), not_audited;
    v1::ElectLeaderRequest: P::cluster(Alter), audited;
    v1::AcceptLossRequest: P::cluster(Alter), audited;
    v1::ReassignPartitionsRequest: P::cluster(Alter), audited;
    MoveReplicas: P::cluster(Alter), audited;
    v1::CancelReassignmentsRequest: P::cluster(Alter), audited;
    v1::AddVoterRequest: P::cluster(Alter), audited;
    v1::RemoveNodeRequest: P::cluster(Alter), audited;
    v1::ReplaceDiskRequest: P::cluster(Alter), audited;
    v1::DrainNodeRequest: P::cluster(Alter), audited;
    v1::DescribeAutopilotRequest: P::cluster(Describe), not_audited;
    v1::AlterAutopilotRequest: P::cluster(Alter), audited;
    v1::StartMovesRequest: P::cluster(if op.validate_only { Describe } else { Alter }), audited;
    v1::UpgradeFeaturesRequest: P::cluster(Alter), audited;

    // Users and ACLs
    ListUsers: P::cluster(Describe), not_audited;
    ListAcls: P::cluster(Describe), not_audited;
    v1::CheckAccessRequest: P::cluster(Describe), not_audited;
    v1::DescribeCallerRequest: P::PerResource, not_audited;
    v1::AlterUserRequest: P::cluster(Alter), audited(
        "AlterUserRequest {{ name: {:?}, expected: {:?}, superuser: {:?}, passwords: {} new, {} forgotten }}",
        op.name, op.expected(), op.superuser, op.passwords.len(), op.forget.len()
    );
    v1::DeleteUserRequest: P::cluster(Alter), audited;
    v1::AlterAclsRequest: P::cluster(Alter), audited("{}", describe_change(op));
    CreateAcls: P::cluster(Alter), audited("{}", describe_change(&op.0));
    DeleteAcls<'_>: P::cluster(Alter), audited_inside;

    // Consumer groups
    FindCoordinator: match &op.0 {
        CoordinatorKey::Group(group) => P::group(Describe, group),
        CoordinatorKey::TransactionalId(id) => P::transactional_id(Describe, id),
    }, not_audited;
    ConsumerHeartbeat: P::group(Read, &op.request.group)
        .and_topics(Describe, op.request.subscription.iter().flat_map(|one| &one.topics)),
        not_audited;
    JoinGroup as CoordinatorError: P::group(Read, &op.0), not_audited;
    SyncGroup as CoordinatorError: P::group(Read, &op.0), not_audited;
    ClassicHeartbeat as CoordinatorError: P::group(Read, &op.0), not_audited;
    LeaveGroup as CoordinatorError: P::group(Read, &op.0), not_audited;
    // Each offset also needs Read on its topic. It audits commits from outside the group itself.
    CommitOffsets as CoordinatorError: match &op.transaction {
        Some((_, of)) => P::transactional_id(Write, &of.id).and(P::group(Read, &op.group)),
        None => P::group(Read, &op.group),
    }, not_audited;
    FetchOffsets: P::group(Describe, &op.request.group), not_audited;
    // Each partition also needs Read on its topic.
    DeleteOffsets as CoordinatorError: P::group(Delete, &op.group),
        audited("DeleteOffsets {{ group: {:?}, partitions: {:?} }}", op.group, op.partitions);
    ListGroups: P::PerResource, not_audited;
    DescribeGroup as CoordinatorError: P::group(Describe, &op.0), not_audited;
    v1::DescribeLagRequest: match &*op.group {
        "" => P::PerResource,
        group => P::group(Describe, group),
    }, not_audited;
    v1::DeleteGroupRequest as CoordinatorError: P::group(Delete, &op.group), audited;

    // Producers and transactions
    v1::InitProducerIdRequest: P::Idempotence, not_audited;
    InitTransactions: P::transactional_id(Write, &op.id), not_audited;
    // Each partition also needs Write on its topic.
    AddPartitions: P::transactional_id(Write, &op.id), not_audited;
    AddOffsets: P::transactional_id(Write, &op.id).and(P::group(Read, &op.group)), not_audited;
    EndTransaction: P::transactional_id(Write, &op.id), not_audited;
    v1::ListTransactionsRequest: P::PerResource, not_audited;
    ListTransactions: P::PerResource, not_audited;
    DescribeTransaction: P::transactional_id(Describe, &op.id), not_audited;
    v1::AbortTransactionRequest: P::cluster(Alter), audited;
    WriteTxnMarker<'_>: P::cluster(Alter), audited;
    v1::PauseCommitsRequest: P::cluster(Alter), not_audited;

    // Share groups. Each job also needs Read on its topic.
    v1::WorkStart: P::group(Read, &op.group)
        .and_topics(Read, op.topics.iter().chain(op.temporary.iter().map(|one| &one.topic))),
        not_audited;
    ClaimKey: P::topic(Write, &op.topic), not_audited;
    CheckShareGroup: P::group(Read, &op.0), not_audited;
    JoinShareGroup: P::group(Read, &op.0.group).and_topics(Describe, &op.1), not_audited;
    LeaveShareGroup: P::group(Read, &op.0.group), not_audited;
    AcquireBatches: P::group(Read, &op.key.group), not_audited;
    AcknowledgeJobs: P::group(Read, &op.0.group), not_audited;
    ReleaseJobs: P::Release, not_audited;
    ListShareGroups: P::PerResource, not_audited;
    v1::DescribeShareGroupRequest: P::group(Describe, &op.group), not_audited;
    DescribeShareGroup: P::group(Describe, &op.0), not_audited;
    v1::AlterShareGroupRequest: alter_share_group(&op.group, op.options.as_ref(), &op.topics),
        audited;
    v1::BindShareGroupRequest: P::group(Alter, &op.group).and(P::topic(Read, &op.topic)), audited;
    // A new destination also needs Read on each of the group's topics.
    v1::AlterPushRequest: P::group(Alter, &op.group).and(P::group(Read, &op.group)), audited;
    // It confirms a guess of the secrets.
    v1::ValidatePushRequest: P::group(Alter, &op.group).and(P::group(Read, &op.group)), audited;
    v1::ListJobsRequest: P::group(Describe, &op.group).and(P::topic(Read, &op.topic)), not_audited;
    v1::RestoreShareGroupRequest: alter_share_group(&op.group, op.options.as_ref(), op.topics()),
        audited("RestoreShareGroupRequest {{ group: {:?}, options: {:?}, topics: {:?} }}",
            op.group, op.options, Vec::from_iter(op.topics()));
    v1::CancelJobsRequest: P::group(Read, &op.group).and(named_topics(slice::from_ref(&op.topic))),
        audited;
    // It also needs Read on its progress group and dead-letter topic, and Write on each destination.
    v1::RedriveDeadLettersRequest: P::group(Describe, &op.group), audited;
    v1::DeleteShareGroupRequest: P::group(Delete, &op.group), audited;
    // Both also need Read on each topic.
    AlterShareOffsets: P::group(Read, &op.group), audited;
    DeleteShareOffsets: P::group(Delete, &op.group), audited;

    // Tiered storage
    v1::VerifyBucketRequest: P::topic(Read, &op.topic), not_audited;
    v1::RestoreClusterRequest: P::cluster(Alter), audited;
    v1::RestoreBucketTopicRequest: P::cluster(Alter).and(P::topic(Read, &op.topic)), audited;
    v1::FlushBucketRequest: P::cluster(Alter), audited;
    v1::DescribeRecoveryPointRequest: P::cluster(Describe), not_audited;

    // Backups. An import bypasses the topic's limits and the quotas.
    v1::BeginRestoreRequest: P::All(op.topics.iter().map(|it| P::create_topic(&it.name)).collect())
        .and(P::cluster(Describe)),
        audited("BeginRestoreRequest {{ restore: {:?}, validate_only: {}, topics: {:?} }}",
            op.restore, op.validate_only, Vec::from_iter(op.topics.iter().map(|it| &it.name)));
    // It needs more, depending on the topic's state.
    v1::ImportBatchesRequest: P::topic(Write, &op.topic), not_audited;
    v1::RestoreOffsetsRequest: P::group(Read, &op.group)
        .and_topics(Operation::AlterConfigs, op.offsets.iter().map(|it| &it.topic)),
        audited("RestoreOffsetsRequest {{ group: {:?}, offsets: {} }}", op.group, op.offsets.len());
    // It also needs AlterConfigs on each topic.
    v1::FinishRestoreRequest: P::cluster(Describe), audited("FinishRestoreRequest {{ topic_ids: {:?} }}",
        Vec::from_iter(op.topic_ids.iter().filter_map(|it| ottla_proto::TopicId::from_wire(it))));
    v1::ExportAccessRequest: P::cluster(Alter), audited;
    v1::ImportAccessRequest: P::cluster(Alter), audited("{}", describe_import(op));

    // Mirrors. Checking a source needs Alter too, because the node connects to the given address.
    v1::CreateMirrorRequest: P::cluster(Alter), audited(
        "CreateMirrorRequest {{ name: {:?}, source: {:?}, options: {:?}, validate_only: {}, adopted: {} }}",
        op.name, describe_source(op.source.as_ref()), op.options, op.validate_only,
        op.adopt_topic_ids.len()
    );
    v1::AlterMirrorRequest: P::cluster(Alter), audited(
        "AlterMirrorRequest {{ name: {:?}, source: {:?}, options: {:?}, paused: {:?}, accept_loss: {:?}, reversed: {} }}",
        op.name, describe_source(op.source.as_ref()), op.options, op.paused, op.accept_loss,
        op.reversed.len()
    );
    v1::DescribeMirrorsRequest: P::cluster(Describe), not_audited;
    v1::PromoteMirrorRequest: P::cluster(Alter), audited;
    v1::DeleteMirrorRequest: P::cluster(Alter), audited;
    v1::VerifyMirrorRequest: P::cluster(Describe).and(P::topic(Read, &op.topic)), not_audited;
    v1::RollBackMirrorRequest: P::cluster(Alter).and(P::topic(Read, &op.topic)), audited;

    // Schemas. The registry authorizes each subject, and audits only the requests that change it.
    v1::CallRegistryRequest: P::PerResource, not_audited;
    v1::ReadRegistryRequest: P::PerResource, not_audited;

    // Between nodes
    internal::WriteRequest: P::Node, not_audited;
    internal::MirrorRequest: P::Node, not_audited;
    internal::FlushNodeRequest: P::Node, not_audited;
    internal::CoordinateRequest: P::Node, not_audited;
    internal::WriteMarkerRequest: P::Node, not_audited;
    internal::ShareRequest: P::Node, not_audited;
    internal::HoldRequest: P::Node, not_audited;
}

fn produce(request: &v1::ProduceRequest) -> P<'_> {
    match &*request.transactional_id {
        "" => P::topic(Write, &request.topic),
        id => P::transactional_id(Write, id).and(P::topic(Write, &request.topic)),
    }
}

/// A wildcard on topics must not let a user empty the audit log, or the coordinators' state.
fn change_topic(operation: Operation, name: &str) -> P<'_> {
    let on_topic = P::topic(operation, name);
    if is_internal_topic(name) { on_topic.and(P::cluster(Alter)) } else { on_topic }
}

/// A hidden topic that is named is rejected, because a client would wait for an omitted one.
fn named_topics(topics: &[String]) -> P<'_> {
    P::PerResource.and_topics(Describe, topics.iter().filter(|name| !name.is_empty()))
}

/// The nodes write dead letters on the caller's behalf.
fn alter_share_group<'a>(
    group: &'a str,
    options: Option<&'a v1::ShareGroupOptions>,
    topics: impl IntoIterator<Item = &'a String>,
) -> P<'a> {
    let dead_letters = options.and_then(|set| set.dead_letter_topic.as_ref());
    P::group(Alter, group)
        .and_topics(Write, dead_letters.filter(|topic| !topic.is_empty()))
        .and_topics(Read, topics)
}
