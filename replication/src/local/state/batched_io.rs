//! Runs brief disk operations in batches: small appends that bypass the write cache, and key lookups.
//!
//! A request for a hundred partitions would otherwise wake a hundred threads, each for a write to
//! the page cache that takes less time than waking it.

use crate::local::state::batch_queue::BatchQueue;
use ottla_host::InlineIo;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Limits how long a batch occupies its thread.
const MAX_PER_BATCH: usize = 32;

/// Does the work, and returns the step that delivers the result.
type Job = Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>;

#[derive(Default)]
pub(crate) struct BatchedIo(BatchQueue<Job>);

impl BatchedIo {
    /// `work` must not sync, because the whole directory would wait. If it panics, the receiver
    /// gets an error.
    pub(crate) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        io: &InlineIo,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(|| {
            // Unwind safe: a lookup changes nothing, and an append takes its partition offline.
            let done = catch_unwind(AssertUnwindSafe(work));
            Box::new(|| drop(done.map(|done| reply.send(done))))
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
