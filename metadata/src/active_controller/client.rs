//! Calls to the active controller, on whichever node it is. Finds it through the quorum's
//! leader, follows it when it moves, and waits while there is none.

use crate::active_controller::administration::{self, Answer, Call};
use crate::active_controller::{autopilot, fencing, service, wire};
use crate::context::Context;
use crate::context::controller_connection::{Client, Place, connect};
use crate::controller::{
    AlterPartition, Command, PartitionOutcome, Precondition, RegisterBroker, Reply, ReportLogs,
    ReportOffline,
};
use crate::planner::UsageReport;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, MetadataOffset, NodeId, RequestId};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Status};

/// Pause before the controller is asked again if the quorum's status has not changed: it may
/// be about to become active.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Whether nothing was done, so that another node may be asked, or the same one again a little
/// later.
fn asks_for_another(error: &ApiError) -> bool {
    matches!(
        error.reason,
        ErrorReason::NotController
            | ErrorReason::ControllerNotAvailable
            | ErrorReason::ShuttingDown
    )
}

/// The active controller, ready to take a call.
enum Reached {
    Here,
    There(Box<Client>),
}

/// Whether a call may be repeated when the outcome of an attempt is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repeat {
    /// The call has a request id, or changes nothing.
    Safe,
    /// The caller must look at the image before it repeats the call.
    Unsafe,
}

impl Repeat {
    /// Whether to repeat after this error. An answer in time is final. A call that was lost
    /// with the controller's leadership, or with the connection, may be repeated.
    fn allows(self, error: &ApiError) -> bool {
        self == Self::Safe && error.reason == ErrorReason::LeadershipLost
    }
}

/// Calls the active controller, and retries until `deadline` while it is elsewhere or unknown.
/// If the outcome of one attempt is unknown, the result is definite only if a later attempt
/// was answered.
///
/// Not an `AsyncFn`: the future of such a call cannot be proven to be `Send`.
async fn call<T, F>(
    context: &Context,
    deadline: Instant,
    repeat: Repeat,
    attempt: impl Fn(Reached) -> F,
) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, ApiError>> + Send,
{
    let mut quorum = context.quorum.subscribe();
    let mut in_doubt = None;
    loop {
        let leader = quorum.borrow_and_update().leader;
        let outcome = match context.place_of(leader) {
            None => Err(context.local_controller.not_controller()),
            Some(place) => {
                match reach(context, place, deadline, &mut quorum).await {
                    Err(unreachable) => Err(unreachable),
                    Ok(reached) => tokio::select! {
                        biased; // A late answer still counts.
                        outcome = attempt(reached) => outcome,
                        () = tokio::time::sleep_until(deadline) => Err(ApiError::new(
                            ErrorReason::RequestTimedOut,
                            "the controller did not respond in time",
                        )),
                        // A controller that hangs may never answer.
                        () = leader_changed(&mut quorum, leader) => Err(ApiError::new(
                            ErrorReason::LeadershipLost,
                            "the controller was replaced before it responded",
                        )),
                    },
                }
            }
        };
        if outcome.as_ref().is_err_and(|error| error.fencing_token().is_none()) {
            context.controller_connection.forget();
        }
        let error = match outcome {
            Err(error) if asks_for_another(&error) => error,
            Err(error) if repeat.allows(&error) => in_doubt.insert(error).clone(),
            // The fence rejects a repeated call without saying whether it was executed before.
            Err(error) if error.fencing_token().is_some() => return Err(in_doubt.unwrap_or(error)),
            outcome => return outcome,
        };
        tokio::select! {
            biased; // After a freeze everything is ready, and an expired call must not be retried.
            () = tokio::time::sleep_until(deadline) => return Err(in_doubt.unwrap_or(error)),
            () = context.stop.cancelled() => return Err(in_doubt.unwrap_or(error)),
            () = leader_changed(&mut quorum, leader) => {}
            () = tokio::time::sleep(RETRY_PAUSE) => {}
        }
    }
}

/// Returns the kept connection to the controller, or opens one. Gives up at `deadline`, or if
/// the leader changes first. No request was sent in either case.
async fn reach(
    context: &Context,
    place: Place,
    deadline: Instant,
    quorum: &mut tokio::sync::watch::Receiver<crate::status::QuorumStatus>,
) -> Result<Reached, ApiError> {
    let Place::There(node_id, peer) = place else { return Ok(Reached::Here) };
    if let Some(client) = context.controller_connection.to(node_id, &peer) {
        return Ok(Reached::There(Box::new(client)));
    }
    let grace = context.graces.for_node(node_id);
    let given_up = |why: &str| {
        let what = format!("node {node_id} did not accept a connection {why}");
        Err(ApiError::new(ErrorReason::ControllerNotAvailable, what))
    };
    let (network, identity) = (&context.options.network, context.identity.cluster());
    tokio::select! {
        biased;
        client = connect(network, identity, node_id, &peer, grace) => client.map(|client| {
            context.controller_connection.keep(node_id, peer, &client);
            Reached::There(Box::new(client))
        }),
        () = tokio::time::sleep_until(deadline) => given_up("in time"),
        () = leader_changed(quorum, Some(node_id)) => given_up("before it was replaced"),
    }
}

async fn leader_changed(
    quorum: &mut tokio::sync::watch::Receiver<crate::status::QuorumStatus>,
    leader: Option<NodeId>,
) {
    if quorum.wait_for(|status| status.leader != leader).await.is_err() {
        // This node is shutting down, which ends the caller's wait in another way.
        std::future::pending::<()>().await;
    }
}

pub(crate) async fn register(
    context: &Context,
    place: &Place,
    request: &RegisterBroker,
) -> Result<BrokerEpoch, ApiError> {
    match place {
        Place::Here => service::register(context, request.clone()).await,
        Place::There(node_id, peer) => {
            let grace = context.graces.for_node(*node_id);
            let mut client = connect(
                &context.options.network,
                context.identity.cluster(),
                *node_id,
                peer,
                grace,
            )
            .await?;
            let response = client.register_broker(wire::registration_request(request)).await;
            let response = response.map_err(|status| ApiError::from_status(&status))?;
            Ok(BrokerEpoch(response.into_inner().broker_epoch))
        }
    }
}

/// Unwraps a response. After a broken connection the outcome of the call is unknown.
fn outcome<T>(answer: Result<tonic::Response<T>, Status>) -> Result<T, ApiError> {
    answer.map(tonic::Response::into_inner).map_err(|status| {
        let error = ApiError::from_status(&status);
        let broke = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
        if broke && error.reason == ErrorReason::Internal {
            let what = format!("the connection to the controller failed: {}", error.message);
            return ApiError::new(ErrorReason::LeadershipLost, what);
        }
        error
    })
}

/// Has the active controller execute an operator's call. Adds a request id if there is none,
/// so that this node can safely repeat the call.
pub(crate) async fn administer(
    context: &Arc<Context>,
    mut call: Call,
    precondition: Option<Precondition>,
    deadline: Instant,
) -> Result<Answer, ApiError> {
    if let Some(id) = administration::request_id(&mut call)
        && id.is_empty()
    {
        *id = RequestId::random().to_wire().into();
    }
    let fencing_token = fencing::fencing_token();
    let attempt = |controller| {
        let (call, precondition) = (call.clone(), precondition.clone());
        async move {
            match controller {
                Reached::Here => {
                    administration::decide_here(context, call, precondition, fencing_token).await
                }
                Reached::There(mut client) => {
                    let precondition = precondition.map(wire::precondition_to_wire);
                    let message = internal::AdministerRequest {
                        call: Some(call),
                        precondition,
                        fencing_token,
                    };
                    let mut request = tonic::Request::new(message);
                    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
                    let response = outcome(client.administer(request).await)?;
                    response.answer.ok_or_else(administration::unknown_answer)
                }
            }
        }
    };
    self::call(context, deadline, Repeat::Safe, attempt).await
}

/// Read index for a linearizable read: the offset that this node must have applied before it
/// answers a request made now. Every failure becomes CONTROLLER_NOT_AVAILABLE, as this node's
/// own image may be stale.
pub(crate) async fn read_index(
    context: &Context,
    deadline: Instant,
) -> Result<MetadataOffset, ApiError> {
    let attempt = |controller| async move {
        match controller {
            Reached::Here => service::read_index(context).await,
            Reached::There(mut client) => {
                let mut request = tonic::Request::new(internal::ReadIndexRequest {});
                request.set_timeout(deadline.saturating_duration_since(Instant::now()));
                Ok(MetadataOffset(outcome(client.read_index(request).await)?.metadata_offset))
            }
        }
    };
    call(context, deadline, Repeat::Safe, attempt).await.map_err(|error| {
        let what = format!("current metadata cannot be confirmed without a controller: {error}");
        ApiError::new(ErrorReason::ControllerNotAvailable, what)
    })
}

pub(crate) async fn alter_partition(
    context: &Context,
    request: AlterPartition,
    deadline: Instant,
) -> Result<Vec<PartitionOutcome>, ApiError> {
    let request = &request;
    let attempt = |controller| async move {
        match controller {
            Reached::Here => {
                let command = Command::AlterPartition(request.clone());
                match context.local_controller.submit_here(command).await?.reply {
                    Reply::Altered(outcomes) => Ok(outcomes),
                    reply => Err(wire::unexpected(&reply)),
                }
            }
            Reached::There(mut client) => {
                let response = client.alter_partition(wire::alteration_request(request)).await;
                let response = response.map_err(|status| ApiError::from_status(&status))?;
                wire::alteration_outcomes(response.into_inner())
            }
        }
    };
    call(context, deadline, Repeat::Unsafe, attempt).await
}

pub(crate) async fn report_offline(
    context: &Context,
    request: ReportOffline,
    deadline: Instant,
) -> Result<(), ApiError> {
    let request = &request;
    let attempt = |controller| async move {
        match controller {
            Reached::Here => {
                let command = Command::ReportOffline(request.clone());
                context.local_controller.submit_here(command).await.map(drop)
            }
            Reached::There(mut client) => {
                let response = client.report_offline(wire::report_request(request)).await;
                response.map(drop).map_err(|status| ApiError::from_status(&status))
            }
        }
    };
    call(context, deadline, Repeat::Safe, attempt).await
}

pub(crate) async fn report_logs(
    context: &Context,
    request: &ReportLogs,
    deadline: Instant,
) -> Result<(), ApiError> {
    let attempt = |controller| async move {
        match controller {
            Reached::Here => context
                .local_controller
                .submit_here(Command::ReportLogs(request.clone()))
                .await
                .map(drop),
            Reached::There(mut client) => {
                let report =
                    rmp_serde::to_vec_named(request).expect("plain structs serialise").into();
                let response = client.report_logs(internal::ReportLogsRequest { report }).await;
                response.map(drop).map_err(|status| ApiError::from_status(&status))
            }
        }
    };
    call(context, deadline, Repeat::Safe, attempt).await
}

pub(crate) async fn report_usage(
    context: &Context,
    epoch: BrokerEpoch,
    report: &Arc<UsageReport>,
    deadline: Instant,
) -> Result<(), ApiError> {
    let node = context.options.node_id;
    let attempt = |controller| async move {
        match controller {
            Reached::Here => autopilot::receive(context, (node, epoch), Arc::clone(report)).await,
            Reached::There(mut client) => {
                let report =
                    rmp_serde::to_vec_named(&**report).expect("plain structs serialise").into();
                let request =
                    internal::ReportUsageRequest { node_id: node.0, broker_epoch: epoch.0, report };
                outcome(client.report_usage(request).await).map(drop)
            }
        }
    };
    call(context, deadline, Repeat::Safe, attempt).await
}

/// Repeated after an unknown outcome. That may lose a block of ids, which is harmless.
pub(crate) async fn allocate_producer_ids(
    context: &Context,
    broker_epoch: BrokerEpoch,
    deadline: Instant,
) -> Result<Range<i64>, ApiError> {
    let node_id = context.options.node_id;
    let attempt = |controller| async move {
        match controller {
            Reached::Here => service::allocate_producer_ids(context, node_id, broker_epoch).await,
            Reached::There(mut client) => {
                let (node_id, broker_epoch) = (node_id.0, broker_epoch.0);
                let request = internal::AllocateProducerIdsRequest { node_id, broker_epoch };
                let answer = outcome(client.allocate_producer_ids(request).await)?;
                Ok(answer.first_producer_id..answer.end_producer_id)
            }
        }
    };
    call(context, deadline, Repeat::Safe, attempt).await
}
