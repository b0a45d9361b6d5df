//! Enumerates the states of a leaderless partition, and runs the election for each.
//!
//! A case has whole logs, so that the checks do not depend on how the controller summarises them.

use crate::controller::log_comparison::{Evidence, Winner, compare};
use crate::controller::tests::world::World;
use crate::controller::{LogCondition, LogSummary};
use crate::image::{Broker, Image, Partition};
use crate::records::{AcceptedLoss, Durability, FeatureLevel, Reassignment};
use ottla_proto::{DirectoryId, LeaderEpoch, NodeId, PartitionId};
use std::sync::Arc;

/// The leader epoch of each record.
pub(super) type Records = &'static [u32];

/// Any two are equal, diverged, or one is a prefix of the other. The newer epoch is in the shorter log.
pub(super) const LOGS: [Records; 5] = [&[], &[1], &[1, 1], &[2], &[1, 2]];

const MAX_REPLICAS: u64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    Eligible,
    /// It was eligible until it lost power, or its disk was restored.
    FormerlyEligible,
    OutOfSync,
    /// A reassignment is adding it.
    Adding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Stopped,
    /// It is stopped, and an operator has given up its disk.
    Retired,
    /// It is running, and has not reported its log yet.
    Opening,
    Fenced,
    /// It has not restarted since it was in sync.
    Continuous,
    /// It restarted less than `election_wait_ms` ago.
    Restarted,
    Waited,
}

/// What a replica's files show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    Clean,
    Damaged,
    LostTail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) membership: Membership,
    pub(super) status: Status,
    pub(super) files: Files,
    pub(super) log: Records,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consent {
    None,
    AcceptLossCommand,
    UncleanElection,
    MemoryDurability,
    /// A recovery has accepted whatever the replicas lack.
    Recovery,
    RecoveryWithMemoryDurability,
    FeatureLevel6,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Case<'a> {
    /// In assignment order.
    pub(super) replicas: &'a [Replica],
    /// The highest offset that a replica has reported as committed.
    pub(super) committed: usize,
    pub(super) min_isr: usize,
    pub(super) consent: Consent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Clean,
    /// Unclean, but no loss is recorded.
    Repair,
    Loss,
}

/// The position of the new leader in the assignment, and the kind of the election.
pub(super) type Decision = Option<(usize, Outcome)>;

impl Replica {
    /// Whether it has reported its log, and can lead.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.status, Status::Continuous | Status::Restarted | Status::Waited)
    }

    pub(super) fn is_eligible(&self) -> bool {
        self.membership == Membership::Eligible
    }

    /// One image serves all cases, because the last digit of a node's id selects its registration.
    fn node(&self, position: usize) -> NodeId {
        let digit = match self.status {
            Status::Stopped | Status::Fenced => 1,
            Status::Retired => 2,
            _ => 0,
        };
        NodeId(10 * position as u64 + digit)
    }

    fn summary(&self) -> LogSummary {
        let mut epochs = Vec::from_iter(self.log.iter().map(|it| LeaderEpoch(*it)).zip(0..));
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        let condition = match (self.status, self.files) {
            (Status::Continuous, _) => LogCondition::Verified,
            (_, Files::Clean) => LogCondition::Reopened,
            _ => LogCondition::Suspect,
        };
        LogSummary {
            end: self.log.len() as u64,
            epochs,
            condition,
            has_waited: self.status != Status::Restarted,
            has_lost_tail: self.files == Files::LostTail,
            ..LogSummary::default()
        }
    }
}

/// The values that a sweep combines. More replicas leave time for fewer states of each.
struct Sweep {
    sizes: &'static [usize],
    states: Vec<Replica>,
    committed: &'static [usize],
    min_isr: &'static [usize],
    consents: &'static [Consent],
}

/// Stands for every combination of its values.
type Product<'a> = (&'a [Membership], &'a [Status], &'a [Files], &'a [Records]);

fn states(groups: &[Product<'_>]) -> Vec<Replica> {
    let mut all = Vec::new();
    for &(memberships, statuses, files, logs) in groups {
        for &membership in memberships {
            for &status in statuses {
                for &files in files {
                    all.extend(logs.iter().map(|&log| Replica { membership, status, files, log }));
                }
            }
        }
    }
    all
}

fn sweeps() -> [Sweep; 4] {
    use Files::{Clean, Damaged, LostTail};
    use Membership::{Adding, Eligible, FormerlyEligible, OutOfSync};
    use Status::{Continuous, Fenced, Opening, Restarted, Retired, Stopped, Waited};
    let (both, none) = (&[Eligible, OutOfSync][..], &LOGS[..1]);
    let up_to_three = Sweep {
        sizes: &[1, 2, 3],
        states: states(&[
            (both, &[Stopped, Retired, Opening], &[Clean], none),
            (both, &[Continuous], &[Clean], &[&[1]]),
            (both, &[Waited], &[Clean], &LOGS),
            (&[Eligible], &[Restarted, Fenced], &[Clean], &LOGS[..4]),
            (&[Eligible], &[Waited], &[Damaged, LostTail], &LOGS[1..4]),
            (&[OutOfSync], &[Restarted, Fenced], &[Clean], &[&[1, 1]]),
            (&[OutOfSync], &[Waited], &[Damaged], &[&[1, 1]]),
            (&[Eligible], &[Fenced], &[Damaged], &[&[1, 1]]),
        ]),
        committed: &[0, 1, 2],
        min_isr: &[1, 2],
        consents: &[Consent::None],
    };
    let four_and_five = Sweep {
        sizes: &[4, 5],
        states: states(&[
            (both, &[Stopped], &[Clean], none),
            (both, &[Waited], &[Clean], &LOGS[..4]),
            (&[Eligible], &[Restarted, Fenced], &[Clean], &[&[1]]),
            (&[Eligible], &[Waited], &[Damaged], &[&[1, 1]]),
        ]),
        committed: &[0, 1],
        min_isr: &[2, 3, 4],
        consents: &[Consent::None],
    };
    let six_and_seven = Sweep {
        sizes: &[6, 7],
        states: states(&[
            (both, &[Stopped], &[Clean], none),
            (both, &[Waited], &[Clean], none),
            (&[Eligible], &[Restarted], &[Clean], &[&[1]]),
        ]),
        committed: &[0],
        min_isr: &[3, 4, 5],
        consents: &[Consent::None],
    };
    let with_consent = Sweep {
        sizes: &[1, 2, 3],
        states: states(&[
            (&[Eligible, FormerlyEligible, OutOfSync], &[Stopped], &[Clean], none),
            (&[OutOfSync], &[Retired, Opening], &[Clean], none),
            (&[Eligible, FormerlyEligible], &[Restarted, Waited], &[Clean], &[&[1]]),
            (&[Eligible], &[Restarted, Waited], &[Damaged, LostTail], &[&[1, 1]]),
            (&[OutOfSync], &[Waited], &[Clean], &[&[1, 1], &[2]]),
            (&[Adding], &[Waited], &[Clean], none),
        ]),
        committed: &[0, 2],
        min_isr: &[2],
        consents: &[
            Consent::None,
            Consent::AcceptLossCommand,
            Consent::UncleanElection,
            Consent::MemoryDurability,
            Consent::Recovery,
            Consent::RecoveryWithMemoryDurability,
            Consent::FeatureLevel6,
        ],
    };
    [up_to_three, four_and_five, six_and_seven, with_consent]
}

/// Calls `check` with every case and the controller's decision.
pub(super) fn for_each(mut check: impl FnMut(&Case<'_>, Decision)) {
    let base = World::new().image;
    let (id, template) = base.partitions.get_min().expect("a partition");
    for sweep in sweeps() {
        let mut images = Vec::new();
        for &min_isr in sweep.min_isr {
            let with = |&consent| (min_isr, consent, image(&base, *id, min_isr, consent));
            images.extend(sweep.consents.iter().map(with));
        }
        let mut visit = |replicas: &[Replica]| {
            let partition = partition(template, replicas);
            let summaries = Vec::from_iter(replicas.iter().map(Replica::summary));
            let mut evidence = Evidence::default();
            for (at, replica) in replicas.iter().enumerate() {
                if replica.is_running() {
                    evidence.candidates.push((replica.node(at), &summaries[at]));
                } else if replica.status == Status::Fenced {
                    evidence.fenced.push((replica.node(at), &summaries[at]));
                }
            }
            for &committed in sweep.committed {
                evidence.committed = committed as u64;
                for &(min_isr, consent, ref image) in &images {
                    let is_forced = consent == Consent::AcceptLossCommand;
                    let winner = compare(image, *id, &partition, &evidence, is_forced);
                    check(&Case { replicas, committed, min_isr, consent }, winner.map(decision));
                }
            }
        };
        for &size in sweep.sizes {
            combinations(&sweep.states, size, &mut Vec::new(), &mut visit);
        }
    }
}

/// Visits each multiset of `size` states in both directions, so any two states occur in either order.
fn combinations(
    states: &[Replica],
    size: usize,
    chosen: &mut Vec<Replica>,
    visit: &mut impl FnMut(&[Replica]),
) {
    if chosen.len() < size {
        for (at, state) in states.iter().enumerate() {
            chosen.push(*state);
            combinations(&states[at..], size, chosen, visit);
            chosen.pop();
        }
    } else if chosen.iter().any(|it| it.membership != Membership::Adding) {
        visit(chosen);
        visit(&Vec::from_iter(chosen.iter().rev().copied()));
    }
}

fn decision(winner: Winner) -> (usize, Outcome) {
    let outcome = match (winner.is_complete, winner.is_loss) {
        (true, false) => Outcome::Clean,
        (false, false) => Outcome::Repair,
        (false, true) => Outcome::Loss,
        (true, true) => panic!("a clean election records a loss"),
    };
    (usize::try_from(winner.node.0 / 10).expect("small"), outcome)
}

fn partition(template: &Partition, replicas: &[Replica]) -> Partition {
    let nodes = |selects: fn(Membership) -> bool| {
        let selected = replicas.iter().enumerate().filter(|(_, it)| selects(it.membership));
        Vec::from_iter(selected.map(|(at, it)| it.node(at)))
    };
    let (from, to) = (nodes(|it| it != Membership::Adding), nodes(|_| true));
    let mut last_known_elr = nodes(|it| it == Membership::FormerlyEligible);
    Partition {
        replicas: to.clone(),
        reassignment: (from != to).then_some(Reassignment { from, to, reason: None }),
        isr: Vec::new(),
        elr: nodes(|it| it == Membership::Eligible),
        last_leader: last_known_elr.pop(),
        last_known_elr,
        leader: None,
        ..*template
    }
}

fn image(base: &Image, id: PartitionId, min_isr: usize, consent: Consent) -> Image {
    let mut image = base.clone();
    let (_, template) = base.brokers.get_min().expect("a broker");
    for node in (0..10 * MAX_REPLICAS).filter(|it| it % 10 <= 2) {
        let (node_id, directory) = (NodeId(node), DirectoryId(uuid::Uuid::from_u128(node.into())));
        let fenced = node % 10 > 0;
        let broker = Broker { node_id, directory, fenced, ..Broker::clone(template) };
        image.brokers.insert(node_id, Arc::new(broker));
        if node % 10 == 2 {
            image.retired_directories.insert(directory, node_id);
        }
    }
    let config = &mut Arc::make_mut(&mut image.topics[&id.topic]).config;
    config.min_insync_replicas = min_isr.try_into().expect("small");
    config.unclean_leader_election_enable = consent == Consent::UncleanElection;
    if matches!(consent, Consent::MemoryDurability | Consent::RecoveryWithMemoryDurability) {
        config.durability = Durability::Memory;
    }
    if matches!(consent, Consent::Recovery | Consent::RecoveryWithMemoryDurability) {
        image.losses.0.insert(id, vec![AcceptedLoss::default()]);
    }
    if consent == Consent::FeatureLevel6 {
        image.feature_level = FeatureLevel::SAFE_RECOVERY;
    }
    image
}
