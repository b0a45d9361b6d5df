//! Equal shares, as far as subscriptions allow, with few moves.
//!
//! Members keep what they have. Free partitions go to the member with the fewest. Then
//! partitions move from a member to one that has at least two fewer, until there is none. Each
//! such move lowers the sum of the squared loads, so this ends.
//!
//! A coordinator does this whenever a member joins or leaves, for many groups. So members are
//! numbers here, and the one with the fewest is never searched for among all.

use super::{Reader, Shares, Target};
use crate::group::consumer::ids::MemberId;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// With `racks_first`, kept partitions move, too, if another member can read them in its own
/// rack at the same balance.
pub(super) fn assign(shares: &Shares<'_>, racks_first: bool) -> Target {
    let mut draft = Draft::keeping_what_is_there(shares);
    draft.hand_out();
    draft.level();
    let in_racks = shares.readers.values().any(|reader| reader.rack.is_some());
    // Each swap brings a partition nearer to its reader, so this ends.
    while racks_first && in_racks && draft.bring_near() {}
    draft.target()
}

/// A member's index, in the order of names.
type MemberIndex = usize;

/// The partitions of one member, far ones first.
type Load = BTreeSet<(bool, PartitionId)>;

struct Draft<'a> {
    shares: &'a Shares<'a>,
    names: Vec<&'a MemberId>,
    readers: Vec<&'a Reader>,
    loads: Vec<Load>,
    /// Each topic's readers, those with the fewest partitions first.
    by_load: BTreeMap<TopicId, BTreeSet<(usize, MemberIndex)>>,
    owner: BTreeMap<PartitionId, MemberIndex>,
}

impl<'a> Draft<'a> {
    fn keeping_what_is_there(shares: &'a Shares<'a>) -> Self {
        let (names, readers): (Vec<_>, Vec<_>) = shares.readers.iter().unzip();
        let nobody = shares.topics.keys().map(|topic| (*topic, BTreeSet::new()));
        let loads = vec![Load::new(); names.len()];
        let (by_load, owner) = (nobody.collect(), BTreeMap::new());
        let mut draft = Self { shares, names, readers, loads, by_load, owner };
        for place in 0..draft.readers.len() {
            let reader = draft.readers[place];
            for id in &reader.before {
                let exists = shares.topics.get(&id.topic).is_some_and(|count| id.index < *count);
                if exists && reader.topics.contains(&id.topic) && !draft.owner.contains_key(id) {
                    draft.owner.insert(*id, place);
                    let part = (draft.is_near(*id, place), *id);
                    draft.loads[place].insert(part);
                }
            }
            let load = draft.loads[place].len();
            for topic in &reader.topics {
                if let Some(readers) = draft.by_load.get_mut(topic) {
                    readers.insert((load, place));
                }
            }
        }
        draft
    }

    fn target(self) -> Target {
        let of = |load: Load| load.into_iter().map(|(_, id)| id).collect();
        self.names.into_iter().cloned().zip(self.loads.into_iter().map(of)).collect()
    }

    fn is_near(&self, id: PartitionId, place: MemberIndex) -> bool {
        let rack = self.readers[place].rack.as_ref();
        rack.is_some_and(|rack| (self.shares.is_in_rack)(id, rack))
    }

    fn change(&mut self, place: MemberIndex, change: impl FnOnce(&mut Load) -> bool) {
        let before = self.loads[place].len();
        change(&mut self.loads[place]);
        let after = self.loads[place].len();
        for topic in &self.readers[place].topics {
            if let Some(readers) = self.by_load.get_mut(topic) {
                readers.remove(&(before, place));
                readers.insert((after, place));
            }
        }
    }

    fn give(&mut self, id: PartitionId, to: MemberIndex) {
        if let Some(from) = self.owner.insert(id, to) {
            let part = (self.is_near(id, from), id);
            self.change(from, |load| load.remove(&part));
        }
        let part = (self.is_near(id, to), id);
        self.change(to, |load| load.insert(part));
    }

    /// The fewest partitions that a reader of the topic has.
    fn least_load(&self, topic: TopicId) -> Option<usize> {
        self.by_load.get(&topic)?.first().map(|(load, _)| *load)
    }

    /// The reader with the fewest partitions, among equals one that is near.
    fn least(&self, id: PartitionId) -> Option<MemberIndex> {
        let readers = self.by_load.get(&id.topic)?;
        let (least, first) = *readers.first()?;
        let equals = readers.iter().take_while(|(load, _)| *load == least).map(|(_, place)| *place);
        // Members without a rack are never near.
        let mut near = equals.filter(|place| self.readers[*place].rack.is_some());
        Some(near.find(|place| self.is_near(id, *place)).unwrap_or(first))
    }

    /// Topics with few readers come first, as they have the least choice.
    fn hand_out(&mut self) {
        let unowned = |id: &PartitionId| !self.owner.contains_key(id);
        let mut left: Vec<_> = self.shares.partitions().filter(unowned).collect();
        left.sort_by_key(|id| self.by_load[&id.topic].len());
        for id in left {
            if let Some(place) = self.least(id) {
                self.give(id, place);
            }
        }
    }

    fn level(&mut self) {
        loop {
            let mut moved = false;
            let mut places: Vec<MemberIndex> = (0..self.loads.len()).collect();
            places.sort_by_key(|place| std::cmp::Reverse(self.loads[*place].len()));
            for from in places {
                moved |= self.relieve(from);
            }
            if !moved {
                return;
            }
        }
    }

    /// Takes one partition from a member that has too many, a far one if possible. One at a
    /// time, because another member may have the most after that.
    fn relieve(&mut self, from: MemberIndex) -> bool {
        let load = self.loads[from].len();
        let has_less = |topic: &&TopicId| self.least_load(**topic).is_some_and(|l| l + 2 <= load);
        let topics: Vec<TopicId> =
            self.readers[from].topics.iter().filter(has_less).copied().collect();
        let first = [false, true].into_iter().find_map(|near| {
            let of = |topic: &TopicId| self.first_of(from, near, *topic);
            topics.iter().filter_map(of).min()
        });
        let Some((id, to)) = first.and_then(|id| Some((id, self.least(id)?))) else { return false };
        self.give(id, to);
        true
    }

    /// The member's first partition of a topic, among near or far ones.
    fn first_of(&self, place: MemberIndex, near: bool, topic: TopicId) -> Option<PartitionId> {
        let of = |index| (near, PartitionId { topic, index });
        self.loads[place].range(of(0)..=of(u32::MAX)).next().map(|(_, id)| *id)
    }

    /// Swaps a partition that is far from its reader with one of a member that is near it,
    /// unless the other becomes far by that. Both are of one topic, so both members may read
    /// either, and the balance stays. Returns whether there was such a pair.
    fn bring_near(&mut self) -> bool {
        let mut swapped = false;
        for id in self.shares.partitions() {
            let Some(owner) = self.owner.get(&id).copied() else { continue };
            if self.is_near(id, owner) {
                continue;
            }
            let readers = self.by_load[&id.topic].iter().map(|(_, place)| *place);
            let near = readers.filter(|place| *place != owner && self.is_near(id, *place));
            let swap =
                near.filter_map(|other| Some((other, self.in_return(owner, other, id.topic)?)));
            if let Some((other, theirs)) = { swap }.next() {
                self.give(id, other);
                self.give(theirs, owner);
                swapped = true;
            }
        }
        swapped
    }

    /// A partition to take in exchange, without making a near one far.
    fn in_return(
        &self,
        reader: MemberIndex,
        of: MemberIndex,
        topic: TopicId,
    ) -> Option<PartitionId> {
        self.first_of(of, false, topic).or_else(|| {
            let part = |index| (true, PartitionId { topic, index });
            let near = self.loads[of].range(part(0)..=part(u32::MAX)).map(|(_, id)| *id);
            { near }.find(|id| self.is_near(*id, reader))
        })
    }
}
