//! The journal on a simulated disk that loses power, fills up and fails.

use super::replay::Unapplied;
use super::*;
use crate::log::segment::log_path;
use crate::log::tests::{NOW, batch, rule, small, values};
use crate::vfs::{Fault, FaultRule, Operation, SimVfs, Vfs};
use ottla_proto::LeaderEpoch;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

const DIR: &str = "/data";
const LARGE: u64 = 1 << 20;
/// A mask of more than one bit.
const UNCORRECTABLE: u8 = 0b110;

fn try_open(vfs: &SimVfs, bytes: u64, volume: Option<&str>) -> Result<Arc<Journal>, LogError> {
    let options = JournalOptions { bytes, volume: volume.map(PathBuf::from) };
    Journal::open(&Shared::new(Arc::new(vfs.clone())), Path::new(DIR), options, NOW)
}

fn open(vfs: &SimVfs, bytes: u64) -> Arc<Journal> {
    try_open(vfs, bytes, None).expect("replays")
}

fn checkpoint(journal: &Arc<Journal>) -> Result<(), LogError> {
    journal.start_checkpoint().map_or(Ok(()), |it| it.finish())
}

fn corrupt_file(vfs: &SimVfs) -> Option<PathBuf> {
    unapplied(vfs, Path::new(DIR)).expect("reads").damage.map(|(path, _)| path)
}

fn log_dir(index: usize) -> PathBuf {
    Path::new(DIR).join(format!("partitions/{index}"))
}

fn try_log(journal: &Arc<Journal>, index: usize, config: LogConfig) -> Result<Arc<Log>, LogError> {
    let config = LogConfig { journaled: true, ..config };
    Ok(Arc::new(
        journal.open_log(&log_dir(index), config, OpenMode::Recover, Default::default())?.0,
    ))
}

fn log(journal: &Arc<Journal>, index: usize) -> Arc<Log> {
    try_log(journal, index, LogConfig::default()).expect("opens")
}

/// Returns whether the write cache took the record.
fn cache(log: &Log, value: &str) -> Result<bool, LogError> {
    let appended = log.try_append_as_leader(
        &mut vec![batch(&[value])],
        log.last_epoch().unwrap_or(LeaderEpoch(1)),
        NOW,
        crate::AppendMode::Cached,
    )?;
    Ok(appended.is_some())
}

fn append(log: &Log, value: &str) -> Result<(), LogError> {
    if cache(log, value)? {
        return Ok(());
    }
    log.append_as_leader(vec![batch(&[value])], log.last_epoch().unwrap_or(LeaderEpoch(1)), NOW)
        .map(drop)
}

/// Appends and commits a record. Returns whether the journal took it.
fn write(journal: &Journal, log: &Arc<Log>, value: &str) -> bool {
    append(log, value).expect("appends");
    let synced = journal.commit(std::slice::from_ref(log)).synced.remove(0);
    synced.map(|synced| assert_eq!(synced.expect("commits"), log.bounds().end)).is_some()
}

fn contents(log: &Log) -> Vec<String> {
    values(log).into_iter().map(|(_, value)| value).collect()
}

/// Loses the unsynced part of a log's first segment, whatever a crash would have left of it.
fn lose_tail(vfs: &SimVfs, index: usize) {
    vfs.close_all();
    vfs.fail(rule(Operation::Sync, ".log", Fault::Eio));
    let file = vfs.open(&log_path(&log_dir(index), 0)).expect("opens");
    file.sync_data().expect_err("drops the dirty pages");
    vfs.crash(0);
}

#[test]
fn one_sync_covers_many_logs() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let logs: Vec<_> = (0..20).map(|index| log(&journal, index)).collect();
    assert!(logs.iter().all(|log| write(&journal, log, "first")));
    logs.iter().for_each(|log| append(log, "second").expect("appends"));
    let before = vfs.changes();
    let commit = journal.commit(&logs);
    assert_eq!(vfs.changes() - before, 2, "a write and a sync");
    assert!(commit.synced.iter().all(|synced| matches!(synced, Some(Ok(2)))));
    lose_tail(&vfs, 3);
    let Unapplied { segments: missing, damage: corrupt } =
        unapplied(&vfs, Path::new(DIR)).expect("reads");
    assert_eq!(corrupt, None);
    assert!(missing.contains(&(log_path(&log_dir(3), 0), 0)), "{missing:?}");
    let journal = open(&vfs, LARGE);
    assert_eq!(unapplied(&vfs, Path::new(DIR)).expect("reads"), Unapplied::default());
    (0..20).for_each(|index| assert_eq!(contents(&log(&journal, index)), ["first", "second"]));
}

/// A log whose third record is only in the write cache and the journal.
fn with_cached_record(vfs: &SimVfs) -> (Arc<Journal>, Arc<Log>) {
    let journal = open(vfs, LARGE);
    let log = log(&journal, 0);
    assert!(write(&journal, &log, "a") && write(&journal, &log, "b"));
    let before = vfs.changes();
    assert!(write(&journal, &log, "c") && log.has_cached_writes());
    assert_eq!(vfs.changes() - before, 2, "only the journal is written and synced");
    (journal, log)
}

#[test]
fn cached_records_are_readable_and_survive_a_kill() {
    let vfs = SimVfs::new();
    let (_journal, killed) = with_cached_record(&vfs);
    killed.shared.set_hot_tail(0);
    assert!(!cache(&killed, "over the budget").expect("online"));
    assert_eq!(contents(&killed), ["a", "b", "c"]);
    assert_eq!((killed.scrub(0, 1 << 20).map(|it| it.next), killed.damage()), (Some(3), vec![]));
    let tails = tails(&vfs, Path::new(DIR)).expect("reads").segments;
    assert_eq!(tails[&log_path(&log_dir(0), 0)].1, killed.read(2, 3, 1).expect("reads"));
    vfs.close_all();
    assert_eq!(contents(&log(&open(&vfs, LARGE), 0)), ["a", "b", "c"]);
}

#[test]
fn a_full_disk_has_space_for_all_cached_records() {
    let vfs = SimVfs::new();
    let (journal, log) = with_cached_record(&vfs);
    vfs.fill();
    let rejected = (0..1_000).find_map(|_| append(&log, "value").err());
    assert!(matches!(rejected, Some(LogError::DiskFull { .. })), "{rejected:?}");
    assert!(log.bounds().end > 100);
    log.close().expect("syncs");
    journal.empty().expect("nothing depends on it");
    vfs.heal();
    vfs.crash(0);
    assert_eq!(self::log(&open(&vfs, LARGE), 0).bounds(), log.bounds());
}

#[test]
fn the_journal_keeps_what_a_failed_write_back_lost() {
    let vfs = SimVfs::new();
    let (journal, failing) = with_cached_record(&vfs);
    vfs.fail(rule(Operation::Write, ".log", Fault::Eio));
    assert!(failing.write_back().is_err() && journal.empty().is_err());
    vfs.crash(0);
    assert_eq!(contents(&log(&open(&vfs, LARGE), 0)), ["a", "b", "c"]);
}

#[test]
fn a_cached_append_waits_for_no_lock() {
    let (_journal, log) = with_cached_record(&SimVfs::new());
    let segment = log.active_segment();
    let is_cached = || cache(&log, "value").expect("online");
    assert!(!(log.writer.lock(), is_cached()).1);
    assert!(!(segment.index.lock(), is_cached()).1);
    assert!((log.gate.lock(), log.shape.lock(), segment.aborted.lock(), is_cached()).3);
}

#[test]
fn large_appends_bypass_it() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let log = log(&journal, 0);
    assert!(!write(&journal, &log, &"x".repeat(200_000)));
    assert!(!write(&journal, &log, "behind an unsynced large one"));
    log.sync().expect("syncs");
    assert!(write(&journal, &log, "small"));
}

#[test]
fn full_files_wait_for_a_checkpoint_and_do_not_grow() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, 2_000);
    let log = log(&journal, 0);
    for _ in 0..5 {
        assert!((1..20).contains(&(0..).take_while(|_| write(&journal, &log, "value")).count()));
        log.sync().expect("syncs");
        assert!(journal.commit(&[]).usage.needs_checkpoint);
        checkpoint(&journal).expect("checkpoints");
    }
    for name in FILE_NAMES {
        let file = vfs.open(&Path::new(DIR).join(name)).expect("exists");
        assert!(file.len().expect("has one") < 1_200);
    }
}

#[test]
fn a_full_disk_neither_takes_logs_offline_nor_prevents_deletion() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let (kept, deleted) = (log(&journal, 0), log(&journal, 1));
    assert!(write(&journal, &kept, "a") && write(&journal, &deleted, "old"));
    vfs.fail(FaultRule { times: u64::MAX, ..rule(Operation::Write, "journal-0", Fault::Enospc) });
    assert!(!write(&journal, &kept, "b"));
    deleted.discard();
    vfs.heal();
    kept.sync().expect("syncs");
    assert!(write(&journal, &kept, "c"));
    lose_tail(&vfs, 1);
    let journal = open(&vfs, LARGE);
    assert_eq!(contents(&log(&journal, 0)), ["a", "b", "c"]);
    assert_eq!(contents(&log(&journal, 1)), [""; 0]);
}

#[test]
fn a_failed_sync_of_the_journal_is_never_retried() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let logs = [log(&journal, 0), log(&journal, 1)];
    vfs.fail(rule(Operation::Sync, "journal-0", Fault::Eio));
    for log in &logs {
        append(log, "value").expect("appends");
        assert!(matches!(journal.commit(std::slice::from_ref(log)).synced[..], [Some(Err(_))]));
        assert!(log.offline_reason().is_some_and(|reason| reason.contains("journal-0")));
    }
    assert!(try_log(&journal, 2, LogConfig::default()).is_err() && journal.empty().is_err());
}

#[test]
fn the_journal_keeps_what_a_failed_checkpoint_lost() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, 200);
    let failing = log(&journal, 0);
    assert!(write(&journal, &failing, "a") && write(&journal, &failing, "b"));
    vfs.fail(rule(Operation::Sync, ".log", Fault::Eio));
    checkpoint(&journal).expect_err("the segment's sync fails");
    checkpoint(&journal).expect_err("and is not retried");
    vfs.crash(0);
    assert_eq!(contents(&log(&open(&vfs, 200), 0)), ["a", "b"]);
}

#[test]
fn a_corrupt_frame_does_not_bring_truncated_records_back() {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let (cut, other) = (log(&journal, 0), log(&journal, 1));
    assert!(write(&journal, &cut, "old"));
    let forget_frame = journal.state.lock().active.len();
    cut.truncate_to(0).expect("truncates");
    assert!(write(&journal, &other, "later"));
    vfs.corrupt(&Path::new(DIR).join("journal-0"), forget_frame, UNCORRECTABLE).expect("exists");
    lose_tail(&vfs, 1);
    let corrupt = corrupt_file(&vfs);
    assert_eq!(corrupt, Some(Path::new(DIR).join("journal-0")));
    let journal = open(&vfs, LARGE);
    assert_eq!(contents(&log(&journal, 0)), [""; 0]);
    assert_eq!(contents(&log(&journal, 1)), ["later"]);
}

/// A log whose record "old" was replaced by "new" and "later", with a journal from before that.
fn with_outdated_journal(old: u32, new: u32) -> Result<SimVfs, Box<dyn std::error::Error>> {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let log = log(&journal, 0);
    log.start_epoch(LeaderEpoch(old))?;
    assert!(write(&journal, &log, "old"));
    let path = Path::new(DIR).join(FILE_NAMES[0]);
    let older = crate::checkpoint::read_plain(&vfs, &path)?.expect("exists");
    log.truncate_to(0)?;
    log.start_epoch(LeaderEpoch(new))?;
    assert!(write(&journal, &log, "new") && write(&journal, &log, "later"));
    log.close()?;
    journal.empty()?;
    drop((log, journal));
    crate::checkpoint::write_plain_atomically(&vfs, &path, &older)?;
    Ok(vfs)
}

/// Whether the first log's set-aside tail, dated `at_ms`, contains `value`.
fn is_set_aside(vfs: &SimVfs, at_ms: i64, value: &str) -> bool {
    let path = log_path(&crate::log::salvage::tail_dir(&log_dir(0), at_ms), 0);
    let bytes = crate::checkpoint::read_plain(vfs, &path).expect("reads").expect("exists");
    bytes.windows(value.len()).any(|it| it == value.as_bytes())
}

#[test]
fn an_outdated_journal_does_not_overwrite_a_higher_epoch() -> Result<(), Box<dyn std::error::Error>>
{
    for mode in [OpenMode::Clean, OpenMode::Recover] {
        let vfs = with_outdated_journal(1, 2)?;
        assert_eq!(corrupt_file(&vfs), Some(log_path(&log_dir(0), 0)));
        let journal = open(&vfs, LARGE);
        let (log, _) =
            journal.open_log(&log_dir(0), LogConfig::default(), mode, Default::default())?;
        assert_eq!(contents(&log), ["new", "later"], "{mode:?}");
        assert!(log.has_lost_tail(), "the current journal is lost: {mode:?}");
        assert!(is_set_aside(&vfs, NOW - 1, "old"), "{mode:?}");
    }
    Ok(())
}

#[test]
fn records_that_an_outdated_journal_overwrites_are_set_aside()
-> Result<(), Box<dyn std::error::Error>> {
    for mode in [OpenMode::Clean, OpenMode::Recover] {
        let vfs = with_outdated_journal(2, 1)?;
        let journal = open(&vfs, LARGE);
        vfs.remove_file(&log_dir(0).join(crate::log::EPOCHS_FILE))?;
        let (log, _) =
            journal.open_log(&log_dir(0), LogConfig::default(), mode, Default::default())?;
        if matches!(mode, OpenMode::Clean) {
            assert!(matches!(log.read(0, u64::MAX, 1), Err(LogError::Corrupt { .. })));
        } else {
            // Recovery ends the log where its epoch decreases, so it holds one history.
            assert_eq!((log.bounds().end, log.has_lost_tail()), (1, true));
        }
        assert!(log.is_suspect(), "{mode:?}");
        assert!(["new", "later"].iter().all(|it| is_set_aside(&vfs, NOW - 2, it)), "{mode:?}");
    }
    Ok(())
}

#[test]
fn the_journal_restores_an_epoch_with_a_flipped_bit() {
    let vfs = SimVfs::new();
    let (_journal, _killed) = with_cached_record(&vfs);
    vfs.corrupt(&log_path(&log_dir(0), 0), 15, 0b100).expect("exists");
    vfs.close_all();
    let reopened = log(&open(&vfs, LARGE), 0);
    assert_eq!(contents(&reopened), ["a", "b", "c"]);
    assert!(!reopened.is_suspect());
}

#[test]
fn cached_records_around_a_corrupt_frame_survive() -> Result<(), Box<dyn std::error::Error>> {
    let vfs = SimVfs::new();
    let (journal, killed) = with_cached_record(&vfs);
    let (cached, frame) = (killed.read(2, 3, 1)?, journal.state.lock().active.len());
    assert!(write(&journal, &killed, "corrupt") && write(&journal, &killed, "later"));
    let later = killed.read(4, 5, 1)?;
    vfs.corrupt(&Path::new(DIR).join("journal-0"), frame, UNCORRECTABLE)?;
    vfs.close_all();
    let torn = vfs.open(&log_path(&log_dir(0), 0))?;
    torn.write_all_at(torn.len()?, &[&cached[..10]])?;
    assert!(tails(&vfs, Path::new(DIR))?.is_corrupt);

    // Without the evidence of the lost frame, its zeros would look like a torn tail.
    let journal = open(&vfs, LARGE);
    vfs.fail(rule(Operation::Open, crate::log::TAIL_LOST_FILE, Fault::Emfile));
    assert!(try_log(&journal, 0, killed.config()).is_err_and(|it| it.is_transient()));

    let reopened = log(&journal, 0);
    assert_eq!(reopened.read(2, 3, 1)?, cached);
    assert_eq!(reopened.salvage(3, 1)?, crate::Salvaged::HoleUntil(4));
    assert_eq!(reopened.salvage(4, 1)?, crate::Salvaged::Batches(later));
    Ok(())
}

#[test]
fn any_single_flipped_bit_is_corrected() {
    for position in 0.. {
        let vfs = SimVfs::new();
        let (journal, _killed) = with_cached_record(&vfs);
        if position == journal.state.lock().active.len() {
            break;
        }
        vfs.corrupt(&Path::new(DIR).join("journal-0"), position, 1 << (position % 8))
            .expect("exists");
        lose_tail(&vfs, 0);
        let reopened = log(&open(&vfs, LARGE), 0);
        assert_eq!(contents(&reopened), ["a", "b", "c"], "{position}");
        assert!(!reopened.is_suspect(), "{position}");
    }
}

#[test]
fn any_flipped_byte_of_the_first_frame_is_reported() {
    for position in 0.. {
        let vfs = SimVfs::new();
        let journal = open(&vfs, LARGE);
        let (first, second) = (log(&journal, 0), log(&journal, 1));
        assert!(write(&journal, &first, "first"));
        if position == journal.state.lock().active.len() {
            break;
        }
        assert!(write(&journal, &second, "second"));
        let path = Path::new(DIR).join("journal-0");
        vfs.corrupt(&path, position, UNCORRECTABLE).expect("exists");
        lose_tail(&vfs, 1);
        assert_eq!(corrupt_file(&vfs), Some(path), "{position}");
        // A process that only replays the journal must leave the evidence.
        open(&vfs, LARGE);
        vfs.crash(0);
        let journal = open(&vfs, LARGE);
        assert!(log(&journal, 0).is_suspect());
        assert_eq!(contents(&log(&journal, 1)), ["second"]);
    }
}

#[test]
fn a_new_epoch_needs_only_a_sync_of_the_journal() -> Result<(), LogError> {
    for seed in 0..60 {
        let vfs = SimVfs::new();
        let (journal, killed) = with_cached_record(&vfs);
        vfs.fail(rule(Operation::SyncDir, "", Fault::Eio));
        killed.start_epoch(LeaderEpoch(2))?;
        assert!(write(&journal, &killed, "d"));
        vfs.heal();
        match seed % 3 {
            0 => journal.shrink(0).and_then(|_| checkpoint(&journal))?,
            1 => killed.truncate_to(3).map(|()| assert!(write(&journal, &killed, "d")))?,
            _ => {}
        }
        vfs.crash(seed);
        let reopened = log(&open(&vfs, LARGE), 0);
        assert_eq!(
            (reopened.recent_epochs(9), reopened.is_suspect()),
            (killed.recent_epochs(9), false)
        );
    }
    Ok(())
}

#[test]
fn a_checkpoint_leaves_unsynced_appends_to_the_journal() -> Result<(), LogError> {
    let (journal, log) = with_cached_record(&SimVfs::new());
    assert!(journal.shrink(0)?.needs_checkpoint);
    append(&log, "d")?;
    checkpoint(&journal)?;
    assert!(log.fits_journal());
    assert_eq!(journal.shrink(0)?, JournalUsage::default());
    Ok(())
}

#[test]
fn erasing_removes_old_frames_from_both_files_and_loses_nothing() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    let journal = open(&vfs, LARGE);
    let killed = log(&journal, 0);
    let has_old_frame = || {
        let state = journal.state.lock();
        [&state.active, &state.previous].iter().flat_map(|it| &it.file).any(|file| {
            let mut bytes = Vec::new();
            file.read_at(0, 1 << 20, &mut bytes).expect("readable");
            bytes.windows(6).any(|it| it == b"secret")
        })
    };
    assert!(write(&journal, &killed, "secret"));
    journal.shrink(0).and_then(|_| checkpoint(&journal))?;
    assert!(has_old_frame(), "a checkpoint only invalidates its file");
    assert!(write(&journal, &killed, "secret"));
    let (sequence, mut records) = (journal.next_sequence(), 2);
    while journal.erase(sequence)?.is_some() {
        assert!(write(&journal, &killed, "new") && records < 5);
        records += 1;
        checkpoint(&journal)?;
    }
    assert!(!has_old_frame());
    vfs.crash(0);
    assert_eq!(log(&open(&vfs, LARGE), 0).bounds().end, records);
    Ok(())
}

#[test]
fn it_grows_with_the_number_of_busy_logs() {
    let journal = open(&SimVfs::new(), DEFAULT_JOURNAL_BYTES);
    let mut state = journal.state.lock();
    for (logs, mebibytes) in [(1, 32), (100, 32), (1_000, 250), (5_000, 256)] {
        state.active.logs.extend((0..logs).map(|it| (it.to_string().into(), Dependent::default())));
        assert_eq!(state.file_capacity() >> 20, mebibytes);
    }
}

#[test]
fn a_journal_larger_than_the_read_buffer_is_replayed() {
    let (vfs, value) = (SimVfs::new(), "x".repeat(100_000));
    let journal = open(&vfs, 8 * LARGE);
    let killed = log(&journal, 0);
    assert!((0..70).all(|_| write(&journal, &killed, &value)));
    lose_tail(&vfs, 0);
    assert_eq!(log(&open(&vfs, LARGE), 0).bounds().end, 70);
}

#[test]
fn a_commit_larger_than_a_frame_is_replayed() {
    let (vfs, value) = (SimVfs::new(), "x".repeat(120_000));
    let journal = open(&vfs, 64 * LARGE);
    let logs = Vec::from_iter((0..160).map(|index| log(&journal, index)));
    logs.iter().for_each(|log| append(log, &value).expect("appends"));
    assert_eq!(journal.commit(&logs).synced.into_iter().flatten().flatten().count(), 160);
    lose_tail(&vfs, 159);
    assert_eq!(log(&open(&vfs, LARGE), 159).bounds().end, 1);
}

/// A killed node whose last record is only on the volume, and the journal from before that record
/// replaced another.
fn with_volume(vfs: &SimVfs) -> (Arc<Journal>, Arc<Log>, Vec<u8>) {
    crate::vfs::create_dir_durably(vfs, Path::new(DIR)).expect("creates");
    let journal = try_open(vfs, LARGE, Some("/volume")).expect("opens");
    let log = log(&journal, 0);
    assert!(write(&journal, &log, "a") && write(&journal, &log, "old"));
    let old = crate::checkpoint::read_plain(vfs, "/volume/journal-0".as_ref()).expect("reads");
    log.truncate_to(1).expect("truncates");
    assert!(
        write(&journal, &log, "new") && write(&journal, &log, "last") && log.has_cached_writes()
    );
    (journal, log, old.expect("exists"))
}

#[test]
fn a_missing_outdated_or_foreign_volume_is_damage() -> Result<(), Box<dyn std::error::Error>> {
    for case in ["missing", "emptied", "outdated", "foreign", "unlinked", "corrupt link"] {
        let (vfs, link) = (SimVfs::new(), Path::new(DIR).join(volume::LINK_FILE));
        let (_journal, _killed, old) = with_volume(&vfs);
        vfs.close_all();
        let replace =
            |bytes: &[u8]| vfs.create("/volume/journal-0".as_ref())?.write_all_at(0, &[bytes]);
        match case {
            "missing" => vfs.remove_dir_all("/volume".as_ref()),
            "emptied" => replace(&[]),
            "outdated" => replace(&old),
            "foreign" => replace(&with_volume(&SimVfs::new()).2),
            "unlinked" => vfs.remove_file(&link),
            _ => vfs.corrupt(&link, 3, 1),
        }?;
        let reopened = log(&try_open(&vfs, LARGE, Some("/volume"))?, 0);
        assert!(reopened.has_lost_tail(), "{case}");
        assert_eq!(
            contents(&reopened),
            ["a", "new", "last"][..2 + usize::from(case.contains("link"))],
            "{case}"
        );
    }
    Ok(())
}

#[test]
fn a_volume_may_move_after_a_kill_and_be_replaced_after_a_clean_stop()
-> Result<(), Box<dyn std::error::Error>> {
    for (is_clean, configured) in [(false, "/moved"), (true, "/volume")] {
        let vfs = SimVfs::new();
        let (journal, stopped, _) = with_volume(&vfs);
        if is_clean {
            stopped.close().and_then(|()| journal.empty())?;
        }
        vfs.close_all();
        vfs.rename_dir("/volume".as_ref(), "/moved".as_ref())?;
        let reopened = log(&try_open(&vfs, LARGE, Some(configured))?, 0);
        assert!(!reopened.is_suspect() && contents(&reopened) == ["a", "new", "last"]);
    }
    Ok(())
}

#[test]
fn a_copy_of_the_data_directory_leaves_the_volume_to_the_original()
-> Result<(), Box<dyn std::error::Error>> {
    let (vfs, copy) = (SimVfs::new(), Path::new("/copy"));
    let _killed = with_volume(&vfs);
    vfs.close_all();
    let link = crate::checkpoint::read_plain(&vfs, &Path::new(DIR).join(volume::LINK_FILE))?;
    crate::vfs::create_dir_durably(&vfs, copy)?;
    vfs.create(&copy.join(volume::LINK_FILE))?.write_all_at(0, &[&link.expect("exists")])?;
    replay::replay(&vfs, copy, None, 0)?;
    let original = log(&try_open(&vfs, LARGE, Some("/volume"))?, 0);
    assert!(!original.is_suspect() && contents(&original) == ["a", "new", "last"]);
    Ok(())
}

#[test]
fn a_commit_reports_a_full_volume() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    let (journal, log, _) = with_volume(&vfs);
    assert!(!journal.commit(&[]).is_full);
    vfs.fill();
    log.truncate_to(1)?;
    assert!(journal.commit(&[]).is_full);
    vfs.heal();
    journal.update_link()?;
    assert!(!journal.commit(&[]).is_full);
    Ok(())
}

#[test]
fn a_truncation_on_full_disks_detaches_the_volume_until_there_is_space() -> Result<(), LogError> {
    let vfs = SimVfs::new();
    let (journal, killed, _) = with_volume(&vfs);
    vfs.fill();
    killed.truncate_to(1)?;
    journal.update_link()?;
    vfs.heal();
    assert!(!write(&journal, &killed, "b"));
    killed.sync()?;
    journal.update_link()?;
    assert!(write(&journal, &killed, "c"));
    lose_tail(&vfs, 0);
    let reopened = log(&try_open(&vfs, LARGE, Some("/volume"))?, 0);
    assert!(!reopened.is_suspect() && contents(&reopened) == ["a", "b", "c"]);
    Ok(())
}

/// What a log must contain after a crash: a prefix of `written`, of at least `durable` records.
#[derive(Default)]
struct Model {
    written: Vec<String>,
    durable: usize,
    /// `None` after an error, until the next start.
    log: Option<Arc<Log>>,
    /// Its files were removed only in part, which a node avoids by renaming the directory.
    is_abandoned: bool,
}

impl Model {
    fn act(&mut self, journal: &Arc<Journal>, index: usize, rng: &mut StdRng) -> Option<()> {
        let log = self.log.take()?;
        match rng.random_range(0..20) {
            0 => self.durable = log.sync().ok()? as usize,
            1 | 2 => {
                let end = rng.random_range(0..=self.written.len());
                self.durable = self.durable.min(end);
                log.truncate_to(end as u64).ok()?;
                self.written.truncate(end);
            }
            3 => {
                self.durable = 0;
                log.reset_to(0).ok()?;
                self.written.clear();
            }
            4 => {
                log.discard();
                *self = Self { is_abandoned: true, ..Self::default() };
                let (vfs, dir) = (log.vfs(), log.dir());
                let names = vfs.list(dir).ok()?;
                names.iter().try_for_each(|name| vfs.remove_file(&dir.join(name))).ok()?;
                vfs.sync_dir(dir).ok()?;
                self.is_abandoned = false;
                self.log = try_log(journal, index, small()).ok();
                return Some(());
            }
            5 => log.write_back().ok()?,
            6 | 7 => {
                log.start_epoch(LeaderEpoch(log.last_epoch().map_or(1, |it| it.0 + 1))).ok()?
            }
            8 => _ = crate::write_recovery_points(&[&log]),
            // Values of one length, so that a stale one would fit where it does not belong.
            _ => {
                self.written.push(format!("{:08x}", rng.random::<u32>()));
                append(&log, self.written.last()?).ok()?;
            }
        }
        self.log = Some(log);
        Some(())
    }
}

fn commit(journal: &Journal, models: &mut [Model]) {
    let logs: Vec<_> = models.iter().filter_map(|model| model.log.clone()).collect();
    let open = models.iter_mut().filter(|model| model.log.is_some());
    for ((model, log), synced) in open.zip(&logs).zip(journal.commit(&logs).synced) {
        match synced.unwrap_or_else(|| log.sync()) {
            Ok(end) => model.durable = end as usize,
            Err(_) => model.log = None,
        }
    }
}

#[test]
fn committed_records_survive_and_removed_ones_stay_away() {
    for seed in 0..600 {
        let (vfs, mut rng) = (SimVfs::new(), StdRng::seed_from_u64(seed));
        crate::vfs::create_dir_durably(&vfs, Path::new(DIR)).expect("creates");
        let bytes = [600, 3_000, LARGE][seed as usize % 3];
        let mut models: [Model; 3] = Default::default();
        for _ in 0..5 {
            assert_eq!(corrupt_file(&vfs), None, "seed {seed}: a crash is no damage");
            let volume = [None, None, Some("/a"), Some("/b")][rng.random_range(0..4)];
            let journal = try_open(&vfs, bytes, volume).expect("replays");
            for (index, model) in models.iter_mut().enumerate().filter(|(_, m)| !m.is_abandoned) {
                let log = try_log(&journal, index, small()).expect("opens");
                let found = contents(&log);
                assert!(model.written.starts_with(&found), "seed {seed}: {found:?} is not written");
                assert!(found.len() >= model.durable, "seed {seed}: lost after {found:?}");
                (model.durable, model.written, model.log) = (found.len(), found, Some(log));
            }
            match rng.random_range(0..4) {
                0 => vfs.fail_one_in(60, rng.random()),
                1 => vfs.power_fails_after(rng.random_range(0..200)),
                2 => {
                    let fault = Fault::ShortWrite(rng.random_range(0..150));
                    let (skip, times) = (rng.random_range(0..10), rng.random_range(1..10));
                    vfs.fail(FaultRule {
                        skip,
                        times,
                        ..rule(Operation::Write, "journal-0", fault)
                    });
                }
                _ => {}
            }
            for _ in 0..rng.random_range(1..80) {
                let index = rng.random_range(0..models.len());
                match rng.random_range(0..12) {
                    10 if index == 0 => drop(journal.erase(journal.next_sequence())),
                    10 => drop(journal.shrink(500)),
                    11 => drop(journal.update_link()),
                    0 => drop(checkpoint(&journal)),
                    1..=3 => commit(&journal, &mut models),
                    _ => drop(models[index].act(&journal, index, &mut rng)),
                }
            }
            vfs.heal();
            vfs.crash(rng.random());
            // A replay that is interrupted can be repeated.
            vfs.power_fails_after(rng.random_range(0..60));
            drop(try_open(&vfs, bytes, volume));
            vfs.crash(rng.random());
        }
    }
}

#[test]
fn a_frame_takes_no_more_than_a_file_may_hold() {
    let journal = open(&SimVfs::new(), 6_000);
    let logs: Vec<_> = (0..5).map(|index| log(&journal, index)).collect();
    logs.iter().for_each(|log| append(log, &"x".repeat(1_000)).expect("appends"));
    assert_eq!(journal.commit(&logs).synced.iter().flatten().count(), 2);
}

#[test]
fn an_inconsistent_journal_stops_before_it_writes() {
    type Bug = fn(&mut State);
    let bugs: [(&str, Bug); 2] = [
        ("no sequence is reused", |it| it.sequence = it.active.first_sequence().expect("a frame")),
        ("the frames are within the file", |it| it.active.allocated = 0),
    ];
    for (invariant, bug) in bugs {
        let vfs = SimVfs::new();
        let (journal, bystander) = (open(&vfs, LARGE), 1);
        let logs = [0, bystander].map(|index| log(&journal, index));
        assert!(write(&journal, &logs[0], "acknowledged"));
        logs.iter().for_each(|log| append(log, "pending").expect("appends"));
        bug(&mut journal.state.lock());
        let changes = vfs.changes();
        assert!(matches!(journal.commit(&logs[..1]).synced[..], [Some(Err(_))]));
        assert!(logs[0].offline_reason().is_some_and(|it| it.contains(invariant)), "{invariant}");
        journal.empty().expect_err("it keeps its files");
        assert_eq!(vfs.changes(), changes);
        assert_eq!(logs[bystander].sync().expect("syncs its own segment"), 1);
        drop((journal, logs));
        lose_tail(&vfs, 0);
        assert_eq!(contents(&log(&open(&vfs, LARGE), 0)), ["acknowledged"]);
    }
}

#[test]
fn a_checkpoint_does_not_free_the_wrong_frames() {
    type Bug = fn(&mut State);
    let bugs: [(&str, Bug); 2] = [
        ("the active file has the newest frames", |it| {
            std::mem::swap(&mut it.active, &mut it.previous)
        }),
        ("a checkpoint syncs every log of its file", |it| {
            it.previous.logs.extend(it.active.logs.clone())
        }),
    ];
    for (invariant, bug) in bugs {
        let vfs = SimVfs::new();
        let journal = open(&vfs, LARGE);
        let logs = [0, 1].map(|index| log(&journal, index));
        assert!(write(&journal, &logs[0], "older"));
        assert!(journal.shrink(0).expect("switches files").needs_checkpoint);
        assert!(write(&journal, &logs[1], "newer"));
        let checkpoint = journal.start_checkpoint().expect("a full file");
        while checkpoint.step().expect("syncs") {}
        bug(&mut journal.state.lock());
        let changes = vfs.changes();
        let error = checkpoint.finish().expect_err(invariant).to_string();
        assert!(error.contains(invariant), "{error}");
        assert_eq!(vfs.changes(), changes);
    }
}
