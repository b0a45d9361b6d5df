//! The handle to the share groups that this node coordinates.

use super::jobs::JobLog;
use super::shard::ShareShard as Shard;
use crate::group::consumer::GroupId;
use crate::runtime::{Reply, Runtime, WriteBatch};
use ottla_proto::ApiError;
use ottla_proto::v1::{DescribeShareGroupResponse, ErrorReason as R};
use ottla_replication::Replicas;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// The coordinator of the share groups whose partitions this node leads.
#[derive(Clone)]
pub struct ShareCoordinator(Arc<Runtime<Shard>>);

impl ShareCoordinator {
    /// Starts the coordinator. Must be called within a Tokio runtime.
    #[must_use]
    pub fn start(replicas: Replicas, jobs: Arc<dyn JobLog>) -> Self {
        Self(Runtime::start(replicas, jobs))
    }

    /// Stops all tasks. Pending requests fail.
    pub async fn shutdown(&self) {
        self.0.shutdown().await;
    }

    /// Returns the groups of each partition that this node leads, by its index. Omits the
    /// partitions that fail.
    pub async fn by_partition(&self) -> Vec<(u32, Vec<DescribeShareGroupResponse>)> {
        self.0
            .call_all(|shard, batch, reply: Reply<_>| batch.respond(reply, Ok(shard.list())))
            .await
    }

    /// Returns all groups that this node coordinates, sorted by name.
    pub async fn list(&self) -> Vec<DescribeShareGroupResponse> {
        let all = self.by_partition().await.into_iter();
        let mut all: Vec<_> = all.flat_map(|(_, groups)| groups).collect();
        all.sort_by_key(|one| one.group.as_ref().map(|group| group.group.clone()));
        all
    }

    /// Runs a handler that may keep its reply for a later batch.
    pub(super) async fn call<Q: Send + 'static, T: Send + 'static>(
        &self,
        id: &GroupId,
        request: Q,
        handler: impl FnOnce(&mut Shard, &mut WriteBatch, GroupId, Q, Reply<T>) + Send + 'static,
    ) -> Result<T, ApiError> {
        let (partition, id) = (self.0.partition(id)?, Arc::clone(id));
        self.0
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
