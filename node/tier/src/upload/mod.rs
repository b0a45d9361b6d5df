//! Looks after the tiered partitions that this node leads. Each takes one step at a time, and a
//! limited number do so at once.

mod download;
mod partition;
mod reconcile;
mod trim;
mod write;

use crate::progress::{MAX_BACKOFF, Measured, Progress, upload_target};
use crate::{Result, Tier};
use ottla_host::blocking;
use ottla_metadata::records::Tiering;
use ottla_proto::PartitionId;
use partition::Partition;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Partitions with a step in flight. Most steps are small, and wait for round trips.
const CONCURRENT_STEPS: usize = 32;

const MIN_BACKOFF: Duration = Duration::from_millis(250);

pub(crate) async fn run(tier: &Arc<Tier>) {
    let options = &tier.bucket.options;
    let memory = Arc::new(Semaphore::new(options.upload_buffer_bytes as usize));
    let (turns, mut steps) = (Arc::new(Semaphore::new(CONCURRENT_STEPS)), JoinSet::new());
    loop {
        sleep(MAX_POLL_INTERVAL.min(options.upload_interval / 2)).await;
        while steps.try_join_next().is_some() {}
        let surveyor = Arc::clone(tier);
        for id in blocking(move || survey(&surveyor)).await.unwrap_or_default() {
            let (tier, turns, memory) = (Arc::clone(tier), Arc::clone(&turns), Arc::clone(&memory));
            steps.spawn(async move {
                let result = work(&tier, id, &turns, &memory).await;
                finish(&tier, id, result);
            });
        }
    }
}

/// Updates the progress of every partition. Returns those with a step to take, which are now busy.
/// Blocks.
fn survey(tier: &Arc<Tier>) -> Vec<PartitionId> {
    let image = tier.metadata.image();
    let tiered = image.topics.values().filter(|topic| topic.tiering() != Tiering::Off);
    let led = tiered.flat_map(|topic| image.partitions_of(topic.id));
    let led = led.filter(|(_, partition)| partition.leader == Some(tier.node_id));
    let led: BTreeMap<_, _> =
        led.filter_map(|(id, _)| Some((id, Partition::find(tier, id)?))).collect();
    tier.progress.lock().retain(|id, progress| progress.is_busy || led.contains_key(id));
    let mut due = Vec::new();
    for (id, mut partition) in led {
        let measured = tier.progress.lock().get(&id).and_then(|progress| progress.measured);
        let measured = partition.measure(measured);
        let has_step = partition.situation().next_step().is_some();
        let mut all = tier.progress.lock();
        let progress = all.entry(id).or_default();
        progress.update(&partition, measured);
        if !has_step && !progress.is_busy {
            progress.error.clear();
        }
        if has_step && !progress.is_busy && progress.retry_at.is_none_or(|at| at <= Instant::now())
        {
            progress.is_busy = true;
            due.push(id);
        }
    }
    due
}

impl Progress {
    fn update(&mut self, partition: &Partition, measured: Option<Measured>) {
        let (end, uploaded) =
            (upload_target(&partition.status), partition.situation().upload_from());
        let is_pending = partition.topic.uploads() && uploaded < end;
        self.measured = measured;
        let now = partition.tier.bucket.opened.elapsed();
        self.erasure.observe_remote(&partition.remote, now);
        if let Some(removed_bytes) = partition.removed_bytes() {
            let is_compacted = partition.topic.tiering() == Tiering::Copy
                && partition.log.clean_to() > partition.status.local_start;
            self.erasure.observe_log(removed_bytes, is_compacted, now);
        }
        self.pending_bytes = if is_pending { partition.pending_bytes } else { 0 };
        if !is_pending || self.pending_since.is_none() || uploaded >= self.pending_until {
            (self.pending_since, self.pending_until) = (is_pending.then(Instant::now), end);
        }
    }
}

/// Takes steps until there is none. Other partitions get their turn in between.
async fn work(
    tier: &Arc<Tier>,
    id: PartitionId,
    turns: &Semaphore,
    memory: &Semaphore,
) -> Result<()> {
    loop {
        let _turn = turns.acquire().await;
        let Some(mut partition) = Partition::find(tier, id) else { return Ok(()) };
        let measured = blocking(move || {
            partition.measure(None);
            partition
        });
        let Ok(partition) = measured.await else { return Ok(()) };
        let Some(step) = partition.situation().next_step() else { return Ok(()) };
        if !Box::pin(partition.take(step, memory)).await? {
            return Ok(());
        }
    }
}

fn finish(tier: &Tier, id: PartitionId, result: Result<()>) {
    let mut all = tier.progress.lock();
    let progress = all.entry(id).or_default();
    progress.is_busy = false;
    let Err(error) = result else {
        (progress.error, progress.backoff, progress.retry_at) = Default::default();
        return;
    };
    progress.backoff = (2 * progress.backoff).clamp(MIN_BACKOFF, MAX_BACKOFF);
    progress.retry_at = Some(Instant::now() + progress.backoff);
    // The check of the bucket reports an outage once for all partitions.
    if progress.error.is_empty() && tier.verified_claim().is_ok() {
        tracing::warn!(partition = %id, %error, "tiered storage: a step failed, and will be retried");
    }
    progress.error = error.message;
}
