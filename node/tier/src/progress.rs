//! The upload state of a partition that this node leads.

use crate::core::erasure;
use ottla_proto::Offset;
use ottla_replication::ReplicaStatus;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// The offset up to which the bucket must reach. A new leader does not know yet which of its records
/// are committed.
pub(crate) fn upload_target(status: &ReplicaStatus) -> Offset {
    if status.watermark_is_current { status.high_watermark } else { status.log_end }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) pending_bytes: u64,
    /// Since when some of those have been waiting, and the end of the log at that time.
    pub(crate) pending_since: Option<Instant>,
    pub(crate) pending_until: Offset,
    /// The end of the log at the last flush.
    pub(crate) flush_until: Offset,
    /// Of the last step, if it failed.
    pub(crate) error: String,
    pub(crate) is_busy: bool,
    pub(crate) backoff: Duration,
    pub(crate) retry_at: Option<Instant>,
    pub(crate) measured: Option<Measured>,
    pub(crate) erasure: erasure::Timers,
}

impl Progress {
    /// Whether its steps have failed for longer than a failover explains.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.error.is_empty() && self.backoff >= MAX_BACKOFF
    }
}

/// The local bytes before the end of the remote log. It saves a disk read while both offsets stay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured {
    pub(crate) offsets: (Offset, Offset),
    pub(crate) uploaded_bytes: u64,
}
