//! Compaction: the dirtiest log first. Each thread has a limited speed, and a share of the memory.

mod postponed;

use crate::local::Context;
use crate::local::maintenance::{held, pause, settle};
use crate::local::state::pacer::{Pacer, StepMeter};
use crate::local::state::partition::Partition;
use crate::log_config::COORDINATOR_SEGMENT_BYTES;
use crate::options::Limits;
use crate::pacing::Priority;
use futures::StreamExt as _;
use ottla_commitlog::{Cleaner, Dirtiness, Log, LogError, UNKNOWN_TIME};
use ottla_host::blocking;
use ottla_proto::{COORDINATOR_TOPICS, Offset};
use parking_lot::Mutex;
use postponed::Postponed;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Longest sleep of the rate limit. It bounds the delay at which a stop of the node is
/// noticed.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// A busy coordinator writes tens of megabytes in the default interval, which a failover would load.
const COORDINATOR_BACKOFF: Duration = Duration::from_secs(1);
const COORDINATOR_KEY_MAP_BYTES: usize = 4 * 1024 * 1024;

/// The logs of one cleaner. The coordinators have their own, because a topic can take hours.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logs {
    Topics,
    Coordinators,
}

struct Due {
    partition: Arc<Partition>,
    log: Arc<Log>,
    dirt: Dirtiness,
    up_to: Offset,
}

/// Compacts all logs that are due, then waits for the next check, until the node stops.
pub(super) async fn run(context: Arc<Context>, logs: Logs) {
    let (max_backoff, max_memory, threads) = match logs {
        Logs::Topics => (Duration::MAX, usize::MAX, context.limits().cleaner_threads.max(1)),
        Logs::Coordinators => (COORDINATOR_BACKOFF, COORDINATOR_KEY_MAP_BYTES, 1),
    };
    let postponed = Mutex::new(Postponed::default());
    while pause(&context, tokio::time::Instant::now(), |limits| {
        limits.cleaner_backoff.min(max_backoff)
    })
    .await
    {
        let looking = Arc::clone(&context);
        let Ok(due) = blocking(move || all_due(&looking, logs)).await else { continue };
        let memory = context.limits().cleaner_key_map_bytes.min(max_memory) / threads;
        let compact = |due| compact(&context, due, memory, &postponed);
        futures::stream::iter(due).for_each_concurrent(threads, compact).await;
    }
}

async fn compact(
    context: &Context,
    Due { partition, log, up_to, .. }: Due,
    memory: usize,
    postponed: &Mutex<Postponed>,
) {
    if context.stop.is_cancelled() || !postponed.lock().is_due(partition.id, Instant::now()) {
        return;
    }
    let now_ms = context.cluster.clock().confirmed_ms().unwrap_or(UNKNOWN_TIME);
    let mut pace =
        Pace::new(context.limits.subscribe(), context.stop.clone(), context.pacer(&partition));
    let result = blocking(move || {
        let done =
            log.compact(now_ms, up_to, &mut Cleaner::new(memory), &mut |bytes| pace.did(bytes));
        // The swap of segments is a step too.
        let _ = pace.did(0);
        done.map(drop)
    })
    .await;
    let is_full = matches!(result, Ok(Err(LogError::DiskFull { .. })));
    postponed.lock().note(partition.id, is_full, Instant::now());
    conclude(&partition, result.map_err(|lost| lost.to_string())).await;
}

/// The dirtiest first, but those past `max.compaction.lag.ms` before all others.
fn all_due(context: &Context, logs: Logs) -> Vec<Due> {
    let image = context.image();
    let of_coordinators = COORDINATOR_TOPICS.map(|name| image.topic_by_name(name).map(|it| it.id));
    let mut partitions = context.all_partitions();
    partitions
        .retain(|it| of_coordinators.contains(&Some(it.id.topic)) == (logs == Logs::Coordinators));
    for log in partitions.iter().filter(|_| logs == Logs::Coordinators).filter_map(|it| it.log()) {
        // Earlier releases wrote larger segments, and an idle log would keep its last one.
        if log.active_segment_bytes() > COORDINATOR_SEGMENT_BYTES
            && let Err(error) = log.finish_segment()
        {
            tracing::debug!(%error, "failed to finish a coordinator's segment");
        }
    }
    let mut all: Vec<Due> = partitions.into_iter().filter_map(|it| due(context, it)).collect();
    all.sort_by_key(|due| std::cmp::Reverse((due.dirt.overdue, due.dirt.ratio_permille)));
    all
}

fn due(context: &Context, partition: Arc<Partition>) -> Option<Due> {
    let up_to = partition.committed()?;
    let log = Arc::clone(partition.log()?);
    if !log.config().cleanup.compact {
        return None;
    }
    let now_ms = context.cluster.clock().confirmed_ms().unwrap_or(UNKNOWN_TIME);
    let id = partition.id;
    let up_to = up_to.min(context.image().compaction_limit(id));
    let limit = held(context, id).map_or(Ok(up_to), |held| log.first_held(now_ms, &held));
    let up_to = limit.map(|limit| limit.min(up_to));
    match up_to.and_then(|up_to| Ok((log.dirty(now_ms, up_to)?, up_to))) {
        Ok((dirt, up_to)) => dirt.due.then_some(Due { partition, log, dirt, up_to }),
        Err(error) => {
            tracing::warn!(
                partition = %partition.id,
                %error,
                "failed to check the log for compaction"
            );
            None
        }
    }
}

/// A failed compaction leaves the log unchanged and usable. Only a log that went offline
/// itself takes its partition offline.
pub(super) async fn conclude(partition: &Partition, result: Result<Result<(), LogError>, String>) {
    let offline = partition.log().is_some_and(|log| log.offline_reason().is_some());
    match &result {
        Ok(Err(error)) if !offline => {
            partition.note_corruption(error);
            tracing::warn!(partition = %partition.id, %error, "compaction failed");
        }
        _ => settle(partition, "compaction", result),
    }
}

/// Rate limit of compaction. It also tells the cleaner to stop.
pub(super) struct Pace {
    pacer: Pacer,
    /// Starts on the thread that does the work.
    step: Option<StepMeter>,
    limits: watch::Receiver<Limits>,
    bytes_per_second: u64,
    /// Start of the current limit. `bytes` counts from here.
    begun: Instant,
    bytes: u64,
    stop: CancellationToken,
}

impl Pace {
    pub(super) fn new(
        mut limits: watch::Receiver<Limits>,
        stop: CancellationToken,
        pacer: &Pacer,
    ) -> Self {
        let bytes_per_second = limits.borrow_and_update().cleaner_bytes_per_second.max(1);
        Self {
            limits,
            bytes_per_second,
            begun: Instant::now(),
            bytes: 0,
            stop,
            pacer: pacer.clone(),
            step: None,
        }
    }

    pub(super) fn did(&mut self, bytes: u64) -> ControlFlow<()> {
        if let Some(step) = self.step.take() {
            std::thread::sleep(self.pacer.pause_after(Priority::Maintenance, step.finish()));
        }
        self.bytes += bytes;
        while !self.stop.is_cancelled() {
            if self.limits.has_changed().unwrap_or(false) {
                *self = Self::new(self.limits.clone(), self.stop.clone(), &self.pacer);
            }
            let ahead = self.allowed_at().saturating_sub(self.begun.elapsed());
            if ahead.is_zero() {
                self.step = Some(StepMeter::start());
                return ControlFlow::Continue(());
            }
            std::thread::sleep(ahead.min(MAX_PAUSE));
        }
        ControlFlow::Break(())
    }

    /// Time from `begun` at which the limit allows `bytes`.
    fn allowed_at(&self) -> Duration {
        let micros = u128::from(self.bytes) * 1_000_000 / u128::from(self.bytes_per_second);
        Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_is_paced_and_stopped() {
        let stop = CancellationToken::new();
        let allow =
            |cleaner_bytes_per_second| Limits { cleaner_bytes_per_second, ..Limits::default() };
        let limits = watch::Sender::new(allow(1_000_000));
        let pacer = Pacer::new(crate::local::state::clock::Clock::start());
        let mut pace = Pace::new(limits.subscribe(), stop.clone(), &pacer);
        assert_eq!(pace.did(20_000), ControlFlow::Continue(()));
        assert!(pace.begun.elapsed() >= Duration::from_millis(20));
        // At the old speed this would take an hour.
        std::thread::scope(|scope| {
            let slow = scope.spawn(|| pace.did(3_600_000_000));
            limits.send_replace(allow(u64::MAX));
            assert_eq!(slow.join().expect("no panic"), ControlFlow::Continue(()));
        });
        stop.cancel();
        assert_eq!(pace.did(1 << 40), ControlFlow::Break(()));
    }
}
