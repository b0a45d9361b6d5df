//! Shares a disk between live writes and background work. No clock, lock or I/O.
//!
//! A volume's capacity is unknown and changes, so no rate is configured. Background work runs in small
//! steps. While live writes are slow, a step that waited for the disk is followed by a pause in
//! proportion to its duration. Work on a fast disk or in the page cache never pauses, and none starves.
//!
//! Readahead and a volume's burst credit make most steps look free, and the next live write pays for
//! them. So when the disk limits the work, a probe measures its rate, and it then runs evenly below that.

use crate::flow::Micros;
use ottla_commitlog::JournalUsage;
use ottla_commitlog::vfs::Space;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

const SECOND: Micros = 1_000_000;

/// A live sync that takes this long has queued.
const SLOW_SYNC: Micros = 20_000;

/// A step that takes this long has waited for the disk.
const SLOW_STEP: Micros = 5_000;

/// How long the disk counts as contended after a slow sync.
const CONTENTION: Micros = 3 * SECOND;

const MAX_PAUSE: Micros = 2 * SECOND;

/// The number of slow steps in a probe, and how long its result is used.
const PROBE_STEPS: u32 = 6;
const PROBE_LIFETIME: Micros = 60 * SECOND;
const MAX_DOUBLINGS: u64 = 2;

/// The size of a step on a contended disk: about what a slow volume transfers in 10 ms.
pub(crate) const STEP_BYTES: usize = 256 * 1024;

/// A busy log is written to the disk in steps of one to two times this, so that no sync of it is large.
const WRITEBACK_BYTES: u64 = 512 * 1024;

/// A disk is saturated if syncs of at least this duration took half of consecutive windows.
const SATURATED_SYNC: Micros = 150_000;
const SATURATION_WINDOW: Micros = 10 * SECOND;
const SATURATED_WINDOWS: u32 = 3;

/// A directory is idle if its logs grew by less than this in that time.
const IDLE_BYTES: u64 = 128 * 1024;
const IDLE_TIME: Micros = 8 * SECOND;

/// After a saturated sync, a lack of appends may be a stall, which more work would prolong.
const STALL_TIME: Micros = 30 * SECOND;

/// The most recovery points in one step, beside live writes and otherwise.
const PACED_POINTS: usize = 3;
const URGENT_POINTS: usize = 16;

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Consumers of old records. They get a third of a contended disk's time.
    Backlog,
    /// Scrubbing, compaction, uploads and moves. They share a quarter.
    Maintenance,
    /// Retention and recovery points, which wait for syncs rather than for bytes. They share a quarter.
    Housekeeping,
    /// Work that waits for an idle directory. It gets half even of an uncontended disk, because the
    /// next live write and the disk's probe must find a gap.
    Idle,
}

/// The cost of one step of background work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) took: Micros,
    /// What the disk transfers for it.
    pub(crate) bytes: u64,
}

/// The schedule of the tasks of one priority.
#[derive(Debug, Default)]
struct Schedule {
    /// The end of the last slow step.
    waited_until: Micros,
    /// When the last paused task resumes.
    paused_until: Micros,
    probe: Probe,
    /// The result of the last probe: bytes per second, and when it expires.
    rate: (u64, Micros),
}

/// The totals of consecutive steps.
#[derive(Debug, Default)]
struct Probe {
    started: Micros,
    bytes: u64,
    slow_bytes: u64,
    slow_steps: u32,
    turns: Micros,
}

impl Schedule {
    /// While live writes stay fast, the rate doubles at intervals until there is none. Lifting it at
    /// once would cause the next slow write.
    fn rate(&self, contended_until: Micros, now: Micros) -> Option<u64> {
        let (rate, expires) = self.rate;
        let doublings = now.saturating_sub(contended_until) / CONTENTION;
        (now < expires && doublings <= MAX_DOUBLINGS).then(|| rate << doublings)
    }

    /// `turn` is zero unless the step was slow.
    fn measure(&mut self, bytes: u64, turn: Micros, now: Micros) {
        let probe = &mut self.probe;
        probe.bytes += bytes;
        if turn == 0 || bytes == 0 {
            return;
        }
        probe.slow_bytes += bytes;
        probe.slow_steps += 1;
        // The pauses that other tasks have not finished belong to the probe.
        let end = now.max(self.paused_until);
        let elapsed = end.saturating_sub(probe.started).max(1);
        // Neither work that something else limits nor small random reads show the disk's bandwidth.
        let is_valid = elapsed <= 4 * probe.turns;
        let is_bulk = probe.bytes >= u64::from(PROBE_STEPS) * STEP_BYTES as u64 / 2;
        if is_valid && is_bulk && probe.slow_steps == PROBE_STEPS {
            // If all steps were slow, they have paid for themselves, and the rate stays.
            let allowed = (2 * probe.slow_bytes).saturating_sub(probe.bytes).max(probe.bytes / 3);
            self.rate = ((allowed * SECOND).div_ceil(elapsed), now + PROBE_LIFETIME);
        }
        if !is_valid || probe.slow_steps == PROBE_STEPS {
            *probe = Probe { started: end, ..Probe::default() };
        }
        probe.turns += turn;
    }
}

/// What is known about the load of one data directory.
#[derive(Debug, Default)]
pub(crate) struct DiskLoad {
    contended_until: Micros,
    /// By priority.
    schedules: [Schedule; 4],
    /// Concurrent syncs count once.
    counted_until: Micros,
    window: u64,
    saturated_in_window: Micros,
    saturated_windows: u32,
    /// The bytes appended to the directory's logs when they last grew.
    appended: Option<u64>,
    idle_from: Micros,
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
            self.idle_from = now + STALL_TIME;
        }
        if is_shared && took >= SLOW_SYNC {
            self.contended_until = now + CONTENTION;
        }
    }

    /// `total`: the bytes appended to the directory's logs so far.
    pub(crate) fn on_appended(&mut self, total: u64, now: Micros) {
        if self.appended.is_none_or(|before| total.abs_diff(before) >= IDLE_BYTES) {
            (self.appended, self.idle_from) = (Some(total), self.idle_from.max(now + IDLE_TIME));
        }
    }

    /// Whether the disk has time for optional work.
    pub(crate) fn is_idle(&self, now: Micros) -> bool {
        now >= self.idle_from
    }

    fn is_contended(&self, now: Micros) -> bool {
        now < self.contended_until
    }

    /// A step has ended. Returns how long its task must pause.
    pub(crate) fn on_step(&mut self, priority: Priority, step: Step, now: Micros) -> Micros {
        let is_slow =
            step.took >= SLOW_STEP && (priority == Priority::Idle || self.is_contended(now));
        let schedule = &mut self.schedules[priority as usize];
        // Concurrent steps wait for each other, so their time counts once.
        let waited = match is_slow {
            false => 0,
            true => step
                .took
                .min(now.saturating_sub(std::mem::replace(&mut schedule.waited_until, now))),
        };
        let mut turn = match priority {
            Priority::Idle => 2 * waited,
            Priority::Backlog => 3 * waited,
            Priority::Maintenance | Priority::Housekeeping => 4 * waited,
        };
        match schedule.rate(self.contended_until, now) {
            Some(rate) => turn = turn.max(step.bytes.saturating_mul(SECOND) / rate),
            None if matches!(priority, Priority::Housekeeping | Priority::Idle) => {}
            None => schedule.measure(step.bytes, turn, now),
        }
        if turn == 0 {
            return 0;
        }
        // Tasks resume a whole turn apart, or one would use the disk during the pause of another.
        let pause = (schedule.paused_until.max(now - waited) + turn - now).min(MAX_PAUSE);
        (schedule.paused_until, self.paused) = (now + pause, self.paused + pause);
        pause
    }

    /// Whether steps must stay within [`STEP_BYTES`]. A live write may have to wait for all in flight.
    pub(crate) fn needs_small_steps(&self, priority: Priority, now: Micros) -> bool {
        let (since, duration) = match priority {
            // Most consumers read from the page cache, where small reads would only cost CPU time.
            Priority::Backlog => (self.schedules[priority as usize].paused_until, CONTENTION),
            Priority::Maintenance | Priority::Housekeeping | Priority::Idle => {
                (self.contended_until, PROBE_LIFETIME)
            }
        };
        since > 0 && now < since + duration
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
/// quarters full. Concurrent steps delay live writes, so a late checkpoint first lets that file grow.
pub(crate) fn due_checkpoint_steps(usage: JournalUsage, progress: f64) -> usize {
    let lag = |fill: f64| fill / 0.75 - progress;
    if lag(usage.fill_of_limit) > 0.25 { 8 } else { usize::from(lag(usage.fill) > 0.0) }
}

/// Whether commits must wait for the checkpoint's next step. That slows them evenly, whereas a full
/// journal would make every log sync its own segment.
pub(crate) fn outruns_checkpoint(usage: JournalUsage, progress: f64) -> bool {
    usage.needs_checkpoint && usage.fill_of_limit > 0.5 + 0.4 * progress
}

/// Each log has its own threshold, because evenly loaded logs would all reach a common one together.
pub(crate) fn is_writeback_due(log: impl Hash, dirty_bytes: u64) -> bool {
    let spread = || BuildHasherDefault::<DefaultHasher>::new().hash_one(log) % WRITEBACK_BYTES;
    dirty_bytes.checked_sub(WRITEBACK_BYTES).is_some_and(|excess| excess >= spread())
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

/// How many logs get their recovery points in the next step. `dirty_bytes` has an entry for each
/// log that is due. A step writes them all at once, and a live write waits for that.
pub(crate) fn points_in_step(
    dirty_bytes: impl Iterator<Item = u64>,
    is_overdue: bool,
    is_idle: bool,
) -> usize {
    let mut total = 0;
    let max_logs = if is_overdue || is_idle { URGENT_POINTS } else { PACED_POINTS };
    let fitting = dirty_bytes.take(max_logs).take_while(|bytes| {
        total += bytes;
        is_overdue || total <= WRITEBACK_BYTES
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests {
    use super::Priority::{Backlog, Maintenance};
    use super::*;

    fn lasting(took: Micros) -> Step {
        Step { took, bytes: STEP_BYTES as u64 }
    }

    /// The percentage of a volume that a reader gets in each minute. A step transfers for 10 ms.
    fn shares(burst: Micros, think_times: &[Micros]) -> Vec<u64> {
        let (mut load, mut now, mut free_at) = (DiskLoad::default(), SECOND, 0);
        let minute = |think_time: &Micros| {
            let (end, mut steps) = (now + 60 * SECOND, 0);
            while now < end {
                free_at = free_at.max(now - burst) + 10_000;
                let took = free_at.saturating_sub(now);
                now += took;
                load.on_write(SLOW_SYNC, true, now);
                now += load.on_step(Maintenance, lasting(took), now) + think_time;
                steps += 1;
            }
            steps / 60
        };
        think_times.iter().map(minute).collect()
    }

    #[test]
    fn burst_credit_does_not_let_work_fill_a_volume_and_probes_do_not_starve_it() {
        assert_eq!(shares(0, &[0; 4]), [25; 4]);
        assert_eq!(shares(30_000, &[0; 4]), [33; 4]);
    }

    #[test]
    fn work_that_limits_itself_sets_no_rate_for_later_work() {
        assert_eq!(shares(0, &[460_000, 0]), [2, 25]);
    }

    #[test]
    fn small_reads_set_no_rate_and_cached_reads_do_not_wait_for_one() {
        for (bytes, sets_rate) in [(STEP_BYTES as u64, true), (8192, false)] {
            let (mut load, mut now) = (DiskLoad::default(), SECOND);
            for _ in 0..2 * PROBE_STEPS {
                load.on_write(SLOW_SYNC, true, now);
                now += load.on_step(Backlog, Step { took: SLOW_STEP, bytes }, now) + SLOW_STEP;
            }
            assert_eq!(load.on_step(Backlog, lasting(0), now) > 0, sets_rate);
            assert_eq!(load.on_step(Backlog, Step { took: 0, bytes: 0 }, now), 0);
        }
    }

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
            assert_eq!(load.on_step(Maintenance, lasting(step), step + at), expected);
        }
    }

    #[test]
    fn a_rate_is_lifted_in_steps_while_writes_are_fast() {
        let schedule = Schedule { rate: (10, PROBE_LIFETIME), ..Schedule::default() };
        let rates = [0, 1, 2, 3].map(|intervals| schedule.rate(0, intervals * CONTENTION));
        assert_eq!(rates, [Some(10), Some(20), Some(40), None]);
        assert_eq!(schedule.rate(PROBE_LIFETIME, PROBE_LIFETIME), None);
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
                    *next = now + load.on_step(priority, lasting(now - *next), now);
                }
                assert_eq!(100 * STEP * STEPS / now, percent, "{tasks} tasks");
            }
        }
    }

    #[test]
    fn steps_are_small_for_paced_consumers_and_for_maintenance_after_slow_writes() {
        let mut load = DiskLoad::default();
        for (second, read, expected) in [(1, 0, false), (2, SLOW_STEP, true), (20, 0, false)] {
            let now = second * SECOND;
            load.on_write(SLOW_SYNC, true, now);
            load.on_step(Backlog, lasting(read), now);
            assert_eq!(load.needs_small_steps(Backlog, now), expected);
        }
        assert_eq!(
            [80, 90].map(|at| load.needs_small_steps(Maintenance, at * SECOND)),
            [true, false]
        );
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
    fn a_stalled_directory_is_not_idle() {
        for (took, idle_from) in [(SLOW_SYNC, 18), (SATURATED_SYNC, 39)] {
            let mut load = DiskLoad::default();
            let first_idle = (0..60).find(|second| {
                if *second < 10 {
                    load.on_write(took, true, second * SECOND);
                }
                // A trickle follows ten seconds of load.
                load.on_appended(second.min(&10) * IDLE_BYTES + second, second * SECOND);
                load.is_idle(second * SECOND)
            });
            assert_eq!(first_idle, Some(idle_from));
        }
    }

    #[test]
    fn idle_work_leaves_gaps_without_live_writes() {
        for (took, expected) in [(SLOW_STEP - 1, 0), (SECOND, SECOND), (8 * SECOND, MAX_PAUSE)] {
            assert_eq!(DiskLoad::default().on_step(Priority::Idle, lasting(took), took), expected);
        }
    }

    #[test]
    fn only_overdue_recovery_points_are_written_in_large_steps() {
        for (dirty_kib, expected) in [(0, [3, 16, 16]), (200, [2, 2, 16]), (1000, [1, 1, 16])] {
            let steps = [(false, false), (false, true), (true, false)].map(|(overdue, idle)| {
                points_in_step(std::iter::repeat_n(dirty_kib * 1024, 100), overdue, idle)
            });
            assert_eq!(steps, expected);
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
    fn a_late_checkpoint_does_not_hurry_while_the_journal_can_grow() {
        let usage =
            JournalUsage { fill: 2.0, fill_of_limit: 0.25, needs_checkpoint: true, file_bytes: 0 };
        assert_eq!(due_checkpoint_steps(usage, 0.5), 1);
    }

    #[test]
    fn evenly_loaded_logs_are_written_back_at_different_times() {
        let due = |halves| {
            (0..1000).filter(|log| is_writeback_due(log, halves * WRITEBACK_BYTES / 2)).count()
        };
        assert!(matches!([1, 3, 4].map(due), [0, 400..600, 1000]));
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
