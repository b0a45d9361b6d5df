//! Keeps the tail of a log in the data directory's `set-aside/` before it is truncated.

use super::Log;
use super::segment::log_path;
use super::walk::SCAN_CHUNK_BYTES;
pub(super) use crate::data_dir::set_aside::tail_dir;
use crate::vfs::{Vfs, VfsFile, create_dir_durably};
use crate::{LogError, lacks_room};
use ottla_proto::Offset;
use std::io::ErrorKind::NotFound;
use std::ops::Range;
use std::path::Path;

/// Durably copies part of a file. On a full disk the copy gives way, as all that is set aside does.
pub(super) fn copy(
    vfs: &dyn Vfs,
    from: &dyn VfsFile,
    bytes: Range<u64>,
    to: &Path,
) -> Result<(), LogError> {
    let dir = to.parent().unwrap_or(to);
    let write = || {
        create_dir_durably(vfs, dir)?;
        // An existing file may be a link to the source, which `create` would truncate.
        match vfs.remove_file(to) {
            Err(error) if error.kind() != NotFound => return Err(error),
            _ => {}
        }
        let file = vfs.create(to)?;
        for position in bytes.clone().step_by(SCAN_CHUNK_BYTES) {
            let (mut chunk, left) = (Vec::new(), (bytes.end - position) as usize);
            from.read_at(position, left.min(SCAN_CHUNK_BYTES), &mut chunk)?;
            file.write_all_at(position - bytes.start, &[&chunk])?;
        }
        file.sync_data()?;
        vfs.sync_dir(dir)
    };
    let (path, size) = (to.display(), bytes.end - bytes.start);
    match write() {
        Ok(()) => tracing::warn!(%path, size, "set aside the tail of a log"),
        Err(error) if lacks_room(&error) => {
            tracing::warn!(%path, size, "no free space to set aside the tail of a log");
            // A partial copy that remains is removed with its directory.
            let _ = vfs.remove_file(to);
        }
        Err(error) => return Err(LogError::io("write", to, error)),
    }
    Ok(())
}

impl Log {
    /// Keeps at least the records from `from` on, before the log is reset to `new_start`.
    ///
    /// # Errors
    /// `Io`.
    pub fn set_aside_for_reset(
        &self,
        from: Offset,
        new_start: Offset,
        now_ms: i64,
    ) -> Result<(), LogError> {
        // A reset beyond the end modifies no segment. Links then save the time and space of a copy.
        let bounds = self.bounds();
        let has_records = from.max(bounds.start) < bounds.end;
        if has_records && bounds.end <= new_start && self.link_segments(from, now_ms).is_ok() {
            return Ok(());
        }
        self.set_aside_tail(from, now_ms)
    }

    fn link_segments(&self, from: Offset, now_ms: i64) -> std::io::Result<()> {
        let state = self.state.read();
        let slots = state.slots[state.slot_of(from)..].to_vec();
        drop(state);
        let (vfs, dir) = (self.vfs(), tail_dir(&self.dir, now_ms));
        create_dir_durably(vfs, &dir)?;
        for slot in slots.iter().filter(|slot| slot.size > 0) {
            vfs.hard_link(&slot.segment.path, &log_path(&dir, slot.segment.base))?;
        }
        vfs.sync_dir(&dir)?;
        tracing::info!(path = %dir.display(), "set aside a log before its reset");
        Ok(())
    }

    /// Copies the batches from the one that contains `from` on, as segments.
    ///
    /// # Errors
    /// `Io`.
    pub fn set_aside_tail(&self, from: Offset, now_ms: i64) -> Result<(), LogError> {
        let (slots, start) = {
            let state = self.state.read();
            if from >= state.end {
                return Ok(());
            }
            (state.slots[state.slot_of(from)..].to_vec(), state.start)
        };
        let (dir, interval) = (tail_dir(&self.dir, now_ms), self.config().index_interval_bytes);
        for slot in slots.iter().filter(|slot| slot.size > 0) {
            let segment = &slot.segment;
            let first = segment.locate_exactly(self.vfs(), from, start, slot.size, interval);
            let (base, position) = match first {
                Ok(Some((header, position))) => (header.base_offset, position),
                // A damaged segment is kept whole.
                _ => (segment.base, 0),
            };
            copy(self.vfs(), &segment.file, position..slot.size, &log_path(&dir, base))?;
        }
        Ok(())
    }
}
