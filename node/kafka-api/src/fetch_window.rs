//! Sizes a connection's Fetch responses by its speed. A client gives a response 30 s by default, and
//! then repeats the request, so a response that is too large for its link would never arrive.

use std::time::Duration;

/// The limit for a new or slow connection. Three of them fit in the timeout at 50 kB/s.
const MIN_BYTES: usize = 256 * 1024;

/// How long a response should take.
const TARGET: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct FetchWindow(usize);

impl FetchWindow {
    pub(super) fn limit(&self) -> usize {
        self.0.max(MIN_BYTES)
    }

    /// Records that the client sent its next request `elapsed` after a response of `bytes`.
    pub(super) fn observe(&mut self, bytes: usize, elapsed: Duration) {
        // A small response fits in the buffers of any link, and shows nothing.
        if bytes >= MIN_BYTES / 8 {
            let estimate = (bytes as f64 * TARGET.div_duration_f64(elapsed)) as usize;
            self.0 = if elapsed > TARGET { estimate } else { self.0.max(estimate) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_link() {
        let mut window = FetchWindow::default();
        for (bytes, ms, limit) in [
            (100, 1, MIN_BYTES),
            (250_000, 5_000, MIN_BYTES),
            (250_000, 10, 100_000_000),
            (100, 60_000, 100_000_000),
            (8_000_000, 16_000, 2_000_000),
            (250_000, 0, usize::MAX),
        ] {
            window.observe(bytes, Duration::from_millis(ms));
            assert_eq!(window.limit(), limit);
        }
    }
}
