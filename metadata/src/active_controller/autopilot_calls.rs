//! Operators' calls that need a plan or the usage reports.

use crate::active_controller::autopilot::{self, Snapshot};
use crate::active_controller::{autopilot_wire, quiesce};
use crate::context::Context;
use crate::controller::placement::preview;
use crate::controller::{Command, PlacementCommand, RemoteCommand, RestoredTopic, restore};
use crate::planner::usage::awaits_report;
use crate::planner::{self, Obstacle};
use crate::records::{AutopilotMode, FeatureLevel, MoveReason};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, NodeId, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a call waits for the reports that a new controller lacks.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const REPORT_POLL: Duration = Duration::from_millis(50);

/// Without a report, a move starts unchecked, and its target pauses it if necessary.
async fn informed_snapshot(context: &Context) -> Result<Snapshot, ApiError> {
    let deadline = Instant::now() + REPORT_TIMEOUT;
    loop {
        context.local_controller.until_active().await?;
        let snapshot = Snapshot::take(context);
        let Snapshot { image, usage, .. } = &snapshot;
        if Instant::now() >= deadline
            || !image.brokers.keys().any(|it| awaits_report(image, usage, *it))
        {
            return Ok(snapshot);
        }
        sleep(REPORT_POLL).await;
    }
}

pub(super) async fn describe(context: &Context) -> Result<v1::DescribeAutopilotResponse, ApiError> {
    context.local_controller.until_active().await?;
    let _one_at_a_time = context.autopilot.scheduler.lock().await;
    let mut snapshot = Snapshot::take(context);
    let waits = !snapshot.is_settled
        && snapshot.mode == AutopilotMode::On
        && snapshot.image.placement.cluster.rebalance.is_none();
    if snapshot.mode != AutopilotMode::Off {
        (snapshot.mode, snapshot.is_settled) = (AutopilotMode::On, true);
    }
    let mut plan = snapshot.compute(planner::plan).await?;
    plan.balance_obstacle =
        plan.balance_obstacle.or((waits && !plan.moves.is_empty()).then_some(Obstacle::Unsettled));
    let header = Some(context.header(snapshot.image.offset));
    Ok(v1::DescribeAutopilotResponse {
        header,
        ..autopilot_wire::status(&snapshot.image, &plan, snapshot.now_ms)
    })
}

/// `command` stores the goal of the request.
pub(super) async fn start_moves(
    context: &Context,
    request: v1::StartMovesRequest,
    command: Command,
) -> Result<v1::StartMovesResponse, ApiError> {
    let goal = autopilot_wire::goal(request.goal)?;
    let mut scheduler = context.autopilot.scheduler.lock().await;
    let mut snapshot = informed_snapshot(context).await?;
    snapshot.image = Arc::new(preview(&snapshot.image, &goal)?);
    let (image, plan) = (&snapshot.image, snapshot.compute(planner::plan).await?);
    let (topic, reason) = match &goal {
        PlacementCommand::SetReplicationFactor { topic, .. } => {
            (image.topic_ids.get(topic).copied(), MoveReason::ReplicationFactor)
        }
        _ => (None, MoveReason::Drain),
    };
    let is_requested = |id: PartitionId| topic.is_none_or(|it| it == id.topic);
    if let Some(blocked) = plan.blocked.iter().find(|it| {
        is_requested(it.partition) && it.reason == Some(reason) && it.obstacle.needs_operator()
    }) {
        return Err(rejection(&snapshot, blocked.partition, blocked.obstacle));
    }
    if let Some(obstacle) = plan.balance_obstacle.filter(|_| topic.is_none()) {
        return Err(ApiError::new(ErrorReason::ControllerNotAvailable, obstacle.to_string()));
    }
    let needs_repeating = image.feature_level < FeatureLevel::AUTOPILOT;
    match (request.validate_only, needs_repeating) {
        (true, _) => {}
        (false, true) => {
            _ = autopilot::start_moves(context, &mut scheduler, &snapshot, &plan).await?
        }
        (false, false) => _ = quiesce::submit(context, command).await?,
    }
    let moves = autopilot_wire::moves(image, &plan, is_requested);
    Ok(v1::StartMovesResponse {
        header: Some(context.header(context.image().offset)),
        moves,
        needs_repeating,
    })
}

/// Rejects a reassignment that would fill a disk. The controller reports every other error.
pub(super) async fn check_fit(
    context: &Context,
    request: v1::ReassignPartitionsRequest,
) -> Result<(), ApiError> {
    let snapshot = informed_snapshot(context).await?;
    let overflow = snapshot.compute(move |inputs| {
        let topic = *inputs.image.topic_ids.get(&request.topic)?;
        let moves = request.partitions.into_iter().map(|it| {
            (
                PartitionId { topic, index: it.partition },
                it.replicas.into_iter().map(NodeId).collect(),
            )
        });
        planner::find_overflow(inputs, moves)
    });
    overflow
        .await?
        .map_or(Ok(()), |(id, node)| Err(rejection(&snapshot, id, Obstacle::DiskFull(node))))
}

/// Creates the topics if all of them fit.
pub(super) async fn begin_restore(
    context: &Context,
    mut topics: Vec<RestoredTopic>,
    validate_only: bool,
) -> Result<(), ApiError> {
    let _planning = context.autopilot.scheduler.lock().await;
    let snapshot = informed_snapshot(context).await?;
    let planned = snapshot.compute(move |inputs| {
let image = &restore::preview(inputs.image, &topics)?;
let is_new = |id| !inputs.image.topics.contains_key(&id);
let mut placed = planner::restores::place(planner::Inputs { image, ..inputs }, is_new).map_err(|id| {
let message = format!("the restore does not fit: too few nodes have enough free space for {}. Add space, or restore fewer topics or replicas", autopilot_wire::name(image, id));
ApiError::new(ErrorReason::InvalidReplicaAssignment, message)
})?;
for it in &mut topics {
it.replicas = image.partitions_of(it.topic.id).filter_map(|(id, _)| placed.remove(&id)).collect();
}
topics.retain(|it| !validate_only && !it.replicas.is_empty());
Ok::<_, ApiError>(topics)
});
    for topic in planned.await?? {
        quiesce::submit(
            context,
            Command::Remote(Box::new(RemoteCommand::RestoreTopic(Box::new(topic)))),
        )
        .await?;
    }
    Ok(())
}

fn rejection(snapshot: &Snapshot, id: PartitionId, obstacle: Obstacle) -> ApiError {
    let name = autopilot_wire::name(&snapshot.image, id);
    ApiError::new(
        ErrorReason::InvalidReplicaAssignment,
        format!("{name} cannot be copied: {obstacle}"),
    )
}
