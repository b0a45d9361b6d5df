//! Requests of classic groups in a shard.

use super::turn::Turn;
use super::{Answer, Caller, Shard};
use crate::classic::{self, Answered, Change, ClassicError, Request};
use crate::groups::{Commit, Committer, GroupId};
use crate::refusal::Refusal;
use ottla_metadata::records::FeatureLevel;

impl Shard {
    /// Passes a request to a classic group, which may respond later, and to other members too.
    pub(super) fn ask_classic(
        &mut self,
        turn: &mut Turn,
        id: &GroupId,
        request: Request,
        caller: Caller,
    ) {
        let may_be_large =
            matches!(request, Request::Join(_) | Request::Sync(_) | Request::Commit(..));
        if may_be_large && let Err(busy) = turn.check_capacity() {
            return turn.replies.push((caller, Err(busy.into())));
        }
        let (now, group) = (self.now().monotonic, self.groups.get(id).ok());
        let answer = match request {
            Request::Join(_) if group.is_some_and(|group| !group.members.is_empty()) => {
                Err(ClassicError::InconsistentProtocol.into())
            }
            Request::Join(join) => {
                let generation = group.map_or(0, |group| group.fact.classic_generation);
                let answered = self.classic.join(id, generation, join, caller, now);
                return self.store_classic(turn, answered);
            }
            Request::Sync(sync) => {
                let answered = self.classic.sync(id, sync, caller, now);
                return self.store_classic(turn, answered);
            }
            Request::Heartbeat(member) => {
                let heard = self.classic.heartbeat(id, &member, now);
                heard.map(|()| classic::Answer::Done).map_err(Refusal::from)
            }
            Request::Leave(leaving) => {
                let (left, answered) = self.classic.leave(id, &leaving, now);
                self.store_classic(turn, answered);
                Ok(classic::Answer::Left(left))
            }
            Request::Describe => Ok(classic::Answer::Described(self.classic.describe(id))),
            Request::Commit(member, commits) => {
                self.commit_classic(turn, id, &member, commits).map(|()| classic::Answer::Done)
            }
        };
        respond(turn, caller, answer);
    }

    /// Adds the changes of classic groups to the turn, and the responses that depend on them.
    pub(super) fn store_classic(&mut self, turn: &mut Turn, answered: Vec<Answered<Caller>>) {
        if self.images.borrow().feature_level >= FeatureLevel::CLASSIC_GROUPS {
            self.classic.make_durable();
        }
        for Change { group, mut records, final_generation } in self.classic.take_changes() {
            let empty = final_generation
                .map(|last| self.groups.classic_became_empty(&group, last, self.now()));
            records.extend(self.encode(empty.as_slice()));
            self.remember(turn, empty.as_slice(), records);
        }
        for (caller, answer) in answered {
            respond(turn, caller, answer.map_err(Refusal::Classic));
        }
    }

    fn commit_classic(
        &mut self,
        turn: &mut Turn,
        id: &GroupId,
        member: &classic::Member,
        commits: Vec<Commit>,
    ) -> Result<(), Refusal> {
        let committer = self.committer(id, member, &commits, false)?;
        let facts = self.groups.commit(id, &committer, commits, self.now())?;
        Ok(self.grant(turn, &facts)?)
    }

    /// Kafka clients commit in the same way in both kinds of group.
    pub(super) fn committer(
        &mut self,
        id: &GroupId,
        sender: &classic::Member,
        commits: &[Commit],
        transactional: bool,
    ) -> Result<Committer, Refusal> {
        let Some(member) =
            self.groups.get(id).ok().and_then(|group| group.members.get(&*sender.id))
        else {
            self.classic.commits(id, sender, transactional, self.now().monotonic)?;
            return Ok(Committer::Anybody);
        };
        // Their epoch advances in the background, between a poll and its commit.
        let sent = u32::try_from(sender.generation).unwrap_or(0);
        let is_valid = member.has_owned_since(sent, commits.iter().map(|commit| commit.partition));
        let epoch = if is_valid { member.current.epoch } else { sent };
        Ok(Committer::Member(sender.id.as_str().into(), epoch))
    }
}

fn respond(turn: &mut Turn, caller: Caller, answer: Result<classic::Answer, Refusal>) {
    turn.extends_leases = true;
    // A replaced coordinator must not evict a member that its successor knows.
    turn.tells |= !matches!(answer, Ok(classic::Answer::Done));
    turn.replies.push((caller, answer.map(Answer::Classic)));
}
