//! Waits for a backlog. Its size depends on the length of the run, and the rate at which it shrinks
//! on the commit latency, so a fixed deadline would not prove a stall.

use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until `position` reaches `end`. Fails if it does not rise for `max_stall`.
pub(crate) async fn wait_for<F: Future<Output = u64>>(
    position: impl Fn() -> F,
    end: u64,
    max_stall: Duration,
) -> anyhow::Result<()> {
    let (mut reached, mut since) = (position().await, Instant::now());
    while reached < end {
        anyhow::ensure!(since.elapsed() < max_stall, "stalled at offset {reached} of {end}");
        sleep(POLL_INTERVAL).await;
        let current = position().await;
        if current > reached {
            (reached, since) = (current, Instant::now());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_progress_passes_and_a_stall_fails() {
        let (started, max_stall) = (Instant::now(), Duration::from_secs(2));
        let position = || async move { started.elapsed().as_secs().min(20) };
        wait_for(position, 10, max_stall).await.unwrap();
        let error = wait_for(position, 30, max_stall).await.unwrap_err();
        assert_eq!(error.to_string(), "stalled at offset 20 of 30");
    }
}
