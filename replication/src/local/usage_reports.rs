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
            let mut report = measure(
                &context,
                &mut rates,
                std::mem::replace(&mut last, Instant::now()).elapsed(),
            );
            refresh_space(&context, &mut report).await;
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

/// Reads the free space after the sizes. With an older value, the planner would promise the space of a
/// finished copy again.
async fn refresh_space(context: &Context, report: &mut UsageReport) {
    for (index, status) in context.data_dirs.statuses().into_iter().enumerate() {
        let Some(usage) = report.disks.get_mut(&index) else { continue };
        let shared = context.shared.clone();
        if let Ok(Ok(Some(space))) =
            ottla_host::blocking(move || shared.vfs().space(&status.path)).await
        {
            usage.free_bytes = space.free;
        }
        // The node and the planner use the same limit.
        context.disks.0[index].write().headroom = usage.headroom();
    }
}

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
    report
}
