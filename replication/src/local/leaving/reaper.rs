//! Removes set-aside data after the grace period, or earlier when a disk fills.

use super::LostLogs;
use super::logs::online_directories;
use crate::local::Context;
use crate::room::Thresholds;
use crate::room::set_aside::{Policy, shortfall};
use ottla_commitlog::data_dir::set_aside::{Entry, LOG, entries, logs_in_service};
use ottla_host::blocking;
use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The size of each entry, and whether it is final. An entry may still be written when it appears.
type Sizes = BTreeMap<Entry, (u64, bool)>;

/// Each directory has its own loop, so that a disk that hangs does not let the others fill.
pub(crate) async fn run(context: &Arc<Context>) {
    let watch = |(directory, path): (usize, std::path::PathBuf)| async move {
        let mut sizes = Sizes::new();
        loop {
            tokio::time::sleep(context.limits().disk_check).await;
            let (context, path) = (Arc::clone(context), path.clone());
            let pass = blocking(move || {
                let kept = reap(&context, &path, &sizes);
                context.leaving.bytes.lock().insert(directory, kept.values().map(|it| it.0).sum());
                if (directory == 0 || kept.len() < sizes.len())
                    && let Some(lost) = lost_logs(&context)
                {
                    context.leaving.lost.send_replace(lost);
                }
                kept
            });
            sizes = pass.await.unwrap_or_default();
        }
    };
    futures::future::join_all(online_directories(context).into_iter().map(watch)).await;
}

/// Returns the entries that are left. Blocks.
fn reap(context: &Context, data_dir: &Path, known: &Sizes) -> Sizes {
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
    let remove = |entry: &Entry, bytes: u64, reason: &str| {
        let (path, result) = (entry.path(), entry.remove(vfs));
        let path = path.display();
        match &result {
            Ok(()) => tracing::info!(%path, bytes, reason, "removed set-aside data"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%path, %error, "failed to remove set-aside data"),
        }
        result.is_ok()
    };
    for entry in found {
        let before = known.get(&entry).copied();
        let bytes = before.filter(|it| it.1).map_or_else(|| entry.bytes(vfs), |it| it.0);
        if !policy.obsolete(&entry).is_some_and(|reason| remove(&entry, bytes, reason)) {
            kept.insert(entry, (bytes, before.is_some_and(|it| it.0 == bytes)));
        }
    }
    let thresholds =
        Thresholds { alert: limits.disk_alert_free_bytes, refuse: limits.disk_refuse_free_bytes };
    let space = vfs.space(data_dir).ok().flatten();
    let mut needed = space.map_or(0, |space| shortfall(space, thresholds));
    kept.retain(|entry, (bytes, _)| {
        let gives_way = needed > 0 && *bytes > 0 && !policy.is_returning(entry);
        let is_removed = gives_way && remove(entry, *bytes, "free disk space is low");
        needed = needed.saturating_sub(if is_removed { *bytes } else { 0 });
        !is_removed
    });
    kept
}

/// Returns `None` unless every data directory can be listed. Blocks.
fn lost_logs(context: &Context) -> Option<LostLogs> {
    let (vfs, image, online) = (context.shared.vfs(), context.image(), online_directories(context));
    let (restorable, mut lost) = (image.restorable(), LostLogs::new());
    if restorable.is_empty() {
        return Some(lost);
    }
    // In the order in which a log moves, so that none is missed.
    let mut present: BTreeSet<PartitionId> = context.leaving.ids.lock().clone();
    for (_, path) in &online {
        present.extend(logs_in_service(vfs, path).ok()?);
        let logs = entries(vfs, path).ok()?.into_iter().filter(|entry| entry.kind == LOG);
        present.extend(logs.map(|entry| entry.partition));
    }
    for deleted in restorable {
        let topic = deleted.topic.id;
        for (index, partition) in (0..).zip(&deleted.partitions) {
            if partition.complete.contains(&context.node_id)
                && !present.contains(&PartitionId { topic, index })
            {
                lost.entry((topic, deleted.offset)).or_default().push(index);
            }
        }
    }
    (online.len() == context.data_dirs.count()).then_some(lost)
}
