//! Acknowledges and delivers jobs. Deliveries are decided last in a batch, when all ready jobs and
//! waiting workers are known.

use super::handlers::unknown_group;
use super::{Linger, ShareShard};
use crate::group::consumer::{GroupId, MemberId};
use crate::runtime::{Reply, Response, WriteBatch, response};
use crate::share::requests::{Acknowledge, Acquired, Take};
use crate::share::state::Entry;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::collections::{BTreeSet, VecDeque};

/// A worker's request for jobs.
pub(super) struct PendingFetch {
    pub(super) member: MemberId,
    most: usize,
    only: Option<BTreeSet<PartitionId>>,
    /// The results of its acknowledgements. A request that has them does not wait for jobs.
    held: Option<Vec<bool>>,
    pub(super) reply: Reply<Acquired>,
}

impl ShareShard {
    pub(crate) fn take(
        &mut self,
        batch: &mut WriteBatch,
        id: GroupId,
        take: Take,
        reply: Reply<Acquired>,
    ) {
        let Take { member, most, mut only, mut has_none_of, metadata_offset } = take;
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
            entry.waiting.push_back(PendingFetch { member, most, only, held: None, reply });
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
        let Acknowledge { member, acknowledgements, take } = request;
        let now = self.clock.now();
        self.active.insert(id.clone());
        let Some(entry) = self.groups.get_mut(&id) else {
            return batch.respond(reply, Err(unknown_group(&id)));
        };
        let held = acknowledgements.into_iter().map(|one| entry.acknowledge(&member, one, now));
        let held = Some(held.collect());
        let fetch = PendingFetch { member, most: take, only: None, held, reply };
        match take > 0 && entry.group.hear(&fetch.member, now) {
            true => self.refills.push((id, fetch)),
            false => respond_without_jobs(fetch, entry, batch, &mut self.linger),
        }
    }

    /// Distributes ready jobs evenly among the waiting workers.
    pub(super) fn deliver(&mut self, batch: &mut WriteBatch) {
        let now = self.clock.now();
        // A batch leases a job at most once, so its leases can share an id.
        self.lease_id = self.lease_id.wrapping_add(1).max(1);
        let can_store = self.images.borrow().feature_level >= FeatureLevel::QUEUE_TOPICS;
        let lease_id = if can_store { self.lease_id } else { 0 };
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
            let lease_ms = entry.group.options().queue.lease_ms;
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
                let jobs = entry.group.hand_out(&fetch.member, most, only, lease_id, now);
                if jobs.is_empty() {
                    unserved.push_back(fetch);
                    continue;
                }
                let mut deliveries = Vec::with_capacity(jobs.len());
                for job in jobs {
                    let record = entry.cache.take(job.partition, job.lease.offset);
                    self.held_bytes -= record.as_ref().map_or(0, |(_, bytes)| *bytes);
                    deliveries.push((job, record.map(|(record, _)| record)));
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
    let (held, lease_ms) = (fetch.held.unwrap_or_default(), entry.group.options().queue.lease_ms);
    let response = response(fetch.reply, Ok(Acquired { held, deliveries: Vec::new(), lease_ms }));
    let waits = |other: &&PendingFetch| other.held.is_none() && !other.reply.is_closed();
    let waiting = entry.waiting.iter().filter(waits).map(|other| &other.member);
    match entry.group.can_spare(&fetch.member, waiting) {
        true => linger.add(response),
        false => batch.responses.push(response),
    }
}
