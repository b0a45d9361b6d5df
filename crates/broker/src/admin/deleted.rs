//! Lists deleted topics, and keeps their entries in the metadata up to date.

use crate::Broker;
use crate::operation::{Call, Operation};
use ottla_metadata::controller::{DeletionEvent, UpdateDeletedTopic};
use ottla_metadata::records::DeletionState;
use ottla_proto::{ApiError, MetadataOffset, TopicId, v1};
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
    loop {
        sleep(CHECK_INTERVAL).await;
        let image = broker.metadata.image();
        if image.deleted.is_empty() || broker.metadata.quorum().leader != Some(broker.node_id) {
            continue;
        }
        let grace_ms = (broker.settings.deletion_grace_ms)(&image);
        let confirmed_ms = broker.metadata.clock().confirmed_ms();
        for deleted in image.deleted.values().cloned().collect::<Vec<_>>() {
            let (id, offset) = (deleted.topic.id, deleted.offset);
            if deleted.state == DeletionState::Restored {
                if broker.markers.write_stored(&image, &deleted.markers).await {
                    update(broker, id, offset, DeletionEvent::MarkersWritten).await;
                }
            } else if Some(deleted.expires_at_ms(grace_ms)) <= confirmed_ms
                && update(broker, id, offset, DeletionEvent::Expired).await
            {
                tracing::info!(topic = deleted.topic.name, %id, "a deleted topic has expired");
            }
        }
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
