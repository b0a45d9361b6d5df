//! Examines a topic before its key index is enabled, so that the change breaks no producer.

use super::placement::{CONCURRENT_PARTITIONS, describe, misplaced};
use crate::Broker;
use crate::log::{FetchParams, ReadFrom};
use futures::{StreamExt as _, stream};
use ottla_metadata::image::Topic;
use ottla_metadata::records::{FeatureLevel, KEY_INDEX, KEY_PARTITIONER, KeyIndex};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, Partitioner};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The sample at each end of a partition.
const SAMPLE_BYTES: usize = 256 * 1024;
const SAMPLE_RECORDS: u64 = 100;

/// Clients repeat a change that takes longer. All records are checked afterwards anyway.
const TIMEOUT: Duration = Duration::from_secs(1);

const RECENT_TRANSACTION_MS: i64 = 24 * 3_600_000;

/// Rejects `key.index=true` if the topic has transactional producers, or keys that no partitioner
/// explains. `key.index=checking` overrides that. Adds the partitioner to the request.
pub(crate) async fn prepare(
    broker: &Broker,
    request: &mut v1::AlterTopicConfigRequest,
) -> Result<(), ApiError> {
    if !request.set.contains_key(KEY_INDEX) {
        return Ok(());
    }
    let (image, deadline) = (broker.metadata.image(), Instant::now() + TIMEOUT);
    let Some(topic) =
        image.topic_by_name(&request.name).filter(|it| !it.config.key_index.is_enabled())
    else {
        return Ok(());
    };
    let (set, unset) =
        (request.set.clone().into_iter().collect(), request.unset.iter().cloned().collect());
    let Some(config) =
        topic.config.altered(&set, &unset).ok().filter(|it| it.key_index.is_enabled())
    else {
        return Ok(());
    };
    let is_forced = config.key_index == KeyIndex::Checking;
    let may_choose = config.options().key_partitioner.is_none()
        && image.feature_level >= FeatureLevel::KEYS_WITH_QUEUES;
    let mut candidates =
        if may_choose { Partitioner::ALL.to_vec() } else { vec![config.key_partitioner] };
    let examine = |partition| async move {
        let transactions = Box::pin(describe(broker, topic, partition, true, deadline));
        (partition, tokio::join!(transactions, sample(broker, topic, partition)))
    };
    let mut partitions =
        stream::iter(0..topic.partitions).map(examine).buffer_unordered(CONCURRENT_PARTITIONS);
    while let Ok(Some((partition, (described, records)))) =
        timeout_at(deadline, partitions.next()).await
    {
        if !is_forced
            && described.is_ok_and(|it| {
                it.last_transaction_ms > Some(broker.now_ms() - RECENT_TRANSACTION_MS)
            })
        {
            let message = format!(
                "topic `{}` had a transaction within the last day, and a key index rejects transactions. \
                 If its transactional producers have stopped, set key.index=checking",
                topic.name
            );
            return Err(
                ApiError::new(ErrorReason::InvalidConfig, message).with("option", KEY_INDEX)
            );
        }
        for record in records.unwrap_or_default() {
            let Some(key) = &record.key else { continue };
            candidates.retain(|it| it.partition(key, topic.partitions) == partition);
            if candidates.is_empty() {
                return if is_forced {
                    Ok(())
                } else {
                    Err(misplaced(topic, partition, record.offset))
                };
            }
        }
    }
    if candidates[0] != config.key_partitioner {
        request.unset.retain(|it| it != KEY_PARTITIONER);
        request.set.insert(KEY_PARTITIONER.to_owned(), candidates[0].to_string());
    }
    Ok(())
}

/// The oldest and the newest records. The oldest show whether partitions were added since.
async fn sample(broker: &Broker, topic: &Topic, partition: u32) -> Option<Vec<v1::ConsumedRecord>> {
    if topic.partitions == 1 {
        return None;
    }
    let read = |offset| {
        let params =
            FetchParams::committed(&topic.name, partition, offset, SAMPLE_BYTES, Duration::ZERO);
        Box::pin(broker.partitions.records(FetchParams { from: ReadFrom::AnyLeader, ..params }))
    };
    let oldest = match read(0).await {
        Ok(oldest) => oldest,
        Err(error) => read(error.metadata.get("log_start_offset")?.parse().ok()?).await.ok()?,
    };
    let newest = read(oldest.high_watermark.saturating_sub(SAMPLE_RECORDS).max(oldest.next)).await;
    Some(oldest.records.into_iter().chain(newest.into_iter().flat_map(|it| it.records)).collect())
}
