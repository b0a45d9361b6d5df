//! Free space on the disks of a node, checked every second, and what is refused where there is
//! too little of it.
//!
//! A shortage takes effect at the first check; it ends with a quarter more than the threshold.
//! `DISK_FULL` is definite and retriable, with the time to wait. The client retries until its
//! delivery timeout, so a short shortage is no error for the application.
//!
//! Not its job: the thresholds and their reasons ([`crate::room`]), and disks that fail (the
//! data directories record those).

use crate::local::state::disks::{Disk, Disks};
use crate::local::state::pacer::DiskActivity;
use crate::local::state::partition::Partition;
use crate::local::{Context, reserve};
use crate::options::Limits;
use crate::room::{Levels, Room, Thresholds, room};
use ottla_commitlog::data_dir::{DataDirs, DirectoryState, DirectoryStatus};
use ottla_commitlog::vfs::{Space, Vfs};
use ottla_host::blocking;
use ottla_metadata::DiskState;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// `retry_after` of `DISK_FULL`: the default interval of the check for free space.
const ROOM_RETRY: Duration = Duration::from_secs(1);

/// A data directory, and the free space on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskStatus {
    pub directory: DirectoryStatus,
    /// Free and total bytes of its file system; `None`: unlimited or unknown.
    pub space: Option<Space>,
    /// Which writes the free space allows.
    pub room: Room,
    /// The thresholds in free bytes that `room` follows from.
    pub levels: Levels,
    /// Bytes of the open logs in the directory.
    pub log_bytes: u64,
    /// Bytes that are kept for the grace period, or until the disk fills.
    pub set_aside_bytes: u64,
    /// How quickly it syncs.
    pub responsiveness: DiskState,
    pub activity: DiskActivity,
}

/// A log on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalLog {
    /// Its partition.
    pub id: PartitionId,
    /// Number of its data directory, as in [`Replicas::disks`](crate::Replicas::disks).
    pub directory: usize,
    pub bytes: u64,
    /// Committed records that it does not have yet, as far as this node knows.
    pub lag: u64,
}

impl Disks {
    /// Checks all disks. Also returns whether any of them has a limit, so that the check must
    /// be repeated.
    pub(crate) fn look(vfs: &dyn Vfs, directories: &DataDirs, limits: &Limits) -> (Self, bool) {
        let disks = Self(directories.statuses().iter().map(|_| RwLock::default()).collect());
        disks.look_again(vfs, directories, limits);
        let bounded = disks.0.iter().any(|disk| disk.read().space.is_some());
        (disks, bounded)
    }

    /// Returns whether a disk has crossed a threshold.
    fn look_again(&self, vfs: &dyn Vfs, directories: &DataDirs, limits: &Limits) -> bool {
        let mut has_changed = false;
        for (status, disk) in directories.statuses().iter().zip(&self.0) {
            if matches!(status.state, DirectoryState::Offline { .. }) {
                continue;
            }
            let before = *disk.read();
            let space = match vfs.space(&status.path) {
                Ok(space) => space,
                Err(error) => {
                    // This refuses no writes. They will show whether the disk still works.
                    tracing::debug!(path = %status.path.display(), %error, "room not known");
                    None
                }
            };
            let now = before.with(space, limits);
            if now.room != before.room {
                tell(&status.path, before.room, &now);
            }
            has_changed |= now.room != before.room || now.pauses_moves() != before.pauses_moves();
            *disk.write() = now;
            if let Some(Err(error)) =
                space.map(|it| reserve::maintain(vfs, &status.path, it, now.levels))
            {
                tracing::debug!(path = %status.path.display(), %error, "no space is reserved");
            }
        }
        has_changed
    }
}

impl Disk {
    fn with(self, space: Option<Space>, limits: &Limits) -> Self {
        let Some(space) = space else { return Self::default() };
        let Limits { disk_alert_free_bytes: alert, disk_refuse_free_bytes: refuse, .. } = *limits;
        let levels = Thresholds { alert, refuse }.on(space.total);
        Self { space: Some(space), room: room(self.room, space, levels), levels, ..self }
    }
}

fn tell(path: &Path, before: Room, now: &Disk) {
    let (path, Space { free, total }) = (path.display(), now.space.unwrap_or_default());
    match now.room {
        Room::Enough => tracing::info!(%path, free, total, "free disk space is sufficient again"),
        Room::Low if before > Room::Low => {
            tracing::warn!(
                %path,
                free,
                total,
                "accepting writes again; free disk space is still low"
            );
        }
        Room::Low => tracing::warn!(%path, free, total, "free disk space is low"),
        Room::NoWrites if before > Room::NoWrites => {
            tracing::warn!(
                %path,
                free,
                total,
                "replication resumed; client writes are still rejected"
            );
        }
        Room::NoWrites => {
            tracing::error!(
                %path,
                free,
                total,
                "not enough free disk space: rejecting client writes"
            );
        }
        Room::NoCopies => {
            tracing::error!(
                %path,
                free,
                total,
                "not enough free disk space: replication is also paused"
            );
        }
    }
}

/// Checks the disks until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let mut limits = context.limits.subscribe();
    loop {
        let pause = limits.borrow_and_update().disk_check;
        tokio::select! {
            () = context.stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
            // The sender lives as long as the node.
            _ = limits.changed() => {}
        }
        let looking = Arc::clone(&context);
        let look = move || {
            let (vfs, limits) = (looking.shared.vfs(), looking.limits());
            if looking.disks.look_again(vfs, &looking.data_dirs, &limits) {
                looking.space_changed.notify_one();
            }
        };
        if let Err(lost) = blocking(look).await {
            tracing::error!(%lost, "free disk space is no longer monitored");
            return;
        }
    }
}

impl Context {
    /// Fails if clients may not write to a log in this directory.
    ///
    /// # Errors
    /// `DISK_FULL`, with the directory, its free bytes and the threshold.
    pub(crate) fn check_room(&self, directory: Option<usize>) -> Result<(), ApiError> {
        let Some(directory) = directory else { return Ok(()) };
        let disk = self.disks.of(directory);
        if !disk.room.refuses_writes() {
            return Ok(());
        }
        let node = self.node_id;
        let free = disk.space.unwrap_or_default().free;
        let (least, statuses) = (disk.levels.writes, self.data_dirs.statuses());
        let path = statuses.get(directory).map(|status| status.path.display().to_string());
        let path = path.unwrap_or_default();
        let message = format!(
            "node {node} has {free} bytes left on the disk of {path}; client writes require more \
             than {least} (disk_refuse_free_bytes)"
        );
        Err(ApiError::new(R::DiskFull, message)
            .with("directory", path)
            .with("free_bytes", free)
            .with("threshold_bytes", least)
            .with_retry_after(ROOM_RETRY))
    }

    /// The numbers and paths of the data directories that are not offline.
    pub(crate) fn online_directories(&self) -> impl Iterator<Item = (usize, PathBuf)> {
        let all = self.data_dirs.statuses().into_iter().enumerate();
        let online = all.filter(|(_, it)| !matches!(it.state, DirectoryState::Offline { .. }));
        online.map(|(index, status)| (index, status.path))
    }

    /// Whether any disk rejects writes.
    pub(crate) fn has_nearly_full_disk(&self) -> bool {
        self.disks
            .0
            .iter()
            .map(|disk| *disk.read())
            .any(|disk| disk.room.refuses_writes() || disk.pauses_moves())
    }

    /// The open logs.
    pub(crate) fn logs(&self) -> Vec<LocalLog> {
        let log = |partition: &Arc<Partition>| {
            let (log, directory) = (partition.log()?, partition.directory()?);
            let lag = partition.committed().unwrap_or(0).saturating_sub(log.bounds().end);
            Some(LocalLog { id: partition.id, directory, bytes: log.size_bytes(), lag })
        };
        self.partitions.read().values().filter_map(log).collect()
    }

    /// The data directories, with the free space on their disks.
    pub(crate) fn disk_statuses(&self) -> Vec<DiskStatus> {
        let mut log_bytes = vec![0; self.data_dirs.count()];
        for log in self.logs() {
            log_bytes[log.directory] += log.bytes;
        }
        let statuses = self.data_dirs.statuses().into_iter().zip(log_bytes).enumerate();
        let status = |(index, (directory, log_bytes))| {
            let Disk { space, room, levels, .. } = self.disks.of(index);
            let set_aside_bytes = self.leaving.set_aside_bytes(index);
            let responsiveness = self.stalls.lock().of(index);
            DiskStatus {
                directory,
                space,
                room,
                levels,
                log_bytes,
                set_aside_bytes,
                responsiveness,
                activity: self.journals.get(index).map(|it| it.activity()).unwrap_or_default(),
            }
        };
        statuses.map(status).collect()
    }
}
