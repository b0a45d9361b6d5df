//! Places the replicas of new partitions.
//!
//! New partitions are placed round-robin over racks, then over the brokers of each rack, in an
//! order drawn from the command's seed.
//!
//! - No node has two replicas of a partition.
//! - The first replica, the preferred leader, is on an active broker.
//! - The replicas of a partition are in as many racks as possible, even if that puts more on
//!   the brokers of a small rack.
//! - Within a rack, active brokers come first.
//! - Brokers with crowded disks get none, if the others suffice for these rules.
//! - The order is shuffled again after each round over the active brokers. So when a broker dies,
//!   its leaderships are spread over all others and do not all go to the next one.

use crate::image::Image;
use ottla_proto::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A broker that can be given replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    pub(crate) rack: Option<String>,
    pub(crate) active: bool,
    pub(crate) is_crowded: bool,
}

/// Every registered broker except those that are being drained.
pub(crate) fn candidates(image: &Image) -> Vec<Candidate> {
    image
        .brokers
        .values()
        .filter(|broker| !image.draining.contains(&broker.node_id))
        .map(|broker| Candidate {
            node: broker.node_id,
            rack: broker.rack.clone(),
            active: broker.is_active(),
            is_crowded: image.placement.pressure(broker.node_id).is_some_and(|it| it.is_crowded),
        })
        .collect()
}

/// One rack: nodes in their current order.
#[derive(Clone, Debug, Default)]
struct Rack {
    active: Vec<NodeId>,
    inactive: Vec<NodeId>,
}

/// The replicas of each partition.
///
/// At least one candidate must be active, and there must be as many candidates
/// as replicas; the caller has checked both.
pub(crate) fn place(
    candidates: &[Candidate],
    partitions: u32,
    replication_factor: usize,
    seed: u64,
) -> Vec<Vec<NodeId>> {
    let uncrowded = without_crowded(candidates, replication_factor);
    let candidates = uncrowded.as_deref().unwrap_or(candidates);
    let active = candidates.iter().filter(|candidate| candidate.active).count();
    assert!(active > 0, "somebody must be able to lead");
    assert!(replication_factor <= candidates.len(), "one replica for each node at most");
    let mut racks = by_rack(candidates);
    let mut numbers = Numbers(seed);
    let mut turn = 0;
    let mut placed = Vec::new();
    for _ in 0..partitions {
        if turn == 0 {
            redraw(&mut racks, &mut numbers);
        }
        placed.push(place_one(&racks, turn, replication_factor));
        turn = (turn + 1) % active;
    }
    placed
}

/// `None` if that would cost a partition a rack or an active replica.
fn without_crowded(all: &[Candidate], factor: usize) -> Option<Vec<Candidate>> {
    let racks = |nodes: &[Candidate]| {
        BTreeSet::from_iter(nodes.iter().map(|it| &it.rack)).len().min(factor)
    };
    let rest = Vec::from_iter(all.iter().filter(|it| !it.is_crowded).cloned());
    (rest.iter().filter(|it| it.active).count() >= factor && racks(&rest) == racks(all))
        .then_some(rest)
}

fn by_rack(candidates: &[Candidate]) -> Vec<Rack> {
    let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
    for candidate in candidates {
        let rack = racks.entry(candidate.rack.as_deref()).or_default();
        let list = if candidate.active { &mut rack.active } else { &mut rack.inactive };
        list.push(candidate.node);
    }
    racks.into_values().collect()
}

fn redraw(racks: &mut [Rack], numbers: &mut Numbers) {
    for rack in racks.iter_mut() {
        numbers.shuffle(&mut rack.active);
        numbers.shuffle(&mut rack.inactive);
    }
    numbers.shuffle(racks);
}

fn place_one(racks: &[Rack], turn: usize, replication_factor: usize) -> Vec<NodeId> {
    // The n-th round of a rack starts with its n-th broker.
    let lap = turn / racks.len();
    let mut queues: Vec<_> = racks.iter().map(|rack| rack.queue(lap)).collect();
    let in_turn = |step: usize| (turn + step) % racks.len();
    let first = (0..racks.len())
        .map(in_turn)
        .find(|&rack| !racks[rack].active.is_empty())
        .expect("the caller has an active broker");
    let mut replicas: Vec<NodeId> = queues[first].next().into_iter().collect();
    let mut rack = first;
    while replicas.len() < replication_factor {
        rack = (rack + 1) % racks.len();
        replicas.extend(queues[rack].next());
    }
    replicas
}

impl Rack {
    /// Its brokers, active ones first, each list rotated by `lap`.
    fn queue(&self, lap: usize) -> impl Iterator<Item = NodeId> {
        rotated(&self.active, lap).chain(rotated(&self.inactive, lap))
    }
}

fn rotated(nodes: &[NodeId], by: usize) -> impl Iterator<Item = NodeId> {
    let start = by.checked_rem(nodes.len()).unwrap_or(0);
    nodes.iter().cycle().skip(start).take(nodes.len()).copied()
}

/// SplitMix64: a few arithmetic steps give well-mixed numbers from any seed.
pub(super) struct Numbers(pub(super) u64);

impl Numbers {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Fisher–Yates. The bias of the remainder is below 2^-50 for any list
    /// that fits into memory.
    fn shuffle<T>(&mut self, list: &mut [T]) {
        for end in (1..list.len()).rev() {
            let pick = self.next() % (end as u64 + 1);
            list.swap(end, usize::try_from(pick).expect("at most the length of a list"));
        }
    }
}
