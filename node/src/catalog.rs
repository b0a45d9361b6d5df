//! Keeps a copy of the metadata image in each data directory. It names and describes the partition
//! logs if the metadata directories of all nodes are lost (see `recovery`).

use ottla_commitlog::Shared;
use ottla_commitlog::data_dir::{DataDirs, DirectoryState};
use ottla_host::LogLimiter;
use ottla_metadata::{Metadata, recovery};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a write is this many times its duration, which limits the cost of large images.
const PAUSE_FACTOR: u32 = 50;

/// Caps that pause after a disk has stalled.
const MAX_INTERVAL: Duration = Duration::from_secs(30);

/// An unchanged catalog is rewritten this often, in case a write failed or the file is damaged.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// Follows the image until `stop`, and then writes it a last time.
pub(crate) async fn follow(
    metadata: Metadata,
    shared: Arc<Shared>,
    data_dirs: Arc<DataDirs>,
    stop: CancellationToken,
) {
    let (mut broker, mut images) = (metadata.broker(), metadata.images());
    // Until the node is unfenced, its image may be older than the catalog.
    let unfenced = async { broker.wait_for(|status| !status.fenced).await.is_ok() };
    if stop.run_until_cancelled(unfenced).await != Some(true) {
        return;
    }
    let warnings = LogLimiter::default();
    loop {
        let (started, is_last) = (Instant::now(), stop.is_cancelled());
        let image = Arc::clone(&images.borrow_and_update());
        for dir in data_dirs.statuses() {
            if matches!(dir.state, DirectoryState::Offline { .. }) {
                continue;
            }
            let (shared, image, path) = (Arc::clone(&shared), Arc::clone(&image), dir.path.clone());
            let write = move || recovery::write_catalog(shared.vfs(), &path, &image);
            if let Ok(Err(error)) = ottla_host::blocking(write).await
                && warnings.admits(&dir.path.to_string_lossy())
            {
                tracing::warn!(%error, dir = %dir.path.display(), "failed to update the catalog");
            }
        }
        if is_last {
            return;
        }
        let due = async {
            sleep((started.elapsed() * PAUSE_FACTOR).clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
            let _changed = timeout(REFRESH_INTERVAL, images.changed()).await;
        };
        stop.run_until_cancelled(due).await;
    }
}
