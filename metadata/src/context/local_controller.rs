//! The services' access to the controller on this node: a bounded queue of commands, and their
//! answers.
//!
//! Not its job: deciding them (`active_controller::run`).

use crate::controller::{Command, Reply};
use crate::quorum::network::addresses::Addresses;
use crate::quorum::types::LeaderId;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Leader, LeaderEpoch, MetadataOffset, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Commands waiting for the active controller. Five brokers send about thirty a second, so a
/// full queue means overload.
const QUEUED_COMMANDS: usize = 1024;

/// Suggested retry delay for a caller that found the queue full.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(100);

/// A decided command's reply, and the image offset at which its effect is in force.
#[derive(Clone, Debug)]
pub(crate) struct Submitted {
    pub(crate) reply: Reply,
    pub(crate) offset: MetadataOffset,
}

type Answer = Result<Submitted, ApiError>;

/// A command, and where to send its answer.
pub(crate) struct Queued {
    pub(crate) command: Command,
    pub(crate) answer: Option<oneshot::Sender<Answer>>,
}

impl Queued {
    pub(crate) fn answer(self, answer: Answer) {
        match (self.answer, answer) {
            // Sending fails if the caller gave up, which is fine.
            (Some(waiting), answer) => drop(waiting.send(answer)),
            (None, Err(error)) => tracing::debug!(%error, command = ?self.command, "refused"),
            (None, Ok(_)) => {}
        }
    }
}

/// Hands commands to the controller on this node.
pub(crate) struct LocalController {
    node_id: NodeId,
    queue: mpsc::Sender<Queued>,
    /// The term in which this node's controller is active.
    pub(crate) active: watch::Receiver<Option<LeaderId>>,
    quorum: watch::Receiver<crate::status::QuorumStatus>,
    addresses: Arc<Addresses>,
}

impl LocalController {
    /// Also returns the queue's receiver, for `active_controller::run`.
    pub(crate) fn new(
        node_id: NodeId,
        active: watch::Receiver<Option<LeaderId>>,
        quorum: watch::Receiver<crate::status::QuorumStatus>,
        addresses: Arc<Addresses>,
    ) -> (Self, mpsc::Receiver<Queued>) {
        let (queue, commands) = mpsc::channel(QUEUED_COMMANDS);
        (Self { node_id, queue, active, quorum, addresses }, commands)
    }

    /// NOT_CONTROLLER with the leader, or CONTROLLER_NOT_AVAILABLE if none is known.
    pub(crate) fn not_controller(&self) -> ApiError {
        let leader = self.quorum.borrow().leader.filter(|leader| *leader != self.node_id);
        let Some(leader) = leader else {
            let what = "the metadata quorum has no leader";
            return ApiError::new(ErrorReason::ControllerNotAvailable, what);
        };
        let what = format!("node {} is not the controller, node {leader} is", self.node_id);
        let hint = self.addresses.of(leader).map(|peer| Leader {
            node_id: leader,
            epoch: LeaderEpoch(0),
            host: peer.host,
            port: peer.port,
        });
        ApiError::new(ErrorReason::NotController, what).with_leader(hint)
    }

    /// Waits while this node leads the quorum but has not yet applied everything up to its own
    /// term.
    pub(crate) async fn until_active(&self) -> Result<(), ApiError> {
        let (mut active, mut quorum) = (self.active.clone(), self.quorum.clone());
        loop {
            if active.borrow_and_update().is_some() {
                return Ok(());
            }
            if quorum.borrow_and_update().leader != Some(self.node_id) {
                return Err(self.not_controller());
            }
            let changed = tokio::select! {
                changed = active.changed() => changed,
                changed = quorum.changed() => changed,
            };
            if changed.is_err() {
                return Err(self.not_controller());
            }
        }
    }

    /// Has the controller on this node decide a command, and waits until its effect is applied
    /// here. Fails with NOT_CONTROLLER or CONTROLLER_NOT_AVAILABLE if this node does not lead
    /// the quorum; nothing was done then.
    pub(crate) async fn submit_here(&self, command: Command) -> Answer {
        self.until_active().await?;
        let (answer, answered) = oneshot::channel();
        self.queue.try_send(Queued { command, answer: Some(answer) }).map_err(
            |error| match error {
                mpsc::error::TrySendError::Full(_) => {
                    ApiError::new(ErrorReason::Overloaded, "the controller's queue is full")
                        .with_retry_after(OVERLOAD_PAUSE)
                }
                mpsc::error::TrySendError::Closed(_) => {
                    ApiError::new(ErrorReason::ShuttingDown, "this node is shutting down")
                }
            },
        )?;
        answered.await.unwrap_or_else(|_| Err(unknown_fate()))
    }

    /// Queues a command without waiting for its answer. It is dropped if the queue is full, so
    /// use this only for what will be noticed again later.
    pub(crate) fn notify(&self, command: Command) {
        if let Err(error) = self.queue.try_send(Queued { command, answer: None }) {
            tracing::warn!(%error, "a command for the controller was dropped");
        }
    }
}

pub(crate) fn unknown_fate() -> ApiError {
    let what = "the controller lost its leadership before the change was known to be committed";
    ApiError::new(ErrorReason::LeadershipLost, what)
}
