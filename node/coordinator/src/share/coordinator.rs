//! The handle to the share groups that this node coordinates.

use super::claims::Claims;
use super::jobs::JobLog;
use super::notices::{Board, Notices};
use super::requests::Needed;
use super::shard::{Context, ShareShard as Shard};
use crate::group::consumer::GroupId;
use crate::runtime::{Reply, Runtime, WriteBatch};
use ottla_metadata::Metadata;
use ottla_proto::ApiError;
use ottla_proto::v1::{DescribeShareGroupResponse, ErrorReason as R};
use ottla_replication::Replicas;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The coordinator of the share groups whose partitions this node leads.
#[derive(Clone)]
pub struct ShareCoordinator {
    runtime: Arc<Runtime<Shard>>,
    board: Arc<Board>,
    claims: Arc<Mutex<Claims>>,
}

impl ShareCoordinator {
    /// Starts the coordinator. Must be called within a Tokio runtime.
    #[must_use]
    pub fn start(replicas: Replicas, metadata: Metadata, jobs: Arc<dyn JobLog>) -> Self {
        let board = Arc::<Board>::default();
        let (images, clock) = (replicas.images(), metadata.clock().clone());
        let context = Context { images, metadata, jobs, board: Arc::clone(&board) };
        Self { runtime: Runtime::start(replicas, clock, context), board, claims: Arc::default() }
    }

    /// Stops all tasks. Pending requests fail.
    pub async fn shutdown(&self) {
        self.runtime.shutdown().await;
    }

    /// Describes the partitions that repeatedly fail to load or write.
    #[must_use]
    pub fn stuck(&self) -> Vec<String> {
        self.runtime.stuck()
    }

    #[must_use]
    pub fn notices(&self) -> watch::Receiver<Notices> {
        self.board.notices.subscribe()
    }

    /// Sets or clears the reason why a group's jobs cannot be pushed.
    pub fn report_push(&self, group: &GroupId, problem: Option<String>) {
        _ = match problem {
            Some(problem) => self.board.push_problems().insert(group.clone(), problem),
            None => self.board.push_problems().remove(group),
        };
    }

    /// Returns what each partition that this node leads needs, by its index. Omits the partitions
    /// that fail.
    pub async fn needed(&self) -> Vec<(u32, Needed)> {
        self.runtime
            .call_all(|shard, batch, reply: Reply<_>| batch.respond(reply, Ok(shard.needed())))
            .await
    }

    /// Returns the groups of the partitions that respond, sorted by name.
    pub async fn list_available(&self) -> Vec<DescribeShareGroupResponse> {
        let all = self
            .runtime
            .call_all(|shard, batch, reply: Reply<_>| batch.respond(reply, Ok(shard.list())));
        let mut all: Vec<_> = all.await.into_iter().flatten().collect();
        all.sort_by_key(|one| one.group.as_ref().map(|group| group.group.clone()));
        all
    }

    /// Describes the groups of one partition, or fails if it is not loaded here.
    ///
    /// # Errors
    /// Another node coordinates it.
    pub async fn list_partition(
        &self,
        id: ottla_proto::PartitionId,
    ) -> Result<Vec<DescribeShareGroupResponse>, ApiError> {
        self.runtime.call(id, |shard, batch, reply| batch.respond(reply, Ok(shard.list()))).await
    }

    /// Gives a queue the position of a mirror's source, and its options and bindings. Workers may be
    /// waiting, because they get no jobs from a copy.
    ///
    /// # Errors
    /// Another node coordinates it, or the definition is invalid.
    pub async fn mirror(
        &self,
        id: &GroupId,
        start: super::requests::SetStart,
        definition: Option<ottla_proto::v1::RestoreShareGroupRequest>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.execute(id, deadline, (start, definition), Shard::mirror).await
    }

    pub(super) fn claim(&self, key: &Arc<str>, digests: Vec<u64>) -> Result<bool, ApiError> {
        self.runtime.check_leader(self.runtime.partition(key)?)?;
        Ok(self.claims.lock().unwrap_or_else(PoisonError::into_inner).claim(
            key,
            digests,
            Instant::now(),
        ))
    }

    /// Runs a handler that may keep its reply for a later batch.
    pub(super) async fn call<Q: Send + 'static, T: Send + 'static>(
        &self,
        id: &GroupId,
        request: Q,
        handler: impl FnOnce(&mut Shard, &mut WriteBatch, GroupId, Q, Reply<T>) + Send + 'static,
    ) -> Result<T, ApiError> {
        let (partition, id) = (self.runtime.partition(id)?, Arc::clone(id));
        self.runtime
            .call(partition, |shard, batch, reply| handler(shard, batch, id, request, reply))
            .await
    }

    /// Runs an operation whose result is sent with the current batch.
    pub(super) async fn execute<Q: Send + 'static, T: Send + 'static>(
        &self,
        id: &GroupId,
        deadline: Instant,
        request: Q,
        operation: fn(&mut Shard, &mut WriteBatch, &GroupId, Q) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let call = self.call(id, request, move |shard, batch, id, request, reply| {
            let result = operation(shard, batch, &id, request);
            shard.active.insert(id);
            batch.respond(reply, result);
        });
        within(deadline, call).await
    }
}

/// Fails a call with `REQUEST_TIMED_OUT` at the deadline.
pub(super) async fn within<T>(
    deadline: Instant,
    call: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    timeout_at(deadline, call).await.unwrap_or_else(|_| {
        let message = "the share group's coordinator did not respond in time";
        Err(ApiError::new(R::RequestTimedOut, message))
    })
}
