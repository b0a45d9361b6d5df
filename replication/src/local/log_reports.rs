//! Describes the logs of leaderless partitions to the controller, which compares them to elect a
//! leader. The controller does not store reports, so they are repeated until there is one.
//! A leader resigns by reporting its own log as suspect, and reports the holes that it cannot repair.

use crate::core::ReplicaStatus;
use crate::local::{Context, watermarks};
use ottla_metadata::controller::{
    LogCondition, LogSummary, MAX_REPORTED_EPOCHS, MAX_REPORTED_LOGS,
};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Lets the partitions that one event affects share a report.
const LINGER: Duration = Duration::from_millis(5);

/// The interval between repetitions doubles up to this.
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// Sends reports until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    context.stop.run_until_cancelled(report(&context)).await;
}

async fn report(context: &Context) {
    context.cluster.registered().await;
    let (started, mut backoff) = (Instant::now(), LINGER);
    loop {
        sleep(LINGER).await;
        let round = Instant::now();
        let waited = started.elapsed() + context.cluster.waited_for_voters();
        let logs = leaderless(context, waited >= context.limits().election_wait);
        if logs.is_empty() {
            context.leaderless.notified().await;
            backoff = LINGER;
            continue;
        }
        if context.image().feature_level >= FeatureLevel::SAFE_RECOVERY {
            for chunk in logs.chunks(MAX_REPORTED_LOGS) {
                if let Err(error) = context.cluster.report_logs(chunk.to_vec()).await {
                    tracing::debug!(%error, "failed to report logs; will retry");
                    break;
                }
            }
        }
        // While thousands of logs are being opened, reports must not occupy the controller.
        sleep((4 * round.elapsed()).min(MAX_BACKOFF)).await;
        backoff = (2 * backoff).min(MAX_BACKOFF);
        let _elapsed = timeout(backoff, context.leaderless.notified()).await;
    }
}

fn leaderless(context: &Context, has_waited: bool) -> Vec<(PartitionId, LogSummary)> {
    let logs = context.all_partitions().into_iter().filter_map(|partition| {
        let status = partition.status()?;
        // The election that follows a resignation must not choose the same log again.
        let has_resigned = partition.resigned_in.lock().is_some_and(|epoch| {
            status.leader_epoch == if status.leader.is_some() { epoch } else { epoch.next() }
        });
        let holes = partition.holes.lock().clone();
        let leads_with_holes = !holes.is_empty() && partition.leading().is_some();
        if status.leader.is_some() && !has_resigned && !leads_with_holes {
            return None;
        }
        let log = partition.log()?;
        let tail = log.recent_epochs(MAX_REPORTED_EPOCHS);
        let mut summary = summary(&status, tail, log.is_suspect(), has_waited);
        (summary.holes, summary.time_ms) = (holes, context.cluster.clock().now_ms());
        if summary.condition == LogCondition::Suspect {
            summary.has_lost_tail = log.has_lost_tail();
            summary.committed = summary.committed.max(watermarks::previous(context, partition.id));
        }
        if has_resigned {
            summary.condition = LogCondition::Suspect;
        }
        Some((partition.id, summary))
    });
    logs.collect()
}

pub(crate) fn summary(
    status: &ReplicaStatus,
    (epochs, end): (Vec<(LeaderEpoch, Offset)>, Offset),
    is_suspect: bool,
    has_waited: bool,
) -> LogSummary {
    let condition = match (status.was_in_sync, is_suspect) {
        (true, _) => LogCondition::Verified,
        (false, true) => LogCondition::Suspect,
        (false, false) => LogCondition::Reopened,
    };
    let (leader_epoch, committed) = (status.leader_epoch, status.protected);
    LogSummary { leader_epoch, end, epochs, committed, condition, has_waited, ..Default::default() }
}
