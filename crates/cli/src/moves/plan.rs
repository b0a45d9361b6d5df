//! Which replicas go where, so that nodes have the same share. A plan moves as little as it can,
//! and never puts a partition on fewer racks than before.
//!
//! Sizes do not count: a partition that is small today may be large tomorrow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A node that may have replicas.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) rack: Option<String>,
}

/// A partition and its replicas, the preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) replicas: Vec<u64>,
}

/// How many of something each node has.
type Loads = BTreeMap<u64, usize>;

pub(crate) struct Plan {
    racks: BTreeMap<u64, Option<String>>,
    places: Vec<Place>,
    /// Replicas of all partitions.
    loads: Loads,
    /// Replicas of each topic.
    topics: BTreeMap<String, Loads>,
}

impl Plan {
    /// Begins with the partitions as they are. Replicas on other than these nodes have to go.
    pub(crate) fn new(nodes: &[Node], places: Vec<Place>) -> Self {
        let racks = nodes.iter().map(|node| (node.id, node.rack.clone())).collect();
        let loads: Loads = nodes.iter().map(|node| (node.id, 0)).collect();
        let mut topics: BTreeMap<String, Loads> = BTreeMap::new();
        for place in &places {
            topics.entry(place.topic.clone()).or_insert_with(|| loads.clone());
        }
        let mut plan = Self { racks, places, loads, topics };
        for index in 0..plan.places.len() {
            let replicas = std::mem::take(&mut plan.places[index].replicas);
            plan.set(index, replicas);
        }
        plan
    }

    /// Puts a partition on these nodes.
    fn set(&mut self, index: usize, replicas: Vec<u64>) {
        let place = &mut self.places[index];
        let of_topic = self.topics.get_mut(&place.topic).expect("each topic has its loads");
        for loads in [&mut self.loads, of_topic] {
            for node in &place.replicas {
                loads.entry(*node).and_modify(|load| *load -= 1);
            }
            for node in &replicas {
                loads.entry(*node).and_modify(|load| *load += 1);
            }
        }
        place.replicas = replicas;
    }

    /// The partitions as planned, in the order in which they were given.
    pub(crate) fn places(&self) -> &[Place] {
        &self.places
    }

    /// Gives each partition so many replicas, on nodes that have few, and each node its share of
    /// all replicas and preferred leaders. `None` if there are not enough nodes.
    pub(crate) fn balance(&mut self) -> Option<()> {
        for index in 0..self.places.len() {
            self.resize(index, self.places[index].replicas.len())?;
        }
        while self.move_one().is_some() {}
        while self.lead_one().is_some() {}
        Some(())
    }

    /// Gives every partition so many replicas. `None` if there are not enough nodes.
    pub(crate) fn set_factor(&mut self, replicas: usize) -> Option<()> {
        (0..self.places.len()).try_for_each(|index| self.resize(index, replicas))
    }

    /// Replaces replicas on nodes that are not there, adds or removes some.
    fn resize(&mut self, index: usize, wanted: usize) -> Option<()> {
        let mut replicas = self.places[index].replicas.clone();
        for slot in 0..replicas.len() {
            if !self.racks.contains_key(&replicas[slot])
                && let Some(node) = self.best_new(index, &replicas)
            {
                replicas[slot] = node;
            }
        }
        replicas.retain(|node| self.racks.contains_key(node));
        while replicas.len() > wanted {
            replicas.remove(self.least_needed(&replicas));
        }
        while replicas.len() < wanted {
            replicas.push(self.best_new(index, &replicas)?);
        }
        if replicas != self.places[index].replicas {
            self.set(index, replicas);
        }
        Some(())
    }

    /// The node to take one more replica: on a rack of its own if there is one, with few replicas.
    fn best_new(&self, index: usize, replicas: &[u64]) -> Option<u64> {
        let of_topic = &self.topics[&self.places[index].topic];
        let free = self.racks.keys().filter(|node| !replicas.contains(node));
        free.copied().max_by_key(|node| {
            let with: Vec<u64> = replicas.iter().copied().chain([*node]).collect();
            (self.spread(&with), Reverse((self.loads[node], of_topic[node], *node)))
        })
    }

    /// The replica to give up, which is never the preferred leader: without it, the others are on
    /// most racks, and it relieves the node with most replicas.
    fn least_needed(&self, replicas: &[u64]) -> usize {
        let relief = |slot: &usize| {
            let others = replicas.iter().filter(|node| **node != replicas[*slot]);
            let others: Vec<u64> = others.copied().collect();
            (self.spread(&others), self.loads[&replicas[*slot]])
        };
        (1..replicas.len()).max_by_key(relief).unwrap_or(0)
    }

    /// Moves a replica from a node to one that has at least two fewer.
    fn move_one(&mut self) -> Option<()> {
        for (from, to) in pairs(&self.loads) {
            let fits = |place: &Place| {
                let after = replaced(&place.replicas, from, to)?;
                (self.spread(&after) >= self.spread(&place.replicas)).then_some(after)
            };
            // Of the topic that is spread most unevenly over the two.
            let uneven = |place: &Place| {
                let loads = &self.topics[&place.topic];
                loads[&from].saturating_sub(loads[&to])
            };
            let fitting = self.places.iter().enumerate().filter_map(|(at, p)| Some((at, fits(p)?)));
            let best = fitting.max_by_key(|(at, _)| (uneven(&self.places[*at]), Reverse(*at)));
            if let Some((at, after)) = best {
                self.set(at, after);
                return Some(());
            }
        }
        None
    }

    /// Makes another replica the preferred leader, on a node that leads at least two fewer. Copies
    /// nothing.
    fn lead_one(&mut self) -> Option<()> {
        let mut leads: Loads = self.racks.keys().map(|node| (*node, 0)).collect();
        for place in &self.places {
            *leads.entry(place.replicas[0]).or_default() += 1;
        }
        for (from, to) in pairs(&leads) {
            let has_both = |p: &&mut Place| p.replicas[0] == from && p.replicas.contains(&to);
            if let Some(place) = self.places.iter_mut().find(has_both) {
                let slot = place.replicas.iter().position(|node| *node == to)?;
                place.replicas.swap(0, slot);
                return Some(());
            }
        }
        None
    }

    /// On how many racks these nodes are.
    fn spread(&self, nodes: &[u64]) -> usize {
        nodes.iter().filter_map(|node| self.racks.get(node)).collect::<BTreeSet<_>>().len()
    }
}

/// Pairs of nodes of which one has at least two more than the other, the largest difference first.
fn pairs(loads: &Loads) -> Vec<(u64, u64)> {
    let both = loads.iter().flat_map(|from| loads.iter().map(move |to| (from, to)));
    let mut pairs: Vec<_> = both
        .filter(|(from, to)| *from.1 >= to.1 + 2)
        .map(|(f, t)| (f.1 - t.1, *f.0, *t.0))
        .collect();
    pairs.sort_by_key(|(more, from, to)| (Reverse(*more), *from, *to));
    pairs.into_iter().map(|(_, from, to)| (from, to)).collect()
}

/// The nodes with one in the place of another; `None` if that changes nothing or repeats one.
fn replaced(nodes: &[u64], from: u64, to: u64) -> Option<Vec<u64>> {
    let slot = nodes.iter().position(|node| *node == from)?;
    let mut after = nodes.to_vec();
    after[slot] = to;
    (!nodes.contains(&to)).then_some(after)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn nodes(racks: &[u8]) -> Vec<Node> {
        let node = |(id, rack): (u64, &u8)| Node { id, rack: Some(format!("r{rack}")) };
        (1..).zip(racks).map(node).collect()
    }

    fn places(count: u32, replicas: &[u64]) -> Vec<Place> {
        let place = |partition| Place {
            topic: format!("t{}", partition % 3),
            partition,
            replicas: replicas.to_vec(),
        };
        (0..count).map(place).collect()
    }

    fn changed(before: &[Place], plan: &Plan) -> usize {
        let moved = |(old, new): (&Place, &Place)| {
            new.replicas.iter().filter(|node| !old.replicas.contains(node)).count()
        };
        before.iter().zip(plan.places()).map(moved).sum()
    }

    #[test]
    fn a_new_node_gets_its_share_and_no_more_is_moved() {
        let before = places(12, &[1, 2, 3]);
        let mut plan = Plan::new(&nodes(&[1, 1, 1, 1]), before.clone());
        plan.balance().expect("enough nodes");
        assert_eq!(plan.loads.values().copied().collect::<Vec<_>>(), [9; 4]);
        assert_eq!(changed(&before, &plan), 9);
    }

    #[test]
    fn what_was_on_a_lost_node_goes_to_the_others() {
        let before = places(6, &[1, 2]);
        let mut plan = Plan::new(&nodes(&[1, 1, 1])[1..], before.clone());
        plan.balance().expect("enough nodes");
        assert!(plan.places().iter().all(|place| !place.replicas.contains(&1)));
        assert_eq!(changed(&before, &plan), 6);
        assert!(Plan::new(&nodes(&[1]), before).balance().is_none(), "one node is too few");
    }

    #[test]
    fn a_replica_more_goes_to_another_rack_and_one_less_leaves_the_leader() {
        let mut plan = Plan::new(&nodes(&[1, 1, 2]), places(2, &[1, 2]));
        plan.set_factor(3).expect("enough nodes");
        assert_eq!(plan.places()[0].replicas, [1, 2, 3]);
        plan.set_factor(2).expect("enough nodes");
        assert_eq!(plan.places()[0].replicas, [1, 3], "two racks");
        plan.set_factor(1).expect("enough nodes");
        assert_eq!(plan.places()[0].replicas, [1]);
        assert!(plan.set_factor(4).is_none());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn plans_are_even_and_keep_what_partitions_have(
            racks in prop::collection::vec(1_u8..4, 3..7),
            old in 2_usize..4,
            count in 1_u32..40,
        ) {
            let nodes = nodes(&racks);
            let at_first: Vec<u64> = (1..=old as u64).collect();
            let before = places(count, &at_first);
            let mut plan = Plan::new(&nodes, before.clone());
            plan.balance().expect("enough nodes");
            for (old, new) in before.iter().zip(plan.places()) {
                let distinct: BTreeSet<_> = new.replicas.iter().collect();
                prop_assert_eq!(distinct.len(), old.replicas.len());
                prop_assert!(plan.spread(&new.replicas) >= plan.spread(&old.replicas));
            }
            let loads = plan.loads.clone();
            if racks.iter().all(|rack| *rack == racks[0]) {
                let (least, most) = (loads.values().min(), loads.values().max());
                prop_assert!(most <= least.map(|least| least + 1).as_ref(), "{loads:?}");
            }
            let planned = plan.places().to_vec();
            plan.balance().expect("enough nodes");
            prop_assert_eq!(planned, plan.places(), "another look finds nothing to do");
        }
    }
}
