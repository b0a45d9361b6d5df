//! Members and a coordinator's groups, over a lossy network.

use crate::consumer::group::membership::*;
use ottla_coordinator::group::consumer::testing::FakeTopics;
use ottla_coordinator::group::consumer::{
    self, Commit, Committer, GroupError, GroupOptions, GroupState, Groups, Heartbeat,
    HeartbeatAnswer, MemberId, Now, Record,
};
use ottla_proto::TopicId;
use std::collections::BTreeMap;

const GROUP: &str = "g";

/// A message between a member and the coordinator.
#[expect(clippy::large_enum_variant, reason = "a test has a handful of them")]
enum Under {
    Way(Heartbeat),
    Back(Result<Told, Refused>),
}

struct Client {
    id: MemberId,
    core: Membership,
    under: Option<Under>,
    /// Number of its last heartbeat.
    sequence: u64,
    /// The next record of each partition that it reads.
    positions: BTreeMap<PartitionId, u64>,
    /// Partitions on which reading ends. False: lost, so nothing is committed.
    stopping: BTreeMap<PartitionId, bool>,
}

pub(super) struct World {
    groups: Groups,
    /// The groups of a node that does not know that it was replaced.
    deposed: Option<Groups>,
    /// Heartbeats that their senders gave up on, and that may still arrive.
    delayed: Vec<Heartbeat>,
    topics: FakeTopics,
    now: Now,
    log: Vec<Record>,
    clients: BTreeMap<u8, Client>,
    /// The first record of each partition that no member has read.
    seen: BTreeMap<PartitionId, u64>,
    born: u32,
}

fn as_sent(id: &MemberId, sequence: u64, beat: Beat) -> Heartbeat {
    let wants = |wants: Subscription| (wants.topics.into_iter().collect(), wants.pattern);
    Heartbeat {
        group: GROUP.into(),
        member: id.clone(),
        epoch: beat.epoch,
        departure: beat.departure.map(|_| consumer::Departure::Leave),
        subscription: beat.subscription.map(wants),
        owned: beat.held,
        rebalance_timeout_ms: 60_000,
        sequence,
        ..Heartbeat::default()
    }
}

fn as_told(answer: HeartbeatAnswer) -> Told {
    let session = GroupOptions::default().member_lease_ms().into();
    Told { epoch: answer.epoch, interval: 1_000, session, assigned: answer.assignment }
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self {
            groups: Groups::new(GroupOptions::default()),
            deposed: None,
            delayed: Vec::new(),
            topics: FakeTopics::default(),
            now: Now { monotonic: 0, boottime: 0, wall_ms: 1_000_000 },
            log: Vec::new(),
            clients: BTreeMap::new(),
            seen: BTreeMap::new(),
            born: 0,
        };
        world.topic(0, 5);
        world
    }

    fn write(&mut self, records: Vec<Record>) {
        records.iter().for_each(|record| self.groups.replay(record));
        self.groups.settle(&records, self.now);
        self.groups.confirmed(self.now);
        self.log.extend(records);
    }

    /// Creates a topic, or grows it to this number of partitions.
    pub(super) fn topic(&mut self, topic: u8, partitions: u32) {
        let id = TopicId(uuid::Uuid::from_u128(u128::from(topic) + 1));
        let known = self.topics.0.entry(format!("t{topic}")).or_insert((id, 0));
        known.1 = known.1.max(partitions);
        let records = self.groups.follow_topics(&self.topics, self.now, 100);
        self.write(records);
    }

    pub(super) fn join(&mut self, member: u8, topics: u8) {
        let names = (0..2).filter(|topic| topics & (1 << topic) != 0);
        let topics = names.map(|topic| format!("t{topic}")).collect();
        let subscription = Subscription { topics, pattern: None };
        if self.clients.contains_key(&member) {
            return self.tell(member, Event::Subscribe(subscription));
        }
        self.born += 1;
        let client = Client {
            id: format!("m{member}-{}", self.born).into(),
            core: Membership::new(subscription, false, self.now.monotonic),
            under: None,
            sequence: 0,
            positions: BTreeMap::new(),
            stopping: BTreeMap::new(),
        };
        self.clients.insert(member, client);
        self.tell(member, Event::Time);
    }

    /// Ends a member without a farewell.
    pub(super) fn crash(&mut self, member: u8) {
        self.clients.remove(&member);
    }

    pub(super) fn tell(&mut self, member: u8, event: Event) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        for effect in client.core.on(event, self.now.monotonic) {
            match effect {
                Effect::Send(beat) => {
                    assert!(client.under.is_none(), "one at a time");
                    client.sequence += 1;
                    let beat = as_sent(&client.id, client.sequence, beat);
                    client.under = Some(Under::Way(beat));
                }
                Effect::Start(partitions) => {
                    for id in partitions {
                        let group = self.groups.get(GROUP).ok();
                        let offset = group.and_then(|group| group.offsets.get(&id));
                        let position = offset.map_or(0, |offset| offset.offset);
                        assert!(client.positions.insert(id, position).is_none(), "read twice");
                    }
                }
                Effect::Stop(partitions) => {
                    client.stopping.extend(partitions.into_iter().map(|id| (id, true)));
                }
                Effect::Lose(partitions) => {
                    client.stopping.extend(partitions.into_iter().map(|id| (id, false)));
                }
                Effect::Ended(_) => {
                    self.clients.remove(&member);
                    return;
                }
            }
        }
    }

    /// Takes a member's message one step further.
    pub(super) fn carry(&mut self, member: u8) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        match client.under.take() {
            None => self.tell(member, Event::Time),
            Some(Under::Way(beat)) => {
                let answer = self.heartbeat(&beat);
                let client = self.clients.get_mut(&member).expect("it is here");
                client.under = Some(Under::Back(answer));
            }
            Some(Under::Back(Ok(told))) => self.tell(member, Event::Told(told)),
            Some(Under::Back(Err(refused))) => self.tell(member, Event::Refused(refused, 0)),
        }
    }

    /// Loses or delays a member's message, and the member gives up waiting.
    pub(super) fn lose(&mut self, member: u8) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        let Some(under) = client.under.take() else { return };
        if let Under::Way(beat) = under {
            self.delayed.push(beat);
        }
        self.tell(member, Event::Lost { wait: 20 });
    }

    /// A delayed heartbeat arrives.
    pub(super) fn deliver_delayed(&mut self, which: usize) {
        if !self.delayed.is_empty() {
            let beat = self.delayed.remove(which % self.delayed.len());
            if let Ok((records, _)) = self.groups.heartbeat(&beat, &self.topics, self.now) {
                self.write(records);
                self.groups.heard(&beat, self.now);
            }
        }
    }

    /// A member asks the deposed coordinator, whose writes are not committed.
    pub(super) fn ask_deposed(&mut self, member: u8) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        let Some(deposed) = &mut self.deposed else { return };
        let Some(Under::Way(beat)) = &client.under else { return };
        let told = match deposed.heartbeat(beat, &self.topics, self.now) {
            Ok((records, answer))
                if records.is_empty() && !deposed.coordinator_lease_expired(self.now) =>
            {
                deposed.heard(beat, self.now);
                as_told(answer)
            }
            _ => return self.lose(member),
        };
        client.under = Some(Under::Back(Ok(told)));
    }

    fn heartbeat(&mut self, beat: &Heartbeat) -> Result<Told, Refused> {
        match self.groups.heartbeat(beat, &self.topics, self.now) {
            Ok((records, answer)) => {
                self.write(records);
                self.groups.heard(beat, self.now);
                self.check_unmoved(&beat.member, answer.assignment.as_ref());
                Ok(as_told(answer))
            }
            Err(
                GroupError::UnknownMember(_)
                | GroupError::UnknownGroup
                | GroupError::FencedMemberEpoch { .. },
            ) => Err(Refused::PutOut),
            Err(error) => panic!("{error}: {beat:?}"),
        }
    }

    /// A partition that a member keeps must never be taken away in between.
    fn check_unmoved(&self, id: &MemberId, assignment: Option<&Partitions>) {
        let Some(client) = self.clients.values().find(|client| client.id == *id) else { return };
        let Ok(group) = self.groups.get(GROUP) else { return };
        let (Some(member), Some(assignment)) = (group.members.get(id), assignment) else { return };
        for read in client.positions.keys().filter(|id| client.core.reading.contains(id)) {
            let stays = member.target.contains(read) && member.current.assigned.contains(read);
            assert!(!stays || assignment.contains(read), "{read} stays, and was stopped");
        }
    }

    /// A member reads on where it may, and perhaps commits.
    pub(super) fn work(&mut self, member: u8, commit: bool) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        if self.now.monotonic >= client.core.lease() {
            return;
        }
        for (id, position) in &mut client.positions {
            if client.stopping.contains_key(id) {
                continue;
            }
            let seen = self.seen.entry(*id).or_default();
            assert!(*position <= *seen, "{id}: {seen} is skipped, {position} read");
            *seen = (*seen).max(*position + 1);
            *position += 1;
        }
        if commit {
            let all = client.positions.clone();
            self.commit(member, &all);
        }
    }

    fn commit(&mut self, member: u8, positions: &BTreeMap<PartitionId, u64>) {
        let client = &self.clients[&member];
        let Some(epoch) = client.core.epoch() else { return };
        let commit = |(id, position): (&PartitionId, &u64)| Commit {
            retention_ms: 0,
            standby: None,
            partition: *id,
            offset: *position,
            leader_epoch: None,
            metadata: String::new(),
        };
        let commits = positions.iter().map(commit).collect();
        let committer = Committer::Member(client.id.clone(), epoch);
        if let Ok(records) = self.groups.commit(&GROUP.into(), &committer, commits, self.now) {
            self.write(records);
        }
    }

    /// A member stops reading what it has to give back.
    pub(super) fn release(&mut self, member: u8) {
        let Some(client) = self.clients.get_mut(&member) else { return };
        let stopping = std::mem::take(&mut client.stopping);
        let kept = stopping.iter().filter(|(_, commits)| **commits).map(|(id, _)| id);
        let kept: BTreeMap<_, _> = kept.map(|id| (*id, client.positions[id])).collect();
        self.commit(member, &kept);
        let client = self.clients.get_mut(&member).expect("it is here");
        for id in stopping.keys() {
            client.positions.remove(id);
        }
        self.tell(member, Event::Released(stopping.into_keys().collect()));
    }

    pub(super) fn pass(&mut self, ms: Millis) {
        self.now.monotonic += ms;
        self.now.boottime += ms;
        self.now.wall_ms += ms;
        let records = self.groups.expire(&self.topics, self.now, 100);
        self.write(records);
        for member in self.members() {
            self.tell(member, Event::Time);
        }
    }

    /// Another node takes over as coordinator. The old one does not learn of it.
    pub(super) fn fail_over(&mut self) {
        let next = Groups::new(GroupOptions::default());
        self.deposed = Some(std::mem::replace(&mut self.groups, next));
        self.log.iter().for_each(|record| self.groups.replay(record));
        self.groups.begin(self.now);
    }

    /// Whether the member has every partition.
    pub(super) fn reads_everything(&self, member: u8) -> bool {
        let all: u32 = self.topics.0.values().map(|(_, partitions)| *partitions).sum();
        self.clients.get(&member).is_some_and(|client| client.positions.len() == all as usize)
    }

    pub(super) fn members(&self) -> Vec<u8> {
        self.clients.keys().copied().collect()
    }

    /// No partition has two readers.
    pub(super) fn check(&self) {
        let mut readers: BTreeMap<PartitionId, u8> = BTreeMap::new();
        for (member, client) in &self.clients {
            if self.now.monotonic < client.core.lease() {
                for id in client.positions.keys() {
                    let other = readers.insert(*id, *member);
                    assert!(other.is_none(), "{id} is read by {member} and {other:?}");
                }
            }
        }
    }

    /// Runs for so many seconds without losses.
    pub(super) fn go_on(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.pass(1_000);
            for member in self.members() {
                for _ in 0..8 {
                    self.carry(member);
                    self.release(member);
                    self.check();
                }
                self.work(member, true);
            }
        }
    }

    /// Whether every member has its target.
    pub(super) fn is_stable(&self) -> bool {
        self.groups.get(GROUP).is_ok_and(|group| group.state() == GroupState::Stable)
    }

    /// Runs without losses until every partition has exactly one reader.
    pub(super) fn calm_down(&mut self) {
        self.go_on(60);
        let wanted = self.groups.get(GROUP).map_or(0, |group| {
            let wants = |client: &Client| group.members.contains_key(&client.id);
            assert!(self.clients.values().all(wants), "everybody is in it");
            group.record.topics.values().map(|count| *count as usize).sum()
        });
        let read: usize = self.clients.values().map(|client| client.positions.len()).sum();
        assert!(self.clients.is_empty() || read == wanted, "{read} of {wanted} are read");
    }
}
