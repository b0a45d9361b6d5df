//! Acknowledges and delivers jobs. Deliveries are decided last in a batch, when all ready jobs and
//! waiting workers are known.

use super::handlers::unknown_group;
use super::{Linger, ShareShard};
use crate::group::consumer::{GroupId, MemberId};
use crate::runtime::{Reply, Response, WriteBatch, response};
use crate::share::core::{LeaseId, Member, Selection};
use crate::share::requests::{self, Acknowledge, Acquired, JobRecord, Join, Take};
use crate::share::state::Entry;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::collections::{BTreeSet, VecDeque};
use tokio::sync::oneshot;

/// A worker's request for jobs.
pub(super) struct PendingFetch {
    pub(super) member: MemberId,
    most: usize,
    only: Option<BTreeSet<PartitionId>>,
    selection: Selection,
    lease_id: LeaseId,
    /// The member leaves once it has jobs.
    departs: bool,
    /// Dropping it tells a take that its wait for jobs is over.
    _waiting: Option<oneshot::Sender<()>>,
    /// The results of its acknowledgements. A request that has them does not wait for jobs.
    held: Option<Vec<bool>>,
    pub(super) reply: Reply<Acquired>,
}

impl ShareShard {
    /// Returns false if the member's topics are stale. It then joins with a request of its own.
    fn join_with_take(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        member_id: &MemberId,
        (member, topics): (Member, Vec<String>),
    ) -> bool {
        let image = self.image();
        let has_topics = |entry: &Entry<_>| entry.topic_names(&image).into_iter().eq(&topics);
        (!member.follows_topics || self.groups.get(id).is_some_and(has_topics))
            && self.join(batch, id, Join { member_id: member_id.clone(), member }).is_ok()
    }

    pub(crate) fn take(
        &mut self,
        batch: &mut WriteBatch,
        id: GroupId,
        (take, waiting): (Take, oneshot::Sender<()>),
        reply: Reply<Acquired>,
    ) {
        let Take { member, most, mut only, mut has_none_of, metadata_offset, .. } = take;
        let departs = take.join.is_some_and(|join| self.join_with_take(batch, &id, &member, join));
        let now = self.clock.now();
        if let Some(entry) = self.groups.get_mut(&id)
            && entry.group.hear(&member, now)
            && !entry.group.is_stale(&member)
        {
            if let Some(led) = &mut only {
                entry.group.fence_fetch(&member, led, metadata_offset);
                has_none_of.retain(|partition| led.contains(partition));
            }
            entry.group.give_back(&member, &has_none_of, now);
            // Requests that timed out would otherwise stay until a job is ready.
            while entry.waiting.pop_front_if(|fetch| fetch.reply.is_closed()).is_some() {}
            entry.waiting.push_back(PendingFetch {
                member,
                most,
                only,
                held: None,
                selection: take.selection,
                lease_id: take.lease_id,
                departs,
                _waiting: Some(waiting),
                reply,
            });
            self.active.insert(id);
        } else {
            batch.respond(reply, Err(must_join()));
        }
    }

    pub(crate) fn acknowledge(
        &mut self,
        batch: &mut WriteBatch,
        id: GroupId,
        request: Acknowledge,
        reply: Reply<Acquired>,
    ) {
        let Acknowledge { member, acknowledgements, take, lease_id, unreceived, join } = request;
        let departs = join.is_some_and(|join| self.join_with_take(batch, &id, &member, join));
        let now = self.clock.now();
        self.active.insert(id.clone());
        let Some(entry) = self.groups.get_mut(&id) else {
            return batch.respond(reply, Err(unknown_group(&id)));
        };
        if let Some(lease_id) = unreceived.filter(|id| *id != 0) {
            entry.waiting.retain(|fetch| fetch.lease_id != lease_id);
            entry.group.return_unreceived(lease_id, now);
        }
        let held = acknowledgements.into_iter().map(|one| entry.acknowledge(&member, one, now));
        let held = Some(held.collect());
        let fetch = PendingFetch {
            member,
            most: take,
            only: None,
            held,
            selection: Selection::default(),
            lease_id,
            departs,
            _waiting: None,
            reply,
        };
        match take > 0 && entry.group.hear(&fetch.member, now) {
            true => self.refills.push((id, fetch)),
            false => respond_without_jobs(fetch, entry, batch, &mut self.linger),
        }
    }

    /// Distributes ready jobs evenly among the waiting workers. Returns those that depart.
    pub(super) fn deliver(&mut self, batch: &mut WriteBatch) -> Vec<(GroupId, MemberId)> {
        let (now, mut departing) = (self.clock.now(), Vec::new());
        let can_store = self.images.borrow().feature_level >= FeatureLevel::QUEUE_TOPICS;
        for (id, fetch) in self.refills.drain(..) {
            // Last in line: the others have waited longer.
            if let Some(entry) = self.groups.get_mut(&id) {
                entry.waiting.push_back(fetch);
            }
        }
        let mut responses: Vec<Response> = Vec::new();
        for id in &self.active {
            let Some(entry) = self.groups.get_mut(id) else { continue };
            entry.group.note_ready(now);
            let mut unserved = VecDeque::new();
            while let Some(fetch) = entry.waiting.pop_front() {
                let ready = entry.group.ready();
                if ready == 0 {
                    entry.waiting.push_front(fetch);
                    break;
                }
                if fetch.reply.is_closed() {
                    continue;
                }
                let most = ready.div_ceil(entry.waiting.len() + 1).min(fetch.most);
                let only = fetch.only.as_ref();
                let lease_id = match fetch.lease_id {
                    _ if !can_store => 0,
                    0 => requests::lease_id(),
                    chosen => chosen,
                };
                let jobs = entry.group.acquire(
                    &fetch.member,
                    (most, fetch.selection),
                    only,
                    lease_id,
                    now,
                );
                if jobs.is_empty() {
                    unserved.push_back(fetch);
                    continue;
                }
                let lease_ms = entry.group.lease_ms(&fetch.member);
                departing.extend(fetch.departs.then(|| (id.clone(), fetch.member.clone())));
                let mut deliveries = Vec::with_capacity(jobs.len());
                for job in jobs {
                    let record = entry.cache.take(job.partition, job.lease.offset);
                    self.held_bytes -= record.as_ref().map_or(0, |(_, bytes)| *bytes);
                    let letter = entry
                        .group
                        .look(job.partition)
                        .and_then(|it| it.letter_of(job.lease.offset));
                    let record = record.filter(|_| letter.is_none()).map(|(record, _)| record);
                    deliveries
                        .push((job, record.map_or(JobRecord::Stored(letter), JobRecord::Cached)));
                }
                let acquired =
                    Acquired { held: fetch.held.unwrap_or_default(), deliveries, lease_ms };
                let (id, undelivered) = (id.clone(), self.report_undelivered.clone());
                responses.push(Box::new(move |outcome| {
                    if let Err(Ok(unsent)) = fetch.reply.send(outcome.clone().map(|()| acquired)) {
                        for (job, _) in unsent.deliveries {
                            // Fails if the shard is gone. The lease then expires.
                            let _ = undelivered.send((id.clone(), job));
                        }
                    }
                }));
            }
            unserved.append(&mut entry.waiting);
            entry.waiting = unserved;
            while let Some(fetch) = entry.waiting.pop_back_if(|fetch| fetch.held.is_some()) {
                respond_without_jobs(fetch, entry, batch, &mut self.linger);
            }
        }
        // Workers that get jobs are woken first.
        batch.responses.splice(..0, responses);
        departing
    }
}

impl Entry<PendingFetch> {
    /// Makes the members that follow the group's topics join again, even if they wait for jobs.
    pub(super) fn topics_changed(&mut self, batch: &mut WriteBatch) {
        self.group.topics_changed();
        for fetch in std::mem::take(&mut self.waiting) {
            match self.group.is_stale(&fetch.member) {
                true => batch.respond(fetch.reply, Err(must_join())),
                false => self.waiting.push_back(fetch),
            }
        }
    }
}

fn must_join() -> ApiError {
    ApiError::new(R::UnknownMember, "join the group first")
}

/// Responds to acknowledgements that acquire no new jobs.
fn respond_without_jobs(
    fetch: PendingFetch,
    entry: &Entry<PendingFetch>,
    batch: &mut WriteBatch,
    linger: &mut Linger,
) {
    let (held, lease_ms) = (fetch.held.unwrap_or_default(), entry.group.lease_ms(&fetch.member));
    let response = response(fetch.reply, Ok(Acquired { held, deliveries: Vec::new(), lease_ms }));
    let waits = |other: &&PendingFetch| other.held.is_none() && !other.reply.is_closed();
    let waiting = entry.waiting.iter().filter(waits).map(|other| &other.member);
    match entry.group.can_spare(&fetch.member, waiting) {
        true => linger.add(response),
        false => batch.responses.push(response),
    }
}
