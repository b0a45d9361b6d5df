//! The buffer and state of one partition on the shelf.

use crate::consumer::fetch::batch::Credit;
use ottla_commitlog::format::Record;
use ottla_proto::PartitionId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Credit being returned to a partition's reader.
#[derive(Debug, Default)]
pub(crate) struct Credits {
    back: Mutex<Credit>,
    news: Notify,
}

impl Credits {
    pub(crate) fn give(&self, credit: Credit) {
        self.back.lock().add(credit);
        self.news.notify_one();
    }

    /// Waits for returned credit.
    pub(crate) async fn take(&self) -> Credit {
        self.news.notified().await;
        std::mem::take(&mut *self.back.lock())
    }
}

/// Records of one answer.
pub(crate) struct Shelved {
    pub(crate) records: std::vec::IntoIter<Record>,
    pub(crate) next_offset: u64,
    pub(crate) high_watermark: u64,
    pub(crate) credit: Credit,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The partition is being read, or will be.
    #[default]
    Reading,
    /// Revoked, but the application was not told yet.
    Stopping,
    /// Being released, after a last commit.
    Releasing,
}

#[derive(Default)]
pub(crate) struct Slot {
    pub(crate) id: Option<PartitionId>,
    pub(crate) generation: u64,
    pub(crate) phase: Phase,
    /// Number of the current reader. Earlier ones are ignored.
    pub(crate) feed: u64,
    pub(crate) reader: Option<AbortHandle>,
    pub(crate) credits: Arc<Credits>,
    pub(crate) shelved: VecDeque<Shelved>,
    /// Whether the partition is in the queue of those with records to hand out.
    pub(crate) queued: bool,
    pub(crate) paused: bool,
    /// Offset of the next record to hand out, once known.
    pub(crate) position: Option<u64>,
    /// Offset after the last processed record. A record is processed when the application asks
    /// for more.
    pub(crate) processed: Option<u64>,
    pub(crate) committed: Option<u64>,
}

impl Slot {
    /// Stops the reader and drops buffered records.
    pub(crate) fn clear(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.abort();
        }
        self.shelved.clear();
    }

    pub(crate) fn may_be_taken(&self) -> bool {
        self.phase == Phase::Reading && !self.paused && !self.shelved.is_empty()
    }
}
