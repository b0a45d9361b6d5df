//! Restores a lost cluster from its bucket: the metadata, and then the positions of groups and queues.

use crate::operation::{Call, Operation};
use futures::{FutureExt as _, StreamExt as _, stream};
use ottla_mirror::Cluster as _;
use ottla_proto::internal::v1::{MirroredOffsets, StoredPositions, StoredQueue};
use ottla_proto::queue_export::QueueExport;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};
use ottla_tier::Restore;
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long one call waits for the downloads of compacted topics before it reports progress.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(5);

/// While a new coordinator topic elects its leaders.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

const CONCURRENT_GROUPS: usize = 32;
const OFFSETS_PER_COMMIT: usize = 500;

#[derive(Default)]
struct Positions {
    groups: BTreeMap<String, MirroredOffsets>,
    queues: BTreeMap<String, QueueExport>,
}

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
    let restore = Restore::open(tier).await?;
    if !request.validate_only && !request.force {
        restore.check_abandoned()?;
    }
    let mut response = restore.report().await?;
    let Positions { groups, queues } = positions(&restore, &mut response.not_restored).await?;
    (response.groups, response.queues) = (groups.len() as u32, queues.len() as u32);
    if request.validate_only {
        return Ok(response);
    }
    restore.apply_metadata(deadline).await?;
    let mut images = broker.metadata.images();
    let _ =
        timeout(DOWNLOAD_WAIT, images.wait_for(|image| image.remote.restoring.is_empty())).await;
    response.pending_partitions = broker.metadata.image().remote.restoring.len() as u32;
    if response.pending_partitions > 0 {
        return Ok(response);
    }
    let groups =
        groups.into_iter().map(|(name, it)| (format!("group {name}"), group(call, it).boxed()));
    let queues =
        queues.into_iter().map(|(name, it)| (format!("queue {name}"), queue(call, it).boxed()));
    let all = groups.chain(queues).map(|(what, restoring)| restoring.map(|result| (what, result)));
    let mut results = stream::iter(all.collect::<Vec<_>>()).buffered(CONCURRENT_GROUPS);
    while let Some((what, result)) = results.next().await {
        match result {
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) => response.not_restored.push(format!("{what}: {}", error.message)),
            Ok(()) => {}
        }
    }
    restore.take_over().await?;
    Ok(response)
}

/// Reads the positions, and lowers them to the restored ends. Otherwise new records would get offsets
/// that count as processed.
async fn positions(
    restore: &Restore,
    not_restored: &mut Vec<String>,
) -> Result<Positions, ApiError> {
    let mut all = Vec::new();
    for body in restore.positions().await? {
        match body.and_then(|body| StoredPositions::decode(body).map_err(|it| it.to_string())) {
            Ok(stored) => all.push(stored),
            Err(error) => {
                not_restored.push(format!("the positions of some groups or queues: {error}"))
            }
        }
    }
    all.sort_by_key(|stored| stored.written_ms);
    let (image, mut positions) = (restore.image(), Positions::default());
    for StoredPositions { groups, queues, .. } in all {
        for mut group in groups {
            group.offsets.retain_mut(|it| {
                let id = TopicId::from_wire(&it.topic_id)
                    .map(|topic| PartitionId { topic, index: it.partition });
                let id = id.filter(|id| image.partitions.contains_key(id));
                id.inspect(|id| it.offset = it.offset.min(restore.end_of(*id))).is_some()
            });
            if !group.offsets.is_empty() {
                positions.groups.insert(group.group.clone(), group);
            }
        }
        for StoredQueue { name, requests, topic_ids, has_push } in queues {
            let mut export = QueueExport(requests);
            // The topic may have been re-created or grown between the two objects.
            let topic = |name: &str| {
                let topic = image.topic_by_name(name)?;
                topic_ids.iter().any(|id| TopicId::from_wire(id) == Some(topic.id)).then_some(topic)
            };
            export.select(|name| topic(name).map(|topic| topic.name.clone()));
            export.0.retain(|it| {
                it.jobs.is_none()
                    || topic(&it.topic).is_some_and(|topic| it.partition < topic.partitions)
            });
            export.map_offsets(|name, index, offset| {
                topic(name)
                    .map_or(0, |it| offset.min(restore.end_of(PartitionId { topic: it.id, index })))
            });
            not_restored.extend(has_push.then(|| format!("the push settings of queue {name}")));
            positions.queues.insert(name, export);
        }
    }
    Ok(positions)
}

async fn group(
    Call { broker, deadline, .. }: Call<'_>,
    stored: MirroredOffsets,
) -> Result<(), ApiError> {
    for offsets in stored.offsets.chunks(OFFSETS_PER_COMMIT) {
        loop {
            let request = MirroredOffsets {
                group: stored.group.clone(),
                offsets: offsets.to_vec(),
                term: broker.metadata.quorum().term,
                is_restore: true,
                is_share_group: false,
            };
            match broker.commit(request).await {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    sleep(RETRY_BACKOFF).await
                }
                result => break result?,
            }
        }
    }
    Ok(())
}

async fn queue(call: Call<'_>, export: QueueExport) -> Result<(), ApiError> {
    for request in export.restore_sequence() {
        call.run(request).await?;
    }
    Ok(())
}
