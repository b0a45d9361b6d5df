//! Starts, finishes and reports restores, and stores their group offsets.

use super::unknown_topic;
use crate::auth::Permission;
use crate::log::partition_of;
use crate::operation::{Call, Operation};
use ottla_access::Operation::AlterConfigs;
use ottla_metadata::controller::{CreateTopic, RemoteCommand, RestoredTopic, plan_topic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{FeatureLevel, TopicRestore};
use ottla_proto::health::{RESTORE_UNFINISHED, name_partitions};
use ottla_proto::internal::v1::{MirroredOffset, MirroredOffsets};
use ottla_proto::{ApiError, LeaderEpoch, TopicId, v1};
use std::collections::BTreeMap;

const MAX_ID_BYTES: usize = 64;
const MAX_SOURCE_BYTES: usize = 1024;
const MAX_PARTITIONS: usize = 200_000;
/// The most restores that health lists.
const MAX_REPORTED: usize = 16;

impl Operation for v1::BeginRestoreRequest {
    type Response = v1::BeginRestoreResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let v1::TopicRestore { id, source } = self.restore.unwrap_or_default();
        let counts = self.topics.iter().map(|it| it.partition_bytes.len());
        if !(1..=MAX_ID_BYTES).contains(&id.len())
            || source.len() > MAX_SOURCE_BYTES
            || counts.clone().any(|it| it == 0)
            || counts.sum::<usize>() > MAX_PARTITIONS
        {
            return Err(ApiError::invalid(format!(
                "a restore needs an id of at most {MAX_ID_BYTES} bytes, a source of at most {MAX_SOURCE_BYTES} bytes, and the sizes of at most {MAX_PARTITIONS} partitions"
            )));
        }
        let own_id = |image: &Image, name: &str| {
            image
                .topic_ids
                .get(name)
                .copied()
                .filter(|topic| image.restore_of(*topic).is_some_and(|it| it.id == id))
        };
        let image = broker.metadata.current_image(deadline).await?;
        image.require_level(FeatureLevel::AUTOPILOT)?;
        let mut topics = Vec::new();
        for new in self.topics.iter().filter(|it| own_id(&image, &it.name).is_none()).cloned() {
            broker.check_tiering(&new.configs)?;
            let request = CreateTopic {
                name: new.name,
                topic_id: TopicId::random(),
                partitions: new.partition_bytes.len() as u32,
                replication_factor: new.replication_factor,
                configs: new.configs.into_iter().collect(),
                validate_only: true,
                placement_seed: 0,
                assignments: Default::default(),
            };
            topics.push(RestoredTopic {
                topic: plan_topic(&image, &request)?.topic,
                replication_factor: new.replication_factor,
                partitions: vec![(LeaderEpoch(0), None); new.partition_bytes.len()],
                restore: Some(TopicRestore {
                    id: id.clone(),
                    source: source.clone(),
                    partition_bytes: new.partition_bytes,
                }),
                replicas: Vec::new(),
            });
        }
        broker
            .metadata
            .administer(
                RemoteCommand::BeginRestore { topics, validate_only: self.validate_only },
                deadline,
            )
            .await?;
        let image = broker.metadata.current_image(deadline).await?;
        let ids = self.topics.iter().filter(|_| !self.validate_only).map(|it| {
            Ok(own_id(&image, &it.name).ok_or_else(|| unknown_topic(&it.name))?.to_wire().into())
        });
        Ok(v1::BeginRestoreResponse {
            header: broker.header(),
            topic_ids: ids.collect::<Result<_, ApiError>>()?,
        })
    }
}

impl Operation for v1::RestoreOffsetsRequest {
    type Response = v1::RestoreOffsetsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        call.check_fence(self.offsets.iter().map(|it| it.topic.clone()).collect()).await?;
        let mut offsets = Vec::new();
        for v1::OffsetCommit { topic, partition, offset, metadata, .. } in self.offsets {
            let id = partition_of(&image, &topic, partition)?.topic;
            image.restore_of(id).ok_or_else(|| {
                ApiError::invalid(format!("topic `{topic}` is not being restored"))
            })?;
            offsets.push(MirroredOffset {
                topic_id: id.to_wire().into(),
                partition,
                offset,
                metadata,
                ..Default::default()
            });
        }
        call.broker
            .restore_group(
                MirroredOffsets { group: self.group, offsets, ..Default::default() },
                call.deadline,
            )
            .await?;
        Ok(v1::RestoreOffsetsResponse { header: call.broker.header() })
    }
}

impl Operation for v1::FinishRestoreRequest {
    type Response = v1::FinishRestoreResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let image = broker.metadata.current_image(deadline).await?;
        image.require_level(FeatureLevel::AUTOPILOT)?;
        let mut ids = Vec::new();
        for id in &self.topic_ids {
            let id = TopicId::from_wire(id)
                .ok_or_else(|| ApiError::invalid("a topic id has 16 bytes"))?;
            let name = &image.topics.get(&id).ok_or_else(|| unknown_topic(&id.to_string()))?.name;
            context
                .authorize(&Permission::topic(AlterConfigs, name))
                .map_err(|it| context.hide_topic(name, it))?;
            ids.push(id);
        }
        broker.finish_restore(ids, deadline).await?;
        Ok(v1::FinishRestoreResponse { header: broker.header() })
    }
}

impl crate::Broker {
    pub(crate) async fn finish_restore(
        &self,
        topics: Vec<TopicId>,
        deadline: tokio::time::Instant,
    ) -> Result<(), ApiError> {
        self.metadata
            .administer(RemoteCommand::FinishRestore { topics, now_ms: self.now_ms() }, deadline)
            .await
            .map(drop)
    }
}

pub(super) fn conditions(image: &Image) -> Vec<v1::HealthCondition> {
    let mut groups = BTreeMap::<String, Vec<String>>::new();
    for (topic, restore) in image.restores() {
        let pause =
            image.partitions_of(topic.id).find_map(|(id, _)| image.check_restore_space(id).err());
        let what = pause.map_or_else(
            || format!("topics that are closed until they are restored from {}", restore.source),
            |it| it.message,
        );
        groups.entry(what).or_default().push(topic.name.clone());
    }
    for id in image.remote.restoring.iter().filter(|it| image.restore_of(it.topic).is_none()) {
        let name = image.topics.get(&id.topic).map(|it| format!("{}-{}", it.name, id.index));
        groups
            .entry("partitions that are read-only until they are downloaded".to_owned())
            .or_default()
            .extend(name);
    }
    let messages =
        groups.iter().take(MAX_REPORTED).filter_map(|(what, names)| name_partitions(what, names));
    messages.map(|it| RESTORE_UNFINISHED.with(it)).collect()
}
