//! Work that touches a disk and is nearly always brief, such as a write to the page cache.
//!
//! It is done by the runtime's own threads: its data are still in the processor's cache there, and
//! no sleeping thread has to wake for it. That saves a quarter of the nodes' processor time for
//! replicated writes that are kept in memory.
//!
//! A disk that hangs would hold such a thread up, and with it whatever waits for the network,
//! because the runtime's other threads may all be asleep. So at most half of the threads do such
//! work at the same time; a watcher looks whether it goes on, and if not, wakes another of them
//! and sends further work to threads that may block, until a second after the disk has answered.

use crate::work::{Blocking, blocking};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// How often the watcher looks. Work that takes longer than one to two looks is not brief.
const LOOK: Duration = Duration::from_millis(25);

/// How long work must have been brief again before more is done here.
const LOOKS_UNTIL_TRUSTED: u32 = 40;

/// How long the watcher stays when there is nothing to see.
const LOOKS_UNTIL_GONE: u32 = 40;

/// Does brief work of one node.
#[derive(Debug, Default)]
pub struct Brief(Arc<Works>);

#[derive(Debug, Default)]
struct Works {
    /// Works that wait or are being done.
    open: AtomicUsize,
    /// Number of works so far.
    begun: AtomicU64,
    /// Some work was not brief.
    is_slow: AtomicBool,
    is_watched: AtomicBool,
}

impl Brief {
    /// Does the work soon, on this thread if it can. Dropping the result does not stop it.
    pub fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        let runtime = Handle::current();
        // A single thread has the whole node to look after. In the simulation it has no other.
        if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
            return blocking(work);
        }
        let most = runtime.metrics().num_workers() / 2;
        let Some(turn) = Turn::take(&self.0, most) else { return blocking(work) };
        if !self.0.is_watched.swap(true, SeqCst) {
            let (works, runtime) = (Arc::downgrade(&self.0), runtime.clone());
            thread::spawn(move || watch(&works, &runtime));
        }
        // A task of its own, and not a call: the runtime's threads take over each other's tasks,
        // except for the one that the current task woke last.
        Blocking::task(runtime.spawn(async move {
            let _turn = turn;
            work()
        }))
    }
}

/// One work, from its announcement to its end.
struct Turn(Arc<Works>);

impl Turn {
    fn take(works: &Arc<Works>, most: usize) -> Option<Self> {
        if works.is_slow.load(SeqCst) {
            return None;
        }
        let turn = (works.open.fetch_add(1, SeqCst) < most).then(|| Self(Arc::clone(works)));
        match turn {
            Some(_) => _ = works.begun.fetch_add(1, SeqCst),
            None => _ = works.open.fetch_sub(1, SeqCst),
        }
        turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, SeqCst);
    }
}

/// Looks after the works of a node until there are none, or the node is gone.
fn watch(works: &Weak<Works>, runtime: &Handle) {
    let (mut seen, mut brief, mut idle) = (0, 0, 0);
    loop {
        thread::sleep(LOOK);
        let Some(works) = works.upgrade() else { return };
        let (begun, is_open) = (works.begun.load(SeqCst), works.open.load(SeqCst) > 0);
        if is_open && begun == seen {
            works.is_slow.store(true, SeqCst);
            brief = 0;
            // Has a sleeping thread wake, which then waits for network and timers.
            runtime.spawn(async {});
        } else if works.is_slow.load(SeqCst) {
            brief += 1;
            if brief == LOOKS_UNTIL_TRUSTED {
                works.is_slow.store(false, SeqCst);
            }
        }
        let is_idle = begun == seen && !is_open && !works.is_slow.load(SeqCst);
        idle = if is_idle { idle + 1 } else { 0 };
        seen = begun;
        if idle == LOOKS_UNTIL_GONE {
            works.is_watched.store(false, SeqCst);
            // Work that has begun since may have seen the watcher here.
            if works.begun.load(SeqCst) == seen || works.is_watched.swap(true, SeqCst) {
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

    /// Far longer than anything here takes when it works.
    const PATIENCE: Duration = Duration::from_secs(30);

    /// On two threads one work hangs. Timers and further work go on, and once the first has
    /// ended, work is done by the runtime's threads again.
    #[test]
    fn work_that_hangs_holds_nothing_else_up() {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().expect("a runtime");
        let brief = Brief::default();
        let (free, hung) = mpsc::channel::<()>();
        runtime.block_on(async {
            let task = tokio::spawn(async move {
                let first = brief.run(move || hung.recv_timeout(PATIENCE));
                // Each needs a thread that waits for timers.
                for _ in 0..20 {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    brief.run(|| ()).await.expect("done elsewhere");
                }
                assert!(brief.0.is_slow.load(SeqCst));
                free.send(()).expect("it still waits");
                first.await.expect("ended").expect("freed");
                let begun = Instant::now();
                while brief.0.is_slow.load(SeqCst) {
                    assert!(begun.elapsed() < PATIENCE);
                    tokio::time::sleep(LOOK).await;
                }
            });
            task.await.expect("nothing hangs");
        });
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn half_of_the_threads_do_brief_work() {
        let brief = Brief::default();
        let works: Vec<_> = (0..2).map(|_| Turn::take(&brief.0, 2).expect("free")).collect();
        assert!(Turn::take(&brief.0, 2).is_none());
        drop(works);
        assert_eq!(brief.run(|| 7).await.expect("done"), 7);
        assert_eq!(brief.0.open.load(SeqCst), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_panic_is_an_error_and_ends_the_turn() {
        let brief = Brief::default();
        brief.run(|| panic!("on purpose")).await.map(drop).expect_err("it panicked");
        assert_eq!(brief.0.open.load(SeqCst), 0);
    }
}
