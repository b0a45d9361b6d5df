//! Determines which records of a journal still apply. Memory grows with the number of logs, not with
//! the journal, so each use reads the frames again.

use super::FILE_NAMES;
use super::conflict::{self, Conflict};
use super::frame::{Append, Record};
use super::reader::FrameFile;
use super::volume::{self, Link};
use crate::LogError;
use crate::log::segment::{bases, log_path};
use crate::vfs::{Vfs, VfsFile};
use ottla_proto::Offset;
use std::collections::btree_map::{BTreeMap, Entry};
use std::io::ErrorKind::NotFound;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// What is wrong with a journal, and where.
pub(crate) type JournalDamage = (PathBuf, &'static str);

pub(super) struct Contents {
    /// The older file first, each with its last sequence.
    pub(super) files: Vec<(FrameFile, u64)>,
    pub(super) sequences: Option<Range<u64>>,
    pub(super) logs: BTreeMap<String, Target>,
    pub(super) damage: Option<JournalDamage>,
}

/// The last segment of a log. The others were synced when they were sealed, and may have been
/// compacted since.
pub(super) struct Target {
    pub(super) path: PathBuf,
    base: Offset,
    /// Appends before this range of sequences are cancelled, and those after it apply. A lost frame has
    /// probably cancelled those in it.
    skipped: Range<u64>,
    pub(super) epochs: Option<Vec<u8>>,
    /// Where the appends start to replace other records.
    pub(super) overwritten: Option<Conflict>,
}

/// What the frames say about one log.
#[derive(Default)]
struct History {
    forgotten_at: u64,
    has_appends: bool,
    epochs: Option<(u64, Vec<u8>)>,
}

impl Contents {
    /// Reads the journal of the data directory `dir`, wherever its last run has left it.
    pub(super) fn read(
        vfs: &dyn Vfs,
        dir: &Path,
        configured: Option<&Path>,
    ) -> Result<Self, LogError> {
        let link = Link::read(vfs, dir)?;
        let location = volume::locate(vfs, dir, &link, configured);
        let mut files = Vec::new();
        for name in FILE_NAMES {
            files.extend(FrameFile::open(vfs, location.join(name))?.map(|file| (file, u64::MAX)));
        }
        files.sort_by_key(|(file, _)| file.first);
        let mut this = Self { files, sequences: None, logs: BTreeMap::new(), damage: None };
        let (histories, mut trusted_from) = this.survey()?;
        if !link.is_satisfied_by(this.sequences.as_ref(), location != dir) {
            this.damage = Some((
                location.to_owned(),
                "the journal volume is missing, outdated or of another node",
            ));
            trusted_from = u64::MAX;
        }
        for (name, History { forgotten_at, has_appends, epochs }) in histories {
            let epochs = epochs.filter(|(at, _)| *at >= trusted_from).map(|(_, it)| it);
            if (has_appends || epochs.is_some())
                && let Some(base) = last_segment(vfs, dir, &name)?
            {
                let path = log_path(&dir.join(&name), base);
                let skipped = forgotten_at..trusted_from;
                this.logs.insert(name, Target { path, base, skipped, epochs, overwritten: None });
            }
        }
        if trusted_from > 0 {
            this.keep_harmless_appends(vfs)?;
        }
        this.resolve_conflicts(vfs)?;
        Ok(this)
    }

    /// Also returns the first sequence after the last lost frame.
    fn survey(&mut self) -> Result<(BTreeMap<String, History>, u64), LogError> {
        let (mut logs, mut trusted_from) = (BTreeMap::<String, History>::new(), 0);
        for (file, last) in &mut self.files {
            let mut is_corrupt = file.first.is_some_and(|(_, position)| position > 0);
            let visited = file.for_each(u64::MAX, &mut |frame| {
                let sequence = frame.sequence;
                let seen = self.sequences.get_or_insert(sequence..sequence);
                if std::mem::replace(&mut seen.end, sequence.wrapping_add(1)) != sequence {
                    (is_corrupt, trusted_from) = (true, sequence);
                }
                for (name, record) in frame.records() {
                    let log = logs.entry(name.to_owned()).or_default();
                    match record {
                        Record::Append(_) => log.has_appends = true,
                        Record::Epochs(bytes) => log.epochs = Some((sequence, bytes.to_vec())),
                        // It precedes the other records of its frame.
                        Record::Forget => {
                            *log = History { forgotten_at: sequence, ..History::default() }
                        }
                    }
                }
                Ok(())
            });
            *last = visited?.unwrap_or(0);
            if is_corrupt {
                self.damage = Some((file.path.clone(), "a frame is corrupt"));
            }
        }
        Ok((logs, trusted_from))
    }

    /// Skips a log's appends only if its segment or a later append shows that it was truncated since.
    /// Otherwise they overwrite nothing: at worst they restore a tail that the replica truncates again.
    fn keep_harmless_appends(&mut self, vfs: &dyn Vfs) -> Result<(), LogError> {
        let checked = self.fold(
            |path| vfs.open_read_only(path),
            |Opened { file, .. }, (end, was_truncated): &mut (u64, bool), append, is_skipped| {
                *was_truncated |= append.position < *end;
                if is_skipped {
                    let mut stored = Vec::new();
                    file.read_at(append.position, append.bytes.len(), &mut stored)?;
                    *was_truncated |= stored
                        .iter()
                        .zip(append.bytes)
                        .any(|(stored, byte)| ![0, *byte].contains(stored));
                    *end = append.end();
                }
                Ok(())
            },
        )?;
        for log in self.logs.values_mut() {
            if !checked.get(&log.path).is_some_and(|(_, (_, was_truncated))| *was_truncated) {
                log.skipped.end = 0;
            }
        }
        Ok(())
    }

    /// The higher epoch wins. It is usually the later history, but not always, so the replay sets the
    /// other records aside.
    fn resolve_conflicts(&mut self, vfs: &dyn Vfs) -> Result<(), LogError> {
        let conflicts = self.fold(
            |path| vfs.open_read_only(path),
            |segment, first: &mut Option<Conflict>, append, is_skipped| {
                if first.is_none() && !is_skipped {
                    *first = conflict::find(&*segment.file, &append)?;
                }
                Ok(())
            },
        )?;
        for log in self.logs.values_mut() {
            match conflicts.get(&log.path).and_then(|(_, first)| *first) {
                Some(Conflict { is_segment_newer: true, .. }) => {
                    (log.skipped.end, log.epochs) = (u64::MAX, None);
                    let reason = "the journal is older than this segment";
                    self.damage.get_or_insert((log.path.clone(), reason));
                }
                conflict => log.overwritten = conflict,
            }
        }
        Ok(())
    }

    /// Passes each append that is not cancelled to `visit`, with its segment, that segment's state, and
    /// whether the append is skipped.
    pub(super) fn fold<T: Default>(
        &self,
        open: impl Fn(&Path) -> std::io::Result<Arc<dyn VfsFile>>,
        mut visit: impl FnMut(&Opened<'_>, &mut T, Append<'_>, bool) -> std::io::Result<()>,
    ) -> Result<Folded<T>, LogError> {
        let mut states = BTreeMap::new();
        for (file, last) in &self.files {
            file.for_each(*last, &mut |frame| {
                for (name, record) in frame.records() {
                    let (Some((name, log)), Record::Append(append)) =
                        (self.logs.get_key_value(name), record)
                    else {
                        continue;
                    };
                    if append.segment != log.base || frame.sequence < log.skipped.start {
                        continue;
                    }
                    let failed = |error| LogError::io("replay the journal", &log.path, error);
                    let (segment, state) = match states.entry(name) {
                        Entry::Occupied(entry) => entry.into_mut(),
                        Entry::Vacant(entry) => entry.insert((
                            Opened { path: &log.path, file: open(&log.path).map_err(failed)? },
                            T::default(),
                        )),
                    };
                    visit(segment, state, append, log.skipped.contains(&frame.sequence))
                        .map_err(failed)?;
                }
                Ok(())
            })?;
        }
        Ok(states.into_values().map(|(it, state)| (it.path.to_owned(), (it.file, state))).collect())
    }
}

pub(super) struct Opened<'a> {
    pub(super) path: &'a Path,
    pub(super) file: Arc<dyn VfsFile>,
}

impl Opened<'_> {
    pub(super) fn contains(&self, append: &Append<'_>) -> std::io::Result<bool> {
        let mut stored = Vec::new();
        self.file.read_at(append.position, append.bytes.len(), &mut stored)?;
        Ok(stored == append.bytes)
    }
}

/// The file and the state of each segment.
type Folded<T> = BTreeMap<PathBuf, (Arc<dyn VfsFile>, T)>;

fn last_segment(vfs: &dyn Vfs, dir: &Path, log: &str) -> Result<Option<Offset>, LogError> {
    if !Path::new(log).components().all(|part| matches!(part, Component::Normal(_))) {
        return Ok(None);
    }
    match bases(vfs, &dir.join(log), "log") {
        Err(LogError::Io { source, .. }) if source.kind() == NotFound => Ok(None),
        bases => Ok(bases?.pop()),
    }
}
