//! Limits a node's requests for the objects of topics. The few other requests never wait, so a backlog
//! delays neither the catalog nor the check of the bucket.

use crate::core::flow::Window;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// The concurrency and the bandwidth in one direction.
pub(crate) struct Throttle {
    requests: Semaphore,
    bytes_per_second: u64,
    next_start: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn new(requests: usize, bytes_per_second: u64) -> Self {
        Self {
            requests: Semaphore::new(requests),
            bytes_per_second,
            next_start: Mutex::new(Instant::now()),
        }
    }

    pub(crate) async fn admit(&self, bytes: u64) -> SemaphorePermit<'_> {
        if let Some(micros) =
            (bytes * 1_000_000).checked_div(self.bytes_per_second).filter(|it| *it > 0)
        {
            let start = {
                let mut next = self.next_start.lock();
                let start = Instant::now().max(*next);
                *next = start + Duration::from_micros(micros);
                start
            };
            sleep_until(start).await;
        }
        self.requests.acquire().await.expect("the semaphore is never closed")
    }

    /// Whether a request would have to wait.
    pub(crate) fn is_busy(&self) -> bool {
        self.requests.available_permits() == 0 || *self.next_start.lock() > Instant::now()
    }

    /// A request is sent at full speed, so it should not exceed a few seconds' worth.
    pub(crate) fn burst_bytes(&self) -> u64 {
        if self.bytes_per_second == 0 { u64::MAX } else { self.bytes_per_second.saturating_mul(4) }
    }
}

/// Admits uploads of records to the [`Window`], in order.
#[derive(Default)]
pub(crate) struct UploadQueue {
    window: Mutex<Window>,
    first_in_line: tokio::sync::Mutex<()>,
    finished: Notify,
}

pub(crate) struct UploadPermit<'a> {
    queue: &'a UploadQueue,
    bytes: u64,
    started: Instant,
    pub(crate) timeout: Duration,
    pub(crate) is_stored: bool,
}

impl UploadQueue {
    pub(crate) fn limit(&self) -> u64 {
        self.window.lock().limit
    }

    pub(crate) async fn admit(&self, bytes: u64) -> UploadPermit<'_> {
        let _first = self.first_in_line.lock().await;
        loop {
            if let Some(timeout) = self.window.lock().admit(bytes) {
                return UploadPermit {
                    queue: self,
                    bytes,
                    started: Instant::now(),
                    timeout,
                    is_stored: false,
                };
            }
            self.finished.notified().await;
        }
    }
}

impl Drop for UploadPermit<'_> {
    fn drop(&mut self) {
        self.queue.window.lock().finish(self.bytes, self.started.elapsed(), self.is_stored);
        self.queue.finished.notify_one();
    }
}
