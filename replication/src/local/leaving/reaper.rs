//! Removes set-aside data after the grace period, or earlier when a disk fills.

use super::logs::online_directories;
use crate::local::Context;
use crate::room::Thresholds;
use crate::room::set_aside::{Policy, is_returning, loss_report, shortfall};
use ottla_commitlog::data_dir::set_aside::{Entry, LOG, entries, logs_in_service};
use ottla_host::blocking;
use ottla_metadata::controller::UpdateDeletedTopic;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Short, because a disk may be filling meanwhile.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The entries that must be removed to free disk space, with their sizes.
type Excess = BTreeMap<TopicId, Vec<(Entry, u64)>>;

/// The size of each entry, and whether it is final. An entry may still be written when it appears.
type Sizes = BTreeMap<Entry, (u64, bool)>;

/// Each directory has its own loop, so that a disk that hangs does not let the others fill.
pub(crate) async fn run(context: &Arc<Context>) {
    let watch = |(directory, path): (usize, std::path::PathBuf)| async move {
        let (mut sizes, mut failed) = (Sizes::new(), BTreeSet::new());
        loop {
            tokio::time::sleep(context.limits().disk_check).await;
            let (shared, path) = (Arc::clone(context), path.clone());
            let (kept, excess) =
                blocking(move || reap(&shared, &path, &sizes, &failed)).await.unwrap_or_default();
            context.leaving.bytes.lock().insert(directory, kept.values().map(|it| it.0).sum());
            sizes = kept;
            // If the next check still finds one of these, its removal has failed.
            failed = excess.values().flatten().map(|it| it.0.clone()).collect();
            free_space(context, excess).await;
        }
    };
    let watches = futures::future::join_all(online_directories(context).into_iter().map(watch));
    futures::future::join(watches, report_missing_logs(context)).await;
}

/// Reports logs before it removes them, so that no restore relies on them. An unavailable controller
/// does not prevent the removal, because the quorum may need the space.
async fn free_space(context: &Arc<Context>, excess: Excess) {
    let (cluster, node, mut is_available) = (&context.cluster, context.node_id, true);
    for (topic, entries) in excess {
        let logs: BTreeSet<_> =
            entries.iter().filter(|it| it.0.kind == LOG).map(|it| it.0.partition).collect();
        let deleted = cluster.images().borrow().deleted.get(&topic).cloned();
        let report = deleted.and_then(|it| loss_report(&it, node, |id| logs.contains(&id)));
        if let Some(report) = report.filter(|_| is_available) {
            let deadline = Instant::now() + REPORT_TIMEOUT;
            // The report is rejected after a restore, which the image below must then show.
            is_available = cluster.update_deleted_topic(report, deadline).await.is_ok()
                || cluster.current_image(deadline).await.is_ok();
        }
        let (context, image) = (Arc::clone(context), Arc::clone(&cluster.images().borrow()));
        let removal = blocking(move || {
            for (entry, bytes) in entries.iter().filter(|it| !is_returning(&image, node, &it.0)) {
                remove(&context, entry, *bytes, "free disk space is low");
            }
        });
        // A panic has been logged.
        let _ = removal.await;
    }
}

/// Reports the logs that disappeared without a report. The next check retries a failure.
async fn report_missing_logs(context: &Arc<Context>) {
    loop {
        tokio::time::sleep(context.limits().disk_check).await;
        if context.image().deleted.is_empty() {
            continue;
        }
        let shared = Arc::clone(context);
        for report in
            blocking(move || missing_logs(&shared)).await.ok().flatten().unwrap_or_default()
        {
            let deadline = Instant::now() + REPORT_TIMEOUT;
            if let Err(error) = context.cluster.update_deleted_topic(report, deadline).await {
                tracing::debug!(%error, "failed to report the lost logs of a deleted topic");
            }
        }
    }
}

/// Returns whether it removed the entry. Blocks.
fn remove(context: &Context, entry: &Entry, bytes: u64, reason: &str) -> bool {
    let (path, result) = (entry.path(), entry.remove(context.shared.vfs()));
    let path = path.display();
    match &result {
        Ok(()) => tracing::info!(%path, bytes, reason, "removed set-aside data"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%path, %error, "failed to remove set-aside data"),
    }
    result.is_ok()
}

/// Removes obsolete entries. Returns the others, and the excess among them. Blocks.
fn reap(
    context: &Context,
    data_dir: &Path,
    known: &Sizes,
    failed: &BTreeSet<Entry>,
) -> (Sizes, Excess) {
    let (vfs, limits, mut kept) = (context.shared.vfs(), context.limits(), Sizes::new());
    let found = entries(vfs, data_dir).unwrap_or_default();
    // Read after the listing, so that it has the deletion of every listed log.
    let image = Arc::clone(&context.cluster.images().borrow());
    // Until the node has registered, its metadata may be arbitrarily old.
    let is_current = context.image().offset.0 > 0;
    let policy = Policy {
        image: &image,
        node: context.node_id,
        confirmed_ms: context.cluster.clock().confirmed_ms().filter(|_| is_current),
        grace: limits.deletion_grace,
    };
    for entry in found {
        let before = known.get(&entry).copied();
        let bytes = before.filter(|it| it.1).map_or_else(|| entry.bytes(vfs), |it| it.0);
        if !policy.obsolete(&entry).is_some_and(|reason| remove(context, &entry, bytes, reason)) {
            kept.insert(entry, (bytes, before.is_some_and(|it| it.0 == bytes)));
        }
    }
    let thresholds =
        Thresholds { alert: limits.disk_alert_free_bytes, refuse: limits.disk_refuse_free_bytes };
    let space = vfs.space(data_dir).ok().flatten();
    let mut needed = space.map_or(0, |space| shortfall(space, thresholds));
    let mut excess = Excess::new();
    for (entry, &(bytes, _)) in &kept {
        if needed > 0 && bytes > 0 && !is_returning(&image, context.node_id, entry) {
            excess.entry(entry.partition.topic).or_default().push((entry.clone(), bytes));
            // An entry that cannot be removed must not keep the next ones from freeing space.
            if !failed.contains(entry) {
                needed = needed.saturating_sub(bytes);
            }
        }
    }
    (kept, excess)
}

/// Returns `None` unless every data directory can be listed. Blocks.
fn missing_logs(context: &Context) -> Option<Vec<UpdateDeletedTopic>> {
    let (vfs, image, online) = (context.shared.vfs(), context.image(), online_directories(context));
    // In the order in which a log moves, so that none is missed.
    let mut present: BTreeSet<PartitionId> = context.leaving.ids.lock().clone();
    for (_, path) in &online {
        present.extend(logs_in_service(vfs, path).ok()?);
        let logs = entries(vfs, path).ok()?.into_iter().filter(|entry| entry.kind == LOG);
        present.extend(logs.map(|entry| entry.partition));
    }
    let report = |deleted| loss_report(deleted, context.node_id, |id| !present.contains(&id));
    (online.len() == context.data_dirs.count())
        .then(|| image.restorable().into_iter().filter_map(report).collect())
}
