//! Limits how many logs are opened at a time in each data directory, and tracks the
//! progress for the log and for health checks.
//!
//! Only logs from the first image count as progress. Later ones are new, or arrive one by one.

use ottla_commitlog::Recovery;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit, watch};

/// Logs opened at the same time in one data directory. Most of the time is spent waiting for small
/// reads and syncs. Each holds a scan buffer of 1 MiB that grows to the largest batch found.
const OPENS_PER_DIRECTORY: usize = 8;

/// Progress of opening the logs that this node had at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpeningProgress {
    /// Whether the metadata has said which logs belong here.
    pub known: bool,
    /// Number of logs to open.
    pub logs: usize,
    /// Logs that were opened or have failed.
    pub done: usize,
    /// Logs that could not be opened; their partitions are offline.
    pub failed: usize,
    /// Logs that were scanned, because the last stop was not clean.
    pub scanned: usize,
    /// Bytes read by these scans.
    pub bytes_scanned: u64,
    /// Logs whose damaged tail was truncated.
    pub cut: usize,
    /// Bytes truncated.
    pub cut_bytes: u64,
}

impl OpeningProgress {
    /// Whether all logs have been opened or have failed.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.known && self.done == self.logs
    }
}

pub(crate) struct Opening {
    slots: Vec<Semaphore>,
    progress: watch::Sender<OpeningProgress>,
}

impl Opening {
    pub(crate) fn new(directories: usize) -> Self {
        let slots = (0..directories).map(|_| Semaphore::new(OPENS_PER_DIRECTORY)).collect();
        Self { slots, progress: watch::Sender::new(OpeningProgress::default()) }
    }

    pub(crate) fn progress(&self) -> watch::Receiver<OpeningProgress> {
        self.progress.subscribe()
    }

    /// Sets the number of logs that belong here at the start.
    pub(crate) fn expect(&self, logs: usize) {
        self.progress.send_modify(|progress| {
            progress.known = true;
            progress.logs = logs;
        });
    }

    /// Permission to open a log in a directory; held until it is open.
    pub(crate) async fn slot(&self, directory: usize) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.slots[directory].acquire().await
    }

    /// Counts a log of the start as opened, or as failed without `recovery`.
    pub(crate) fn opened(&self, recovery: Option<&Recovery>) {
        self.progress.send_modify(|progress| {
            progress.done += 1;
            let Some(recovery) = recovery else {
                progress.failed += 1;
                return;
            };
            progress.scanned += usize::from(recovery.segments_scanned > 0);
            progress.bytes_scanned += recovery.bytes_scanned;
            progress.cut += usize::from(recovery.cut_at.is_some());
            progress.cut_bytes += recovery.cut_bytes;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_done_when_every_log_is_and_not_before_they_are_known() {
        let opening = Opening::new(2);
        let progress = || *opening.progress().borrow();
        assert!(!progress().is_done());
        opening.expect(3);
        opening.opened(None);
        opening.opened(Some(&Recovery::default()));
        assert!(!progress().is_done());
        let cut = Recovery {
            segments_scanned: 2,
            bytes_scanned: 100,
            cut_at: Some(7),
            cut_bytes: 9,
            ..Recovery::default()
        };
        opening.opened(Some(&cut));
        let expected = OpeningProgress {
            known: true,
            logs: 3,
            done: 3,
            failed: 1,
            scanned: 1,
            bytes_scanned: 100,
            cut: 1,
            cut_bytes: 9,
        };
        assert_eq!(progress(), expected);
        assert!(progress().is_done());
    }
}
