//! Verifies one log: every byte of every file, against the batches.
//!
//! Not its job: the pass itself (`look`).

use super::look::Look;
use super::origin::copied_segment;
use crate::inspect::verification::{Owner, Verification};
use crate::vfs::Vfs;
use crate::{Log, LogError};
use ottla_proto::Offset;
use std::io;
use std::path::Path;

/// Most passes over a log that is in use. Each starts again because files were removed or
/// truncated during the previous one.
const MAX_LOOKS: u32 = 8;

impl Log {
    /// [`verify`] for a log that no process has open.
    ///
    /// # Errors
    /// `Io`. Problems of the log are in the result.
    pub fn verify(vfs: &dyn Vfs, dir: &Path) -> Result<Verification, LogError> {
        verify(vfs, dir, Owner::Unknown)
    }
}

/// Reads everything in a log's directory and changes nothing: every batch and record, their
/// order, indexes, checkpoints, and unexpected files. Holds one read of a segment and one
/// batch in memory.
///
/// In a log that is in use, a problem counts only if a second pass finds it again: by then a
/// concurrent retention or truncation is over.
///
/// # Errors
/// `Io` if the directory cannot be listed, or if a log in use kept changing. Everything else
/// is in the result.
pub fn verify(vfs: &dyn Vfs, dir: &Path, owner: Owner) -> Result<Verification, LogError> {
    verify_some(vfs, dir, owner, None)
}

/// [`verify`] for one segment of a log, and its indexes.
///
/// # Errors
/// As [`verify`]; `Io` if there is no such segment.
pub fn verify_segment(
    vfs: &dyn Vfs,
    dir: &Path,
    base: Offset,
    owner: Owner,
) -> Result<Verification, LogError> {
    verify_some(vfs, dir, owner, Some(base))
}

/// [`verify_segment`] by path, which may also be that of a set-aside metadata segment.
///
/// # Errors
/// As [`verify_segment`].
pub fn verify_file(
    vfs: &dyn Vfs,
    path: &Path,
    base: Offset,
    owner: Owner,
) -> Result<Verification, LogError> {
    let dir = path.parent().unwrap_or(path);
    if copied_segment(path).is_some() {
        return Look::new(vfs, dir, owner).copy_at(path, base);
    }
    verify_segment(vfs, dir, base, owner)
}

fn verify_some(
    vfs: &dyn Vfs,
    dir: &Path,
    owner: Owner,
    only: Option<Offset>,
) -> Result<Verification, LogError> {
    let mut before: Option<Verification> = None;
    let mut looks = 0;
    loop {
        looks += 1;
        let look = Look::new(vfs, dir, owner);
        let found = match only {
            None => look.all(),
            Some(base) => look.segment_at(base),
        };
        let mut found = match found {
            Err(error) if owner == Owner::Running && looks < MAX_LOOKS && vanished(&error) => {
                continue;
            }
            found => found?,
        };
        if owner != Owner::Running || found.problems.is_empty() {
            return Ok(found);
        }
        if let Some(before) = before {
            found.problems.retain(|problem| before.problems.contains(problem));
            return Ok(found);
        }
        before = Some(found);
    }
}

fn vanished(error: &LogError) -> bool {
    matches!(error, LogError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
}
