//! The recovery point: a position in the active segment up to which everything was intact and
//! synced, and what a scan of that part would have found. Recovery starts there.
//! `docs/internals/formats.md` has the format.
//!
//! It is a hint: if it is missing, damaged or of another segment, the whole segment is read.
//! It is removed before the part that it covers can change.

use super::index::TxnIndex;
use super::segment::Segment;
use super::{Log, Slot};
use crate::LogError;
use crate::checkpoint::{self, temporary_path};
use crate::producers::Producers;
use crate::vfs::{Vfs, VfsFile};
use bytes::{Buf as _, BufMut as _};
use ottla_proto::{LeaderEpoch, Offset};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) const RECOVERY_POINT_FILE: &str = "recovery-point";

/// Version 2 has the number of `.txnindex` entries and their CRC, which this release does not track.
/// No file matches this value, so release 0.5.0 reads the whole segment instead.
const UNKNOWN_TXN_INDEX: u64 = 1 << 32 | u32::MAX as u64;

/// A segment's base offset, and a byte in it.
pub(super) type Position = (Offset, u64);

/// The recovery points of a log.
#[derive(Default)]
pub(super) struct Points {
    /// The one on disk.
    written: Option<Position>,
    /// The one in the temporary file, which is valid once everything is synced.
    staged: Option<Position>,
}

impl Points {
    pub(super) fn new(written: Option<Position>) -> Self {
        Self { written, staged: None }
    }

    pub(super) fn cancel(&mut self) {
        self.staged = None;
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
    /// From version 2. Confirms the checkpoint of epochs without reading old batches.
    pub(super) boundaries_crc: Option<u32>,
    /// From version 3.
    checksums: Option<Checksums>,
    pub(crate) producers: Producers,
}

/// The checksums of the segment's indexes. Each is empty if its index was not verified.
struct Checksums {
    sparse: Vec<u8>,
    aborted: Vec<u8>,
}

impl RecoveryPoint {
    fn encode(&self) -> Vec<u8> {
        let mut bytes =
            vec![1 + u8::from(self.boundaries_crc.is_some()) + u8::from(self.checksums.is_some())];
        bytes.put_u64(self.segment);
        bytes.put_u64(self.position);
        bytes.put_u64(self.next);
        bytes.put_u32(self.epoch.0);
        if let Some(boundaries_crc) = self.boundaries_crc {
            match &self.checksums {
                Some(Checksums { sparse, aborted }) => {
                    for part in [sparse, aborted] {
                        bytes.put_u32(part.len() as u32);
                        bytes.extend(part);
                    }
                }
                None if self.producers.has_seen_transactions() => bytes.put_u64(UNKNOWN_TXN_INDEX),
                None => bytes.put_u64(0),
            }
            bytes.put_u32(boundaries_crc);
        }
        bytes.extend(self.producers.encode(self.next));
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let version = bytes.try_get_u8().ok()?;
        let mut long = || bytes.try_get_u64().ok();
        let (segment, position, next) = (long()?, long()?, long()?);
        let epoch = LeaderEpoch(bytes.try_get_u32().ok()?);
        let mut part = || {
            let len = bytes.try_get_u32().ok()? as usize;
            Some(bytes.split_off(..len)?.to_vec())
        };
        let checksums = match version {
            1 => None,
            2 => bytes.try_get_u64().ok().map(|_| None)?,
            3 => Some(Checksums { sparse: part()?, aborted: part()? }),
            _ => return None,
        };
        let boundaries_crc = (version > 1).then(|| bytes.try_get_u32()).transpose().ok()?;
        let producers = Producers::decode(bytes, next).ok()?;
        Some(Self { segment, position, next, epoch, boundaries_crc, checksums, producers })
    }

    pub(crate) fn sparse_checksums(&self) -> Option<&[u8]> {
        self.checksums.as_ref().map(|checksums| &checksums.sparse[..])
    }

    /// Restores the indexes of `segment` that this point verifies. The others stay unverified.
    pub(super) fn restore_indexes(&self, vfs: &dyn Vfs, segment: &Segment) {
        let (mut index, files) = (segment.aborted.lock(), segment.index_files(vfs));
        index.forget();
        if let Some(Checksums { sparse, aborted }) = &self.checksums {
            let _ = index.restore(files, aborted, true);
            let _ = segment.index.lock().restore(files, sparse, Some(&segment.file));
        }
        if !self.producers.has_seen_transactions() {
            index.replace(TxnIndex::empty());
        }
        index.cover_from(self.next);
    }
}

/// The recovery point on disk, if it is within `last`. Any other is removed, because it would seem
/// valid once the log has grown.
pub(super) fn load(
    vfs: &dyn Vfs,
    dir: &Path,
    last: Option<&Slot>,
) -> Result<Option<RecoveryPoint>, LogError> {
    let Some(bytes) = checkpoint::read(vfs, &dir.join(RECOVERY_POINT_FILE)).transpose() else {
        return Ok(None);
    };
    match bytes.ok().and_then(|bytes| RecoveryPoint::decode(&bytes)).zip(last) {
        Some((point, last))
            if point.segment == last.segment.base && (1..=last.size).contains(&point.position) =>
        {
            Ok(Some(point))
        }
        _ => remove_durably(vfs, dir).map(|()| None),
    }
}

pub(super) fn remove_durably(vfs: &dyn Vfs, dir: &Path) -> Result<(), LogError> {
    let path = dir.join(RECOVERY_POINT_FILE);
    match vfs.remove_file(&path).and_then(|()| vfs.sync_dir(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(LogError::io("remove", &path, error))
        }
        _ => Ok(()),
    }
}

/// Moves the recovery point of each log to its end, while appends continue. The files of all logs are
/// written before any is synced, so that they share the file system's commits. Calls for one log must
/// not overlap.
///
/// Returns whether all succeeded. A log goes offline only if its segment fails.
pub fn write_recovery_points(logs: &[&Log]) -> bool {
    let staged = Vec::from_iter(logs.iter().map(|log| log.stage_recovery_point()));
    let synced = Vec::from_iter(logs.iter().zip(staged).map(|(log, files)| {
        files?.iter().try_for_each(|file| file.sync_data())?;
        let _gate = log.gate.lock();
        log.sync_beside_journal().map_err(io::Error::other)
    }));
    let published = Vec::from_iter(
        logs.iter()
            .zip(synced)
            .map(|(log, synced)| synced.and_then(|()| log.publish_recovery_point())),
    );
    let mut all_succeeded = true;
    for (log, published) in logs.iter().zip(published) {
        if let Err(error) = published.and_then(|()| log.vfs().sync_dir(&log.dir)) {
            tracing::warn!(dir = %log.dir.display(), %error, "failed to write the recovery point");
            all_succeeded = false;
        }
    }
    all_succeeded
}

impl Log {
    /// The bytes that a new recovery point would save a recovery from reading.
    #[must_use]
    pub fn bytes_to_recover(&self) -> u64 {
        let written = self.points.lock().written;
        // A scan must find known damage again.
        let is_damaged = self.has_lost_producers() || !self.damage.lock().is_empty();
        let (is_extended, state) = (self.config().extends_checkpoints, self.state.read());
        let lacks_format = !is_extended && state.producers.has_seen_transactions();
        if is_damaged || lacks_format || state.check_online().is_err() || state.start == state.end {
            return 0;
        }
        state.active().size.saturating_sub(written.map_or(0, |(_, position)| position))
    }

    /// Returns the files to sync, besides the segment.
    fn stage_recovery_point(&self) -> io::Result<Vec<Arc<dyn VfsFile>>> {
        let (gate, vfs) = (self.gate.lock(), self.vfs());
        self.points.lock().cancel();
        if self.bytes_to_recover() == 0 {
            return Ok(Vec::new());
        }
        let (mut points, segment) = (self.points.lock(), self.active_segment());
        let (config, index_files) = (self.config(), segment.index_files(vfs));
        let (mut aborted, is_extended) = (segment.aborted.lock(), config.extends_checkpoints);
        let mut files = Vec::from_iter(aborted.write(index_files)?);
        let state = self.state.read();
        let is_possible = state.check_online().is_ok()
            && (is_extended || !state.producers.has_seen_transactions());
        let Some(epoch) = state.epochs.epoch_of(state.end - 1).filter(|_| is_possible) else {
            return Ok(Vec::new());
        };
        let mut point = RecoveryPoint {
            segment: segment.base,
            position: state.active().size,
            next: state.end,
            epoch,
            boundaries_crc: is_extended.then(|| state.epochs.boundaries_crc(state.end)),
            checksums: None,
            producers: state.producers.clone(),
        };
        drop(state);
        // The sparse indexes may cover later batches too, but no marker is appended meanwhile.
        let mut sparse = segment.index.lock();
        files.extend(sparse.write(index_files)?);
        point.checksums = (is_extended && config.writes_checksums).then(|| Checksums {
            sparse: sparse.checksums().unwrap_or_default(),
            aborted: aborted.checksums().unwrap_or_default(),
        });
        drop((sparse, aborted));
        let path = temporary_path(&self.dir.join(RECOVERY_POINT_FILE));
        files.push(checkpoint::write_in_place(vfs, &path, &point.encode())?);
        points.staged = Some((point.segment, point.position));
        drop((points, gate));
        self.start_writeback().map_err(io::Error::other)?;
        files.iter().for_each(|file| file.start_writeback());
        Ok(files)
    }

    fn publish_recovery_point(&self) -> io::Result<()> {
        let (mut points, path) = (self.points.lock(), self.dir.join(RECOVERY_POINT_FILE));
        let Some(staged) = points.staged.take() else { return Ok(()) };
        // A rename that fails may still take effect.
        points.written = Some(staged);
        self.vfs().rename(&temporary_path(&path), &path)
    }

    /// Syncs the active segment's indexes, unless the recovery point has done that for all batches.
    pub(super) fn sync_index(&self) {
        let Slot { segment, size } = self.state.read().active().clone();
        if self.points.lock().written != Some((segment.base, size)) {
            segment.report_index_write(segment.index.lock().sync(segment.index_files(self.vfs())));
        }
    }

    /// Before the log is cut at this position: removes a recovery point that covers more.
    pub(super) fn forget_recovery_point(
        &self,
        segment: Offset,
        position: u64,
    ) -> Result<(), LogError> {
        let mut points = self.points.lock();
        points.cancel();
        if points.written > Some((segment, position)) {
            remove_durably(self.vfs(), &self.dir).map_err(|error| self.offline(error))?;
            points.written = None;
        }
        Ok(())
    }
}
