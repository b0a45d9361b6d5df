//! Handles membership and administrative requests.

use super::ShareShard;
use crate::fence::{Guard, Subject};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::ShareRecord;
use crate::share::requests::Needed;
use crate::share::requests::{Alter, Cancel, Delete, Describe, Join, Leave, Subscribe};
use crate::share::state::Entry;
use ottla_commitlog::Held;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::ShareListOrdered;
use ottla_proto::v1::{DescribeShareGroupResponse, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId, TopicId};
use std::sync::Arc;

/// The users that a group remembers as its workers.
const MAX_USERS: usize = 64;

/// The ranges of finished jobs that retention learns of, at about 10 bytes each.
const RANGES_PER_QUEUE: usize = 4_096;
const RANGES_PER_REPORT: usize = 16_384;

type Result<T> = std::result::Result<T, ApiError>;

impl ShareShard {
    pub(crate) fn join(&mut self, _: &mut WriteBatch, id: &GroupId, join: Join) -> Result<u32> {
        // A worker waits for a restore, which may bring the group back.
        let image = self.image();
        if !join.member.partitions.iter().any(|it| image.restore_of(it.topic).is_some()) {
            self.check_not_deleted(id)?;
        }
        let Entry { group, users, idle_since, .. } = self.groups.entry(id.clone()).or_default();
        *idle_since = None;
        if users.len() >= MAX_USERS && !users.contains_key(&join.member.user) {
            users.pop_last();
        }
        users.insert(join.member.user.clone(), join.member.host.clone());
        group.join(&join.member_id, join.member, self.clock.now());
        Ok(group.lease_ms(&join.member_id))
    }

    pub(crate) fn leave(&mut self, _: &mut WriteBatch, id: &GroupId, leave: Leave) -> Result<()> {
        let Some(Entry { group, .. }) = self.groups.get_mut(id) else { return Ok(()) };
        let now = self.clock.now();

        match leave.keep_leases {
            true => group.detach(&leave.member),
            false => group.leave(&leave.member, now),
        }
        Ok(())
    }

    pub(crate) fn alter(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        alter: Alter,
    ) -> Result<()> {
        self.check_fence(id, None, alter.fencing_token)?;
        let level = self.images.borrow().feature_level;
        let options = self.groups.get(id).unwrap_or(&Entry::default()).altered(
            &alter.options,
            alter.replace,
            level,
        )?;
        let entry = self.groups.entry(id.clone()).or_default();
        let user = alter.user.filter(|_| level >= FeatureLevel::QUEUE_ROUTING);
        entry.set(
            batch,
            id,
            [options].into_iter().chain(user.map(|user| ShareRecord::LimitSetBy(Some(user)))),
            self.clock.now(),
        );
        entry.idle_since = None;
        // A longer repeat window removes jobs.
        for partition in Vec::from_iter(entry.group.queues().map(|(id, _)| id)) {
            self.held_bytes -= entry.evict(partition);
        }
        Ok(())
    }

    pub(crate) fn subscribe(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        to: Subscribe,
    ) -> Result<()> {
        let (image, now) = (Arc::clone(&self.images.borrow()), self.clock.now());
        let entry = self.groups.entry(id.clone()).or_default();
        let begins_at_end = entry.group.options().begins_at_end;
        if to.partitions.iter().any(|(partition, _)| !entry.group.has(*partition)) {
            entry.topics_changed(batch);
        }
        for (partition, offsets) in to.partitions {
            let at = if begins_at_end { offsets.end } else { offsets.start };
            entry.add_queue(&image, partition, at, now);
        }
        self.must_flush |= entry.sync_subscriptions(batch, id, &image, now);
        Ok(())
    }

    pub(crate) fn cancel(&mut self, _: &mut WriteBatch, id: &GroupId, jobs: Cancel) -> Result<u64> {
        let Cancel { partition, offset, all_before, request_id, fencing_token } = jobs;
        self.check_fence(id, (!all_before).then_some((partition, offset)), fencing_token)?;
        let entry = self.groups.get_mut(id).ok_or_else(|| unknown_group(id))?;
        let cancelled = match entry.group.queue(partition) {
            Some(queue) if all_before => queue.skip(offset),
            Some(queue) => u64::from(queue.cancel(offset)),
            None => 0,
        };
        self.held_bytes -= entry.evict(partition);
        let (last_id, counts) = &mut entry.cancelled;
        if std::mem::replace(last_id, request_id) != request_id || request_id == 0 {
            counts.clear();
        }
        Ok(*counts.entry(partition).and_modify(|count| *count += cancelled).or_insert(cancelled))
    }

    pub(crate) fn delete(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        delete: Delete,
    ) -> Result<()> {
        self.check_fence(id, None, delete.fencing_token)?;
        self.groups.get(id).ok_or_else(|| unknown_group(id))?;
        self.check_no_workers(id)?;
        self.delete_group(batch, id);
        Ok(())
    }

    pub(crate) fn describe(
        &mut self,
        _: &mut WriteBatch,
        id: &GroupId,
        _: Describe,
    ) -> Result<DescribeShareGroupResponse> {
        self.check_not_deleted(id)?;
        let entry = self.groups.get(id).ok_or_else(|| unknown_group(id))?;
        Ok(entry.describe(
            id,
            &self.image(),
            self.board.push_problems().get(id).cloned(),
            self.clock.now(),
        ))
    }

    pub(crate) fn list(&self) -> Vec<DescribeShareGroupResponse> {
        let (image, problems) = (self.image(), self.board.push_problems());
        self.groups
            .iter()
            .map(|(id, entry)| {
                entry.describe(id, &image, problems.get(id).cloned(), self.clock.now())
            })
            .collect()
    }

    pub(crate) fn list_ordered(
        &mut self,
        _: &mut WriteBatch,
        _: &GroupId,
        request: ShareListOrdered,
    ) -> Result<Vec<DescribeShareGroupResponse>> {
        let (image, topic) = (self.image(), TopicId::from_wire(&request.topic_id));
        let ordered = self.groups.iter().filter(|(_, Entry { group, .. })| {
            group.options().queue.is_ordered
                && group.queues().any(|(id, _)| Some(id.topic) == topic)
        });
        Ok(ordered.map(|(id, entry)| entry.describe(id, &image, None, self.clock.now())).collect())
    }

    /// Returns the index of the shard's partition, and the records that its groups need.
    pub(crate) fn needed(&self) -> (u32, Needed) {
        let queues = || {
            // Parked queues count, because retention resumes as soon as their topic is restored.
            self.groups.values().flat_map(|entry| {
                let parked = entry.parked.iter().map(|(id, queue)| (*id, queue));
                entry
                    .group
                    .queues()
                    .chain(parked)
                    .map(|(id, queue)| (id, queue, entry.group.options().keep_ms))
            })
        };
        let ranges = (RANGES_PER_REPORT / queues().count().max(1)).clamp(1, RANGES_PER_QUEUE);
        let mut needed = Needed::new();
        for (id, queue, longest_ms) in queues() {
            let held =
                Held { from: queue.start(), longest_ms, finished: queue.finished_ranges(ranges) };
            let letters =
                queue.needed_letters().map(|it| (it.partition, Held::new(it.offset, longest_ms)));
            for (id, held) in letters.chain([(id, held)]) {
                needed.entry(id).and_modify(|other| *other = other.and(&held)).or_insert(held);
            }
        }
        for (id, held) in self.needed_dead_letters() {
            needed.entry(id).and_modify(|other| *other = other.and(&held)).or_insert(held);
        }
        (self.partition.index, needed)
    }

    pub(super) fn check_no_workers(&self, id: &GroupId) -> Result<()> {
        if let Some(entry) =
            self.groups.get(id).filter(|entry| entry.group.members().next().is_some())
        {
            let which =
                if entry.push.is_some() { "a push, which must be removed" } else { "workers" };
            return Err(ApiError::new(R::GroupNotEmpty, format!("share group `{id}` has {which}")));
        }
        Ok(())
    }

    /// Admits a change of a group, or of one of its jobs.
    pub(super) fn check_fence(
        &mut self,
        id: &GroupId,
        job: Option<(PartitionId, Offset)>,
        token: Option<u64>,
    ) -> Result<()> {
        let guard = Guard::from_token(token);
        let [changed, group] = [job, None].map(|job| Subject::of((id, job)));
        // A change of the group also fences those of its jobs.
        self.fence.check(&[changed, group], guard)?;
        self.fence.record(&[changed], guard, tokio::time::Instant::now());
        Ok(())
    }
}

pub(super) fn unknown_group(id: &GroupId) -> ApiError {
    ApiError::new(R::UnknownGroup, format!("share group `{id}` does not exist"))
}
