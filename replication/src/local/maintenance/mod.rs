//! Periodic work on logs: due syncs, retention, compaction, and expiry of idle producers.
//! Only the leader applies retention; followers delete up to its log start. Each replica does the
//! rest for itself, below its high watermark. Nothing expires by age until a majority of clocks agrees.
//!
//! Not its job: which records are old (the log's configuration decides that), and deleting
//! what the leader has deleted (the partition's actor does that at once).

mod cleaner;
mod erasure;
mod flushing;

use crate::local::Context;
use crate::local::state::partition::{Message, Partition};
use crate::options::Limits;
use crate::pacing::Priority;
use cleaner::{Logs, Pace};
use ottla_commitlog::{Held, Log, LogError, Retention, UNKNOWN_TIME};
use ottla_host::blocking;
use ottla_metadata::image::Image;
use ottla_metadata::records::Tiering;
use ottla_proto::{COORDINATOR_TOPICS, Offset, PartitionId, SHARES_TOPIC};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait before the first check, as Kafka's. Logs are opened first.
const MAX_INITIAL_DELAY: Duration = Duration::from_secs(30);

/// The interval of retention while a disk is nearly full, so that a lower retention takes effect promptly.
const FULL_DISK_CHECK: Duration = Duration::from_secs(5);

/// Maintains the logs until the node stops. Work in progress is finished first, so nothing
/// here touches a log after this returns.
pub(crate) async fn run(context: Arc<Context>) {
    let flushing = every(
        &context,
        |limits| limits.flush_check,
        |partition, log| flush(&context, partition, log),
    );
    let retaining = every(
        &context,
        |limits| match context.has_nearly_full_disk() {
            true => limits.retention_check.min(FULL_DISK_CHECK),
            false => limits.retention_check,
        },
        |partition, log| retain(&context, partition, log),
    );
    let forgetting = every(
        &context,
        |limits| limits.producer_check,
        |partition, log| forget(&context, partition, log),
    );
    let cleaning = |logs| cleaner::run(Arc::clone(&context), logs);
    let writing =
        (0..context.data_dirs.count()).map(|directory| flushing::run(&context, directory));
    tokio::join!(
        futures::future::join_all(writing),
        flushing,
        retaining,
        forgetting,
        erasure::run(&context),
        cleaning(Logs::Topics),
        cleaning(Logs::Coordinators)
    );
}

/// Waits until `length` has passed since `since`, and follows changes of the limits meanwhile.
/// Returns false when the node stops.
pub(super) async fn pause(
    context: &Context,
    since: Instant,
    length: impl Fn(&Limits) -> Duration,
) -> bool {
    let mut limits = context.limits.subscribe();
    loop {
        let until = since + length(&limits.borrow_and_update());
        tokio::select! {
            () = context.stop.cancelled() => return false,
            () = tokio::time::sleep_until(until) => return true,
            // The length may depend on the free space.
            () = tokio::time::sleep(FULL_DISK_CHECK) => {}
            // The sender lives as long as the node.
            _ = limits.changed() => {}
        }
    }
}

/// Does `work` for each partition in turn, and again after `period`.
async fn every<F: Future<Output = ()>>(
    context: &Arc<Context>,
    period: impl Fn(&Limits) -> Duration,
    work: impl Fn(Arc<Partition>, Arc<Log>) -> F,
) {
    let mut longest = MAX_INITIAL_DELAY;
    let mut since = Instant::now();
    while pause(context, since, |limits| period(limits).min(longest)).await {
        (longest, since) = (Duration::MAX, Instant::now());
        for partition in context.all_partitions() {
            if context.stop.is_cancelled() {
                return;
            }
            if let Some(log) = partition.log().map(Arc::clone)
                && partition.is_running()
            {
                work(partition, log).await;
            }
        }
    }
}

/// Syncs by `flush.ms` and `flush.messages`.
async fn flush(context: &Context, partition: Arc<Partition>, log: Arc<Log>) {
    if log.flush_due(context.cluster.clock().now_ms()) {
        let synced = blocking(move || log.sync().map(drop)).await;
        settle(&partition, "flush", synced.map_err(|lost| lost.to_string()));
    }
}

/// Removes producers that have been idle for too long.
async fn forget(context: &Context, partition: Arc<Partition>, log: Arc<Log>) {
    let Some(now_ms) = context.cluster.clock().confirmed_ms() else { return };
    let forgotten = log.expire_producers(now_ms);
    if forgotten > 0 {
        tracing::debug!(partition = %partition.id, forgotten, "silent producers are forgotten");
    }
}

/// Applies `retention.ms` and `retention.bytes`, or their local counterparts.
async fn retain(context: &Context, partition: Arc<Partition>, log: Arc<Log>) {
    let Some(up_to) = partition.committed() else { return };
    let lacks_space = partition.directory().is_some_and(|it| context.disks.of(it).pauses_moves());
    let eviction = eviction(&context.image(), partition.id, lacks_space);
    if eviction.is_none() && !log.config().cleanup.delete {
        return;
    }
    let now_ms = context.cluster.clock().confirmed_ms().unwrap_or(UNKNOWN_TIME);
    let leads = partition.leading().is_some();
    let before = log.bounds().start;
    let (held, pacer) = (held(context, partition.id), context.pacer(&partition));
    let mut pace = Pace::new(context.limits.subscribe(), context.stop.clone(), pacer);
    let retained = pacer
        .run(Priority::Housekeeping, {
            let log = Arc::clone(&log);
            move || match eviction {
                Some((retention, uploaded)) => evict(&log, retention, now_ms, up_to.min(uploaded)),
                None => retain_all(&log, leads, now_ms, up_to, held.as_ref(), &mut pace),
            }
        })
        .await;
    let result = retained.map_err(|lost| lost.to_string());
    if let Ok(Ok(Some(timestamp))) = result {
        let partition = partition.id;
        tracing::warn!(%partition, timestamp, "a record with a future timestamp delays retention");
    }
    settle(&partition, "retention", result.map(|done| done.map(drop)));
    if log.bounds().start > before {
        partition.send(Message::StartRaised);
    }
}

/// For a partition that continues in the bucket: how much stays on disk, and the end of what was
/// uploaded. Both come from one image, because a short retention without its limit loses records.
fn eviction(image: &Image, id: PartitionId, lacks_space: bool) -> Option<(Retention, Offset)> {
    let topic = image.topics.get(&id.topic).filter(|it| it.tiering() == Tiering::Offload)?;
    let remote = image.remote.log(id);
    let retention = match lacks_space && topic.uploads() {
        true => Retention { ms: None, bytes: Some(0) },
        false => topic.config.local_retention(),
    };
    (topic.uploads() || remote.manifest.is_some()).then(|| (retention, remote.end))
}

/// Deletes uploaded segments. Queues do not hold them, because they can read the bucket.
fn evict(
    log: &Log,
    retention: Retention,
    now_ms: i64,
    up_to: Offset,
) -> Result<Option<i64>, LogError> {
    loop {
        let done = log.retain_by(retention, now_ms, up_to, None)?;
        if !done.more {
            return Ok(done.future_timestamp_ms);
        }
    }
}

/// The records of a partition that work queues need.
pub(crate) fn held(context: &Context, id: PartitionId) -> Option<Held> {
    let image = context.image();
    // The coordinators' own topics must be compacted even while a report is missing.
    let name = &*image.topics.get(&id.topic)?.name;
    if COORDINATOR_TOPICS.contains(&name) {
        return None;
    }
    let coordinators = image.topic_by_name(SHARES_TOPIC).map_or(0, |it| it.partitions);
    context.holds.read().of(id, coordinators, context.clock.now())
}

/// Deletes old records. Returns a timestamp in the future if it prevents retention by time.
fn retain_all(
    log: &Log,
    leads: bool,
    now_ms: i64,
    up_to: Offset,
    held: Option<&Held>,
    pace: &mut Pace,
) -> Result<Option<i64>, LogError> {
    let future_timestamp_ms = loop {
        if !leads {
            break None;
        }
        let done = log.retain_but(now_ms, up_to, held)?;
        if !done.more {
            break done.future_timestamp_ms;
        }
    };
    match held.map(|held| log.thin(now_ms, up_to, held, &mut |_| pace.did(0))) {
        // As after a failed compaction, the log is unchanged and usable.
        Some(Err(error)) if log.offline_reason().is_none() => {
            tracing::warn!(%error, "failed to remove finished jobs");
        }
        Some(Err(error)) => return Err(error),
        Some(Ok(_)) | None => {}
    }
    Ok(future_timestamp_ms)
}

/// A failed disk takes the partition offline. A full one is retried at the next interval.
fn settle(partition: &Partition, what: &str, result: Result<Result<(), LogError>, String>) {
    let is_online = partition.log().is_some_and(|log| log.offline_reason().is_none());
    let reason = match result {
        Ok(Ok(()) | Err(LogError::Offline { .. })) => return,
        Ok(Err(error))
            if is_online
                && (error.is_transient() || matches!(error, LogError::DiskFull { .. })) =>
        {
            tracing::warn!(
                partition = %partition.id,
                %error,
                what,
                "log maintenance failed; will retry"
            );
            return;
        }
        Ok(Err(error)) if partition.note_corruption(&error) => return,
        Ok(Err(error)) => error.to_string(),
        Err(lost) => lost,
    };
    partition.send(Message::Failed(reason));
}
