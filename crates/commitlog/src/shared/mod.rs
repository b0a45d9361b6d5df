//! What all logs of a node share: the disk, the memory for hot tails, and metrics.
//!
//! Not its job: anything that a log could do alone.

mod figures;
mod file_cache;
mod hot_tail;
mod keys;

pub use figures::{Figures, Histogram, HistogramSnapshot};
pub(crate) use file_cache::{CachedFile, FileCache};
pub use hot_tail::{DEFAULT_HOT_TAIL_BYTES, HotTailUse};
pub(crate) use hot_tail::{Run, Tail};
pub(crate) use keys::Usage;

use crate::vfs::Vfs;
use hot_tail::HotTail;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The memory in the write caches of all segments.
#[derive(Default)]
pub(crate) struct WriteCacheBudget(AtomicUsize);

impl WriteCacheBudget {
    pub(crate) fn is_below(&self, bytes: usize) -> bool {
        self.0.load(Relaxed) < bytes
    }

    pub(crate) fn charge(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Relaxed);
    }
}

/// What all logs of a node share. Create one per node, and pass it to every
/// [`crate::Log::open`].
pub struct Shared {
    vfs: Arc<dyn Vfs>,
    hot_tail: Arc<HotTail>,
    write_cache: Arc<WriteCacheBudget>,
    figures: Figures,
    pub(crate) keys: keys::SharedKeys,
    pub(crate) files: Arc<FileCache>,
}

impl Shared {
    /// For the logs of one node, with [`DEFAULT_HOT_TAIL_BYTES`].
    #[must_use]
    pub fn new(vfs: Arc<dyn Vfs>) -> Arc<Self> {
        Self::with_hot_tail(vfs, DEFAULT_HOT_TAIL_BYTES)
    }

    /// For the logs of one node, whose hot tails take at most about `bytes` together; 0: none.
    #[must_use]
    pub fn with_hot_tail(vfs: Arc<dyn Vfs>, bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            files: FileCache::new(Arc::clone(&vfs)),
            vfs,
            hot_tail: HotTail::new(bytes),
            write_cache: Arc::default(),
            figures: Figures::default(),
            keys: Default::default(),
        })
    }

    /// The file system.
    #[must_use]
    pub fn vfs(&self) -> &dyn Vfs {
        &*self.vfs
    }

    /// Metrics of the logs.
    #[must_use]
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// Size and hit rate of the hot tails.
    #[must_use]
    pub fn hot_tail_use(&self) -> HotTailUse {
        self.hot_tail.usage()
    }

    /// Changes the memory for all hot tails together.
    pub fn set_hot_tail(&self, bytes: usize) {
        self.hot_tail.resize(bytes);
    }

    /// Changes how many sealed segments stay open.
    pub fn set_open_files(&self, count: usize) {
        self.files.capacity.store(count, Relaxed);
    }

    /// `None` while the write caches are full. They share their buffers with the hot tails, and have the
    /// same limit.
    pub(crate) fn write_cache(&self) -> Option<&Arc<WriteCacheBudget>> {
        Some(&self.write_cache).filter(|used| used.is_below(self.hot_tail.budget()))
    }

    /// A hot tail for one log.
    pub(crate) fn tail(&self) -> Tail {
        HotTail::tail(&self.hot_tail)
    }
}
