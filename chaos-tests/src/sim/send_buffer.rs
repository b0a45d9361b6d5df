//! The send buffer of a socket on a slow link. turmoil accepts a write of any size at once, which
//! hides bugs in the handling of short writes and full sockets.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// How long the link takes to empty the buffer.
const DRAIN_TIME: Duration = Duration::from_millis(4);

pub(super) struct SendBuffer {
    capacity: usize,
    used: usize,
    drained: Pin<Box<Sleep>>,
}

impl SendBuffer {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, used: 0, drained: Box::pin(sleep(DRAIN_TIME)) }
    }

    pub(super) fn with_rate(bytes_per_second: u64) -> Self {
        Self::new((bytes_per_second as f64 * DRAIN_TIME.as_secs_f64()) as usize)
    }

    /// Waits for free space, and takes up to `wanted` bytes of it.
    pub(super) fn poll_reserve(&mut self, context: &mut Context<'_>, wanted: usize) -> Poll<usize> {
        let is_full = self.used == self.capacity;
        if is_full {
            ready!(self.drained.as_mut().poll(context));
        }
        let now = Instant::now();
        if is_full || now >= self.drained.deadline() {
            self.used = 0;
            self.drained.as_mut().reset(now + DRAIN_TIME);
        }
        let reserved = wanted.min(self.capacity - self.used);
        self.used += reserved;
        Poll::Ready(reserved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[tokio::test(start_paused = true)]
    async fn a_write_is_cut_short_and_the_next_waits() {
        let (mut buffer, started) = (SendBuffer::new(100), Instant::now());
        for (reserved, elapsed) in [(70, Duration::ZERO), (30, Duration::ZERO), (70, DRAIN_TIME)] {
            assert_eq!(poll_fn(|context| buffer.poll_reserve(context, 70)).await, reserved);
            assert_eq!(started.elapsed(), elapsed);
        }
    }
}
