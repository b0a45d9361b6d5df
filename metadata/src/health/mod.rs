//! Local health, after Lifeguard (Dadgar et al., 2018): a node measures how late its own timers
//! fire, and derives a *grace* that extends the timeouts of failure detection.
//!
//! A node that lacks CPU stalls again and again, and fencing it only adds elections to its load. A
//! frozen or disconnected node is absent once, and fencing it is right. So only a *series* of
//! stalls starts a backoff, and a healthy node has no grace.
//!
//! | observation | effect |
//! |---|---|
//! | one long stall | probation: a short extension of the node's own session, in case more follow |
//! | a series of stalls | backoff: the grace is a multiple of the longest stall |
//! | a late heartbeat soon after such a series | the grace is a multiple of the delay |
//! | a heartbeat after the session timeout, likewise | a false suspicion: the same, for the longest hold time |
//! | the hold time ends | the grace decays to zero |
//!
//! All times are milliseconds of a monotonic clock.

pub(crate) mod congestion;
mod latch;
pub(crate) mod sidelining;
pub(crate) mod standing;
#[cfg(test)]
mod tests;

/// Interval of the timer whose lateness is measured.
pub(crate) const PROBE_MS: u64 = 50;

/// Lateness that counts as a stall. A cgroup that is throttled in each default period of 100 ms
/// delays the probe by about 50 ms.
const STALL_MS: u64 = 30;

/// A stall continues a series if it starts within this time after the previous one ended.
const SERIES_GAP_MS: u64 = 1_000;

/// Length of the series that starts a backoff.
const SERIES_STALLS: u32 = 5;

/// A stall of this length starts a probation, which ends with the series.
const LONG_STALL_MS: u64 = 200;

/// Covers two of the longest cgroup periods.
const PROBATION_GRACE_MS: u64 = 2_500;

/// A heartbeat passes through several tasks, and each can meet a stall.
const GRACE_PER_STALL: u64 = 6;

/// Headroom over the longest observed delay of a heartbeat.
const GRACE_PER_DELAY: u64 = 3;

/// With the default session timeout this adds up to 9 s, Kafka's `broker.session.timeout.ms`.
pub(crate) const MAX_GRACE_MS: u64 = 8_500;

/// The hold time is proportional to the time lost, so that a short burst is soon forgotten.
const HOLD_PER_STALL: u64 = 30;

const MAX_HOLD_MS: u64 = 600_000;

/// Time in which the grace falls to zero after the hold time.
const DECAY_MS: u64 = 10_000;

/// Stalls that closely follow each other.
#[derive(Clone, Copy, Debug, Default)]
struct Series {
    stalls: u32,
    longest_ms: u64,
    /// A stall that starts after this time starts a new series.
    ends_ms: u64,
}

/// A node's view of its own responsiveness.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalHealth {
    heartbeat_ms: u64,
    session_timeout_ms: u64,
    next_probe_ms: Option<u64>,
    last_heartbeat_ms: Option<u64>,
    series: Series,
    /// When a series of stalls was last observed.
    starved_ms: u64,
    /// The grace until `hold_until_ms`.
    held_grace_ms: u64,
    hold_until_ms: u64,
}

impl LocalHealth {
    pub(crate) fn new(heartbeat_ms: u64, session_timeout_ms: u64) -> Self {
        Self { heartbeat_ms, session_timeout_ms, ..Self::default() }
    }

    /// Records that the node is running, and returns when the next probe is due. An early call
    /// changes nothing.
    pub(crate) fn probe(&mut self, now_ms: u64) -> u64 {
        let due_ms = self.next_probe_ms.unwrap_or(now_ms);
        let Some(late_ms) = now_ms.checked_sub(due_ms) else { return due_ms };
        if late_ms >= STALL_MS {
            let before =
                if due_ms <= self.series.ends_ms { self.series } else { Series::default() };
            self.series = Series {
                stalls: before.stalls.saturating_add(1),
                longest_ms: before.longest_ms.max(late_ms),
                ends_ms: now_ms + SERIES_GAP_MS,
            };
            if self.series.stalls >= SERIES_STALLS {
                self.starved_ms = now_ms;
                let grace_ms = GRACE_PER_STALL * self.series.longest_ms;
                self.back_off(grace_ms, HOLD_PER_STALL * late_ms, now_ms);
            }
        }
        *self.next_probe_ms.insert(now_ms + PROBE_MS)
    }

    /// Records that the controller responded to a heartbeat.
    pub(crate) fn heartbeat_acknowledged(&mut self, now_ms: u64) {
        let silence_ms = now_ms - self.last_heartbeat_ms.replace(now_ms).unwrap_or(now_ms);
        let overdue_ms = silence_ms.saturating_sub(self.session_timeout_ms);
        let grace_ms = self.grace_ms(now_ms);
        // Without recent starvation, or beyond any grace, the silence was a real outage.
        let was_starved = grace_ms > 0 && now_ms - silence_ms <= self.starved_ms + DECAY_MS;
        if !was_starved || overdue_ms > MAX_GRACE_MS {
            return;
        }
        let delay_ms = silence_ms.saturating_sub(self.heartbeat_ms);
        if overdue_ms > grace_ms {
            self.back_off(GRACE_PER_DELAY * delay_ms, MAX_HOLD_MS, now_ms);
        } else if delay_ms >= LONG_STALL_MS {
            self.back_off(GRACE_PER_DELAY * delay_ms, HOLD_PER_STALL * delay_ms, now_ms);
        }
    }

    fn back_off(&mut self, grace_ms: u64, hold_ms: u64, now_ms: u64) {
        self.held_grace_ms = self.grace_ms(now_ms).max(grace_ms.min(MAX_GRACE_MS));
        self.hold_until_ms = (self.hold_until_ms.max(now_ms) + hold_ms).min(now_ms + MAX_HOLD_MS);
    }

    /// How much longer this node waits before it suspects another.
    pub(crate) fn grace_ms(&self, now_ms: u64) -> u64 {
        let left_ms = DECAY_MS.saturating_sub(now_ms.saturating_sub(self.hold_until_ms));
        self.held_grace_ms * left_ms / DECAY_MS
    }

    /// How much longer other nodes should wait before they suspect this one.
    pub(crate) fn requested_grace_ms(&self, now_ms: u64) -> u64 {
        let on_probation = self.series.longest_ms >= LONG_STALL_MS && now_ms <= self.series.ends_ms;
        self.grace_ms(now_ms).max(if on_probation { PROBATION_GRACE_MS } else { 0 })
    }
}
