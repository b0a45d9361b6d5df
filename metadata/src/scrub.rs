//! Verifies and repairs the metadata files of a running node, whose memory has the correct state.
//!
//! The applied image is not read: it is a cache, which every start verifies before using it.

use crate::context::Context;
use crate::quorum::MetadataRaft;
use crate::quorum::storage::log_files::LogFiles;
use crate::quorum::storage::pin;
use openraft::async_runtime::watch::WatchReceiver;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Attempts to replace unreadable entries by a snapshot. Raft postpones a purge while it sends the
/// entries to a follower.
const PURGE_ATTEMPTS: u32 = 100;
const PURGE_INTERVAL: Duration = Duration::from_millis(200);

/// The result of [`Metadata::scrub`](crate::Metadata::scrub).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Bytes of the Raft log and the snapshot that were verified.
    pub bytes_read: u64,
    /// Damage that was found and repaired.
    pub repaired: Vec<String>,
    /// Damage that remains, and I/O errors. The next scrub or start tries again.
    pub unrepaired: Vec<String>,
}

pub(crate) async fn run(context: &Context) -> ScrubReport {
    let mut report = ScrubReport::default();
    // Before Raft starts, the files have just been verified.
    let (Some(raft), Some(log)) = (context.raft.get(), context.log.upgrade()) else {
        return report;
    };
    let scrubbing = context.stop.run_until_cancelled(scrub(context, raft, &log, &mut report));
    if let Some(Err(error)) = scrubbing.await {
        report.unrepaired.push(format!("{}: {error}", context.options.dir.path.display()));
    }
    report.repaired.iter().for_each(|what| tracing::warn!("METADATA_REPAIRED: {what}"));
    report.unrepaired.iter().for_each(|what| tracing::error!("METADATA_DAMAGED: {what}"));
    report
}

async fn blocking<S: Send + Sync + 'static, T: Send + 'static>(
    store: &Arc<S>,
    work: impl FnOnce(&S) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let store = Arc::clone(store);
    ottla_host::blocking(move || work(&store)).await.map_err(io::Error::other)?
}

async fn scrub(
    context: &Context,
    raft: &MetadataRaft,
    log: &Arc<LogFiles>,
    report: &mut ScrubReport,
) -> io::Result<()> {
    let _exclusive = context.scrubbing.lock().await;
    blocking(log, |log| log.dir.make_durable()).await?;
    match blocking(&context.snapshots, |snapshots| snapshots.read()).await {
        Ok(snapshot) => report.bytes_read += snapshot.map_or(0, |(_, it)| it.0.len() as u64),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            // The state machine replaces a damaged snapshot when it reads it.
            raft.get_snapshot().await.map_err(io::Error::other)?;
            report.repaired.push(format!("rewrote the metadata snapshot: {error}"));
        }
        Err(error) => return Err(error),
    }
    let rewritten = blocking(log, LogFiles::scrub_checkpoints).await?;
    report.repaired.extend(rewritten.iter().map(|path| format!("rewrote {}", path.display())));
    if let Some(&pinned) = context.identity.pinned.get()
        && blocking(log, move |log| pin::write_pin(&log.dir, pinned)).await?
    {
        report.repaired.push("rewrote the cluster-identity file".to_owned());
    }
    let (bytes, defect) = blocking(log, LogFiles::verify_segments).await?;
    report.bytes_read += bytes;
    let Some(defect) = defect else { return Ok(()) };
    for _ in 0..PURGE_ATTEMPTS {
        if blocking(log, LogFiles::rewrite_segments).await? {
            report.repaired.push(format!("rewrote the Raft log: {defect}"));
            return Ok(());
        }
        let metrics = raft.metrics().borrow_watched().clone();
        if metrics.snapshot < metrics.last_applied {
            raft.trigger().snapshot().await.map_err(io::Error::other)?;
        }
        if let Some(covered) = metrics.snapshot {
            raft.trigger().purge_log(covered.index).await.map_err(io::Error::other)?;
        }
        tokio::time::sleep(PURGE_INTERVAL).await;
    }
    report.unrepaired.push(format!("no snapshot covers the damage in the Raft log yet: {defect}"));
    Ok(())
}
