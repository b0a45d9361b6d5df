//! Share groups, whichever node coordinates them: asks their coordinators, and reads the records
//! of jobs.
//!
//! Not its job: what a coordinator decides (`ottla_coordinator::shares`).

mod dead_letter;
pub(crate) mod keeper;
mod leases;
mod recent;
mod records;
mod worker;

pub(crate) use records::JobRecords;
pub(crate) use worker::Worker;

use crate::internal_topics;
use crate::leaders::Leaders;
use ottla_coordinator::groups::GroupId;
use ottla_coordinator::{ShareAnswer, ShareCoordinator, ShareRequest};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Leader, SHARES_TOPIC};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Pause before a coordinator is asked again: mostly another node takes over.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// How much longer than a worker waits for a job a coordinator's answer may take.
const ANSWER: Duration = Duration::from_secs(5);

/// How long a replaced coordinator may take to respond. A live one does so immediately.
const HANDOVER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Shares {
    pub(crate) metadata: Metadata,
    pub(crate) coordinator: ShareCoordinator,
    pub(crate) leaders: Arc<Leaders>,
    pub(crate) records: JobRecords,
}

impl Shares {
    /// Asks the coordinator of a share group until it has an answer. A worker that gets no job by
    /// `deadline` is told that there is none.
    ///
    /// # Errors
    /// The group's refusal, or at the deadline why there was no answer.
    pub(crate) async fn ask(
        &self,
        group: &GroupId,
        request: ShareRequest,
        deadline: Instant,
    ) -> Result<ShareAnswer, ApiError> {
        self.ask_noting_doubt(group, request, deadline, &mut false).await
    }

    /// The same. Says whether the request may have been carried out before the one that was
    /// answered: a coordinator was lost after it had got it.
    pub(crate) async fn ask_noting_doubt(
        &self,
        group: &GroupId,
        request: ShareRequest,
        deadline: Instant,
        in_doubt: &mut bool,
    ) -> Result<ShareAnswer, ApiError> {
        internal_topics::existing(&self.metadata, SHARES_TOPIC, deadline).await?;
        loop {
            let answer = match self.ask_here(group, request.clone(), deadline).await {
                Err(ApiError { reason: R::NotCoordinator, leader: Some(coordinator), .. }) => {
                    self.ask_at(&coordinator, group, request.clone(), deadline).await
                }
                answer => answer,
            };
            match answer {
                // Only the client knows whether it still wants the change.
                Err(error) if error.fencing_token().is_some() => return Err(error),
                Err(error) if error.is_retriable() && Instant::now() + ASK_AGAIN < deadline => {
                    tracing::debug!(%group, %error, "the coordinator is asked again");
                    *in_doubt |= error.is_indefinite();
                    sleep(ASK_AGAIN).await;
                }
                answer => return answer,
            }
        }
    }

    /// The same, if this node is the coordinator.
    ///
    /// # Errors
    /// As above, and NOT_COORDINATOR.
    pub(crate) async fn ask_here(
        &self,
        group: &GroupId,
        request: ShareRequest,
        deadline: Instant,
    ) -> Result<ShareAnswer, ApiError> {
        let takes = matches!(request, ShareRequest::Take { .. });
        match timeout_at(deadline, self.coordinator.ask(group, request)).await {
            Ok(answer) => answer,
            Err(_) if takes => Ok(ShareAnswer::Taken(Vec::new(), 0)),
            Err(_) => {
                let message = "the share group's coordinator did not answer in time";
                Err(ApiError::new(R::RequestTimedOut, message))
            }
        }
    }

    async fn ask_at(
        &self,
        coordinator: &Leader,
        group: &GroupId,
        request: ShareRequest,
        deadline: Instant,
    ) -> Result<ShareAnswer, ApiError> {
        let wait = deadline.saturating_duration_since(Instant::now());
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let mut request = tonic::Request::new(request.encode(group, wait_ms));
        request.set_timeout(wait + ANSWER);
        let mut client = self.leaders.shares(coordinator)?;
        // Waiting for a frozen coordinator would delay the retry until the client has moved on.
        let answer = tokio::select! {
            biased;
            answer = client.share(request) => answer,
            error = self.replaced(coordinator, group) => return Err(error),
        };
        let answer = answer.map_err(|status| match ApiError::from_status(&status) {
            // The connection broke.
            ApiError { reason: R::Internal, message, .. } => {
                ApiError::new(R::LeadershipLost, message)
            }
            error => error,
        })?;
        ShareAnswer::decode(answer.into_inner())
    }

    /// Completes shortly after another node has become the group's coordinator.
    async fn replaced(&self, coordinator: &Leader, group: &GroupId) -> ApiError {
        let is_replaced = |image: &Arc<Image>| {
            let partition = ShareCoordinator::partition_of(image, group);
            let partition = partition.and_then(|id| image.partitions.get(&id));
            partition.is_some_and(|now| {
                now.leader_epoch > coordinator.epoch && now.leader != Some(coordinator.node_id)
            })
        };
        // Fails only when this node stops.
        drop(self.metadata.images().wait_for(is_replaced).await);
        sleep(HANDOVER).await;
        ApiError::new(R::LeadershipLost, "the coordinator was replaced before it responded")
    }
}

/// The coordinator returned an answer of the wrong kind.
pub(crate) fn unexpected(answer: &ShareAnswer) -> ApiError {
    ApiError::new(R::Internal, format!("a coordinator gave another answer: {answer:?}"))
}
