//! The clock of leases.

use std::time::Duration;

/// A monotonic time that includes suspension. Leases need it, because `Instant` stops while a Linux
/// or macOS machine sleeps, and other machines do not.
///
/// # Panics
/// Never: these systems always have the clock.
#[must_use]
pub fn boottime() -> Duration {
    cfg_select! {
        any(target_os = "linux", target_os = "android") => {
            nix::time::ClockId::CLOCK_BOOTTIME.now().expect("Linux has this clock").into()
        }
        unix => {
            // On macOS, this one continues during sleep.
            nix::time::ClockId::CLOCK_MONOTONIC.now().expect("POSIX requires this clock").into()
        }
        _ => {
            // On Windows, `Instant` does.
            static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
            START.get_or_init(std::time::Instant::now).elapsed()
        }
    }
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
