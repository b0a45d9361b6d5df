//! One pass over everything in a log's directory.

use super::aborted::AbortedCheck;
use super::files::{FileKind, segments};
use super::indexes::{self, Indexes};
use super::origin::Origin;
use super::problem::{Problems, Severity};
use super::scan::{Found, Scan, check_records};
use crate::format::BatchHeader;
use crate::inspect::verification::{BeingWritten, Owner, Verification};
use crate::log::epochs::Epochs;
use crate::log::keys::verify_run;
use crate::log::segment::log_path;
use crate::log::{
    CLEANER_FILE, EPOCHS_FILE, HORIZON_FILE, IndexFiles, MAX_SEGMENT_BYTES, RECOVERY_POINT_FILE,
    RecoveryPoint, SIZES_FILE, START_FILE, snapshots, verify_checksums,
};
use crate::vfs::{Vfs, VfsFile};
use crate::{LogError, checkpoint};
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, Offset};
use std::path::{Path, PathBuf};

const CUT: &str = "an unclean start truncates the log here, unless it can keep later batches";
const READS_FAIL: &str = "reads at this position fail; startup does not check it";
const ONLY_CHECKED: &str = "reads of it fail until it is repaired; if no intact batch follows, a start may truncate the log here";
const REBUILT: &str = "rebuilt from the batches at the next start";
const SET_ASIDE: &str =
    "set-aside files are not repaired; `ottla log dump` reads the intact batches";
const SPARE: &str = "used only if newer ones are unusable; deleted with its segment";

/// One pass over a log.
pub(super) struct Look<'a> {
    vfs: &'a dyn Vfs,
    dir: &'a Path,
    owner: Owner,
    origin: Origin,
    found: Verification,
    problems: Problems,
    epochs: Epochs,
    last_epoch: Option<LeaderEpoch>,
    /// The expected next offset; `None` if damage makes it unknown.
    next: Option<Offset>,
    /// Offset after the last valid batch.
    batches_end: Option<Offset>,
}

impl<'a> Look<'a> {
    pub(super) fn new(vfs: &'a dyn Vfs, dir: &'a Path, owner: Owner) -> Self {
        Self {
            vfs,
            dir,
            owner,
            origin: Origin::of(dir),
            found: Verification::default(),
            problems: Problems::default(),
            epochs: Epochs::default(),
            last_epoch: None,
            next: None,
            batches_end: None,
        }
    }

    /// Whether no record is missing so far.
    fn intact(&self) -> bool {
        self.problems.0.iter().all(|problem| problem.severity != Severity::Damage)
    }

    pub(super) fn all(mut self) -> Result<Verification, LogError> {
        let (names, bases) = self.list()?;
        self.check_names(&names, &bases);
        let segments = segments(&names);
        let bases = Vec::from_iter(segments.keys().copied());
        let recorded = self.read_start();
        self.found.start = recorded.max(bases.first().copied()).unwrap_or(0);
        self.found.end = self.found.start;
        self.next = bases.first().copied();
        for (index, base) in bases.iter().enumerate() {
            let next_base = bases.get(index + 1).copied();
            self.segment(self.dir.join(segments[base]), *base, next_base)?;
        }
        if self.origin.is_whole_log() {
            self.check_start(recorded, &bases);
            self.check_epochs();
        }
        self.check_hints();
        for name in names.iter().filter(|it| FileKind::of(it) == FileKind::KeyIndex) {
            match verify_run(self.vfs, self.dir, name, self.owner == Owner::Running) {
                Err(LogError::Corrupt { path, position, reason }) => self.problems.add(
                    &path,
                    position,
                    Severity::Derived,
                    reason,
                    "rebuilt from the log",
                ),
                result => result?,
            }
        }
        Ok(self.finish())
    }

    /// Checks one segment alone.
    pub(super) fn segment_at(mut self, base: Offset) -> Result<Verification, LogError> {
        let (_, bases) = self.list()?;
        // Problems of this file do not belong to the segment.
        self.found.start = self.read_start().unwrap_or(0);
        self.problems = Problems::default();
        let next_base = bases.iter().copied().find(|other| *other > base);
        self.segment(log_path(self.dir, base), base, next_base)?;
        let end = self.batches_end.unwrap_or(base);
        (self.found.start, self.found.end) = (base.max(self.found.start.min(end)), end);
        Ok(self.finish())
    }

    /// Checks a copy of a segment that is unrelated to the other files in its directory.
    pub(super) fn copy_at(mut self, path: &Path, base: Offset) -> Result<Verification, LogError> {
        self.origin = Origin::Copies;
        (self.found.start, self.found.end) = (base, base);
        self.segment(path.to_owned(), base, None)?;
        Ok(self.finish())
    }

    fn finish(mut self) -> Verification {
        if self.origin != Origin::InService {
            for problem in &mut self.problems.0 {
                problem.outcome = SET_ASIDE;
            }
        }
        Verification { problems: self.problems.0, ..self.found }
    }

    /// Every name, and the base offsets of the segments, in order.
    fn list(&self) -> Result<(Vec<String>, Vec<Offset>), LogError> {
        let mut names =
            self.vfs.list(self.dir).map_err(|error| LogError::io("list", self.dir, error))?;
        names.sort_unstable();
        let bases = names
            .iter()
            .filter_map(|name| match FileKind::of(name) {
                FileKind::Segment(base) => Some(base),
                _ => None,
            })
            .collect();
        Ok((names, bases))
    }

    fn check_names(&mut self, names: &[String], bases: &[Offset]) {
        let stray = |name: &str| match FileKind::of(name) {
            FileKind::Unknown => Some(("not a file of a log", "left alone")),
            FileKind::Leftover if name.ends_with(".swap") => {
                Some(("a compaction was interrupted", "the next start finishes it"))
            }
            FileKind::Leftover => Some(("left by an interrupted change", "removed or replaced")),
            kind => kind
                .segment()
                .filter(|base| !bases.contains(base))
                .map(|_| ("there is no such segment", "never used")),
        };
        // A running process may be about to rename or remove these.
        let busy =
            |name: &str| self.owner == Owner::Running && FileKind::of(name) == FileKind::Leftover;
        let newest = names.iter().filter_map(|name| snapshot_at(name)).max();
        for name in names.iter().filter(|name| !busy(name)) {
            if let Some((reason, outcome)) = stray(name) {
                let path = self.dir.join(name);
                self.problems.add(&path, 0, Severity::Leftover, reason, outcome);
            }
            if let Some(at) = snapshot_at(name)
                && let Err(reason) = snapshots::read(self.vfs, self.dir, at)
            {
                let outcome = if Some(at) == newest { REBUILT } else { SPARE };
                self.problems.add(&self.dir.join(name), 0, Severity::Derived, reason, outcome);
            }
        }
    }

    /// The recorded log start offset.
    fn read_start(&mut self) -> Option<Offset> {
        let path = self.dir.join(START_FILE);
        let outcome = "the log starts at its first segment: deleted records may come back";
        let reason = match checkpoint::read(self.vfs, &path) {
            Ok(None) => return None,
            Ok(Some(bytes)) => match std::str::from_utf8(&bytes).map(str::parse) {
                Ok(Ok(start)) => return Some(start),
                _ => "does not hold an offset".to_owned(),
            },
            Err(error) => error.reason(),
        };
        self.problems.add(&path, 0, Severity::Derived, reason, outcome);
        None
    }

    /// Checks one segment; `next_base` is the base offset of the next one.
    fn segment(
        &mut self,
        path: PathBuf,
        base: Offset,
        next_base: Option<Offset>,
    ) -> Result<(), LogError> {
        let open = |operation| {
            let path = path.clone();
            move |error| LogError::io(operation, &path, error)
        };
        let file = self.vfs.open_read_only(&path).map_err(open("open"))?;
        let size = file.len().map_err(open("stat"))?;
        self.found.segments += 1;
        self.found.bytes += size;
        if size > MAX_SEGMENT_BYTES {
            let reason = format!("{size} bytes, a segment has at most {MAX_SEGMENT_BYTES}");
            self.damage(&path, 0, reason, next_base);
        }
        if next_base.is_some_and(|next| next <= self.found.start) && size > 0 {
            let (reason, outcome) =
                ("all of it is below the log start", "removed by the next start");
            if self.owner != Owner::Running {
                self.problems.add(&path, 0, Severity::Leftover, reason, outcome);
            }
        }
        let is_whole_log = self.origin.is_whole_log();
        if is_whole_log {
            self.follows(&path, 0, base, next_base);
        }
        self.next = Some(base);
        // A swap file has no indexes.
        let finished = is_whole_log && next_base.is_some() && path == log_path(self.dir, base);
        let point = next_base.is_none().then(|| self.recovery_point()).flatten();
        let recovered = point.as_ref().and_then(RecoveryPoint::sparse_checksums);
        let checked = verify_checksums(
            IndexFiles { vfs: self.vfs, log: &path },
            (&*file, size),
            recovered,
            finished,
        );
        let is_required = finished && !checked.covers_sparse_indexes;
        let mut indexes = Indexes::open(self.vfs, &path, base, is_required, &mut self.problems);
        let aborted =
            AbortedCheck::open(self.vfs, &path, base).filter(|_| !checked.covers_txn_index);
        self.walk(
            Segment { path: &path, file: &*file, size, base, next_base },
            &mut indexes,
            aborted,
        )?;
        // The comparison with the batches is more precise, if it has found the same file.
        for (path, error) in checked.failures {
            if self.problems.0.iter().all(|problem| problem.path != path) {
                self.problems.add(&path, 0, Severity::Derived, error, indexes::REBUILT);
            }
        }
        Ok(())
    }

    fn recovery_point(&self) -> Option<RecoveryPoint> {
        RecoveryPoint::decode(
            &checkpoint::read(self.vfs, &self.dir.join(RECOVERY_POINT_FILE)).ok()??,
        )
    }

    fn walk(
        &mut self,
        segment: Segment<'_>,
        indexes: &mut Indexes,
        mut aborted: Option<AbortedCheck>,
    ) -> Result<(), LogError> {
        let Segment { path, file, size, base, next_base } = segment;
        let mut scan = Scan::new(path, file, size);
        loop {
            match scan.next() {
                Ok(None) => break,
                Ok(Some(Found::Batch { header, position, bytes })) => {
                    if self.batch(&segment, &header, position, &bytes) {
                        indexes.batch(&header, position, &mut self.problems);
                        aborted =
                            aborted.and_then(|it| it.batch(&header, &bytes, &mut self.problems));
                    } else {
                        aborted = None;
                        indexes.skip(position);
                    }
                }
                Ok(Some(Found::Bad { header, position, torn, reason })) => {
                    aborted = None;
                    indexes.skip(position);
                    let has_resumed = header.is_some()
                        || resume(&mut scan, indexes)?
                        || (self.origin != Origin::InService && scan.skip_damage(position, base));
                    let tail = !has_resumed || scan.at_end();
                    self.bad(&segment, position, reason, tail, torn);
                    self.next = header.map(|header| header.next_offset());
                    if !has_resumed {
                        return Ok(());
                    }
                }
                Err(LogError::Io { source, .. }) => {
                    let reason = format!("cannot be read: {source}");
                    self.damage(path, scan.position(), reason, next_base);
                    self.next = None;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
        // The indexes of a running log may have been read after it has grown.
        if self.owner != Owner::Running || file.len().is_ok_and(|len| len == size) {
            aborted.into_iter().for_each(|aborted| aborted.end(&mut self.problems));
        }
        if self.owner != Owner::Running || next_base.is_some() {
            indexes.end(&mut self.problems);
        }
        Ok(())
    }

    /// Reports a place without a valid batch. `tail`: no valid batch follows.
    fn bad(
        &mut self,
        segment: &Segment<'_>,
        position: u64,
        reason: String,
        tail: bool,
        torn: bool,
    ) {
        let last = segment.next_base.is_none();
        let is_in_service = self.origin == Origin::InService;
        match self.owner {
            // Nothing appends to set-aside files, so the node's state does not matter.
            _ if !is_in_service && last && tail && torn => {
                self.problems.add(segment.path, position, Severity::Torn, reason, SET_ASIDE);
            }
            Owner::Running if last && tail && torn => {
                let (path, bytes) = (segment.path.to_owned(), segment.size - position);
                self.found.being_written = Some(BeingWritten { path, position, bytes });
            }
            Owner::Unknown if is_in_service && last && tail => {
                self.problems.add(segment.path, position, Severity::Torn, reason, CUT);
            }
            _ => self.damage(segment.path, position, reason, segment.next_base),
        }
    }

    /// Checks a batch with a valid CRC. Returns whether its offsets, which no CRC covers, can
    /// be believed.
    fn batch(
        &mut self,
        segment: &Segment<'_>,
        header: &BatchHeader,
        position: u64,
        bytes: &Bytes,
    ) -> bool {
        let Segment { path, base, next_base, .. } = *segment;
        let follows = self.follows(path, position, header.base_offset, next_base);
        if header.last_offset() - base.min(header.base_offset) > i32::MAX as u64 {
            let reason = format!("offset {} is too far from {base}", header.last_offset());
            self.damage(path, position, reason, next_base);
        }
        if let Err(reason) = check_records(header, bytes) {
            self.damage(path, position, reason, next_base);
        }
        self.epoch(segment, header, position);
        // One false offset does not make the following ones false.
        let continued = self.next.map(|next| next + u64::from(header.last_offset_delta) + 1);
        self.next = match continued {
            Some(next) if next != header.next_offset() => None,
            _ => Some(header.next_offset()),
        };
        self.found.batches += 1;
        self.found.records += u64::from(header.record_count);
        self.found.end = self.found.end.max(header.next_offset());
        self.batches_end = self.batches_end.max(Some(header.next_offset()));
        follows
    }

    fn epoch(&mut self, segment: &Segment<'_>, header: &BatchHeader, position: u64) {
        // Epochs below the log start are forgotten, and need not be in order.
        if header.last_offset() < self.found.start {
            return;
        }
        let epoch = header.leader_epoch;
        if let Some(last) = self.last_epoch.filter(|last| *last > epoch) {
            let reason = format!(
                "leader epoch {epoch} follows {last}, so this batch or the previous one is damaged"
            );
            self.damage(segment.path, position, reason, segment.next_base);
        } else if self.epochs.last() < Some(epoch) {
            self.epochs.assign(epoch, header.base_offset.max(self.found.start));
        }
        self.last_epoch = Some(epoch);
    }

    /// Reports a `base` that does not continue the previous batches. Below the log start
    /// batches may be missing: the log was truncated within a batch that also holds the log
    /// start, and continued at the log start.
    fn follows(
        &mut self,
        path: &Path,
        position: u64,
        base: Offset,
        next_base: Option<Offset>,
    ) -> bool {
        let Some(next) = self.next else { return true };
        let follows = base == next || (next..=self.found.start).contains(&base);
        if !follows {
            let reason = format!("offset {base} where {next} follows");
            self.damage(path, position, reason, next_base);
        }
        follows
    }

    fn damage(&mut self, path: &Path, position: u64, reason: String, next_base: Option<Offset>) {
        let outcome = if next_base.is_none() { ONLY_CHECKED } else { READS_FAIL };
        self.problems.add(path, position, Severity::Damage, reason, outcome);
    }

    fn check_start(&mut self, recorded: Option<Offset>, bases: &[Offset]) {
        let end = self.batches_end.max(bases.last().copied());
        if let (Some(start), Some(end)) = (recorded, end)
            && start > end
            && self.intact()
        {
            let reason = format!("{start} is beyond the end of the batches, {end}");
            let outcome = "the log becomes empty there: a reset was in progress";
            let path = self.dir.join(START_FILE);
            self.problems.add(&path, 0, Severity::Derived, reason, outcome);
        }
    }

    fn check_hints(&mut self) {
        let hints = [
            (CLEANER_FILE, "the whole log counts as not compacted"),
            (HORIZON_FILE, "everything that is compacted counts as purged"),
            (SIZES_FILE, "an outdated compacted segment is found only by the scrubber"),
            (RECOVERY_POINT_FILE, "after a crash all of the last segment is read"),
        ];
        for (name, outcome) in hints {
            let path = self.dir.join(name);
            if let Err(error) = checkpoint::read(self.vfs, &path) {
                self.problems.add(&path, 0, Severity::Derived, error.reason(), outcome);
            }
        }
    }

    fn check_epochs(&mut self) {
        if !self.intact() {
            return; // then the batches do not say what it should hold
        }
        let path = self.dir.join(EPOCHS_FILE);
        let reason = match checkpoint::read_plain(self.vfs, &path) {
            Ok(None) if self.epochs.last().is_none() => return,
            Ok(None) => "missing".to_owned(),
            Ok(Some(bytes)) => match Epochs::decode(&bytes) {
                None => "is garbage".to_owned(),
                Some(recorded) if recorded.agree_with(&self.epochs, self.found.end) => return,
                Some(_) => "does not agree with the batches".to_owned(),
            },
            Err(error) => error.reason(),
        };
        self.problems.add(&path, 0, Severity::Derived, reason, REBUILT);
    }
}

fn snapshot_at(name: &str) -> Option<Offset> {
    match FileKind::of(name) {
        FileKind::Snapshot(at) => Some(at),
        _ => None,
    }
}

/// Finds the next valid batch after a bad place, by the index.
fn resume(scan: &mut Scan<'_>, indexes: &mut Indexes) -> Result<bool, LogError> {
    while let Some((position, last_offset)) = indexes.next_batch() {
        if scan.resume(position, last_offset)? {
            return Ok(true);
        }
        indexes.skip(position);
    }
    Ok(false)
}

/// The segment that is being checked.
struct Segment<'a> {
    path: &'a Path,
    file: &'a dyn VfsFile,
    size: u64,
    base: Offset,
    /// Base offset of the next segment; `None` for the last.
    next_base: Option<Offset>,
}
