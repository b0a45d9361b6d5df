//! Lists the offsets and sizes of the partitions that this node leads.

use super::{Isolation, OffsetPosition};
use crate::operation::{Call, Operation};
use futures::stream::{self, StreamExt as _};
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, NodeId, PartitionId, v1};
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const CONCURRENT_LOOKUPS: usize = 64;

/// Lookups need the quorum. Offsets and sizes are returned without it.
const LOOKUPS_TIMEOUT: Duration = Duration::from_secs(2);

impl Operation for v1::DescribeLogsRequest {
    type Response = v1::DescribeLogsResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let (image, named) = (broker.metadata.image(), self.topics.iter().collect::<HashSet<_>>());
        let visible = broker.replicas.led().into_iter().filter_map(|led| {
            let topic = &image.topics.get(&led.id.topic)?.name;
            let is_requested = named.is_empty() || named.contains(topic);
            (is_requested && context.can_see_topic(topic)).then(|| v1::PartitionLog {
                topic: topic.clone(),
                partition: led.id.index,
                log_start_offset: led.start,
                high_watermark: led.end,
                last_stable_offset: led.last_stable,
                tail_timestamp_ms: led.tail_timestamp_ms,
                log_bytes: led.log_bytes,
                records_since: None,
                write_obstacle: write_obstacle(&image, broker.node_id, led.id).to_owned(),
                tiering: broker.tier.as_ref().and_then(|tier| tier.describe(&image, led.id)),
            })
        });
        let deadline = deadline.min(Instant::now() + LOOKUPS_TIMEOUT);
        let count_recent = |mut log: v1::PartitionLog| async move {
            let Some(since) = self.since_ms.map(OffsetPosition::Timestamp) else { return log };
            let (topic, isolation) = (&log.topic, Isolation::ReadUncommitted);
            let lookup =
                broker.replicas.list_offset(topic, log.partition, since, isolation, deadline);
            if let Ok(Ok(found)) = timeout_at(deadline, lookup).await {
                // The lookup may have waited for a new leader's high watermark.
                log.high_watermark = found.high_watermark.unwrap_or(log.high_watermark);
                log.records_since = Some(log.high_watermark.saturating_sub(found.offset));
            }
            log
        };
        let logs = stream::iter(visible.collect::<Vec<_>>()).map(count_recent);
        let partitions = logs.buffered(CONCURRENT_LOOKUPS).collect().await;
        Ok(v1::DescribeLogsResponse { header: broker.header(), partitions })
    }
}

fn write_obstacle(image: &Image, leader: NodeId, id: PartitionId) -> &'static str {
    if image.restore_of(id.topic).is_some() || image.remote.is_restoring(id.topic) {
        "being restored"
    } else if image.mirrors.following(id.topic).is_some() {
        "read-only mirror"
    } else if image.lacks_space(leader, id) {
        "disk full"
    } else if image.partitions.get(&id).map(|it| it.isr.len()) < image.effective_min_isr(id) {
        "too few in-sync replicas"
    } else {
        ""
    }
}
