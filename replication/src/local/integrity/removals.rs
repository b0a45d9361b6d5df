//! Finds files that were removed while the node runs. Writes and syncs of an open file still succeed,
//! so the replica would otherwise count as a durable copy until the scrubber's next pass.

use super::scrubber::{scrub_metadata, unformatted_directories};
use crate::local::Context;
use crate::local::state::partition::Partition;
use ottla_host::blocking;
use std::io::ErrorKind::NotFound;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(3);

/// Limits the directory listings of one interval.
const LOGS_PER_INTERVAL: usize = 300;
const SEGMENTS_PER_INTERVAL: usize = 2_000;

pub(super) async fn run(context: &Context) {
    let mut pending = Vec::new();
    loop {
        sleep(INTERVAL).await;
        if pending.is_empty() {
            pending.extend(context.partitions.read().keys().copied());
            pending.sort_unstable();
        }
        let (mut partitions, mut segments) = (Vec::new(), 0);
        while partitions.len() < LOGS_PER_INTERVAL
            && segments < SEGMENTS_PER_INTERVAL
            && let Some(id) = pending.pop()
        {
            let partition = context.partition(id);
            segments +=
                partition.as_ref().and_then(|it| it.log()).map_or(0, |log| log.segment_count());
            partitions.extend(partition);
        }
        let (shared, metadata) =
            (Arc::clone(&context.shared), context.data_dirs.first().metadata_dir());
        let lacks_metadata = blocking(move || {
            partitions.iter().for_each(|partition| check_log(partition));
            shared.vfs().list(&metadata.join("log")).is_err_and(|error| error.kind() == NotFound)
        });
        let is_damaged = lacks_metadata.await.unwrap_or_default()
            || !unformatted_directories(context).await.is_empty();
        // The scrubber retries known problems.
        if is_damaged && context.integrity.lock().problems.is_empty() {
            scrub_metadata(context).await;
        }
    }
}

fn check_log(partition: &Partition) {
    let Some(log) = partition.log() else { return };
    for base in log.missing_segments() {
        // The node itself removes the log of a stopped partition.
        if partition.is_running() {
            log.scrub(base, 1);
        }
    }
}
