//! Deadlines of members: for the next heartbeat, and for giving partitions back.
//!
//! The log says from time to time which members are silent, and for how long. A new
//! coordinator counts on from there, and starts a full session for all others. So a dead
//! member does not keep its partitions longer because coordinators change.

use super::group::{Group, Member};
use super::records::{MemberRecord, Record};
use super::{GroupOptions, Millis, Now};
use crate::group::consumer::ids::{GroupId, MemberId};
use std::collections::{BTreeMap, BTreeSet};

type Key = (GroupId, MemberId);

#[derive(Clone, Copy, Debug)]
struct Waiting {
    heard: Millis,
    session_ms: u32,
    /// Number of the last heartbeat received here; 0: none, or not numbered.
    sequence: u64,
    /// While it has partitions to give back: since which epoch, and until when.
    revoking: Option<(u32, Millis)>,
    /// The group's own heartbeat interval at the last heartbeat; 0: none.
    interval_ms: u32,
    /// A classic member chooses its own heartbeat interval, so it never counts as silent.
    is_classic: bool,
}

impl Waiting {
    fn until(&self) -> Millis {
        self.revoking.map_or(self.heard, |(_, until)| until.min(self.heard))
    }
}

/// Most silent members in one record. Those that are silent for longest come first.
const MOST_SILENT: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    members: BTreeMap<Key, Waiting>,
    by_time: BTreeSet<(Millis, Key)>,
    /// Members that the log may have as silent, and for how many milliseconds at the time.
    pub(super) written: BTreeMap<Key, u32>,
}

impl Sessions {
    fn set(&mut self, key: Key, waiting: Option<Waiting>) {
        let before = match waiting {
            Some(waiting) => self.members.insert(key.clone(), waiting),
            None => self.members.remove(&key),
        };
        if let Some(before) = before {
            self.by_time.remove(&(before.until(), key.clone()));
        }
        if let Some(waiting) = waiting {
            self.by_time.insert((waiting.until(), key));
        }
    }

    /// Restarts the member's session.
    pub(super) fn heard(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        member: &MemberRecord,
        now: Now,
        options: &GroupOptions,
    ) {
        let key = (group.clone(), id.clone());
        let before = self.members.get(&key);
        let (revoking, sequence, interval_ms) = before.map_or((None, 0, 0), |waiting| {
            (waiting.revoking, waiting.sequence, waiting.interval_ms)
        });
        let session_ms = member.session_timeout_ms.unwrap_or(options.session_timeout_ms);
        let heard = now.monotonic + u64::from(session_ms);
        let is_classic = member.is_classic();
        self.set(
            key,
            Some(Waiting { heard, session_ms, sequence, revoking, interval_ms, is_classic }),
        );
    }

    pub(super) fn note(&mut self, group: &GroupId, id: &MemberId, sequence: u64, interval_ms: u32) {
        if let Some(waiting) = self.members.get_mut(&(group.clone(), id.clone())) {
            waiting.sequence = waiting.sequence.max(sequence);
            waiting.interval_ms = interval_ms;
        }
    }

    /// Number of the last heartbeat received here; 0: none.
    pub(super) fn sequence(&self, group: &GroupId, id: &MemberId) -> u64 {
        self.members.get(&(group.clone(), id.clone())).map_or(0, |waiting| waiting.sequence)
    }

    pub(super) fn heard_of_all(
        &mut self,
        id: &GroupId,
        group: &Group,
        now: Now,
        options: &GroupOptions,
    ) {
        for (member, known) in &group.members {
            self.heard(id, member, &known.record, now, options);
            self.revoking(id, member, known, now);
            let key = (id.clone(), member.clone());
            if let (Some(silent_ms), Some(waiting)) =
                (self.written.get(&key), self.members.get(&key).copied())
            {
                let heard = waiting.heard - u64::from(*silent_ms.min(&waiting.session_ms));
                self.set(key, Some(Waiting { heard, ..waiting }));
            }
        }
    }

    /// Members that have missed this many heartbeats, at the node's interval or their group's
    /// longer one, with their silence in milliseconds.
    pub(super) fn silent(&self, missed: u32, interval_ms: u32, now: Now) -> BTreeMap<Key, u32> {
        let of = |waiting: &Waiting| {
            let silent = now.monotonic + u64::from(waiting.session_ms) - waiting.heard;
            u32::try_from(silent).unwrap_or(u32::MAX)
        };
        let all = self.members.iter().filter(|(_, waiting)| {
            !waiting.is_classic && of(waiting) >= missed * interval_ms.max(waiting.interval_ms)
        });
        let mut silent: Vec<_> = all.map(|(key, waiting)| (of(waiting), key)).collect();
        silent.sort_unstable_by(|a, b| b.cmp(a));
        silent.truncate(MOST_SILENT);
        silent.into_iter().map(|(silent_ms, key)| (key.clone(), silent_ms)).collect()
    }

    /// A member's time to give partitions back counts from when it was told to.
    fn revoking(&mut self, group: &GroupId, id: &MemberId, member: &Member, now: Now) {
        let key = (group.clone(), id.clone());
        let Some(waiting) = self.members.get(&key).copied() else { return };
        let epoch = member.current.epoch;
        let since = |(known, _): &(u32, Millis)| *known == epoch;
        let until = now.monotonic + u64::from(member.record.rebalance_timeout_ms);
        let revoking = (!member.current.revoking.is_empty())
            .then(|| waiting.revoking.filter(since).unwrap_or((epoch, until)));
        self.set(key, Some(Waiting { revoking, ..waiting }));
    }

    /// Sets the deadline for a classic member to rejoin, unless it has one. No member has epoch 0,
    /// so the member's next step ends the deadline.
    pub(super) fn await_rejoin(&mut self, group: &GroupId, id: &MemberId, until: Millis) {
        let key = (group.clone(), id.clone());
        let Some(waiting) = self.members.get(&key).copied() else { return };
        self.set(key, Some(Waiting { revoking: waiting.revoking.or(Some((0, until))), ..waiting }));
    }

    /// Updates sessions after a record was replayed.
    pub(super) fn follow(
        &mut self,
        id: &GroupId,
        group: &Group,
        record: &Record,
        now: Now,
        options: &GroupOptions,
    ) {
        match record {
            Record::Member(_, member, Some(record)) => self.heard(id, member, record, now, options),
            Record::Member(_, member, None) => self.set((id.clone(), member.clone()), None),
            Record::Current(_, member, Some(_)) => {
                if let Some(known) = group.members.get(member) {
                    self.revoking(id, member, known, now);
                }
            }
            Record::Group(..)
            | Record::Target(..)
            | Record::Current(..)
            | Record::Offset(..)
            | Record::Pending(..)
            | Record::Silent(_) => {}
        }
    }

    pub(super) fn forget(&mut self, group: &GroupId) {
        let keys: Vec<Key> = self.of(group).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.set(key, None);
        }
    }

    fn of<'a>(&'a self, group: &'a GroupId) -> impl Iterator<Item = (&'a Key, &'a Waiting)> {
        let first = (group.clone(), MemberId::from(""));
        self.members.range(first..).take_while(move |((of, _), _)| of == group)
    }

    /// Whether a member's session ends by then, unless it sends a heartbeat.
    pub(super) fn is_one_over_by(&self, group: &GroupId, at: Millis) -> bool {
        self.of(group).any(|(_, waiting)| waiting.until() <= at)
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    /// Members whose time is over, by group.
    pub(super) fn over(&self, now: Millis) -> BTreeMap<GroupId, Vec<MemberId>> {
        let mut over: BTreeMap<GroupId, Vec<MemberId>> = BTreeMap::new();
        for (_, (group, member)) in self.by_time.iter().take_while(|(until, _)| *until <= now) {
            over.entry(group.clone()).or_default().push(member.clone());
        }
        over
    }

    pub(super) fn next(&self) -> Option<Millis> {
        self.by_time.first().map(|(until, _)| *until)
    }
}
