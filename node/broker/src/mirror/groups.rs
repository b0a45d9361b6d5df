//! Reads and writes the offsets of mirrored topics, at the coordinators on this node.

use super::Result;
use crate::Broker;
use crate::group::{CommittedBy, Committer};
use futures::future::join_all;
use ottla_coordinator::Guard;
use ottla_coordinator::Request as _;
use ottla_coordinator::group::OffsetCommit;
use ottla_coordinator::group::consumer::Commit;
use ottla_coordinator::share::{Delete, Describe, SetStart, Unsubscribe};
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{self as internal, MirroredOffset, MirroredOffsets};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, GROUPS_TOPIC, PartitionId, SHARES_TOPIC, TopicId};
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::Instant;

/// Lists the offsets in a mirror's topics, by coordinator partition. Omits the partitions that fail.
pub(super) async fn list(broker: &Broker, mirror: &str) -> Vec<Vec<MirroredOffsets>> {
    let image = &broker.metadata.image();
    let led = |name| {
        let all = image.topic_by_name(name).into_iter().flat_map(|it| image.partitions_of(it.id));
        Vec::from_iter(all.filter(|(_, it)| it.leader == Some(broker.node_id)).map(|(id, _)| id))
    };
    let copy = |id: PartitionId| image.mirrors.following(id.topic).filter(|it| it.link == mirror);
    let entry = |id: PartitionId, is_local| MirroredOffset {
        topic_id: id.topic.to_wire().into(),
        partition: id.index,
        is_local,
        ..Default::default()
    };
    let groups =
        join_all(led(GROUPS_TOPIC).into_iter().map(|id| broker.groups.offsets_in(id))).await;
    let queues = join_all(
        led(SHARES_TOPIC).into_iter().map(|id| broker.shares.router.coordinator.list_partition(id)),
    )
    .await;
    let groups = groups.into_iter().flatten().map(|groups| {
        Vec::from_iter(groups.into_iter().map(|(group, offsets)| {
            let offsets = offsets.into_iter().filter_map(|(id, record)| {
                let adopted_at = copy(id)?.adopted_at;
                let is_local = record.standby == Some(adopted_at);
                // Older releases did not record who wrote an offset.
                (is_local || record.is_mirrored || adopted_at > 0).then(|| entry(id, is_local))
            });
            MirroredOffsets {
                group: group.to_string(),
                offsets: offsets.collect(),
                ..Default::default()
            }
        }))
    });
    let queues = queues.into_iter().flatten().map(|queues| {
        Vec::from_iter(queues.into_iter().map(|queue| {
            let ids = queue
                .partitions
                .iter()
                .flat_map(|it| crate::log::partition_of(image, &it.topic, it.partition));
            let offsets = ids
                .filter(|id| mirror.is_empty() || copy(*id).is_some())
                .map(|id| entry(id, false))
                .collect();
            MirroredOffsets {
                group: queue.group.unwrap_or_default().group,
                is_share_group: true,
                offsets,
                ..Default::default()
            }
        }))
    });
    groups.chain(queues).collect()
}

/// Stores offsets, unless they are stale: sent by an earlier controller, or of promoted topics.
pub(super) async fn commit(
    broker: &Broker,
    request: internal::MirroredOffsets,
    deadline: Instant,
) -> Result<()> {
    let internal::MirroredOffsets {
        group,
        is_share_group,
        offsets,
        term,
        is_restore,
        deleted,
        queue,
    } = request;
    // Keeps the offsets of a later controller from passing between the check and the write.
    let _order = broker.mirrored_commits.lock(term).await;
    let image = broker.metadata.current_image(deadline).await?;
    if term < broker.metadata.quorum().term {
        return Err(ApiError::new(R::NotController, "the active controller has changed"));
    }
    let [commits, deleted] = [offsets, deleted].map(|all| {
        Vec::from_iter(all.into_iter().filter_map(|it| to_commit(&image, it, is_restore)))
    });
    if commits.is_empty() && deleted.is_empty() {
        return Ok(());
    }
    if is_restore {
        // Members have no position yet in a topic that is closed.
        let is_closed = commits.iter().all(|it| image.restore_of(it.partition.topic).is_some());
        let committer = if is_closed { Committer::Producer } else { Committer::Anybody };
        let by = CommittedBy::Consumer(committer);
        let commit = OffsetCommit { by, commits, guard: Guard::None, client_id: String::new() };
        return Ok(broker.groups.commit(&group, commit).await.map(drop)?);
    }
    if !deleted.is_empty() {
        tracing::info!(
            group,
            is_queue = is_share_group,
            partitions = deleted.len(),
            "deleting offsets that the mirror's source does not have"
        );
    }
    if !is_share_group {
        return Ok(broker.groups.mirror(&group, commits, deleted).await?);
    }
    let (coordinator, id) = (&broker.shares.router.coordinator, &group.into());
    if !commits.is_empty() {
        let partitions = commits.iter().map(|commit| (commit.partition, commit.offset)).collect();
        coordinator.mirror(id, SetStart { partitions }, queue, deadline).await?;
    }
    if !deleted.is_empty() {
        let topics =
            deleted.iter().map(|it| image.topics[&it.partition.topic].name.clone()).collect();
        Unsubscribe { topics }.execute(coordinator, id, deadline).await?;
        if Describe.execute(coordinator, id, deadline).await?.partitions.is_empty() {
            Delete { fencing_token: None }.execute(coordinator, id, deadline).await?;
        }
    }
    Ok(())
}

fn to_commit(
    image: &Image,
    mirrored: internal::MirroredOffset,
    is_restore: bool,
) -> Option<Commit> {
    let internal::MirroredOffset { topic_id, partition: index, offset, metadata, .. } = mirrored;
    let partition = PartitionId { topic: TopicId::from_wire(&topic_id)?, index };
    let standby = image.mirrors.following(partition.topic).map(|it| it.adopted_at);
    (standby.is_some() || is_restore).then_some(Commit {
        retention_ms: 0,
        standby,
        partition,
        offset,
        leader_epoch: None,
        metadata,
    })
}

/// Lets the commits of one controller run concurrently, and those of the next only after them.
#[derive(Default)]
pub(crate) struct CommitOrder(RwLock<u64>);

impl CommitOrder {
    async fn lock(&self, term: u64) -> RwLockReadGuard<'_, u64> {
        let latest = self.0.read().await;
        if *latest >= term {
            return latest;
        }
        drop(latest);
        let mut latest = self.0.write().await;
        *latest = term.max(*latest);
        latest.downgrade()
    }
}
