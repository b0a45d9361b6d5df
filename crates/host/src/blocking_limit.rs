//! Limits how many blocking threads one kind of work occupies.
//!
//! Tokio starts a thread for every concurrent call, and each keeps a stack and an allocator heap.
//! A limit per disk bounds that memory, and a disk that hangs cannot take all threads.

use crate::work::{Blocking, blocking};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Clones share the limit.
#[derive(Clone, Debug)]
pub struct BlockingLimit(Arc<Semaphore>);

impl BlockingLimit {
    /// Allows this many calls at a time.
    #[must_use]
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Like [`blocking`], but waits for its turn while the limit is reached.
    pub fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        let semaphore = Arc::clone(&self.0);
        if let Ok(permit) = Arc::clone(&semaphore).try_acquire_owned() {
            return blocking(move || (work(), drop(permit)).0);
        }
        Blocking::task(tokio::spawn(async move {
            let _permit = semaphore.acquire().await;
            blocking(work).await.expect("the work's panic is this task's")
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delay_work;
    use std::time::Duration;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn work_beyond_the_limit_waits() {
        delay_work(Some(Box::new(|| Duration::from_secs(1))));
        let (limit, started) = (BlockingLimit::new(2), Instant::now());
        let calls = (0..5).map(|_| limit.run(move || started.elapsed().as_secs()));
        let ended = futures::future::try_join_all(calls).await.expect("no panic");
        delay_work(None);
        assert_eq!(ended, [1, 1, 2, 2, 3]);
    }
}
