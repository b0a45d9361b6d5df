//! Confirms with the metadata quorum that this node still leads a partition. Concurrent
//! callers share one request.

use super::Replicas;
use futures::FutureExt as _;
use futures::future::{BoxFuture, WeakShared};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// Time limit for the quorum's answer: one and a half of its elections.
const CONFIRMATION: Duration = Duration::from_secs(1);

type Answer = WeakShared<BoxFuture<'static, Result<Arc<Image>, ApiError>>>;

/// Requests to the metadata quorum, one at a time.
#[derive(Default)]
pub(super) struct Confirmations {
    /// The next request, shared by all callers that come before it is sent. They own it: it holds
    /// this, and would never be dropped if this held it, too.
    next: Mutex<Option<Answer>>,
    /// Held while a request is under way.
    asking: tokio::sync::Mutex<()>,
}

impl Confirmations {
    /// The metadata with everything that was committed when this was called: the answer to `ask`,
    /// or to the same question of another caller.
    async fn current(
        self: &Arc<Self>,
        ask: impl Future<Output = Result<Arc<Image>, ApiError>> + Send + 'static,
    ) -> Result<Arc<Image>, ApiError> {
        let answer = {
            let mut next = self.next.lock();
            next.as_ref().and_then(WeakShared::upgrade).unwrap_or_else(|| {
                let this = Arc::clone(self);
                // A task of its own: a caller that is not polled must not keep the others waiting.
                let in_turn = AbortOnDropHandle::new(tokio::spawn(async move {
                    let _one_at_a_time = this.asking.lock().await;
                    // A later caller needs a newer answer, so it starts the next request.
                    this.next.lock().take();
                    ask.await
                }));
                let answer = in_turn.map(|answer| answer.unwrap_or_else(|_| Err(stopped())));
                let answer = answer.boxed().shared();
                *next = answer.downgrade();
                answer
            })
        };
        answer.await
    }
}

/// The node stops.
fn stopped() -> ApiError {
    ApiError::new(R::ShuttingDown, "the node is shutting down and cannot query the metadata quorum")
}

impl Replicas {
    /// Checks that this node still leads a partition in `epoch`. A deposed leader that was
    /// paused or is cut off may not know it. Its end of the log, and its "no such offset",
    /// would be stale.
    ///
    /// # Errors
    /// `NOT_LEADER`; `LEADER_NOT_AVAILABLE` if the quorum does not answer.
    pub async fn still_leads(&self, id: PartitionId, epoch: LeaderEpoch) -> Result<(), ApiError> {
        let context = Arc::clone(&self.context);
        let ask = async move {
            context
                .cluster
                .current_image(Instant::now() + CONFIRMATION + context.cluster.slack())
                .await
        };
        let image = self.confirmations.current(ask).await.map_err(|error| {
            let name = self.context.name(id);
            let message = format!("cannot confirm that this node still leads {name}: {error}");
            ApiError::new(R::LeaderNotAvailable, message)
        })?;
        let led = image.partitions.get(&id).map(|now| (now.leader, now.leader_epoch));
        if led == Some((Some(self.context.node_id), epoch)) {
            return Ok(());
        }
        Err(self.context.not_leader_in(&image, id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process that ends lets go of all that its requests hold, such as locked directories.
    #[tokio::test]
    async fn a_request_that_nobody_waits_for_is_dropped() {
        let (confirmations, held) = (Arc::new(Confirmations::default()), Arc::new(()));
        let (under_way, left) = (confirmations.asking.lock().await, Arc::downgrade(&held));
        let asked = confirmations.current(async move {
            drop(held);
            Ok(Arc::default())
        });
        assert!(asked.now_or_never().is_none(), "it waits for its turn");
        drop(under_way);
        assert!(confirmations.current(async { Ok(Arc::default()) }).await.is_ok());
        assert!(left.upgrade().is_none());
    }

    /// One that has begun to ask, and is not polled any more, has the next one wait for its answer
    /// only.
    #[tokio::test]
    async fn a_caller_that_is_not_polled_holds_nobody_up() {
        let confirmations = Arc::new(Confirmations::default());
        let mut first = std::pin::pin!(confirmations.current(async {
            tokio::task::yield_now().await;
            Ok(Arc::default())
        }));
        assert!(futures::poll!(first.as_mut()).is_pending());
        tokio::task::yield_now().await;
        let second = confirmations.current(async { Ok(Arc::default()) });
        let within = Duration::from_secs(60);
        tokio::time::timeout(within, second).await.expect("it is answered").expect("well");
    }
}
