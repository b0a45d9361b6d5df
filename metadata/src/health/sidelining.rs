//! Decides on the controller which running brokers to keep fenced, because they hold up the others.
//!
//! It is separate from the controller's own state, because it must work while that waits for a hung
//! disk. Time advances by ticks, as in `standing`.

use super::PROBE_MS;
use super::latch::Latch;
use crate::image::Image;
use ottla_proto::{MetadataOffset, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// How long a link between two running nodes must fail. It exceeds the time for which one node's pings
/// can disagree with another's about a peer that has just stopped or started.
const LINK_DOWN_MS: u64 = 3_500;

/// The age at which a report no longer shows that its broker is running.
const REPORT_LIFETIME_MS: u64 = 1_500;

/// Time without heartbeats from a majority after which the controller resigns.
const UNHEARD_MS: u64 = 3_000;

/// How a disk responds. Later is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskState {
    /// Syncs complete in time.
    #[default]
    Responsive,
    /// Syncs take long enough to delay Raft's heartbeats.
    Lagging,
    /// Every sync takes very long.
    Slow,
    /// A sync does not complete.
    Hung,
}

/// What a broker reports with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fitness {
    pub(crate) disks: DiskState,
    /// The peers that failed its latest ping. `None` if it sends no pings.
    pub(crate) unreachable: Option<BTreeSet<NodeId>>,
}

/// Why a broker is sidelined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    SlowDisk,
    HungDisk,
    /// The first node cannot reach the second.
    Link(NodeId, NodeId),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowDisk => f.write_str("a disk is very slow"),
            Self::HungDisk => f.write_str("a disk hangs, or the node cannot apply metadata"),
            Self::Link(from, to) => write!(f, "node {from} cannot reach node {to}"),
        }
    }
}

/// The cluster as the controller sees it.
pub(crate) struct Roster {
    pub(crate) controller: NodeId,
    pub(crate) voters: Vec<NodeId>,
    /// Whether each registered broker is fenced.
    pub(crate) brokers: BTreeMap<NodeId, bool>,
    /// Extends all timeouts.
    pub(crate) slack_ms: u64,
}

impl Roster {
    fn is_majority(&self, includes: impl Fn(&NodeId) -> bool) -> bool {
        self.voters.iter().filter(|voter| includes(voter)).count() > self.voters.len() / 2
    }
}

/// The state of one term.
#[derive(Debug, Default)]
pub(crate) struct Arbiter {
    now_ms: u64,
    reports: BTreeMap<NodeId, (u64, Fitness)>,
    /// When each node last pinged this one.
    pings: BTreeMap<NodeId, u64>,
    links: BTreeMap<(NodeId, NodeId), Latch>,
    /// The number of partitions that cannot commit without each node.
    dependents: BTreeMap<NodeId, usize>,
    counted_at: MetadataOffset,
}

impl Arbiter {
    pub(crate) fn receive(&mut self, node: NodeId, fitness: Fitness) {
        self.reports.insert(node, (self.now_ms, fitness));
    }

    /// A node that nobody can reach does not learn of a new controller, and shows only by its pings.
    pub(crate) fn pinged_by(&mut self, node: NodeId) {
        self.pings.insert(node, self.now_ms);
    }

    fn report(&self, node: NodeId, within_ms: u64) -> Option<&Fitness> {
        let (at_ms, fitness) = self.reports.get(&node)?;
        (self.now_ms - at_ms <= within_ms).then_some(fitness)
    }

    fn unreachable_from(&self, roster: &Roster, node: NodeId) -> Option<&BTreeSet<NodeId>> {
        self.report(node, REPORT_LIFETIME_MS + roster.slack_ms)?.unreachable.as_ref()
    }

    /// Whether the node sends pings or heartbeats, or responds to a broker that does.
    fn is_running(&self, roster: &Roster, node: NodeId) -> bool {
        let mut lists = roster.brokers.keys().filter_map(|it| self.unreachable_from(roster, *it));
        self.pings.contains_key(&node) || lists.any(|unreachable| !unreachable.contains(&node))
    }

    pub(crate) fn tick(&mut self, roster: &Roster) {
        self.now_ms += PROBE_MS;
        let is_known = |node: &NodeId| roster.brokers.contains_key(node);
        self.reports.retain(|node, _| is_known(node) || roster.voters.contains(node));
        self.pings.retain(|_, at_ms| self.now_ms - *at_ms <= REPORT_LIFETIME_MS + roster.slack_ms);
        let mut failing = BTreeSet::new();
        for &from in roster.brokers.keys() {
            let peers = self.unreachable_from(roster, from).into_iter().flatten();
            failing.extend(peers.filter(|to| self.is_running(roster, **to)).map(|to| (from, *to)));
            // A broker that cannot reach the controller cannot report it either.
            let is_silent = self.report(from, REPORT_LIFETIME_MS + roster.slack_ms).is_none();
            if is_silent && !self.pings.contains_key(&from) && self.is_running(roster, from) {
                failing.insert((from, roster.controller));
            }
        }
        failing.iter().for_each(|link| _ = self.links.entry(*link).or_default());
        self.links.retain(|link, latch| {
            latch.update(failing.contains(link), LINK_DOWN_MS + roster.slack_ms, self.now_ms);
            is_known(&link.0) && is_known(&link.1)
        });
    }

    /// Counts the partitions that depend on each node, while a link is broken.
    pub(crate) fn count_dependents(&mut self, image: &Image) {
        if self.broken_links().next().is_none() || self.counted_at == image.offset {
            return;
        }
        (self.dependents, self.counted_at) = (BTreeMap::new(), image.offset);
        for (id, partition) in &image.partitions {
            // With the ELR, a node's count stays the same once it is fenced, so the choice is stable.
            if Some(partition.isr.len()) <= image.effective_min_isr(*id) {
                for node in partition.isr.iter().chain(&partition.elr) {
                    *self.dependents.entry(*node).or_default() += 1;
                }
            }
        }
    }

    /// Whether a majority was heard recently, and `margin_ms` after the node fell silent. If not, the
    /// controller is more likely at fault than the node.
    pub(crate) fn confirms_silence(&self, roster: &Roster, node: NodeId, margin_ms: u64) -> bool {
        let heard_ms = |node: &NodeId| self.reports.get(node).map(|(at_ms, _)| *at_ms);
        let since_ms = heard_ms(&node).map(|at_ms| at_ms + margin_ms);
        self.hears_majority(roster, margin_ms)
            && roster.is_majority(|it| *it == roster.controller || heard_ms(it) >= since_ms)
    }

    fn hears_majority(&self, roster: &Roster, within_ms: u64) -> bool {
        let within_ms = within_ms + roster.slack_ms;
        roster.is_majority(|it| *it == roster.controller || self.report(*it, within_ms).is_some())
    }

    pub(crate) fn should_resign(&self, roster: &Roster) -> bool {
        let has_waited = self.now_ms > UNHEARD_MS + roster.slack_ms;
        (has_waited && !self.hears_majority(roster, UNHEARD_MS))
            || self.sidelined(roster).contains_key(&roster.controller)
    }

    pub(crate) fn broken_links(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.links.iter().filter(|(_, latch)| latch.is_set).map(|(link, _)| *link)
    }

    /// The brokers to keep fenced: none, unless the remaining ones can do without them.
    pub(crate) fn sidelined(&self, roster: &Roster) -> BTreeMap<NodeId, Cause> {
        let is_up = |node: &NodeId| !roster.brokers[node] || self.is_running(roster, *node);
        let mut rest: BTreeSet<NodeId> = roster.brokers.keys().copied().filter(is_up).collect();
        let disks = |node: &NodeId| self.reports.get(node).map(|(_, fitness)| fitness.disks);
        let hung = rest.extract_if(.., |node| disks(node) == Some(DiskState::Hung));
        let mut causes: BTreeMap<_, _> = hung.map(|node| (node, Cause::HungDisk)).collect();
        while let Some((node, cause)) = self.worst_connected(roster, &rest) {
            rest.remove(&node);
            causes.insert(node, cause);
        }
        // A slow replica is better than too few, so it must be the cluster's only problem.
        let slow = rest.iter().copied().filter(|node| disks(node) == Some(DiskState::Slow));
        if let [node] = slow.collect::<Vec<_>>()[..]
            && rest.len() == roster.brokers.len()
        {
            causes.insert(node, Cause::SlowDisk);
        }
        let is_fit = |node: &NodeId| rest.contains(node) && disks(node) != Some(DiskState::Slow);
        if !roster.is_majority(is_fit) || rest.len() <= causes.len() {
            causes.clear();
        }
        causes
    }

    /// The node with broken links to the most others. A tie goes to the one that is cheapest to lose.
    fn worst_connected(
        &self,
        roster: &Roster,
        among: &BTreeSet<NodeId>,
    ) -> Option<(NodeId, Cause)> {
        let links =
            || self.broken_links().filter(|it| among.contains(&it.0) && among.contains(&it.1));
        let ends = links().flat_map(|(from, to)| [(from, from, to), (to, from, to)]);
        let (node, from, to) = ends.max_by_key(|&(node, _, to)| {
            let own = links().filter(|link| link.0 == node || link.1 == node);
            let affected: BTreeSet<NodeId> = own.flat_map(<[_; 2]>::from).collect();
            let (cost, is_learner) = (self.dependents.get(&node), !roster.voters.contains(&node));
            (
                affected.len(),
                Reverse(cost),
                is_learner,
                roster.brokers[&node],
                node != roster.controller,
                node == to,
                node,
            )
        })?;
        Some((node, Cause::Link(from, to)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs node 1's arbiter for ten seconds. Each node is healthy (`.`), `s`low, `h`ung, `d`ead, or
    /// `n`eeded for a minimum ISR.
    fn decide(nodes: &str, broken: &[(u64, u64)]) -> (Vec<u64>, bool) {
        let states = || (1..).zip(nodes.chars());
        let is_silent = |id, state| state == 'd' || broken.contains(&(id, 1));
        let brokers = states().map(|(id, state)| (NodeId(id), is_silent(id, state))).collect();
        let voters = states().map(|(id, _)| NodeId(id)).collect();
        let roster = Roster { controller: NodeId(1), voters, brokers, slack_ms: 0 };
        let dependents = states().filter(|it| it.1 == 'n').map(|(id, _)| (NodeId(id), 1)).collect();
        let mut arbiter = Arbiter { dependents, ..Arbiter::default() };
        for _ in 0..10_000 / PROBE_MS {
            for (id, state) in states().filter(|(id, state)| !is_silent(*id, *state)) {
                let failed = states().filter(|(to, it)| *it == 'd' || broken.contains(&(id, *to)));
                let disks = match state {
                    's' => DiskState::Slow,
                    'h' => DiskState::Hung,
                    _ => DiskState::Responsive,
                };
                let unreachable = Some(failed.map(|(to, _)| NodeId(to)).collect());
                arbiter.receive(NodeId(id), Fitness { disks, unreachable });
            }
            arbiter.tick(&roster);
        }
        (arbiter.sidelined(&roster).keys().map(|it| it.0).collect(), arbiter.should_resign(&roster))
    }

    #[test]
    fn bad_disks_are_sidelined_only_if_the_others_can_take_over() {
        assert_eq!(decide(".h.", &[]), (vec![2], false));
        assert_eq!(decide("s..", &[]), (vec![1], true));
        assert_eq!(decide(".hh..", &[]), (vec![2, 3], false));
        assert_eq!(decide(".hd..", &[]), (vec![2], false));
        for nodes in ["h", ".h", "sss", "hhh", "hss", ".hh", ".sd", ".ss..", ".sd..", "...dd"] {
            assert_eq!(decide(nodes, &[]), (vec![], false), "{nodes}");
        }
    }

    #[test]
    fn few_nodes_are_sidelined_to_leave_the_rest_fully_connected() {
        assert_eq!(decide("...", &[(3, 2)]), (vec![2], false));
        assert_eq!(decide("nn.", &[(3, 2)]), (vec![3], false));
        assert_eq!(decide("...", &[(2, 3), (3, 2)]), (vec![3], false));
        assert_eq!(decide("...", &[(1, 2), (2, 1)]), (vec![2], false));
        assert_eq!(decide(".....", &[(2, 3), (2, 4)]), (vec![2], false));
        assert_eq!(decide(".....", &[(2, 3), (4, 5)]), (vec![3, 5], false));
        assert_eq!(decide(".....", &[(1, 2), (2, 1), (1, 3), (3, 1)]), (vec![1], true));
        assert_eq!(decide("...dd", &[(2, 3)]), (vec![], false));
    }

    #[test]
    fn nodes_that_fall_silent_together_are_not_blamed_whatever_the_slack() {
        let voters = [1, 2, 3].map(NodeId).to_vec();
        let roster =
            Roster { controller: NodeId(1), voters, brokers: BTreeMap::new(), slack_ms: 5_000 };
        let mut arbiter = Arbiter::default();
        roster.voters.iter().for_each(|node| arbiter.receive(*node, Fitness::default()));
        (0..10).for_each(|_| arbiter.tick(&roster));
        assert!(!arbiter.confirms_silence(&roster, NodeId(2), 200));
        arbiter.receive(NodeId(3), Fitness::default());
        assert!(arbiter.confirms_silence(&roster, NodeId(2), 200));
    }

    #[test]
    fn a_controller_that_a_majority_cannot_reach_resigns() {
        assert_eq!(decide("...", &[(2, 1), (3, 1)]), (vec![1], true));
        assert_eq!(decide("...", &[(2, 1)]), (vec![2], false));
        assert_eq!(decide(".....", &[(2, 1), (3, 1)]), (vec![1], true));
    }
}
