//! Sends a request to a transaction or share coordinator, on this node or on another.

use crate::{PeerResponse, Peers, internal_topics};
use ottla_coordinator::share::ShareCoordinator;
use ottla_coordinator::transaction::TransactionCoordinator;
use ottla_coordinator::{Coordinator, Request};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Leader, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// What a node does with a request whose coordinator is another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// Forwards it, and retries until the deadline. Only for requests that are harmless when late.
    Forward,
    /// Rejects it with `NOT_COORDINATOR`.
    Local,
}

type PeerCall<Q, A> = fn(&dyn Peers, &Leader, Q, Duration) -> PeerResponse<A>;

/// A coordinator that other nodes call.
pub(crate) trait Remote: Coordinator {
    /// How long a replaced coordinator may still take to respond. A fenced one gets a fifth.
    const HANDOVER: Duration;
    const SEND: PeerCall<Self::WireRequest, Self::WireResponse>;
}

impl Remote for TransactionCoordinator {
    const HANDOVER: Duration = Duration::ZERO;
    const SEND: PeerCall<Self::WireRequest, Self::WireResponse> =
        |peers, node, request, timeout| peers.coordinate(node, request, timeout);
}

impl Remote for ShareCoordinator {
    /// Its response may carry leases, which would otherwise have to expire.
    const HANDOVER: Duration = Duration::from_secs(1);
    /// A request for jobs waits for its whole timeout before the coordinator responds.
    const SEND: PeerCall<Self::WireRequest, Self::WireResponse> =
        |peers, node, request, timeout| {
            peers.share(node, request, timeout + Duration::from_secs(5))
        };
}

/// A call to a node that has died fails with `INTERNAL`, but can be retried at its successor.
pub(crate) fn connection_lost(error: ApiError) -> ApiError {
    match error.reason {
        R::Internal => ApiError::new(R::LeadershipLost, error.message),
        _ => error,
    }
}

/// Whether a partition has been taken from a leader.
pub(crate) fn leader_changed(image: &Image, id: PartitionId, from: &Leader) -> bool {
    let now = image.partitions.get(&id);
    now.is_some_and(|now| now.leader_epoch > from.epoch && now.leader != Some(from.node_id))
}

#[derive(Clone)]
pub(crate) struct Router<C> {
    pub(crate) coordinator: C,
    pub(crate) metadata: Metadata,
    pub(crate) peers: Arc<dyn Peers>,
}

impl<C: Remote> Router<C> {
    pub(crate) async fn route<Q: Request<Coordinator = C>>(
        &self,
        routing: Routing,
        key: &Arc<str>,
        request: Q,
        deadline: Instant,
    ) -> Result<Q::Response, ApiError> {
        if routing == Routing::Forward {
            return self.send(key, request, deadline).await;
        }
        internal_topics::ensure(&self.metadata, C::TOPIC, deadline).await?;
        request.execute(&self.coordinator, key, deadline).await
    }

    /// Sends a request with [`Routing::Forward`].
    pub(crate) async fn send<Q: Request<Coordinator = C>>(
        &self,
        key: &Arc<str>,
        request: Q,
        deadline: Instant,
    ) -> Result<Q::Response, ApiError> {
        self.send_tracked(key, request, deadline, |_| true).await
    }

    /// Like [`send`](Self::send). After a failed attempt that may have taken effect, `in_doubt`
    /// can change the request, and returns whether to retry it.
    pub(crate) async fn send_tracked<Q: Request<Coordinator = C>>(
        &self,
        key: &Arc<str>,
        mut request: Q,
        deadline: Instant,
        mut in_doubt: impl FnMut(&mut Q) -> bool,
    ) -> Result<Q::Response, ApiError> {
        internal_topics::ensure(&self.metadata, C::TOPIC, deadline).await?;
        loop {
            let error = match request.clone().execute(&self.coordinator, key, deadline).await {
                Ok(response) => return Ok(response),
                Err(ApiError { reason: R::NotCoordinator, leader: Some(node), .. }) => {
                    match self
                        .send_to(&node, key, request.clone().encode(key, deadline), deadline)
                        .await
                    {
                        Ok(response) => return Q::decode(response),
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            // After a stale fencing token, only the client knows whether it still wants the change.
            let is_retriable = error.is_retriable()
                && error.fencing_token().is_none()
                && (!error.is_indefinite() || in_doubt(&mut request));
            if !is_retriable || Instant::now() + RETRY_BACKOFF >= deadline {
                return Err(error);
            }
            tracing::debug!(%key, topic = C::TOPIC, %error, "retrying a coordinator request");

            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn send_to(
        &self,
        node: &Leader,
        key: &str,
        request: C::WireRequest,
        deadline: Instant,
    ) -> Result<C::WireResponse, ApiError> {
        let is_replaced = |image: &Arc<Image>| {
            C::partition_of(image, key).is_some_and(|id| leader_changed(image, id, node))
        };
        // Waiting for a frozen coordinator would delay the retry until the client has moved on.
        let replaced = async {
            drop(self.metadata.images().wait_for(is_replaced).await);
            let is_fenced =
                self.metadata.image().brokers.get(&node.node_id).is_none_or(|it| it.fenced);
            sleep(if is_fenced { C::HANDOVER / 5 } else { C::HANDOVER }).await;
        };
        let response = tokio::select! {
            biased;
            response = C::SEND(&*self.peers, node, request, deadline - Instant::now()) => response,
            () = replaced => Err(ApiError::new(R::LeadershipLost, "the coordinator was replaced")),
        };
        response.map_err(connection_lost)
    }
}
