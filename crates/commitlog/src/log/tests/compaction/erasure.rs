//! Deleted bytes leave the segments of a log that gets no more writes.

use super::*;
use crate::vfs::VfsFile as _;

fn is_on_disk(log: &Log, text: &str) -> bool {
    open_slots(log).iter().any(|slot| {
        let mut bytes = Vec::new();
        slot.segment.file.read_at(0, slot.size as usize, &mut bytes).expect("readable");
        bytes.windows(text.len()).any(|it| it == text.as_bytes())
    })
}

fn unpaced(_: u64) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

#[test]
fn records_below_the_log_start_are_erased_even_within_a_batch() -> Result<(), LogError> {
    for start in 1..5 {
        let vfs = SimVfs::new();
        let (log, _) = open(&vfs, LogConfig::default(), OpenMode::Recover);
        let names = ["first", "second", "third", "fourth", "fifth"];
        let all = names.map(|it| (it, Some(it)));
        [&all[..2], &all[2..]].into_iter().for_each(|batch| put(&log, batch));
        log.sync()?;
        log.delete_before(start)?;
        let from_start =
            |log: &Log| Vec::from_iter(found(log).into_iter().filter(|it| it.0 >= start));
        let before = from_start(&log);
        assert!(is_on_disk(&log, "first") && log.deleted_from() == Some(0));

        assert!(!log.erase_deleted(4, &mut unpaced)?, "the last record is not committed");
        assert!(log.erase_deleted(5, &mut unpaced)?);
        assert!((0..).zip(names).all(|(at, name)| is_on_disk(&log, name) == (at >= start)));
        assert!(log.erase_deleted(5, &mut |_| panic!("nothing is left to rewrite"))?);
        vfs.crash(start);
        let (log, _) = open(&vfs, LogConfig::default(), OpenMode::Recover);
        assert_eq!((from_start(&log), log.bounds().start), (before, start));
        assert_sound(&vfs);
    }
    Ok(())
}

#[test]
fn a_deleted_key_and_its_values_leave_a_quiet_log() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    let config = LogConfig { cleanup: compacted().cleanup, ..LogConfig::default() };
    let (log, _) = open(&vfs, config, OpenMode::Recover);
    put(&log, &[("alice", Some("address")), ("bob", Some("kept"))]);
    put(&log, &[("alice", None)]);
    log.sync()?;
    let written = log.tail_timestamp().expect("it has records");
    assert!(!log.is_compaction_overdue(written + 7 * DAY)?);
    let now = written + 8 * DAY;
    assert!(log.is_compaction_overdue(now)? && !log.dirty(now, 3)?.due);
    log.compact_overdue(now, 3, &mut Cleaner::new(1 << 16), &mut unpaced)?;
    assert!(!is_on_disk(&log, "address") && !log.is_compaction_overdue(now)?);

    assert_eq!(log.first_tombstone_horizon(&mut unpaced)?, Some(now + DAY));
    assert!(log.purge_tombstones(now + DAY - 1, 3, &mut unpaced)? && is_on_disk(&log, "alice"));
    assert!(!log.purge_tombstones(now + DAY, 2, &mut unpaced)?);
    assert!(log.purge_tombstones(now + DAY, 3, &mut unpaced)? && !is_on_disk(&log, "alice"));
    assert_eq!(log.first_tombstone_horizon(&mut unpaced)?, None);
    assert_eq!(pairs(&found(&log)), [(1, "bob", Some("kept"))]);
    assert_sound(&vfs);
    Ok(())
}
