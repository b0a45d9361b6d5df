//! Operators' calls, as the active controller on this node handles them. A new call needs a
//! line in `calls!`, a member in both messages of `Administer`, and an arm in [`command`], in
//! [`answer`] and in [`fencing::fence_check`].
//!
//! A call that changes metadata carries a request id and is executed once
//! (`controller::requests`). If the client sent none, its node adds one, so that it can ask
//! the next controller when an answer is lost. Changes of the quorum's members have no id:
//! they request a state, and find out which part of it is already there.
//!
//! Not its job: finding the controller (`client`), and decisions (`controller`).

use crate::active_controller::{
    access_wire, autopilot_calls, autopilot_wire, fencing, quiesce, wire,
};
use crate::context::Context;
use crate::context::local_controller::Submitted;
use crate::controller::{
    Command, MirrorCommand, Precondition, PurgeTopic, RemoteCommand, Reply, Requested,
    RestoreTopic, UpdateDeletedTopic,
};
use crate::membership::voters;
use bytes::Bytes;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, RequestId, TopicId};
use std::sync::Arc;

/// Any operator's call, as a wire message.
pub type Call = internal::administer_request::Call;

/// The answer to any of them, as a wire message.
pub(crate) type Answer = internal::administer_response::Answer;

/// An operator's call, for [`Metadata::administer`](crate::Metadata::administer).
pub trait AdminCall {
    /// The response to this call.
    type Response;

    /// Wraps the call for the wire.
    fn into_call(self) -> Call;

    /// Unwraps the response. `None` if the answer belongs to another call.
    fn response_of(answer: Answer) -> Option<Self::Response>;

    /// The response's header: which node answers, and as of which metadata.
    fn header(response: &mut Self::Response) -> &mut Option<v1::ResponseHeader>;
}

macro_rules! calls {
    ($($name:ident: $request:ty => $response:ty;)*) => {
        $(impl AdminCall for $request {
            type Response = $response;

            fn into_call(self) -> Call {
                Call::$name(self)
            }

            fn response_of(answer: Answer) -> Option<$response> {
                match answer {
                    Answer::$name(response) => Some(response),
                    _ => None,
                }
            }

            fn header(response: &mut $response) -> &mut Option<v1::ResponseHeader> {
                &mut response.header
            }
        })*
    };
}

calls! {
    CreateTopic: v1::CreateTopicRequest => v1::CreateTopicResponse;
    DeleteTopic: v1::DeleteTopicRequest => v1::DeleteTopicResponse;
    PurgeTopic: v1::PurgeTopicRequest => v1::PurgeTopicResponse;
    RestoreTopic: v1::RestoreTopicRequest => v1::RestoreTopicResponse;
    AlterTopicConfig: v1::AlterTopicConfigRequest => v1::AlterTopicConfigResponse;
    ElectLeader: v1::ElectLeaderRequest => v1::ElectLeaderResponse;
    AcceptLoss: v1::AcceptLossRequest => v1::AcceptLossResponse;
    CreatePartitions: v1::CreatePartitionsRequest => v1::CreatePartitionsResponse;
    DescribeQuorum: v1::DescribeQuorumRequest => v1::DescribeQuorumResponse;
    AddVoter: v1::AddVoterRequest => v1::AddVoterResponse;
    RemoveNode: v1::RemoveNodeRequest => v1::RemoveNodeResponse;
    ReplaceDisk: v1::ReplaceDiskRequest => v1::ReplaceDiskResponse;
    ReassignPartitions: v1::ReassignPartitionsRequest => v1::ReassignPartitionsResponse;
    CancelReassignments: v1::CancelReassignmentsRequest => v1::CancelReassignmentsResponse;
    UpgradeFeatures: v1::UpgradeFeaturesRequest => v1::UpgradeFeaturesResponse;
    DrainNode: v1::DrainNodeRequest => v1::DrainNodeResponse;
    DescribeAutopilot: v1::DescribeAutopilotRequest => v1::DescribeAutopilotResponse;
    AlterAutopilot: v1::AlterAutopilotRequest => v1::AlterAutopilotResponse;
    StartMoves: v1::StartMovesRequest => v1::StartMovesResponse;
    AlterConfig: v1::AlterConfigRequest => v1::AlterConfigResponse;
    AlterUser: v1::AlterUserRequest => v1::AlterUserResponse;
    DeleteUser: v1::DeleteUserRequest => v1::DeleteUserResponse;
    AlterAcls: v1::AlterAclsRequest => v1::AlterAclsResponse;
    AlterGroupConfig: internal::AlterGroupConfigRequest => internal::AlterGroupConfigResponse;
    CheckFence: internal::CheckFenceRequest => internal::CheckFenceResponse;
}

/// Commands that travel as MessagePack, because they carry metadata records.
macro_rules! packed_calls {
    ($($name:ident: $command:ty => $response:ty;)*) => {
        $(impl AdminCall for $command {
            type Response = $response;

            fn into_call(self) -> Call {
                let bytes = rmp_serde::to_vec_named(&self);
                Call::$name(bytes.expect("plain structs always serialise into memory").into())
            }

            fn response_of(answer: Answer) -> Option<Self::Response> {
                match answer {
                    Answer::$name(response) => Some(response),
                    _ => None,
                }
            }

            fn header(response: &mut Self::Response) -> &mut Option<v1::ResponseHeader> {
                &mut response.header
            }
        })*
    };
}

packed_calls! {
    Mirror: MirrorCommand => v1::AlterMirrorResponse;
    UpdateDeletedTopic: UpdateDeletedTopic => internal::UpdateDeletedTopicResponse;
    Remote: RemoteCommand => internal::RemoteResponse;
}

/// Handles a call with the controller on this node. NOT_CONTROLLER if it is not the active
/// one.
pub(crate) async fn decide_here(
    context: &Arc<Context>,
    call: Call,
    precondition: Option<Precondition>,
    fencing_token: Option<u64>,
) -> Result<Answer, ApiError> {
    let context = Arc::clone(context);
    let check = fencing::fence_check(&call, fencing_token);
    let fenced = |command| match check.clone() {
        Some(check) => Command::Fenced(check, Some(Box::new(command))),
        None => command,
    };
    // A call that is not a single command is checked before its first step.
    let check_fence = || async {
        let Some(check) = check.clone() else { return Ok(()) };
        context.local_controller.submit_here(Command::Fenced(check, None)).await.map(drop)
    };
    if let Call::AddVoter(_) | Call::RemoveNode(_) | Call::ReplaceDisk(_) | Call::CheckFence(_) =
        call
    {
        check_fence().await?;
    }
    match call {
        Call::CheckFence(_) => {
            let header = Some(context.header(context.image().offset));
            Ok(Answer::CheckFence(internal::CheckFenceResponse { header }))
        }
        Call::DescribeQuorum(_) => voters::describe(&context).await.map(Answer::DescribeQuorum),
        Call::AddVoter(request) => voters::add(context, request).await.map(Answer::AddVoter),
        Call::RemoveNode(request) => voters::remove(context, request).await.map(Answer::RemoveNode),
        Call::ReplaceDisk(request) => {
            voters::replace_disk(context, request).await.map(Answer::ReplaceDisk)
        }
        Call::DescribeAutopilot(_) => {
            autopilot_calls::describe(&context).await.map(Answer::DescribeAutopilot)
        }
        Call::StartMoves(request) => {
            let command = requested(&context, Call::StartMoves(request.clone()), precondition)?;
            let moves = autopilot_calls::start_moves(&context, request, fenced(command));
            moves.await.map(Answer::StartMoves)
        }
        call => {
            let _planning = match call {
                Call::ReassignPartitions(_)
                | Call::CancelReassignments(_)
                | Call::DrainNode(_)
                | Call::AlterAutopilot(_) => Some(context.autopilot.scheduler.lock().await),
                _ => None,
            };
            if let Call::ReassignPartitions(request) = &call {
                autopilot_calls::check_fit(&context, request.clone()).await?;
            }
            let mut command = requested(&context, call, precondition)?;
            if let Command::Remote(remote) = &mut command
                && let RemoteCommand::BeginRestore { topics, validate_only } = &mut **remote
            {
                check_fence().await?;
                autopilot_calls::begin_restore(&context, std::mem::take(topics), *validate_only)
                    .await?;
                let header = Some(context.header(context.image().offset));
                return Ok(Answer::Remote(internal::RemoteResponse { header }));
            }
            answer(&context, quiesce::submit(&context, fenced(command)).await?)
        }
    }
}

/// The request id chosen by the caller, empty if it chose none. `None` for calls without such
/// a field: they detect by themselves what is already done.
pub(crate) fn request_id(call: &mut Call) -> Option<&mut Bytes> {
    Some(match call {
        Call::CreateTopic(request) => &mut request.request_id,
        Call::PurgeTopic(request) => &mut request.request_id,
        Call::RestoreTopic(request) => &mut request.request_id,
        Call::DeleteTopic(request) => &mut request.request_id,
        Call::AlterTopicConfig(request) => &mut request.request_id,
        Call::ElectLeader(request) => &mut request.request_id,
        Call::CreatePartitions(request) => &mut request.request_id,
        Call::UpgradeFeatures(request) => &mut request.request_id,
        Call::DrainNode(request) => &mut request.request_id,
        Call::AlterConfig(request) => &mut request.request_id,
        Call::AlterGroupConfig(request) => &mut request.request_id,
        Call::ReassignPartitions(request) => &mut request.request_id,
        Call::CancelReassignments(request) => &mut request.request_id,
        Call::AlterUser(request) => &mut request.request_id,
        Call::DeleteUser(request) => &mut request.request_id,
        Call::AlterAcls(request) => &mut request.request_id,
        Call::AlterAutopilot(request) => &mut request.request_id,
        Call::StartMoves(request) => &mut request.request_id,
        Call::DescribeAutopilot(_)
        | Call::DescribeQuorum(_)
        | Call::AddVoter(_)
        | Call::RemoveNode(_)
        | Call::Mirror(_)
        | Call::Remote(_)
        | Call::UpdateDeletedTopic(_)
        | Call::AcceptLoss(_)
        | Call::CheckFence(_)
        | Call::ReplaceDisk(_) => return None,
    })
}

fn requested(
    context: &Context,
    mut call: Call,
    precondition: Option<Precondition>,
) -> Result<Command, ApiError> {
    let id = request_id(&mut call).map(std::mem::take).unwrap_or_default();
    let command = command(call, context.clock.now_ms())?;
    if id.is_empty() {
        return Ok(command);
    }
    let id = wire::id(RequestId::from_wire(&id), "a request id")?;
    Ok(Command::Requested(Requested {
        id,
        at_ms: context.clock.now_ms().unsigned_abs(),
        precondition,
        command: Box::new(command),
    }))
}

fn command(call: Call, now_ms: i64) -> Result<Command, ApiError> {
    Ok(match call {
        Call::CreateTopic(request) => wire::create_topic(request),
        Call::DeleteTopic(request) => Command::DeleteTopic { name: request.name },
        Call::AlterTopicConfig(request) => wire::alter_topic_config(request),
        Call::ElectLeader(request) => wire::elect_leader(request)?,
        Call::AcceptLoss(request) => Command::AcceptLoss(request.accept),
        Call::CreatePartitions(request) => wire::create_partitions(request),
        Call::UpgradeFeatures(request) => wire::upgrade_features(&request)?,
        Call::DrainNode(request) => wire::drain_node(&request),
        Call::AlterConfig(request) => wire::alter_config(request),
        Call::AlterGroupConfig(request) => wire::alter_group_config(request),
        Call::AlterAutopilot(request) => {
            Command::Placement(autopilot_wire::alteration(request, now_ms)?)
        }
        Call::StartMoves(request) => Command::Placement(autopilot_wire::goal(request.goal)?),
        // Queries and changes of the quorum's members are not commands.
        Call::DescribeAutopilot(_)
        | Call::DescribeQuorum(_)
        | Call::AddVoter(_)
        | Call::RemoveNode(_)
        | Call::CheckFence(_)
        | Call::ReplaceDisk(_) => return Err(unknown_call()),
        Call::ReassignPartitions(request) => wire::reassign_partitions(request),
        Call::CancelReassignments(request) => wire::cancel_reassignments(request),
        Call::AlterUser(request) => access_wire::alter_user(request)?,
        Call::DeleteUser(request) => {
            Command::DeleteUser { name: request.name, keep_acls: request.keep_acls }
        }
        Call::AlterAcls(request) => access_wire::alter_acls(request)?,
        Call::PurgeTopic(request) => Command::PurgeTopic(PurgeTopic {
            id: optional_id(&request.topic_id)?,
            name: request.name,
        }),
        Call::RestoreTopic(v1::RestoreTopicRequest {
            name,
            topic_id,
            new_name,
            accept_loss,
            ..
        }) => {
            let new_name = if new_name.is_empty() { name.clone() } else { new_name };
            Command::RestoreTopic(RestoreTopic {
                name,
                id: optional_id(&topic_id)?,
                new_name,
                accept_loss,
            })
        }
        Call::UpdateDeletedTopic(bytes) => {
            Command::UpdateDeletedTopic(rmp_serde::from_slice(&bytes).map_err(|_| unknown_call())?)
        }
        Call::Remote(bytes) => {
            Command::Remote(rmp_serde::from_slice(&bytes).map_err(|_| unknown_call())?)
        }
        Call::Mirror(bytes) => {
            Command::Mirror(rmp_serde::from_slice(&bytes).map_err(|_| unknown_call())?)
        }
    })
}

fn optional_id(bytes: &[u8]) -> Result<Option<TopicId>, ApiError> {
    (!bytes.is_empty()).then(|| wire::id(TopicId::from_wire(bytes), "a topic id")).transpose()
}

fn answer(context: &Context, submitted: Submitted) -> Result<Answer, ApiError> {
    let header = Some(context.header(submitted.offset));
    Ok(match submitted.reply {
        Reply::TopicCreated(planned) => {
            let topic = Some(wire::planned_metadata(&planned));
            Answer::CreateTopic(v1::CreateTopicResponse { header, topic })
        }
        Reply::TopicDeleted { topic_id } => {
            let topic_id = topic_id.to_wire().into();
            Answer::DeleteTopic(v1::DeleteTopicResponse { header, topic_id })
        }
        Reply::Losses { accepted, pending, earlier } => {
            Answer::AcceptLoss(v1::AcceptLossResponse { header, accepted, pending, earlier })
        }
        Reply::TopicPurged => Answer::PurgeTopic(v1::PurgeTopicResponse { header }),
        Reply::TopicRestored(planned) => {
            let topic = Some(wire::planned_metadata(&planned));
            Answer::RestoreTopic(v1::RestoreTopicResponse { header, topic })
        }
        Reply::DeletedTopicUpdated => {
            Answer::UpdateDeletedTopic(internal::UpdateDeletedTopicResponse { header })
        }
        Reply::TopicConfigAltered(planned) => {
            let topic = Some(wire::planned_metadata(&planned));
            Answer::AlterTopicConfig(v1::AlterTopicConfigResponse { header, topic })
        }
        Reply::Elected { index, partition, changed } => {
            let partition = Some(wire::partition_metadata(index, &partition));
            Answer::ElectLeader(v1::ElectLeaderResponse { header, partition, changed })
        }
        Reply::PartitionsCreated { planned, added } => {
            let topic = Some(wire::planned_metadata(&planned));
            Answer::CreatePartitions(v1::CreatePartitionsResponse { header, topic, added })
        }
        Reply::Reassigned { planned, changed } => {
            let topic = Some(wire::planned_metadata(&planned));
            Answer::ReassignPartitions(v1::ReassignPartitionsResponse { header, topic, changed })
        }
        Reply::ReassignmentCancelled { planned, cancelled } => {
            let topic = Some(wire::planned_metadata(&planned));
            let response = v1::CancelReassignmentsResponse { header, topic, cancelled };
            Answer::CancelReassignments(response)
        }
        Reply::Drain { changed, replicas, taken_back } => {
            let count = |number| u32::try_from(number).unwrap_or(u32::MAX);
            let (replicas, taken_back) = (count(replicas), count(taken_back));
            Answer::DrainNode(v1::DrainNodeResponse { header, changed, replicas, taken_back })
        }
        Reply::FeaturesUpgraded { level, changed } => {
            let level = level.0.into();
            Answer::UpgradeFeatures(v1::UpgradeFeaturesResponse { header, level, changed })
        }
        Reply::ConfigAltered { options } => {
            let options = options.into_iter().collect();
            Answer::AlterConfig(v1::AlterConfigResponse { header, options })
        }
        Reply::GroupConfigAltered => {
            Answer::AlterGroupConfig(internal::AlterGroupConfigResponse { header })
        }
        Reply::UserAltered { name, user } => {
            let user = Some(access_wire::user(name, &user));
            Answer::AlterUser(v1::AlterUserResponse { header, user })
        }
        Reply::UserDeleted { removed_acls } => Answer::DeleteUser(v1::DeleteUserResponse {
            header,
            removed_acls: removed_acls.try_into().ok(),
        }),
        Reply::AclsAltered { added, removed } => {
            let (added, removed) = (added as u32, removed as u32);
            Answer::AlterAcls(v1::AlterAclsResponse { header, added, removed })
        }
        Reply::PlacementChanged => Answer::AlterAutopilot(v1::AlterAutopilotResponse { header }),
        Reply::MirrorChanged => Answer::Mirror(v1::AlterMirrorResponse { header }),
        Reply::RemoteChanged => Answer::Remote(internal::RemoteResponse { header }),
        reply => return Err(wire::unexpected(&reply)),
    })
}

/// The call comes from another release and is unknown to this one.
pub(crate) fn unknown_call() -> ApiError {
    let what = "the controller's release does not support this request: expected one of those in \
         ottla.internal.v1.AdministerRequest";
    ApiError::invalid(what)
}

/// The answer is missing, or belongs to another call.
pub(crate) fn unknown_answer() -> ApiError {
    ApiError::new(ErrorReason::Internal, "the controller's response does not match the request")
}
