//! Lists what a node coordinates. Callers merge the lists of all nodes and act on what is missing, so
//! a list is either complete or an error.

use futures::future::try_join_all;
use ottla_metadata::Metadata;
use ottla_proto::v1::{Coverage, ErrorReason};
use ottla_proto::{ApiError, NodeId, PartitionId};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a listing is retried while a coordinator changes. Longer than a failover.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Calls `list` for each partition of `topic` that `node` leads.
///
/// Kafka's clients cannot check the coverage, so a partition without a leader must fail the list of some
/// node. Only the first node reports it, and the others can still give a partial list.
pub(crate) async fn list_partitions<T, F: Future<Output = Result<T, ApiError>>>(
    (metadata, node): (&Metadata, NodeId),
    topic: &str,
    deadline: Instant,
    list: impl Fn(PartitionId) -> F,
) -> Result<(Vec<T>, Coverage), ApiError> {
    let retry_until = deadline.min(Instant::now() + RETRY_TIMEOUT + metadata.slack());
    let incomplete = |cause: &str| {
        let message = format!("cannot list all of {topic}: {cause}");
        ApiError::new(ErrorReason::CoordinatorNotAvailable, message)
    };
    loop {
        let confirm_until = deadline.min(retry_until + RETRY_TIMEOUT / 2);
        let image =
            metadata.current_image(confirm_until).await.map_err(|it| incomplete(&it.message))?;
        let Some(found) = image.topic_by_name(topic) else { return Ok(Default::default()) };
        let first = image.brokers.values().find(|it| !it.fenced).map_or(node, |it| it.node_id);
        let mut ids = Vec::new();
        for (id, partition) in image.partitions_of(found.id) {
            ids.extend((partition.leader.unwrap_or(first) == node).then_some(id));
        }
        let partitions = ids.iter().map(|id| id.index).collect();
        match timeout_at(deadline, try_join_all(ids.into_iter().map(&list))).await {
            Ok(Ok(lists)) => return Ok((lists, Coverage { partitions, total: found.partitions })),
            Ok(Err(_)) if Instant::now() + RETRY_BACKOFF < retry_until => {}
            Ok(Err(error)) => return Err(incomplete(&error.message)),
            Err(_) => return Err(incomplete("a coordinator did not respond in time")),
        }
        sleep(RETRY_BACKOFF).await;
    }
}
