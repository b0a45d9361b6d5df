//! The grace for congested links. On a saturated link, heartbeats wait behind replicated records. A
//! failover would only start the transfer again.

use super::MAX_GRACE_MS;
use ottla_proto::NodeId;
use std::collections::BTreeMap;

/// The delay of a ping, beyond the configured round trip, that indicates a queue.
const QUEUED_MS: u64 = 50;

/// Consecutive delayed responses that indicate congestion. A peer that was frozen causes only one.
const SERIES_PINGS: u32 = 3;

/// A full queue also drops packets, and TCP doubles its timeout with each retransmission.
const GRACE_PER_DELAY: u64 = 16;

/// Outlasts the pauses in which a sender backs off and the queue drains.
const HOLD_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    delayed_pings: u32,
    grace_ms: u64,
    expires_ms: u64,
}

/// The links on which a ping was delayed recently.
#[derive(Clone, Debug, Default)]
pub(crate) struct Congestion(BTreeMap<NodeId, Link>);

impl Congestion {
    pub(crate) fn responded(&mut self, peer: NodeId, delay_ms: u64, now_ms: u64) {
        self.0.retain(|_, link| now_ms < link.expires_ms);
        let link = self.0.entry(peer).or_default();
        if delay_ms < QUEUED_MS {
            link.delayed_pings = 0;
            return;
        }
        link.delayed_pings = link.delayed_pings.saturating_add(1);
        link.expires_ms = now_ms + HOLD_MS;
        if link.delayed_pings >= SERIES_PINGS {
            link.grace_ms = link.grace_ms.max(GRACE_PER_DELAY * delay_ms).min(MAX_GRACE_MS);
        }
    }

    pub(crate) fn grace_ms(&self, now_ms: u64) -> u64 {
        let congested = self.0.values().filter(|link| now_ms < link.expires_ms);
        congested.map(|link| link.grace_ms).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The grace after one ping a second.
    fn grace_after(delays_ms: &[u64]) -> u64 {
        let (mut congestion, mut now_ms) = (Congestion::default(), 0);
        for &delay_ms in delays_ms {
            now_ms += 1_000;
            congestion.responded(NodeId(2), delay_ms, now_ms);
            congestion.responded(NodeId(3), 0, now_ms);
        }
        congestion.grace_ms(now_ms)
    }

    #[test]
    fn only_a_standing_queue_earns_a_grace() {
        assert_eq!(grace_after(&[900, 0, 900, 0, 900, 900]), 0);
        assert_eq!(grace_after(&[100, 100, 200, 0, 100]), 3_200);
        assert_eq!(grace_after(&[900; 3]), MAX_GRACE_MS);
    }

    #[test]
    fn the_grace_ends_soon_after_the_congestion() {
        assert_eq!(grace_after(&[&[100; 3][..], &[0; 19]].concat()), 1_600);
        assert_eq!(grace_after(&[&[100; 3][..], &[0; 20], &[100]].concat()), 0);
    }
}
