//! A file that holds space for the day when another program fills a disk. Deleting records or a topic
//! starts with a write, so an operator could otherwise not free anything.

use crate::room::Levels;
use ottla_commitlog::vfs::{Space, Vfs};
use std::io;
use std::path::Path;

const FILE: &str = "reserved-space";

/// Enough for hours of metadata, checkpoints and offset commits.
const MAX_BYTES: u64 = 16 * 1024 * 1024;

/// A disk with less free space than this is full.
const FULL_BYTES: u64 = 256 * 1024;

/// Frees the whole reserve of a starting node if its disk is full. Blocks.
pub fn release_reserve_if_full(vfs: &dyn Vfs, dir: &Path) {
    let is_full = vfs.space(dir).is_ok_and(|space| space.is_some_and(|it| it.free < FULL_BYTES));
    if is_full && vfs.remove_file(&dir.join(FILE)).is_ok() {
        // Some file systems free blocks only when their journal commits.
        let _best_effort = vfs.sync_dir(dir);
        tracing::error!(path = %dir.display(), "the disk is full: released the reserved space");
    }
}

/// Releases half of the reserve, because the other program may take that too, or restores it once that
/// cannot make writes fail again.
pub(crate) fn maintain(vfs: &dyn Vfs, dir: &Path, space: Space, levels: Levels) -> io::Result<()> {
    // So small that its release does not let records in.
    let (bytes, path) = (MAX_BYTES.min(levels.copies / 2), dir.join(FILE));
    if space.free < FULL_BYTES {
        let file = vfs.open(&path)?;
        if file.len()? > bytes / 2 {
            file.set_len(bytes / 2)?;
            file.sync_data()?;
            tracing::error!(path = %dir.display(), "the disk is full: released half of the reserved space");
        }
    } else if bytes > 0 && space.free > 2 * levels.writes {
        let file = vfs.open(&path).or_else(|_| vfs.create(&path))?;
        if file.len()? < bytes {
            file.allocate(bytes)?;
        }
    }
    Ok(())
}
