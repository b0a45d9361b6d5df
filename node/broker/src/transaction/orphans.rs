//! Aborts the transactions that no coordinator will end, after a coordinator's topic has lost records.

use super::manual_abort::{abort_marker, candidates, is_live};
use crate::Broker;
use ottla_coordinator::transaction::{Describe, Marker};
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, GROUPS_TOPIC, Offset, PartitionId, TRANSACTIONS_TOPIC};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Most transactions end sooner, and cause no query.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Limits the load, because each query lists all transactional ids.
const QUERY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn run(broker: &Broker) {
    let mut open = BTreeSet::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let (image, earlier) = (broker.metadata.image(), std::mem::take(&mut open));
        let now_ms = broker.metadata.clock().now_ms();
        if !image
            .recent_losses(now_ms)
            .any(|(topic, ..)| [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic))
        {
            continue;
        }
        for &partition in image.partitions.keys() {
            for (since, marker) in open_transactions(broker, &image, partition).await {
                let key = (partition, marker.producer, since);
                open.insert(key);
                if earlier.contains(&key)
                    && let Err(error) = Box::pin(abort_orphan(broker, partition, marker)).await
                {
                    tracing::debug!(%partition, %error, "failed to check an open transaction; will retry");
                }
            }
        }
    }
}

/// Returns the first offset of each, or 0 for pending offsets, and the marker that would abort it.
async fn open_transactions(
    broker: &Broker,
    image: &Image,
    id: PartitionId,
) -> Vec<(Offset, Marker)> {
    // A mirror's transactions belong to its source.
    let Some((_, log)) = broker.replicas.led_log(id).filter(|(_, log)| !log.config().mirrored)
    else {
        return Vec::new();
    };
    if image.topics[&id.topic].name == GROUPS_TOPIC {
        let markers = broker.markers.groups.abort_markers(id).await;
        return markers.into_iter().flatten().map(|marker| (0, marker)).collect();
    }
    log.active_producers()
        .iter()
        .filter_map(|it| Some((it.open_since?, abort_marker(it))))
        .collect()
}

async fn abort_orphan(
    broker: &Broker,
    partition: PartitionId,
    marker: Marker,
) -> Result<(), ApiError> {
    sleep(QUERY_INTERVAL).await;
    let deadline = Instant::now() + TIMEOUT;
    for id in candidates(broker, marker.producer, deadline).await? {
        let transaction = broker.transactions.router.send(&id, Describe, deadline).await?;
        if is_live(&transaction, marker.producer, partition)? {
            return Ok(());
        }
    }
    // A stored marker knows the outcome.
    let image = broker.metadata.current_image(deadline).await?;
    image.mirrors.check_markers_written(partition.topic)?;
    if image.awaits_markers(partition) {
        return Ok(());
    }
    tracing::warn!(%partition, producer = marker.producer.id, "aborting a transaction that no coordinator knows");
    broker.markers.write_to(marker, partition).await
}
