//! Both cores with one group and one topic, combined as the shard does.

use crate::group::classic::{
    Answer, Answered, ClassicError, ClassicGroups, Join, Leave, Member as Sender, Sync,
};
use crate::group::consumer::testing::FakeTopics;
use crate::group::consumer::{
    Commit, GroupError, GroupId, GroupOptions, Groups, Heartbeat, HeartbeatAnswer, Now, Record,
};
use crate::group::mixed;
use crate::records::{EncodedRecord, UnreadableRecord};
use ottla_proto::{PartitionId, TopicId};

pub(super) const TOPIC: &str = "t";

pub(super) const PARTITIONS: u32 = 6;

pub(super) fn partition(index: u32) -> PartitionId {
    PartitionId { topic: TopicId(uuid::Uuid::from_u128(1)), index }
}

pub(super) struct Coordinator {
    pub(super) id: GroupId,
    pub(super) groups: Groups,
    /// A waiting request is identified by the number of its client.
    pub(super) classic: ClassicGroups<usize>,
    /// Responses to JoinGroup and SyncGroup that have yet to be delivered.
    pub(super) responses: Vec<Answered<usize>>,
    topics: FakeTopics,
    now: Now,
    /// Compacted.
    log: Vec<EncodedRecord>,
}

impl Coordinator {
    pub(super) fn new() -> Self {
        let mut coordinator = Self {
            id: "g".into(),
            groups: Groups::new(GroupOptions::default()),
            classic: ClassicGroups::new(100),
            responses: Vec::new(),
            topics: FakeTopics([(TOPIC.to_owned(), (partition(0).topic, PARTITIONS))].into()),
            now: Now::default(),
            log: Vec::new(),
        };
        coordinator.classic.make_durable();
        coordinator
    }

    pub(super) fn is_consumer_group(&self) -> bool {
        mixed::is_consumer_group(&self.groups, &self.id)
    }

    /// Loads the log, as a new coordinator does. Waiting requests are lost.
    pub(super) fn fail_over(&mut self) {
        self.groups = Groups::new(GroupOptions::default());
        self.classic = ClassicGroups::new(100);
        for (key, value) in &self.log {
            match Record::decode(key, value.as_deref()) {
                Err(UnreadableRecord::Unknown) => self.classic.replay(key, value.as_deref()),
                record => record.map(|record| self.groups.replay(&record)),
            }
            .unwrap();
        }
        self.groups.begin(self.now);
        self.classic.resume(self.now.monotonic);
        self.classic.make_durable();
        self.store_classic(Vec::new());
    }

    pub(super) fn pass(&mut self, ms: u64) {
        self.now.monotonic += ms;
        let records = self.groups.expire(&self.topics, self.now, 100);
        self.write(&records, Vec::new());
        let completed = self.classic.expire(self.now.monotonic);
        self.store_classic(completed);
    }

    pub(super) fn consumer_heartbeat(
        &mut self,
        beat: &Heartbeat,
    ) -> Result<HeartbeatAnswer, GroupError> {
        let is_join = beat.epoch == 0 && beat.departure.is_none();
        let (records, response) = match self.classic.snapshot(&self.id).filter(|_| is_join) {
            Some(group) => mixed::upgrade(&mut self.groups, group, beat, &self.topics, self.now)?,
            None => self.groups.heartbeat(beat, &self.topics, self.now)?,
        };
        let is_upgrade = is_join && self.classic.members(&self.id) > 0;
        let tombstones = if is_upgrade { self.classic.release(&self.id) } else { Vec::new() };
        self.write(&records, tombstones);
        self.groups.heard(beat, self.now);
        Ok(response)
    }

    pub(super) fn join(&mut self, client: usize, join: Join) {
        if !self.is_consumer_group() {
            let completed = self.classic.join(&self.id, 0, join, client, self.now.monotonic);
            return self.store_classic(completed);
        }
        let decided = mixed::join(&mut self.groups, &self.id, join, &self.topics, self.now);
        let result = decided.map(|(records, joined)| {
            self.write(&records, Vec::new());
            Answer::Joined(joined)
        });
        self.responses.push((client, result));
    }

    pub(super) fn sync(&mut self, client: usize, sync: Sync) {
        if !self.is_consumer_group() {
            let completed = self.classic.sync(&self.id, sync, client, self.now.monotonic);
            return self.store_classic(completed);
        }
        let result = mixed::sync(&mut self.groups, &self.id, sync, &self.topics, self.now);
        self.responses.push((client, result.map(Answer::Synced)));
    }

    pub(super) fn heartbeat(&mut self, sender: &Sender) -> Result<(), ClassicError> {
        if let Some((records, adopted)) =
            mixed::downgrade(&self.groups, &mut self.classic, &self.id, &self.topics, self.now)
        {
            self.write(&records, adopted);
        }
        match self.is_consumer_group() {
            true => mixed::heartbeat(&mut self.groups, &self.id, sender, self.now),
            false => self.classic.heartbeat(&self.id, sender, self.now.monotonic),
        }
    }

    pub(super) fn leave(&mut self, leave: Leave) -> Result<(), ClassicError> {
        if !self.is_consumer_group() {
            let (mut results, completed) =
                self.classic.leave(&self.id, &[leave], self.now.monotonic);
            self.store_classic(completed);
            return results.remove(0);
        }
        let (records, mut results) =
            mixed::leave(&self.groups, &self.id, &[leave], &self.topics, self.now);
        self.write(&records, Vec::new());
        results.remove(0)
    }

    /// Returns whether a member of a mixed group may commit an offset of this partition.
    pub(super) fn accepts_commit(&self, sender: &Sender, index: u32) -> Result<bool, ClassicError> {
        let group = self.groups.get(&self.id).unwrap();
        let member = group.members.get(sender.id.as_str()).ok_or(ClassicError::UnknownMember)?;
        let commits = vec![Commit {
            retention_ms: 0,
            standby: None,
            partition: partition(index),
            offset: 1,
            leader_epoch: None,
            metadata: String::new(),
        }];
        let committer = mixed::committer(member, sender, &commits)?;
        Ok(self.groups.commit(&self.id, &committer, commits, self.now).is_ok())
    }

    fn store_classic(&mut self, completed: Vec<Answered<usize>>) {
        for change in self.classic.take_changes() {
            self.write(&[], change.records);
        }
        self.responses.extend(completed);
    }

    fn write(&mut self, records: &[Record], classic: Vec<EncodedRecord>) {
        records.iter().for_each(|record| self.groups.replay(record));
        self.groups.settle(records, self.now);
        for record in records.iter().map(Record::encode).chain(classic) {
            self.log.retain(|(key, _)| *key != record.0);
            self.log.push(record);
        }
    }
}
