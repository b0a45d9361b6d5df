//! Files are replaced by their versions from before a truncation.

use super::compaction::producers::of;
use super::repair::{repair, replica, replica_with, scrub};
use super::*;
use crate::checkpoint::{read_plain, write_plain_atomically};
use crate::log::RECOVERY_POINT_FILE;
use crate::log::segment::{bases, log_path};
use crate::{Cleaner, Cleanup};
use std::ops::ControlFlow;
use std::path::PathBuf;

#[derive(Clone, Copy, Debug)]
struct History {
    diverges_at: u64,
    /// The leader epoch of the truncated records. Their replacements have epoch 4.
    old_epoch: u32,
    /// The length of the new values. It decides whether the new segments end where the old ones did.
    new_len: usize,
}

fn histories() -> impl Iterator<Item = History> {
    (1..12).flat_map(|diverges_at| {
        [(2, 4), (2, 30), (5, 4), (5, 30)].map(|(old_epoch, new_len)| History {
            diverges_at,
            old_epoch,
            new_len,
        })
    })
}

/// Returns a closed log, and the files that it had before its truncation.
fn written(history: History) -> (SimVfs, Vec<(PathBuf, Vec<u8>)>) {
    let vfs = SimVfs::new();
    let log = replica(&vfs, OpenMode::Recover);
    fill(&log, history.diverges_at as usize, 2);
    fill(&log, 10, history.old_epoch);
    log.sync().expect("syncs");
    let segments = bases(&vfs, dir(), "log").expect("lists");
    let paths = segments.into_iter().map(|base| log_path(dir(), base));
    let older = Vec::from_iter(paths.map(|path| {
        let bytes = read_plain(&vfs, &path).expect("reads").expect("exists");
        (path, bytes)
    }));
    log.truncate_to(history.diverges_at).expect("truncates");
    for _ in 0..20 {
        let value = "n".repeat(history.new_len);
        log.append_as_leader(vec![batch(&[&value])], LeaderEpoch(4), NOW).expect("appends");
    }
    log.close().expect("closes");
    (vfs, older)
}

/// Reverts those of the files that exist.
fn revert(vfs: &SimVfs, older: &[(PathBuf, Vec<u8>)]) {
    for (path, bytes) in older.iter().filter(|(path, _)| vfs.open(path).is_ok()) {
        write_plain_atomically(vfs, path, bytes).expect("writes");
    }
}

fn assert_repaired(vfs: &SimVfs, source: &Log, case: &str) {
    let log = replica(vfs, OpenMode::Recover);
    while scrub(&log) > 0 {
        repair(&log, source, true).expect(case);
    }
    vfs.crash(1);
    let log = replica(vfs, OpenMode::Recover);
    assert_eq!((scrub(&log), values(&log)), (0, values(source)), "{case}");
    assert_eq!(log.recent_epochs(9), source.recent_epochs(9), "{case}");
    assert_eq!(log.size_bytes(), source.size_bytes(), "{case}");
}

#[test]
fn an_older_version_of_a_segment_is_never_read_and_is_repaired() {
    for history in histories() {
        let (intact, older) = written(history);
        let source = replica(&intact, OpenMode::Clean);
        for (file, has_checkpoint) in older.chunks(1).flat_map(|it| [(it, true), (it, false)]) {
            let case = format!("{history:?}, {}, {has_checkpoint}", file[0].0.display());
            let (vfs, _) = written(history);
            revert(&vfs, file);
            if !has_checkpoint {
                vfs.remove_file(&dir().join(crate::log::EPOCHS_FILE)).expect("exists");
            }
            // The first start rewrites the checkpoint, and the second must not believe it.
            for mode in [OpenMode::Clean, OpenMode::Recover] {
                let log = replica(&vfs, mode);
                for offset in 0..log.bounds().end {
                    if let Ok(batch) = log.read(offset, u64::MAX, 1) {
                        let expected = source.read(offset, u64::MAX, 1).expect("intact");
                        assert_eq!(batch, expected, "{case}, offset {offset}");
                    }
                }
                drop(log);
                vfs.crash(1);
            }
            assert_repaired(&vfs, &source, &case);
        }
    }
}

#[test]
fn older_versions_of_consecutive_segments_are_repaired() {
    for history in histories() {
        let source = replica(&written(history).0, OpenMode::Clean);
        let (vfs, older) = written(history);
        revert(&vfs, &older);
        assert_repaired(&vfs, &source, &format!("{history:?}"));
    }
}

#[test]
fn compaction_does_not_use_an_older_version_of_a_segment() {
    let config = LogConfig { cleanup: Cleanup { compact: true, delete: false }, ..small() };
    // The old batches are within the segment, or continue beyond its end.
    for rolls_first in [false, true] {
        let vfs = SimVfs::new();
        let log = replica_with(&vfs, config, OpenMode::Recover);
        fill(&log, 2, 2);
        log.sync().expect("syncs");
        let path = log_path(dir(), 0);
        let older = read_plain(&vfs, &path).expect("reads").expect("exists");
        log.truncate_to(1).expect("truncates");
        if rolls_first {
            log.finish_segment().expect("rolls");
        }
        // Enough later epochs that the next start believes the checkpoint.
        for epoch in 4..8 {
            fill(&log, 1, epoch);
            log.finish_segment().expect("rolls");
        }
        log.close().expect("closes");
        revert(&vfs, &[(path, older)]);
        let log = replica_with(&vfs, config, OpenMode::Clean);
        assert!(!log.is_suspect());
        let mut cleaner = Cleaner::new(1 << 16);
        let compacted =
            log.compact(NOW, u64::MAX, &mut cleaner, &mut |_| ControlFlow::Continue(()));
        assert!(matches!(compacted, Err(LogError::Corrupt { .. })), "{compacted:?}");
    }
}

#[test]
fn producer_state_from_before_a_truncation_is_not_restored() {
    let is_state = |name: &&String| name.ends_with(".snapshot") || *name == RECOVERY_POINT_FILE;
    // Batches of one size, so that both histories have files with the same names and positions.
    let write = |log: &Log, producer: i64, epoch: u32| {
        for sequence in 0..7 {
            let batch = encode_batch(&[NewRecord::default()], &of(producer, sequence, true));
            let batch = ValidBatch::new(batch.expect("encodes"), 1 << 20).expect("valid");
            log.append_as_leader(vec![batch], LeaderEpoch(epoch), NOW).expect("appends");
        }
        assert!(crate::write_recovery_points(&[log]));
    };
    let written = || {
        let vfs = SimVfs::new();
        let log = replica(&vfs, OpenMode::Recover);
        write(&log, 7, 2);
        let names = vfs.list(dir()).expect("lists");
        let older = Vec::from_iter(names.iter().filter(is_state).map(|name| {
            let path = dir().join(name);
            let bytes = read_plain(&vfs, &path).expect("reads").expect("exists");
            (path, bytes)
        }));
        log.truncate_to(0).expect("truncates");
        write(&log, 9, 4);
        (vfs, older)
    };
    let (_, older) = written();
    assert_eq!(older.len(), 2, "a snapshot and the recovery point");
    for (file, has_point) in [(0, false), (1, true)] {
        let (vfs, _) = written();
        revert(&vfs, &older[file..=file]);
        if !has_point {
            vfs.remove_file(&dir().join(RECOVERY_POINT_FILE)).expect("exists");
        }
        let log = replica(&vfs, OpenMode::Recover);
        if log.has_lost_producers() {
            assert!(log.repair_producers(0, &[], &|| false).expect("repairs"));
        }
        let producers = log.state.read().producers.active();
        let open = Vec::from_iter(producers.iter().map(|it| (it.id, it.open_since)));
        assert_eq!(open, [(9, Some(0))], "{}", older[file].0.display());
    }
}

#[test]
fn an_older_version_that_the_journal_has_extended_is_never_read() {
    let written = || {
        let vfs = SimVfs::new();
        let log = replica_with(&vfs, LogConfig::default(), OpenMode::Recover);
        fill(&log, 2, 2);
        log.sync().expect("syncs");
        let older = read_plain(&vfs, &log_path(dir(), 0)).expect("reads").expect("exists");
        log.truncate_to(0).expect("truncates");
        fill(&log, 6, 4);
        log.sync().expect("syncs");
        (vfs, older)
    };
    let source = replica(&written().0, OpenMode::Recover);
    for (lost_batches, has_checkpoint) in [(0, true), (0, false), (1, true), (1, false)] {
        let (vfs, mut older) = written();
        older.resize(older.len() / 2 * (2 + lost_batches), 0);
        let file = vfs.open(&log_path(dir(), 0)).expect("exists");
        file.write_all_at(0, &[&older]).and_then(|()| file.sync_data()).expect("writes");
        if !has_checkpoint {
            vfs.remove_file(&dir().join(crate::log::EPOCHS_FILE)).expect("exists");
        }
        // Without evidence of a loss, zeros count as a torn write.
        vfs.create(&dir().join(crate::log::TAIL_LOST_FILE)).expect("creates");
        let case = format!("{lost_batches}, {has_checkpoint}");
        assert!(replica(&vfs, OpenMode::Recover).read(0, u64::MAX, 1).is_err(), "{case}");
        assert_repaired(&vfs, &source, &case);
    }
}
