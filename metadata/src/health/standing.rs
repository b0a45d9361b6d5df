//! A node's judgement of itself: whether its disks work, and whether its metadata can be trusted.
//!
//! Time advances by ticks, so a process that was frozen draws no conclusion from the gap.

use super::latch::Latch;
use super::sidelining::{DiskState, Fitness};
use super::{MAX_GRACE_MS, PROBE_MS};
use ottla_proto::{MetadataOffset, NodeId};
use std::collections::BTreeMap;

/// Time without a controller after which a node tells its peers so.
const CONTROLLER_LOST_MS: u64 = 1_000;

/// Time without a controller after which a node acts. By then it has heard the same from its peers.
const CUT_OFF_MS: u64 = 3_000;

/// A node that applies no metadata for this long, although there is more, is as unfit as with a hung
/// disk.
const APPLY_STALL_MS: u64 = 5_000;

/// Time in which peers report that their disks have become slow too.
const SLOW_ALONE_MS: u64 = 3_500;

/// Covers two syncs of a disk that is not yet slow by default.
const LAGGING_GRACE_MS: u64 = 2_000;

/// How a node stands with its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// Its metadata may still be from before its process started.
    #[default]
    Starting,
    /// A controller responds to its heartbeats.
    Connected,
    /// No node can have a controller, so the metadata does not change.
    NoQuorum,
    /// It has no controller, but the other nodes may have one.
    CutOff,
    /// The controller keeps it fenced, for this reason.
    Sidelined(String),
}

impl Standing {
    /// Whether other nodes may have taken over its roles without its knowledge.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::CutOff | Self::Sidelined(_))
    }
}

/// The result of the latest ping to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PingResult {
    Responded {
        has_controller: bool,
        has_slow_disk: bool,
    },
    /// Its port is closed.
    Refused,
    TimedOut,
    Failed,
}

#[derive(Debug, Default)]
pub(crate) struct SelfCheck {
    now_ms: u64,
    /// When a controller last responded.
    acknowledged_ms: Option<u64>,
    sidelined: String,
    has_started: bool,
    /// The controller's metadata offset, and this node's.
    announced: MetadataOffset,
    applied: MetadataOffset,
    /// The worst of the data directories.
    pub(crate) disks: DiskState,
    slow: Latch,
    hung: Latch,
    stalled: Latch,
    pub(crate) peers: BTreeMap<NodeId, PingResult>,
}

/// What the node observes at a tick.
pub(crate) struct Observation {
    pub(crate) applied: MetadataOffset,
    /// Whether its metadata shows this process as unfenced.
    pub(crate) is_unfenced: bool,
    /// A lack of CPU makes every disk look slow.
    pub(crate) is_starved: bool,
    /// Extends all timeouts.
    pub(crate) slack_ms: u64,
}

impl SelfCheck {
    /// `age_ms` is the time since the controller was last known to have a majority.
    pub(crate) fn acknowledged(&mut self, announced: MetadataOffset, sidelined: &str, age_ms: u64) {
        self.acknowledged_ms = self.acknowledged_ms.max(Some(self.now_ms.saturating_sub(age_ms)));
        self.announced = announced;
        sidelined.clone_into(&mut self.sidelined);
    }

    /// A process that exits closes its connections first. Refusals that follow a timeout come from a
    /// firewall, and do not prove that an unfenced peer is down.
    pub(crate) fn pinged(&mut self, peer: NodeId, result: PingResult, is_fenced: bool) {
        let known = self.peers.entry(peer).or_insert(result);
        if (*known, result, is_fenced) != (PingResult::TimedOut, PingResult::Refused, false) {
            *known = result;
        }
    }

    pub(crate) fn tick(&mut self, seen: &Observation) {
        self.now_ms += PROBE_MS;
        // The metadata can arrive before the response to the heartbeat that caused it.
        self.has_started |= seen.is_unfenced && self.acknowledged_ms.is_some();
        let is_stalled = seen.applied == self.applied && seen.applied < self.announced;
        self.applied = seen.applied;
        self.stalled.update(is_stalled, APPLY_STALL_MS + seen.slack_ms, self.now_ms);
        self.slow.update(
            self.disks == DiskState::Slow && !seen.is_starved,
            SLOW_ALONE_MS,
            self.now_ms,
        );
        self.hung.update(self.disks == DiskState::Hung, seen.slack_ms, self.now_ms);
    }

    fn was_acknowledged(&self, within_ms: u64) -> bool {
        self.acknowledged_ms.is_some_and(|at| self.now_ms - at < within_ms)
    }

    pub(crate) fn has_controller(&self, slack_ms: u64) -> bool {
        self.was_acknowledged(CONTROLLER_LOST_MS + slack_ms)
    }

    /// Raft's heartbeats wait for syncs. If peers are slow too, nobody can take over, and all need more time.
    pub(crate) fn disk_grace_ms(&self) -> u64 {
        let is_shared = self
            .peers
            .values()
            .any(|it| matches!(it, PingResult::Responded { has_slow_disk: true, .. }));
        match self.disks {
            DiskState::Lagging if is_shared => LAGGING_GRACE_MS,
            DiskState::Slow if is_shared => MAX_GRACE_MS,
            _ => 0,
        }
    }

    pub(crate) fn fitness(&self) -> Fitness {
        let disks = match (self.hung.is_set || self.stalled.is_set, self.slow.is_set) {
            (true, _) => DiskState::Hung,
            (false, true) => DiskState::Slow,
            (false, false) => DiskState::Responsive,
        };
        let failed =
            self.peers.iter().filter(|(_, it)| !matches!(it, PingResult::Responded { .. }));
        Fitness { disks, unreachable: Some(failed.map(|(peer, _)| *peer).collect()) }
    }

    pub(crate) fn standing(&self, node: NodeId, voters: &[NodeId], slack_ms: u64) -> Standing {
        let is_connected = self.was_acknowledged(CUT_OFF_MS + slack_ms);
        if is_connected && !self.sidelined.is_empty() {
            return Standing::Sidelined(self.sidelined.clone());
        }
        let may_have_controller = |voter: &&NodeId| match self.peers.get(voter) {
            Some(PingResult::Responded { has_controller, .. }) => *has_controller,
            Some(PingResult::Refused) => false,
            _ => **voter != node,
        };
        let is_cut_off = || voters.iter().filter(may_have_controller).count() > voters.len() / 2;
        match (self.has_started, is_connected) {
            (false, _) => Standing::Starting,
            (true, true) => Standing::Connected,
            (true, false) if is_cut_off() => Standing::CutOff,
            (true, false) => Standing::NoQuorum,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PingResult::{Refused, Responded, TimedOut};
    use super::*;

    fn run(check: &mut SelfCheck, ms: u64, applied: u64, is_starved: bool) {
        let applied = MetadataOffset(applied);
        let seen = Observation { applied, is_unfenced: true, is_starved, slack_ms: 0 };
        (0..ms / PROBE_MS).for_each(|_| check.tick(&seen));
    }

    #[test]
    fn a_node_is_cut_off_unless_no_other_can_have_a_controller() {
        let (with, without) = (
            Responded { has_controller: true, has_slow_disk: false },
            Responded { has_controller: false, has_slow_disk: false },
        );
        let cases: [([&[PingResult]; 2], Standing); 6] = [
            ([&[TimedOut], &[TimedOut]], Standing::CutOff),
            ([&[with], &[TimedOut]], Standing::CutOff),
            ([&[TimedOut, Refused], &[TimedOut, Refused]], Standing::CutOff),
            ([&[with, Refused], &[with, Refused]], Standing::NoQuorum),
            ([&[with, Refused], &[TimedOut]], Standing::NoQuorum),
            ([&[without], &[without]], Standing::NoQuorum),
        ];
        let standing = |check: &SelfCheck| check.standing(NodeId(1), &[1, 2, 3].map(NodeId), 0);
        for (pings, expected) in cases {
            let mut check = SelfCheck::default();
            check.acknowledged(MetadataOffset(1), "", 0);
            assert_eq!(standing(&check), Standing::Starting);
            for (peer, results) in (2..).zip(pings) {
                results.iter().for_each(|result| check.pinged(NodeId(peer), *result, false));
            }
            run(&mut check, CUT_OFF_MS - PROBE_MS, 1, false);
            assert_eq!(standing(&check), Standing::Connected);
            run(&mut check, PROBE_MS, 1, false);
            assert_eq!(standing(&check), expected, "{pings:?}");
        }
    }

    #[test]
    fn an_isolated_controller_does_not_vouch_for_itself() {
        let mut check = SelfCheck::default();
        run(&mut check, CUT_OFF_MS, 1, false);
        assert_eq!(check.standing(NodeId(1), &[1, 2, 3].map(NodeId), 0), Standing::Starting);
        check.acknowledged(MetadataOffset(1), "", CUT_OFF_MS);
        run(&mut check, PROBE_MS, 1, false);
        assert_eq!(check.standing(NodeId(1), &[1, 2, 3].map(NodeId), 0), Standing::CutOff);
    }

    #[test]
    fn only_shared_slowness_earns_a_grace() {
        for (has_slow_disk, expected) in [(false, [0; 4]), (true, [0, 2_000, 8_500, 0])] {
            let peer = (NodeId(2), Responded { has_controller: true, has_slow_disk });
            let grace = |disks| {
                SelfCheck { disks, peers: [peer].into(), ..SelfCheck::default() }.disk_grace_ms()
            };
            let states =
                [DiskState::Responsive, DiskState::Lagging, DiskState::Slow, DiskState::Hung];
            assert_eq!(states.map(grace), expected);
        }
    }

    #[test]
    fn slow_progress_of_the_metadata_is_not_a_stall() {
        let mut check = SelfCheck::default();
        check.acknowledged(MetadataOffset(9), "", 0);
        (1..5).for_each(|applied| run(&mut check, 4_000, applied, false));
        assert_eq!(check.fitness().disks, DiskState::Responsive);
        run(&mut check, 2_000, 4, false);
        assert_eq!(check.fitness().disks, DiskState::Hung);
    }

    #[test]
    fn starvation_is_not_a_slow_disk() {
        let mut check = SelfCheck { disks: DiskState::Slow, ..SelfCheck::default() };
        for (is_starved, expected) in [(true, DiskState::Responsive), (false, DiskState::Slow)] {
            run(&mut check, 4_000, 0, is_starved);
            assert_eq!(check.fitness().disks, expected);
        }
    }
}
