//! The in-memory state of share groups: while their records are replayed, and afterwards.

mod cache;
mod describe;

use super::core::{
    Group, GroupOptions, Millis, Queue, Record, Remembered, ShareRecord, Subscription, Verdict,
};
use super::jobs::WorkerUsers;
use super::notices::Notice;
use super::requests::Acknowledgement;
use crate::group::consumer::{GroupId, MemberId};
use cache::Cache;
use ottla_filter::Bindings;
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::{ShareBindingsValue, SharePushValue, ShareUser};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A new coordinator learns of all connected workers within this time.
const REJOIN_MS: Millis = 30_000;

/// Starts the record key of parked bindings. No topic name contains it.
pub(crate) const PARKED_PREFIX: char = '/';

/// The replayed records.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The newest record of each key, except for those of queues.
    settings: BTreeMap<(GroupId, Setting), ShareRecord>,
    queues: BTreeMap<(GroupId, PartitionId), Remembered>,
    pub(crate) deletions: BTreeMap<GroupId, Millis>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Setting {
    Options,
    Topic(String),
    Bindings(String),
    Push,
    LimitSetBy,
}

impl State {
    pub(crate) fn replay(&mut self, Record { group, body }: Record) {
        let (setting, is_set) = match body {
            ShareRecord::Queue(id, change) => {
                return self.queues.entry((group, id)).or_default().apply(change);
            }
            ShareRecord::Forgotten(id) => return drop(self.queues.remove(&(group, id))),
            ShareRecord::Deletion(Some(at)) => {
                self.deletions.insert(group, at);
                return;
            }
            ShareRecord::Deletion(None) => {
                self.deletions.remove(&group);
                return;
            }
            ShareRecord::Options(ref value) => (Setting::Options, value.is_some()),
            ShareRecord::Topic(ref name, value) => (Setting::Topic(name.clone()), value.is_some()),
            ShareRecord::Bindings(ref name, ref value) => {
                (Setting::Bindings(name.clone()), value.is_some())
            }
            ShareRecord::Push(ref value) => (Setting::Push, value.is_some()),
            ShareRecord::LimitSetBy(ref user) => (Setting::LimitSetBy, user.is_some()),
        };
        _ = match is_set {
            true => self.settings.insert((group, setting), body),
            false => self.settings.remove(&(group, setting)),
        };
    }

    /// Builds the groups that a new coordinator resumes with.
    pub(crate) fn resume<T>(self, now: Millis) -> BTreeMap<GroupId, Entry<T>> {
        let mut groups: BTreeMap<GroupId, Entry<T>> = BTreeMap::new();
        for ((id, _), record) in self.settings {
            groups.entry(id).or_default().apply(&record, now);
        }
        for ((id, partition), remembered) in self.queues {
            let group = &mut groups.entry(id).or_default().group;
            let options = group.options().of_queues();
            group.add(partition, Queue::new(remembered, options, now));
        }
        groups.values_mut().for_each(|entry| entry.idle_since = Some(now + REJOIN_MS));
        groups
    }
}

/// A topic of a group.
pub(crate) struct Topic {
    pub(crate) subscription: Subscription,
    /// False until the feature level allows its record.
    pub(crate) is_stored: bool,
}

/// The filters on a topic.
pub(crate) struct Bound {
    /// The topic that the offsets in `bindings` belong to.
    pub(crate) topic: Option<TopicId>,
    pub(crate) bindings: v1::TopicBindings,
    /// The current ones of those, for notices.
    filters: Arc<[v1::RecordFilter]>,
    /// `None` if this release cannot parse them. The topic is not read then.
    pub(crate) compiled: Option<Arc<Bindings>>,
}

/// A loaded share group. `T` is a pending fetch.
pub(crate) struct Entry<T> {
    pub(crate) group: Group,
    /// The queues of deleted topics that can be restored. They are stored, but inactive.
    pub(crate) parked: BTreeMap<PartitionId, Queue>,
    /// The bindings of deleted topics whose names were reused, by record key. One per such topic.
    pub(crate) parked_bindings: BTreeMap<String, ShareBindingsValue>,
    pub(crate) waiting: VecDeque<T>,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) bindings: BTreeMap<String, Bound>,
    pub(crate) push: Option<Arc<SharePushValue>>,
    pub(crate) limit_set_by: Option<ShareUser>,
    /// The options that were set explicitly.
    set: Option<v1::ShareGroupOptions>,
    pub(crate) cache: Cache,
    /// Kept after the workers leave, because their jobs can die later.
    pub(crate) users: WorkerUsers,
    /// Why the last dead letter that failed was not written.
    pub(crate) letter_problem: Option<String>,
    /// The last job whose record could not be read, and why.
    pub(crate) read_problem: Option<(PartitionId, ottla_proto::Offset, String)>,
    /// The id of the last cancellation, and its count in each partition.
    pub(crate) cancelled: (u64, BTreeMap<PartitionId, u64>),
    /// Since when it is known to have no workers or leases.
    pub(crate) idle_since: Option<Millis>,
    /// The partitions whose unread jobs are being counted.
    pub(crate) counting: BTreeSet<PartitionId>,
    /// As last published.
    pub(crate) notice: Notice,
}

impl<T> Default for Entry<T> {
    fn default() -> Self {
        let (group, waiting, topics, bindings, push, limit_set_by) = Default::default();
        let (set, cache, users, letter_problem, cancelled, idle_since, notice) = Default::default();
        Self {
            group,
            parked: BTreeMap::new(),
            parked_bindings: BTreeMap::new(),
            waiting,
            topics,
            bindings,
            push,
            limit_set_by,
            set,
            cache,
            users,
            read_problem: None,
            counting: BTreeSet::new(),
            letter_problem,
            cancelled,
            idle_since,
            notice,
        }
    }
}

impl<T> Entry<T> {
    /// Returns whether the group has no settings, queues or members.
    pub(crate) fn is_empty(&self) -> bool {
        self.set.as_ref().is_none_or(|set| *set == v1::ShareGroupOptions::default())
            && self.bindings.is_empty()
            && self.push.is_none()
            && self.parked.is_empty()
            && self.group.queues().next().is_none()
            && self.group.members().next().is_none()
    }

    /// Returns whether a record of its options is stored.
    pub(crate) fn has_options(&self) -> bool {
        self.set.is_some()
    }

    /// Applies the record of a setting.
    pub(crate) fn apply(&mut self, record: &ShareRecord, now: Millis) {
        match record {
            ShareRecord::Options(options) => self.set = options.as_deref().cloned(),
            ShareRecord::Push(push) => self.push = push.clone().map(Arc::from),
            ShareRecord::LimitSetBy(user) => self.limit_set_by.clone_from(user),
            ShareRecord::Topic(name, Some(subscription)) => {
                let topic = Topic { subscription: *subscription, is_stored: true };
                self.topics.insert(name.clone(), topic);
            }
            ShareRecord::Topic(name, None) => _ = self.topics.remove(name),
            ShareRecord::Bindings(key, value) if key.starts_with(PARKED_PREFIX) => match value {
                Some(value) => _ = self.parked_bindings.insert(key.clone(), (**value).clone()),
                None => _ = self.parked_bindings.remove(key),
            },
            ShareRecord::Bindings(name, Some(value)) => {
                let ShareBindingsValue { topic_id, bindings } = (**value).clone();
                let (topic, bindings) =
                    (TopicId::from_wire(&topic_id), bindings.unwrap_or_default());
                let compiled = Bindings::parse(&bindings).ok().map(Arc::new);
                let filters = bindings.filters[..].into();
                self.bindings.insert(name.clone(), Bound { topic, bindings, filters, compiled });
            }
            ShareRecord::Bindings(name, None) => _ = self.bindings.remove(name),
            ShareRecord::Queue(..) | ShareRecord::Forgotten(_) | ShareRecord::Deletion(_) => {}
        }
        if matches!(record, ShareRecord::Options(_) | ShareRecord::Push(_)) {
            let options =
                GroupOptions::in_force(self.set.clone().unwrap_or_default(), self.push.is_some());
            // They were checked before they were written.
            self.group.set_options(options.unwrap_or_default(), now);
        }
    }

    /// Validates a change of options, and returns its record.
    pub(crate) fn altered(
        &self,
        options: &v1::ShareGroupOptions,
        replaces: bool,
        level: FeatureLevel,
    ) -> Result<ShareRecord, ApiError> {
        // Concatenating protobuf messages merges them, and later fields win.
        let mut all = self
            .set
            .iter()
            .filter(|_| !replaces)
            .flat_map(|set| set.encode_to_vec())
            .collect::<Vec<_>>();
        all.extend(options.encode_to_vec());
        let broken = |error: prost::DecodeError| ApiError::new(R::Internal, error.to_string());
        let mut all = v1::ShareGroupOptions::decode(&all[..]).map_err(broken)?;
        let checked = GroupOptions::of(&all).map_err(|why| ApiError::new(R::InvalidConfig, why))?;
        if level < FeatureLevel::KAFKA_PARITY && all.begin_within_ms.take().is_some_and(|ms| ms > 0)
        {
            let message =
                "a start by age requires feature level 7: run `ottla cluster features --upgrade`";
            return Err(ApiError::new(R::FeatureLevelTooLow, message));
        }
        if level < FeatureLevel::QUEUE_ROUTING {
            (all.ttl_ms, all.max_length, all.overflow, all.idle_timeout_ms, all.priority_step_ms) =
                Default::default();
            if GroupOptions::of(&all) != Ok(checked) {
                return Err(needs_level_5(
                    "expiry, length limits, idle timeouts and priority steps",
                ));
            }
        }
        Ok(ShareRecord::Options(Some(Box::new(all))))
    }

    /// Applies an acknowledgement. Returns false if the worker did not hold the lease.
    pub(crate) fn acknowledge(
        &mut self,
        member: &MemberId,
        Acknowledgement { record, verdict, cause, lease_ms }: Acknowledgement,
        now: Millis,
    ) -> bool {
        self.idle_since = None;
        let is_held = self.group.settle(member, record, verdict, now).is_ok();
        let job = (record.partition, record.lease.offset);
        self.read_problem.take_if(|(id, offset, _)| {
            is_held && verdict != Verdict::Renew && (*id, *offset) == job
        });
        if is_held
            && matches!(verdict, Verdict::Return(_))
            && cause.starts_with(super::requests::UNREADABLE_PREFIX)
        {
            self.read_problem = Some((job.0, job.1, cause.chars().take(1_000).collect()));
        }
        if is_held && let Some(queue) = self.group.queue(record.partition) {
            match (verdict, lease_ms) {
                (Verdict::Release(_) | Verdict::Reject, _) => {
                    queue.set_error(record.lease.offset, &cause)
                }
                (Verdict::Extend | Verdict::Renew, Some(ms)) => {
                    queue.set_duration(record.lease, ms, now)
                }
                _ => {}
            }
        }
        is_held
    }

    /// The topics of a member that follows the group.
    pub(crate) fn topic_names<'a>(&'a self, image: &'a Image) -> BTreeSet<&'a String> {
        let topics = self.group.queues().filter_map(|(id, _)| image.topics.get(&id.topic));
        topics.map(|topic| &topic.name).chain(self.bindings.keys()).collect()
    }

    /// The filters on a partition's topic, if it has any.
    pub(crate) fn bound(&self, image: &Image, partition: PartitionId) -> Option<&Bound> {
        self.bindings.get(&image.topics.get(&partition.topic)?.name)
    }

    /// Whether a partition is read even without workers: to count or expire its jobs, or so that
    /// skipped records do not hold retention back.
    pub(crate) fn reads_unattended(&self, image: &Image, partition: PartitionId) -> bool {
        let options = self.group.options();
        options.ttl_ms > 0 || options.limit.is_some() || self.bound(image, partition).is_some()
    }

    pub(crate) fn current_notice(&self, image: &Image) -> Notice {
        let blocked = |(id, _): (PartitionId, _)| {
            let filters = self.bound(image, id).map(|bound| Arc::clone(&bound.filters));
            filters.as_ref().is_none_or(|it| !it.is_empty()).then_some((id.topic, filters))
        };
        let topics = || self.group.queues().filter_map(blocked).collect();
        let user = self.limit_set_by.as_ref().filter(|_| self.group.is_full());
        Notice { full: user.map(|user| (topics(), user.clone())), push: self.push.clone() }
    }

    /// Evicts the records of jobs that no longer wait. Returns the bytes freed.
    pub(crate) fn evict(&mut self, partition: PartitionId) -> usize {
        self.cache.evict(partition, self.group.look(partition))
    }
}

pub(crate) fn needs_level_5(what: &str) -> ApiError {
    let message = format!("{what} require feature level 5: run `ottla cluster features --upgrade`");
    ApiError::new(R::FeatureLevelTooLow, message)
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
        let mut alter = |options, replaces, level| {
            entry.altered(&options, replaces, FeatureLevel(level)).map(|record| {
                entry.apply(&record, 0);
                entry.group.options().queue
            })
        };
        let lease = |lease_ms| v1::ShareGroupOptions { lease_ms, ..Default::default() };
        let ordered = v1::ShareGroupOptions { ordered: Some(true), ..Default::default() };
        alter(lease(Some(5_000)), false, 4).expect("allowed");
        let options = alter(ordered.clone(), false, 4).expect("allowed");
        assert!(options.is_ordered && options.lease_ms == 5_000);
        alter(lease(Some(0)), false, 4).expect_err("too short");
        assert_eq!(alter(ordered, true, 4).expect("allowed").lease_ms, 30_000);
        let ttl = v1::ShareGroupOptions { ttl_ms: Some(1), ..Default::default() };
        assert_eq!(
            alter(ttl.clone(), false, 4).expect_err("too new").reason,
            R::FeatureLevelTooLow
        );
        alter(ttl, false, 5).expect("allowed");
    }
}
