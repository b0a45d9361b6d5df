//! The tasks that decide about a coordinator's topic: one for each of its partitions on this node.
//!
//! Which partition a name belongs to follows from the name, and its leader is the coordinator. So
//! every node hosts tasks, and those of the partitions that it leads answer.

use crate::refusal::{not_available, not_coordinator};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use ottla_replication::{LocalPartition, Replicas};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Requests that may wait for a task, about as many as arrive while one write is committed.
/// More would wait longer than their callers do.
const MAILBOX_REQUESTS: usize = 4096;

/// Waits for an answer.
pub(crate) type Caller<T, E> = oneshot::Sender<Result<T, E>>;

/// The tasks of a topic. `A`: a request and its caller.
pub(crate) struct Shards<A> {
    replicas: Replicas,
    topic: &'static str,
    mailboxes: Mutex<BTreeMap<PartitionId, mpsc::Sender<A>>>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl<A: Send + 'static> Shards<A> {
    /// Follows which partitions of the topic this node hosts, and runs a task for each. Must be
    /// called within a tokio runtime.
    pub(crate) fn start<F: Future<Output = ()> + Send + 'static>(
        replicas: Replicas,
        topic: &'static str,
        run: impl Fn(PartitionId, mpsc::Receiver<A>) -> F + Send + 'static,
    ) -> Arc<Self> {
        let (mailboxes, stop, tasks) = Default::default();
        let shards = Arc::new(Self { replicas, topic, mailboxes, stop, tasks });
        shards.tasks.spawn(Arc::clone(&shards).follow(run));
        shards
    }

    async fn follow<F: Future<Output = ()> + Send + 'static>(
        self: Arc<Self>,
        run: impl Fn(PartitionId, mpsc::Receiver<A>) -> F + Send + 'static,
    ) {
        let mut images = self.replicas.images();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let topic = image.topic_by_name(self.topic).map(|topic| topic.id);
            let hosted = topic.iter().flat_map(|topic| image.partitions_of(*topic));
            let hosted = hosted.map(|(id, _)| id).filter(|id| self.replicas.watch(*id).is_some());
            let hosted: Vec<PartitionId> = hosted.collect();
            {
                let mut mailboxes = self.mailboxes();
                mailboxes.retain(|id, mailbox| hosted.contains(id) && !mailbox.is_closed());
                for id in hosted {
                    mailboxes.entry(id).or_insert_with(|| self.begin(|requests| run(id, requests)));
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    }

    fn begin<F: Future<Output = ()> + Send + 'static>(
        &self,
        run: impl FnOnce(mpsc::Receiver<A>) -> F,
    ) -> mpsc::Sender<A> {
        let (mailbox, requests) = mpsc::channel(MAILBOX_REQUESTS);
        let (stop, task) = (self.stop.clone(), run(requests));
        self.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
        mailbox
    }

    /// Ends all tasks. Requests that still wait are answered with an error.
    pub(crate) async fn shutdown(&self) {
        self.stop.cancel();
        self.mailboxes().clear();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn mailboxes(&self) -> MutexGuard<'_, BTreeMap<PartitionId, mpsc::Sender<A>>> {
        // No panic leaves the map half changed.
        self.mailboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The partition that this name belongs to.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the topic does not exist.
    pub(crate) fn place(&self, name: &str) -> Result<PartitionId, ApiError> {
        let image = Arc::clone(&self.replicas.images().borrow());
        let unknown = || not_available(&format!("`{}` does not exist yet", self.topic));
        partition_of(&image, self.topic, name).ok_or_else(unknown)
    }

    /// Checks that this node leads a partition.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that does; `COORDINATOR_NOT_AVAILABLE`.
    pub(crate) fn check(&self, id: PartitionId) -> Result<(), ApiError> {
        match self.replicas.status(id).is_some_and(|state| state.leading().is_some()) {
            true => Ok(()),
            false => Err(not_coordinator(&self.replicas, id)),
        }
    }

    /// The partitions that this node leads.
    pub(crate) fn led(&self) -> Vec<PartitionId> {
        let hosted: Vec<PartitionId> = self.mailboxes().keys().copied().collect();
        hosted.into_iter().filter(|id| self.check(*id).is_ok()).collect()
    }

    /// Asks the task of a partition. Waits while its records are read, so the caller sets a
    /// deadline.
    ///
    /// # Errors
    /// As [`Self::check`]; `OVERLOADED`; the task's own refusal.
    pub(crate) async fn ask<T, E: From<ApiError>>(
        &self,
        id: PartitionId,
        asked: impl FnOnce(Caller<T, E>) -> A,
    ) -> Result<T, E> {
        self.check(id)?;
        let mailbox = self.mailboxes().get(&id).cloned();
        let mailbox = mailbox.ok_or_else(|| not_coordinator(&self.replicas, id))?;
        let (reply, answer) = oneshot::channel();
        if let Err(error) = mailbox.try_send(asked(reply)) {
            return Err(match error {
                mpsc::error::TrySendError::Full(_) => overloaded().into(),
                mpsc::error::TrySendError::Closed(_) => not_coordinator(&self.replicas, id).into(),
            });
        }
        answer.await.unwrap_or_else(|_| {
            let message = "the coordinator was stopped before it answered";
            Err(ApiError::new(R::LeadershipLost, message).into())
        })
    }
}

fn overloaded() -> ApiError {
    let message = format!("{MAILBOX_REQUESTS} requests wait for the same coordinator already");
    ApiError::new(R::Overloaded, message)
}

/// The partition of a coordinator's topic that a name belongs to; `None` while there is no such
/// topic.
pub(crate) fn partition_of(image: &Image, topic: &str, name: &str) -> Option<PartitionId> {
    let topic = image.topic_by_name(topic)?;
    Some(PartitionId { topic: topic.id, index: bucket(name, topic.partitions) })
}

/// The partition of a name among so many, by FNV-1a: clients can compute it, too, and save the
/// question.
fn bucket(name: &str, partitions: u32) -> u32 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    name.as_bytes().iter().fold(0x811c_9dc5, step) % partitions.max(1)
}

/// Waits until this node leads the partition; `None` if it never will. Requests are refused
/// meanwhile, with the coordinator's address.
pub(crate) async fn until_led<A>(
    replicas: &Replicas,
    id: PartitionId,
    state: &mut watch::Receiver<LocalPartition>,
    mailbox: &mut mpsc::Receiver<A>,
    refuse: impl Fn(A, ApiError),
) -> Option<LeaderEpoch> {
    loop {
        tokio::select! {
            biased;
            led = state.wait_for(|now| now.leading().is_some()) => {
                return led.ok()?.leading().map(|status| status.leader_epoch);
            }
            asked = mailbox.recv() => refuse(asked?, not_coordinator(replicas, id)),
        }
    }
}
