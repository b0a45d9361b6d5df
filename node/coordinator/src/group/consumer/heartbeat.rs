//! Heartbeats: a member joins, stays, takes and gives back partitions, leaves.
//!
//! Heartbeats can arrive late, after their sender gave up on them. A late one says what the
//! member read before it was given more, so believing it would free partitions that are read.
//! Its answer would not be received, so the member would not learn of a change either. Epochs
//! do not reveal that, as partitions are added within one. So members number their heartbeats,
//! and one that is not later than the last is refused. Clients that send no number are
//! trusted.

use super::assign::Assignor;
use super::error::GroupError;
use super::group::{Group, Member};
use super::records::{CurrentRecord, MemberRecord, Record};
use super::topics::Topics;
use super::{Groups, Now, reconcile};
use crate::group::consumer::ids::{GroupId, MemberId};
use ottla_proto::PartitionId;
use std::collections::BTreeSet;

/// How long a member may take to give partitions back if it does not say: Kafka's
/// `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: u32 = 300_000;

/// How a member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// For good: others get its partitions at once.
    Leave,
    /// It will return under its instance id, and keeps its partitions until then.
    Pause,
}

/// What a member reports to the coordinator, and asks for.
#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    /// The group that the member is in, or joins.
    pub group: GroupId,
    /// The member that sends it.
    pub member: MemberId,
    /// The epoch of the last answer; 0 to join.
    pub epoch: u32,
    /// Set when the member leaves.
    pub departure: Option<Departure>,
    /// With a join: the name under which a static member returns.
    pub instance_id: Option<String>,
    /// With a join: the member's rack.
    pub rack: Option<String>,
    /// Shown in `ottla group describe`.
    pub client_id: String,
    /// The IP address that it comes from.
    pub host: String,
    /// The user whose ACLs apply to the member, if any do.
    pub user: Option<String>,
    /// With a join: how long it may take to give partitions back; 0: the default.
    pub rebalance_timeout_ms: u32,
    /// Replaces the node's session timeout.
    pub session_timeout_ms: Option<u32>,
    /// The group's own heartbeat interval, if it has one.
    pub interval_ms: Option<u32>,
    /// Whether the member reads under a lease that is derived from its session timeout.
    pub holds_lease: bool,
    /// Topic names and a pattern, if they have changed.
    pub subscription: Option<(BTreeSet<String>, Option<String>)>,
    /// The assignor that it asks for, if that has changed.
    pub assignor: Option<Assignor>,
    /// The partitions that it reads, if it says so.
    pub owned: Option<BTreeSet<PartitionId>>,
    /// Grows with each heartbeat of the member; 0: not numbered.
    pub sequence: u64,
    /// Set if this stands for a classic member's JoinGroup request: the member's assignors.
    pub classic_protocols: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    /// The epoch for the next heartbeat.
    pub epoch: u32,
    /// All that the member is to read; `None`: no change.
    pub assignment: Option<BTreeSet<PartitionId>>,
}

impl Groups {
    /// Decides what a heartbeat changes. Its sender's session is extended by [`Self::heard`],
    /// after the records were [replayed](Self::replay).
    ///
    /// # Errors
    /// See [`GroupError`]; nothing changes.
    pub fn heartbeat(
        &mut self,
        beat: &Heartbeat,
        topics: &dyn Topics,
        now: Now,
    ) -> Result<(Vec<Record>, HeartbeatAnswer), GroupError> {
        let Some((_, Some(pattern))) = &beat.subscription else {
            return self.decide(beat, topics, now);
        };
        let is_new = self.patterns.learn(pattern)?;
        let decided = self.decide(beat, topics, now);
        if decided.is_err() && is_new {
            self.patterns.forget(pattern);
        }
        decided
    }

    /// The same once the member's pattern is compiled.
    fn decide(
        &self,
        beat: &Heartbeat,
        topics: &dyn Topics,
        now: Now,
    ) -> Result<(Vec<Record>, HeartbeatAnswer), GroupError> {
        if let Some(departure) = beat.departure {
            return Ok((self.depart(beat, departure, topics, now)?, HeartbeatAnswer::default()));
        }
        let none = Group::default();
        let group = self.groups.get(&beat.group).unwrap_or(&none);
        let heard = self.sessions.sequence(&beat.group, &beat.member);
        let known = admit(group, beat, heard)?;
        let record = self.member_record(group, beat, known)?;
        let mut draft = Draft::new(beat, group);
        draft.member(beat, known, record);
        draft.topics(self, topics, now);
        draft.current(beat);
        let before = group.members.get(&beat.member).map(|member| &member.current.assigned);
        let member = draft.sender();
        let assigned = &member.assigned;
        // Answers between the last heartbeat seen here and this one came from another
        // coordinator.
        let missed_some = beat.sequence > heard + 1;
        let news = missed_some
            || beat.epoch != member.epoch
            || before != Some(assigned)
            || beat.owned.as_ref().is_some_and(|owned| owned != assigned);
        let assignment = news.then(|| assigned.clone());
        if news && beat.owned.as_ref().is_none_or(|owned| !assigned.is_subset(owned)) {
            draft.may_read_more(beat);
        }
        let epoch = draft.sender().epoch;
        Ok((draft.records, HeartbeatAnswer { epoch, assignment }))
    }

    /// Extends the member's session, whether the heartbeat changed anything or not.
    pub fn heard(&mut self, beat: &Heartbeat, now: Now) {
        let Heartbeat { group, member, sequence, .. } = beat;
        if let Some(known) = self.groups.get(group).and_then(|known| known.members.get(member)) {
            self.sessions.heard(group, member, &known.record, now, &self.options);
            self.sessions.note(group, member, *sequence, beat.interval_ms.unwrap_or(0));
        }
    }

    fn member_record(
        &self,
        group: &Group,
        beat: &Heartbeat,
        known: Known<'_>,
    ) -> Result<MemberRecord, GroupError> {
        let mut record = match known {
            Known::Here(member) if beat.epoch > 0 => member.record.clone(),
            Known::Here(_) | Known::Back(_) | Known::New => self.joining(group, beat, known)?,
        };
        if let Some((names, pattern)) = &beat.subscription {
            (record.topics, record.pattern) = (names.clone(), pattern.clone());
        }
        record.user = beat.user.clone().filter(|_| record.pattern.is_some());
        // If the response is lost, the member still relies on its longer lease.
        let session = |ms: Option<u32>| ms.unwrap_or(self.options.session_timeout_ms);
        let is_shorter = session(beat.session_timeout_ms) < session(record.session_timeout_ms);
        if !(is_shorter && beat.holds_lease && beat.epoch > 0) {
            record.session_timeout_ms = beat.session_timeout_ms;
        }
        record.classic_protocols.clone_from(&beat.classic_protocols);
        record.assignor = beat.assignor.unwrap_or(record.assignor);
        Ok(record)
    }

    fn joining(
        &self,
        group: &Group,
        beat: &Heartbeat,
        known: Known<'_>,
    ) -> Result<MemberRecord, GroupError> {
        if beat.subscription.is_none() {
            let what = "a joining member must specify its subscription";
            return Err(GroupError::Invalid(what.to_owned()));
        }
        if beat.owned.as_ref().is_some_and(|owned| !owned.is_empty()) {
            let what = "a joining member must not own partitions";
            return Err(GroupError::Invalid(what.to_owned()));
        }
        let limit = self.options.max_members;
        if matches!(known, Known::New) && group.members.len() >= limit {
            return Err(GroupError::Full { limit });
        }
        let rebalance_timeout_ms = match beat.rebalance_timeout_ms {
            0 => REBALANCE_TIMEOUT_MS,
            timeout => timeout,
        };
        Ok(MemberRecord {
            instance_id: beat.instance_id.clone(),
            rack: beat.rack.clone(),
            client_id: beat.client_id.clone(),
            host: beat.host.clone(),
            rebalance_timeout_ms,
            ..MemberRecord::default()
        })
    }

    fn depart(
        &self,
        beat: &Heartbeat,
        departure: Departure,
        topics: &dyn Topics,
        now: Now,
    ) -> Result<Vec<Record>, GroupError> {
        let group = self.get(&beat.group)?;
        let unknown = || GroupError::UnknownMember(beat.member.clone());
        let member = group.members.get(&beat.member).ok_or_else(unknown)?;
        check_sequence(member, beat, self.sessions.sequence(&beat.group, &beat.member))?;
        if departure == Departure::Leave {
            return Ok(self.without(&beat.group, std::slice::from_ref(&beat.member), topics, now));
        }
        if member.record.instance_id.is_none() {
            let what =
                "only a member with an instance id can leave temporarily; leave the group instead";
            return Err(GroupError::Invalid(what.to_owned()));
        }
        let sequence = beat.sequence.max(member.current.sequence);
        let current = CurrentRecord { away: true, sequence, ..member.current.clone() };
        Ok(vec![Record::Current(beat.group.clone(), beat.member.clone(), Some(current))])
    }

    /// The records that remove these members from a group.
    pub(crate) fn without(
        &self,
        id: &GroupId,
        gone: &[MemberId],
        topics: &dyn Topics,
        now: Now,
    ) -> Vec<Record> {
        let mut draft = self.groups[id].clone();
        let mut records: Vec<_> = gone.iter().flat_map(|member| removal(id, member)).collect();
        records.iter().for_each(|record| draft.replay(record));
        records.extend(draft.next_epoch(id, topics, &self.patterns, now.wall_ms));
        records
    }
}

fn removal(group: &GroupId, member: &MemberId) -> [Record; 3] {
    [
        Record::Current(group.clone(), member.clone(), None),
        Record::Target(group.clone(), member.clone(), None),
        Record::Member(group.clone(), member.clone(), None),
    ]
}

/// How the group knows the sender.
#[derive(Clone, Copy)]
enum Known<'a> {
    New,
    Here(&'a Member),
    /// A static member that was away, with its previous id.
    Back(&'a MemberId),
}

/// Accepts or refuses the sender. `heard` is the number of its last heartbeat.
fn admit<'a>(group: &'a Group, beat: &Heartbeat, heard: u64) -> Result<Known<'a>, GroupError> {
    if let Some(member) = group.members.get(&beat.member) {
        if member.record.is_classic() && beat.classic_protocols.is_empty() {
            let what = "the member id belongs to a member that uses the classic protocol";
            return Err(GroupError::Invalid(what.to_owned()));
        }
        check_sequence(member, beat, heard)?;
        check_epoch(member, beat)?;
        return Ok(Known::Here(member));
    }
    if beat.epoch > 0 {
        return Err(match beat.instance_id.as_deref().and_then(|name| group.instance(name)) {
            Some(_) => {
                let instance_id = beat.instance_id.clone().unwrap_or_default();
                GroupError::FencedInstance { instance_id }
            }
            None => GroupError::UnknownMember(beat.member.clone()),
        });
    }
    let Some(instance_id) = &beat.instance_id else { return Ok(Known::New) };
    match group.instance(instance_id) {
        None => Ok(Known::New),
        Some(id) if group.members[id].is_replaceable() => Ok(Known::Back(id)),
        Some(id) => {
            let (instance_id, member) = (instance_id.clone(), id.clone());
            Err(GroupError::UnreleasedInstance { instance_id, member })
        }
    }
}

/// Refuses a heartbeat that is not later than the last one (see the head of this module).
fn check_sequence(member: &Member, beat: &Heartbeat, heard: u64) -> Result<(), GroupError> {
    match (member.current.sequence.max(heard), beat.sequence) {
        (_, 0) => Ok(()),
        (last, got) if got > last => Ok(()),
        (last, got) => Err(GroupError::Overtaken { last, got }),
    }
}

/// A member may be one answer behind if it reads only what is its own or is being taken from
/// it.
fn check_epoch(member: &Member, beat: &Heartbeat) -> Result<(), GroupError> {
    let CurrentRecord { epoch, previous_epoch, assigned, revoking, .. } = &member.current;
    let is_its_own = |id: &PartitionId| assigned.contains(id) || revoking.contains(id);
    let missed_an_answer = beat.epoch == *previous_epoch
        && beat.owned.as_ref().is_some_and(|owned| owned.iter().all(is_its_own));
    if beat.epoch == 0 || beat.epoch == *epoch || missed_an_answer {
        return Ok(());
    }
    Err(GroupError::FencedMemberEpoch { expected: *epoch, got: beat.epoch })
}

/// A group as a heartbeat changes it, copied only if it does.
struct Draft<'a> {
    id: &'a GroupId,
    member: &'a MemberId,
    before: &'a Group,
    changed: Option<Group>,
    records: Vec<Record>,
}

impl<'a> Draft<'a> {
    fn new(beat: &'a Heartbeat, before: &'a Group) -> Self {
        Self { id: &beat.group, member: &beat.member, before, changed: None, records: Vec::new() }
    }

    fn group(&self) -> &Group {
        self.changed.as_ref().unwrap_or(self.before)
    }

    fn add(&mut self, records: impl IntoIterator<Item = Record>) {
        for record in records {
            self.changed.get_or_insert_with(|| self.before.clone()).replay(&record);
            self.records.push(record);
        }
    }

    /// Updates the member's own record. A static member that returns has its partitions again,
    /// under its new id, and no other moves.
    fn member(&mut self, beat: &Heartbeat, known: Known<'_>, record: MemberRecord) {
        let (id, member) = (self.id.clone(), self.member.clone());
        if let Known::Back(old) = known {
            let target = self.before.members[old].target.clone();
            self.add(removal(&id, old));
            self.add([Record::Member(id.clone(), member.clone(), Some(record))]);
            return self.add([Record::Target(id, member, Some(target))]);
        }
        if !matches!(known, Known::Here(member) if member.record == record) {
            self.add([Record::Member(id.clone(), member.clone(), Some(record))]);
        }
        // A member that joins again reads nothing.
        if matches!(known, Known::Here(_)) && beat.epoch == 0 {
            let reset = CurrentRecord { sequence: beat.sequence, ..CurrentRecord::default() };
            self.add([Record::Current(id, member, Some(reset))]);
        }
    }

    /// Computes a new target if members, subscriptions or topics changed.
    fn topics(&mut self, groups: &Groups, topics: &dyn Topics, now: Now) {
        let group = self.group();
        let wants = |group: &Group| -> Vec<_> {
            let wants = |(id, member): (&MemberId, &Member)| {
                let MemberRecord { instance_id, rack, topics, pattern, assignor, .. } =
                    &member.record;
                // A static member counts as the same under any id.
                let who = instance_id.clone().unwrap_or_else(|| id.to_string());
                (who, rack.clone(), topics.clone(), pattern.clone(), *assignor)
            };
            let mut all: Vec<_> = group.members.iter().map(wants).collect();
            all.sort();
            all
        };
        let same = self.changed.is_none() || wants(group) == wants(self.before);
        if !same || group.is_outdated(topics, &groups.patterns) {
            let records = group.next_epoch(self.id, topics, &groups.patterns, now.wall_ms);
            self.add(records);
        }
    }

    /// Takes the member's next step towards its target.
    fn current(&mut self, beat: &Heartbeat) {
        let group = self.group();
        let member = &group.members[self.member];
        let joins = BTreeSet::new();
        let owned = if beat.epoch == 0 { Some(&joins) } else { beat.owned.as_ref() };
        let is_free = |id| group.owner(id).is_none_or(|owner| owner == self.member);
        let next = reconcile::step(member, group.record.epoch, owned, is_free);
        if next != member.current {
            let next = CurrentRecord { sequence: beat.sequence.max(next.sequence), ..next };
            self.add([Record::Current(self.id.clone(), self.member.clone(), Some(next))]);
        }
    }

    /// With this answer the sender may read more than it ever said. The log notes the heartbeat's
    /// number, so that the next coordinator believes no earlier one that comes late.
    fn may_read_more(&mut self, beat: &Heartbeat) {
        let current = self.sender();
        if current.sequence < beat.sequence {
            let current = CurrentRecord { sequence: beat.sequence, ..current.clone() };
            self.add([Record::Current(self.id.clone(), self.member.clone(), Some(current))]);
        }
    }

    fn sender(&self) -> &CurrentRecord {
        &self.group().members[self.member].current
    }
}
