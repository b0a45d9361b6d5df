//! A group, its members as clients, and topics.

use crate::group::consumer::testing::FakeTopics;
use crate::group::consumer::{
    Assignor, Commit, Committer, Departure, GroupError, GroupOptions, Groups, Heartbeat,
    HeartbeatAnswer, MemberId, Now, Record,
};
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const GROUP: &str = "g";

/// A member's own view.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Believes {
    pub(super) epoch: u32,
    /// The partitions that it reads.
    pub(super) owned: BTreeSet<PartitionId>,
    /// The partitions that it was told to read.
    pub(super) assigned: BTreeSet<PartitionId>,
    topics: BTreeSet<String>,
    instance_id: Option<String>,
}

pub(super) struct World {
    pub(super) groups: Groups,
    pub(super) topics: FakeTopics,
    pub(super) members: BTreeMap<MemberId, Believes>,
    pub(super) now: Now,
    /// All records ever written.
    pub(super) log: Vec<Record>,
    /// Number of each member's last heartbeat.
    sequences: BTreeMap<MemberId, u64>,
    /// Heartbeats that their senders gave up on, and that may still arrive.
    delayed: Vec<Heartbeat>,
    next_topic: u128,
}

impl World {
    pub(super) fn new(options: GroupOptions) -> Self {
        Self {
            groups: Groups::new(options),
            topics: FakeTopics::default(),
            members: BTreeMap::new(),
            now: Now { monotonic: 0, boottime: 0, wall_ms: 1_000_000 },
            log: Vec::new(),
            sequences: BTreeMap::new(),
            delayed: Vec::new(),
            next_topic: 1,
        }
    }

    pub(super) fn topic(&mut self, name: &str, partitions: u32) -> TopicId {
        let next = self.next_topic;
        let new = || TopicId(uuid::Uuid::from_u128(next));
        let id = self.topics.0.get(name).map_or_else(new, |(id, _)| *id);
        self.next_topic += 1;
        self.topics.0.insert(name.to_owned(), (id, partitions));
        let records = self.groups.follow_topics(&self.topics, self.now, 100);
        self.write(records);
        id
    }

    pub(super) fn forget_topic(&mut self, name: &str) {
        self.topics.0.remove(name);
        let records = self.groups.follow_topics(&self.topics, self.now, 100);
        self.write(records);
    }

    /// Writes records, commits and applies them.
    pub(super) fn write(&mut self, records: Vec<Record>) {
        for record in &records {
            let (key, value) = record.encode();
            assert_eq!(&Record::decode(&key, value.as_deref()).expect("readable"), record);
            self.groups.replay(record);
        }
        self.groups.settle(&records, self.now);
        self.log.extend(records);
    }

    pub(super) fn send(&mut self, beat: &Heartbeat) -> Result<HeartbeatAnswer, GroupError> {
        let (records, answer) = self.groups.heartbeat(beat, &self.topics, self.now)?;
        self.write(records);
        self.groups.heard(beat, self.now);
        Ok(answer)
    }

    /// The member's next heartbeat.
    fn beat(&mut self, member: &str, epoch: u32) -> Heartbeat {
        let sequence = self.sequences.entry(member.into()).or_default();
        *sequence += 1;
        let (group, member, sequence) = (GROUP.into(), member.into(), *sequence);
        Heartbeat { group, member, epoch, sequence, ..Heartbeat::default() }
    }

    fn join_beat(
        &mut self,
        member: &str,
        topics: &BTreeSet<String>,
        instance_id: Option<&str>,
    ) -> Heartbeat {
        Heartbeat {
            subscription: Some((topics.clone(), None)),
            instance_id: instance_id.map(str::to_owned),
            assignor: Some(Assignor::Sticky),
            ..self.beat(member, 0)
        }
    }

    /// A heartbeat that says what the member reads.
    fn tick_beat(&mut self, member: &str) -> Heartbeat {
        let Believes { epoch, owned, .. } = self.members[member].clone();
        Heartbeat { owned: Some(owned), ..self.beat(member, epoch) }
    }

    pub(super) fn join(&mut self, member: &str, topics: &[&str]) -> Result<(), GroupError> {
        self.join_as(member, topics, None)
    }

    pub(super) fn join_as(
        &mut self,
        member: &str,
        topics: &[&str],
        instance_id: Option<&str>,
    ) -> Result<(), GroupError> {
        let topics: BTreeSet<String> = topics.iter().map(|name| (*name).to_owned()).collect();
        let beat = self.join_beat(member, &topics, instance_id);
        let instance_id = instance_id.map(str::to_owned);
        let answer = self.send(&beat)?;
        let believes = Believes { topics, instance_id, ..Believes::default() };
        self.members.insert(member.into(), believes);
        self.told(member, answer);
        Ok(())
    }

    /// The member was removed, or missed too many answers: it stops reading, and joins again.
    pub(super) fn join_again(&mut self, member: &str) -> Result<(), GroupError> {
        let Believes { topics, instance_id, .. } = self.members.remove(member).expect("a member");
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        self.join_as(member, &topics, instance_id.as_deref())
    }

    /// Sends a heartbeat that says what the member reads.
    pub(super) fn tick(&mut self, member: &str) -> Result<(), GroupError> {
        let beat = self.tick_beat(member);
        let answer = self.send(&beat)?;
        self.told(member, answer);
        Ok(())
    }

    /// The same, but the answer is lost.
    pub(super) fn tick_unheard(&mut self, member: &str) -> Result<(), GroupError> {
        let beat = self.tick_beat(member);
        self.send(&beat).map(drop)
    }

    /// The same, but it is delayed, and its sender stops waiting.
    pub(super) fn tick_delayed(&mut self, member: &str) {
        let beat = self.tick_beat(member);
        self.delayed.push(beat);
    }

    /// Delays a join or a leave of a member that reads nothing, then repeats it at once.
    pub(super) fn change_delayed(&mut self, member: &str, joins: bool) -> Result<(), GroupError> {
        let Believes { epoch, topics, instance_id, .. } = self.members[member].clone();
        let beat = if joins {
            self.join_beat(member, &topics, instance_id.as_deref())
        } else {
            Heartbeat { departure: Some(Departure::Leave), ..self.beat(member, epoch) }
        };
        self.delayed.push(beat);
        if joins { self.join_again(member) } else { self.depart(member, Departure::Leave) }
    }

    /// A delayed heartbeat arrives. Its answer is not received.
    pub(super) fn deliver_delayed(&mut self, which: usize) {
        if !self.delayed.is_empty() {
            let beat = self.delayed.remove(which % self.delayed.len());
            let group = self.groups.get(GROUP).ok();
            if group.is_none_or(|group| !group.members.contains_key(&beat.member)) {
                // It was removed, and its lease is over: a join makes it a new member.
                self.members.remove(&beat.member);
            }
            drop(self.send(&beat));
        }
    }

    /// The member stops reading what it is to give back, and reads what it may.
    fn told(&mut self, member: &str, answer: HeartbeatAnswer) {
        let believes = self.members.get_mut(member).expect("a member");
        believes.epoch = answer.epoch;
        if let Some(assigned) = answer.assignment {
            believes.assigned = assigned;
        }
        believes.owned = believes.assigned.clone();
    }

    pub(super) fn depart(&mut self, member: &str, how: Departure) -> Result<(), GroupError> {
        let beat = Heartbeat { departure: Some(how), ..self.beat(member, 0) };
        self.send(&beat)?;
        self.members.remove(member);
        Ok(())
    }

    pub(super) fn pass(&mut self, ms: u64) {
        self.now.monotonic += ms;
        self.now.boottime += ms;
        self.now.wall_ms += ms;
        let records = self.groups.expire(&self.topics, self.now, 100);
        self.write(records);
    }

    /// Sends heartbeats for all members until nothing changes.
    pub(super) fn calm_down(&mut self) {
        for _ in 0..10 {
            let (written, believed) = (self.log.len(), self.members.clone());
            for member in self.members.keys().cloned().collect::<Vec<_>>() {
                match self.tick(&member) {
                    Err(GroupError::FencedMemberEpoch { .. }) => self.join_again(&member),
                    other => other,
                }
                .expect("a member");
            }
            if self.log.len() == written && self.members == believed {
                return;
            }
        }
        panic!("no rest: {:?}", self.groups.get(GROUP));
    }

    pub(super) fn commit(
        &mut self,
        committer: &Committer,
        partition: PartitionId,
        offset: u64,
    ) -> Result<(), GroupError> {
        let commit = Commit {
            retention_ms: 0,
            standby: None,
            partition,
            offset,
            leader_epoch: Some(3),
            metadata: "mine".to_owned(),
        };
        let records = self.groups.commit(&GROUP.into(), committer, vec![commit], self.now)?;
        self.write(records);
        Ok(())
    }

    pub(super) fn owned(&self, member: &str) -> Vec<u32> {
        self.members[member].owned.iter().map(|id| id.index).collect()
    }

    pub(super) fn epoch(&self) -> u32 {
        self.groups.get(GROUP).expect("the group").record.epoch
    }

    /// The groups as another coordinator reads them from the log.
    pub(super) fn taken_over(&self) -> Groups {
        let mut groups = Groups::new(GroupOptions::default());
        self.log.iter().for_each(|record| groups.replay(record));
        groups
    }

    /// The same after compaction: only the last record of each key, in the order written.
    pub(super) fn taken_over_compacted(&self) -> Groups {
        let mut last: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
        for (at, record) in self.log.iter().enumerate() {
            last.insert(record.encode().0, at);
        }
        let kept: BTreeSet<usize> = last.into_values().collect();
        let mut groups = Groups::new(GroupOptions::default());
        kept.into_iter().for_each(|at| groups.replay(&self.log[at]));
        groups
    }

    /// No partition has two readers, neither in the members' view nor in the group's.
    pub(super) fn check(&self) {
        let mut readers: BTreeMap<PartitionId, &MemberId> = BTreeMap::new();
        for (member, believes) in &self.members {
            let lives = |group: &&crate::group::consumer::Group| group.members.contains_key(member);
            if self.groups.get(GROUP).ok().filter(lives).is_none() {
                continue; // it was removed, and will learn of it
            }
            for id in &believes.owned {
                let other = readers.insert(*id, member);
                assert!(other.is_none(), "{id} is read by {other:?} and {member}");
            }
        }
        for (_, group) in self.groups.iter() {
            let wants: usize = group.members.values().map(|member| member.target.len()).sum();
            let exist: usize = group.record.topics.values().map(|count| *count as usize).sum();
            if !group.members.is_empty() {
                assert_eq!(wants, exist, "every partition is somebody's in the end");
            }
            for member in group.members.values() {
                assert!(member.current.epoch <= group.record.epoch);
                assert!(member.current.assigned.is_disjoint(&member.current.revoking));
            }
        }
    }
}
