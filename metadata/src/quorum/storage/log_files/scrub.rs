//! Compares the files of an open Raft log with its state in memory, and rewrites damaged ones.

use super::{LogFiles, io_error, open_engine};
use crate::quorum::storage::files::{self, PURGED, Stored, VOTE};
use crate::quorum::storage::segments::{self, Scan, next_index};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::path::PathBuf;

impl LogFiles {
    /// Rewrites the small files that are damaged, and returns their paths.
    pub(crate) fn scrub_checkpoints(&self) -> io::Result<Vec<PathBuf>> {
        let purged = self.writing.lock();
        let mut repaired = self.witness.scrub()?;
        repaired.extend(self.scrub_checkpoint(VOTE, self.vote())?);
        repaired.extend(self.scrub_checkpoint(PURGED, *purged)?);
        Ok(repaired)
    }

    fn scrub_checkpoint<T>(&self, name: &str, value: Option<T>) -> io::Result<Option<PathBuf>>
    where
        T: Copy + PartialEq + Serialize + DeserializeOwned,
    {
        let path = self.dir.join(name);
        // Evicts the cached copy, so that the next read sees what the disk holds.
        files::read(self.dir.vfs(), &path)?;
        if self.dir.load(name)? == value.map_or(Stored::Missing, Stored::Intact) {
            return Ok(None);
        }
        self.dir.set_aside(std::slice::from_ref(&path))?;
        value.map_or_else(|| self.dir.remove(name), |value| self.dir.store(name, &value))?;
        Ok(Some(path))
    }

    /// Reads all segments. Returns their size and the first defect.
    pub(crate) fn verify_segments(&self) -> io::Result<(u64, Option<String>)> {
        let verify = |purged| {
            let written = self.state.lock().written;
            let scan = Scan::read(&self.dir, u64::MAX)?;
            let end = scan.end_after(purged);
            let missing = (end < written).then(|| format!("entry {} is missing", next_index(end)));
            let no_file = scan.paths.is_empty().then(|| "its segment is missing".to_owned());
            io::Result::Ok((scan.bytes, scan.defect.or(missing).or(no_file)))
        };
        // A concurrent write can look like a defect, so a second pass confirms it under the lock.
        let purged = *self.writing.lock();
        match verify(purged) {
            intact @ Ok((_, None)) => intact,
            _ => verify(*self.writing.lock()),
        }
    }

    /// Replaces all segments by a new one. Returns false if a needed entry is unreadable.
    pub(crate) fn rewrite_segments(&self) -> io::Result<bool> {
        let purged = self.writing.lock();
        let (start, end) = (next_index(*purged), next_index(self.state.lock().written));
        let entries = self.read(start..end, usize::MAX).unwrap_or_default();
        if start + entries.len() as u64 != end {
            return Ok(false);
        }
        self.dir.set_aside(&Scan::read(&self.dir, u64::MAX)?.paths)?;
        let mut engine = self.engine.write();
        let written = segments::write(&self.dir, start, &entries);
        // After any other error the open segment may have been replaced, so Raft must stop.
        if !written.as_ref().is_err_and(ottla_commitlog::lacks_room) {
            *engine = None;
        }
        written?;
        segments::retain_only(&self.dir, start)?;
        *engine = Some(open_engine(&self.dir).map_err(io_error)?);
        Ok(true)
    }
}
