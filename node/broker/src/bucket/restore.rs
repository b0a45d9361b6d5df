//! Restores a lost cluster from its bucket: the metadata, and then the positions of groups and queues.

use super::recovery_point::positions;
use crate::operation::{Call, Operation};
use futures::{FutureExt as _, StreamExt as _, stream};
use ottla_mirror::Cluster as _;
use ottla_proto::ApiError;
use ottla_proto::internal::v1::MirroredOffsets;
use ottla_proto::queue_export::QueueExport;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_tier::Restore;

use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long one call waits for the downloads of compacted topics before it reports progress.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(5);

/// For new nodes that are still starting. Without them, topics get fewer replicas.
const REGISTRATION_WAIT: Duration = Duration::from_secs(10);

/// While a new coordinator topic elects its leaders.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

const CONCURRENT_GROUPS: usize = 32;

/// With metadata of 4 KiB each, these are within the coordinator's limit.
const OFFSETS_PER_COMMIT: usize = 64;

impl Operation for v1::RestoreClusterRequest {
    type Response = v1::RestoreClusterResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let response = run(self, call).boxed().await?;
        Ok(v1::RestoreClusterResponse { header: call.broker.header(), ..response })
    }
}

async fn run(
    request: v1::RestoreClusterRequest,
    call: Call<'_>,
) -> Result<v1::RestoreClusterResponse, ApiError> {
    let Call { broker, deadline, .. } = call;
    let tier = broker.bucket(R::InvalidRequest)?;
    broker.metadata.current_image(deadline).await?;
    let (mut images, voters) = (broker.metadata.images(), broker.metadata.quorum().voters);
    let registered =
        images.wait_for(|image| voters.iter().all(|id| image.brokers.contains_key(id)));
    let _ = timeout(REGISTRATION_WAIT, registered).await;
    // An earlier attempt was interrupted before its last step.
    if !request.validate_only
        && tier.owns_bucket().await?
        && let topics @ 1.. = open_topics(call).await?
    {
        return Ok(v1::RestoreClusterResponse { topics, ..Default::default() });
    }
    let mut restore = Restore::open(tier, request.as_of_ms).await?;
    if !request.validate_only && !request.force {
        restore.check_abandoned()?;
    }
    let positions = positions(&mut restore.point).await?;
    let (mut response, groups, queues) =
        (restore.report(), positions.groups.clone(), positions.queues.clone());
    let pushed = queues.values().filter(|queue| queue.has_push);
    response
        .not_restored
        .extend(pushed.map(|it| format!("the push settings of queue {}", it.name)));
    (response.groups, response.queues) = (groups.len() as u32, queues.len() as u32);
    if request.validate_only {
        return restore.create_topics(&request, deadline).await.map(|()| response);
    }
    restore.apply_metadata(&request, deadline).await?;

    let _ =
        timeout(DOWNLOAD_WAIT, images.wait_for(|image| image.remote.restoring.is_empty())).await;
    response.pending_partitions = broker.metadata.image().remote.restoring.len() as u32;
    if response.pending_partitions > 0 && !request.skip_pending {
        return Ok(response);
    }
    let groups = groups
        .into_iter()
        .map(|(name, it)| (format!("group {name}"), broker.restore_group(it, deadline).boxed()));
    let queues = queues
        .into_iter()
        .map(|(name, it)| (format!("queue {name}"), queue(call, QueueExport(it.requests)).boxed()));
    let all = groups.chain(queues).map(|(what, restoring)| restoring.map(|result| (what, result)));
    let mut results = stream::iter(all.collect::<Vec<_>>()).buffered(CONCURRENT_GROUPS);
    while let Some((what, result)) = results.next().await {
        match result {
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => response.not_restored.push(format!("{what}: {}", error.message)),
            Ok(()) => {}
        }
    }
    let image = broker.metadata.current_image(deadline).await?;
    restore.take_over(positions.into_slots(&image, broker.now_ms())).await?;
    open_topics(call).await?;
    Ok(response)
}

/// Every step can be repeated, so an unknown outcome is no reason to give up a position.
fn is_transient(error: &ApiError) -> bool {
    error.is_retriable() || error.is_indefinite()
}

/// Returns how many topics were still closed.
async fn open_topics(Call { broker, deadline, .. }: Call<'_>) -> Result<u32, ApiError> {
    let image = broker.metadata.current_image(deadline).await?;
    let closed = Vec::from_iter(
        image.restores().filter(|(_, it)| it.id == Restore::ID).map(|(topic, _)| topic.id),
    );
    let count = closed.len() as u32;
    if count > 0 {
        broker.finish_restore(closed, deadline).await?;
    }
    Ok(count)
}

impl crate::Broker {
    pub(crate) async fn restore_group(
        &self,
        stored: MirroredOffsets,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        for offsets in stored.offsets.chunks(OFFSETS_PER_COMMIT) {
            loop {
                let request = MirroredOffsets {
                    group: stored.group.clone(),
                    offsets: offsets.to_vec(),
                    term: self.metadata.quorum().term,
                    is_restore: true,
                    ..Default::default()
                };
                match self.commit(request).await {
                    Err(error) if is_transient(&error) && Instant::now() < deadline => {
                        sleep(RETRY_BACKOFF).await
                    }
                    result => break result?,
                }
            }
        }
        Ok(())
    }
}

async fn queue(call: Call<'_>, export: QueueExport) -> Result<(), ApiError> {
    for request in export.restore_sequence() {
        call.run(request).await?;
    }
    Ok(())
}
