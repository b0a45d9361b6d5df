//! Opening a log: finds its segments and the state of its end. After a clean stop nothing is
//! scanned: the last index entry and the headers after it give the end. If they do not match,
//! or after any other stop, `recovery` runs.
//!
//! **Nothing is synced before the first record.** A node may have thousands of partitions,
//! most of them idle, and their syncs would bound how fast topics are created and leaderships
//! fail over. So:
//! - A new log's directory and first segment are created without a sync. If they are lost, the
//!   next start makes the same log. The first file that a log writes is the checkpoint of
//!   epochs, which stays for ever and makes the directory's name durable. So a directory with
//!   nothing but an empty first segment is a log that never held anything, even after a crash,
//!   and opening it needs no sync.
//! - A leader epoch without records is noted in memory only. It becomes durable before its
//!   first record can be read.
//!
//! The first write to a partition, and the first in each leadership, waits for these syncs
//! instead.

use super::epochs::Epochs;
use super::recovery::recover;
use super::recovery_point::Points;
use super::segment::{Segment, base_of, log_path};

use super::{Log, OpenMode, Slot, State, Unsynced, Writer, compact};

use crate::log::opening::{Expected, Opening, Recovery};
use crate::producers::Producers;
use crate::vfs::{Vfs, create_dir_durably};
use crate::{LogConfig, LogError, Shared};

use parking_lot::{Mutex, RwLock};
use std::io;
use std::path::Path;
use std::sync::Arc;

impl Log {
    /// Opens the log in `dir`, or creates an empty one that starts at 0. Afterwards everything
    /// in it is synced, except in a log that never held anything: if that is lost, the next
    /// start makes the same one.
    ///
    /// # Errors
    /// `Io` or `DiskFull`. Bad contents are no error: they are cut or rebuilt, and reported in
    /// [`Recovery`].
    pub fn open(
        shared: &Arc<Shared>,
        dir: &Path,
        config: LogConfig,
        mode: OpenMode,
    ) -> Result<(Self, Recovery), LogError> {
        Self::open_as(shared, dir, config, mode, None, Expected::default())
    }

    /// With `set_aside`, the log is a partition's replica: evidence of a loss is recorded, and bytes
    /// that recovery truncates are copied to that directory.
    pub(super) fn open_as(
        shared: &Arc<Shared>,
        dir: &Path,
        config: LogConfig,
        mode: OpenMode,
        set_aside: Option<&Path>,
        expected: Expected,
    ) -> Result<(Self, Recovery), LogError> {
        let vfs = shared.vfs();
        if let Some(slot) = blank(vfs, dir)? {
            let state = State::blank(slot);
            let mut log = Self::of(shared, dir, config, state, false, Points::default());
            log.is_replica = set_aside.is_some();
            return Ok((log, Recovery::default()));
        }
        let mut opening = Opening::find(shared, dir, config, set_aside)?;
        let tail = match mode {
            OpenMode::Clean => match opening.clean_tail() {
                Err(LogError::Corrupt { path, position, reason }) => {
                    tracing::warn!(
                        path = %path.display(),
                        position,
                        reason,
                        "the log was not closed cleanly; recovering it"
                    );
                    recover(&mut opening, expected)?
                }
                Ok(tail) if tail.last_epoch.is_some_and(|it| expected.rules_out(it)) => {
                    recover(&mut opening, expected)?
                }
                tail => tail?,
            },
            OpenMode::Recover => recover(&mut opening, expected)?,
        };
        let end = opening.settle_start(tail.end)?;
        let epochs = opening.epochs(&tail, end)?;
        let (producers, snapshot) = opening.settle_producers(end)?;
        let Opening { start, slots, recovery, point, .. } = opening;
        recovery.report(dir);
        let state = State {
            slots: Arc::new(slots),
            start,
            end,
            synced: end,
            epochs,
            producers,
            snapshot,
            generation: 0,
            unsynced: Unsynced::default(),
            depends_on_journal: false,
            dirty_bytes: 0,
            appended_bytes: 0,
            clean_to: compact::read_clean(shared.vfs(), dir, end)?,
            purge_horizon: compact::read_horizon(shared.vfs(), dir)?,
            uncleanable: false,
            offline: Default::default(),
        };
        state.active().segment.flush_index_if_due(vfs);
        let points = Points::new(point.map(|it| (it.segment, it.position)));
        let mut log = Self::of(shared, dir, config, state, true, points);
        if set_aside.is_some() {
            log.is_replica = true;
            log.load_markers()?;
            log.find_outdated()?;
        }
        if let Some((offset, reason)) = &recovery.hole {
            log.record_damage(*offset, reason);
        }
        Ok((log, recovery))
    }

    fn of(
        shared: &Arc<Shared>,
        dir: &Path,
        config: LogConfig,
        state: State,
        anchored: bool,
        points: Points,
    ) -> Self {
        let writer = Writer {
            epochs_stale: false,
            epoch_begun: false,
            has_journaled_epochs: false,
            anchored,
        };
        Self {
            shared: Arc::clone(shared),
            dir: dir.to_owned(),
            config: RwLock::new(config),
            cleaning: Mutex::default(),
            writer: Mutex::new(writer),
            gate: Mutex::new(()),
            shape: Mutex::new(()),
            points: Mutex::new(points),
            state: RwLock::new(state),
            tail: shared.tail(),
            journal: None,
            damage: Mutex::default(),
            is_suspect: false.into(),
            has_lost_tail: false.into(),
            has_lost_producers: false.into(),
            is_replica: false,
            keys: Default::default(),
        }
    }
}

impl State {
    /// The end of a log that never held anything.
    fn blank(slot: Slot) -> Self {
        Self {
            slots: Arc::new(vec![slot]),
            start: 0,
            end: 0,
            synced: 0,
            epochs: Epochs::default(),
            producers: Producers::default(),
            snapshot: None,
            generation: 0,
            unsynced: Unsynced::default(),
            depends_on_journal: false,
            dirty_bytes: 0,
            appended_bytes: 0,
            clean_to: 0,
            purge_horizon: None,
            uncleanable: false,
            offline: Default::default(),
        }
    }
}

/// The only segment of a log that never held anything, created if there is no log at all;
/// `None` for any other log. Such a log has nothing else in its directory (see the module), so
/// nothing has to be synced or searched here, however many logs a node opens.
fn blank(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Slot>, LogError> {
    let there = match vfs.list(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_dir(vfs, dir).map_err(|error| LogError::io("create", dir, error))?;
            Vec::new()
        }
        Err(error) => return Err(LogError::io("list", dir, error)),
    };
    let segment = match &there[..] {
        [] => Segment::create(vfs, dir, 0)?,
        [name] if base_of(name, "log") == Some(0) => {
            let path = log_path(dir, 0);
            let file = vfs.open(&path).map_err(|error| LogError::io("open", &path, error))?;
            let segment = Segment::of_file(dir, 0, file);
            if segment.file_len()? > 0 {
                return Ok(None);
            }
            segment
        }
        _ => return Ok(None),
    };
    Ok(Some(Slot { segment: Arc::new(segment), size: 0 }))
}

/// Creates the directory of a log. Its name is made durable before anything that must last is
/// written into it.
fn create_dir(vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
    match vfs.create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_dir_durably(vfs, parent_of(dir))?;
            vfs.create_dir(dir)
        }
        created => created,
    }
}

/// The directory that holds the name of `dir`.
pub(super) fn parent_of(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
