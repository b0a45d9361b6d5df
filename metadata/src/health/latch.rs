//! Turns a symptom that comes and goes into a stable state.

/// How long a symptom must be absent before the first recovery.
const MIN_HOLD_MS: u64 = 2_000;

/// Each relapse multiplies that time, up to a limit.
const RELAPSE_FACTOR: u64 = 4;
const MAX_HOLD_MS: u64 = 120_000;

/// A symptom that returns after this long is not a relapse.
const FORGET_MS: u64 = 300_000;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latch {
    /// Since when the symptom has been present without interruption.
    since_ms: Option<u64>,
    /// When it was last present while the latch was set.
    last_ms: u64,
    hold_ms: u64,
    pub(super) is_set: bool,
}

impl Latch {
    /// Sets the latch once the symptom has lasted for `delay_ms`.
    pub(super) fn update(&mut self, has_symptom: bool, delay_ms: u64, now_ms: u64) {
        self.since_ms = has_symptom.then(|| self.since_ms.unwrap_or(now_ms));
        let quiet_ms = now_ms - self.last_ms;
        match self.since_ms {
            None => self.is_set &= quiet_ms < self.hold_ms,
            Some(_) if self.is_set => self.last_ms = now_ms,
            Some(since_ms) if now_ms - since_ms >= delay_ms => {
                let before_ms = if quiet_ms < FORGET_MS { self.hold_ms } else { 0 };
                self.hold_ms = (RELAPSE_FACTOR * before_ms).clamp(MIN_HOLD_MS, MAX_HOLD_MS);
                (self.is_set, self.last_ms) = (true, now_ms);
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the state changes.
    fn changes(has_symptom: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut latch = Latch::default();
        let changes = |second: &u64| {
            let before = latch.is_set;
            latch.update(has_symptom(*second), 4_000, second * 1_000);
            before != latch.is_set
        };
        (0..1_000).filter(changes).collect()
    }

    #[test]
    fn brief_symptoms_are_ignored_and_recurring_ones_do_not_flap() {
        assert!(changes(|second| second % 5 < 4).is_empty());
        assert_eq!(changes(|second| second % 30 < 10), [4, 11, 34, 47, 64]);
        assert_eq!(changes(|second| second % 500 < 10), [4, 11, 504, 511]);
    }
}
