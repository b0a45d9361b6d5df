//! Where the model checker begins: histories that are dangerous already, so that few
//! more events show whether the rules hold. Each is made of events like any other.

use super::happen::Action;
use super::said::Said;
use super::world::{World, index_of};

/// Rounds after which nothing is left to do, and more events than any step here takes.
const QUIET: u32 = 6;

/// Records that are pushed at once: all there are.
const ALL: usize = 8;

/// The beginning of a history, of the *leader* and two followers, the *second* and the
/// *third*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Situation {
    /// All are in sync and idle.
    Healthy,
    /// A record is on all. On the leader and the third it is not on stable storage yet;
    /// the second has acknowledged it.
    Written,
    /// The third is back, still fenced, and lacks the record that the two others have
    /// committed meanwhile.
    OneBehind,
    /// The third has caught up, and the proposal to add it is on its way.
    Joining,
    /// The third lacks a record that the two others have committed; and then the leader
    /// has lost power. The second is elected, and does not know it yet. What was
    /// committed is beyond the watermark that it knows.
    Elected,
    /// The leader is fenced, and has a record that nobody else has, and that is on its
    /// way to the third, which follows the second already.
    Diverged,
    /// The third has lost power and is back, before its leader has heard of either.
    Restarted,
    /// In page caches only: a record that all have acknowledged.
    Cached,
    /// The same with a third that has caught up, was proposed, and then lost power and what
    /// it had. It is back; the proposal is on its way still.
    JoiningAgain,
    /// The leader and the third have committed a record in their page caches. From now on
    /// `durability` is `disk`, and nobody but the controller has heard of it.
    Hardened,
    /// The leader and the second have committed a record, and then lost power. The third lacks
    /// the record and is running.
    Leaderless,
}

impl Situation {
    pub(super) fn world(self) -> World {
        // Refused requests are repeated at once: no time passes but on purpose.
        let memory = matches!(self, Self::Cached | Self::JoiningAgain | Self::Hardened);
        let mut world = World::new(memory, 0, ottla_metadata::records::FeatureLevel::NEWEST);
        world.act(Action::Rounds(QUIET));
        let order: Vec<usize> = world.partition().replicas.iter().map(|n| index_of(*n)).collect();
        let [leader, second, third] = order[..] else { panic!("three replicas") };
        match self {
            Self::Healthy => {}
            Self::Written => world.write(leader, &[second, third], &[second]),
            Self::OneBehind => world.leave_behind(leader, second, third),
            Self::Joining => world.propose(leader, second, third),
            Self::Elected => {
                world.play([crash(third, true), Action::Rounds(QUIET)]);
                world.write(leader, &[second], &[leader, second]);
                assert_eq!(world.acknowledged.len(), 1, "committed: {}", world.describe());
                world.play([crash(leader, true), Action::Restart(third)]);
            }
            Self::Diverged => world.diverge(leader, second, third),
            Self::Restarted => world.play([crash(third, false), Action::Restart(third)]),
            Self::Cached => world.commit_cached(leader, &[second, third]),
            Self::JoiningAgain => {
                world.propose(leader, second, third);
                world.play([crash(third, false), Action::Restart(third)]);
            }
            Self::Hardened => {
                world.play([Action::Fence(second), Action::Rounds(QUIET)]);
                world.commit_cached(leader, &[third]);
                world.play([Action::Durability("disk")]);
            }
            Self::Leaderless => {
                world.leave_behind(leader, second, third);
                world.play([crash(leader, true), crash(second, true)]);
                world.play([Action::Unfence(third), Action::Tell { node: third, newest: true }]);
                world.network.clear();
            }
        }
        world
    }
}

fn crash(node: usize, noticed: bool) -> Action {
    Action::Crash { node, kept: 0, noticed }
}

impl World {
    fn play<const N: usize>(&mut self, actions: [Action; N]) {
        for action in actions {
            self.happen_at_once(action);
        }
    }

    fn deliver_all(&mut self) {
        while !self.network.is_empty() {
            self.play([Action::Deliver(0)]);
        }
    }

    /// A record, on stable storage of some.
    fn write(&mut self, leader: usize, to: &[usize], synced: &[usize]) {
        self.play([Action::Produce { node: leader, all: true }]);
        for follower in to {
            self.play([Action::Push { from: leader, to: self.nodes[*follower].id, most: ALL }]);
        }
        self.deliver_all();
        for node in synced {
            self.play([Action::Sync(*node)]);
        }
        self.deliver_all();
    }

    fn commit_cached(&mut self, leader: usize, to: &[usize]) {
        self.write(leader, to, &[]);
        assert_eq!(self.acknowledged.len(), 1, "committed: {}", self.describe());
    }

    fn leave_behind(&mut self, leader: usize, second: usize, third: usize) {
        self.play([crash(third, true), Action::Rounds(QUIET)]);
        self.write(leader, &[second], &[leader, second]);
        self.play([Action::Rounds(QUIET), Action::Restart(third)]);
    }

    /// The third catches up, until the leader proposes it.
    fn propose(&mut self, leader: usize, second: usize, third: usize) {
        self.leave_behind(leader, second, third);
        self.play([Action::Unfence(third), Action::Tell { node: leader, newest: true }]);
        self.deliver_all();
        self.play([Action::Push { from: leader, to: self.nodes[third].id, most: ALL }]);
        for _ in 0..QUIET {
            match &self.network[..] {
                [] => self.play([Action::Sync(third)]),
                [message] if matches!(message.said, Said::Propose { .. }) => return,
                _ => self.play([Action::Deliver(0)]),
            }
        }
        panic!("the leader proposes nobody: {}", self.describe());
    }

    fn diverge(&mut self, leader: usize, second: usize, third: usize) {
        self.write(leader, &[second, third], &[leader, second, third]);
        self.play([Action::Rounds(QUIET), Action::Produce { node: leader, all: true }]);
        self.play([Action::Push { from: leader, to: self.nodes[third].id, most: ALL }]);
        let late = self.network.remove(0);
        self.play([Action::Fence(leader)]);
        for node in [second, third] {
            self.play([Action::Tell { node, newest: true }]);
        }
        self.deliver_all();
        self.network.push(late);
    }
}
