//! Classic groups, those of Kafka's clients before KIP-848: members join, the first of them
//! assigns, and the group only passes bytes on. So assignors of Kafka Streams, Connect and
//! applications work, which a coordinator could not know.
//!
//! ```text
//!         join             all have joined, or time is over        the leader has assigned
//!  Empty ──────▶ Preparing ───────────────────────────▶ Completing ─────────────────▶ Stable
//!    ▲               ▲                                       │                           │
//!    │  none joined  │      a member joins, leaves, is silent, or subscribes otherwise   │
//!    └───────────────┴───────────────────────────────────────┴───────────────────────────┘
//! ```
//!
//! Each turn through *Preparing* makes a new *generation*. A join is answered when the
//! generation begins, a sync when the leader has assigned. Until then they wait here, with the
//! handle of their caller (`T`): [`ClassicGroups`] is a function of events and their times, and
//! returns which waiting requests are answered, and how.
//!
//! Every change of generation, state, members or assignments is in the log before a member learns
//! of it ([`ClassicGroups::take_changes`]). A new coordinator therefore continues where the last
//! one stopped, even within a rebalance, and never reuses a generation.
//!
//! Committed offsets are stored in [`crate::group::consumer`]. So are a group's members while at
//! least one of them uses that protocol: see the `mixed` module.
//!
//! Not its job: offsets, and which kind a group is of.

mod error;
mod group;
mod requests;
#[cfg(test)]
mod tests;

pub use error::ClassicError;
pub use requests::{
    Answer, Described, DescribedMember, Join, Joined, JoinedMember, Leave, MAX_SESSION_MS, Member,
    Protocol, Snapshot, State, Sync, Synced,
};

use crate::group::consumer::{GroupId, Millis};
use crate::records::{EncodedRecord, UnreadableRecord};
use group::Group;
use ottla_proto::internal::v1::{ClassicMemberValue, GroupRecordKey};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

/// Most memory for what members tell each other, in all groups of a partition. A member without a
/// place is refused.
const MAX_BYTES: usize = 64 * 1024 * 1024;

/// Largest assignments of one group.
const MAX_SYNC_BYTES: usize = 4 * 1024 * 1024;

/// What has changed in one group.
#[derive(Debug)]
pub struct Change {
    pub group: GroupId,
    /// To be written atomically.
    pub records: Vec<EncodedRecord>,
    /// Set if the group has become empty.
    pub final_generation: Option<i32>,
}

/// A request that is answered now.
pub type Answered<T> = (T, Result<Answer, ClassicError>);

/// The classic groups of one partition.
#[derive(Debug)]
pub struct ClassicGroups<T> {
    groups: BTreeMap<GroupId, Group<T>>,
    max_members: usize,
    /// Groups that may have changed since [`Self::take_changes`].
    dirty: BTreeSet<GroupId>,
    is_durable: bool,
}

impl<T> ClassicGroups<T> {
    #[must_use]
    pub fn new(max_members: usize) -> Self {
        Self { groups: BTreeMap::new(), max_members, dirty: BTreeSet::new(), is_durable: false }
    }

    /// Applies a record from the log.
    ///
    /// # Errors
    /// The record is damaged, or not of a classic group.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        let GroupRecordKey { group, fact: kind } = GroupRecordKey::decode(key)?;
        self.groups.entry(group.into()).or_insert_with(|| Group::after(0)).replay(kind, value)
    }

    /// Ends the replay. Sessions and rebalance timeouts count from `start`.
    pub fn resume(&mut self, start: Millis) {
        self.groups.values_mut().for_each(|group| group.resume(start));
        if !self.groups.is_empty() {
            self.make_durable();
        }
    }

    /// Stores all groups from now on. Called once every node can read their records.
    pub fn make_durable(&mut self) {
        if !std::mem::replace(&mut self.is_durable, true) {
            self.dirty.extend(self.groups.keys().cloned());
        }
    }

    /// What must be committed before the responses returned so far are sent.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        for id in std::mem::take(&mut self.dirty) {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            let records = if self.is_durable { group.take_records(&id) } else { Vec::new() };
            let final_generation = group.take_final_generation();
            if group.is_nothing() {
                self.groups.remove(&id);
            }
            changes.push(Change { group: id, records, final_generation });
        }
        changes
    }

    /// A member joins or rejoins. An empty group continues after its `final_generation`.
    pub fn join(
        &mut self,
        id: &GroupId,
        final_generation: i32,
        join: Join,
        caller: T,
        now: Millis,
    ) -> Vec<Answered<T>> {
        if let Err(error) = join.validate() {
            return vec![(caller, Err(error))];
        }
        if !self.has_room_for(join.bytes()) {
            return vec![(caller, Err(ClassicError::Full))];
        }
        self.dirty.insert(id.clone());
        let group = self.groups.entry(id.clone()).or_insert_with(|| Group::after(final_generation));
        group.join(join, caller, self.max_members, now)
    }

    /// A member asks for its assignment; the leader brings those of all.
    pub fn sync(&mut self, id: &GroupId, sync: Sync, caller: T, now: Millis) -> Vec<Answered<T>> {
        let bytes = sync.assignments.iter().map(|(_, bytes)| bytes.len()).sum();
        if bytes > MAX_SYNC_BYTES || !self.has_room_for(bytes) {
            return vec![(caller, Err(ClassicError::Full))];
        }
        self.dirty.insert(id.clone());
        match self.groups.get_mut(id) {
            Some(group) => group.sync(sync, caller, now),
            None => vec![(caller, Err(ClassicError::UnknownMember))],
        }
    }

    /// A member says that it is there.
    ///
    /// # Errors
    /// `RebalanceInProgress`: it has to join again; the others of [`ClassicError`].
    pub fn heartbeat(
        &mut self,
        id: &GroupId,
        member: &Member,
        now: Millis,
    ) -> Result<(), ClassicError> {
        self.groups.get_mut(id).ok_or(ClassicError::UnknownMember)?.heartbeat(member, now)
    }

    /// Members leave. Returns the outcome for each, and requests that are answered by it.
    pub fn leave(
        &mut self,
        id: &GroupId,
        leaving: &[Leave],
        now: Millis,
    ) -> (Vec<Result<(), ClassicError>>, Vec<Answered<T>>) {
        let Some(group) = self.groups.get_mut(id) else {
            return (vec![Err(ClassicError::UnknownMember); leaving.len()], Vec::new());
        };
        self.dirty.insert(id.clone());
        group.leave(leaving, now)
    }

    /// Removes all members of a group, as if their sessions had expired.
    pub fn remove_members(&mut self, id: &GroupId, now: Millis) -> Vec<Answered<T>> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        self.dirty.insert(id.clone());
        group.remove_members(now)
    }

    /// Whether a member of this generation may commit offsets now, which also counts as a
    /// heartbeat.
    ///
    /// # Errors
    /// It may not.
    pub fn commits(
        &mut self,
        id: &GroupId,
        member: &Member,
        transactional: bool,
        now: Millis,
    ) -> Result<(), ClassicError> {
        self.groups.get_mut(id).ok_or(ClassicError::UnknownMember)?.commits(
            member,
            transactional,
            now,
        )
    }

    /// When [`expire`](Self::expire) has something to do next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.groups.values().filter_map(Group::next_deadline).min()
    }

    /// Removes members that were silent for too long, and begins generations that were waited
    /// for long enough.
    pub fn expire(&mut self, now: Millis) -> Vec<Answered<T>> {
        let due = |group: &Group<T>| group.next_deadline().is_some_and(|at| at <= now);
        let mut answered = Vec::new();
        for (id, group) in self.groups.iter_mut().filter(|(_, group)| due(group)) {
            self.dirty.insert(id.clone());
            answered.extend(group.expire(now));
        }
        answered
    }

    #[must_use]
    pub fn describe(&self, id: &GroupId) -> Described {
        self.groups.get(id).map_or_else(Described::default, Group::describe)
    }

    /// All groups with members.
    #[must_use]
    pub fn describe_all(&self) -> Vec<(GroupId, Described)> {
        let all = self.groups.iter().filter(|(_, group)| group.members() > 0);
        all.map(|(id, group)| (id.clone(), group.describe())).collect()
    }

    /// How many members a group has.
    #[must_use]
    pub fn members(&self, id: &GroupId) -> usize {
        self.groups.get(id).map_or(0, Group::members)
    }

    /// Returns what a conversion to the consumer protocol needs, if the group has members.
    #[must_use]
    pub fn snapshot(&self, id: &GroupId) -> Option<Snapshot> {
        self.groups.get(id).filter(|group| group.members() > 0).map(Group::snapshot)
    }

    /// Removes a stable group whose members have moved to the consumer protocol. Returns its
    /// tombstones.
    pub fn release(&mut self, id: &GroupId) -> Vec<EncodedRecord> {
        self.groups.remove(id).map_or_else(Vec::new, |group| group.into_tombstones(id))
    }

    /// Takes over the members of a consumer group, and starts a rebalance. Returns the group's
    /// records, or `None` if it is too large to be stored atomically.
    pub fn adopt(
        &mut self,
        id: &GroupId,
        generation: i32,
        protocol_type: &str,
        members: Vec<(String, ClassicMemberValue)>,
        now: Millis,
    ) -> Option<Vec<EncodedRecord>> {
        let bytes: usize = members.iter().map(|(_, value)| value.encoded_len()).sum();
        if bytes > MAX_SYNC_BYTES || !self.has_room_for(bytes) {
            return None;
        }
        let mut group = Group::rebalancing(generation, protocol_type, members, now);
        let records = group.take_records(id);
        self.groups.insert(id.clone(), group);
        Some(records)
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        self.groups.values().map(Group::bytes).sum::<usize>() + bytes <= MAX_BYTES
    }
}
