//! The operations on the groups that this node coordinates.

use super::classic::{self, ClassicError};
use super::consumer::{
    Commit, Committer, Group, GroupId, GroupOptions, Heartbeat, HeartbeatAnswer, InTransaction,
    OffsetRecord,
};
use super::error::CoordinatorError;
use super::node_members::NodeMembers;
use super::shard::{Context, GroupShard as Shard};
use super::subjects;
use crate::fence::Guard;
use crate::runtime::{self, Reply, Runtime, WriteBatch};
use crate::transaction::Marker;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, GROUPS_TOPIC, Offset, PartitionId};
use ottla_replication::Replicas;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

type Result<T, E = CoordinatorError> = std::result::Result<T, E>;

/// Offsets to commit.
#[derive(Debug)]
pub struct OffsetCommit {
    pub by: CommittedBy,
    pub commits: Vec<Commit>,
    pub guard: Guard,
    /// Kafka clients without membership fence only the commits with the same client id, because
    /// being fenced costs them their connection. Empty for other clients.
    pub client_id: String,
}

/// The transaction that offsets belong to.
#[derive(Debug)]
pub struct TransactionalCommit {
    /// Its coordinator has confirmed that it is open.
    pub transaction: InTransaction,
    /// When that confirmation was requested.
    pub asked_at: Instant,
}

/// The consumer whose offsets a transaction commits.
#[derive(Debug)]
pub enum CommittedBy {
    /// As identified in the gRPC API.
    Consumer(Committer),
    /// As identified in Kafka's protocol, in either kind of group.
    Member(classic::Member),
}

impl CommittedBy {
    fn member_id(&self) -> Option<&str> {
        match self {
            Self::Member(member) => Some(&member.id),
            Self::Consumer(Committer::Member(id, _)) => Some(id),
            Self::Consumer(Committer::Anybody | Committer::Producer) => None,
        }
    }
}

/// The coordinator of the groups whose partitions this node leads.
///
/// Operations wait while the partition loads, so the caller sets a deadline. Besides the group's
/// own errors, each can fail with `NOT_COORDINATOR` (which names the node that is),
/// `COORDINATOR_NOT_AVAILABLE` or `OVERLOADED`. Lists omit the partitions that fail.
#[derive(Clone)]
pub struct GroupCoordinator {
    runtime: Arc<Runtime<Shard>>,
    options: GroupOptions,
}

impl GroupCoordinator {
    /// Starts the coordinator. Must be called within a Tokio runtime.
    #[must_use]
    pub fn start(replicas: Replicas, metadata: Metadata, options: GroupOptions) -> Self {
        let (images, clock) = (replicas.images(), metadata.clock().clone());
        let context = Context {
            images,
            metadata,
            options,
            members: NodeMembers::default(),
            origin: Instant::now(),
        };
        Self { runtime: Runtime::start(replicas, clock, context), options }
    }

    /// Returns the limits and timeouts of all groups on this node.
    #[must_use]
    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Describes the partitions that repeatedly fail to load or write.
    #[must_use]
    pub fn stuck(&self) -> Vec<String> {
        self.runtime.stuck()
    }

    /// Stops all tasks. Pending requests fail.
    pub async fn shutdown(&self) {
        self.runtime.shutdown().await;
    }

    /// Returns the partition of a group, or `None` while the topic does not exist.
    #[must_use]
    pub fn partition_of(image: &Image, group: &str) -> Option<PartitionId> {
        runtime::partition_of(image, GROUPS_TOPIC, group)
    }

    /// Checks that this node coordinates a group, before work that precedes an operation.
    pub fn check(&self, group: &str) -> Result<(), ApiError> {
        self.runtime.check_leader(self.runtime.partition(group)?)
    }

    /// Joins, stays in or leaves a group. Also returns the milliseconds until the next heartbeat.
    pub async fn heartbeat(&self, beat: Heartbeat, guard: Guard) -> Result<(HeartbeatAnswer, u32)> {
        self.execute(&beat.group.clone(), move |shard, batch, id| {
            shard.admit(id, &subjects::member(id, &beat.member), guard)?;
            let now = shard.now();
            let response = shard.consumer_heartbeat(batch, &beat, now)?;
            shard.current.breaks_silence |= shard.groups.stands_as_silent(&beat);
            shard.groups.heard(&beat, now);
            shard.current.extends_leases = true;
            Ok((
                response,
                shard.groups.next_heartbeat_ms(&beat.group, shard.members.of_node(), now),
            ))
        })
        .await
    }

    /// Commits offsets, in either kind of group. Returns the fencing token for the next commit.
    pub async fn commit(&self, group: &str, commit: OffsetCommit) -> Result<u64> {
        let OffsetCommit { by, commits, guard, client_id } = commit;
        let subjects = subjects::commit(group, by.member_id(), &client_id, &commits);
        self.execute(group, move |shard, batch, id| {
            shard.admit(id, &subjects, guard)?;
            let by = match by {
                CommittedBy::Consumer(it @ (Committer::Member(..) | Committer::Producer)) => it,
                CommittedBy::Consumer(committer) => {
                    shard.check_not_classic(id).map(|()| committer)?
                }
                CommittedBy::Member(member) => {
                    shard.current.extends_leases = true;
                    shard.committer(id, &member, &commits, false)?
                }
            };
            let records = shard.groups.commit(id, &by, commits, shard.now())?;
            shard.try_apply(batch, &records)?;
            Ok(shard.fence.token())
        })
        .await
    }

    /// Like [`commit`](Self::commit), but the offsets take effect when their transaction commits.
    pub async fn commit_transactional(
        &self,
        group: &str,
        OffsetCommit { by, commits, guard, .. }: OffsetCommit,
        TransactionalCommit { transaction, asked_at }: TransactionalCommit,
    ) -> Result<u64> {
        self.execute(group, move |shard, batch, id| {
            shard.admit(id, &subjects::transactional_commit(id, transaction.producer_id), guard)?;
            if !shard.ended.none_since(transaction.producer_id, asked_at) {
                let message = "the transaction may have ended since it was checked; retry";
                return Err(ApiError::new(R::CoordinatorNotAvailable, message).into());
            }
            let committer = match by {
                CommittedBy::Consumer(Committer::Anybody) => {
                    shard.check_not_classic(id)?;
                    Committer::Anybody
                }
                CommittedBy::Consumer(committer) => committer,
                CommittedBy::Member(member) => shard.committer(id, &member, &commits, true)?,
            };
            let records =
                shard.groups.commit_in(transaction, id, &committer, commits, shard.now())?;
            shard.try_apply(batch, &records)?;
            Ok(shard.fence.token())
        })
        .await
    }

    /// Applies or discards a transaction's offsets in a partition of `__consumer_offsets`.
    pub async fn end_transaction(&self, id: PartitionId, marker: Marker) -> Result<(), ApiError> {
        let handler = move |shard: &mut Shard, batch: &mut WriteBatch, reply| {
            let ended = shard.end_transaction(batch, marker);
            batch.respond(reply, ended);
        };
        self.runtime.call(id, handler).await
    }

    /// Returns the marker that would abort each transaction with pending offsets in a partition.
    pub async fn abort_markers(&self, id: PartitionId) -> Result<Vec<Marker>, ApiError> {
        let handler = move |shard: &mut Shard, batch: &mut WriteBatch, reply| {
            let pending = shard.groups.iter().flat_map(|(_, group)| &group.pending);
            let markers = pending.map(|(&id, it)| Marker {
                producer: crate::transaction::Producer { id, epoch: it.epoch },
                epoch: it.epoch,
                commit: false,
                coordinator_epoch: it.coordinator_epoch,
            });
            batch.respond(reply, Ok(markers.collect()));
        };
        self.runtime.call(id, handler).await
    }

    /// Returns a group with its members and offsets.
    pub async fn get(&self, group: &str) -> Result<Group> {
        self.execute(group, move |shard, _, id| {
            shard.current.reveals_state = true;
            Ok(shard.groups.get(id)?.clone())
        })
        .await
    }

    /// Deletes committed offsets.
    pub async fn delete_offsets(&self, group: &str, of: BTreeSet<PartitionId>) -> Result<()> {
        self.execute(group, move |shard, batch, id| {
            shard.admit(id, &subjects::offsets(id), Guard::None)?;
            let records = shard.groups.delete_offsets(id, &of);
            Ok(shard.try_apply(batch, &records)?)
        })
        .await
    }

    /// Follows a mirror's source. A group that loses its last offset is deleted, unless it is in use.
    pub async fn mirror(
        &self,
        group: &str,
        commits: Vec<Commit>,
        deleted: Vec<Commit>,
    ) -> Result<()> {
        self.execute(group, move |shard, batch, id| {
            shard.admit(id, &subjects::offsets(id), Guard::None)?;
            let records = shard.groups.mirror(id, commits, &deleted, shard.now())?;
            shard.try_apply(batch, &records)?;
            if shard.groups.get(id).is_ok_and(|it| it.offsets.is_empty() && it.pending.is_empty())
                && shard.check_not_classic(id).is_ok()
                && let Ok(records) = shard.groups.delete(id)
            {
                shard.try_apply(batch, &records)?;
            }
            Ok(())
        })
        .await
    }

    /// Deletes a group that has no members.
    pub async fn delete(&self, group: &str, guard: Guard) -> Result<()> {
        self.execute(group, move |shard, batch, id| {
            shard.admit(id, &subjects::deletion(id), guard)?;
            shard.check_not_classic(id)?;
            let records = shard.groups.delete(id)?;
            Ok(shard.try_apply(batch, &records)?)
        })
        .await
    }

    /// Returns the groups of one partition, and those of them that have classic members.
    pub async fn list(
        &self,
        id: PartitionId,
    ) -> Result<(Vec<(GroupId, Group)>, Vec<(GroupId, classic::Described)>), ApiError> {
        let list = self.runtime.call(id, |shard, batch, reply| {
            shard.current.reveals_state = true;
            let groups = shard.groups.iter().map(|(id, group)| (id.clone(), group.clone()));
            let lists =
                batch.check_capacity().map(|()| (groups.collect(), shard.classic.describe_all()));
            batch.respond(reply, lists);
        });
        list.await
    }

    /// Returns the committed offsets of each partition that responds, without confirming leadership.
    /// The flag says whether the group is dormant.
    pub async fn offsets(&self) -> Vec<Vec<(bool, (GroupId, PartitionId, Offset))>> {
        let all = self.runtime.call_all(|shard, batch, reply| {
            let now = shard.now();
            let flagged =
                shard.groups.committed().map(|it| (shard.groups.is_dormant(&it.0, now), it));
            batch.respond(reply, batch.check_capacity().map(|()| flagged.collect()));
        });
        all.await
    }

    /// Returns the committed offsets of one partition's groups, or fails if it is not loaded here.
    pub async fn offsets_in(
        &self,
        id: PartitionId,
    ) -> Result<Vec<(GroupId, BTreeMap<PartitionId, OffsetRecord>)>, ApiError> {
        let read = self.runtime.call(id, |shard, batch, reply| {
            let groups = shard.groups.iter().map(|(id, group)| {
                (id.clone(), group.positions().map(|(of, it)| (*of, it.clone())).collect())
            });
            batch.respond(reply, Ok(groups.collect()));
        });
        read.await
    }

    /// Joins a classic group, and waits for its next generation.
    pub async fn classic_join(
        &self,
        group: &str,
        join: classic::Join,
        guard: Guard,
    ) -> Result<classic::Joined> {
        self.call(group, move |shard, batch, id, reply| {
            match shard.admit(id, &subjects::join(id, &join), guard) {
                Ok(()) => shard.classic_join(batch, id, join, reply),
                Err(stale) => batch.respond(reply, Err(stale.into())),
            }
        })
        .await
    }

    /// Waits for a classic member's assignment. The group's leader supplies all of them.
    pub async fn classic_sync(&self, group: &str, sync: classic::Sync) -> Result<classic::Synced> {
        self.call(group, |shard, batch, id, reply| shard.classic_sync(batch, id, sync, reply)).await
    }

    /// Renews a classic member's session.
    pub async fn classic_heartbeat(&self, group: &str, member: classic::Member) -> Result<()> {
        self.call(group, move |shard, batch, id, reply| {
            let result = shard.classic_heartbeat(batch, id, &member);
            shard.respond(batch, reply, result.map_err(CoordinatorError::Classic));
        })
        .await
    }

    /// Removes classic members, and returns the result for each.
    pub async fn classic_leave(
        &self,
        group: &str,
        members: Vec<classic::Leave>,
    ) -> Result<Vec<Result<(), ClassicError>>> {
        self.call(group, move |shard, batch, id, reply| {
            shard.classic_leave(batch, id, &members, reply);
        })
        .await
    }

    /// Describes a classic group. An unknown group has no members.
    pub async fn classic_describe(&self, group: &str) -> Result<classic::Described> {
        self.call(group, move |shard, batch, id, reply| {
            shard.respond_classic(batch, reply, Ok(shard.classic.describe(id)));
        })
        .await
    }

    /// Runs a handler that may keep its reply for a later batch.
    async fn call<T: Send + 'static>(
        &self,
        group: &str,
        handler: impl FnOnce(&mut Shard, &mut WriteBatch, &GroupId, Reply<T, CoordinatorError>)
        + Send
        + 'static,
    ) -> Result<T> {
        let (partition, id) = (self.runtime.partition(group)?, GroupId::from(group));
        self.runtime
            .call(partition, move |shard, batch, reply| handler(shard, batch, &id, reply))
            .await
    }

    /// Runs an operation whose result is sent with the current batch.
    async fn execute<T: Send + 'static>(
        &self,
        group: &str,
        operation: impl FnOnce(&mut Shard, &mut WriteBatch, &GroupId) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.call(group, |shard, batch, id, reply| {
            let result = batch.check_capacity().map_err(CoordinatorError::Api);
            let result = result.and_then(|()| operation(shard, batch, id));
            shard.respond(batch, reply, result);
        })
        .await
    }
}
