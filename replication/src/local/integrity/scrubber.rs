//! Reads all logs and metadata files at a limited rate, so that damage is found while other copies
//! are still intact.
//!
//! A pass starts with the node, because files are most often changed while it is down. The position
//! is stored, so that frequent restarts do not keep the scrubber from reaching every log.

use crate::local::Context;
use crate::local::maintenance::pause;
use crate::local::state::opening::OpeningProgress;
use crate::local::state::partition::Partition;
use crate::options::Limits;
use crate::pacing::Priority;
use ottla_commitlog::checkpoint;
use ottla_commitlog::data_dir::DataDir;
use ottla_host::blocking;
use ottla_proto::Offset;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const POSITION_FILE: &str = "scrub-position";

const RETRY_BACKOFF: Duration = Duration::from_secs(10);
const STORE_INTERVAL: Duration = Duration::from_mins(1);

/// Small enough that a sync which queues behind one read is hardly delayed.
const STEP_BYTES: usize = 128 * 1024;

/// A smaller read still costs a seek.
const MIN_STEP_BYTES: u64 = 16 * 1024;

pub(super) async fn run(context: &Context) {
    tokio::join!(run_passes(context), retry_metadata(context));
}

/// Otherwise one failed read or repair would leave the cluster unhealthy until the next pass.
async fn retry_metadata(context: &Context) {
    while pause(context, Instant::now(), |_| RETRY_BACKOFF).await {
        if !context.integrity.lock().problems.is_empty() {
            scrub_metadata(context).await;
        }
    }
}

pub(super) async fn scrub_metadata(context: &Context) {
    let mut problems = unformatted_directories(context).await;
    let report = context.cluster.scrub().await;
    problems.extend(report.unrepaired);
    let mut integrity = context.integrity.lock();
    integrity.repairs += report.repaired.len() as u64;
    integrity.problems = problems;
}

/// Describes the data directories that have lost their identity. It is not rewritten, because the disk
/// may be unmounted.
pub(super) async fn unformatted_directories(context: &Context) -> Vec<String> {
    let directories = Vec::from_iter(context.online_directories());
    let describe = |(_, path): (usize, PathBuf)| {
        matches!(DataDir::identity_at(&path), Ok(None)).then(|| {
            format!(
                "{} was wiped or unmounted: stop the node, and mount or replace the disk",
                path.display()
            )
        })
    };
    blocking(move || directories.into_iter().filter_map(describe).collect())
        .await
        .unwrap_or_default()
}

async fn run_passes(context: &Context) {
    // The sender lives as long as the context.
    drop(context.opening.progress().wait_for(OpeningProgress::is_done).await);
    loop {
        drop(context.limits.subscribe().wait_for(|it| it.scrub_bytes_per_second > 0).await);
        let started = Instant::now();
        scrub_all(context).await;
        if !pause(context, started, |limits| limits.scrub_interval).await {
            return;
        }
    }
}

/// How long `bytes` of a pass over `total` may take. A pass aims at half of the interval, which
/// leaves time for slow reads.
pub(super) fn step_duration(limits: &Limits, bytes: u64, total: u64) -> Duration {
    if limits.scrub_bytes_per_second == 0 {
        // Until the option changes.
        return Duration::from_secs(u32::MAX.into());
    }
    let needed = 2.0 * total as f64 / limits.scrub_interval.as_secs_f64();
    let rate = needed.max(limits.scrub_bytes_per_second as f64);
    Duration::from_secs_f64(bytes.max(MIN_STEP_BYTES) as f64 / rate)
}

async fn scrub_all(context: &Context) {
    let mut partitions = context.all_partitions();
    partitions.sort_by_key(|partition| partition.id);
    let total = partitions.iter().filter_map(|it| it.log()).map(|log| log.size_bytes()).sum();
    scrub_metadata(context).await;
    {
        let mut integrity = context.integrity.lock();
        (integrity.scrubbed_bytes, integrity.scrub_total_bytes) = (0, total);
    }
    let path = context.data_dirs.first().path().join(POSITION_FILE);
    let mut pass = Pass { context, total, path, stored_at: Instant::now() };
    // Lost and shortened segments are found first, with one read each.
    for partition in &partitions {
        for offset in partition.log().map(|log| log.segment_ends()).unwrap_or_default() {
            pass.step(partition, offset, 1).await;
        }
    }
    let (first, offset) = pass.load_position(&partitions).await.unwrap_or_default();
    partitions.rotate_left(first);
    for (index, partition) in partitions.iter().enumerate() {
        let end = partition.log().map_or(0, |log| log.bounds().end);
        pass.scrub(partition, if index == 0 { offset..end } else { 0..end }).await;
    }
    if let Some(partition) = partitions.first() {
        pass.scrub(partition, 0..offset).await;
    }
    let mut integrity = context.integrity.lock();
    integrity.scrub_passes += 1;
    integrity.scrubbed_bytes = total;
    tracing::info!(logs = partitions.len(), bytes = total, "the scrubber has completed a pass");
}

struct Pass<'a> {
    context: &'a Context,
    total: u64,
    path: PathBuf,
    stored_at: Instant,
}

impl Pass<'_> {
    async fn scrub(&mut self, partition: &Partition, mut offsets: Range<Offset>) {
        while !offsets.is_empty()
            && let Some(next) = self.step(partition, offsets.start, STEP_BYTES).await
        {
            offsets.start = next;
            if self.stored_at.elapsed() >= STORE_INTERVAL {
                self.store_position(format!("{} {next}", partition.id)).await;
            }
        }
    }

    /// Verifies a few batches, waits for the rate limit, and returns the next offset.
    async fn step(
        &self,
        partition: &Partition,
        offset: Offset,
        max_bytes: usize,
    ) -> Option<Offset> {
        let log = Arc::clone(partition.log().filter(|_| partition.is_running())?);
        let started = Instant::now();
        let step = self
            .context
            .pacer(partition)
            .run(Priority::Maintenance, move || log.scrub(offset, max_bytes))
            .await
            .ok()??;
        {
            let mut integrity = self.context.integrity.lock();
            integrity.scrubbed_bytes = (integrity.scrubbed_bytes + step.bytes).min(self.total);
        }
        let length = |limits: &Limits| step_duration(limits, step.bytes, self.total);
        pause(self.context, started, length).await.then_some(step.next)
    }

    /// The index of a partition, and an offset in it.
    async fn load_position(&self, partitions: &[Arc<Partition>]) -> Option<(usize, Offset)> {
        let (shared, path) = (Arc::clone(&self.context.shared), self.path.clone());
        let bytes = blocking(move || checkpoint::read(shared.vfs(), &path)).await.ok()?.ok()??;
        let (id, offset) = std::str::from_utf8(&bytes).ok()?.split_once(' ')?;
        Some((partitions.iter().position(|it| it.id.to_string() == id)?, offset.parse().ok()?))
    }

    async fn store_position(&mut self, position: String) {
        self.stored_at = Instant::now();
        let (shared, path) = (Arc::clone(&self.context.shared), self.path.clone());
        let write = move || checkpoint::write_in_place(shared.vfs(), &path, position.as_bytes());
        if let Ok(Err(error)) = blocking(write).await {
            tracing::warn!(%error, "failed to store the scrubber's position");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_keeps_its_rate_unless_it_would_exceed_the_interval() {
        let limits = Limits::default();
        assert_eq!(step_duration(&limits, 4 << 20, 1 << 30), Duration::from_secs(1));
        assert!(step_duration(&limits, 20 << 40, 20 << 40) < Duration::from_hours(7 * 24));
    }
}
