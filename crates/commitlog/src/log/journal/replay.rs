//! Reads the journal after a crash, and restores the ends of the segments from it.

use super::FILE_NAMES;
use super::file::truncate;
use super::frame::{Append, Frame};
use crate::LogError;
use crate::format::{BatchHeader, check_batch};
use crate::log::segment::{bases, log_path};
use crate::log::segment_file::SegmentFile;
use crate::log::{EPOCHS_FILE, evidence, salvage};
use crate::vfs::Vfs;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Component, Path, PathBuf};

/// More frames than a file holds. It tells later frames from arbitrary bytes.
const MAX_SEQUENCE_GAP: u64 = 1 << 24;

/// Writes the journal's appends to their segments, syncs those, and truncates the journal.
pub(super) fn replay(vfs: &dyn Vfs, dir: &Path, now_ms: i64) -> Result<(), LogError> {
    let files = read_files(vfs, dir)?;
    let Contents { segments, skipped, corrupt } = contents(vfs, dir, &files)?;
    if let Some(path) = corrupt {
        tracing::error!(path = %path.display(), "the journal is corrupt: skipping the damaged frames");
        mark_all_suspect(vfs, &dir.join("partitions"))?;
    }
    for (path, appends) in &skipped {
        // Recovery dates the log's own tail `now_ms`, and may give it the same name.
        set_aside(vfs, path, appends, now_ms - 1)?;
    }
    for (path, appends) in &segments {
        let restore = || {
            let file = vfs.open(path)?;
            appends.iter().try_for_each(|one| file.write_all_at(one.position, &[one.bytes]))?;
            file.sync_data()
        };
        restore().map_err(|error| LogError::io("replay the journal", path, error))?;
    }
    // The older file first: alone, it would lack the records that cancel some of its own.
    for (path, _) in &files {
        let file = vfs.open(path).map_err(|error| LogError::io("open", path, error))?;
        truncate(&*file, path)?;
    }
    if !segments.is_empty() {
        tracing::info!(dir = %dir.display(), logs = segments.len(), "replayed the journal");
    }
    Ok(())
}

/// Keeps the skipped appends that a segment lacks, because there may be no other copy.
fn set_aside(
    vfs: &dyn Vfs,
    segment: &Path,
    appends: &[Append<'_>],
    at_ms: i64,
) -> Result<(), LogError> {
    let opened = vfs.open_read_only(segment).and_then(|file| Ok((file.len()?, file)));
    let (len, file) = opened.map_err(|error| LogError::io("open", segment, error))?;
    let missing =
        appends.iter().filter(|it| it.position.saturating_add(it.bytes.len() as u64) > len);
    let tail: Bytes = missing.flat_map(|it| it.bytes).copied().collect();
    let Ok(BatchHeader { base_offset: base, .. }) = BatchHeader::parse(&tail) else {
        return Ok(());
    };
    let to = log_path(&salvage::tail_dir(segment.parent().unwrap_or(segment), at_ms), base);
    let bytes = 0..tail.len() as u64;
    salvage::copy(vfs, &SegmentFile::with_tail(file, 0, tail), bytes, &to)
}

/// Any log that has had records may have lost some. Truncating the journal removes the evidence.
fn mark_all_suspect(vfs: &dyn Vfs, logs: &Path) -> Result<(), LogError> {
    let list = |dir: &Path| match vfs.list(dir) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        names => names.map_err(|error| LogError::io("list", dir, error)),
    };
    for log in list(logs)?.into_iter().map(|name| logs.join(name)) {
        if list(&log)?.iter().any(|name| name == EPOCHS_FILE) {
            evidence::write_tail_marker(vfs, &log, "the journal was corrupt")?;
        }
    }
    Ok(())
}

/// What a replay would do.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unapplied {
    /// The segments that lack bytes of the journal, each with the position of the first such append.
    pub(crate) segments: Vec<(PathBuf, u64)>,
    /// The file whose frames follow a corrupt one.
    pub(crate) corrupt: Option<PathBuf>,
}

pub(crate) fn unapplied(vfs: &dyn Vfs, dir: &Path) -> Result<Unapplied, LogError> {
    let (files, mut found) = (read_files(vfs, dir)?, Vec::new());
    let Contents { segments, corrupt, .. } = contents(vfs, dir, &files)?;
    for (path, appends) in segments {
        let first_missing = || -> io::Result<Option<u64>> {
            let file = vfs.open_read_only(&path)?;
            for Append { position, bytes, .. } in appends {
                let mut stored = Vec::new();
                file.read_at(position, bytes.len(), &mut stored)?;
                if stored != bytes {
                    return Ok(Some(position));
                }
            }
            Ok(None)
        };
        let position = first_missing().map_err(|error| LogError::io("read", &path, error))?;
        found.extend(position.map(|position| (path, position)));
    }
    Ok(Unapplied { segments: found, corrupt: corrupt.map(Path::to_owned) })
}

/// The ends of segments that are only in the journal.
#[derive(Default)]
pub(crate) struct Tails {
    pub(crate) segments: BTreeMap<PathBuf, (u64, Bytes)>,
    pub(crate) is_corrupt: bool,
}

pub(crate) fn tails(vfs: &dyn Vfs, dir: &Path) -> Result<Tails, LogError> {
    let files = read_files(vfs, dir)?;
    let Contents { segments, corrupt, .. } = contents(vfs, dir, &files)?;
    let segments = segments
        .into_iter()
        .filter_map(|(path, appends)| missing_tail(vfs, &path, &appends).map(|tail| (path, tail)));
    Ok(Tails { segments: segments.collect(), is_corrupt: corrupt.is_some() })
}

/// If a segment ends before its appends do: its length, and the bytes that follow.
fn missing_tail(vfs: &dyn Vfs, path: &Path, appends: &[Append<'_>]) -> Option<(u64, Bytes)> {
    // The reader of the segment reports this error.
    let len = vfs.open_read_only(path).and_then(|file| file.len()).ok()?;
    let mut tail = Vec::new();
    for Append { position, bytes, .. } in appends {
        let Some(known) = (len + tail.len() as u64).checked_sub(*position) else { break };
        tail.extend_from_slice(bytes.get(known as usize..).unwrap_or_default());
    }
    // A segment that ends within a batch is torn, and is reported as such.
    check_batch(&tail).is_ok().then(|| (len, tail.into()))
}

/// The contents of the journal's files, the older one first.
fn read_files(vfs: &dyn Vfs, dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>, LogError> {
    let mut files = Vec::new();
    for path in FILE_NAMES.map(|name| dir.join(name)) {
        let mut bytes = Vec::new();
        let file = vfs.open_read_only(&path);
        match file.and_then(|file| file.read_at(0, file.len()? as usize, &mut bytes)) {
            Ok(_) => files.push((path, bytes)),
            Err(error) if error.kind() == NotFound => {}
            Err(error) => return Err(LogError::io("read", &path, error)),
        }
    }
    files.iter_mut().for_each(|(path, bytes)| correct_frames(path, bytes));
    files.sort_by_cached_key(|(_, bytes)| first_frame(bytes).map(|(_, frame)| frame.sequence));
    Ok(files)
}

fn correct_frames(path: &Path, bytes: &mut [u8]) {
    let (mut position, mut expected) = (0, None);
    loop {
        let is_next = |sequence| expected.is_none_or(|it| it == sequence);
        if let Some(frame) = Frame::parse(&bytes[position..], is_next) {
            (position, expected) = (position + frame.len(), Some(frame.sequence.wrapping_add(1)));
        } else if Frame::correct(&mut bytes[position..], is_next) {
            tracing::warn!(path = %path.display(), position, "corrected a flipped bit in the journal");
        } else {
            return;
        }
    }
}

fn first_frame(bytes: &[u8]) -> Option<(usize, Frame<'_>)> {
    let intact = Frame::parse(bytes, |_| true).map(|frame| (0, frame));
    intact.or_else(|| Frame::after_corrupt_first(bytes))
}

/// The frames of a file's current turn. Frames of earlier turns have lower sequences.
fn frames(mut bytes: &[u8]) -> Vec<Frame<'_>> {
    let mut frames = Vec::new();
    let mut next = first_frame(bytes);
    while let Some((skipped, frame)) = next {
        bytes = &bytes[skipped + frame.len()..];
        let last = frame.sequence;
        let is_later = |sequence: u64| (1..MAX_SEQUENCE_GAP).contains(&sequence.wrapping_sub(last));
        // Normally the next frame follows directly. Searching finds those after a corrupt one.
        next = (0..bytes.len()).find_map(|at| Some((at, Frame::parse(&bytes[at..], is_later)?)));
        frames.push(frame);
    }
    frames
}

struct Contents<'a> {
    /// The appends to replay. Only the last segment of a log needs any: the others were synced when
    /// they were finished, and may have been compacted since.
    segments: Vec<(PathBuf, Vec<Append<'a>>)>,
    /// The appends that a corrupt frame has probably cancelled.
    skipped: Vec<(PathBuf, Vec<Append<'a>>)>,
    corrupt: Option<&'a Path>,
}

fn contents<'a>(
    vfs: &dyn Vfs,
    dir: &Path,
    files: &'a [(PathBuf, Vec<u8>)],
) -> Result<Contents<'a>, LogError> {
    let (mut logs, mut expected) = (BTreeMap::<&str, Vec<Append<'_>>>::new(), None);
    let mut skipped = BTreeMap::<_, Vec<_>>::new();
    let lacks_first = |bytes| first_frame(bytes).is_some_and(|(position, _)| position > 0);
    let mut corrupt =
        files.iter().find(|(_, bytes)| lacks_first(bytes)).map(|(path, _)| path.as_path());
    let all = files.iter().flat_map(|(path, bytes)| std::iter::repeat(path).zip(frames(bytes)));
    for (path, frame) in all {
        if expected.is_some_and(|expected| expected != frame.sequence) {
            // The missing frames may have cancelled any of the earlier records.
            for (log, appends) in std::mem::take(&mut logs) {
                skipped.entry(log).or_default().extend(appends);
            }
            corrupt = Some(path.as_path());
        }
        expected = Some(frame.sequence.wrapping_add(1));
        for (log, append) in frame.records() {
            match append {
                Some(append) => logs.entry(log).or_default().push(append),
                None => drop((logs.remove(log), skipped.remove(log))),
            }
        }
    }
    let mut skipped = by_last_segment(vfs, dir, skipped)?;
    let mut segments = BTreeMap::from_iter(by_last_segment(vfs, dir, logs)?);
    for (path, earlier) in &mut skipped {
        let later = segments.entry(path.clone()).or_default();
        if !was_truncated(vfs, path, earlier, later.first())
            .map_err(|error| LogError::io("read", path, error))?
        {
            later.splice(..0, earlier.drain(..));
        }
    }
    Ok(Contents { segments: Vec::from_iter(segments), skipped, corrupt })
}

/// Whether the segment or a later append shows that a log was truncated after these appends. Otherwise
/// they overwrite nothing: at worst they restore a tail that the replica truncates again.
fn was_truncated(
    vfs: &dyn Vfs,
    segment: &Path,
    appends: &[Append<'_>],
    later: Option<&Append<'_>>,
) -> io::Result<bool> {
    let (file, mut end) = (vfs.open_read_only(segment)?, 0);
    for Append { position, bytes, .. } in appends {
        let mut stored = Vec::new();
        file.read_at(*position, bytes.len(), &mut stored)?;
        if *position < end
            || stored.iter().zip(*bytes).any(|(stored, byte)| ![0, *byte].contains(stored))
        {
            return Ok(true);
        }
        end = position.saturating_add(bytes.len() as u64);
    }
    Ok(later.is_some_and(|it| it.position < end))
}

fn by_last_segment<'a>(
    vfs: &dyn Vfs,
    dir: &Path,
    logs: BTreeMap<&str, Vec<Append<'a>>>,
) -> Result<Vec<(PathBuf, Vec<Append<'a>>)>, LogError> {
    let mut segments = Vec::new();
    for (name, mut appends) in logs {
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            continue;
        }
        let log = dir.join(name);
        let last = match bases(vfs, &log, "log") {
            Err(LogError::Io { source, .. }) if source.kind() == NotFound => None,
            bases => bases?.pop(),
        };
        appends.retain(|append| Some(append.segment) == last);
        if let Some(first) = appends.first() {
            segments.push((log_path(&log, first.segment), appends));
        }
    }
    Ok(segments)
}
