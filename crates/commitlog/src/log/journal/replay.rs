//! Restores the ends of the segments from the journal after a crash.

use super::contents::{Contents, JournalDamage, Opened};
use super::file::truncate;
use super::frame::Append;
use super::volume::{self, Link};
use crate::LogError;
use crate::checkpoint::{read_plain, write_plain_atomically};
use crate::format::{BatchHeader, check_batch};
use crate::log::segment::log_path;
use crate::log::{EPOCHS_FILE, evidence, salvage};
use crate::vfs::{Vfs, VfsFile, create_dir_durably};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Writes the journal's records to their logs, syncs those, and truncates the journal.
pub(super) fn replay(
    vfs: &dyn Vfs,
    dir: &Path,
    volume: Option<&Path>,
    now_ms: i64,
) -> Result<(), LogError> {
    let contents = Contents::read(vfs, dir, volume)?;
    if let Some((path, reason)) = &contents.damage {
        tracing::error!(path = %path.display(), reason, "the journal is damaged: its logs may lack records");
        mark_all_suspect(vfs, &dir.join("partitions"), reason)?;
        // Recovery dates the log's own tail `now_ms`, and may give it the same name.
        match set_aside(vfs, &contents, now_ms - 1) {
            Err(LogError::DiskFull { .. }) => {
                tracing::warn!("no free space to set aside the journal's records")
            }
            result => result?,
        }
    }
    set_aside_overwritten(vfs, &contents, now_ms - 2)?;
    let segments = contents.fold(
        |path| vfs.open(path),
        |segment, (), append, is_skipped| {
            if is_skipped {
                Ok(())
            } else {
                segment.file.write_all_at(append.position, &[append.bytes])
            }
        },
    )?;
    segments.values().for_each(|(file, ())| file.start_writeback());
    for (path, (file, ())) in &segments {
        file.sync_data().map_err(|error| LogError::io("fdatasync", path, error))?;
    }
    for (segment, epochs) in
        contents.logs.values().filter_map(|it| Some((&it.path, it.epochs.as_ref()?)))
    {
        let path = segment.with_file_name(EPOCHS_FILE);
        restore_epochs(vfs, &path, epochs).map_err(|error| LogError::io("write", &path, error))?;
    }
    let link = Link::read(vfs, dir)?;
    let location = volume::locate(vfs, dir, &link, volume);
    if Some(location) != volume && link.is_copied(vfs, dir) {
        tracing::info!(path = %location.display(), "replayed the journal of the original data directory, and left it unchanged");
        return volume::remove_link(vfs, dir);
    }
    if let (Link::To { volume: path, .. }, Some(replayed)) = (&link, &contents.sequences) {
        volume::release_link(vfs, dir, path, replayed.end)?;
    }
    // The older file first: alone, it would lack the records that cancel some of its own.
    for path in contents.files.iter().map(|(file, _)| &file.path) {
        truncate(&*vfs.open(path).map_err(|error| LogError::io("open", path, error))?, path)?;
    }
    if !segments.is_empty() {
        tracing::info!(dir = %dir.display(), logs = segments.len(), "replayed the journal");
    }
    if matches!(link, Link::Absent) { Ok(()) } else { volume::remove_link(vfs, dir) }
}

/// After a kill the file only needs a sync, which is faster, and works on a full disk.
fn restore_epochs(vfs: &dyn Vfs, path: &Path, epochs: &[u8]) -> io::Result<()> {
    let is_synced = vfs.open(path).and_then(|it| it.sync_data().and(it.drop_clean_cache())).is_ok();
    match read_plain(vfs, path) {
        Ok(Some(stored)) if is_synced && stored == epochs => {
            vfs.sync_dir(path.parent().unwrap_or(path))
        }
        _ => write_plain_atomically(vfs, path, epochs),
    }
}

/// Keeps the skipped appends that a segment lacks, because there may be no other copy.
fn set_aside(vfs: &dyn Vfs, contents: &Contents, at_ms: i64) -> Result<(), LogError> {
    let keep = |segment: &Opened<'_>,
                copy: &mut Option<Arc<dyn VfsFile>>,
                append: Append<'_>,
                is_skipped: bool| {
        if !is_skipped || copy.is_none() && segment.contains(&append)? {
            return Ok(());
        }
        if let (None, Ok(first)) = (&copy, BatchHeader::parse(append.bytes)) {
            let dir = salvage::tail_dir(segment.path.parent().unwrap_or(segment.path), at_ms);
            create_dir_durably(vfs, &dir)?;
            *copy = Some(vfs.create(&log_path(&dir, first.base_offset))?);
            vfs.sync_dir(&dir)?;
            tracing::warn!(path = %dir.display(), "set aside the tail of a log");
        }
        copy.iter().try_for_each(|copy| copy.write_all_at(copy.len()?, &[append.bytes]))
    };
    for (path, (_, copy)) in contents.fold(|path| vfs.open_read_only(path), keep)? {
        copy.map_or(Ok(()), |it| it.sync_data())
            .map_err(|error| LogError::io("set aside", &path, error))?;
    }
    Ok(())
}

/// Keeps the end of each segment in which the replay replaces other records.
fn set_aside_overwritten(vfs: &dyn Vfs, contents: &Contents, at_ms: i64) -> Result<(), LogError> {
    for (path, from) in contents.logs.values().filter_map(|it| Some((&it.path, it.overwritten?))) {
        let failed = |error| LogError::io("set aside", path, error);
        let segment = vfs.open_read_only(path).map_err(failed)?;
        let bytes = from.position..segment.len().map_err(failed)?;
        let dir = salvage::tail_dir(path.parent().unwrap_or(path), at_ms);
        salvage::copy(vfs, &*segment, bytes, &log_path(&dir, from.offset))?;
    }
    Ok(())
}

/// Any log that has had records may have lost some. Truncating the journal removes the evidence.
fn mark_all_suspect(vfs: &dyn Vfs, logs: &Path, reason: &str) -> Result<(), LogError> {
    let list = |dir: &Path| match vfs.list(dir) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        names => names.map_err(|error| LogError::io("list", dir, error)),
    };
    for log in list(logs)?.into_iter().map(|name| logs.join(name)) {
        if list(&log)?.iter().any(|name| name == EPOCHS_FILE) {
            evidence::write_tail_marker(vfs, &log, &format!("the journal was damaged: {reason}"))?;
        }
    }
    Ok(())
}

/// What a replay would do.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unapplied {
    /// The segments that lack bytes of the journal, each with the position of the first such append.
    pub(crate) segments: Vec<(PathBuf, u64)>,
    pub(crate) damage: Option<JournalDamage>,
}

pub(crate) fn unapplied(vfs: &dyn Vfs, dir: &Path) -> Result<Unapplied, LogError> {
    let contents = Contents::read(vfs, dir, None)?;
    let missing = contents.fold(
        |path| vfs.open_read_only(path),
        |segment, first: &mut Option<u64>, append, is_skipped| {
            if first.is_none() && !is_skipped && !segment.contains(&append)? {
                *first = Some(append.position);
            }
            Ok(())
        },
    )?;
    let segments = missing.into_iter().filter_map(|(path, (_, first))| Some((path, first?)));
    Ok(Unapplied { segments: segments.collect(), damage: contents.damage })
}

/// The ends of segments that are only in the journal, each with its position.
#[derive(Default)]
pub(crate) struct Tails {
    pub(crate) segments: BTreeMap<PathBuf, (u64, Bytes)>,
    pub(crate) is_corrupt: bool,
}

pub(crate) fn tails(vfs: &dyn Vfs, dir: &Path) -> Result<Tails, LogError> {
    let mut contents = Contents::read(vfs, dir, None)?;
    // The reader of the segment reports this error.
    contents.logs.retain(|_, log| vfs.open_read_only(&log.path).is_ok());
    let tails = contents.fold(
        |path| vfs.open_read_only(path),
        |segment, tail: &mut Option<(u64, Vec<u8>)>, append, is_skipped| {
            let (len, tail) = match tail {
                Some(tail) => tail,
                None => tail.insert((segment.file.len()?, Vec::new())),
            };
            if !is_skipped
                && let Some(known) = (*len + tail.len() as u64).checked_sub(append.position)
            {
                tail.extend_from_slice(append.bytes.get(known as usize..).unwrap_or_default());
            }
            Ok(())
        },
    )?;
    let segments = tails.into_iter().filter_map(|(path, (_, tail))| {
        // A segment that ends within a batch is torn, and is reported as such.
        let (len, tail) = tail.filter(|(_, tail)| check_batch(tail).is_ok())?;
        Some((path, (len, tail.into())))
    });
    Ok(Tails { segments: segments.collect(), is_corrupt: contents.damage.is_some() })
}
