//! The recovery point: a position in the active segment up to which everything was whole and
//! synced, and what a scan of that part would have found. Recovery starts there.
//!
//! ```text
//! recovery-point: version u8 · segment u64 · position u64 · offset u64 · epoch u32 ·
//! the producers' state at that offset; all big-endian, with the CRC of a checkpoint
//! ```
//!
//! It is a hint: if it is missing, damaged or of another segment, the whole segment is read.
//! It is removed before the part that it covers can change.

use super::segment::Segment;
use super::{Log, State};
use crate::LogError;
use crate::checkpoint;
use crate::producers::Producers;
use crate::vfs::Vfs;
use bytes::{Buf as _, BufMut as _};
use ottla_proto::{LeaderEpoch, Offset};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) const RECOVERY_POINT_FILE: &str = "recovery-point";

const VERSION: u8 = 1;

/// Bytes before the producers' state.
const HEADER_LEN: usize = 29;

/// After a scan, a new recovery point is written if it covers at least this fraction of the
/// usual distance between two: some megabytes.
const RECOVERED_AGAIN: u64 = 16;

/// The position of a recovery point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct At {
    segment: Offset,
    position: u64,
}

/// The recovery points of a log.
pub(super) struct Points {
    /// Upper bound of the position of the one on disk.
    written: At,
    /// The next one to be written. What it covers is synced.
    next: Option<RecoveryPoint>,
}

impl Points {
    /// There is none on disk.
    pub(super) fn none() -> Self {
        Self { written: At { segment: 0, position: 0 }, next: None }
    }

    /// The position of the one on disk, if it was read.
    pub(super) fn of(found: Option<At>) -> Self {
        let unknown = At { segment: Offset::MAX, position: u64::MAX };
        Self { written: found.unwrap_or(unknown), next: None }
    }
}

pub(crate) struct RecoveryPoint {
    pub(crate) segment: Offset,
    /// Position of the next batch.
    pub(crate) position: u64,
    /// First offset of the next batch.
    pub(crate) next: Offset,
    /// Leader epoch of the last batch before it.
    pub(super) epoch: LeaderEpoch,
    pub(crate) producers: Producers,
}

impl RecoveryPoint {
    /// A recovery point at the current end. `None` if a scan would find more than it can hold:
    /// aborted transactions.
    fn now(state: &State) -> Option<Self> {
        let active = state.active();
        if active.size == 0 || state.producers.has_seen_transactions() {
            return None;
        }
        Some(Self {
            segment: active.segment.base,
            position: active.size,
            next: state.end,
            epoch: state.epochs.epoch_of(state.end.checked_sub(1)?)?,
            producers: state.producers.clone(),
        })
    }

    fn encode(&self) -> Vec<u8> {
        let producers = self.producers.encode(self.next);
        let mut bytes = Vec::with_capacity(HEADER_LEN + producers.len());
        bytes.put_u8(VERSION);
        bytes.put_u64(self.segment);
        bytes.put_u64(self.position);
        bytes.put_u64(self.next);
        bytes.put_u32(self.epoch.0);
        bytes.extend(producers);
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() < HEADER_LEN || bytes.get_u8() != VERSION {
            return None;
        }
        let (segment, position, next) = (bytes.get_u64(), bytes.get_u64(), bytes.get_u64());
        let epoch = LeaderEpoch(bytes.get_u32());
        let producers = Producers::decode(bytes, next).ok()?;
        Some(Self { segment, position, next, epoch, producers })
    }
}

/// The recovery point on disk, if it is valid for this segment of `size` bytes.
pub(super) fn read(
    vfs: &dyn Vfs,
    dir: &Path,
    segment: &Segment,
    size: u64,
) -> Option<RecoveryPoint> {
    let bytes = checkpoint::read(vfs, &dir.join(RECOVERY_POINT_FILE)).ok()??;
    let point = RecoveryPoint::decode(&bytes)?;
    (point.segment == segment.base && (1..=size).contains(&point.position)).then_some(point)
}

impl At {
    pub(super) fn of(point: &RecoveryPoint) -> Self {
        Self { segment: point.segment, position: point.position }
    }

    /// Bytes of the active segment after this position.
    fn behind(self, state: &State) -> u64 {
        let active = state.active();
        let before = if self.segment == active.segment.base { self.position } else { 0 };
        active.size.saturating_sub(before)
    }
}

impl Log {
    /// The recovery point that is valid once the current contents are synced, if one is due.
    pub(super) fn next_recovery_point(&self) -> Option<RecoveryPoint> {
        // If one is being written, the next can wait.
        let written = self.points.try_lock()?.written;
        let state = self.state.read();
        let due = written.behind(&state) >= self.config().recovery_point_bytes;
        due.then(|| RecoveryPoint::now(&state))?
    }

    /// Called once its contents are synced. The caller holds the gate.
    pub(super) fn propose_recovery_point(&self, point: Option<RecoveryPoint>) {
        if let (Some(point), Some(mut points)) = (point, self.points.try_lock()) {
            points.next = Some(point);
        }
    }

    /// Whether [`Log::write_recovery_point`] has something to write.
    #[must_use]
    pub fn has_recovery_point(&self) -> bool {
        self.points.try_lock().is_some_and(|points| points.next.is_some())
    }

    /// Writes a recovery point if the log has grown by
    /// [`crate::LogConfig::recovery_point_bytes`]. Periodic maintenance should call this.
    /// Appends and syncs do not wait for it.
    pub fn write_recovery_point(&self) {
        let mut points = self.points.lock();
        let Some(point) = points.next.take() else { return };
        let written = self.sync_indexes().and_then(|()| {
            let path = self.dir.join(RECOVERY_POINT_FILE);
            checkpoint::write_atomically(self.vfs(), &path, &point.encode())
        });
        match written {
            Ok(()) => points.written = At::of(&point),
            Err(error) => {
                tracing::warn!(
                    dir = %self.dir.display(),
                    %error,
                    "failed to write the recovery point"
                );
                // It may have been written all the same.
                points.written = points.written.max(At::of(&point));
            }
        }
    }

    /// Syncs the active segment's indexes, as far as they are written.
    fn sync_indexes(&self) -> io::Result<()> {
        let active = Arc::clone(&self.state.read().active().segment);
        active.index.lock().write(self.vfs())?;
        // Appends need the lock, so it is not held for the syncs.
        for extension in ["index", "timeindex"] {
            self.vfs().open(&active.path.with_extension(extension))?.sync_data()?;
        }
        Ok(())
    }

    /// After a scan, when everything is synced: lets the next one start later.
    pub(super) fn keep_recovered(&self) {
        let point = {
            let (mut points, state) = (self.points.lock(), self.state.read());
            let worth = (self.config().recovery_point_bytes / RECOVERED_AGAIN).max(1);
            points.next =
                RecoveryPoint::now(&state).filter(|_| points.written.behind(&state) >= worth);
            points.next.is_some()
        };
        if point {
            self.write_recovery_point();
        }
    }

    /// Before the log is cut at this position: removes a recovery point that covers more.
    pub(super) fn forget_recovery_point(
        &self,
        segment: Offset,
        position: u64,
    ) -> Result<(), LogError> {
        let mut points = self.points.lock();
        points.next = None;
        if points.written > (At { segment, position }) {
            self.remove_recovery_point()?;
            self.sync_dir()?;
            points.written = Points::none().written;
        }
        Ok(())
    }

    /// Before the active segment is finished: from then on it may be compacted, or rewritten
    /// after a truncation. The caller syncs the directory.
    pub(super) fn end_recovery_points(&self) -> Result<(), LogError> {
        let mut points = self.points.lock();
        points.next = None;
        if points.written > Points::none().written {
            self.remove_recovery_point()?;
        }
        Ok(())
    }

    fn remove_recovery_point(&self) -> Result<(), LogError> {
        let path = self.dir.join(RECOVERY_POINT_FILE);
        match self.vfs().remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.offline(LogError::io("remove", &path, error)))
            }
            _ => Ok(()),
        }
    }
}
