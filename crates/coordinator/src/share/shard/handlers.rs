//! Handles membership and administrative requests.

use super::{ShareShard, append};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::ShareRecord;
use crate::share::requests::{Alter, Cancel, Delete, Describe, Join, Leave, Subscribe};
use crate::share::state::Entry;
use ottla_proto::v1::{DescribeShareGroupResponse, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId};
use std::sync::Arc;

/// The users that a group remembers as its workers.
const MAX_USERS: usize = 64;

type Result<T> = std::result::Result<T, ApiError>;

impl ShareShard {
    pub(crate) fn join(&mut self, _: &mut WriteBatch, id: &GroupId, join: Join) -> Result<u32> {
        let Entry { group, users, .. } = self.groups.entry(id.clone()).or_default();
        if users.len() >= MAX_USERS && !users.contains_key(&join.member.user) {
            users.pop_last();
        }
        users.insert(join.member.user.clone(), join.member.host.clone());
        group.join(&join.member_id, join.member, self.clock.now());
        Ok(group.options().queue.lease_ms)
    }

    pub(crate) fn leave(&mut self, _: &mut WriteBatch, id: &GroupId, leave: Leave) -> Result<()> {
        match self.groups.get_mut(id) {
            Some(entry) if leave.keep_leases => entry.group.detach(&leave.member),
            Some(entry) => entry.group.leave(&leave.member, self.clock.now()),
            None => {}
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
        let entry = self.groups.entry(id.clone()).or_default();
        append(batch, id, [entry.alter(alter.options, alter.replace)?]);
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
        for (partition, offsets) in to.partitions {
            let at = if begins_at_end { offsets.end } else { offsets.start };
            entry.add_queue(&image, partition, at, now);
        }
        self.must_flush |= entry.sync_subscriptions(batch, id, &image, now);
        Ok(())
    }

    pub(crate) fn cancel(&mut self, _: &mut WriteBatch, id: &GroupId, jobs: Cancel) -> Result<u64> {
        let Cancel { partition, offset, all_before, fencing_token } = jobs;
        self.check_fence(id, (!all_before).then_some((partition, offset)), fencing_token)?;
        let entry = self.groups.get_mut(id).ok_or_else(|| unknown_group(id))?;
        let cancelled = match entry.group.queue(partition) {
            Some(queue) if all_before => queue.skip(offset),
            Some(queue) => u64::from(queue.cancel(offset)),
            None => 0,
        };
        self.held_bytes -= entry.evict(partition);
        Ok(cancelled)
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
        self.remove_group(batch, id);
        append(batch, id, [ShareRecord::Options(None)]);
        Ok(())
    }

    pub(crate) fn describe(
        &mut self,
        _: &mut WriteBatch,
        id: &GroupId,
        _: Describe,
    ) -> Result<DescribeShareGroupResponse> {
        let image = Arc::clone(&self.images.borrow());
        Ok(self.groups.get(id).ok_or_else(|| unknown_group(id))?.describe(id, &image))
    }

    /// Returns the index of the shard's partition, and its groups.
    pub(crate) fn list(&self) -> (u32, Vec<DescribeShareGroupResponse>) {
        let image = Arc::clone(&self.images.borrow());
        let groups = self.groups.iter().map(|(id, entry)| entry.describe(id, &image));
        (self.partition.index, groups.collect())
    }

    pub(super) fn check_no_workers(&self, id: &GroupId) -> Result<()> {
        if self.groups.get(id).is_some_and(|entry| entry.group.members().next().is_some()) {
            return Err(ApiError::new(R::GroupNotEmpty, format!("share group `{id}` has workers")));
        }
        Ok(())
    }

    fn check_fence(
        &mut self,
        id: &GroupId,
        job: Option<(PartitionId, Offset)>,
        token: Option<u64>,
    ) -> Result<()> {
        token.map_or(Ok(()), |token| self.fence.admit(id, job, token).map_err(ApiError::fenced))
    }
}

pub(super) fn unknown_group(id: &GroupId) -> ApiError {
    ApiError::new(R::UnknownGroup, format!("share group `{id}` does not exist"))
}
