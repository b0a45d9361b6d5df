//! Lists deleted topics, and keeps their entries in the metadata up to date.

use crate::Broker;
use crate::operation::{Call, Operation};
use futures::future::join_all;
use ottla_metadata::controller::{DeletionEvent, UpdateDeletedTopic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{DeletedTopic, DeletionState};
use ottla_proto::{ApiError, MetadataOffset, PartitionId, TopicId, v1};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);

impl Operation for v1::ListDeletedTopicsRequest {
    type Response = v1::ListDeletedTopicsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let grace_ms = (call.broker.settings.deletion_grace_ms)(&image);
        let visible =
            image.restorable().into_iter().filter(|it| call.context.can_see_topic(&it.topic.name));
        let topics = visible.map(|deleted| v1::DeletedTopic {
            name: deleted.topic.name.clone(),
            topic_id: deleted.topic.id.to_wire().into(),
            partitions: deleted.topic.partitions,
            deleted_at_ms: deleted.deleted_at_ms,
            expires_at_ms: deleted.expires_at_ms(grace_ms),
            lost_partitions: image.lost_partitions(deleted),
        });
        Ok(v1::ListDeletedTopicsResponse { header: call.broker.header(), topics: topics.collect() })
    }
}

/// The controller's node expires deleted topics, and writes the markers of restored ones.
pub(crate) async fn run(broker: &Broker) {
    let mut written = BTreeSet::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let image = broker.metadata.image();
        written.retain(|(id, offset): &(PartitionId, _)| {
            image.deleted.get(&id.topic).is_some_and(|it| it.offset == *offset)
        });
        if image.deleted.is_empty() || broker.metadata.quorum().leader != Some(broker.node_id) {
            continue;
        }
        let grace_ms = (broker.settings.deletion_grace_ms)(&image);
        let confirmed_ms = broker.metadata.clock().confirmed_ms();
        for deleted in image.deleted.values().cloned().collect::<Vec<_>>() {
            let (id, offset) = (deleted.topic.id, deleted.offset);
            if deleted.state == DeletionState::Restored {
                complete_restore(broker, &image, &deleted, &mut written).await;
            } else if Some(deleted.expires_at_ms(grace_ms)) <= confirmed_ms
                && update(broker, id, offset, DeletionEvent::Expired).await
            {
                tracing::info!(topic = deleted.topic.name, %id, "a deleted topic has expired");
            }
        }
    }
}

/// Writes the stored markers of each partition independently. `written` has the partitions that are done,
/// with the offset of their deletion.
async fn complete_restore(
    broker: &Broker,
    image: &Image,
    deleted: &DeletedTopic,
    written: &mut BTreeSet<(PartitionId, MetadataOffset)>,
) {
    let (topic, offset) = (deleted.topic.id, deleted.offset);
    let waiting = Vec::from_iter(
        image.partitions_of(topic).map(|(id, _)| id).filter(|id| image.awaits_markers(*id)),
    );
    let mut writes = Vec::new();
    for &id in waiting.iter().filter(|id| !written.contains(&(**id, offset))) {
        writes.push(
            async move { broker.markers.write_stored(image, id).await.then_some((id, offset)) },
        );
    }
    written.extend(join_all(writes).await.into_iter().flatten());
    let done = Vec::from_iter(
        waiting.iter().filter(|id| written.contains(&(**id, offset))).map(|id| id.index),
    );
    if deleted.markers.is_empty() && !done.is_empty() {
        update(broker, topic, offset, DeletionEvent::PartitionsCompleted(done)).await;
    } else if done.len() == waiting.len() {
        update(broker, topic, offset, DeletionEvent::MarkersWritten).await;
    }
}

async fn update(
    broker: &Broker,
    id: TopicId,
    offset: MetadataOffset,
    event: DeletionEvent,
) -> bool {
    let (request, deadline) =
        (UpdateDeletedTopic { id, offset, event }, Instant::now() + UPDATE_TIMEOUT);
    let result = Box::pin(broker.metadata.administer(request, deadline)).await;
    result
        .inspect_err(|error| tracing::debug!(%id, %error, "cannot update a deleted topic"))
        .is_ok()
}
