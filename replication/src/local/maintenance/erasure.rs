//! Bounds the time for which deleted bytes stay in journals and segments, and reports what delays that.
//!
//! Work on a log starts once it has been pending for `erasure_interval_ms`. Retention and compaction
//! usually do it sooner, so a busy log is rewritten at most once in that time.

use super::cleaner::{Pace, conclude};
use super::{held, pause};
use crate::local::Context;
use crate::local::state::partition::Partition;
use futures::future::join_all;
use ottla_commitlog::{Cleaner, Log, LogError, UNKNOWN_TIME};
use ottla_host::blocking;
use ottla_proto::{COORDINATOR_TOPICS, Offset, PartitionId};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const JOURNAL_STEP_INTERVAL: Duration = Duration::from_secs(1);

/// More keys spill to disk.
const MAX_KEY_MAP_BYTES: usize = 16 * 1024 * 1024;

/// How long a log has been in the same state.
#[derive(Clone, Copy, Default)]
struct Timer(Option<(Offset, Instant)>);

impl Timer {
    /// Restarts when `mark` changes. Returns zero without one.
    fn age(&mut self, mark: Option<Offset>, now: Instant) -> Duration {
        if self.0.map(|it| it.0) != mark {
            self.0 = mark.map(|mark| (mark, now));
        }
        self.0.map_or(Duration::ZERO, |(_, since)| now - since)
    }
}

/// What is known about one log.
#[derive(Clone, Copy, Default)]
struct Progress {
    deleted: Timer,
    /// The log has no records below this start offset.
    erased_to: Offset,
    overdue: Timer,
    /// Since the last compaction.
    quiet: Timer,
    /// The first horizon of a tombstone, and the compacted offset at which it was read.
    horizon: Option<(Offset, Option<i64>)>,
    expired: Timer,
}

pub(super) async fn run(context: &Arc<Context>) {
    let journals = (0..context.data_dirs.count()).map(|it| erase_journal(context, it));
    tokio::join!(join_all(journals), erase_logs(context));
}

async fn erase_journal(context: &Context, directory: usize) {
    while pause(context, Instant::now(), |limits| limits.erasure_interval).await {
        let Some(commits) = context.journals.get(directory) else { continue };
        let journal = Arc::clone(&commits.journal);
        let Ok(sequence) = blocking(move || journal.next_sequence()).await else { continue };
        while commits.erase(sequence).await
            && pause(context, Instant::now(), |_| JOURNAL_STEP_INTERVAL).await
        {}
    }
}

async fn erase_logs(context: &Arc<Context>) {
    let mut known = HashMap::<PartitionId, Progress>::new();
    while pause(context, Instant::now(), |it| it.retention_check.min(it.erasure_interval)).await {
        let image = context.image();
        let coordinators = COORDINATOR_TOPICS.map(|name| image.topic_by_name(name).map(|it| it.id));
        let (before, mut problems) = (std::mem::take(&mut known), Vec::new());
        for partition in context.all_partitions() {
            let (id, log) = (partition.id, partition.log().filter(|_| partition.is_running()));
            let Some((log, committed)) = log.cloned().zip(partition.committed()) else { continue };
            let is_affected = log.config().cleanup.compact || log.deleted_from().is_some();
            if !is_affected || coordinators.contains(&Some(id.topic)) {
                continue;
            }
            if context.stop.is_cancelled() {
                return;
            }
            let mut progress = before.get(&id).copied().unwrap_or_default();
            let (shared, of, now) = (Arc::clone(context), Arc::clone(&partition), Instant::now());
            let visit = move || (progress.advance(&shared, &of, &log, committed, now), progress);
            let Ok((result, progress)) = blocking(visit).await else { continue };
            known.insert(id, progress);
            let cause = match &result {
                Ok(cause) => cause.map(str::to_owned),
                Err(error) => Some(error.to_string()).filter(|_| !error.is_transient()),
            };
            problems.extend(cause.map(|cause| format!("{} ({cause})", context.name(id))));
            conclude(&partition, Ok(result.map(drop))).await;
        }
        *context.overdue_erasures.lock() = problems;
    }
}

impl Progress {
    /// Does the work that is due. Returns what delays the rest. Blocks.
    fn advance(
        &mut self,
        context: &Context,
        partition: &Partition,
        log: &Log,
        committed: Offset,
        now: Instant,
    ) -> Result<Option<&'static str>, LogError> {
        let (limits, start) = (context.limits(), log.bounds().start);
        let interval = limits.erasure_interval;
        let pacer = context.pacer(partition);
        let mut pace = Pace::new(context.limits.subscribe(), context.stop.clone(), pacer);
        let pace = &mut |bytes| pace.did(bytes);
        let mut cause = None;

        let age = self.deleted.age(log.deleted_from().filter(|_| self.erased_to != start), now);
        if age >= interval {
            if log.erase_deleted(committed, pace)? {
                (self.erased_to, self.deleted) = (start, Timer::default());
            } else if age >= 2 * interval {
                cause = Some(UNCOMMITTED);
            }
        }
        if !log.config().cleanup.compact {
            return Ok(cause);
        }

        let now_ms = context.cluster.clock().confirmed_ms().unwrap_or(UNKNOWN_TIME);
        let uploaded = context.image().compaction_limit(partition.id);
        let is_overdue = log.is_compaction_overdue(now_ms)?;
        let age = self.overdue.age(is_overdue.then(|| log.clean_to()), now);
        if age >= interval {
            let held = held(context, partition.id).map(|held| log.first_held(now_ms, &held));
            let ends = [(committed, UNCOMMITTED), (uploaded, UPLOAD)].into_iter();
            let ends = ends.chain(held.transpose()?.map(|first| (first, QUEUE)));
            let (up_to, blocker) = ends.min_by_key(|it| it.0).unwrap_or((committed, UNCOMMITTED));
            let cleaner = &mut Cleaner::new(limits.cleaner_key_map_bytes.min(MAX_KEY_MAP_BYTES));
            let clean_to = log.clean_to();
            let is_stuck = log.compact_overdue(now_ms, up_to, cleaner, pace)?.clean_to == clean_to;
            cause = cause.or((is_stuck && age >= 2 * interval).then_some(blocker));
        }

        let clean_to = log.clean_to();
        let is_quiet = self.quiet.age(Some(clean_to), now) >= interval;
        self.horizon.take_if(|(read_at, _)| *read_at != clean_to);
        if is_quiet && self.horizon.is_none() {
            self.horizon = Some((clean_to, log.first_tombstone_horizon(pace)?));
        }
        let has_expired = self.horizon.and_then(|it| it.1).is_some_and(|horizon| horizon <= now_ms);
        let age = self.expired.age(has_expired.then_some(clean_to), now);
        if has_expired {
            if log.purge_tombstones(now_ms, committed.min(uploaded), pace)? {
                (self.horizon, self.quiet) = (None, Timer::default());
            } else if age >= interval {
                cause = cause.or(Some(if uploaded < clean_to { UPLOAD } else { REPLICA }));
            }
        }
        Ok(cause)
    }
}

const UNCOMMITTED: &str = "it has an open transaction, or uncommitted records";
const UPLOAD: &str = "it waits for an upload to the bucket";
const QUEUE: &str = "a queue has unfinished jobs in it";
const REPLICA: &str = "a replica that is out of sync needs its tombstones";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_restarts_whenever_the_log_progresses() {
        let (mut timer, start) = (Timer::default(), Instant::now());
        let marks = [None, Some(1), Some(1), Some(1), Some(2), Some(2), None, Some(2)];
        let at = |second| start + Duration::from_secs(second);
        let ages = (0..).zip(marks).map(|(second, mark)| timer.age(mark, at(second)).as_secs());
        assert_eq!(Vec::from_iter(ages), [0, 0, 1, 2, 0, 1, 0, 0]);
    }
}
