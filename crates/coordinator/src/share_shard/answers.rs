//! What callers are told: those that wait for jobs and those that have settled some, once all that
//! has happened in the turn is known.

use super::{Asked, Linger, Shard, Taker, Turn};
use crate::groups::GroupId;
use crate::share_request::{Settlement, ShareAnswer, ShareRequest};
use crate::share_state::Entry;
use crate::share_writes::{Answers, Handing, Wish};
use crate::shares::What;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::collections::VecDeque;
use std::sync::Arc;

impl Shard {
    pub(super) fn answer(&mut self, turn: &mut Turn, asked: Asked) {
        let Asked { of, reply } = asked;
        let Some((id, request)) = of else {
            let image = Arc::clone(&self.images.borrow());
            let all = self.groups.iter();
            let all = all.map(|(id, entry)| entry.described(id, &image)).collect();
            turn.answers.replies.push((reply, Ok(ShareAnswer::Described(all))));
            return;
        };
        let answer = match request {
            ShareRequest::Take { member, most, mut only, mut has_none_of, metadata_offset } => {
                let now = self.clock.now();
                if let Some(entry) = self.groups.get_mut(&id)
                    && entry.group.hear(&member, now)
                {
                    if let Some(led) = &mut only {
                        entry.group.fence_fetch(&member, led, metadata_offset);
                        has_none_of.retain(|partition| led.contains(partition));
                    }
                    entry.group.give_back(&member, &has_none_of, now);
                    entry.waiting.push_back(Taker { member, most, only, wish: Wish::Waits, reply });
                    turn.active.insert(id);
                    return;
                }
                Err(ApiError::new(R::UnknownMember, "join the group first"))
            }
            ShareRequest::Settle { member, settlements, take } => {
                let now = self.clock.now();
                turn.active.insert(id.clone());
                match self.groups.get_mut(&id) {
                    Some(entry) => {
                        let settle = |one: Settlement| entry.settle(&member, one, now);
                        let held = settlements.into_iter().map(settle).collect();
                        let wish = Wish::Settled(held);
                        let taker = Taker { member, most: take, only: None, wish, reply };
                        match take > 0 && entry.group.hear(&taker.member, now) {
                            true => turn.settled.push((id, taker)),
                            false => {
                                without_jobs(taker, entry, &mut turn.answers, &mut self.linger)
                            }
                        }
                        return;
                    }
                    None => Err(unknown(&id)),
                }
            }
            request => self.answer_about(turn, &id, request),
        };
        turn.answers.replies.push((reply, answer));
    }

    fn answer_about(
        &mut self,
        turn: &mut Turn,
        id: &GroupId,
        request: ShareRequest,
    ) -> Result<ShareAnswer, ApiError> {
        let now = self.clock.now();
        let unknown = || unknown(id);
        turn.active.insert(id.clone());
        match request {
            ShareRequest::Join(member, of) => {
                let group = &mut self.groups.entry(id.clone()).or_default().group;
                group.join(&member, of, now);
                Ok(ShareAnswer::Joined { lease_ms: group.options().queue.lease_ms })
            }
            ShareRequest::Leave(member) => {
                if let Some(entry) = self.groups.get_mut(id) {
                    entry.group.leave(&member, now);
                }
                Ok(ShareAnswer::Done)
            }
            ShareRequest::Detach(member) => {
                if let Some(entry) = self.groups.get_mut(id) {
                    entry.group.detach(&member);
                }
                Ok(ShareAnswer::Done)
            }
            ShareRequest::Alter(options, replaces) => {
                let entry = self.groups.entry(id.clone()).or_default();
                let fact = entry.alter(*options, replaces)?;
                turn.records.add(id, [fact]);
                Ok(ShareAnswer::Done)
            }
            ShareRequest::Subscribe(partitions) => {
                let entry = self.groups.entry(id.clone()).or_default();
                let image = Arc::clone(&self.images.borrow());
                let begins_at_end = entry.group.options().begins_at_end;
                for (partition, offsets) in partitions {
                    let at = if begins_at_end { offsets.end } else { offsets.start };
                    entry.add_queue(&image, partition, at, now);
                }
                entry.follow(turn, id, &image, now);
                Ok(ShareAnswer::Done)
            }
            ShareRequest::Cancel { partition, offset, all_before } => {
                let entry = self.groups.get_mut(id).ok_or_else(unknown)?;
                let cancelled = match entry.group.queue(partition) {
                    Some(queue) if all_before => queue.skip(offset),
                    Some(queue) => u64::from(queue.cancel(offset)),
                    None => 0,
                };
                self.held_bytes -= entry.let_go(partition);
                Ok(ShareAnswer::Cancelled(cancelled))
            }
            ShareRequest::Fenced(token, change) => {
                let job = match *change {
                    ShareRequest::Cancel { partition, offset, all_before: false } => {
                        Some((partition, offset))
                    }
                    _ => None,
                };
                self.fence.admit(id, job, token).map_err(ApiError::fenced)?;
                self.answer_about(turn, id, *change)
            }
            ShareRequest::Describe => {
                let entry = self.groups.get(id).ok_or_else(unknown)?;
                let image = Arc::clone(&self.images.borrow());
                Ok(ShareAnswer::Described(vec![entry.described(id, &image)]))
            }
            ShareRequest::Delete => {
                let entry = self.groups.get_mut(id).ok_or_else(unknown)?;
                if entry.group.members().next().is_some() {
                    let message = format!("share group `{id}` has workers");
                    return Err(ApiError::new(R::GroupNotEmpty, message));
                }
                self.remove_group(turn, id);
                turn.records.add(id, [What::Options(None)]);
                Ok(ShareAnswer::Done)
            }
            ShareRequest::Take { .. } | ShareRequest::Settle { .. } => {
                unreachable!("workers that take jobs are answered after all others")
            }
        }
    }

    /// Gives ready jobs to the workers that wait, to each about the same number.
    pub(super) fn hand_out(&mut self, turn: &mut Turn) {
        let now = self.clock.now();
        // A turn leases a job at most once, so its leases can share an id.
        self.lease_id = self.lease_id.wrapping_add(1).max(1);
        let can_store = self.images.borrow().feature_level >= FeatureLevel::QUEUE_TOPICS;
        let lease_id = if can_store { self.lease_id } else { 0 };
        for (id, taker) in turn.settled.drain(..) {
            // Others have waited longer.
            if let Some(entry) = self.groups.get_mut(&id) {
                entry.waiting.push_back(taker);
            }
        }
        for id in &turn.active {
            let Some(entry) = self.groups.get_mut(id) else { continue };
            entry.group.note_ready();
            let lease_ms = entry.group.options().queue.lease_ms;
            let mut without = VecDeque::new();
            while let Some(taker) = entry.waiting.pop_front() {
                let ready = entry.group.ready();
                if ready == 0 {
                    entry.waiting.push_front(taker);
                    break;
                }
                if taker.reply.is_closed() {
                    continue;
                }
                let most = ready.div_ceil(entry.waiting.len() + 1).min(taker.most);
                let only = taker.only.as_ref();
                let handed = entry.group.hand_out(&taker.member, most, only, lease_id, now);
                if handed.is_empty() {
                    without.push_back(taker);
                    continue;
                }
                let mut taken = Vec::with_capacity(handed.len());
                for one in handed {
                    let record = entry.take_record(one.partition, one.lease.offset);
                    self.held_bytes -= record.as_ref().map_or(0, |(_, bytes)| *bytes);
                    taken.push((one, record.map(|(record, _)| record)));
                }
                let Taker { reply, wish, .. } = taker;
                let handing = Handing { reply, group: id.clone(), taken, wish, lease_ms };
                turn.answers.handed.push(handing);
            }
            without.append(&mut entry.waiting);
            entry.waiting = without;
            let waits_not = |taker: &mut Taker| matches!(taker.wish, Wish::Settled(_));
            while let Some(taker) = entry.waiting.pop_back_if(waits_not) {
                without_jobs(taker, entry, &mut turn.answers, &mut self.linger);
            }
        }
    }
}

/// Answers a worker that has settled jobs, and gets no others with that.
fn without_jobs(taker: Taker, entry: &Entry<Taker>, answers: &mut Answers, linger: &mut Linger) {
    let answer = Ok(taker.wish.answer(Vec::new(), entry.group.options().queue.lease_ms));
    let waits = |other: &&Taker| matches!(other.wish, Wish::Waits) && !other.reply.is_closed();
    let waiting = entry.waiting.iter().filter(waits).map(|other| &other.member);
    match entry.group.can_spare(&taker.member, waiting) {
        true => linger.add(taker.reply, answer),
        false => answers.replies.push((taker.reply, answer)),
    }
}

fn unknown(group: &GroupId) -> ApiError {
    ApiError::new(R::UnknownGroup, format!("there is no share group `{group}`"))
}
