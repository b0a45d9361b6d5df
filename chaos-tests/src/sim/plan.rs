//! Draws the faults of a run from its seed: one after the other, and none for a quarter of the
//! time. Pure.

use super::interruption::Interruption;
use super::network::{Links, Resolver};
use super::story::{self, Story};
use crate::damage::Damage;
use crate::liveness::Degradation;
use ottla_metadata::records::FeatureLevel;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::time::Duration;

/// Shortest and longest window, in milliseconds: an election takes some hundreds, a session up
/// to a thousand.
pub(super) const WINDOW_MS: (u64, u64) = (300, 4_000);

/// The error of a [`Fault::Clock`]. It expires nothing, even if two such faults outvote a third node.
const SKEW_MS: i64 = 3_600_000;

/// How long a follower may lag before it leaves the ISR (`replica_lag_max_ms`): less than a
/// session, so that it leaves while it still counts as alive; within a window; longer than any
/// window.
const LAG_MS: [u64; 3] = [400, 1_500, DEFAULT_LAG_MS];
pub(super) const DEFAULT_LAG_MS: u64 = 10_000;

/// Partitions of the topic with the groups' offsets, in most runs.
const FEW_GROUP_PARTITIONS: u32 = 3;

/// The target of a fault, determined when it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// This node.
    Node(u64),
    /// The leader of this partition.
    Leader(u32),
    /// A follower of it, in the ISR if there is one.
    Follower(u32),
    /// The last member of its ISR: the leader, once it is alone.
    LastInSync(u32),
    /// The active controller.
    Controller,
    /// The coordinator of the group.
    Coordinator,
}

/// A fault, which lasts for its window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// None.
    Calm,
    /// The process is killed, and started again when the window ends.
    Kill { who: Target },
    /// It stops gracefully, and is started again when the window ends.
    Stop { who: Target },
    /// The process is killed, and its disk loses unsynced data, as `seed` draws.
    PowerLoss {
        who: Target,
        /// What the disk loses.
        seed: u64,
    },
    /// All nodes lose power, one after the other.
    PowerLossOfAll {
        /// What the disks lose.
        seed: u64,
        /// Time between two nodes; 0: all at once.
        apart_ms: u64,
    },
    /// All nodes lose power in the moment in which a writer of this partition gets an
    /// acknowledgement.
    PowerLossAfterAcknowledgement {
        partition: u32,
        /// What the disks lose.
        seed: u64,
    },
    /// A node is paused, as after SIGSTOP: its host receives what others send. It resumes when
    /// the window ends.
    Pause { who: Target },
    /// No messages from or to a node, clients included, until the window ends; then they
    /// arrive.
    Isolate { who: Target },
    /// No messages between two nodes.
    Cut {
        /// One of them.
        one: u64,
        /// The other.
        other: u64,
    },
    /// Other nodes receive nothing from this one, which receives everything.
    Mute { who: Target },
    /// This node receives nothing from others, which receive everything.
    Deaf { who: Target },
    /// No messages between the nodes whose bits are set and the others. Clients reach all.
    Split {
        /// Bit 0 is node 1.
        side: u64,
    },
    /// Every connection of a node breaks, again and again.
    Resets {
        who: Target,
        /// Time between two breaks.
        every_ms: u64,
    },
    /// Every message may take so long.
    Slow {
        /// The longest time.
        latency_ms: u64,
    },
    /// Every write and sync may take so long.
    SlowDisks {
        /// The longest time.
        ms: u64,
    },
    /// Calls to a node's disk fail. An operator restarts the node afterwards.
    DiskErrors {
        who: Target,
        /// One call in so many.
        one_in: u64,
        /// Which calls fail.
        seed: u64,
    },
    /// A node's disk is full until the window ends.
    FullDisk { who: Target },
    /// A node's wall clock is wrong until the window ends.
    Clock {
        who: Target,
        /// How far it is ahead, or behind (negative).
        ahead_ms: i64,
    },
    /// All nodes go down, and start in a random order. The files of `victims` nodes are damaged, and
    /// their clocks are `ahead_days` wrong until the window ends.
    Damage { who: Target, victims: usize, damage: Damage, ahead_days: i64, seed: u64 },
    /// Index files are damaged on every node. With `restarts`, all nodes are killed first.
    IndexDamage { restarts: bool, seed: u64 },
    /// A lasting fault under the liveness oracles. It is over when its window starts.
    Degrade { who: Target, how: Degradation },
    /// A rolling upgrade to the newest feature level.
    Upgrade,
    /// A node joins, for good.
    Join,
    /// The node that joined last is drained and removed, if there are enough others.
    Leave,
    /// Several faults, one after the other.
    Story(Story),
    /// An outage that is timed by a Kafka client's transactions.
    Interruption(Interruption),
}

impl Fault {
    /// The target, if there is a single one.
    #[must_use]
    pub fn target(&self) -> Option<Target> {
        match self {
            Self::Kill { who }
            | Self::Stop { who }
            | Self::PowerLoss { who, .. }
            | Self::Pause { who }
            | Self::Isolate { who }
            | Self::Mute { who }
            | Self::Deaf { who }
            | Self::Resets { who, .. }
            | Self::DiskErrors { who, .. }
            | Self::FullDisk { who }
            | Self::Damage { who, .. }
            | Self::Degrade { who, .. }
            | Self::Clock { who, .. } => Some(*who),
            _ => None,
        }
    }

    pub(super) fn changes_a_clock(&self) -> bool {
        match self {
            Self::Clock { .. } => true,
            Self::Damage { ahead_days, .. } => *ahead_days != 0,
            _ => false,
        }
    }

    /// The name of its kind, for a history.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::Kill { .. } => "kill",
            Self::Stop { .. } => "planned restart",
            Self::PowerLoss { .. } => "power loss",
            Self::PowerLossOfAll { .. } => "power loss of all",
            Self::PowerLossAfterAcknowledgement { .. } => "power loss after an acknowledgement",
            Self::Pause { .. } => "paused",
            Self::Isolate { .. } => "isolated",
            Self::Cut { .. } => "cut",
            Self::Mute { .. } => "cut, outwards",
            Self::Deaf { .. } => "cut, inwards",
            Self::Split { .. } => "split",
            Self::Resets { .. } => "connections reset",
            Self::Slow { .. } => "slow network",
            Self::SlowDisks { .. } => "slow disks",
            Self::DiskErrors { .. } => "disk errors",
            Self::FullDisk { .. } => "full disk",
            Self::Clock { .. } => "clock skew",
            Self::Damage { .. } => "damaged files",
            Self::IndexDamage { .. } => "damaged indexes",
            Self::Degrade { .. } => "degraded",
            Self::Upgrade => "upgrade",
            Self::Join => "node joins",
            Self::Leave => "node leaves",
            Self::Story(story) => story.name,
            Self::Interruption(_) => "interrupted transaction",
        }
    }
}

/// A fault and how long it lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// What happens.
    pub fault: Fault,
    /// In simulated time.
    pub lasts: Duration,
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} s: {:?}", self.lasts.as_secs_f64(), self.fault)
    }
}

/// Number of nodes, drawn from the seed.
#[must_use]
pub(super) fn nodes(seed: u64) -> u64 {
    // Independent of the plan, so that a plan for three nodes can be tried with five.
    StdRng::seed_from_u64(seed ^ u64::MAX).random_range(3..=5)
}

/// How many milliseconds a follower may lag before it leaves the ISR.
#[must_use]
pub(super) fn lag_ms(seed: u64) -> u64 {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(16));
    *LAG_MS.choose(&mut rng).expect("there are some")
}

/// Partitions of the topic with the groups' offsets; `None`: nodes create it by themselves,
/// with many. All but one of those are idle, and cost as much as any partition.
#[must_use]
pub(super) fn group_partitions(seed: u64) -> Option<u32> {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(24));
    rng.random_ratio(7, 8).then_some(FEW_GROUP_PARTITIONS)
}

/// What clients do beside writing and reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extras {
    /// They write in transactions, too.
    pub moves_money: bool,
    /// They take jobs from a queue, too.
    pub shares_jobs: bool,
    /// Kafka-protocol clients run, too.
    pub kafka_clients: bool,
    /// Their topics are tiered.
    pub is_tiered: bool,
}

impl Extras {
    /// Nothing.
    pub const NONE: Self =
        Self { moves_money: false, shares_jobs: false, kafka_clients: false, is_tiered: false };

    /// Without those whose guarantees need a higher feature level.
    pub(super) fn at(self, level: FeatureLevel) -> Self {
        Self {
            moves_money: self.moves_money && level >= FeatureLevel::TRANSACTIONS,
            shares_jobs: self.shares_jobs && level >= FeatureLevel::TRANSACTIONS,
            kafka_clients: self.kafka_clients && level >= FeatureLevel::CLASSIC_GROUPS,
            is_tiered: self.is_tiered && level >= FeatureLevel::TIERING,
        }
    }

    /// What a seed says.
    #[must_use]
    pub(super) fn of(seed: u64) -> Self {
        // Independent of the plan, as above.
        let half = |turned| StdRng::seed_from_u64(!seed.rotate_left(turned)).random_ratio(1, 2);
        Self {
            moves_money: half(40),
            shares_jobs: half(48),
            kafka_clients: half(56),
            is_tiered: half(20) && half(28),
        }
    }
}

/// How names of hosts are resolved while there are faults.
#[must_use]
pub(super) fn resolver(seed: u64) -> Resolver {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(32));
    match rng.random_range(0..8) {
        0 => Resolver::Dead,
        1 => Resolver::Slow(rng.random_range(100..=2_000)),
        _ => Resolver::Quick,
    }
}

/// The connections of a seed.
#[must_use]
pub(super) fn links(seed: u64) -> Links {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(8));
    let tls = rng.random_ratio(1, 4);
    let is_slow = rng.random_ratio(if tls { 6 } else { 1 }, 8);
    let send_buffer = is_slow.then(|| rng.random_range(512..=4_096));
    Links { tls, send_buffer, delays_close: rng.random(), holds_requests: rng.random_ratio(1, 3) }
}

/// Inserts an [`Interruption`] for every two windows, at random positions.
pub(super) fn add_interruptions(seed: u64, plan: &mut Vec<Window>) {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(12));
    for _ in 0..plan.len() / 2 {
        let fault = Fault::Interruption(Interruption::draw(&mut rng));
        // The outage is over when its window starts, so delayed messages arrive undisturbed.
        let lasts = Duration::from_millis(WINDOW_MS.0);
        plan.insert(rng.random_range(0..=plan.len()), Window { fault, lasts });
    }
}

/// Inserts a [`Fault::Damage`] into half of the plans. A second could hit another node before the
/// first is repaired, which no guarantee covers. Without `node`, the target is a role.
pub(super) fn add_damage(seed: u64, plan: &mut Vec<Window>, node: Option<u64>, victims: usize) {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(36));
    if !plan.is_empty() && rng.random() {
        let damage = *Damage::ALL.choose(&mut rng).expect("there are some");
        let who = node.map_or(target(&mut rng, 3, 1), Target::Node);
        let ahead_days = *[-30, 0, 0, 30].choose(&mut rng).expect("there are some");
        let fault = Fault::Damage { who, victims, damage, ahead_days, seed: rng.random() };
        let lasts = Duration::from_millis(rng.random_range(WINDOW_MS.0..=WINDOW_MS.1));
        plan.insert(rng.random_range(0..=plan.len()), Window { fault, lasts });
    }
}

/// Inserts a [`Fault::Upgrade`] whose window is so short that the next fault may interrupt it.
pub(super) fn add_upgrade(seed: u64, plan: &mut Vec<Window>) {
    // Independent of the plan, as above.
    let mut rng = StdRng::seed_from_u64(!seed.rotate_left(44));
    let lasts = Duration::from_millis(rng.random_range(10..WINDOW_MS.0));
    // Older releases do not compare their clocks, so a wrong one delays retries beyond the run.
    let latest =
        plan.iter().position(|it| matches!(it.fault, Fault::Clock { .. })).unwrap_or(plan.len());
    plan.insert(rng.random_range(0..=latest), Window { fault: Fault::Upgrade, lasts });
}

/// The node options that depend on the faults.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) lag_ms: u64,
    pub(super) group_session_ms: u64,
}

impl Timeouts {
    /// Sessions are the shortest, so that a member's death is noticed within a run, unless commits are slow.
    pub(super) fn new(lag_ms: u64, plan: &[Window]) -> Self {
        let is_slow = plan
            .iter()
            .any(|it| matches!(it.fault, Fault::Degrade { how, .. } if how.slows_commits()));
        Self { lag_ms, group_session_ms: if is_slow { 30_000 } else { 4_000 } }
    }
}

/// One [`Fault::Degrade`] for every three windows. Consecutive seeds start with each kind in turn.
pub(super) fn degradations(seed: u64, nodes: u64, partitions: u32, windows: usize) -> Vec<Window> {
    let (mut rng, mut kind) = (StdRng::seed_from_u64(seed), seed);
    let window = |_| {
        let how = Degradation::ALL
            [std::mem::replace(&mut kind, rng.random()) as usize % Degradation::ALL.len()];
        let who = if rng.random_ratio(1, 3) {
            Target::Controller
        } else {
            target(&mut rng, nodes, partitions)
        };
        Window { fault: Fault::Degrade { who, how }, lasts: Duration::from_millis(WINDOW_MS.0) }
    };
    (0..windows.div_ceil(3)).map(window).collect()
}

/// The windows of a seed.
#[must_use]
pub fn plan(seed: u64, nodes: u64, partitions: u32, windows: usize) -> Vec<Window> {
    let mut rng = StdRng::seed_from_u64(seed);
    let window = |_| {
        let lasts = Duration::from_millis(rng.random_range(WINDOW_MS.0..=WINDOW_MS.1));
        Window { fault: fault(&mut rng, nodes, partitions), lasts }
    };
    (0..windows).map(window).collect()
}

fn target(rng: &mut StdRng, nodes: u64, partitions: u32) -> Target {
    let partition = rng.random_range(0..partitions);
    match rng.random_range(0..10) {
        0..3 => Target::Node(rng.random_range(1..=nodes)),
        3..5 => Target::Leader(partition),
        5..7 => Target::Follower(partition),
        7 => Target::LastInSync(partition),
        8 => Target::Controller,
        _ => Target::Coordinator,
    }
}

fn fault(rng: &mut StdRng, nodes: u64, partitions: u32) -> Fault {
    let who = target(rng, nodes, partitions);
    let one = rng.random_range(1..=nodes);
    let other = (one + rng.random_range(1..nodes) - 1) % nodes + 1;
    let (partition, seed) = (rng.random_range(0..partitions), rng.random());
    match rng.random_range(0..42) {
        0..9 => Fault::Calm,
        9..12 => Fault::Kill { who },
        12..15 => Fault::PowerLoss { who, seed },
        15 => Fault::PowerLossOfAll { seed, apart_ms: rng.random_range(0..=300) },
        16 => Fault::PowerLossAfterAcknowledgement { partition, seed },
        17..19 => Fault::Isolate { who },
        19 => Fault::Cut { one, other },
        20 => Fault::Mute { who },
        21 => Fault::Deaf { who },
        22 => Fault::Split { side: rng.random_range(1..(1 << nodes) - 1) },
        23 => Fault::Resets { who, every_ms: rng.random_range(50..=1_000) },
        24 => Fault::Slow { latency_ms: rng.random_range(10..=200) },
        25 => Fault::SlowDisks { ms: rng.random_range(20..=500) },
        26..28 => Fault::DiskErrors { who, one_in: rng.random_range(1..=200), seed },
        28 => Fault::FullDisk { who },
        29 => Fault::Clock { who, ahead_ms: rng.random_range(-SKEW_MS..=SKEW_MS) },
        30 => Fault::Join,
        31 => Fault::Leave,
        32..34 => Fault::Pause { who },
        34..36 => Fault::Stop { who },
        _ => Fault::Story(story::story(rng, partition)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_seed_is_one_plan_and_all_faults_occur() {
        assert_eq!(plan(7, 3, 3, 50), plan(7, 3, 3, 50));
        assert_ne!(plan(7, 3, 3, 50), plan(8, 3, 3, 50));
        let all = plan(1, 3, 3, 2_000);
        let names: BTreeSet<_> = all.iter().map(|window| window.fault.name()).collect();
        assert_eq!(names.len(), 20 + story::KINDS, "{names:?}");
        for window in all {
            match window.fault {
                Fault::Cut { one, other } => {
                    assert!(one != other && (1..=3).contains(&other), "{window}");
                }
                Fault::Split { side } => assert!((1..7).contains(&side), "{window}"),
                _ => {}
            }
        }
    }
}
