//! Runs the planner while this node is the active controller.
//!
//! Planning uses a snapshot on a blocking thread, so that it never delays heartbeats or elections.

use crate::active_controller::{autopilot_wire, quiesce};
use crate::context::Context;
use crate::controller::placement::observations;
use crate::controller::{AlterAutopilot, Command, PlacementCommand};
use crate::image::Image;
use crate::planner::{self, Inputs, Plan, Scheduler, Usage, UsageReport};
use crate::quorum::config::millis;
use crate::records::{AutopilotMode, FeatureLevel, MoveReason};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The interval between plans while the metadata does not change.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// The pause after a plan is this multiple of its duration, within the limits below.
const PAUSE_FACTOR: u32 = 20;
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(20);

/// The planner's inputs, owned.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) image: Arc<Image>,
    pub(super) usage: Usage,
    pub(super) mode: AutopilotMode,
    pub(super) now_ms: i64,
    uptime_ms: u64,
    pub(super) is_settled: bool,
}

impl Snapshot {
    pub(super) fn take(context: &Context) -> Self {
        let (image, state) = (context.image(), &context.autopilot);
        Self {
            usage: state.usage(&image),
            mode: image.placement.cluster.mode,
            now_ms: context.clock.now_ms(),
            uptime_ms: millis(state.started.elapsed()),
            is_settled: state.is_settled(&image),
            image,
        }
    }

    fn inputs(&self) -> Inputs<'_> {
        let Self { ref image, ref usage, mode, now_ms, uptime_ms, is_settled } = *self;
        Inputs { image, usage, mode, now_ms, uptime_ms, is_settled }
    }

    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(Inputs<'_>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let snapshot = self.clone();
        let result = ottla_host::blocking(move || work(snapshot.inputs())).await;
        result.map_err(|lost| ApiError::new(ErrorReason::Internal, lost.to_string()))
    }
}

/// Runs until the node shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    let mut active = context.local_controller.active.clone();
    let terms = async {
        while active.wait_for(Option::is_some).await.is_ok() {
            tokio::select! {
                () = converge(&context) => {}
                _ = active.wait_for(Option::is_none) => context.autopilot.reset(),
            }
        }
    };
    context.stop.run_until_cancelled(terms).await;
}

async fn converge(context: &Context) {
    let (mut images, mut was_balancing) = (context.images.clone(), false);
    loop {
        images.mark_unchanged();
        let took = step(context, &mut was_balancing)
            .await
            .inspect_err(|error| tracing::debug!(%error, "the autopilot will retry"));
        sleep((PAUSE_FACTOR * took.unwrap_or_default()).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        let _elapsed = timeout(IDLE_INTERVAL, images.changed()).await;
    }
}

/// Returns how long planning took.
async fn step(context: &Context, was_balancing: &mut bool) -> Result<Duration, ApiError> {
    let mut scheduler = context.autopilot.scheduler.lock().await;
    let snapshot = Snapshot::take(context);
    let (image, now_ms) = (&snapshot.image, snapshot.now_ms);
    let (plan, took) = snapshot
        .compute(|inputs| {
            let started = Instant::now();
            (planner::plan(inputs), started.elapsed())
        })
        .await?;
    *context.autopilot.conditions.lock() = autopilot_wire::conditions(image, &plan);
    if !observations(image, now_ms).is_empty() {
        quiesce::submit(context, Command::Placement(PlacementCommand::Observe { now_ms })).await?;
    }
    // A new replica can become the leader only after its copy.
    let is_balancing = plan.running.iter().any(|it| it.reason.is_some_and(MoveReason::is_optional));
    let is_rebalanced = image.placement.cluster.rebalance.is_some() && plan == Plan::default();
    if (std::mem::take(was_balancing) && !is_balancing) || is_rebalanced {
        quiesce::submit(context, Command::BalanceLeaders).await?;
        if is_rebalanced {
            let end = AlterAutopilot { ends_rebalance: true, ..Default::default() };
            quiesce::submit(context, Command::Placement(PlacementCommand::Configure(end))).await?;
        }
    } else {
        *was_balancing =
            start_moves(context, &mut scheduler, &snapshot, &plan).await? || is_balancing;
    }
    Ok(took)
}

/// Returns whether an optional move has started.
pub(super) async fn start_moves(
    context: &Context,
    scheduler: &mut Scheduler,
    snapshot: &Snapshot,
    plan: &Plan,
) -> Result<bool, ApiError> {
    let moves = scheduler.select(snapshot.inputs(), plan);
    let is_balancing = moves.iter().any(|it| it.reason.is_some_and(MoveReason::is_optional));
    for it in moves.iter().map(|it| autopilot_wire::planned(&snapshot.image, it)) {
        tracing::info!(topic = it.topic, partition = it.partition, from = ?it.from, to = ?it.to, reason = it.reason, "moving a partition");
    }
    if !moves.is_empty() {
        quiesce::submit(context, Command::Placement(PlacementCommand::StartMoves(moves))).await?;
    }
    Ok(is_balancing)
}

/// Stores a broker's report. If a disk has filled, its leaderships move without waiting for a plan.
pub(crate) async fn receive(
    context: &Context,
    (node_id, broker_epoch): (NodeId, BrokerEpoch),
    report: Arc<UsageReport>,
) -> Result<(), ApiError> {
    context.local_controller.until_active().await?;
    let image = context.image();
    crate::controller::current_broker(&image, node_id, broker_epoch)?;
    let before = image.placement.pressure(node_id).cloned().unwrap_or_default();
    let pressure = report.pressure(&image, &before);
    context.autopilot.store((node_id, broker_epoch), report);
    if pressure != before && image.feature_level >= FeatureLevel::AUTOPILOT {
        quiesce::submit(
            context,
            Command::Placement(PlacementCommand::ReportPressure {
                node_id,
                broker_epoch,
                pressure,
            }),
        )
        .await?;
    }
    Ok(())
}
