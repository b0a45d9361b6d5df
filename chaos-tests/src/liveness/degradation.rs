//! Faults that leave every process running, described for the simulation and for real hosts alike.

use std::time::Duration;

/// The rate of a [`LinkFault::Slow`] link.
pub const SLOW_BYTES_PER_SECOND: u64 = 50_000;

const MIN_DURATION: Duration = Duration::from_secs(40);
const MAX_DURATION: Duration = Duration::from_secs(900);

/// A lasting fault of one node, the target, or of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Degradation {
    HungDisk,
    SlowDisk,
    /// The target is cut off from its peers, but not from clients.
    Isolated,
    /// Its packets to peers are dropped.
    Mute,
    /// Packets of peers to it are dropped.
    Deaf,
    /// Peers cannot use its gRPC port.
    InboundBlocked,
    /// It cannot use the gRPC ports of peers.
    OutboundBlocked,
    /// It is cut off from one peer.
    PairCut,
    /// One peer cannot use its gRPC port.
    PairBlocked,
    /// Its links to peers are slow.
    SlowLinks,
    AllDisksSlow,
    AllDisksHung,
    AllDisksFull,
    AllLinksCut,
}

/// What happens between two nodes, in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    Cut,
    /// Connections that the first node opens hang. Those of the second work.
    Blocked,
    Slow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    Slow,
    Hung,
    Full,
}

impl Degradation {
    pub const ALL: [Self; 14] = [
        Self::HungDisk,
        Self::InboundBlocked,
        Self::Isolated,
        Self::AllDisksFull,
        Self::SlowDisk,
        Self::Mute,
        Self::Deaf,
        Self::OutboundBlocked,
        Self::PairCut,
        Self::PairBlocked,
        Self::SlowLinks,
        Self::AllDisksSlow,
        Self::AllDisksHung,
        Self::AllLinksCut,
    ];

    /// Whether nobody is sidelined, although a commit takes up to 10 s.
    pub(crate) fn slows_commits(self) -> bool {
        matches!(self, Self::AllDisksSlow | Self::SlowLinks)
    }

    /// The minimum for both oracles.
    pub(crate) fn duration(self) -> Duration {
        let is_gradual = self.slows_commits() || self == Self::AllDisksFull;
        if is_gradual { Duration::from_secs(100) } else { MIN_DURATION }
    }

    /// Whether the fault has lasted long enough. On a full disk, the probes first use up the
    /// preallocated space of their segments, which grows with the age of the cluster.
    pub(super) fn is_complete(self, elapsed: Duration, longest_stall: Duration) -> bool {
        let awaits_stall = self == Self::AllDisksFull && longest_stall < MIN_DURATION;
        elapsed >= if awaits_stall { MAX_DURATION } else { self.duration() }
    }

    /// The longest stall of a probe. `None` if it cannot make progress.
    pub(super) fn max_stall(self, probe: &str) -> Option<Duration> {
        match self {
            Self::AllDisksHung | Self::AllDisksFull | Self::AllLinksCut => None,
            // A transaction takes five commits.
            _ if self.slows_commits() && probe.contains("transaction") => {
                Some(Duration::from_secs(90))
            }
            // A request waits for two commits.
            Self::AllDisksSlow => Some(Duration::from_secs(40)),
            // Of two calls with a timeout of 30 s, one must succeed.
            Self::SlowLinks => Some(Duration::from_secs(60)),
            _ => Some(Duration::from_secs(15)),
        }
    }

    pub(crate) fn disk(self, is_target: bool) -> Option<DiskFault> {
        match (self, is_target) {
            (Self::SlowDisk, true) | (Self::AllDisksSlow, _) => Some(DiskFault::Slow),
            (Self::HungDisk, true) | (Self::AllDisksHung, _) => Some(DiskFault::Hung),
            (Self::AllDisksFull, _) => Some(DiskFault::Full),
            _ => None,
        }
    }

    /// The faulty links between `nodes`, by source and destination.
    pub(crate) fn links(self, target: u64, nodes: &[u64]) -> Vec<(u64, u64, LinkFault)> {
        let peer = nodes.iter().find(|node| **node > target).unwrap_or(&nodes[0]);
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
        let faulty = pairs.filter(|(from, to)| from != to).filter_map(|(from, to)| {
            let (sends, receives, has_peer) =
                (from == target, to == target, [from, to].contains(peer));
            let (is_hit, fault) = match self {
                Self::Isolated => (sends || receives, LinkFault::Cut),
                Self::Mute => (sends, LinkFault::Cut),
                Self::Deaf => (receives, LinkFault::Cut),
                Self::InboundBlocked => (receives, LinkFault::Blocked),
                Self::OutboundBlocked => (sends, LinkFault::Blocked),
                Self::PairCut => ((sends || receives) && has_peer, LinkFault::Cut),
                Self::PairBlocked => (receives && has_peer, LinkFault::Blocked),
                Self::SlowLinks => (sends || receives, LinkFault::Slow),
                _ => (self == Self::AllLinksCut, LinkFault::Cut),
            };
            is_hit.then_some((from, to, fault))
        });
        faulty.collect()
    }
}
