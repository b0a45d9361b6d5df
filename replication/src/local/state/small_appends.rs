//! Runs the small appends of a data directory that bypass the write cache, in batches.
//!
//! A request for a hundred partitions would otherwise wake a hundred threads, each for a write to
//! the page cache that takes less time than waking it.

use crate::local::state::batch_queue::BatchQueue;
use ottla_host::InlineIo;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Larger appends run by themselves, in parallel.
pub(crate) const MAX_BYTES: usize = 128 * 1024;

/// Limits how long a batch occupies its thread.
const MAX_PER_BATCH: usize = 32;

/// Appends, and returns the step that delivers the result.
type Job = Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>;

#[derive(Default)]
pub(crate) struct SmallAppends(BatchQueue<Job>);

impl SmallAppends {
    /// `append` must not sync, because the whole directory would wait. If it panics, the receiver
    /// gets an error.
    pub(crate) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        io: &InlineIo,
        append: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(|| {
            // Unwind safe: the partition goes offline.
            let appended = catch_unwind(AssertUnwindSafe(append));
            Box::new(|| drop(appended.map(|appended| reply.send(appended))))
        });
        if self.0.push(job) {
            tokio::spawn(Arc::clone(self).drain(io.clone()));
        }
        result
    }

    async fn drain(self: Arc<Self>, io: InlineIo) {
        while let Some(jobs) = self.0.next_batch(MAX_PER_BATCH).await {
            let done = io.run(|| jobs.into_iter().map(|job| job()).collect::<Vec<_>>());
            // Tasks are woken more cheaply from the runtime than from a blocking thread.
            done.await.into_iter().flatten().for_each(|deliver| deliver());
        }
    }
}
