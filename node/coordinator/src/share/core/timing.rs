//! A job's rank and expiry. They follow from the current options, so that a change of those applies
//! to jobs that are already read.

use super::{Millis, QueueOptions};
use ottla_proto::v1;

pub(super) const HIGHEST_PRIORITY: u8 = 9;

/// A time in 48 bits, because a queue holds millions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Time([u8; 6]);

impl Time {
    const MAX: Millis = (1 << 48) - 1;

    pub(super) fn new(ms: Millis) -> Self {
        let [_, _, low @ ..] = ms.min(Self::MAX).to_be_bytes();
        Self(low)
    }

    pub(super) fn get(self) -> Millis {
        self.0.iter().fold(0, |ms, byte| ms << 8 | Millis::from(*byte))
    }
}

/// See [`v1::JobTiming`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    pub(super) since: Time,
    priority: u8,
    expires: Time,
}

impl Timing {
    /// The expiry of a job to which no TTL applies.
    pub(super) const NEVER: Millis = Time::MAX;

    /// `priority` is `None` if its header is malformed.
    pub(super) fn new(since: Millis, priority: Option<u8>, expires: Millis) -> Self {
        Self {
            since: Time::new(since),
            priority: priority.unwrap_or(u8::MAX),
            expires: Time::new(expires),
        }
    }

    /// Reproduces a rank and an expiry that were stored below feature level 6.
    pub(super) fn fixed(rank: Millis, expires: Millis) -> Self {
        Self::new(rank, Some(HIGHEST_PRIORITY), if expires == 0 { Self::NEVER } else { expires })
    }

    /// Jobs with a lower rank are delivered first.
    pub(super) fn rank(self, options: &QueueOptions) -> Millis {
        let steps = Millis::from(HIGHEST_PRIORITY.saturating_sub(self.priority));
        options.priority_step_ms.map_or(0, |step| self.since.get() + steps * Millis::from(step))
    }

    pub(super) fn expiry(self, options: &QueueOptions) -> Option<Millis> {
        let (since, expires) = (self.since.get(), self.expires.get());
        let ttl = (options.ttl_ms > 0 && since > 0).then(|| since.saturating_add(options.ttl_ms));
        ttl.into_iter()
            .chain((expires > 0).then_some(expires))
            .min()
            .filter(|_| expires != Self::NEVER)
    }

    pub(super) fn has_invalid_priority(self, options: &QueueOptions) -> bool {
        options.priority_step_ms.is_some() && self.priority > HIGHEST_PRIORITY
    }
}

impl From<Timing> for v1::JobTiming {
    fn from(Timing { since, priority, expires }: Timing) -> Self {
        Self { since_ms: since.get(), priority: priority.into(), expires_ms: expires.get() }
    }
}

impl From<v1::JobTiming> for Timing {
    fn from(timing: v1::JobTiming) -> Self {
        Self::new(timing.since_ms, timing.priority.try_into().ok(), timing.expires_ms)
    }
}
