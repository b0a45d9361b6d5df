//! Returns one dead letter to its queue.

use super::Redrive;
use crate::auth::Permission;
use crate::log::ProduceAnywhere;
use crate::share::admin::send;
use crate::share::job::header_text;
use ottla_access::Operation::Write;
use ottla_coordinator::share::{self, LetterRef};
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::image::Topic;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::headers::{NO_TOPIC, failure};
use ottla_proto::internal::v1::ShareRedrive;
use ottla_proto::redrive::{
    Method, SPARE_OFFSETS, producer_id, replay_timestamp, restore_headers, spare_offset,
};
use ottla_proto::v1::{self, ConsumedRecord, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use std::str::FromStr;

impl Redrive<'_> {
    /// Identifies a new attempt.
    pub(super) async fn prepare(
        &mut self,
        id: PartitionId,
        letter: &ConsumedRecord,
        topic: &Topic,
    ) -> Result<Method, ApiError> {
        self.check_destination(topic)?;
        if self.image.feature_level >= FeatureLevel::KEYS_WITH_QUEUES {
            let query =
                ShareRedrive { job: None, ..self.reopening(id, letter, topic, topic.partitions) };
            let unused = send(self.call, &self.request.group, query).await?;
            // An abandoned attempt may still arrive, and must not use up this number.
            return Ok(Method::Reopen {
                sequence: unused.max(self.call.broker.now_ms().unsigned_abs()),
            });
        }
        if topic.config.key_index.is_enabled() {
            // With `FEATURE_LEVEL_TOO_LOW`, clients would write the copy themselves.
            let message = format!(
                "`{}` has a key index, so a redrive requires feature level 7: run `ottla cluster features --upgrade`",
                topic.name
            );
            return Err(ApiError::new(R::InvalidConfig, message));
        }
        self.producer = match self.producer.1.checked_add(1) {
            Some(epoch) => (self.producer.0, epoch),
            None => (producer_id(rand::random()), 0),
        };
        Ok(Method::Copy { producer_id: self.producer.0, producer_epoch: self.producer.1 })
    }

    fn check_destination(&self, topic: &Topic) -> Result<(), ApiError> {
        // A dead letter can be forged, so a redrive can create any job.
        self.call.context.authorize(&Permission::topic(Write, &topic.name))?;
        if self.image.mirrors.following(topic.id).is_some() {
            return Err(ApiError::invalid(format!(
                "`{}` is mirrored: redrive at the source, or promote it",
                topic.name
            )));
        }
        self.image.check_restored(&topic.name)
    }

    /// `partitions` is the topic's count at the first attempt.
    pub(super) async fn transfer(
        &self,
        (id, letter): (PartitionId, ConsumedRecord),
        (name, partitions): (&str, u32),
        method: Method,
    ) -> Result<(), ApiError> {
        let topic = self.image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
        self.check_destination(topic)?;
        // The topic may have been created or re-created since.
        let is_valid = (1..=topic.partitions).contains(&partitions);
        let partitions = if is_valid { partitions } else { topic.partitions };
        match method {
            Method::Reopen { sequence } => {
                let request =
                    ShareRedrive { sequence, ..self.reopening(id, &letter, topic, partitions) };
                send(self.call, &self.request.group, request).await.map(drop)
            }
            // An earlier release began this copy. The error skips the letter until the next attempt.
            Method::Copy { .. } if topic.config.key_index.is_enabled() => {
                Err(ApiError::new(R::InvalidRecord, "a copy would change the history of its key"))
            }
            Method::Copy { producer_id, producer_epoch } => {
                self.copy(letter, topic, partitions, (producer_id, producer_epoch)).await
            }
        }
    }

    fn reopening(
        &self,
        id: PartitionId,
        letter: &ConsumedRecord,
        topic: &Topic,
        partitions: u32,
    ) -> ShareRedrive {
        let index = number(letter, failure::PARTITION).filter(|it| *it < partitions);
        let offset = index.and(number(letter, failure::OFFSET)).filter(|it| *it < SPARE_OFFSETS);
        let index = index.unwrap_or_else(|| default_partition(letter, topic, partitions));
        let timestamp_ms = number(letter, failure::TIMESTAMP)
            .filter(|it| *it >= -1)
            .unwrap_or(letter.timestamp_ms);
        let offset = offset.unwrap_or(spare_offset(letter.offset));
        let mut job = ConsumedRecord { offset, timestamp_ms, value: None, ..letter.clone() };
        restore_headers(&mut job.headers, &self.request.group, NO_TOPIC);
        ShareRedrive {
            partition: share::partition(PartitionId { topic: topic.id, index }),
            letter: Some(LetterRef { partition: id, offset: letter.offset, timestamp_ms }.into()),
            sequence: 0,
            job: Some(job),
        }
    }

    /// Appends the job to its topic, marked so that other queues skip it.
    async fn copy(
        &self,
        letter: ConsumedRecord,
        topic: &Topic,
        partitions: u32,
        producer: (i64, i16),
    ) -> Result<(), ApiError> {
        let retention_ms = u64::try_from(topic.config.retention_ms).ok();
        let retention_ms = retention_ms.filter(|_| topic.config.cleanup_policy.deletes());
        let timestamp_ms = number(&letter, failure::TIMESTAMP).and_then(|ms| {
            replay_timestamp(ms, retention_ms, self.call.broker.now_ms().unsigned_abs())
        });
        let partition = default_partition(&letter, topic, partitions);
        let ConsumedRecord { key, value, mut headers, .. } = letter;
        restore_headers(&mut headers, &self.request.group, &topic.name);
        let records = vec![v1::Record { key, value, headers, timestamp_ms }];
        let limit = topic.config.max_message_bytes as usize;
        let payload = Some(self.call.broker.partitions.encode(records, producer, limit).await?);
        let request = v1::ProduceRequest {
            topic: topic.name.clone(),
            partition,
            payload,
            ..Default::default()
        };
        self.call.run(ProduceAnywhere(request)).await.map(drop)
    }
}

fn number<T: FromStr>(letter: &ConsumedRecord, header: &str) -> Option<T> {
    header_text(letter, header)?.parse().ok()
}

fn default_partition(letter: &ConsumedRecord, topic: &Topic, partitions: u32) -> u32 {
    match &letter.key {
        Some(key) => topic.config.key_partitioner.partition(key, partitions),
        None => (letter.offset % u64::from(partitions)) as u32,
    }
}
