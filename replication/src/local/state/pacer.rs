//! Times the work of a data directory, and pauses it as [`crate::pacing`] decides.

use crate::flow::Micros;
use crate::local::state::clock::Clock;
use crate::pacing::{DiskLoad, Priority, STEP_BYTES, Step};
use ottla_host::{WorkLost, blocking, thread_disk_bytes};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Lets background work give way to the live writes of one data directory. Clones share their state.
#[derive(Clone)]
pub struct Pacer {
    clock: Clock,
    load: Arc<Mutex<DiskLoad>>,
}

/// How busy a data directory is. Totals start with the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskActivity {
    /// Whether the disk limits the rate of writes.
    pub is_saturated: bool,
    /// The time in which a live write waited for the disk.
    pub busy: Duration,
    /// The time for which background work has paused.
    pub paused: Duration,
    /// Whether writes also wait for another volume.
    pub has_journal_volume: bool,
    /// The size of the journal's files.
    pub journal_bytes: u64,
    /// Completed checkpoints of the journal.
    pub checkpoints: u64,
    /// Syncs of segments because the journal was full.
    pub bypasses: u64,
}

/// Call this on the blocking thread, so that a busy runtime is not mistaken for a slow disk.
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let started = Instant::now();
    (work(), started.elapsed())
}

/// Measures a step of background work, which must stay on one thread.
pub(crate) struct StepMeter(Instant, u64);

impl StepMeter {
    pub(crate) fn start() -> Self {
        Self(Instant::now(), thread_disk_bytes())
    }

    pub(crate) fn finish(self) -> Step {
        Step {
            took: self.0.elapsed().as_micros() as Micros,
            bytes: thread_disk_bytes().saturating_sub(self.1),
        }
    }
}

pub(crate) fn metered<T>(work: impl FnOnce() -> T) -> (T, Step) {
    let meter = StepMeter::start();
    (work(), meter.finish())
}

impl Pacer {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, load: Arc::default() }
    }

    pub(crate) fn on_write(&self, took: Duration, is_shared: bool) {
        self.load.lock().on_write(took.as_micros() as Micros, is_shared, self.clock.micros());
    }

    pub(crate) fn on_appended(&self, total: u64) {
        self.load.lock().on_appended(total, self.clock.micros());
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.load.lock().is_idle(self.clock.micros())
    }

    pub(crate) fn needs_small_steps(&self, priority: Priority) -> bool {
        self.load.lock().needs_small_steps(priority, self.clock.micros())
    }

    pub(crate) fn limit_read(&self, priority: Priority, bytes: usize) -> usize {
        if self.needs_small_steps(priority) { bytes.min(STEP_BYTES) } else { bytes }
    }

    pub(crate) fn pause_after(&self, priority: Priority, step: Step) -> Duration {
        Duration::from_micros(self.load.lock().on_step(priority, step, self.clock.micros()))
    }

    /// Runs a step on a blocking thread, and pauses afterwards.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        priority: Priority,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkLost> {
        let (result, step) = blocking(|| metered(step)).await?;
        let pause = self.pause_after(priority, step);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        Ok(result)
    }

    /// Runs a read for maintenance on this thread, and blocks for the pause. `read` gets its limit.
    pub fn read_blocking<T>(&self, max_bytes: usize, read: impl FnOnce(usize) -> T) -> T {
        let (result, step) = metered(|| read(self.limit_read(Priority::Maintenance, max_bytes)));
        std::thread::sleep(self.pause_after(Priority::Maintenance, step));
        result
    }

    pub(crate) fn activity(&self) -> DiskActivity {
        let mut load = self.load.lock();
        DiskActivity {
            is_saturated: load.is_saturated(self.clock.micros()),
            busy: Duration::from_micros(load.busy),
            paused: Duration::from_micros(load.paused),
            ..DiskActivity::default()
        }
    }
}
