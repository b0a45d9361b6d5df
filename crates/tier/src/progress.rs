//! The upload state of a partition that this node leads.

use ottla_proto::Offset;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) pending_bytes: u64,
    /// Since when some of those have been waiting, and the end of the log at that time.
    pub(crate) pending_since: Option<Instant>,
    pub(crate) pending_until: Offset,
    /// Of the last step, if it failed.
    pub(crate) error: String,
    pub(crate) is_busy: bool,
    pub(crate) backoff: Duration,
    pub(crate) retry_at: Option<Instant>,
    pub(crate) measured: Option<Measured>,
}

/// The local bytes before the end of the remote log. It saves a disk read while both offsets stay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured {
    pub(crate) offsets: (Offset, Offset),
    pub(crate) uploaded_bytes: u64,
}
