//! The groups of one partition of `__consumer_offsets`: what members, commits and time do to
//! them (KIP-848).
//!
//! Every decision is a list of [`Record`]s, and [`Groups::replay`] is the only thing that
//! changes a group. So a coordinator that reads the log arrives at the same state. Time is an
//! argument of each event.
//!
//! Where this differs from Kafka:
//!
//! - A target is computed together with the epoch, so a group has one epoch, not two.
//! - A member that missed an answer is accepted if all it reads is its own or is being taken
//!   from it: no other member can have that yet. Kafka counts the latter as foreign, and
//!   removes a member that missed two answers.
//! - Offsets are kept by topic id. A topic that is created again begins without any.
//! - Members and coordinator hold leases, so that a partition never has two readers, also when
//!   one of them was cut off or frozen.
//!
//! **Leases.** A new coordinator gives each member a full session (10 s), but for those that
//! were silent before. So if this node was certainly the coordinator 2 s ago
//! ([the coordinator's lease](GroupOptions::coordinator_lease_ms)), a member may keep its partitions
//! for the other 8 s. A write with acks=all that began after that moment, and is committed,
//! proves it: every replica that can be elected without loss acknowledged it in this leader's
//! epoch. Commits and rebalances renew the lease for all groups of the partition. On a quiet
//! partition the next heartbeat waits for a record of its own, at most one in 2 s.
//!
//! Two other proofs would not do. The controller's session is the broker's, leaderships change
//! without it, and a controller that was itself replaced would have to prove its own
//! leadership first. And the leader of a quiet partition exchanges nothing about it with its
//! followers.
//!
//! Not its job: writing records, and finding out that they are committed.

mod assign;
mod classic_members;
mod error;
mod group;
mod heartbeat;
mod ids;
mod offsets;
mod pace;
mod pending;
mod reconcile;
mod records;
mod rewind;
mod sessions;
mod silence;
mod subscription;
pub mod testing;
#[cfg(test)]
mod tests;
mod topics;

pub use assign::Assignor;
pub use error::GroupError;
pub use group::{Group, Member};
pub use heartbeat::{Departure, Heartbeat, HeartbeatAnswer};
pub use ids::{GroupId, MemberId};
pub use offsets::{Commit, Committer, MAX_COMMIT_METADATA_BYTES, MAX_OFFSET_METADATA_BYTES};
pub use ottla_proto::v1::GroupState;
pub use pending::InTransaction;
pub use records::{
    CurrentRecord, GroupRecord, MemberRecord, OffsetRecord, PendingRecord, Record, Wanted,
    is_position,
};
pub use topics::Topics;

use sessions::Sessions;
use std::collections::{BTreeMap, BTreeSet};
use subscription::Patterns;

/// Milliseconds since a fixed moment of this process.
pub type Millis = u64;

/// The time of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// For durations: not affected when the clock is set.
    pub monotonic: Millis,
    /// For the coordinator's lease: this clock goes on while the machine is suspended, and
    /// another node takes over.
    pub boottime: Millis,
    /// For timestamps in records: milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

/// Limits and times of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupOptions {
    /// A member that is silent for this long is removed.
    pub session_timeout_ms: u32,
    /// The coordinator's lease: how long a committed write proves that no other node
    /// coordinates. A member's lease is shorter than its session by this much.
    pub coordinator_lease_ms: u32,
    /// Shortest heartbeat interval. A member learns no sooner what it has to give back or may
    /// take.
    pub heartbeat_interval_ms: u32,
    /// Heartbeats that a node wants at most. With more members than this interval allows, it
    /// asks groups at rest for fewer.
    pub heartbeats_per_second: u32,
    /// Members of a group. Each one that joins or leaves makes a write for all whose share
    /// changes.
    pub max_members: usize,
    /// Offsets that no member reads expire after this time.
    pub offsets_retention_ms: u64,
    /// Beyond this many offsets, the longest unused expire early.
    pub max_offsets: usize,
}

impl GroupOptions {
    /// A member's lease: it keeps its partitions for this long after it sent a heartbeat that
    /// was answered, whichever node coordinates by then.
    #[must_use]
    pub fn member_lease_ms(&self) -> u32 {
        self.session_timeout_ms.saturating_sub(self.coordinator_lease_ms)
    }
}

impl Default for GroupOptions {
    /// As in Kafka, but with a shorter session. The interval is half of the second in which
    /// the partitions of a dead member are to be read again. A thousand heartbeats a second
    /// take less than a tenth of a processor.
    fn default() -> Self {
        Self {
            session_timeout_ms: 10_000,
            coordinator_lease_ms: 2_000,
            heartbeat_interval_ms: 500,
            heartbeats_per_second: 1_000,
            max_members: 1_000,
            offsets_retention_ms: 365 * 24 * 3_600_000,
            max_offsets: 100_000,
        }
    }
}

/// The groups of one partition.
#[derive(Clone, Debug)]
pub struct Groups {
    options: GroupOptions,
    groups: BTreeMap<GroupId, Group>,
    sessions: Sessions,
    patterns: Patterns,
    /// Last moment, by `Now::boottime`, at which no other node coordinated.
    confirmed: Option<Millis>,
    /// When the silent members were last written to the log.
    told_silence: Millis,
    /// The losses that all offsets account for.
    losses: ottla_metadata::image::Losses,
}

impl Groups {
    /// Starts without groups. [`Self::replay`] adds those from the log.
    #[must_use]
    pub fn new(options: GroupOptions) -> Self {
        let (groups, sessions, patterns, losses) = Default::default();
        Self { options, losses, groups, sessions, patterns, confirmed: None, told_silence: 0 }
    }

    /// Applies a record: the only thing that changes a group.
    pub fn replay(&mut self, record: &Record) {
        if let Record::Silent(members) = record {
            return self.sessions.written.clone_from(members);
        }
        let patterns = match record {
            Record::Member(_, _, Some(member)) => member.pattern.iter().collect(),
            Record::Group(_, Some(group)) => group.wanted.patterns.iter().collect(),
            _ => Vec::new(),
        };
        for pattern in patterns {
            // A pattern that only a later release accepts matches nothing here.
            let _ = self.patterns.learn(pattern);
        }
        let group = self.groups.entry(record.group().clone()).or_default();
        group.replay(record);
        if group.is_nothing() {
            self.groups.remove(record.group());
        }
    }

    /// Starts all sessions, after every record in the log was replayed.
    pub fn begin(&mut self, now: Now) {
        for (id, group) in &self.groups {
            self.sessions.heard_of_all(id, group, now, &self.options);
        }
    }

    /// Whether the coordinator's lease has expired: heartbeats are answered only after another
    /// write is committed. Another node may coordinate by now, and will reassign partitions
    /// after a session.
    #[must_use]
    pub fn coordinator_lease_expired(&self, now: Now) -> bool {
        let until = |at: Millis| at + u64::from(self.options.coordinator_lease_ms);
        self.confirmed.is_none_or(|at| now.boottime >= until(at))
    }

    /// Renews the coordinator's lease: a record was committed whose write began at this
    /// moment.
    pub fn confirmed(&mut self, at: Now) {
        self.confirmed = self.confirmed.max(Some(at.boottime));
    }

    /// Milliseconds until a member's next heartbeat, on a node that coordinates
    /// `node_members`. Short if its group will soon have news for it: a partition is to move,
    /// or a member has been silent for so long that it may be dead.
    #[must_use]
    pub fn next_heartbeat_ms(&self, id: &GroupId, node_members: usize, now: Now) -> u32 {
        let shortest = self.options.heartbeat_interval_ms;
        let interval = pace::interval_ms(node_members, &self.options);
        if interval == shortest {
            return shortest;
        }
        let is_stable = |group: &Group| group.state() == GroupState::Stable;
        let may_end = now.monotonic + pace::notice_ms(interval);
        let rests = self.groups.get(id).is_some_and(is_stable)
            && !self.sessions.is_one_over_by(id, may_end);
        if rests { interval } else { shortest }
    }

    /// Members of all groups.
    #[must_use]
    pub fn members(&self) -> usize {
        self.sessions.len()
    }

    /// All groups, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.groups.iter()
    }

    /// One group.
    ///
    /// # Errors
    /// `UnknownGroup`.
    pub fn get(&self, id: &str) -> Result<&Group, GroupError> {
        self.groups.get(id).ok_or(GroupError::UnknownGroup)
    }

    /// What changes because topics were created, grew or were deleted: about `limit` records at
    /// most, none when all is done.
    #[must_use]
    pub fn follow_topics(&self, topics: &dyn Topics, now: Now, limit: usize) -> Vec<Record> {
        let mut records = self.forget_topics(topics, limit);
        let changed = |(_, group): &(&GroupId, &Group)| {
            !group.members.is_empty() && group.is_outdated(topics, &self.patterns)
        };
        for (id, group) in self.groups.iter().filter(changed) {
            if records.len() >= limit {
                break;
            }
            records.extend(group.next_epoch(id, topics, &self.patterns, now.wall_ms));
        }
        records
    }

    /// Removes members whose session is over: about `limit` records at most, so that the loss of
    /// many members at once can still be written.
    #[must_use]
    pub fn expire(&self, topics: &dyn Topics, now: Now, limit: usize) -> Vec<Record> {
        let mut records = Vec::new();
        for (group, members) in self.sessions.over(now.monotonic) {
            if records.len() >= limit {
                break;
            }
            if let Some(known) = self.groups.get(&group) {
                let gone = members.into_iter().filter(|m| known.members.contains_key(m));
                let gone: Vec<_> = gone.collect();
                if !gone.is_empty() {
                    records.extend(self.without(&group, &gone, topics, now));
                }
            }
        }
        records
    }

    /// When [`Self::expire`] has something to do next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.sessions.next()
    }

    /// Updates sessions after records were replayed that were decided at this moment.
    pub fn settle(&mut self, records: &[Record], now: Now) {
        for record in records {
            let id = record.group();
            match self.groups.get(id) {
                Some(group) => self.sessions.follow(id, group, record, now, &self.options),
                None => self.sessions.forget(id),
            }
        }
        if records
            .iter()
            .any(|record| matches!(record, Record::Member(..) | Record::Group(_, None)))
        {
            self.forget_unused_patterns();
        }
    }

    /// Drops patterns that no member has, or had last. Also needed when the records of a
    /// heartbeat are not carried out.
    pub fn forget_unused_patterns(&mut self) {
        if self.patterns.is_empty() {
            return;
        }
        let members = self.groups.values().flat_map(|group| group.members.values());
        let remembered = self.groups.values().flat_map(|group| &group.record.wanted.patterns);
        let used: BTreeSet<&str> = members
            .filter_map(|member| member.record.pattern.as_deref())
            .chain(remembered.map(String::as_str))
            .collect();
        self.patterns.keep(|pattern| used.contains(pattern));
    }
}
