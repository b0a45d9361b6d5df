//! The positions and the ends that a restore would return.

use super::positions::slots;
use crate::operation::{Call, Operation};
use futures::FutureExt as _;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{MirroredOffsets, StoredPositions, StoredQueue};
use ottla_proto::queue_export::QueueExport;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};
use ottla_tier::RecoveryPoint;
use prost::Message as _;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Positions {
    pub(super) groups: BTreeMap<String, MirroredOffsets>,
    pub(super) queues: BTreeMap<String, StoredQueue>,
    written_ms: Option<i64>,
}

impl Positions {
    /// Distributes them over the slots of another cluster.
    pub(super) fn into_slots(self, image: &Image, written_ms: i64) -> Vec<(String, Vec<u8>)> {
        let mut all = BTreeMap::<_, StoredPositions>::new();
        for (name, group) in self.groups {
            all.entry(GroupCoordinator::partition_of(image, &name)).or_default().groups.push(group);
        }
        for (name, queue) in self.queues {
            let queue = StoredQueue { has_push: false, ..queue };
            all.entry(ShareCoordinator::partition_of(image, &name)).or_default().queues.push(queue);
        }
        let encode = |(id, _, slot)| {
            (
                slot,
                StoredPositions { written_ms, ..all.remove(&Some(id)).unwrap_or_default() }
                    .encode_to_vec(),
            )
        };
        slots(image).into_iter().map(encode).collect()
    }
}

impl Operation for v1::DescribeRecoveryPointRequest {
    type Response = v1::DescribeRecoveryPointResponse;

    async fn execute(
        self,
        Call { broker, context, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let mut point =
            RecoveryPoint::find(broker.bucket(R::InvalidRequest)?, None, None).boxed().await?;
        let Positions { groups, queues, written_ms } = positions(&mut point).boxed().await?;
        let (image, mut partitions) = (point.image(), BTreeMap::new());
        for (id, log) in &image.remote.logs {
            let topic = image.topics[&id.topic].name.clone();
            if context.can_see_topic(&topic) {
                let entry = v1::RestorablePartition {
                    topic,
                    partition: id.index,
                    end_offset: log.end,
                    ..Default::default()
                };
                partitions.insert((Some(id.topic), id.index), entry);
            }
        }
        for (name, group) in groups.iter().filter(|(name, _)| context.can_list_group(name)) {
            for at in &group.offsets {
                if let Some(entry) =
                    partitions.get_mut(&(TopicId::from_wire(&at.topic_id), at.partition))
                {
                    entry.group_offsets.insert(name.clone(), at.offset);
                }
            }
        }
        Ok(v1::DescribeRecoveryPointResponse {
            header: broker.header(),
            catalog_time_ms: point.time_ms(),
            earliest_time_ms: point.earliest_ms,
            partitions: partitions.into_values().collect(),
            queues: queues.len() as u32,
            positions_time_ms: written_ms,
            problems: point.problems,
        })
    }
}

/// Reads the positions, and lowers them to the restored ends. Otherwise new records would get offsets
/// that count as processed.
pub(super) async fn positions(point: &mut RecoveryPoint) -> Result<Positions, ApiError> {
    let (mut bodies, slots) = (point.positions().await?, slots(point.image()));
    let decode = |(.., slot): &(_, _, String)| StoredPositions::decode(bodies.remove(slot)?).ok();
    let all = Vec::from_iter(slots.iter().filter_map(decode));
    if all.len() < slots.len() {
        let (missing, total) = (slots.len() - all.len(), slots.len());
        point.problems.push(format!(
            "the positions in {missing} of {total} coordinator partitions, which the bucket lacks"
        ));
    }
    let written_ms = all.iter().map(|stored| stored.written_ms).max();
    // Below feature level 6, only the latest positions were kept.
    if written_ms > Some(point.as_of_ms) {
        point.problems.push("the positions at that time: later ones are restored".to_owned());
    }
    let (image, mut positions) = (point.image(), Positions { written_ms, ..Positions::default() });
    let end_of = |id| image.remote.log(id).end;
    for StoredPositions { groups, queues, .. } in all {
        for mut group in groups {
            group.offsets.retain_mut(|it| {
                let id = TopicId::from_wire(&it.topic_id)
                    .map(|topic| PartitionId { topic, index: it.partition });
                let id = id.filter(|id| image.partitions.contains_key(id));
                id.inspect(|id| it.offset = it.offset.min(end_of(*id))).is_some()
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
                topic(name).map_or(0, |it| offset.min(end_of(PartitionId { topic: it.id, index })))
            });
            positions.queues.insert(
                name.clone(),
                StoredQueue { name, requests: export.0, topic_ids, has_push },
            );
        }
    }
    Ok(positions)
}
