//! Moves a data directory's recent appends to where a crash costs nothing: out of the write cache and
//! the journal, and below a recovery point.

use super::pause;
use crate::local::Context;
use crate::local::state::journals::write_back;
use crate::local::state::partition::{Message, Partition};
use crate::pacing::{Priority, due_recovery_points, points_in_step};
use ottla_commitlog::{Log, write_recovery_points};
use ottla_host::blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
const LINK_INTERVAL: Duration = Duration::from_secs(2);
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// The system writes dirty files in bursts, for which live writes wait. So if more logs are busy, they
/// go from the write cache directly to the disk, a few at a time.
const MAX_DIRTY_LOGS: usize = 128;
const WRITEBACK_LOGS: usize = 10;
const WRITEBACK_INTERVAL: Duration = Duration::from_millis(100);

/// The part of `recovery_bytes` that an idle node leaves in its logs, and in its journals.
const IDLE_PART: u64 = 96;

pub(super) async fn run(context: &Context, directory: usize) {
    tokio::join!(
        write_caches(context, directory),
        limit_recovery(context, directory),
        update_link(context, directory)
    );
}

fn partitions(context: &Context, directory: usize) -> Vec<Arc<Partition>> {
    let mut all = context.all_partitions();
    all.retain(|it| it.directory() == Some(directory));
    all
}

async fn write_caches(context: &Context, directory: usize) {
    while pause(context, Instant::now(), |_| INTERVAL).await {
        let mut cached = partitions(context, directory);
        cached.retain(|it| it.log().is_some_and(|log| log.has_cached_writes()));
        match cached.len() {
            0 => {}
            1..=MAX_DIRTY_LOGS => write_back(cached, Log::write_back).await,
            _ => {
                for step in cached.chunks(WRITEBACK_LOGS) {
                    write_back(step.to_vec(), Log::start_writeback).await;
                    if !pause(context, Instant::now(), |_| WRITEBACK_INTERVAL).await {
                        return;
                    }
                }
            }
        }
    }
}

async fn update_link(context: &Context, directory: usize) {
    while context.journal_dir.is_some() && pause(context, Instant::now(), |_| LINK_INTERVAL).await {
        let Some(commits) = context.journals.get(directory) else { continue };
        let (journal, shared) = (Arc::clone(&commits.journal), Arc::clone(&context.shared));
        let update = move || {
            if let Err(error) = journal.update_link() {
                tracing::warn!(%error, "failed to record the position of the journal volume");
            }
            // Open files keep taking writes after they were deleted.
            if let Some(dir) = journal.volume()
                && let Err(error) = shared.vfs().list(dir)
            {
                tracing::error!(dir = %dir.display(), %error, "cannot list the journal: restart the node cleanly");
            }
        };
        drop(blocking(update).await);
    }
}

async fn limit_recovery(context: &Context, directory: usize) {
    let (pacer, mut interval) = (&context.pacers[directory], INTERVAL);
    while pause(context, Instant::now(), |_| interval).await {
        interval = INTERVAL;
        let all = partitions(context, directory);
        pacer.on_appended(all.iter().filter_map(|it| Some(it.log()?.appended_bytes())).sum());
        let mut budget = context.limits().recovery_bytes / context.data_dirs.count() as u64;
        let (overdue, is_idle) = (budget + budget / 8, pacer.is_idle());
        let commits = context.journals.get(directory).filter(|_| is_idle);
        if commits.is_some() {
            budget /= IDLE_PART;
        }
        let survey = || {
            Vec::from_iter(
                all.into_iter().filter_map(|it| Some((it.log()?.bytes_to_recover(), it))),
            )
        };
        let logs = blocking(survey).await.unwrap_or_default();
        let is_overdue = logs.iter().map(|(bytes, _)| bytes).sum::<u64>() > overdue;
        let due = due_recovery_points(logs, budget);
        let mut due = due.as_slice();
        let priority = if is_idle { Priority::Idle } else { Priority::Housekeeping };
        while !due.is_empty() && !context.stop.is_cancelled() && pacer.is_idle() == is_idle {
            let dirty = due.iter().map(|it| it.log().map_or(0, |log| log.dirty_bytes()));
            let step;
            (step, due) = due.split_at(points_in_step(dirty, is_overdue, is_idle));
            if !write_points(context, step, (!is_overdue).then_some(priority)).await {
                interval = FAILURE_BACKOFF;
            }
        }
        // Last, or its steps would fill the gaps between those above.
        if let Some(commits) = commits.filter(|_| due.is_empty()) {
            commits.shrink(budget).await;
        }
    }
}

/// Without a `priority`, no pause follows.
async fn write_points(
    context: &Context,
    partitions: &[Arc<Partition>],
    priority: Option<Priority>,
) -> bool {
    let logs = Vec::from_iter(partitions.iter().filter_map(|it| it.log().cloned()));
    let write = move || write_recovery_points(&Vec::from_iter(logs.iter().map(Arc::as_ref)));
    let written = match priority {
        None => blocking(write).await,
        Some(priority) => context.pacer(&partitions[0]).run(priority, write).await,
    };
    for partition in partitions {
        if let Some(reason) = partition.log().and_then(|log| log.offline_reason()) {
            partition.send(Message::Failed(reason));
        }
    }
    written.unwrap_or(false)
}
