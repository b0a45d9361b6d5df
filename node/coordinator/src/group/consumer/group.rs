//! One group: its records, and what follows from them.
//!
//! **New partitions and `latest`.** A group without an offset begins at the end of a partition
//! if its reset policy says so. For a partition that was added later that would skip records,
//! although all of them came after the group had begun. So the group remembers how many
//! partitions each topic had when it began (`begun`), and what its members subscribe to
//! (`wanted`). A partition with a higher index, or of a topic that was wanted before it
//! existed, has *appeared* ([`Group::has_appeared`]), and `FetchOffsets` says so. Both stand
//! in the group's own record, so they outlast members and coordinators. If members wanted
//! different things and left one by one, the last one's wishes are kept.
//!
//! Two simpler ways would skip records. Timestamps, as KIP-1282 proposes, are the producers',
//! whose clocks may be behind. Offsets committed for other partitions say nothing of a group
//! whose first member died before it committed.

use super::assign::{Assignor, Reader, Shares, Target};
use super::records::{
    CurrentRecord, GroupRecord, MemberRecord, OffsetRecord, PendingRecord, Record, Wanted,
};
use super::subscription::Patterns;
use super::topics::Topics;
use crate::group::consumer::ids::{GroupId, MemberId};
use ottla_proto::v1::GroupState;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A member, its target, and how far it has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its name and subscription.
    pub record: MemberRecord,
    /// The partitions that it will have in the end.
    pub target: BTreeSet<PartitionId>,
    /// The partitions that it has now.
    pub current: CurrentRecord,
}

impl Member {
    /// Whether it has certainly owned these partitions without interruption since `epoch`.
    #[must_use]
    pub fn has_owned_since(
        &self,
        epoch: u32,
        mut partitions: impl Iterator<Item = PartitionId>,
    ) -> bool {
        let current = &self.current;
        epoch <= current.epoch
            && partitions.all(|id| current.gain_epochs.get(&id).is_some_and(|at| *at <= epoch))
    }

    /// Returns whether another member may take over its instance id. A static member of the classic
    /// protocol does not announce that it stops.
    #[must_use]
    pub fn is_replaceable(&self) -> bool {
        self.current.away || self.record.is_classic()
    }

    /// Whether it has reached its target.
    #[must_use]
    pub fn is_settled(&self, epoch: u32) -> bool {
        let current = &self.current;
        current.epoch == epoch && current.revoking.is_empty() && current.assigned == self.target
    }
}

/// A consumer group: its members and their partitions, and its offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// What concerns the group as a whole.
    pub record: GroupRecord,
    /// By the id that each has chosen.
    pub members: BTreeMap<MemberId, Member>,
    /// Committed offsets, also of topics that no member reads now.
    pub offsets: BTreeMap<PartitionId, OffsetRecord>,
    /// Those of open transactions, by the producer's id.
    pub pending: BTreeMap<i64, PendingRecord>,
    /// The member that has each partition, until it is given back.
    owners: BTreeMap<PartitionId, MemberId>,
}

impl Group {
    /// Derived from its members.
    #[must_use]
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.members.values().all(|member| member.is_settled(self.record.epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// Whether nothing of it is left to remember.
    #[must_use]
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }

    /// The member that has the partition, until it is given back.
    #[must_use]
    pub fn owner(&self, id: PartitionId) -> Option<&MemberId> {
        self.owners.get(&id)
    }

    /// The static member of this name.
    pub(crate) fn instance(&self, name: &str) -> Option<&MemberId> {
        let is_it =
            |(_, member): &(&MemberId, &Member)| member.record.instance_id.as_deref() == Some(name);
        self.members.iter().find(is_it).map(|(id, _)| id)
    }

    /// Applies a record. Compaction may leave a member's records in any order.
    pub(super) fn replay(&mut self, record: &Record) {
        match record {
            Record::Group(_, record) => self.record = record.clone().unwrap_or_default(),
            Record::Member(_, id, Some(record)) => self.member(id).record = record.clone(),
            Record::Target(_, id, Some(target)) => self.member(id).target = target.clone(),
            Record::Current(_, id, Some(current)) => {
                self.disown(id);
                self.member(id).current = current.clone();
                for partition in current.assigned.iter().chain(&current.revoking) {
                    self.owners.insert(*partition, id.clone());
                }
            }
            // All records of a member are removed together.
            Record::Member(_, id, None)
            | Record::Target(_, id, None)
            | Record::Current(_, id, None) => {
                self.disown(id);
                self.members.remove(id);
            }
            Record::Offset(_, id, Some(offset)) => {
                self.offsets.insert(*id, offset.clone());
            }
            Record::Offset(_, id, None) => {
                self.offsets.remove(id);
            }
            Record::Pending(_, id, Some(pending)) => {
                self.pending.insert(*id, pending.clone());
            }
            Record::Pending(_, id, None) => {
                self.pending.remove(id);
            }
            // Belongs to no group.
            Record::Silent(_) => {}
        }
    }

    fn member(&mut self, id: &MemberId) -> &mut Member {
        self.members.entry(id.clone()).or_default()
    }

    fn disown(&mut self, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        for partition in member.current.assigned.iter().chain(&member.current.revoking) {
            if self.owners.get(partition) == Some(id) {
                self.owners.remove(partition);
            }
        }
    }

    /// Whether the partition is newer than the group's interest in its topic, so that all of
    /// its records are meant for the group.
    #[must_use]
    pub fn has_appeared(&self, id: PartitionId) -> bool {
        self.record.begun.get(&id.topic).is_some_and(|begun| id.index >= *begun)
    }

    /// The existing topics that a member subscribes to.
    fn topics_of(&self, member: &Member, topics: &dyn Topics, patterns: &Patterns) -> Vec<TopicId> {
        let MemberRecord { topics: names, pattern, user, host, .. } = &member.record;
        let is_visible =
            |name: &str| user.as_ref().is_none_or(|it| topics.is_visible(name, it, host));
        patterns.matching(names, pattern.as_ref(), topics, is_visible)
    }

    /// Whether topics or ACLs have changed since the target was computed.
    pub(super) fn is_outdated(&self, topics: &dyn Topics, patterns: &Patterns) -> bool {
        let has_hidden_topic = |member: &Member| {
            let visible = BTreeSet::from_iter(self.topics_of(member, topics, patterns));
            member.target.iter().any(|partition| !visible.contains(&partition.topic))
        };
        // If members are different users, the group's topics can stay the same while one loses some.
        self.read_topics(topics, patterns) != self.record.topics
            || self.members.values().filter(|one| one.record.user.is_some()).any(has_hidden_topic)
    }

    /// The topics that members read, with their numbers of partitions.
    fn read_topics(&self, topics: &dyn Topics, patterns: &Patterns) -> BTreeMap<TopicId, u32> {
        let all = self.members.values();
        let of = |member| self.topics_of(member, topics, patterns);
        all.flat_map(of).map(|id| (id, topics.partitions(id))).collect()
    }

    /// The assignor that most members ask for; among equals the first by name. Classic members
    /// have no vote.
    fn preferred_assignor(&self) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for member in self.members.values().filter(|member| !member.record.is_classic()) {
            *votes.entry(member.record.assignor).or_default() += 1;
        }
        let most =
            votes.iter().max_by_key(|(assignor, votes)| (**votes, std::cmp::Reverse(**assignor)));
        most.map_or_else(Assignor::default, |(assignor, _)| *assignor)
    }

    /// The records that begin a new epoch: the group's record, and each target that changes.
    pub(super) fn next_epoch(
        &self,
        id: &GroupId,
        topics: &dyn Topics,
        patterns: &Patterns,
        now_ms: u64,
    ) -> Vec<Record> {
        let counted = self.read_topics(topics, patterns);
        let begun = self.begun(&counted, topics, patterns);
        let assignor = self.preferred_assignor();
        let target = self.assign(assignor, &counted, topics, patterns);
        let record = GroupRecord {
            epoch: self.record.epoch.checked_add(1).expect("fewer than 2^32 changes of a group"),
            assignor,
            topics: counted,
            empty_since_ms: self.members.is_empty().then_some(now_ms),
            begun,
            wanted: self.wanted(),
            classic_generation: self.record.classic_generation,
        };
        let mut records = vec![Record::Group(id.clone(), Some(record))];
        for (member, partitions) in target {
            if self.members[&member].target != partitions {
                records.push(Record::Target(id.clone(), member, Some(partitions)));
            }
        }
        records
    }

    /// What members subscribe to. A group without members keeps the wishes of the last one, as
    /// it may return.
    fn wanted(&self) -> Wanted {
        if self.members.is_empty() {
            return self.record.wanted.clone();
        }
        let records = || self.members.values().map(|member| &member.record);
        Wanted {
            topics: records().flat_map(|record| record.topics.iter().cloned()).collect(),
            patterns: records().filter_map(|record| record.pattern.clone()).collect(),
        }
    }

    /// For each topic, the number of partitions that are older than the group's interest in
    /// it: none if the group waited for the topic. Topics that are not read now are kept as
    /// long as the group may return to them.
    fn begun(
        &self,
        counted: &BTreeMap<TopicId, u32>,
        topics: &dyn Topics,
        patterns: &Patterns,
    ) -> BTreeMap<TopicId, u32> {
        let GroupRecord { begun, wanted, .. } = &self.record;
        let may_go_on = |id: &TopicId| {
            counted.contains_key(id)
                || self.members.is_empty()
                || self.offsets.keys().any(|of| of.topic == *id)
        };
        let mut all = begun.clone();
        all.retain(|id, _| topics.partitions(*id) > 0 && may_go_on(id));
        if counted.keys().all(|id| all.contains_key(id)) {
            return all;
        }
        let waited_for = patterns.matching(&wanted.topics, &wanted.patterns, topics, |_| true);
        for (id, count) in counted {
            let known = if waited_for.contains(id) { 0 } else { *count };
            all.entry(*id).or_insert(known);
        }
        all
    }

    fn assign(
        &self,
        assignor: Assignor,
        counted: &BTreeMap<TopicId, u32>,
        topics: &dyn Topics,
        patterns: &Patterns,
    ) -> Target {
        let reader = |member: &Member| Reader {
            rack: member.record.rack.clone(),
            topics: self.topics_of(member, topics, patterns).into_iter().collect(),
            before: member.target.clone(),
        };
        let readers = self.members.iter().map(|(id, member)| (id.clone(), reader(member)));
        let is_in_rack = |id, rack: &str| topics.is_in_rack(id, rack);
        let shares =
            Shares { readers: readers.collect(), topics: counted, is_in_rack: &is_in_rack };
        shares.assign(assignor)
    }
}
