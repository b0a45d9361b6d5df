//! Every call of every gRPC service.

use super::Needs::{Nothing, Right, ToBeNode};
use super::{Caller, Guarded, NAME, Needs, PASSWORD, acl, local};
use crate::queues::redrive::letter;
use crate::tls::channel;
use anyhow::Context as _;
use bytes::{Buf as _, BufMut as _, Bytes};
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::process::wait_until;
use ottla_client::processing::{ProcessingError, redrive};
use ottla_client::{
    Append, NewTopic, PartitionReader, ProducerRecord, ReaderOptions, StartPosition,
};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{AUDIT_TOPIC, ApiError, FILE_DESCRIPTOR_SET};
use prost::Message;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A stream between nodes that is open says nothing by itself. What is refused is told at once.
const SILENCE: Duration = Duration::from_secs(1);

/// Far longer than any other answer takes.
const PATIENCE: Duration = Duration::from_secs(30);

/// Messages as they are.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// A call with a request that changes nothing that matters.
fn table() -> Vec<(&'static str, Bytes, Needs)> {
    fn body(message: impl Message) -> Bytes {
        message.encode_to_vec().into()
    }
    let name = || NAME.to_owned();
    // No such node, topic or user: what passes finds nothing to change.
    let nothing = Bytes::new;
    let produce = v1::ProduceRequest { topic: name(), ..Default::default() };
    let stream = v1::ProduceStreamRequest { request: Some(produce.clone()), ..Default::default() };
    let start = v1::ConsumeStart { topic: name(), offset: 99, ..Default::default() };
    let append = v1::AppendRequest { topic: name(), ..Default::default() };
    let (records, bytes) = (1, 1);
    let consume = v1::ConsumeRequest {
        start: Some(start),
        add_credit_records: records,
        add_credit_bytes: bytes,
    };
    // Without topics: it is refused for that, if not before.
    let start = v1::WorkStart { group: name(), ..Default::default() };
    let work = v1::WorkRequest { start: Some(start), ..Default::default() };
    let cluster = |operation| Right(operation, K::Cluster);
    let (topic, group) = (|op| Right(op, K::Topic), |op| Right(op, K::Group));
    let transactional_id = |operation| Right(operation, K::TransactionalId);
    vec![
        ("ottla.v1.LogService/Produce", body(produce), topic(O::Write)),
        ("ottla.v1.LogService/ProduceStream", body(stream), topic(O::Write)),
        (
            "ottla.v1.LogService/Fetch",
            body(v1::FetchRequest { topic: name(), ..Default::default() }),
            topic(O::Read),
        ),
        ("ottla.v1.LogService/Consume", body(consume), topic(O::Read)),
        (
            "ottla.v1.LogService/Search",
            body(v1::SearchRequest { topic: name(), until: Some(0), ..Default::default() }),
            topic(O::Read),
        ),
        ("ottla.v1.KeyService/Append", body(append.clone()), topic(O::All)),
        (
            "ottla.v1.KeyService/AppendMany",
            body(v1::AppendManyRequest { appends: vec![append] }),
            topic(O::All),
        ),
        (
            "ottla.v1.KeyService/ReadKey",
            body(v1::ReadKeyRequest { topic: name(), ..Default::default() }),
            topic(O::Read),
        ),
        (
            "ottla.v1.KeyService/DescribeKeyIndex",
            body(v1::DescribeKeyIndexRequest { topic: name(), ..Default::default() }),
            topic(O::Describe),
        ),
        (
            "ottla.v1.LogService/ListOffsets",
            body(v1::ListOffsetsRequest { topic: name(), position: 1, ..Default::default() }),
            topic(O::Describe),
        ),
        (
            "ottla.v1.LogService/DescribeLogs",
            body(v1::DescribeLogsRequest { topics: vec![name()], since_ms: None }),
            topic(O::Describe),
        ),
        (
            "ottla.v1.LogService/DeleteRecords",
            body(v1::DeleteRecordsRequest { topic: name(), ..Default::default() }),
            topic(O::Delete),
        ),
        (
            "ottla.v1.MetadataService/GetMetadata",
            body(v1::GetMetadataRequest { topics: vec![name()] }),
            topic(O::Describe),
        ),
        (
            "ottla.v1.MetadataService/WatchMetadata",
            body(v1::WatchMetadataRequest { topics: vec![name()] }),
            topic(O::Describe),
        ),
        ("ottla.v1.ProducerService/InitProducerId", nothing(), topic(O::Write)),
        (
            "ottla.v1.TopicService/CreateTopic",
            body(v1::CreateTopicRequest { name: name(), ..Default::default() }),
            topic(O::Create),
        ),
        (
            "ottla.v1.TopicService/DeleteTopic",
            // Of a group's name: there is no such topic, and no such right.
            body(v1::DeleteTopicRequest { name: name(), request_id: Bytes::from_static(b"short") }),
            topic(O::Delete),
        ),
        (
            "ottla.v1.TopicService/AlterTopicConfig",
            body(v1::AlterTopicConfigRequest { name: name(), ..Default::default() }),
            topic(O::AlterConfigs),
        ),
        (
            "ottla.v1.TopicService/CreatePartitions",
            body(v1::CreatePartitionsRequest { name: name(), ..Default::default() }),
            topic(O::Alter),
        ),
        ("ottla.v1.TopicService/ReassignPartitions", nothing(), cluster(O::Alter)),
        ("ottla.v1.TopicService/CancelReassignments", nothing(), cluster(O::Alter)),
        ("ottla.v1.TopicService/ListReassignments", nothing(), cluster(O::Describe)),
        ("ottla.v1.TopicService/ElectLeader", nothing(), cluster(O::Alter)),
        ("ottla.v1.TopicService/AcceptLoss", nothing(), cluster(O::Alter)),
        ("ottla.v1.TopicService/AcceptLoss", nothing(), cluster(O::Alter)),
        (
            "ottla.v1.TopicService/PurgeTopic",
            body(v1::PurgeTopicRequest {
                name: name(),
                topic_id: "short".into(),
                ..Default::default()
            }),
            topic(O::Delete),
        ),
        (
            "ottla.v1.TopicService/RestoreTopic",
            body(v1::RestoreTopicRequest { name: name(), ..Default::default() }),
            topic(O::Delete),
        ),
        ("ottla.v1.TopicService/ListDeletedTopics", nothing(), Nothing),
        ("ottla.v1.TopicService/ListTopics", nothing(), Nothing),
        (
            "ottla.v1.TopicService/DescribeTopic",
            body(v1::DescribeTopicRequest { name: name(), ..Default::default() }),
            topic(O::Describe),
        ),
        ("ottla.v1.ClusterService/GetClusterInfo", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/GetClusterHealth", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/CheckRestart", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/DescribeQuorum", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/AddVoter", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/RemoveNode", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/ReplaceDisk", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/DrainNode", nothing(), cluster(O::Alter)),
        (
            "ottla.v1.ClusterService/CallRegistry",
            body(v1::CallRegistryRequest {
                method: "DELETE".into(),
                path: format!("/subjects/{}-key", name()),
                body: String::new(),
            }),
            topic(O::Delete),
        ),
        (
            "ottla.v1.ClusterService/ReadRegistry",
            body(v1::ReadRegistryRequest { path: format!("/subjects/{}-value/versions", name()) }),
            topic(O::Read),
        ),
        ("ottla.v1.ClusterService/ListClients", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/DescribeAutopilot", nothing(), cluster(O::Describe)),
        ("ottla.v1.ClusterService/AlterAutopilot", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/StartMoves", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/UpgradeFeatures", nothing(), cluster(O::Alter)),
        ("ottla.v1.ClusterService/DescribeConfig", nothing(), cluster(O::DescribeConfigs)),
        ("ottla.v1.ClusterService/ListQuotas", nothing(), cluster(O::DescribeConfigs)),
        ("ottla.v1.ClusterService/SetQuota", nothing(), cluster(O::AlterConfigs)),
        ("ottla.v1.ClusterService/AlterConfig", nothing(), cluster(O::AlterConfigs)),
        (
            "ottla.v1.GroupService/FindCoordinator",
            body(v1::FindCoordinatorRequest { group: name() }),
            group(O::Describe),
        ),
        (
            "ottla.v1.GroupService/Heartbeat",
            body(v1::HeartbeatRequest { group: name(), ..Default::default() }),
            group(O::Read),
        ),
        (
            "ottla.v1.GroupService/CommitOffsets",
            body(v1::CommitOffsetsRequest { group: name(), ..Default::default() }),
            group(O::Read),
        ),
        (
            "ottla.v1.GroupService/FetchOffsets",
            body(v1::FetchOffsetsRequest { group: name(), ..Default::default() }),
            group(O::Describe),
        ),
        ("ottla.v1.GroupService/ListGroups", nothing(), Nothing),
        (
            "ottla.v1.GroupService/DescribeGroup",
            body(v1::DescribeGroupRequest { group: name() }),
            group(O::Describe),
        ),
        (
            "ottla.v1.GroupService/DescribeLag",
            body(v1::DescribeLagRequest { group: name() }),
            group(O::Describe),
        ),
        (
            "ottla.v1.GroupService/DeleteGroup",
            body(v1::DeleteGroupRequest { group: name(), ..Default::default() }),
            group(O::Delete),
        ),
        (
            "ottla.v1.TransactionService/InitTransactions",
            body(v1::InitTransactionsRequest { transactional_id: name(), ..Default::default() }),
            transactional_id(O::Write),
        ),
        (
            "ottla.v1.TransactionService/EndTransaction",
            body(v1::EndTransactionRequest { transactional_id: name(), ..Default::default() }),
            transactional_id(O::Write),
        ),
        ("ottla.v1.TransactionService/ListTransactions", nothing(), Nothing),
        (
            "ottla.v1.TransactionService/DescribeTransaction",
            body(v1::DescribeTransactionRequest { transactional_id: name() }),
            transactional_id(O::Describe),
        ),
        ("ottla.v1.TransactionService/AbortTransaction", nothing(), cluster(O::Alter)),
        ("ottla.v1.TransactionService/PauseCommits", nothing(), cluster(O::Alter)),
        (
            "ottla.v1.ShareGroupService/Work",
            body(work),
            Needs::GroupAnd(O::Read, (O::Read, K::Topic)),
        ),
        ("ottla.v1.ShareGroupService/ListShareGroups", nothing(), Nothing),
        (
            "ottla.v1.ShareGroupService/DescribeShareGroup",
            body(v1::DescribeShareGroupRequest { group: name() }),
            group(O::Describe),
        ),
        (
            "ottla.v1.ShareGroupService/AlterShareGroup",
            body(v1::AlterShareGroupRequest { group: name(), ..Default::default() }),
            group(O::Alter),
        ),
        (
            "ottla.v1.ShareGroupService/BindShareGroup",
            body(v1::BindShareGroupRequest { group: name(), topic: name(), ..Default::default() }),
            Needs::GroupAnd(O::Alter, (O::Read, K::Topic)),
        ),
        (
            "ottla.v1.ShareGroupService/ValidatePush",
            body(v1::ValidatePushRequest { group: name(), push: None }),
            Needs::GroupAnd(O::Alter, (O::Read, K::Group)),
        ),
        (
            "ottla.v1.ShareGroupService/AlterPush",
            body(v1::AlterPushRequest { group: name(), ..Default::default() }),
            Needs::GroupAnd(O::Alter, (O::Read, K::Group)),
        ),
        (
            "ottla.v1.ShareGroupService/ListJobs",
            body(v1::ListJobsRequest { group: name(), topic: name(), ..Default::default() }),
            Needs::GroupAnd(O::Describe, (O::Read, K::Topic)),
        ),
        (
            "ottla.v1.ShareGroupService/RestoreShareGroup",
            body(v1::RestoreShareGroupRequest { group: name(), ..Default::default() }),
            group(O::Alter),
        ),
        (
            "ottla.v1.ShareGroupService/CancelJobs",
            body(v1::CancelJobsRequest { group: name(), ..Default::default() }),
            group(O::Read),
        ),
        (
            "ottla.v1.ShareGroupService/DeleteShareGroup",
            body(v1::DeleteShareGroupRequest { group: name(), ..Default::default() }),
            group(O::Delete),
        ),
        (
            // The queue no longer exists. `a_redrive_needs_every_permission` covers the rest.
            "ottla.v1.ShareGroupService/RedriveDeadLetters",
            body(v1::RedriveDeadLettersRequest { group: name(), ..Default::default() }),
            group(O::Describe),
        ),
        ("ottla.v1.AccessService/AlterUser", nothing(), cluster(O::Alter)),
        ("ottla.v1.AccessService/DeleteUser", nothing(), cluster(O::Alter)),
        ("ottla.v1.AccessService/ListUsers", nothing(), cluster(O::Describe)),
        ("ottla.v1.AccessService/AlterAcls", nothing(), cluster(O::Alter)),
        ("ottla.v1.AccessService/DescribeCaller", nothing(), Nothing),
        ("ottla.v1.AccessService/ListAcls", nothing(), cluster(O::Describe)),
        ("ottla.v1.AccessService/CheckAccess", nothing(), cluster(O::Describe)),
        ("ottla.v1.MirrorService/CreateMirror", nothing(), cluster(O::Alter)),
        ("ottla.v1.MirrorService/AlterMirror", nothing(), cluster(O::Alter)),
        ("ottla.v1.MirrorService/DescribeMirrors", nothing(), cluster(O::Describe)),
        ("ottla.v1.MirrorService/PromoteMirror", nothing(), cluster(O::Alter)),
        ("ottla.v1.MirrorService/DeleteMirror", nothing(), cluster(O::Alter)),
        (
            "ottla.v1.BucketService/VerifyBucket",
            body(v1::VerifyBucketRequest { topic: name(), ..Default::default() }),
            topic(O::Read),
        ),
        ("ottla.v1.BucketService/RestoreCluster", nothing(), cluster(O::Alter)),
        (
            "ottla.v1.TopicService/BeginRestore",
            body(v1::BeginRestoreRequest {
                topics: vec![v1::begin_restore_request::Topic {
                    name: name(),
                    ..Default::default()
                }],
                ..Default::default()
            }),
            Needs::ClusterAndTopic(O::Describe, O::Create),
        ),
        (
            "ottla.v1.TopicService/RestoreOffsets",
            body(v1::RestoreOffsetsRequest { group: name(), ..Default::default() }),
            group(O::Read),
        ),
        ("ottla.v1.TopicService/FinishRestore", nothing(), cluster(O::Describe)),
        (
            "ottla.v1.LogService/ImportBatches",
            body(v1::ImportBatchesRequest { topic: name(), ..Default::default() }),
            Needs::ClusterAndTopic(O::Alter, O::Write),
        ),
        (
            "ottla.v1.MirrorService/VerifyMirror",
            body(v1::VerifyMirrorRequest { topic: name(), ..Default::default() }),
            Needs::ClusterAndTopic(O::Describe, O::Read),
        ),
        (
            "ottla.v1.MirrorService/RollBackMirror",
            body(v1::RollBackMirrorRequest { topic: name(), ..Default::default() }),
            Needs::ClusterAndTopic(O::Alter, O::Read),
        ),
        (
            "ottla.v1.BucketService/RestoreBucketTopic",
            body(v1::RestoreBucketTopicRequest { topic: name(), ..Default::default() }),
            Needs::ClusterAndTopic(O::Alter, O::Read),
        ),
        ("ottla.v1.BucketService/FlushBucket", nothing(), cluster(O::Alter)),
        ("ottla.v1.BucketService/DescribeRecoveryPoint", nothing(), cluster(O::Describe)),
        ("ottla.v1.AccessService/ExportAccess", nothing(), cluster(O::Alter)),
        ("ottla.v1.AccessService/ImportAccess", nothing(), cluster(O::Alter)),
        ("ottla.internal.v1.LogNodeService/Write", nothing(), ToBeNode),
        ("ottla.internal.v1.BucketNodeService/FlushNode", nothing(), ToBeNode),
        ("ottla.internal.v1.RaftService/AppendEntries", nothing(), ToBeNode),
        ("ottla.internal.v1.RaftService/Vote", nothing(), ToBeNode),
        ("ottla.internal.v1.RaftService/InstallSnapshot", nothing(), ToBeNode),
        ("ottla.internal.v1.RaftService/TransferLeader", nothing(), ToBeNode),
        ("ottla.internal.v1.RaftService/Introduce", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/RegisterBroker", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/Heartbeat", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/Ping", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/AlterPartition", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/ReportOffline", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/ReportLogs", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/ReportUsage", nothing(), ToBeNode),
        ("ottla.internal.v1.ReplicationService/HashRecords", nothing(), ToBeNode),
        ("ottla.internal.v1.ReplicationService/ReadKeyIndex", nothing(), ToBeNode),
        ("ottla.internal.v1.ReplicationService/ReadReplica", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/AllocateProducerIds", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/Administer", nothing(), ToBeNode),
        ("ottla.internal.v1.ControllerService/ReadIndex", nothing(), ToBeNode),
        ("ottla.internal.v1.ReplicationService/Replicate", nothing(), ToBeNode),
        ("ottla.internal.v1.ReplicationService/HoldWrites", nothing(), ToBeNode),
        ("ottla.internal.v1.TransactionService/Coordinate", nothing(), ToBeNode),
        ("ottla.internal.v1.TransactionService/WriteMarker", nothing(), ToBeNode),
        ("ottla.internal.v1.ShareCoordinatorService/Share", nothing(), ToBeNode),
        ("ottla.internal.v1.ShareCoordinatorService/Hold", nothing(), ToBeNode),
        ("ottla.internal.v1.MirrorNodeService/Mirror", nothing(), ToBeNode),
        // Published, and for probes.
        ("grpc.health.v1.Health/Check", nothing(), Nothing),
        ("grpc.health.v1.Health/Watch", nothing(), Nothing),
    ]
}

/// All calls that there are.
fn all_calls() -> anyhow::Result<BTreeSet<String>> {
    let mut calls = BTreeSet::new();
    for descriptors in [FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET] {
        for file in prost_types::FileDescriptorSet::decode(descriptors)?.file {
            for service in &file.service {
                for method in &service.method {
                    calls.insert(format!(
                        "{}.{}/{}",
                        file.package(),
                        service.name(),
                        method.name()
                    ));
                }
            }
        }
    }
    Ok(calls)
}

/// Whether the call is refused for want of a right.
async fn is_refused(
    channel: &Channel,
    user: Option<&str>,
    path: &str,
    message: Bytes,
) -> anyhow::Result<bool> {
    let mut request = Request::new(tokio_stream::once(message));
    if let Some(user) = user {
        use base64::Engine as _;
        let login = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{PASSWORD}"));
        request.metadata_mut().insert("authorization", format!("Basic {login}").parse()?);
    }
    let mut client = Grpc::new(channel.clone());
    client.ready().await?;
    let first = async {
        let path = format!("/{path}").parse().expect("a path");
        client.streaming(request, path, Raw).await?.into_inner().message().await
    };
    let wait = if path.contains(".internal.") { SILENCE } else { PATIENCE };
    let error = match timeout(wait, first).await {
        Err(silent) if wait == PATIENCE => return Err(silent).with_context(|| path.to_owned()),
        Err(_) => return Ok(false),
        Ok(Err(status)) => Some(ApiError::from_status(&status)),
        Ok(Ok(Some(answer))) if path.ends_with("/ProduceStream") => {
            match v1::ProduceStreamResponse::decode(answer)?.outcome {
                Some(v1::produce_stream_response::Outcome::Error(error)) => Some(error.into()),
                _ => None,
            }
        }
        Ok(Ok(Some(response))) if path.ends_with("/AppendMany") => {
            match v1::AppendManyResponse::decode(response)?.results.remove(0).outcome {
                Some(v1::append_result::Outcome::Error(error)) => Some(error.into()),
                _ => None,
            }
        }
        Ok(Ok(_)) => None,
    };
    Ok(error.is_some_and(|error| matches!(error.reason, R::AccessDenied | R::AuthenticationFailed)))
}

#[tokio::test]
async fn every_grpc_call_needs_its_right() -> anyhow::Result<()> {
    let table = table();
    let known: BTreeSet<String> = table.iter().map(|(call, ..)| (*call).to_owned()).collect();
    assert_eq!(known, all_calls()?, "each call needs a row");

    let guarded = Guarded::start().await?;
    guarded.allow("alice", O::Describe, K::Topic, NAME).await?;
    assert_eq!(guarded.seen_by("alice").await?, [NAME]);
    assert!(guarded.seen_by("eve").await?.is_empty(), "nothing is shown to her");
    guarded.prepare(Caller::AliceRevoked, Right(O::Describe, K::Topic)).await?;
    let address = local(&guarded.cluster.nodes()[0].address())?;
    let plain = channel(&guarded.plain, &address).await?;
    let eve = channel(&guarded.plain, &address).await?;
    let alice = channel(&guarded.plain, &address).await?;
    let node = channel(&guarded.node, &address).await?;
    for (call, message, needs) in table {
        for caller in Caller::ALL {
            guarded.prepare(caller, needs).await?;
            let (channel, user) = match caller {
                Caller::Nobody => (&plain, None),
                Caller::Eve => (&eve, Some("eve")),
                Caller::Alice | Caller::AliceRevoked => (&alice, Some("alice")),
                Caller::Node => (&node, None),
            };
            let refused = is_refused(channel, user, call, message.clone()).await?;
            assert_eq!(
                !refused,
                caller.may(needs),
                "{caller:?} calls {call}, which needs {needs:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_append_needs_read_and_write() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let needed = [O::Read, O::Write].map(|operation| acl("alice", operation, K::Topic, NAME));
    guarded.admin.alter_acls(needed.to_vec(), vec![]).await?;
    let topic = guarded.client_as("alice").await?.keys(NAME);
    let append = || topic.append(Append::new([ProducerRecord::value("")]).expect_end(0, 0));
    append().await?;
    for missing in needed {
        guarded.admin.alter_acls(vec![], vec![missing.clone()]).await?;
        assert!(
            append().await.is_err_and(|error| error.is(R::AccessDenied)),
            "without {missing:?}"
        );
        guarded.admin.alter_acls(vec![missing], vec![]).await?;
    }
    Ok(())
}

/// Other ACLs apply to the new name, so the caller must be allowed to read the records already.
#[tokio::test]
async fn a_restore_under_another_name_needs_every_permission() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let admin = &guarded.admin;
    admin.delete_topic(NAME).await?;
    let needed = [(O::Delete, NAME), (O::Read, NAME), (O::Create, "new")]
        .map(|(operation, name)| acl("alice", operation, K::Topic, name));
    admin.alter_acls(needed.to_vec(), vec![]).await?;
    let alice = guarded.admin_as("alice").await?;
    let request = v1::RestoreTopicRequest {
        name: NAME.into(),
        new_name: "new".into(),
        accept_loss: true,
        ..Default::default()
    };
    for missing in needed {
        admin.alter_acls(vec![], vec![missing.clone()]).await?;
        let result = alice.restore_topic(request.clone()).await;
        assert!(result.is_err_and(|error| error.is(R::AccessDenied)), "without {missing:?}");
        admin.alter_acls(vec![missing], vec![]).await?;
    }
    assert_eq!(alice.restore_topic(request).await?.name, "new");
    Ok(())
}

/// The nodes write dead letters and keep jobs with their own rights.
#[tokio::test]
async fn a_queue_is_no_way_around_the_rights_of_a_topic() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.allow("alice", O::Alter, K::Group, NAME).await?;
    let alice = guarded.admin_as("alice").await?;
    let into =
        v1::ShareGroupOptions { dead_letter_topic: Some("dead".into()), ..Default::default() };
    let refused = alice.alter_share_group(NAME, into.clone(), false).await;
    assert!(refused.is_err_and(|error| error.is(R::AccessDenied)));
    guarded.allow("alice", O::Write, K::Topic, "dead").await?;
    let refused = alice.alter_share_group(NAME, into.clone(), false).await;
    assert!(refused.is_err_and(|error| error.is(R::AccessDenied)), "it does not exist");
    guarded.allow("alice", O::Create, K::Topic, "dead").await?;
    alice.alter_share_group(NAME, into, false).await?;
    let refused = alice.subscribe_share_group(NAME, [NAME]).await;
    assert!(refused.is_err_and(|error| error.is(R::AccessDenied)));
    guarded.allow("alice", O::Read, K::Topic, NAME).await?;
    Ok(alice.subscribe_share_group(NAME, [NAME]).await?)
}

#[tokio::test]
async fn cancelling_jobs_does_not_reveal_which_topics_exist() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.admin.subscribe_share_group("queue", [NAME]).await?;
    guarded.allow("alice", O::Read, K::Group, "queue").await?;
    let alice = guarded.client_as("alice").await?.admin();
    for topic in [NAME, "missing"] {
        let error = alice.cancel_jobs("queue", topic, None).await.expect_err("it is hidden");
        assert!(error.is(R::AccessDenied), "{topic}: {error}");
    }
    guarded.allow("alice", O::Describe, K::Topic, NAME).await?;
    assert_eq!(alice.cancel_jobs("queue", NAME, None).await?, 0);
    Ok(())
}

/// The node reads, writes and commits with its own certificate, so it must check for the caller.
#[tokio::test]
async fn a_redrive_needs_every_permission() -> anyhow::Result<()> {
    const DEAD: &str = "t-dead";
    let guarded = Guarded::start().await?;
    let admin = &guarded.admin;
    admin.create_topic(NewTopic::new(DEAD, 1)).await?;
    admin.subscribe_share_group(NAME, [NAME]).await?;
    let node = &guarded.client;
    node.producer().send_and_wait(DEAD, letter(NAME, "key", "failed")).await?;
    let needed = [
        acl("alice", O::Describe, K::Group, NAME),
        acl("alice", O::Read, K::Group, "t-redrive"),
        acl("alice", O::Read, K::Topic, DEAD),
        acl("alice", O::Write, K::Topic, NAME),
    ];
    // Describe is not enough for any of the last three.
    let describe = [(K::Group, "t-redrive"), (K::Topic, DEAD), (K::Topic, NAME)]
        .map(|(kind, name)| acl("alice", O::Describe, kind, name));
    admin.alter_acls([&needed[..], &describe].concat(), vec![]).await?;
    let alice = guarded.client_as("alice").await?;
    let producer = alice.producer();
    for missing in needed {
        admin.alter_acls(vec![], vec![missing.clone()]).await?;
        let result = redrive(&alice, &producer, NAME, DEAD, "").await;
        let is_denied =
            matches!(&result, Err(ProcessingError::Producer(error)) if error.is(R::AccessDenied));
        assert!(is_denied, "without {missing:?}: {result:?}");
        admin.alter_acls(vec![missing], vec![]).await?;
    }
    assert_eq!(node.offset_of(NAME, 0, StartPosition::End).await?, 0);
    assert_eq!(redrive(&alice, &producer, NAME, DEAD, "").await?, 1);
    wait_until("the redrive is in the audit log", async || {
        let options = ReaderOptions::default();
        let end = node.offset_of(AUDIT_TOPIC, 0, StartPosition::End).await?;
        let reader = PartitionReader::open(node, AUDIT_TOPIC, 0, StartPosition::Start, options);
        let mut reader = reader.await?.read_until(end);
        while let Some(batch) = reader.next_batch().await? {
            for record in &batch.records {
                let event: serde_json::Value = record.json()?;
                let action = event["action"].as_str().unwrap_or_default();
                if action.contains("Redrive") && event["outcome"] == "done" {
                    assert_eq!(event["user"], "alice");
                    return Ok(());
                }
            }
        }
        anyhow::bail!("no such event")
    })
    .await
}
