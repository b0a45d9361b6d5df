//! The clock of leases.

use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Time since the machine booted, with the time that it was suspended. A lease ends by this
/// clock: `Instant` and tokio's clock stand still while a machine sleeps, and other machines
/// do not.
///
/// # Panics
/// Never on Linux, which has had this clock since 2.6.39.
#[must_use]
pub fn boottime() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has this clock").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn it_advances_with_the_others() {
        let (begun, instant) = (boottime(), Instant::now());
        while instant.elapsed() < Duration::from_millis(2) {}
        assert!(boottime() - begun >= Duration::from_millis(2));
    }
}
