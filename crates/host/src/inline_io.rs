//! Runs disk operations that are almost always fast, such as writes to the page cache, on the
//! runtime's worker threads.
//!
//! The data is still in that CPU's cache, and no blocking thread has to be woken. This saves a
//! quarter of a node's CPU time for replicated writes that stay in memory.
//!
//! A stalled disk would block the worker, and network I/O with it if the other workers are parked.
//! So at most half of the workers run such operations at a time, and a watchdog checks their
//! progress. On a stall it wakes another worker and sends new operations to the blocking pool,
//! until one second after the disk has recovered.

use crate::work::{Blocking, blocking};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Interval of the watchdog's checks. An operation that takes one to two intervals is a stall.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// Checks without a stall before operations run inline again.
const RECOVERY_CHECKS: u32 = 40;

/// Checks without any operation before the watchdog exits.
const IDLE_CHECKS: u32 = 40;

/// Runs the fast disk operations of one node.
#[derive(Clone, Debug, Default)]
pub struct InlineIo(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// Operations that are queued or running.
    in_flight: AtomicUsize,
    /// Operations started so far.
    started: AtomicU64,
    /// Whether an operation stalled recently.
    is_stalled: AtomicBool,
    is_watched: AtomicBool,
}

impl InlineIo {
    /// Runs `work`, on this thread if possible. Dropping the result does not cancel it.
    pub fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        self.try_run(work).unwrap_or_else(blocking)
    }

    /// Runs `work` on this thread.
    ///
    /// # Errors
    /// Returns `work` if it needs a blocking thread.
    pub fn try_run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        work: F,
    ) -> Result<Blocking<T>, F> {
        let runtime = Handle::current();
        // The only worker must not block. In the simulation, `blocking` runs the work directly.
        if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
            return Err(work);
        }
        let limit = runtime.metrics().num_workers() / 2;
        let Some(permit) = Permit::take(&self.0, limit) else { return Err(work) };
        if !self.0.is_watched.swap(true, SeqCst) {
            let (state, runtime) = (Arc::downgrade(&self.0), runtime.clone());
            thread::spawn(move || watchdog(&state, &runtime));
        }
        // Spawn instead of calling: if the current task blocked, the task in its worker's LIFO
        // slot could not be stolen by another worker.
        Ok(Blocking::task(runtime.spawn(async move {
            let _permit = permit;
            work()
        })))
    }
}

/// Held by an operation from when it is queued until it completes.
struct Permit(Arc<State>);

impl Permit {
    fn take(state: &Arc<State>, limit: usize) -> Option<Self> {
        if state.is_stalled.load(SeqCst) {
            return None;
        }
        let permit =
            (state.in_flight.fetch_add(1, SeqCst) < limit).then(|| Self(Arc::clone(state)));
        match permit {
            Some(_) => _ = state.started.fetch_add(1, SeqCst),
            None => _ = state.in_flight.fetch_sub(1, SeqCst),
        }
        permit
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, SeqCst);
    }
}

/// Detects stalls until the node is idle or has stopped.
fn watchdog(state: &Weak<State>, runtime: &Handle) {
    let (mut seen, mut healthy, mut idle) = (0, 0, 0);
    loop {
        thread::sleep(CHECK_INTERVAL);
        let Some(state) = state.upgrade() else { return };
        let (started, is_busy) = (state.started.load(SeqCst), state.in_flight.load(SeqCst) > 0);
        if is_busy && started == seen {
            state.is_stalled.store(true, SeqCst);
            healthy = 0;
            // Wake a parked worker, which then drives network I/O and timers.
            runtime.spawn(async {});
        } else if state.is_stalled.load(SeqCst) {
            healthy += 1;
            if healthy == RECOVERY_CHECKS {
                state.is_stalled.store(false, SeqCst);
            }
        }
        let is_idle = started == seen && !is_busy && !state.is_stalled.load(SeqCst);
        idle = if is_idle { idle + 1 } else { 0 };
        seen = started;
        if idle == IDLE_CHECKS {
            state.is_watched.store(false, SeqCst);
            // An operation that started just now may rely on this watchdog.
            if state.started.load(SeqCst) == seen || state.is_watched.swap(true, SeqCst) {
                return;
            }
            idle = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::Instant;

    /// Far longer than any step of a passing test.
    const TIMEOUT: Duration = Duration::from_secs(30);

    /// One of two workers stalls. Timers and other operations continue, and operations run inline
    /// again after the stall.
    #[test]
    fn a_stall_blocks_nothing_else() {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().expect("a runtime");
        let io = InlineIo::default();
        let (free, hung) = mpsc::channel::<()>();
        runtime.block_on(async {
            let task = tokio::spawn(async move {
                let first = io.run(move || hung.recv_timeout(TIMEOUT));
                // Each needs a thread that waits for timers.
                for _ in 0..20 {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    io.run(|| ()).await.expect("done elsewhere");
                }
                assert!(io.0.is_stalled.load(SeqCst));
                free.send(()).expect("it still waits");
                first.await.expect("ended").expect("freed");
                let started = Instant::now();
                while io.0.is_stalled.load(SeqCst) {
                    assert!(started.elapsed() < TIMEOUT);
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
            });
            task.await.expect("nothing hangs");
        });
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn at_most_half_of_the_workers_run_operations() {
        let io = InlineIo::default();
        let permits: Vec<_> = (0..2).map(|_| Permit::take(&io.0, 2).expect("free")).collect();
        assert!(Permit::take(&io.0, 2).is_none());
        drop(permits);
        assert_eq!(io.run(|| 7).await.expect("done"), 7);
        assert_eq!(io.0.in_flight.load(SeqCst), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_panic_is_an_error_and_releases_the_permit() {
        let io = InlineIo::default();
        io.run(|| panic!("on purpose")).await.map(drop).expect_err("it panicked");
        assert_eq!(io.0.in_flight.load(SeqCst), 0);
    }
}
