//! Shares a disk between live writes and background work. No clock, lock or I/O.
//!
//! A volume's capacity is unknown and changes, so nothing here is a rate. Background work runs in
//! small steps. While live writes are slow, a step that waited for the disk is followed by a pause in
//! proportion to its duration. Work on a fast disk or in the page cache never pauses, and none starves.

use crate::flow::Micros;
use ottla_commitlog::JournalUsage;
use ottla_commitlog::vfs::Space;

const SECOND: Micros = 1_000_000;

/// A live sync that takes this long has queued.
const SLOW_SYNC: Micros = 20_000;

/// A step that takes this long has waited for the disk.
const SLOW_STEP: Micros = 5_000;

/// How long the disk counts as contended after a slow sync.
const CONTENTION: Micros = SECOND;

const MAX_PAUSE: Micros = 2 * SECOND;

/// The size of a step on a contended disk: about what a slow volume transfers in 10 ms.
pub(crate) const STEP_BYTES: usize = 256 * 1024;

/// A disk is saturated if syncs of at least this duration took half of consecutive windows.
const SATURATED_SYNC: Micros = 150_000;
const SATURATION_WINDOW: Micros = 10 * SECOND;
const SATURATED_WINDOWS: u32 = 3;

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Consumers of old records. They get a third of a contended disk's time.
    Backlog,
    /// Scrubbing, compaction, retention, uploads and moves. They share a quarter.
    Maintenance,
}

/// What is known about the load of one data directory.
#[derive(Debug, Default)]
pub(crate) struct DiskLoad {
    contended_until: Micros,
    /// By priority: when the last slow step ended, and when the last paused task resumes.
    steps: [(Micros, Micros); 2],
    /// Concurrent syncs count once.
    counted_until: Micros,
    window: u64,
    saturated_in_window: Micros,
    saturated_windows: u32,
    /// The total time in which a live write waited for the disk.
    pub(crate) busy: Micros,
    /// The total of all pauses.
    pub(crate) paused: Micros,
}

impl DiskLoad {
    /// An append or sync of live writes has ended. `is_shared`: background work uses the same volume.
    pub(crate) fn on_write(&mut self, took: Micros, is_shared: bool, now: Micros) {
        self.advance(now);
        let new = took.min(now.saturating_sub(self.counted_until));
        (self.busy, self.counted_until) = (self.busy + new, now);
        if took >= SATURATED_SYNC {
            self.saturated_in_window += new;
        }
        if is_shared && took >= SLOW_SYNC {
            self.contended_until = now + CONTENTION;
        }
    }

    pub(crate) fn is_contended(&self, now: Micros) -> bool {
        now < self.contended_until
    }

    /// A step has ended. Returns how long its task must pause.
    pub(crate) fn on_step(&mut self, priority: Priority, took: Micros, now: Micros) -> Micros {
        if took < SLOW_STEP || !self.is_contended(now) {
            return 0;
        }
        // Concurrent steps wait for each other, so their time counts once.
        let (ended, until) = &mut self.steps[priority as usize];
        let took = took.min(now.saturating_sub(std::mem::replace(ended, now)));
        let turn = match priority {
            Priority::Backlog => 3 * took,
            Priority::Maintenance => 4 * took,
        };
        // Tasks resume a whole turn apart, or one would use the disk during the pause of another.
        let pause = ((*until).max(now - took) + turn - now).min(MAX_PAUSE);
        (*until, self.paused) = (now + pause, self.paused + pause);
        pause
    }

    /// The limit for one read from a file. A live write may have to wait for all of it.
    pub(crate) fn limit_read(&self, priority: Priority, bytes: usize, now: Micros) -> usize {
        let (_, until) = self.steps[priority as usize];
        let is_paced = self.is_contended(now) && now < until + CONTENTION;
        if is_paced { bytes.min(STEP_BYTES) } else { bytes }
    }

    pub(crate) fn is_saturated(&mut self, now: Micros) -> bool {
        self.advance(now);
        self.saturated_windows >= SATURATED_WINDOWS
    }

    fn advance(&mut self, now: Micros) {
        let window = now / SATURATION_WINDOW;
        if window > self.window {
            let continues =
                window == self.window + 1 && self.saturated_in_window >= SATURATION_WINDOW / 2;
            self.saturated_windows = if continues { self.saturated_windows + 1 } else { 0 };
            (self.window, self.saturated_in_window) = (window, 0);
        }
    }
}

/// How many steps of a checkpoint must run now, so that it ends when the active file is three
/// quarters full.
pub(crate) fn due_checkpoint_steps(usage: JournalUsage, progress: f64) -> usize {
    match usage.fill / 0.75 - progress {
        ..=0.0 => 0,
        ..=0.25 => 1,
        _ => 8,
    }
}

/// Whether commits must wait for the checkpoint's next step. That slows them evenly, whereas a full
/// journal would make every log sync its own segment.
pub(crate) fn outruns_checkpoint(usage: JournalUsage, progress: f64) -> bool {
    usage.needs_checkpoint && usage.fill_of_limit > 0.5 + 0.4 * progress
}

/// The limit of a journal. `volume_users`: the number of journals on its volume, if it has one.
pub(crate) fn journal_bytes(
    configured: u64,
    space: Option<Space>,
    volume_users: Option<u64>,
) -> u64 {
    let share =
        |space: Space| volume_users.map_or(space.total / 16, |users| space.total / 4 * 3 / users);
    space.map(share).filter(|share| *share > 0).map_or(configured, |share| share.min(configured))
}

/// The fewest logs whose new recovery points bring the bytes to recover down to `budget`.
pub(crate) fn due_recovery_points<T>(mut logs: Vec<(u64, T)>, budget: u64) -> Vec<T> {
    let mut total: u64 = logs.iter().map(|(bytes, _)| bytes).sum();
    logs.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    let due = logs.into_iter().take_while(|(bytes, _)| {
        total -= bytes;
        total + bytes > budget
    });
    due.map(|(_, log)| log).collect()
}

#[cfg(test)]
mod tests {
    use super::Priority::{Backlog, Maintenance};
    use super::*;

    #[test]
    fn only_slow_steps_beside_slow_writes_on_the_same_volume_pause() {
        for (sync, is_shared, step, at, expected) in [
            (SLOW_SYNC, true, SLOW_STEP, 0, 3 * SLOW_STEP),
            (SLOW_SYNC, true, 60 * SECOND, 0, MAX_PAUSE),
            (SLOW_SYNC - 1, true, SLOW_STEP, 0, 0),
            (SLOW_SYNC, false, SLOW_STEP, 0, 0),
            (SLOW_SYNC, true, SLOW_STEP - 1, 0, 0),
            (SLOW_SYNC, true, SLOW_STEP, CONTENTION, 0),
        ] {
            let mut load = DiskLoad::default();
            load.on_write(sync, is_shared, step);
            assert_eq!(load.on_step(Maintenance, step, step + at), expected);
        }
    }

    #[test]
    fn any_number_of_tasks_gets_the_share_of_its_priority() {
        const STEP: Micros = SLOW_SYNC;
        const STEPS: u64 = 10_000;
        for (priority, percent) in [(Backlog, 33), (Maintenance, 25)] {
            for tasks in [1, 2, 4, 20] {
                let (mut load, mut resumes, mut now) = (DiskLoad::default(), vec![0; tasks], 0);
                for _ in 0..STEPS {
                    let next = resumes.iter_mut().min().unwrap();
                    now = now.max(*next) + STEP;
                    load.on_write(SLOW_SYNC, true, now);
                    *next = now + load.on_step(priority, now - *next, now);
                }
                assert_eq!(100 * STEP * STEPS / now, percent, "{tasks} tasks");
            }
        }
    }

    #[test]
    fn reads_are_small_only_while_consumers_compete_with_writes() {
        let mut load = DiskLoad::default();
        for (second, read, expected) in
            [(10, 0, usize::MAX), (11, SLOW_STEP, STEP_BYTES), (20, 0, usize::MAX)]
        {
            let now = second * SECOND;
            load.on_write(SLOW_SYNC, true, now);
            load.on_step(Backlog, read, now);
            assert_eq!(load.limit_read(Backlog, usize::MAX, now), expected);
        }
    }

    #[test]
    fn saturation_needs_lasting_slow_syncs_and_ends_by_itself() {
        for (took, interval, expected) in
            [(200_000, 200_000, true), (200_000, SECOND, false), (2_000, 2_000, false)]
        {
            let mut load = DiskLoad::default();
            for now in (0..30 * SECOND).step_by(interval as usize) {
                (0..8).for_each(|_| load.on_write(took, true, now));
                assert!(!load.is_saturated(now));
            }
            assert_eq!([30, 40].map(|at| load.is_saturated(at * SECOND)), [expected, false]);
        }
    }

    #[test]
    fn a_checkpoint_hurries_before_commits_wait_and_they_wait_before_the_journal_is_full() {
        for (fill, progress, expected) in [
            (0.3, 0.5, (0, false)),
            (0.5, 0.5, (1, false)),
            (0.6, 0.5, (8, false)),
            (0.8, 0.5, (8, true)),
            (0.91, 1.0, (1, true)),
        ] {
            let usage =
                JournalUsage { fill, fill_of_limit: fill, needs_checkpoint: true, file_bytes: 0 };
            assert_eq!(
                (due_checkpoint_steps(usage, progress), outruns_checkpoint(usage, progress)),
                expected
            );
        }
    }

    #[test]
    fn a_journal_fits_its_volume() {
        let space = Some(Space { free: 0, total: 1600 });
        assert_eq!(
            [None, Some(1), Some(4)].map(|users| journal_bytes(512, space, users)),
            [100, 512, 300]
        );
        assert_eq!(journal_bytes(512, None, None), 512);
    }

    #[test]
    fn the_logs_with_the_most_to_recover_get_points() {
        let due = |budget| {
            String::from_iter(due_recovery_points(
                vec![(1, 'a'), (7, 'b'), (0, 'c'), (2, 'd')],
                budget,
            ))
        };
        assert_eq!([10, 9, 3, 2, 0].map(due), ["", "b", "b", "bd", "bda"]);
    }
}
