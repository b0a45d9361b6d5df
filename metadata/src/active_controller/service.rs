//! The controller service of this node. Passes other nodes' registrations, heartbeats and
//! changes to the active controller if it is here. Otherwise every call gets NOT_CONTROLLER
//! with a hint.

use crate::active_controller::{administration, autopilot, liveness, wire};
use crate::context::Context;
use crate::context::controller_connection::IDENTITY_HEADER;
use crate::context::heartbeat_streams::OpenStream;
use crate::controller::{Command, Heartbeat, Reply};
use crate::health::sidelining::{DiskState, Fitness};
use crate::quorum::config::millis;
use crate::records::FeatureLevel;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use ottla_proto::internal::v1 as internal;
use ottla_proto::internal::v1::controller_service_server::{
    ControllerService, ControllerServiceServer,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, MetadataOffset, NodeId, STANDARD_MESSAGE_BYTES};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Answers queued for one broker. It sends the next heartbeat only after the last one was
/// answered.
const QUEUED_ANSWERS: usize = 4;

/// Serves [`ControllerService`]. Made by
/// [`Metadata::controller_service`](crate::Metadata::controller_service).
#[derive(Clone)]
pub struct ControllerRpc {
    pub(crate) context: Arc<Context>,
}

impl ControllerRpc {
    pub(crate) fn server(context: Arc<Context>) -> ControllerServiceServer<Self> {
        ControllerServiceServer::new(Self { context })
            .max_decoding_message_size(STANDARD_MESSAGE_BYTES)
            .max_encoding_message_size(STANDARD_MESSAGE_BYTES)
    }

    /// Rejects a node of another cluster. That node retries, and finds its own controller.
    fn accept<T>(&self, request: Request<T>) -> Result<T, ApiError> {
        let theirs = request.metadata().get(IDENTITY_HEADER);
        match theirs.zip(self.context.identity.cluster()) {
            Some((theirs, own)) if *theirs != own.to_string() => {
                let message =
                    format!("this controller has the cluster identity {own}, not {theirs:?}");
                Err(ApiError::new(ErrorReason::ControllerNotAvailable, message))
            }
            _ => Ok(request.into_inner()),
        }
    }
}

/// Registers a broker with the controller on this node. Also records its data directory if
/// none is on record yet.
pub(crate) async fn register(
    context: &Context,
    mut request: crate::controller::RegisterBroker,
) -> Result<BrokerEpoch, ApiError> {
    let (node_id, directory) = (request.node_id, request.directory);
    context.arbiter.lock().receive(node_id, Fitness::default());
    let known = context.image().brokers.get(&node_id).map(|broker| broker.epoch);
    request.previous_stream_open =
        known.is_some_and(|epoch| context.heartbeat_streams.is_open(node_id, epoch));
    let submitted = context.local_controller.submit_here(Command::RegisterBroker(request)).await?;
    let Reply::Registered { broker_epoch, .. } = submitted.reply else {
        return Err(wire::unexpected(&submitted.reply));
    };
    if !context.image().voter_directories.contains_key(&node_id) {
        let record = Command::RecordVoterDirectory { node_id, directory };
        context.local_controller.submit_here(record).await?;
    }
    Ok(broker_epoch)
}

pub(crate) async fn beat(
    context: &Context,
    mut beat: Heartbeat,
    fitness: Fitness,
    grace_ms: u64,
    clock_ms: Option<i64>,
) -> Result<internal::HeartbeatResponse, ApiError> {
    let received = tokio::time::Instant::now();
    let graces = context.graces.record(&context.image(), beat.node_id, grace_ms).into_iter();
    let graces = graces
        .map(|(NodeId(node_id), grace_ms)| internal::BrokerGrace { node_id, grace_ms })
        .collect();
    let sidelined = {
        let (roster, mut arbiter) = (context.roster(), context.arbiter.lock());
        arbiter.receive(beat.node_id, fitness);
        arbiter.sidelined(&roster).remove(&beat.node_id)
    };
    beat.want_fence |= sidelined.is_some();
    let submitted = context.local_controller.submit_here(Command::Heartbeat(beat)).await?;
    match submitted.reply {
        Reply::Heartbeat { fenced, should_shutdown } => {
            let elapsed_ms = millis(received.elapsed());
            let clock_ms = clock_ms.map(|ms| ms.saturating_add_unsigned(elapsed_ms));
            observe_clocks(context, clock_ms.map(|ms| (beat.node_id.0, ms)));
            let own = (context.options.node_id.0, ottla_host::wall_clock_ms());
            let clocks = context.clock.readings().into_iter().chain([own]);
            let clocks = clocks
                .map(|(node_id, clock_ms)| internal::BrokerClock { node_id, clock_ms })
                .collect();
            Ok(internal::HeartbeatResponse {
                fenced,
                should_shutdown,
                graces,
                clocks,
                sidelined: sidelined.map(|cause| cause.to_string()).unwrap_or_default(),
                metadata_offset: submitted.offset.0,
            })
        }
        reply => Err(wire::unexpected(&reply)),
    }
}

/// Updates the cluster clock with the current time of other nodes.
pub(crate) fn observe_clocks(context: &Context, readings: impl IntoIterator<Item = (u64, i64)>) {
    let image = context.image();
    let mut peers = context.quorum.borrow().voters.clone();
    peers.extend(image.brokers.keys());
    // Older releases do not report their clocks.
    let reports = |node: &NodeId| {
        image.brokers.get(node).is_none_or(|it| it.levels.max >= FeatureLevel::SAFE_RECOVERY)
    };
    peers.retain(|node| *node != context.options.node_id && reports(node));
    context.clock.observe(&peers.iter().map(|node| node.0).collect(), readings);
}

pub(crate) async fn allocate_producer_ids(
    context: &Context,
    node_id: NodeId,
    broker_epoch: BrokerEpoch,
) -> Result<Range<i64>, ApiError> {
    let command = Command::AllocateProducerIds { node_id, broker_epoch };
    match context.local_controller.submit_here(command).await?.reply {
        Reply::ProducerIds { ids } => Ok(ids),
        reply => Err(wire::unexpected(&reply)),
    }
}

/// The commit offset of the metadata, confirmed by a majority of the quorum after this call
/// began, and applied on this node.
pub(crate) async fn read_index(context: &Context) -> Result<MetadataOffset, ApiError> {
    let Some(raft) = context.raft.get() else {
        return Err(context.local_controller.not_controller());
    };
    let timeout = context.options.timings.election_max + context.slack();
    let read = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
    let _call = context.calls.token();
    let confirmed = context.stop.run_until_cancelled(raft.ensure_linearizable(read)).await;
    match confirmed.ok_or_else(|| context.local_controller.not_controller())? {
        Ok(_) => Ok(context.image().offset),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
            Err(context.local_controller.not_controller())
        }
        Err(error) => {
            let what = format!("a majority did not confirm the leader of the quorum: {error}");
            Err(ApiError::new(ErrorReason::ControllerNotAvailable, what))
        }
    }
}

/// One broker's heartbeat stream. When it ends, for whatever reason, the
/// broker is looked after.
async fn serve_heartbeats(
    context: Arc<Context>,
    mut beats: Streaming<internal::HeartbeatRequest>,
    answers: mpsc::Sender<Result<internal::HeartbeatResponse, Status>>,
) {
    let mut open: Option<((NodeId, BrokerEpoch), OpenStream)> = None;
    loop {
        let request = tokio::select! {
            () = context.stop.cancelled() => break,
            request = beats.message() => request,
        };
        let Ok(Some(request)) = request else { break };
        let heartbeat = wire::heartbeat(&request);
        let answer = beat(
            &context,
            heartbeat,
            wire::fitness(request.fitness),
            request.grace_ms,
            request.clock_ms,
        )
        .await;
        if answer.is_ok() {
            let key = (heartbeat.node_id, heartbeat.broker_epoch);
            if open.as_ref().is_none_or(|(known, _)| *known != key) {
                open = Some((key, context.heartbeat_streams.opened(key.0, key.1)));
            }
            if let Some((_, stream)) = &open {
                stream.said(request.starting);
            }
        }
        let failed = answer.is_err();
        if answers.send(answer.map_err(Status::from)).await.is_err() || failed {
            break;
        }
    }
    if let Some(((node_id, epoch), stream)) = open {
        drop(stream);
        liveness::start(&context, node_id, epoch);
    }
}

#[tonic::async_trait]
impl ControllerService for ControllerRpc {
    async fn register_broker(
        &self,
        request: Request<internal::RegisterBrokerRequest>,
    ) -> Result<Response<internal::RegisterBrokerResponse>, Status> {
        let epoch = register(&self.context, wire::registration(self.accept(request)?)?).await?;
        Ok(Response::new(internal::RegisterBrokerResponse { broker_epoch: epoch.0 }))
    }

    type HeartbeatStream = ReceiverStream<Result<internal::HeartbeatResponse, Status>>;

    async fn heartbeat(
        &self,
        request: Request<Streaming<internal::HeartbeatRequest>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        let (answers, stream) = mpsc::channel(QUEUED_ANSWERS);
        let context = Arc::clone(&self.context);
        self.context.tasks.spawn(serve_heartbeats(context, self.accept(request)?, answers));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn alter_partition(
        &self,
        request: Request<internal::AlterPartitionRequest>,
    ) -> Result<Response<internal::AlterPartitionResponse>, Status> {
        let command = Command::AlterPartition(wire::alteration(self.accept(request)?)?);
        match self.context.local_controller.submit_here(command).await?.reply {
            Reply::Altered(outcomes) => Ok(Response::new(wire::alteration_response(outcomes))),
            reply => Err(wire::unexpected(&reply).into()),
        }
    }

    async fn report_offline(
        &self,
        request: Request<internal::ReportOfflineRequest>,
    ) -> Result<Response<internal::ReportOfflineResponse>, Status> {
        let command = Command::ReportOffline(wire::report(self.accept(request)?)?);
        self.context.local_controller.submit_here(command).await?;
        Ok(Response::new(internal::ReportOfflineResponse {}))
    }

    async fn report_logs(
        &self,
        request: Request<internal::ReportLogsRequest>,
    ) -> Result<Response<internal::ReportLogsResponse>, Status> {
        let report = rmp_serde::from_slice(&self.accept(request)?.report)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.context.local_controller.submit_here(Command::ReportLogs(report)).await?;
        Ok(Response::new(internal::ReportLogsResponse {}))
    }

    async fn report_usage(
        &self,
        request: Request<internal::ReportUsageRequest>,
    ) -> Result<Response<internal::ReportUsageResponse>, Status> {
        let internal::ReportUsageRequest { node_id, broker_epoch, report } =
            self.accept(request)?;
        let report = rmp_serde::from_slice(&report)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        autopilot::receive(
            &self.context,
            (NodeId(node_id), BrokerEpoch(broker_epoch)),
            Arc::new(report),
        )
        .await?;
        Ok(Response::new(internal::ReportUsageResponse {}))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<internal::AllocateProducerIdsRequest>,
    ) -> Result<Response<internal::AllocateProducerIdsResponse>, Status> {
        let internal::AllocateProducerIdsRequest { node_id, broker_epoch } =
            self.accept(request)?;
        let (node_id, broker_epoch) = (NodeId(node_id), BrokerEpoch(broker_epoch));
        let ids = allocate_producer_ids(&self.context, node_id, broker_epoch).await?;
        Ok(Response::new(internal::AllocateProducerIdsResponse {
            first_producer_id: ids.start,
            end_producer_id: ids.end,
        }))
    }

    async fn read_index(
        &self,
        request: Request<internal::ReadIndexRequest>,
    ) -> Result<Response<internal::ReadIndexResponse>, Status> {
        self.accept(request)?;
        let metadata_offset = read_index(&self.context).await?.0;
        Ok(Response::new(internal::ReadIndexResponse { metadata_offset }))
    }

    async fn ping(
        &self,
        request: Request<internal::PingRequest>,
    ) -> Result<Response<internal::PingResponse>, Status> {
        let sender = NodeId(self.accept(request)?.node_id);
        self.context.arbiter.lock().pinged_by(sender);
        // A node that has not joined the quorum sends no heartbeats, and must not count as running.
        if self.context.raft.get().is_none() || self.context.stop.is_cancelled() {
            return Err(Status::unavailable("this node is starting or shutting down"));
        }
        let slack_ms = self.context.roster().slack_ms;
        let check = self.context.self_check.lock();
        let (has_controller, has_slow_disk) = (
            check.has_controller(slack_ms),
            matches!(check.disks, DiskState::Lagging | DiskState::Slow),
        );
        Ok(Response::new(internal::PingResponse { has_controller, has_slow_disk }))
    }

    async fn administer(
        &self,
        request: Request<internal::AdministerRequest>,
    ) -> Result<Response<internal::AdministerResponse>, Status> {
        let internal::AdministerRequest { call, precondition, fencing_token } =
            self.accept(request)?;
        let call = call.ok_or_else(administration::unknown_call)?;
        let precondition = precondition.map(wire::precondition).transpose()?;
        let answer = administration::decide_here(&self.context, call, precondition, fencing_token);
        Ok(Response::new(internal::AdministerResponse { answer: Some(answer.await?) }))
    }
}
