//! Stores the positions of groups and queues in the bucket, for a restore. Each coordinator partition
//! has one object, which its leader replaces when something has changed.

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

pub(crate) async fn run(broker: &Broker, tier: &Tier) {
    // For each partition, a hash of what was stored, by whom and with which key.
    let mut stored = BTreeMap::<PartitionId, u64>::new();
    loop {
        sleep(tier.catalog_interval()).await;
        let (image, mut result) = (broker.metadata.image(), Ok(()));
        for (topic, kind) in [(GROUPS_TOPIC, "groups"), (SHARES_TOPIC, "queues")] {
            let partitions = image.topic_by_name(topic).into_iter();
            let partitions = partitions.flat_map(|topic| image.partitions_of(topic.id));
            let led: Vec<_> =
                partitions.filter(|(_, it)| it.leader == Some(broker.node_id)).collect();
            for (id, partition) in led {
                let Some(key_id) = tier.writes_with() else { break };
                let exported = timeout(EXPORT_TIMEOUT, export(broker, &image, topic, id)).await;
                // The coordinator is loading or has moved. The previous object stays.
                let Ok(Ok(mut positions)) = exported else { continue };
                let mut hasher = DefaultHasher::new();
                (positions.encode_to_vec(), partition.leader_epoch, key_id).hash(&mut hasher);
                if stored.get(&id) != Some(&hasher.finish()) {
                    positions.written_ms = broker.now_ms();
                    let name = format!("{kind}-{}", id.index);
                    match tier.put_positions(&name, positions.encode_to_vec()).await {
                        Ok(()) => drop(stored.insert(id, hasher.finish())),
                        Err(error) => result = Err(error),
                    }
                }
            }
        }
        tier.report("storing positions", result);
    }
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
        let Ok(id) = crate::share::partition_of(image, &one.topic, one.partition) else { continue };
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
