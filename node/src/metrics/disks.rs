//! The disks that data directories are on.

use super::encoder::{BYTES, Encoder, SECONDS};
use ottla_commitlog::data_dir::DirectoryState;
use ottla_replication::DiskStatus;
use std::fmt;

/// A value of a disk; `None` where it is not known.
type Pick = fn(&DiskStatus) -> Option<u64>;

/// Gauges that are 0 or 1.
const FLAGS: [(&str, &str, Pick); 4] = [
    ("disk_online", "1 if the data directory is in use, and no log in it has failed", |disk| {
        Some(u64::from(disk.directory.state == DirectoryState::Online))
    }),
    ("disk_low", "1 if free space is below disk_alert_free_bytes", |disk| {
        Some(u64::from(disk.room > ottla_replication::Room::Enough))
    }),
    ("disk_refuses_writes", "1 if client writes are rejected for lack of free space", |disk| {
        Some(u64::from(disk.room.refuses_writes()))
    }),
    ("disk_refuses_copies", "1 if replication is also paused for lack of free space", |disk| {
        Some(u64::from(disk.room.refuses_copies()))
    }),
];

const SIZES: [(&str, &str, Pick); 7] = [
    ("disk_journal", "Size of the data directory's journal", |disk| {
        Some(disk.activity.journal_bytes)
    }),
    ("disk_free", "Free space on the file system of the data directory", |disk| {
        disk.space.map(|space| space.free)
    }),
    ("disk_total", "Size of the file system of the data directory", |disk| {
        disk.space.map(|space| space.total)
    }),
    ("disk_alert_free", "Free space below which the disk needs attention", |disk| {
        disk.space.map(|_| disk.levels.alert)
    }),
    ("disk_refuse_free", "Free space below which client writes are rejected", |disk| {
        disk.space.map(|_| disk.levels.writes)
    }),
    ("disk_logs", "Size of the open logs in the data directory", |disk| Some(disk.log_bytes)),
    ("disk_set_aside", "Size of the data that is kept for deletion_grace_ms", |disk| {
        Some(disk.set_aside_bytes)
    }),
];

pub(super) fn encode(to: &mut Encoder<'_>, disks: &[DiskStatus]) -> fmt::Result {
    let flags = FLAGS.map(|figure| (figure, None));
    let sizes = SIZES.map(|figure| (figure, BYTES));
    let label = |disk: &DiskStatus| [("directory", disk.directory.path.display().to_string())];
    for ((name, help, pick), unit) in flags.into_iter().chain(sizes) {
        let known = disks.iter().filter_map(|disk| Some((label(disk), pick(disk)?)));
        to.gauges((name, help, unit), known)?;
    }
    let activity = || disks.iter().map(|disk| (label(disk), disk.activity));
    to.counters(
        ("disk_busy", "Time in which live writes waited for the disk", SECONDS),
        activity().map(|(label, it)| (label, it.busy.as_secs_f64())),
    )?;
    to.counters(
        (
            "disk_background_paused",
            "Time for which background work gave way to live writes",
            SECONDS,
        ),
        activity().map(|(label, it)| (label, it.paused.as_secs_f64())),
    )?;
    to.counters(
        ("journal_checkpoints", "Completed checkpoints of the journal", None),
        activity().map(|(label, it)| (label, it.checkpoints)),
    )?;
    to.counters(
        ("journal_bypasses", "Syncs of a segment because the journal or its volume was full", None),
        activity().map(|(label, it)| (label, it.bypasses)),
    )
}
