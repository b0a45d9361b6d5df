//! Stores the positions of groups and queues in the bucket, for a restore. Each coordinator partition
//! has one slot, which its leader writes when something has changed.

use crate::Broker;
use ottla_coordinator::share;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{self as internal, StoredPositions, StoredQueue};
use ottla_proto::queue_export::QueueExport;
use ottla_proto::{ApiError, GROUPS_TOPIC, PartitionId, SHARES_TOPIC, v1};
use ottla_tier::Tier;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The coordinator partitions, each with its topic and the name of its slot.
pub(super) fn slots(image: &Image) -> Vec<(PartitionId, &'static str, String)> {
    let of_topic = |(topic, kind): (&'static str, &'static str)| {
        let partitions =
            image.topic_by_name(topic).into_iter().flat_map(|it| image.partitions_of(it.id));
        partitions.map(move |(id, _)| (id, topic, format!("{kind}-{}", id.index)))
    };
    [(GROUPS_TOPIC, "groups"), (SHARES_TOPIC, "queues")].into_iter().flat_map(of_topic).collect()
}

pub(crate) async fn run(broker: &Broker, tier: &Tier) {
    loop {
        sleep(tier.catalog_interval()).await;
        // The check of the bucket reports why this node may not write.
        let result = if tier.writes_with().is_ok() {
            store(broker, tier, false).await.map(drop)
        } else {
            Ok(())
        };
        tier.report("storing positions", result);
    }
}

/// Stores the partitions that this node leads, and returns those whose slots are current.
pub(super) async fn store(
    broker: &Broker,
    tier: &Tier,
    even_unchanged: bool,
) -> Result<Vec<PartitionId>, ApiError> {
    // Held throughout, so that an older export never becomes the newer version.
    let mut stored = broker.stored_positions.lock().await;
    let (image, key_id) = (broker.metadata.image(), tier.writes_with()?);
    let (mut hashes, mut changed) = (BTreeMap::new(), Vec::new());
    for (id, topic, slot) in slots(&image) {
        let partition = &image.partitions[&id];
        if partition.leader != Some(broker.node_id) {
            continue;
        }
        let exported = timeout(EXPORT_TIMEOUT, export(broker, &image, topic, id)).await;
        // The coordinator is loading or has moved. The previous version stays.
        let Ok(Ok(mut positions)) = exported else { continue };
        let mut hasher = DefaultHasher::new();
        (positions.encode_to_vec(), partition.leader_epoch, key_id, image.feature_level)
            .hash(&mut hasher);
        hashes.insert(id, hasher.finish());
        if even_unchanged || stored.get(&id) != hashes.get(&id) {
            // A write that fails may still have been applied.
            stored.remove(&id);
            positions.written_ms = broker.now_ms();
            changed.push((slot, positions.encode_to_vec()));
        }
    }
    if !changed.is_empty() {
        tier.put_positions(changed).await?;
    }
    *stored = hashes;
    Ok(stored.keys().copied().collect())
}

async fn export(
    broker: &Broker,
    image: &Image,
    topic: &str,
    id: PartitionId,
) -> Result<StoredPositions, ApiError> {
    let mut positions = StoredPositions::default();
    if topic == SHARES_TOPIC {
        for queue in broker.shares.router.coordinator.list_partition(id).await? {
            positions.queues.push(export_queue(broker, image, &queue).await?);
        }
        return Ok(positions);
    }
    for (group, offsets) in broker.groups.offsets_in(id).await? {
        let offsets = offsets.into_iter().map(|(partition, record)| internal::MirroredOffset {
            topic_id: partition.topic.to_wire().into(),
            partition: partition.index,
            offset: record.offset,
            metadata: record.metadata,
            ..Default::default()
        });
        let (group, offsets) = (group.to_string(), offsets.collect());
        positions.groups.push(internal::MirroredOffsets { group, offsets, ..Default::default() });
    }
    Ok(positions)
}

async fn export_queue(
    broker: &Broker,
    image: &Image,
    queue: &v1::DescribeShareGroupResponse,
) -> Result<StoredQueue, ApiError> {
    let name = queue.group.as_ref().map(|it| it.group.clone()).unwrap_or_default();
    let (mut export, mut topics) = (QueueExport::new(&name, queue), BTreeSet::new());
    for one in &queue.partitions {
        let Ok(id) = crate::log::partition_of(image, &one.topic, one.partition) else { continue };
        let (mut pages, mut resume) = (Vec::new(), Some(0));
        while let Some(offset) = resume {
            let request = internal::ShareListJobs { partition: share::partition(id), offset };
            let deadline = Instant::now() + EXPORT_TIMEOUT;
            let page = broker.shares.router.send(&name.as_str().into(), request, deadline).await?;
            resume = page.resume_offset;
            pages.push(page);
        }
        export.add_jobs(&one.topic, one.partition, pages);
        topics.insert(id.topic);
    }
    let topic_ids = topics.into_iter().map(|topic| topic.to_wire().into()).collect();
    Ok(StoredQueue { name, requests: export.0, topic_ids, has_push: queue.push.is_some() })
}
