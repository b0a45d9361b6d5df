//! Logs the progress of opening the logs at the start.

use crate::local::Context;
use crate::local::state::opening::OpeningProgress;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval of the progress lines in the log.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Logs the progress until all logs are open, then a summary.
pub(crate) async fn run(context: Arc<Context>) {
    let stop = context.stop.clone();
    stop.run_until_cancelled(report(&context)).await;
}

async fn report(context: &Context) {
    let mut changes = context.opening.progress();
    if changes.wait_for(|progress| progress.known).await.is_err() {
        return;
    }
    let started = Instant::now();
    let mut next = started + REPORT_EVERY;
    loop {
        let done = changes.wait_for(OpeningProgress::is_done);
        match tokio::time::timeout_at(next, done).await {
            Ok(Ok(progress)) => return summary(&progress, started, context.clean_start),
            Ok(Err(_)) => return,
            Err(_) => {}
        }
        next += REPORT_EVERY;
        let OpeningProgress { logs, done, bytes_scanned, .. } = *changes.borrow();
        tracing::info!(
            "opening logs: {done} of {logs} done, {} scanned, {} s",
            size(bytes_scanned),
            started.elapsed().as_secs()
        );
    }
}

fn summary(progress: &OpeningProgress, started: Instant, clean: bool) {
    let OpeningProgress { logs, failed, scanned, bytes_scanned, cut, cut_bytes, .. } = *progress;
    let after = started.elapsed().as_secs_f64();
    if logs == 0 {
        return;
    }
    let way = if clean { "after a clean stop" } else { "after an unclean stop" };
    tracing::info!(
        "opened {logs} logs {way} in {after:.1} s: {scanned} scanned ({}), {cut} cut by {}, \
         {failed} offline",
        size(bytes_scanned),
        size(cut_bytes)
    );
}

fn size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["bytes", "KB", "MB", "GB"];
    let mut amount = bytes as f64;
    let mut unit = 0;
    while amount >= 1000.0 && unit + 1 < UNITS.len() {
        amount /= 1000.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} bytes") } else { format!("{amount:.1} {}", UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_for_people() {
        assert_eq!(size(999), "999 bytes");
        assert_eq!(size(4_200_000_000), "4.2 GB");
        assert_eq!(size(7_200_000_000_000), "7200.0 GB");
    }
}
