//! Makes writes to a full disk wait for space.
//!
//! openraft stops on a node after any failed write. All nodes write their snapshots at the
//! same entry, so equally full disks would stop the whole quorum. A waiting node is merely
//! silent, like one with a slow disk, and others can lead.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Pause before a write to a full disk is retried. Rare enough to cause no load, and short
/// beside the time that freeing space takes.
pub(crate) const ROOM_AGAIN: Duration = Duration::from_millis(200);

/// Set when the node stops: writes then fail instead of waiting for disk space.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hurry(Arc<AtomicBool>);

impl Hurry {
    pub(crate) fn up(&self) {
        self.0.store(true, Relaxed);
    }

    /// Whether to wait after this error and retry.
    pub(crate) fn allows_to_wait(&self, error: &io::Error) -> bool {
        ottla_commitlog::lacks_room(error) && !self.0.load(Relaxed)
    }
}

/// Runs a blocking write, and retries it while the disk is full.
pub(crate) async fn with_room<T: Send + 'static>(
    hurry: &Hurry,
    write: impl Fn() -> io::Result<T> + Clone + Send + 'static,
) -> io::Result<T> {
    let mut told = false;
    loop {
        match ottla_host::blocking(write.clone()).await.map_err(io::Error::other)? {
            Err(error) if hurry.allows_to_wait(&error) => {
                if !std::mem::replace(&mut told, true) {
                    tracing::warn!(
                        %error,
                        "no disk space for a metadata snapshot; waiting for free space"
                    );
                }
                tokio::time::sleep(ROOM_AGAIN).await;
            }
            done => return done,
        }
    }
}
