//! Copies one topic from the bucket into a new topic. The copy does not depend on the old objects, so
//! it does not matter whose bucket it is.

use crate::Broker;
use crate::operation::{Call, Operation};
use futures::FutureExt as _;
use ottla_metadata::controller::{RestoredTopic, check_topic_name};
use ottla_metadata::image::Topic;
use ottla_metadata::records::{FeatureLevel, Tiering};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, LeaderEpoch, PartitionId, TopicId};
use ottla_tier::RecoveryPoint;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// A copy's id has three random bytes, three of the original's id, the catalog's time, and this. So an
/// interrupted copy continues from the same state, and no other topic is taken for one.
const COPY_SUFFIX: &[u8] = b"copy";

fn copy_id(original: TopicId, time_ms: i64) -> TopicId {
    let [random, original] = [TopicId::random(), original].map(|id| id.0.into_bytes());
    let id = [&random[..3], &original[..3], &time_ms.to_be_bytes()[2..], COPY_SUFFIX].concat();
    TopicId::from_wire(&id).expect("16 bytes")
}

fn copied_at(topic: &Topic) -> Option<i64> {
    let time = topic.id.0.as_bytes()[6..].strip_suffix(COPY_SUFFIX)?;
    Some(time.iter().fold(0, |time, byte| time << 8 | i64::from(*byte)))
}

fn exists(name: &str) -> ApiError {
    ApiError::new(
        R::TopicAlreadyExists,
        format!("topic `{name}` already exists: choose another name with --as"),
    )
}

type Response = v1::RestoreBucketTopicResponse;

impl Operation for v1::RestoreBucketTopicRequest {
    type Response = Response;

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<Response, ApiError> {
        run(broker, self, deadline).boxed().await
    }
}

async fn run(
    broker: &Broker,
    mut request: v1::RestoreBucketTopicRequest,
    deadline: Instant,
) -> Result<Response, ApiError> {
    if request.new_name.is_empty() {
        request.new_name.clone_from(&request.topic);
    }
    let image = broker.metadata.current_image(deadline).await?;
    if let Some(topic) = image.topic_by_name(&request.new_name) {
        request.as_of_ms.get_or_insert(copied_at(topic).ok_or_else(|| exists(&topic.name))?);
    }
    let pause_at = Instant::now() + (deadline - Instant::now()) / 4;
    let point = RecoveryPoint::find(
        broker.bucket(R::InvalidRequest)?,
        request.as_of_ms,
        Some(&request.topic),
    )
    .await?;
    let old = point.image().topic_by_name(&request.topic).filter(|it| it.tiering() != Tiering::Off);
    let old =
        old.ok_or_else(|| ApiError::invalid(format!("topic `{}` was not tiered", request.topic)))?;
    let sizes = point
        .image()
        .partitions_of(old.id)
        .filter_map(|(id, _)| Some(point.image().remote.log(id).manifest?.bytes));
    let mut response = Response {
        header: broker.header(),
        catalog_time_ms: point.time_ms(),
        record_bytes: sizes.sum(),
        not_restored: point.problems.clone(),
        resume_partition: None,
    };
    let new = create(broker, &request, &point, old, deadline).await?;
    if copied_at(old).is_some() {
        response.not_restored.push(format!("whatever the earlier restore of `{}` has omitted: if it was interrupted, pass a time before it to --as-of", old.name));
    }
    if new.config.retention_ms != old.config.retention_ms {
        response.not_restored.push(
            "retention.ms, which would delete some of the records: it is now unlimited".to_owned(),
        );
    }
    let mut has_progressed = false;
    for index in
        (request.partition..old.partitions).take(if request.validate_only { 0 } else { usize::MAX })
    {
        let [source, target] = [old.id, new.id].map(|topic| PartitionId { topic, index });
        let (log, problem) = point.usable_log(source).await?;
        response.not_restored.extend(problem);
        let end = copied_end(broker, &new.name, target, deadline).await?;
        if end > log.end {
            return Err(exists(&new.name));
        }
        // The last record is sent again, which shows whether a client has written meanwhile.
        let mut from = end.min(log.end).saturating_sub(1).max(log.start);
        loop {
            if has_progressed && Instant::now() >= pause_at {
                return Ok(Response { resume_partition: Some(index), ..response });
            }
            let (read, damage) = if from < log.end {
                point.read(source, &log, from).await?
            } else {
                Default::default()
            };
            let (record_batches, next) = ottla_mirror::committed_only(&read.batches, &read.aborted)
                .map_err(ApiError::invalid)?;
            let until = next.unwrap_or(log.end).min(log.end);
            let lost =
                |cause| format!("offsets {from} to {} of {}-{index}: {cause}", until - 1, old.name);
            response.not_restored.extend(damage.map(lost));
            let import = v1::ImportBatchesRequest {
                topic: new.name.clone(),
                topic_id: new.id.to_wire().into(),
                partition: index,
                log_start_offset: log.start,
                from_offset: from,
                until_offset: until,
                record_batches,
            };
            broker.import_batches(import, deadline).await?;
            (from, has_progressed) = (until, has_progressed || until > end || until == log.end);
            if from >= log.end {
                break;
            }
        }
    }
    if !request.validate_only && broker.metadata.image().restore_of(new.id).is_some() {
        broker.finish_restore(vec![new.id], deadline).await?;
    }
    Ok(response)
}

async fn copied_end(
    broker: &Broker,
    topic: &str,
    id: PartitionId,
    deadline: Instant,
) -> Result<u64, ApiError> {
    let image = broker.metadata.current_image(deadline).await?;
    if image.restore_of(id.topic).is_some() {
        let request = v1::ImportBatchesRequest {
            topic: topic.to_owned(),
            topic_id: id.topic.to_wire().into(),
            partition: id.index,
            ..Default::default()
        };
        return broker.import_batches(request, deadline).await;
    }
    match broker.partitions.position(&image, id, 0, deadline).await {
        // The leader may not know the new topic yet.
        Err(it) if it.reason == R::UnknownTopic => {
            Err(ApiError::new(R::LeaderNotAvailable, it.message))
        }
        position => Ok(position?.high_watermark),
    }
}

/// Returns the new topic, which an earlier call may have created.
async fn create(
    broker: &Broker,
    request: &v1::RestoreBucketTopicRequest,
    point: &RecoveryPoint,
    old: &Topic,
    deadline: Instant,
) -> Result<Topic, ApiError> {
    let name = &request.new_name;
    check_topic_name(name)?;
    let image = broker.metadata.current_image(deadline).await?;
    image.require_level(FeatureLevel::DISASTER_RECOVERY)?;
    let id = copy_id(old.id, point.time_ms());
    match image.topic_by_name(name) {
        Some(it) if it.id.0.as_bytes()[3..] == id.0.as_bytes()[3..] => return Ok(Topic::clone(it)),
        Some(_) => return Err(exists(name)),
        None => {}
    }
    // Another cluster's defaults must not delete the records.
    let kept = ["cleanup.policy", "retention.bytes", "retention.ms"];
    let kept = old.config.entries().filter(|(name, ..)| kept.contains(name));
    let mut set = BTreeMap::from_iter(kept.map(|(name, value, _)| (name.to_owned(), value)));
    let summaries = point
        .image()
        .partitions_of(old.id)
        .filter_map(|(id, _)| point.image().remote.log(id).manifest);
    let age_ms = summaries
        .map(|it| broker.now_ms().saturating_sub(it.oldest.max_timestamp).max(0).unsigned_abs())
        .max();
    if age_ms.zip(old.config.total_retention().ms).is_some_and(|(age, limit)| age > limit) {
        set.insert("retention.ms".to_owned(), "-1".to_owned());
    }
    let config = old
        .config
        .altered(&set, &Default::default())
        .map_err(|it| ApiError::invalid(it.to_string()))?;
    let topic = Topic { id, name: name.clone(), config, renamed: None, ..old.clone() };
    let replicas =
        point.image().partitions_of(old.id).map(|(_, it)| it.target().len() as u32).max();
    let restored = RestoredTopic {
        topic: topic.clone(),
        replication_factor: replicas.unwrap_or(1),
        partitions: vec![(LeaderEpoch(0), None); old.partitions as usize],
        restore: Some(point.restore_of(old, id.to_string())),
        replicas: Vec::new(),
    };
    broker
        .bucket(R::InvalidRequest)?
        .begin_restore(vec![restored], request.validate_only, deadline)
        .await?;
    Ok(topic)
}
