//! The registry's topic: its options, and what the metadata tells about its history.

use crate::log::{FetchParams, ReadFrom};
use crate::{Broker, internal_topics};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId, SCHEMAS_TOPIC, v1};
use std::time::Duration;
use tokio::time::Instant;

/// Every restore and recovery raises leader epochs by at least this much.
const EPOCH_JUMP: u32 = 1_000;

const TIERED: (&str, &str) = ("remote.storage.enable", "true");

/// The controller adds the options that cannot be changed.
const OPTIONS: [(&str, &str); 4] = [
    ("deletion.protection", "true"),
    ("max.message.bytes", "16777216"),
    ("segment.bytes", "67108864"),
    ("unclean.leader.election.enable", "false"),
];

/// While this stays the same, the log only grows.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct History {
    pub(super) partition: PartitionId,
    /// Differs from that of every other cluster, and from that before a loss.
    pub(super) lineage: String,
    /// Of a mirror, which a failback can truncate: its epoch, and whether it is rewinding.
    copying: Option<(LeaderEpoch, bool)>,
}

impl History {
    pub(super) fn of(broker: &Broker, image: &Image) -> Option<Self> {
        let id = PartitionId { topic: image.topic_by_name(SCHEMAS_TOPIC)?.id, index: 0 };
        let partition = image.partitions.get(&id)?;
        let lineage = format!(
            "{}/{}/{}/{}/{}/{}",
            broker.cluster_id,
            id.topic,
            partition.leader_epoch.0 / EPOCH_JUMP,
            partition.unclean_epoch.map_or(0, |it| it.0),
            image.losses.last_ms(id).unwrap_or(0),
            image.mirrors.topics.get(&id.topic).map_or(0, |it| it.adopted_at),
        );
        let copying = image
            .mirrors
            .following(id.topic)
            .map(|_| (partition.leader_epoch, image.mirrors.checkpoint(id).rewind.is_some()));
        Some(Self { partition: id, lineage, copying })
    }

    pub(super) fn is_incomplete(&self, image: &Image) -> bool {
        image.restore_of(self.partition.topic).is_some()
            || image.remote.is_restoring(self.partition.topic)
    }

    pub(super) fn fetch(&self, offset: Offset, max_bytes: usize, wait: Duration) -> FetchParams {
        let params = FetchParams::committed(SCHEMAS_TOPIC, 0, offset, max_bytes, wait);
        FetchParams { topic_id: Some(self.partition.topic), from: ReadFrom::AnyLeader, ..params }
    }
}

/// Called at the first change, because an existing topic blocks a restore and a mirror.
pub(super) async fn create(broker: &Broker, deadline: Instant) -> Result<(), ApiError> {
    broker.metadata.image().require_level(FeatureLevel::SCHEMAS)?;
    let options = OPTIONS.into_iter().chain(broker.tier.as_ref().map(|_| TIERED));
    let configs = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let template = || v1::CreateTopicRequest { partitions: 1, configs, ..Default::default() };
    internal_topics::ensure_with(&broker.metadata, SCHEMAS_TOPIC, template, deadline)
        .await
        .map(drop)
}

/// Starts uploads if the cluster got its bucket after the registry.
pub(super) async fn ensure_tiered(broker: &Broker, deadline: Instant) -> Result<(), ApiError> {
    let image = broker.metadata.image();
    let is_unset = image
        .topic_by_name(SCHEMAS_TOPIC)
        .is_some_and(|it| it.config.options().remote_storage_enable.is_none());
    if is_unset && broker.tier.is_some() && broker.controller_id() == Some(broker.node_id) {
        let set = [(TIERED.0.to_owned(), TIERED.1.to_owned())].into();
        let request = v1::AlterTopicConfigRequest {
            name: SCHEMAS_TOPIC.to_owned(),
            set,
            ..Default::default()
        };
        broker.metadata.administer(request, deadline).await?;
    }
    Ok(())
}
