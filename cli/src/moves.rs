//! Prints the controller's moves, and waits for them.

use anyhow::bail;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{count, list, size, table};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::v1::start_moves_request::Goal;
use ottla_client::{Admin, v1};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn state(one: &v1::PlannedMove) -> &'static str {
    match one.is_running {
        _ if !one.obstacle.is_empty() => "blocked",
        true => "running",
        false => "planned",
    }
}

pub(crate) fn text(moves: &[v1::PlannedMove]) -> String {
    let rows = moves.iter().map(|it| {
        let bytes = if it.to.is_empty() { "-".to_owned() } else { size(it.bytes) };
        let state = if it.obstacle.is_empty() {
            state(it).to_owned()
        } else {
            format!("{}: {}", state(it), it.obstacle)
        };
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            list(&it.from),
            list(&it.to),
            it.reason.clone(),
            bytes,
            state,
        ]
    });
    table(&["TOPIC", "PARTITION", "FROM", "TO", "REASON", "TO COPY", "STATE"], rows)
}

pub(crate) fn to_json(moves: &[v1::PlannedMove]) -> Value {
    let one = |it: &v1::PlannedMove| {
        json!({
            "topic": it.topic, "partition": it.partition, "from": it.from, "to": it.to,
            "reason": it.reason, "bytes": it.bytes, "state": state(it),
            "obstacle": (!it.obstacle.is_empty()).then_some(&it.obstacle),
        })
    };
    moves.iter().map(one).collect()
}

pub(crate) fn summary(moves: &[v1::PlannedMove]) -> String {
    let bytes = moves.iter().map(|it| it.bytes).sum();
    format!("{} left, with {} to copy", count(moves.len() as u64, "move"), size(bytes))
}

/// Notices when no copy advances. Other moves count too, because ours may be queued behind them.
pub(crate) struct StallDetector {
    state: (usize, u64),
    since: Instant,
}

impl StallDetector {
    pub(crate) fn new() -> Self {
        Self { state: (0, 0), since: Instant::now() }
    }

    /// The time without progress. `remaining` is any number that changes when a move ends.
    pub(crate) async fn idle_time(&mut self, admin: &Admin, remaining: usize) -> Duration {
        let offsets = admin.reassignments(None).await.map_or(self.state.1, |running| {
            let copies = running
                .iter()
                .flat_map(|it| it.progress.iter().filter(|copy| !it.isr.contains(&copy.node_id)));
            copies.filter_map(|it| it.log_end_offset).fold(0, u64::wrapping_add)
        });
        if self.state != (remaining, offsets) {
            *self = Self { state: (remaining, offsets), since: Instant::now() };
        }
        self.since.elapsed()
    }
}

/// Waits until the cluster has reached or dropped a goal. Fails if nothing is copied for `timeout`.
pub(crate) async fn wait(
    admin: &Admin,
    goal: &Goal,
    started: &v1::StartMovesResponse,
    timeout: Duration,
) -> anyhow::Result<()> {
    let (total, mut stalls) = (started.moves.len(), StallDetector::new());
    let (progress, mut shown) =
        (Progress::new(Unit::Things("partitions"), Some(total as u64), true), total);
    while let Some(moves) = remaining(admin, goal, started.needs_repeating).await? {
        progress.set(total.saturating_sub(moves.len()) as u64);
        if std::mem::replace(&mut shown, moves.len()) != moves.len() && !progress.is_shown() {
            diagnose(&format!("ottla: {}", summary(&moves)));
        }
        if stalls.idle_time(admin, moves.len()).await > timeout {
            let next = if started.needs_repeating {
                "run the command again to finish"
            } else {
                "the cluster keeps trying"
            };
            bail!(
                "nothing was copied for {timeout:?}; {next}: `ottla cluster autopilot` shows what blocks the moves"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// `None` when the operation has ended.
async fn remaining(
    admin: &Admin,
    goal: &Goal,
    needs_repeating: bool,
) -> anyhow::Result<Option<Vec<v1::PlannedMove>>> {
    if needs_repeating {
        return Ok(
            Some(admin.start_moves(goal.clone(), false).await?.moves).filter(|it| !it.is_empty())
        );
    }
    let mut status = admin.describe_autopilot().await?;
    Ok(match goal {
        Goal::Rebalance(_) => status.is_rebalancing.then_some(status.moves),
        Goal::ReplicationFactor(goal) => {
            status.moves.retain(|it| it.topic == goal.topic);
            status.target_factors.contains_key(&goal.topic).then_some(status.moves)
        }
    })
}
