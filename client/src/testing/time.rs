//! Time in tests that pause Tokio's clock, so that a busy machine cannot change their results.

use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, interval};

/// Polls until a condition holds. A loop that only yields would keep the clock from advancing.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    let mut ticks = interval(Duration::from_millis(5));
    while !condition() {
        assert!(Instant::now() < deadline, "waited for: {what}");
        ticks.tick().await;
    }
}

/// A clock for leases that follows Tokio's.
pub(crate) fn boottime() -> Duration {
    static FIRST_USE: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    // A test may have paused its clock before the first use.
    const UPTIME: Duration = Duration::from_secs(3600);
    (Instant::now() + UPTIME).into_std().duration_since(*FIRST_USE)
}
