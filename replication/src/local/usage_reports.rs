//! Reports free space, and the size and traffic of each replica, to the controller.

use crate::local::Context;
use ottla_metadata::planner::{DiskUsage, ReplicaUsage, UsageReport};
use ottla_proto::PartitionId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Large reports are less frequent. A disk that fills is reported immediately.
const INTERVAL_PER_REPLICA: Duration = Duration::from_millis(2);
const MIN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// The time constant of the average traffic.
const TRAFFIC_SECONDS: f64 = 600.0;

/// Sends reports until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let work = async {
        // Until then, the node does not know its replicas.
        let _closed =
            context.images.subscribe().wait_for(|it| !it.brokers.is_empty()).await.is_err();
        let (mut rates, mut last) = (BTreeMap::new(), Instant::now());
        loop {
            let report = measure(
                &context,
                &mut rates,
                std::mem::replace(&mut last, Instant::now()).elapsed(),
            );
            let interval = (INTERVAL_PER_REPLICA * report.replicas.len() as u32)
                .clamp(MIN_INTERVAL, MAX_INTERVAL);
            let is_partial = report.is_partial;
            let sent = context
                .cluster
                .report_usage(report)
                .await
                .inspect_err(|error| tracing::debug!(%error, "failed to report disk usage"));
            let pause = if is_partial || sent.is_err() { RETRY_BACKOFF } else { interval };
            let _elapsed = timeout(pause, context.space_changed.notified()).await;
        }
    };
    context.stop.run_until_cancelled(work).await;
}

/// Also updates the headroom of each disk, so that the node and the planner use the same limit.
fn measure(
    context: &Context,
    rates: &mut BTreeMap<PartitionId, f64>,
    elapsed: Duration,
) -> UsageReport {
    let mut report = UsageReport {
        is_partial: !context.opening.progress().borrow().is_done(),
        ..Default::default()
    };
    for index in 0..context.data_dirs.count() {
        let disk = context.disks.of(index);
        report.disks.extend(disk.space.map(|space| {
            (
                index,
                DiskUsage {
                    log_bytes: 0,
                    free_bytes: space.free,
                    reserved_bytes: disk.levels.writes,
                    is_full: disk.room.refuses_writes(),
                },
            )
        }));
    }
    let (before, decay) = (std::mem::take(rates), (-elapsed.as_secs_f64() / TRAFFIC_SECONDS).exp());
    for partition in context.all_partitions() {
        let Some(disk) = partition.directory() else { continue };
        let bytes = partition.log().map_or(0, |log| log.size_bytes());
        let rate = before.get(&partition.id).unwrap_or(&0.0) * decay
            + partition.traffic.swap(0, Relaxed) as f64 / TRAFFIC_SECONDS;
        rates.insert(partition.id, rate);
        report.replicas.insert(partition.id, ReplicaUsage { disk, bytes, traffic: rate as u64 });
        report.disks.entry(disk).and_modify(|it| it.log_bytes += bytes);
    }
    for (index, usage) in &report.disks {
        context.disks.0[*index].write().headroom = usage.headroom();
    }
    report
}
