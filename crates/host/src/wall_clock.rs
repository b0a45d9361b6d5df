//! The time of day.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Time since the Unix epoch, by this machine's clock. Zero if the clock is set before the epoch.
#[must_use]
pub fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// [`unix_time`] in milliseconds, the unit of record timestamps. Never negative.
#[must_use]
pub fn wall_clock_ms() -> i64 {
    i64::try_from(unix_time().as_millis()).unwrap_or(i64::MAX)
}
