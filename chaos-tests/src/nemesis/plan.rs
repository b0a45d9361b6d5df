//! Draws the faults of a run from its seed: windows of a few seconds with up to three faults
//! at a time, on nodes that are chosen by their role. Pure.

use crate::kafka_workload::PROCESSORS;
use crate::liveness::Degradation;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::mem::discriminant;
use std::time::Duration;

/// Shortest and longest window. A session lasts up to a second, and catching up takes longer.
const WINDOW_MS: (u64, u64) = (2_000, 8_000);

/// Windows without a fault, in per cent.
const CALM_PERCENT: u32 = 25;

/// Most faults at the same time.
const TOGETHER: usize = 3;

/// A node, by its role when a fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// The leader of this partition, of the topic with the strictest promise.
    Leader(u32),
    Follower(u32),
    /// The active controller.
    Controller,
    /// The coordinator of the group.
    Coordinator,
    /// The transaction coordinator of this Kafka processor, just before it receives an EndTxn.
    TransactionCoordinator(usize),
    /// The coordinator of that processor's classic group, at the same moment.
    ClassicCoordinator(usize),
    /// Any node: the number modulo the number of nodes.
    Any(u64),
}

/// A fault, which lasts until its window ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL; started again when the window ends.
    Kill(Who),
    /// SIGSTOP; SIGCONT when the window ends.
    Pause(Who),
    /// SIGTERM, and started again at once.
    Restart(Who),
    /// Restarts all nodes, each as soon as the one before is back.
    RollingRestart,
    /// The machine loses power and unsynced data, until the window ends.
    PowerLoss(Who),
    /// All of them lose power at the same moment.
    PowerLossOfAll,
    /// Nothing gets to or from the node, clients included.
    Isolate(Who),
    /// The node receives nothing from other nodes. Others receive from it, and clients reach
    /// it.
    Deaf(Who),
    /// Other nodes receive nothing from the node. It receives from all, and clients reach it.
    Mute(Who),
    /// Two halves without a connection.
    Halves(Who),
    /// The same, with one node that is connected to both.
    Bridge(Who),
    /// Packets from and to the node take so long, and up to twice that.
    Slow(Who, Duration),
    /// So many of a thousand packets between nodes are lost.
    Lossy(u16),
    /// So many bytes a second between the node and each other node, and from it to clients.
    Narrow(Who, u64),
    /// The node's disk is full.
    FullDisk(Who),
    /// The node's disk takes so many bytes a second.
    SlowDisk(Who, u64),
    /// A bit flips in a finished segment, while the node is down for a moment. It is always
    /// the same node: copies on two bad disks are more than the promise covers.
    BitRot,
    /// The node loses its disk, and gets an empty one.
    Wipe(Who),
    /// The partition moves to other nodes.
    Reassign(u32),
    /// A node joins, or one that joined is drained and removed.
    Members,
    /// A topic that has no writers is created or deleted.
    Topics,
    /// The partition's preferred replica becomes its leader.
    Elect(u32),
}

/// Faults that last equally long. Without any, the window is calm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// What happens.
    pub faults: Vec<Fault>,
    /// How long.
    pub lasts: Duration,
}

/// Which faults are possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Means {
    /// Nodes on loopback: faults of processes, and operators.
    Processes,
    /// Hosts and disks too.
    World,
}

impl Fault {
    /// Its kind.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Pause(_) => "pause",
            Self::Restart(_) => "restart",
            Self::RollingRestart => "rolling restart",
            Self::PowerLoss(_) => "power loss",
            Self::PowerLossOfAll => "power loss of all",
            Self::Isolate(_) => "isolate",
            Self::Deaf(_) => "deaf",
            Self::Mute(_) => "mute",
            Self::Halves(_) => "halves",
            Self::Bridge(_) => "bridge",
            Self::Slow(..) => "slow",
            Self::Lossy(_) => "lossy",
            Self::Narrow(..) => "narrow",
            Self::FullDisk(_) => "full disk",
            Self::SlowDisk(..) => "slow disk",
            Self::BitRot => "bit rot",
            Self::Wipe(_) => "wipe",
            Self::Reassign(_) => "reassign",
            Self::Members => "members",
            Self::Topics => "topics",
            Self::Elect(_) => "elect",
        }
    }

    /// Whether it destroys a copy of records, until it is copied again.
    #[must_use]
    pub fn costs_a_copy(self) -> bool {
        matches!(self, Self::BitRot | Self::Wipe(_))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The windows of a seed, without end. Roles are those of `partitions` partitions.
pub fn windows(seed: u64, means: Means, partitions: u32) -> impl Iterator<Item = Window> {
    let mut rng = StdRng::seed_from_u64(seed);
    std::iter::from_fn(move || {
        let lasts = Duration::from_millis(rng.random_range(WINDOW_MS.0..=WINDOW_MS.1));
        let calm = rng.random_range(0..100) < CALM_PERCENT;
        let count = if calm { 0 } else { rng.random_range(1..=TOGETHER) };
        let mut faults: Vec<Fault> = Vec::new();
        while faults.len() < count {
            let fault = fault(&mut rng, means, partitions);
            let twice = |other: &Fault| {
                discriminant(other) == discriminant(&fault)
                    || other.costs_a_copy() && fault.costs_a_copy()
            };
            if !faults.iter().any(twice) {
                faults.push(fault);
            }
        }
        // First, while all copies are there.
        faults.sort_by_key(|fault| !fault.costs_a_copy());
        Some(Window { faults, lasts })
    })
}

/// The lasting faults of a seed, without end: each kind in turn, on a random node.
pub(super) fn degradations(seed: u64, partitions: u32) -> impl Iterator<Item = (Degradation, Who)> {
    let mut rng = StdRng::seed_from_u64(!seed);
    let kinds = Degradation::ALL.into_iter().cycle().skip(seed as usize % Degradation::ALL.len());
    kinds.map(move |kind| {
        (kind, if rng.random_ratio(1, 3) { Who::Controller } else { who(&mut rng, partitions) })
    })
}

fn who(rng: &mut StdRng, partitions: u32) -> Who {
    match rng.random_range(0..14) {
        0..4 => Who::Leader(rng.random_range(0..partitions)),
        4..6 => Who::Follower(rng.random_range(0..partitions)),
        6..8 => Who::Controller,
        8 => Who::Coordinator,
        9..12 => Who::TransactionCoordinator(rng.random_range(0..PROCESSORS)),
        12 => Who::ClassicCoordinator(rng.random_range(0..PROCESSORS)),
        _ => Who::Any(rng.random_range(0..u64::from(u16::MAX))),
    }
}

fn fault(rng: &mut StdRng, means: Means, partitions: u32) -> Fault {
    let who = who(rng, partitions);
    let partition = rng.random_range(0..partitions);
    let kinds = match means {
        Means::Processes => 13,
        Means::World => 30,
    };
    match rng.random_range(0..kinds) {
        0..3 => Fault::Kill(who),
        3..5 => Fault::Pause(who),
        5 => Fault::Restart(who),
        6 => Fault::RollingRestart,
        7 => Fault::Wipe(who),
        8..10 => Fault::Reassign(partition),
        10 => Fault::Members,
        11 => Fault::Topics,
        12 => Fault::Elect(partition),
        13..15 => Fault::PowerLoss(who),
        15 => Fault::PowerLossOfAll,
        16..18 => Fault::Isolate(who),
        18 => Fault::Deaf(who),
        19..21 => Fault::Mute(who),
        21 => Fault::Halves(who),
        22 => Fault::Bridge(who),
        23 => Fault::Slow(who, Duration::from_millis(rng.random_range(10..=300))),
        24..26 => Fault::Lossy(rng.random_range(10..=150)),
        26 => Fault::Narrow(who, 1 << rng.random_range(14..=18)),
        27 => Fault::FullDisk(who),
        28 => Fault::SlowDisk(who, 1 << rng.random_range(16..=21)),
        _ => Fault::BitRot,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    fn plan(seed: u64, means: Means) -> Vec<Window> {
        windows(seed, means, 4).take(2_000).collect()
    }

    #[test]
    fn a_seed_is_one_plan() {
        assert_eq!(plan(7, Means::World), plan(7, Means::World));
        assert_ne!(plan(7, Means::World), plan(8, Means::World));
    }

    #[test]
    fn a_quarter_is_calm_and_no_kind_comes_twice_in_a_window_and_one_copy_is_lost_at_most() {
        let plan = plan(1, Means::World);
        let calm = plan.iter().filter(|window| window.faults.is_empty()).count();
        assert!((400..600).contains(&calm), "{calm} of {}", plan.len());
        for window in &plan {
            let kinds: HashSet<_> = window.faults.iter().map(discriminant).collect();
            assert_eq!(kinds.len(), window.faults.len(), "{window:?}");
            let later = window.faults.iter().skip(1);
            assert_eq!(later.filter(|fault| fault.costs_a_copy()).count(), 0, "{window:?}");
        }
    }

    #[test]
    fn all_kinds_occur_and_on_loopback_only_what_it_can_do() {
        let kinds = |means| -> HashSet<_> {
            let plan = plan(1, means);
            plan.iter().flat_map(|window| &window.faults).map(discriminant).collect()
        };
        assert_eq!(kinds(Means::World).len(), 22);
        let on_loopback = kinds(Means::Processes);
        assert_eq!(on_loopback.len(), 9);
        for only_in_a_world in [Fault::PowerLossOfAll, Fault::BitRot, Fault::Lossy(1)] {
            assert!(!on_loopback.contains(&discriminant(&only_in_a_world)));
        }
    }
}
