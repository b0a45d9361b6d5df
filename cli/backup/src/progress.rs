//! How a backup or restore reports to its caller.

pub trait Progress: Send + Sync {
    /// A pass over the records starts.
    fn start(&self, _total_bytes: Option<u64>) {}
    fn add(&self, _bytes: u64) {}
    fn end(&self) {}
    /// The same warning may be repeated.
    fn warn(&self, _warning: String) {}
}

/// Discards all reports.
pub struct Silent;

impl Progress for Silent {}
