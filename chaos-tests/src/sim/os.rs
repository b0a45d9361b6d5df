//! Replaces the operating system's randomness and clocks on a simulation's thread: both follow
//! from the seed.
//!
//! `getrandom` and `clock_gettime` are defined here, and so take the place of libc's in every
//! program that links this crate. std's hash maps, `rand`, `uuid` and openraft's election
//! timeouts all end in the first, `SystemTime` and `Instant` in the second. On threads that
//! run no simulation they ask the kernel, as libc's do.
//!
//! A source of randomness that is passed through every crate would not do: libraries do not
//! take one, and each new `HashMap` or id would have to use it. The price is this module with
//! `unsafe`, in a crate that no node links.
//!
//! Not its job: tokio's clock, which the simulation pauses and moves anyway.

#![expect(unsafe_code, reason = "symbols of the C library are replaced; each block says why")]

use std::cell::Cell;
use std::ffi::{c_int, c_uint, c_void};
use std::time::Duration;

/// The wall clock when a simulation begins: 2026-01-01T00:00:00Z.
const EPOCH: Duration = Duration::from_secs(1_767_225_600);

/// The monotonic clock at the beginning: a day, like that of a machine which has been up for a
/// while. Code may subtract from an `Instant`, which must not go below zero.
const UPTIME: Duration = Duration::from_secs(24 * 3600);

/// Hosts whose wall clocks can be wrong at the same time: all nodes.
const HOSTS: usize = 8;

#[derive(Clone, Copy)]
struct Simulated {
    /// State of SplitMix64.
    random: u64,
    now: Duration,
    /// Time that has passed without being simulated.
    skipped: Duration,
    /// Time that only the wall clocks have counted.
    suspended: Duration,
    /// How far the wall clock of each host is ahead. Hosts are known by when they were added
    /// to the simulation.
    skews_ms: [(Duration, i64); HOSTS],
    uptime: Uptime,
}

/// How the monotonic clock behind `Instant` advances. tokio's own clocks do not depend on it,
/// except for that of a paused host (`pause`).
#[derive(Clone, Copy)]
enum Uptime {
    /// With the simulation.
    Goes,
    /// With each reading.
    Winds(Duration),
    Stands(Duration),
}

/// How far one reading advances the clock in that mode: further than a tick, rounded up, so
/// that waiting for a tick does not wait.
const WIND: Duration = Duration::from_millis(4);

thread_local! {
    static SIMULATED: Cell<Option<Simulated>> = const { Cell::new(None) };
}

/// From now on this thread's random numbers come from `seed`, and its clocks are simulated. To
/// be called on a new thread: what was drawn on it before stays.
pub(super) fn simulate(seed: u64) {
    SIMULATED.set(Some(Simulated {
        random: seed,
        now: Duration::ZERO,
        skipped: Duration::ZERO,
        suspended: Duration::ZERO,
        skews_ms: [(Duration::MAX, 0); HOSTS],
        uptime: Uptime::Goes,
    }));
}

/// From now on each reading of this thread's monotonic clock advances it.
pub(super) fn wind_uptime() {
    update(|simulated| simulated.uptime = Uptime::Winds(simulated.now));
}

/// Stops this thread's monotonic clock at `at`. Returns where it was.
pub(super) fn stop_uptime(at: Duration) -> Duration {
    let mut was = Duration::ZERO;
    update(|simulated| {
        was = match simulated.uptime {
            Uptime::Goes => simulated.now,
            Uptime::Winds(at) | Uptime::Stands(at) => at,
        };
        simulated.uptime = Uptime::Stands(at);
    });
    was
}

/// Lets it advance with the simulation again.
pub(super) fn go_on_uptime() {
    update(|simulated| simulated.uptime = Uptime::Goes);
}

/// Sets this thread's clocks to `now` since the beginning.
pub(super) fn set_now(now: Duration) {
    update(|simulated| simulated.now = now);
}

/// Advances the wall clocks, as if all machines had been suspended.
pub(super) fn suspend(duration: Duration) {
    update(|simulated| simulated.suspended += duration);
}

/// Advances all clocks of the operating system.
pub(super) fn skip(duration: Duration) {
    update(|simulated| simulated.skipped += duration);
}

/// Sets how far the wall clock of the host that was added at `added` is ahead, or behind
/// (negative).
pub(super) fn set_skew(added: Duration, ahead_ms: i64) {
    update(|simulated| {
        let of_host = |skew: &&mut (Duration, i64)| skew.0 == added || skew.1 == 0;
        if let Some(skew) = simulated.skews_ms.iter_mut().find(of_host) {
            *skew = (added, ahead_ms);
        }
    });
}

/// Simulated time since the beginning, on this thread.
pub(super) fn now() -> Duration {
    SIMULATED.get().map_or(Duration::ZERO, |simulated| simulated.now)
}

/// When the running host was added to the simulation.
pub(super) fn current_host() -> Option<Duration> {
    // `sim_elapsed` returns `None` where the next call would panic, as no host is running.
    Some(turmoil::sim_elapsed()?.saturating_sub(turmoil::elapsed()))
}

fn update(change: impl FnOnce(&mut Simulated)) {
    SIMULATED.set(SIMULATED.get().map(|mut simulated| {
        change(&mut simulated);
        simulated
    }));
}

fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Replaces libc's `getrandom`.
///
/// # Safety
/// As its manual page has it: `into` has room for `len` bytes.
#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn getrandom(into: *mut c_void, len: usize, flags: c_uint) -> isize {
    let Some(mut simulated) = SIMULATED.get() else {
        // SAFETY: the same call, with the caller's own arguments.
        return unsafe { libc::syscall(libc::SYS_getrandom, into, len, flags) as isize };
    };
    let mut at = 0;
    while at < len {
        let bytes = next(&mut simulated.random).to_le_bytes();
        let some = bytes.len().min(len - at);
        // SAFETY: `at + some <= len`, and the caller has room for `len` bytes at `into`.
        unsafe { into.cast::<u8>().add(at).copy_from_nonoverlapping(bytes.as_ptr(), some) };
        at += some;
    }
    SIMULATED.set(Some(simulated));
    len as isize
}

/// Replaces libc's `clock_gettime`.
///
/// # Safety
/// As its manual page has it: `into` may be written.
#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn clock_gettime(
    clock: libc::clockid_t,
    into: *mut libc::timespec,
) -> c_int {
    let shown = SIMULATED.get().and_then(|mut simulated| {
        let shown = simulated.clock(clock).map(|time| time + simulated.skipped);
        SIMULATED.set(Some(simulated));
        shown
    });
    let Some(shown) = shown else {
        // SAFETY: the same call, with the caller's own arguments.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, into) as c_int };
    };
    let tv_sec = shown.as_secs() as libc::time_t;
    let time = libc::timespec { tv_sec, tv_nsec: shown.subsec_nanos().into() };
    // SAFETY: the caller gave a place for it.
    unsafe { into.write(time) };
    0
}

impl Simulated {
    fn uptime(&mut self) -> Duration {
        match &mut self.uptime {
            Uptime::Goes => self.now,
            Uptime::Stands(at) => *at,
            Uptime::Winds(at) => {
                *at += WIND;
                *at
            }
        }
    }

    /// For the host that is running, if one is.
    fn ahead_ms(&self) -> i64 {
        if self.skews_ms.iter().all(|(_, ahead_ms)| *ahead_ms == 0) {
            return 0;
        }
        let Some(added) = current_host() else { return 0 };
        self.skews_ms.iter().find(|(host, _)| *host == added).map_or(0, |(_, ahead)| *ahead)
    }

    fn clock(&mut self, clock: libc::clockid_t) -> Option<Duration> {
        match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => {
                let ahead_ms = self.ahead_ms();
                let skew = Duration::from_millis(ahead_ms.unsigned_abs());
                let right = EPOCH + self.now + self.suspended;
                Some(if ahead_ms < 0 { right - skew } else { right + skew })
            }
            libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE => Some(UPTIME + self.uptime()),
            // Of leases, which end whether or not a host is paused.
            libc::CLOCK_BOOTTIME => Some(UPTIME + self.now),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;
    use std::collections::HashSet;
    use std::time::{Instant, SystemTime};

    /// What libraries get from the two calls, on a thread of its own.
    fn seen(seed: Option<u64>) -> (Vec<u32>, u64, String) {
        let look = move || {
            if let Some(seed) = seed {
                simulate(seed);
            }
            let set: HashSet<u32> = (0..100).collect();
            let id = ottla_proto::IncarnationId::random().to_string();
            (set.into_iter().collect(), rand::rng().random(), id)
        };
        std::thread::spawn(look).join().expect("no panic")
    }

    #[test]
    fn a_seed_decides_what_libraries_draw() {
        assert_eq!(seen(Some(7)), seen(Some(7)));
        assert_ne!(seen(Some(7)), seen(Some(8)));
        assert_ne!(seen(None), seen(None), "threads that simulate nothing draw from the kernel");
    }

    #[test]
    fn clocks_stand_until_they_are_set() {
        let before = Instant::now();
        let clocks = std::thread::spawn(|| {
            simulate(7);
            let (wall, instant) = (SystemTime::now(), Instant::now());
            set_now(Duration::from_secs(5));
            (wall.elapsed().expect("forwards"), instant.elapsed())
        });
        let five = Duration::from_secs(5);
        assert_eq!(clocks.join().expect("no panic"), (five, five));
        assert!(before.elapsed() < five && SystemTime::now() > SystemTime::UNIX_EPOCH + EPOCH);
    }
}
