//! The rules for classic members of a consumer group. The `mixed` module translates their requests.

use super::group::Member;
use super::ids::{GroupId, MemberId};
use super::{GroupError, Groups, Heartbeat, HeartbeatAnswer, Now, Record, Topics, reconcile};

impl Groups {
    /// Decides the join that converts a classic group: its `members` enter the group at their
    /// `generation`, together with the sender or not at all.
    pub(crate) fn upgrade(
        &mut self,
        generation: u32,
        members: Vec<(MemberId, Member)>,
        beat: &Heartbeat,
        topics: &dyn Topics,
        now: Now,
    ) -> Result<(Vec<Record>, HeartbeatAnswer), GroupError> {
        let id = &beat.group;
        let mut records = Vec::new();
        for (member, Member { record, target, current }) in members {
            records.push(Record::Member(id.clone(), member.clone(), Some(record)));
            records.push(Record::Target(id.clone(), member.clone(), Some(target)));
            records.push(Record::Current(id.clone(), member, Some(current)));
        }
        let mut draft = self.groups.get(id).cloned().unwrap_or_default();
        records.iter().for_each(|record| draft.replay(record));
        draft.record.epoch = draft.record.epoch.max(generation);
        let mut next = draft.next_epoch(id, topics, &self.patterns, now.wall_ms);
        // If no target changes, the epoch stays, so that replacing a static member moves nothing.
        if let [Record::Group(_, Some(group))] = next.as_mut_slice() {
            group.epoch = draft.record.epoch;
        }
        next.iter().for_each(|record| draft.replay(record));
        records.extend(next);

        let before = self.groups.insert(id.clone(), draft);
        let decided = self.heartbeat(beat, topics, now);
        self.groups.remove(id);
        self.groups.extend(before.map(|group| (id.clone(), group)));
        let (joined, response) = decided?;
        records.extend(joined);
        Ok((records, response))
    }

    /// Renews the session of a classic member.
    pub(crate) fn renew(&mut self, id: &GroupId, member: &MemberId, now: Now) {
        if let Some(known) = self.groups.get(id).and_then(|group| group.members.get(member)) {
            self.sessions.heard(id, member, &known.record, now, &self.options);
        }
    }

    /// Returns whether a classic member must rejoin to take its next step. If so, it is removed
    /// unless it does within its rebalance timeout.
    pub(crate) fn request_rejoin(&mut self, id: &GroupId, member: &MemberId, now: Now) -> bool {
        let Some(group) = self.groups.get(id) else { return false };
        let Some(known) = group.members.get(member) else { return false };
        let is_free = |partition| group.owner(partition).is_none_or(|owner| owner == member);
        let must_rejoin = !known.current.revoking.is_empty()
            || reconcile::step(known, group.record.epoch, None, is_free) != known.current;
        if must_rejoin {
            let until = now.monotonic + u64::from(known.record.rebalance_timeout_ms);
            self.sessions.await_rejoin(id, member, until);
        }
        must_rejoin
    }
}
