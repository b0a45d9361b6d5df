//! The congestion window for catch-up traffic, after LEDBAT++
//! (draft-irtf-iccrg-ledbat-plus-plus).
//!
//! Credit that comes back later than the shortest round trip seen has stood in a queue, of a
//! link, a disk or a processor, where live records wait too. While that queue is short the
//! window grows; when it is longer, the window shrinks. So catch-up uses what the link has
//! left, on links of any speed. The window is at least one piece and at most half of the
//! connection's credit.

use super::Micros;

/// Bytes sent at once. Larger batches are cut, so that a live record finds no more than this
/// in front of it: half a millisecond on a link of 1 Gbit/s.
pub(crate) const PIECE_BYTES: usize = 64 * 1024;
const PIECE: u64 = PIECE_BYTES as u64;

/// Other traffic may keep a link busy for ever, and a follower must catch up all the same. So
/// from this round trip on (microseconds) the window has a larger minimum.
const BUSY_WAY: Micros = 10_000;
const MIN_ON_BUSY_WAY: u64 = 4 * PIECE;

/// The queueing delay aimed at: a fraction of the shortest round trip, but no less than the
/// time that a process may wait for a processor (microseconds).
const QUEUE_PART: Micros = 2;
const MIN_QUEUE: Micros = 500;

/// How long a measured round trip counts. Then the queue runs empty once, and the shortest
/// round trip is measured anew: the route may have changed.
const LEARN_ANEW: Micros = 10_000_000;

/// Consecutive late round trips that count as a queue. Fewer are jitter.
const LATE_SAMPLES: u32 = 4;

#[derive(Debug)]
pub(super) struct Window {
    late_samples: u32,
    /// The window before it was last reset. It doubles up to there.
    recovers_to: u64,
    /// The window: bytes in flight below which more may be sent.
    bytes: u64,
    /// Upper bound of `bytes`.
    max: u64,
    /// Bytes to all followers on the connection, in sync or not, since it began.
    sent: u64,
    returned: u64,
    /// The piece whose round trip is measured: where it ends, and when it was sent.
    timed: Option<(u64, Micros)>,
    /// Shortest round trip since `since`.
    shortest: Micros,
    since: Micros,
}

impl Window {
    /// `max` in bytes; 0 counts as 1.
    pub(super) fn new(max: u64) -> Self {
        let max = max.max(1);
        let (bytes, shortest) = (max.min(PIECE), Micros::MAX);
        Self {
            bytes,
            max,
            sent: 0,
            returned: 0,
            timed: None,
            shortest,
            since: 0,
            late_samples: 0,
            recovers_to: 0,
        }
    }

    /// Whether a piece may be sent.
    pub(super) fn has_room(&self) -> bool {
        self.sent.saturating_sub(self.returned) < self.bytes
    }

    /// Counts bytes sent to in-sync replicas.
    pub(super) fn sent_in_sync(&mut self, bytes: u64) {
        self.sent += bytes;
    }

    /// Counts bytes sent to followers outside the ISR.
    pub(super) fn sent(&mut self, bytes: u64, now: Micros) {
        if now.saturating_sub(self.since) > LEARN_ANEW {
            *self = Self {
                sent: self.sent,
                returned: self.returned,
                since: now,
                recovers_to: self.bytes,
                ..Self::new(self.max)
            };
        }
        self.sent += bytes;
        // The follower returns credit in messages of at least a piece.
        if bytes >= PIECE {
            self.timed.get_or_insert((self.sent, now));
        }
    }

    /// Counts bytes whose credit came back.
    pub(super) fn returned(&mut self, bytes: u64, now: Micros) {
        self.returned = self.returned.saturating_add(bytes);
        if let Some((_, at)) = self.timed.take_if(|(end, _)| *end <= self.returned) {
            self.learn(now.saturating_sub(at).min(LEARN_ANEW));
        }
    }

    /// Once per round trip: grows, or shrinks to no less than half.
    fn learn(&mut self, took: Micros) {
        self.shortest = self.shortest.min(took);
        let aim = (self.shortest / QUEUE_PART).max(MIN_QUEUE);
        let queue = (took - self.shortest).min(2 * aim);
        if queue <= aim {
            self.late_samples = 0;
            let recovered = (2 * self.bytes).min(self.recovers_to);
            self.bytes = recovered.max(self.bytes + PIECE * (aim - queue) / aim);
        } else if self.late_samples + 1 < LATE_SAMPLES {
            self.late_samples += 1;
        } else {
            (self.late_samples, self.recovers_to) = (0, 0);
            self.bytes -= self.bytes * (queue - aim) / aim / 2;
        }
        let least = if took < BUSY_WAY { PIECE } else { MIN_ON_BUSY_WAY };
        self.bytes = self.bytes.max(least).min(self.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    /// A link that carries a follower's pieces and returns credit.
    struct Link {
        window: Window,
        bytes_per_second: u64,
        /// Round trip without other traffic, in microseconds.
        way: Micros,
        /// Until when it is busy.
        busy: Micros,
        credit: VecDeque<Micros>,
    }

    impl Link {
        /// Sends all the time, until `end`. Returns the bytes sent, and the longest queue that
        /// other traffic would have met.
        fn use_it(&mut self, end: Micros) -> (u64, Micros) {
            let (mut now, mut sent, mut longest) = (0, 0, 0);
            while now < end {
                while self.window.has_room() {
                    self.window.sent(PIECE, now);
                    self.busy = self.busy.max(now) + PIECE * 1_000_000 / self.bytes_per_second;
                    self.credit.push_back(self.busy + self.way);
                    sent += PIECE;
                }
                longest = longest.max(self.busy.saturating_sub(now));
                now = self.credit.pop_front().expect("something is always on its way");
                self.window.returned(PIECE, now);
            }
            (sent, longest)
        }
    }

    proptest! {
        /// Every link is used, and hardly anything queues: no more than the target and the
        /// minimum.
        #[test]
        fn a_link_is_used_and_free(
            bytes_per_second in 5_000_000_u64..1_250_000_000,
            way in 50_u64..20_000,
        ) {
            // The largest window has to be enough.
            let way = way.min((2 << 20) * 1_000_000 / bytes_per_second);
            let (credit, window) = (VecDeque::new(), Window::new(4 << 20));
            let mut link = Link { window, bytes_per_second, way, busy: 0, credit };
            let seconds = 12;
            let (sent, longest) = link.use_it(seconds * 1_000_000);
            let piece = PIECE * 1_000_000 / bytes_per_second;
            // The minimum, one piece of growth, and one that is just being sent.
            let bound = (MIN_ON_BUSY_WAY / PIECE + 2) * piece + (way + piece) / 2 + 1_000;
            prop_assert!(longest <= bound, "{longest} us of queue, {bound} at most");
            let used = sent * 100 / (bytes_per_second * seconds);
            prop_assert!(used >= 80, "{used} % used");
        }
    }

    /// Traffic to in-sync replicas takes as much of the link as it needs.
    #[test]
    fn those_in_sync_take_the_room() {
        let mut window = Window::new(4 << 20);
        window.sent_in_sync(PIECE);
        assert!(!window.has_room());
        window.returned(1, 5);
        assert!(window.has_room());
    }

    /// With the smallest credit, pieces still go one after the other.
    #[test]
    fn one_piece_always_goes() {
        let mut window = Window::new(0);
        for now in 0..3 {
            assert!(window.has_room());
            window.sent(PIECE, now);
            assert!(!window.has_room());
            window.returned(PIECE, now);
        }
    }
}
