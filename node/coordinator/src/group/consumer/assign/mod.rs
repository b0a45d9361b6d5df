//! Assignors: which member is to read which partition.

mod balanced;
mod range;
#[cfg(test)]
mod tests;

use crate::group::consumer::ids::MemberId;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// How partitions are shared among members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Assignor {
    /// Equal shares, as far as subscriptions allow. Members get partitions with a replica in
    /// their rack where the balance allows it, and otherwise keep what they have.
    #[default]
    Uniform,
    /// Equal shares with the fewest moves. Racks decide only about partitions that have to
    /// move.
    Sticky,
    /// Neighbouring partitions of each topic to one member, in the order of member ids. So the
    /// same partitions of topics with equally many partitions and the same readers go to one
    /// member.
    Range,
}

impl Assignor {
    /// Every assignor.
    pub const ALL: [Self; 3] = [Self::Uniform, Self::Sticky, Self::Range];

    /// Its name in requests.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Sticky => "sticky",
            Self::Range => "range",
        }
    }

    /// The assignor of this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|assignor| assignor.name() == name)
    }
}

/// What an assignor needs to know of a member.
#[derive(Clone, Debug, Default)]
pub(super) struct Reader {
    pub(super) rack: Option<String>,
    /// The existing topics that it subscribes to.
    pub(super) topics: BTreeSet<TopicId>,
    /// Its target so far.
    pub(super) before: BTreeSet<PartitionId>,
}

/// The input of an assignor.
pub(super) struct Shares<'a> {
    pub(super) readers: BTreeMap<MemberId, Reader>,
    /// Subscribed topics, with their numbers of partitions.
    pub(super) topics: &'a BTreeMap<TopicId, u32>,
    /// Whether a partition has a replica in this rack.
    pub(super) is_in_rack: &'a dyn Fn(PartitionId, &str) -> bool,
}

/// Each member's partitions. Every partition of every subscribed topic goes to exactly one of
/// the topic's readers.
pub(super) type Target = BTreeMap<MemberId, BTreeSet<PartitionId>>;

impl Shares<'_> {
    pub(super) fn assign(&self, assignor: Assignor) -> Target {
        match assignor {
            Assignor::Uniform => balanced::assign(self, true),
            Assignor::Sticky => balanced::assign(self, false),
            Assignor::Range => range::assign(self),
        }
    }

    fn readers_of(&self, topic: TopicId) -> impl Iterator<Item = &MemberId> {
        let reads = move |(_, reader): &(&MemberId, &Reader)| reader.topics.contains(&topic);
        self.readers.iter().filter(reads).map(|(member, _)| member)
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let of = |(topic, count): (&TopicId, &u32)| {
            let topic = *topic;
            (0..*count).map(move |index| PartitionId { topic, index })
        };
        self.topics.iter().flat_map(of)
    }
}
