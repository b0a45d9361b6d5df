//! Handles the requests of classic members, in whichever core has their group.

use super::GroupShard;
use crate::group::classic::{
    Answer, Answered, Change, ClassicError, Join, Joined, Leave, Member, Sync, Synced,
};
use crate::group::consumer::{Commit, Committer, GroupId};
use crate::group::error::CoordinatorError;
use crate::group::mixed;
use crate::runtime::WriteBatch;
use ottla_metadata::records::FeatureLevel;
use std::sync::Arc;

type Reply<T> = crate::runtime::Reply<T, CoordinatorError>;

/// A request that waits for other members.
pub(crate) enum Waiter {
    Join(Reply<Joined>),
    Sync(Reply<Synced>),
}

impl GroupShard {
    pub(crate) fn classic_join(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        join: Join,
        reply: Reply<Joined>,
    ) {
        if let Err(full) = batch.check_capacity() {
            return batch.respond(reply, Err(full.into()));
        }
        if mixed::is_consumer_group(&self.groups, id) {
            let result = self.mixed_join(batch, id, join);
            return self.respond_classic(batch, reply, result);
        }
        let (now, group) = (self.now().monotonic, self.groups.get(id).ok());
        let generation = group.map_or(0, |group| group.record.classic_generation);
        let completed = self.classic.join(id, generation, join, Waiter::Join(reply), now);
        self.store_classic(batch, completed);
    }

    pub(crate) fn classic_sync(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        sync: Sync,
        reply: Reply<Synced>,
    ) {
        if let Err(full) = batch.check_capacity() {
            return batch.respond(reply, Err(full.into()));
        }
        if mixed::is_consumer_group(&self.groups, id) {
            let (image, now) = (Arc::clone(&self.images.borrow()), self.now());
            let result = mixed::sync(&mut self.groups, id, sync, &*image, now);
            return self.respond_classic(batch, reply, result);
        }
        let completed = self.classic.sync(id, sync, Waiter::Sync(reply), self.now().monotonic);
        self.store_classic(batch, completed);
    }

    pub(crate) fn classic_heartbeat(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        member: &Member,
    ) -> Result<(), ClassicError> {
        self.current.extends_leases = true;
        self.try_downgrade(batch, id);
        let now = self.now();
        match mixed::is_consumer_group(&self.groups, id) {
            true => mixed::heartbeat(&mut self.groups, id, member, now),
            false => self.classic.heartbeat(id, member, now.monotonic),
        }
    }

    pub(crate) fn classic_leave(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        members: &[Leave],
        reply: Reply<Vec<Result<(), ClassicError>>>,
    ) {
        let now = self.now();
        if !mixed::is_consumer_group(&self.groups, id) {
            let (results, completed) = self.classic.leave(id, members, now.monotonic);
            self.store_classic(batch, completed);
            return self.respond_classic(batch, reply, Ok(results));
        }
        if let Err(full) = batch.check_capacity() {
            return batch.respond(reply, Err(full.into()));
        }
        let image = Arc::clone(&self.images.borrow());
        let (records, results) = mixed::leave(&self.groups, id, members, &*image, now);
        self.apply(batch, &records);
        self.respond_classic(batch, reply, Ok(results));
    }

    /// Adds the changes of classic groups to the batch, with the responses that depend on them.
    pub(crate) fn store_classic(
        &mut self,
        batch: &mut WriteBatch,
        completed: Vec<Answered<Waiter>>,
    ) {
        if self.images.borrow().feature_level >= FeatureLevel::CLASSIC_GROUPS {
            self.classic.make_durable();
        }
        for Change { group, mut records, final_generation } in self.classic.take_changes() {
            let empty = final_generation
                .map(|last| self.groups.classic_became_empty(&group, last, self.now()));
            records.extend(self.encode(empty.as_slice()));
            self.apply_encoded(batch, empty.as_slice(), records);
        }
        for completed in completed {
            match completed {
                (Waiter::Join(reply), Ok(Answer::Joined(joined))) => {
                    self.respond_classic(batch, reply, Ok(joined))
                }
                (Waiter::Sync(reply), Ok(Answer::Synced(synced))) => {
                    self.respond_classic(batch, reply, Ok(synced))
                }
                (Waiter::Join(reply), Err(error)) => self.respond_classic(batch, reply, Err(error)),
                (Waiter::Sync(reply), Err(error)) => self.respond_classic(batch, reply, Err(error)),
                (_, Ok(_)) => unreachable!("a group keeps waiting joins and syncs apart"),
            }
        }
    }

    pub(crate) fn respond_classic<T: Send + 'static>(
        &mut self,
        batch: &mut WriteBatch,
        reply: Reply<T>,
        result: Result<T, ClassicError>,
    ) {
        self.current.extends_leases = true;
        // A replaced coordinator must not evict a member that its successor knows.
        self.current.reveals_state = true;
        batch.respond(reply, result.map_err(CoordinatorError::Classic));
    }

    /// Identifies a Kafka client, which commits in the same way in both kinds of group.
    pub(crate) fn committer(
        &mut self,
        id: &GroupId,
        sender: &Member,
        commits: &[Commit],
        transactional: bool,
    ) -> Result<Committer, CoordinatorError> {
        let Some(member) =
            self.groups.get(id).ok().and_then(|group| group.members.get(&*sender.id))
        else {
            self.classic.commits(id, sender, transactional, self.now().monotonic)?;
            return Ok(Committer::Anybody);
        };
        Ok(mixed::committer(member, sender, commits)?)
    }
}
