//! The runtime that all coordinators share.
//!
//! [`Runtime`] runs one task for each partition of a coordinator's topic that this node hosts, and
//! routes requests to it by key. While the node leads the partition, the task loads it into a
//! [`Shard`] and drives that: it executes the queued requests, writes their records as one
//! [`WriteBatch`], and responds once the batch is committed. So no response reveals state that
//! could still be lost, and thousands of requests share a write.

mod batch;
mod failures;
mod leader_log;
mod mailbox;
mod pipeline;
mod shard;
mod task;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use batch::{Reply, Response, WriteBatch, encoded_size, response};
pub(crate) use leader_log::LeaderLog;
pub(crate) use mailbox::{Envelope, Mailbox};
pub(crate) use shard::{Reload, Shard};

use failures::Failures;
use futures::future::join_all;
use ottla_host::ClusterClock;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use ottla_replication::Replicas;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use writer::ReplicaWriter;

/// Requests that may be queued for a partition: about as many as arrive while one write commits.
/// More would wait longer than their callers do.
const MAILBOX_REQUESTS: usize = 4096;

/// The tasks of one coordinator's topic.
pub(crate) struct Runtime<S> {
    replicas: Replicas,
    clock: ClusterClock,
    mailboxes: Mutex<BTreeMap<PartitionId, mpsc::Sender<Envelope<S>>>>,
    failures: Arc<Failures>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl<S: Shard> Runtime<S> {
    /// Starts a task for each partition that this node hosts, now or later. Must be called within
    /// a Tokio runtime.
    pub(crate) fn start(replicas: Replicas, clock: ClusterClock, context: S::Context) -> Arc<Self> {
        let (mailboxes, failures, stop, tasks) = Default::default();
        let runtime = Arc::new(Self { replicas, clock, mailboxes, failures, stop, tasks });
        runtime.tasks.spawn(Arc::clone(&runtime).follow_metadata(context));
        runtime
    }

    async fn follow_metadata(self: Arc<Self>, context: S::Context) {
        let mut images = self.replicas.images();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let topic = image.topic_by_name(S::TOPIC).map(|topic| topic.id);
            let hosted = topic.iter().flat_map(|topic| image.partitions_of(*topic));
            let hosted = hosted.map(|(id, _)| id).filter(|id| self.replicas.watch(*id).is_some());
            let hosted: Vec<PartitionId> = hosted.collect();
            {
                let mut mailboxes = self.mailboxes();
                mailboxes.retain(|id, mailbox| hosted.contains(id) && !mailbox.is_closed());
                for id in hosted {
                    mailboxes.entry(id).or_insert_with(|| self.spawn(id, context.clone()));
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    }

    fn spawn(&self, id: PartitionId, context: S::Context) -> mpsc::Sender<Envelope<S>> {
        let (mailbox, requests) = mpsc::channel(MAILBOX_REQUESTS);
        let (replicas, clock) = (self.replicas.clone(), self.clock.clone());
        let writer = Arc::new(ReplicaWriter { replicas, clock, topic: S::TOPIC, id });
        let (stop, failures) = (self.stop.clone(), Arc::clone(&self.failures));
        self.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task::run(writer, id, context, requests, failures) => {}
            }
        });
        mailbox
    }

    /// Describes the partitions that repeatedly fail to load or write.
    pub(crate) fn stuck(&self) -> Vec<String> {
        self.failures.stuck(S::TOPIC)
    }

    /// Stops all tasks. Pending requests fail.
    pub(crate) async fn shutdown(&self) {
        self.stop.cancel();
        self.mailboxes().clear();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn mailboxes(&self) -> MutexGuard<'_, BTreeMap<PartitionId, mpsc::Sender<Envelope<S>>>> {
        // No panic leaves the map half changed.
        self.mailboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the partition of a key, or `COORDINATOR_NOT_AVAILABLE` while there is no topic.
    pub(crate) fn partition(&self, key: &str) -> Result<PartitionId, ApiError> {
        let image = Arc::clone(&self.replicas.images().borrow());
        let unknown = || not_available(&format!("`{}` does not exist yet", S::TOPIC));
        partition_of(&image, S::TOPIC, key).ok_or_else(unknown)
    }

    /// Fails with [`not_coordinator`] unless this node leads the partition.
    pub(crate) fn check_leader(&self, id: PartitionId) -> Result<(), ApiError> {
        match self.replicas.status(id).is_some_and(|state| state.leading().is_some()) {
            true => Ok(()),
            false => Err(not_coordinator(&self.replicas, id)),
        }
    }

    /// Runs `handler` on a partition's shard, and waits for its reply. Also waits while the
    /// partition loads, so the caller sets a deadline.
    ///
    /// # Errors
    /// As [`Self::check_leader`]; `OVERLOADED`; a failed write; the handler's own error.
    pub(crate) async fn call<T: Send + 'static, E: From<ApiError> + Send + 'static>(
        &self,
        id: PartitionId,
        handler: impl FnOnce(&mut S, &mut WriteBatch, Reply<T, E>) + Send + 'static,
    ) -> Result<T, E> {
        self.check_leader(id)?;
        let mailbox = self.mailboxes().get(&id).cloned();
        let mailbox = mailbox.ok_or_else(|| not_coordinator(&self.replicas, id))?;
        let (reply, response) = oneshot::channel();
        mailbox.try_send(Envelope::new(reply, handler)).map_err(|error| match error {
            TrySendError::Full(_) => {
                let message = format!("{MAILBOX_REQUESTS} requests are queued for the coordinator");
                ApiError::new(R::Overloaded, message)
            }
            TrySendError::Closed(_) => not_coordinator(&self.replicas, id),
        })?;
        response.await.unwrap_or_else(|_| Err(stopped().into()))
    }

    /// Runs `handler` on every partition that this node leads, and omits those that fail. The
    /// calls are concurrent, so that they share one confirmation of leadership.
    pub(crate) async fn call_all<T: Send + 'static, E: From<ApiError> + Send + 'static>(
        &self,
        handler: impl FnOnce(&mut S, &mut WriteBatch, Reply<T, E>) + Copy + Send + 'static,
    ) -> Vec<T> {
        let hosted: Vec<PartitionId> = self.mailboxes().keys().copied().collect();
        let calls = hosted.into_iter().map(|id| self.call(id, handler));
        join_all(calls).await.into_iter().flatten().collect()
    }
}

/// Returns the error that names the coordinator, if another node is known to be it.
fn not_coordinator(replicas: &Replicas, id: PartitionId) -> ApiError {
    let Some(leader) = replicas.leader_elsewhere(id) else {
        return not_available("no coordinator is available");
    };
    let message = format!("node {} is the coordinator", leader.node_id);
    ApiError::new(R::NotCoordinator, message).with_leader(Some(leader))
}

fn not_available(message: &str) -> ApiError {
    ApiError::new(R::CoordinatorNotAvailable, message)
}

fn stopped() -> ApiError {
    ApiError::new(R::LeadershipLost, "the coordinator stopped before it responded")
}

/// Returns the partition of a key, or `None` while the topic does not exist.
pub(crate) fn partition_of(image: &Image, topic: &str, key: &str) -> Option<PartitionId> {
    let topic = image.topic_by_name(topic)?;
    let index = ottla_proto::coordinator_partition(key, topic.partitions);
    Some(PartitionId { topic: topic.id, index })
}
