//! The in-memory state of share groups: while their records are replayed, and afterwards.

use super::core::{
    Group, GroupOptions, Millis, Queue, Record, Remembered, ShareRecord, Subscription, Verdict,
};
use super::jobs::WorkerUsers;
use super::requests::Acknowledgement;
use crate::group::consumer::{GroupId, MemberId};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// Longest error message that is kept for a failed job, in bytes.
const MAX_CAUSE_BYTES: usize = 4 * 1024;

/// The replayed records.
#[derive(Debug, Default)]
pub(crate) struct State {
    options: BTreeMap<GroupId, v1::ShareGroupOptions>,
    topics: BTreeMap<(GroupId, String), Subscription>,
    queues: BTreeMap<(GroupId, PartitionId), Remembered>,
}

impl State {
    pub(crate) fn replay(&mut self, record: Record) {
        let Record { group, body } = record;
        match body {
            ShareRecord::Options(Some(options)) => _ = self.options.insert(group, *options),
            ShareRecord::Options(None) => _ = self.options.remove(&group),
            ShareRecord::Topic(name, Some(topic)) => _ = self.topics.insert((group, name), topic),
            ShareRecord::Topic(name, None) => _ = self.topics.remove(&(group, name)),
            ShareRecord::Queue(id, change) => {
                self.queues.entry((group, id)).or_default().apply(change)
            }
            ShareRecord::Forgotten(id) => _ = self.queues.remove(&(group, id)),
        }
    }

    /// Builds the groups that a new coordinator resumes with.
    pub(crate) fn resume<T>(self, now: Millis) -> BTreeMap<GroupId, Entry<T>> {
        let mut groups: BTreeMap<GroupId, Entry<T>> = BTreeMap::new();
        for (id, options) in self.options {
            groups.entry(id).or_default().set(options);
        }
        for ((id, name), subscription) in self.topics {
            let topic = Topic { subscription, is_stored: true };
            groups.entry(id).or_default().topics.insert(name, topic);
        }
        for ((id, partition), remembered) in self.queues {
            let group = &mut groups.entry(id).or_default().group;
            let options = group.options().of_queues();
            group.add(partition, Queue::new(remembered, options, now));
        }
        groups
    }
}

/// A topic of a group.
pub(crate) struct Topic {
    pub(crate) subscription: Subscription,
    /// False until the feature level allows its record.
    pub(crate) is_stored: bool,
}

/// A loaded share group. `T` is a pending fetch.
pub(crate) struct Entry<T> {
    pub(crate) group: Group,
    pub(crate) waiting: VecDeque<T>,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The options that were set explicitly.
    set: v1::ShareGroupOptions,
    /// Records of jobs that wait for a worker.
    records: HashMap<(PartitionId, Offset), (v1::ConsumedRecord, usize)>,
    /// The last error of each open job.
    pub(crate) causes: HashMap<(PartitionId, Offset), String>,
    /// Kept after the workers leave, because their jobs can die later.
    pub(crate) users: WorkerUsers,
}

impl<T> Default for Entry<T> {
    fn default() -> Self {
        let (group, waiting, topics, set, records, causes, users) = Default::default();
        Self { group, waiting, topics, set, records, causes, users }
    }
}

impl<T> Entry<T> {
    /// Returns whether the group has no options, queues or members.
    pub(crate) fn is_empty(&self) -> bool {
        self.set == v1::ShareGroupOptions::default()
            && self.group.queues().next().is_none()
            && self.group.members().next().is_none()
    }

    fn set(&mut self, options: v1::ShareGroupOptions) {
        // They were checked before they were written.
        self.group.set_options(GroupOptions::of(&options).unwrap_or_default());
        self.set = options;
    }

    /// Sets options. Returns the record to write.
    pub(crate) fn alter(
        &mut self,
        options: v1::ShareGroupOptions,
        replaces: bool,
    ) -> Result<ShareRecord, ApiError> {
        // Concatenating protobuf messages merges them, and later fields win.
        let mut all = if replaces { Vec::new() } else { self.set.encode_to_vec() };
        all.extend(options.encode_to_vec());
        let broken = |error: prost::DecodeError| ApiError::new(R::Internal, error.to_string());
        let all = v1::ShareGroupOptions::decode(&all[..]).map_err(broken)?;
        GroupOptions::of(&all).map_err(|why| ApiError::new(R::InvalidConfig, why))?;
        self.set(all.clone());
        Ok(ShareRecord::Options(Some(Box::new(all))))
    }

    /// Applies an acknowledgement. Returns false if the worker did not hold the lease.
    pub(crate) fn acknowledge(
        &mut self,
        member: &MemberId,
        one: Acknowledgement,
        now: Millis,
    ) -> bool {
        let Acknowledgement { record, verdict, mut cause } = one;
        let job = (record.partition, record.lease.offset);
        if self.group.settle(member, record, verdict, now).is_err() {
            return false;
        }
        match verdict {
            Verdict::Extend | Verdict::Renew | Verdict::Return => {}
            Verdict::Accept => _ = self.causes.remove(&job),
            Verdict::Release(_) | Verdict::Reject => {
                cause.truncate(cause.floor_char_boundary(MAX_CAUSE_BYTES));
                if !cause.is_empty() {
                    self.causes.insert(job, cause);
                }
            }
        }
        true
    }

    /// Caches the record of a job that waits for a worker. Returns its size.
    pub(crate) fn hold(&mut self, partition: PartitionId, record: v1::ConsumedRecord) -> usize {
        if !self.group.look(partition).is_some_and(|queue| queue.is_waiting(record.offset)) {
            return 0;
        }
        let bytes = record.encoded_len();
        self.records.insert((partition, record.offset), (record, bytes));
        bytes
    }

    pub(crate) fn take_record(
        &mut self,
        partition: PartitionId,
        offset: Offset,
    ) -> Option<(v1::ConsumedRecord, usize)> {
        self.records.remove(&(partition, offset))
    }

    /// Evicts the records of jobs that no longer wait, and the errors of finished jobs. Returns the
    /// bytes of records freed.
    pub(crate) fn evict(&mut self, partition: PartitionId) -> usize {
        let (group, mut bytes) = (&self.group, 0);
        self.causes.retain(|(of, offset), _| group.look(*of).is_some_and(|it| it.is_open(*offset)));
        self.records.retain(|(of, offset), (_, size)| {
            let waits = |queue: &Queue| queue.is_waiting(*offset);
            let stays = *of != partition || group.look(partition).is_some_and(waits);
            bytes += if stays { 0 } else { *size };
            stays
        });
        bytes
    }

    pub(crate) fn describe(&self, id: &str, image: &Image) -> v1::DescribeShareGroupResponse {
        let mut totals = [0; 4];
        for (_, queue) in self.group.queues() {
            totals.iter_mut().zip(queue.counts()).for_each(|(sum, count)| *sum += count as u64);
        }
        let [ready, leased, later, dead] = totals;
        let partitions = self.group.queues().filter_map(|(id, queue)| {
            let [ready, leased, later, dead] = queue.counts().map(|count| count as u64);
            Some(v1::SharePartition {
                topic: image.topics.get(&id.topic)?.name.clone(),
                partition: id.index,
                start: queue.start(),
                next: queue.next(),
                ready,
                leased,
                later,
                dead,
                unread: 0,
                first_ready: queue.first_ready(),
            })
        });
        let workers = self.group.members().map(|(member_id, member)| v1::ShareWorker {
            member_id: member_id.to_string(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            topics: topics(image, &member.partitions),
        });
        let workers: Vec<v1::ShareWorker> = workers.collect();
        v1::DescribeShareGroupResponse {
            header: None,
            group: Some(v1::ListedShareGroup {
                group: id.to_owned(),
                workers: u32::try_from(workers.len()).unwrap_or(u32::MAX),
                ready,
                leased,
                later,
                dead,
                unread: 0,
                oldest_ms: None,
                dead_letters: self.group.queues().map(|(_, queue)| queue.dead_letters()).sum(),
            }),
            options: Some(self.group.options().told()),
            partitions: partitions.collect(),
            workers,
            coordinator_id: 0,
        }
    }
}

/// Names of the topics that have these partitions.
fn topics(image: &Image, partitions: &BTreeSet<PartitionId>) -> Vec<String> {
    let mut ids: Vec<TopicId> = partitions.iter().map(|id| id.topic).collect();
    ids.dedup();
    ids.iter().filter_map(|id| Some(image.topics.get(id)?.name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::core::{Change, Job};

    /// A group's records survive a round trip, and its tombstones leave nothing behind.
    #[test]
    fn a_group_goes_on_from_its_records() {
        let partition = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("id"), index: 3 };
        let id: GroupId = "jobs".into();
        let mut queue = Queue::begin(5, GroupOptions::default().of_queues(), 0);
        let due = |offset| (offset == 6).then_some(1_000);
        queue.read(
            (5..200).map(|offset| Job { offset, due: due(offset), ..Job::default() }),
            200,
            0,
        );
        queue.take(1, 100, 9, 0);
        let mut state = State::default();
        let mut write = |changes: Vec<Change>| {
            for change in changes {
                let record =
                    Record { group: id.clone(), body: ShareRecord::Queue(partition, change) };
                let (key, value) = record.encode();
                let read = Record::decode(&key, value.as_deref()).expect("its own");
                assert_eq!(read, record);
                state.replay(read);
            }
        };
        write(queue.changes());
        assert!(queue.changes().is_empty());
        write(queue.forget());
        let left = &state.queues[&(id.clone(), partition)];
        assert_eq!(left.blocks().count(), 0);
        state.replay(Record { group: id, body: ShareRecord::Forgotten(partition) });
        assert!(state.resume::<()>(0).is_empty());
    }

    #[test]
    fn options_are_set_one_by_one() {
        let mut entry = Entry::<()>::default();
        let lease = |lease_ms| v1::ShareGroupOptions { lease_ms, ..Default::default() };
        let ordered = v1::ShareGroupOptions { ordered: Some(true), ..Default::default() };
        entry.alter(lease(Some(5_000)), false).expect("allowed");
        entry.alter(ordered.clone(), false).expect("allowed");
        let options = entry.group.options();
        assert!(options.is_ordered && options.queue.lease_ms == 5_000);
        entry.alter(lease(Some(0)), false).expect_err("too short");
        entry.alter(ordered, true).expect("allowed");
        assert_eq!(entry.group.options().queue.lease_ms, 30_000);
    }
}
