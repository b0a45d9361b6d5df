//! Descriptors, memory and the reads of a start do not grow with the log.

use super::*;

#[test]
fn descriptors_are_limited() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    for _ in 0..2 {
        let (log, _) = open(&vfs, small(), OpenMode::Recover);
        fill(&log, 500, 1);
        assert_eq!(values(&log).len() as u64, log.bounds().end);
        assert_eq!(log.offset_for_timestamp(NOW, Offset::MAX)?, None);
        assert_eq!(vfs.open_files(), 3, "the active segment, and two of {}", log.segment_count());
    }
    Ok(())
}

#[test]
fn a_lack_of_descriptors_is_not_damage() {
    let vfs = SimVfs::new();
    fill(&open(&vfs, small(), OpenMode::Recover).0, 50, 1);
    let (log, _) = open(&vfs, small(), OpenMode::Clean);
    let changes = vfs.changes();
    for extension in [".log", ".index"] {
        vfs.fail(FaultRule { times: u64::MAX, ..rule(Operation::Open, extension, Fault::Emfile) });
        assert!(log.read(3, Offset::MAX, 1).is_err_and(|it| it.is_transient()));
        assert!(log.offset_for_timestamp(0, Offset::MAX).is_err_and(|it| it.is_transient()));
        log.scrub(0, 1);
        vfs.heal();
    }
    assert_eq!((values(&log).len(), log.damage(), vfs.changes()), (50, vec![], changes));
}

#[test]
fn a_closed_segment_that_was_removed_is_damage() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, small(), OpenMode::Recover);
    fill(&log, 50, 1);
    vfs.remove_file(&segment::log_path(dir(), 0)).expect("exists");
    assert!(matches!(log.read_from_disk(0, 1), Err(LogError::Corrupt { .. })));
}

#[test]
fn an_old_reader_never_opens_the_successor_of_its_segment() -> Result<(), LogError> {
    let (log, _) = open(&SimVfs::new(), small(), OpenMode::Recover);
    fill(&log, 50, 1);
    let old = log.state.read().slots[1].clone();
    log.truncate_to(0)?;
    fill(&log, 50, 2);
    assert!(old.segment.verify_batch(0, old.size).is_err_and(|it| it.is_transient()));
    Ok(())
}

#[test]
fn a_start_reads_only_the_ends_of_a_large_segment_and_its_indexes() -> Result<(), LogError> {
    let (vfs, config) = (
        SimVfs::new(),
        LogConfig {
            segment_bytes: 1 << 30,
            timestamp_type: crate::format::TimestampType::LogAppendTime,
            ..small()
        },
    );
    let (log, _) = open(&vfs, config, OpenMode::Recover);
    for time in 0..10_000 {
        log.append_as_leader(vec![batch(&["value"])], LeaderEpoch(1), time)?;
        assert!(!log.active_segment().index.lock().is_flush_due(), "entries stay in memory");
    }
    assert!(write_recovery_points(&[&log]));
    log.close()?;
    for mode in [OpenMode::Clean, OpenMode::Recover] {
        let before = vfs.bytes_read();
        let (log, _) = open(&vfs, config, mode);
        assert!(vfs.bytes_read() - before < 4096);
        assert_eq!(log.bytes_to_recover(), 0);
        for offset in (0..10_000).step_by(37) {
            assert_eq!(
                log.offset_for_timestamp(offset as i64, Offset::MAX)?,
                Some((offset, offset as i64))
            );
        }
    }
    Ok(())
}
