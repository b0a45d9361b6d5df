//! Limits the descriptors of files that no longer change, of which a node may have any number.

use crate::error::Retired;
use crate::vfs::{Vfs, VfsFile};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

const DEFAULT_CAPACITY: usize = 512;

/// Closes the files that were opened first. Reopening is too cheap to be worth tracking their use.
pub(crate) struct FileCache {
    vfs: Arc<dyn Vfs>,
    pub(super) capacity: AtomicUsize,
    open: Mutex<VecDeque<Weak<CachedFile>>>,
}

impl FileCache {
    pub(super) fn new(vfs: Arc<dyn Vfs>) -> Arc<Self> {
        Arc::new(Self { vfs, capacity: DEFAULT_CAPACITY.into(), open: Mutex::default() })
    }

    fn admit(&self, file: &Arc<CachedFile>) {
        let evicted: Vec<_> = {
            let mut open = self.open.lock();
            open.push_back(Arc::downgrade(file));
            let excess = open.len().saturating_sub(self.capacity.load(Relaxed));
            open.drain(..excess).collect()
        };
        for file in evicted.iter().filter_map(Weak::upgrade) {
            let mut state = file.0.lock();
            if !matches!(state.mode, Mode::Pinned) {
                state.handle = None;
            }
        }
    }
}

pub(crate) struct CachedFile(Mutex<State>);

struct State {
    handle: Option<Arc<dyn VfsFile>>,
    mode: Mode,
}

#[derive(Clone)]
enum Mode {
    /// Stays open. A failed writeback is reliably reported only to a descriptor that was open then.
    Pinned,
    Evictable(Arc<FileCache>, PathBuf),
    /// Its name may belong to another file, so it is readable only until it is evicted.
    Retired,
}

impl CachedFile {
    pub(crate) fn pinned(handle: Arc<dyn VfsFile>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { handle: Some(handle), mode: Mode::Pinned })))
    }

    /// Opens the file if it was evicted.
    pub(crate) fn get(self: &Arc<Self>) -> io::Result<Arc<dyn VfsFile>> {
        let mut state = self.0.lock();
        if let Some(handle) = &state.handle {
            return Ok(Arc::clone(handle));
        }
        let Mode::Evictable(cache, path) = state.mode.clone() else {
            return Err(io::Error::other(Retired));
        };
        let handle = Arc::clone(state.handle.insert(cache.vfs.open(&path)?));
        drop(state);
        cache.admit(self);
        Ok(handle)
    }

    /// Must precede a write.
    pub(crate) fn pin(self: &Arc<Self>) -> io::Result<()> {
        let handle = Some(self.get()?);
        *self.0.lock() = State { handle, mode: Mode::Pinned };
        Ok(())
    }

    /// The file must be synced, and be called `path`.
    pub(crate) fn unpin(self: &Arc<Self>, cache: &Arc<FileCache>, path: &Path) {
        self.0.lock().mode = Mode::Evictable(Arc::clone(cache), path.to_owned());
        cache.admit(self);
    }

    /// Must precede the removal or replacement of the file.
    pub(crate) fn retire(&self) {
        let mut state = self.0.lock();
        if matches!(state.mode, Mode::Evictable(..)) {
            state.mode = Mode::Retired;
        }
    }
}
