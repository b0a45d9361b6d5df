//! Checks that the records from before a key index are in the partitions of their keys. A lookup
//! searches one partition, so it would miss any other record without noticing.

use super::find_topic;
use crate::Broker;
use crate::log::{FetchParams, ReadFrom};
use crate::operation::{Call, Operation};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ottla_commitlog::KeySpace;
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{KEY_INDEX, KeyIndex, TopicConfig};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Leader, Offset, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout_at};

const CONCURRENT_PARTITIONS: usize = 16;
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a topic is checked, at most.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The sample at each end of a partition.
const SAMPLE_BYTES: usize = 256 * 1024;
const SAMPLE_RECORDS: u64 = 100;

/// Clients repeat a change that takes longer.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

/// When a check ended, and its result.
type Outcome = Arc<OnceCell<(Instant, Result<(), ApiError>)>>;

#[derive(Default)]
pub(crate) struct Placement {
    /// The latest checks, by topic and whether it was a mirror. Requests share them.
    checks: Mutex<BTreeMap<(TopicId, bool), Outcome>>,
    /// On the controller: a message for each topic with a misplaced key.
    pub(crate) problems: Mutex<Vec<String>>,
}

impl Placement {
    /// Fails unless every partition is indexed and has only its own keys. Ends the state `checking`,
    /// except in a mirror, which may copy a misplaced key at any time.
    pub(super) async fn check(
        &self,
        broker: &Broker,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let is_mirror = broker.metadata.image().mirrors.following(topic.id).is_some();
        let outcome = {
            let mut checks = self.checks.lock();
            checks.retain(|_, it| {
                it.get().map_or(Arc::strong_count(it) > 1, |(at, _)| at.elapsed() < CHECK_INTERVAL)
            });
            Arc::clone(checks.entry((topic.id, is_mirror)).or_default())
        };
        let check = || async {
            let result =
                check_all(broker, topic, is_mirror, deadline.min(Instant::now() + CHECK_TIMEOUT))
                    .await;
            (Instant::now(), result)
        };
        outcome.get_or_init(check).await.1.clone()
    }
}

async fn check_all(
    broker: &Broker,
    topic: &Topic,
    is_mirror: bool,
    deadline: Instant,
) -> Result<(), ApiError> {
    let unavailable = |error: ApiError| {
        let message =
            format!("the keys of topic `{}` are being checked: {}", topic.name, error.message);
        ApiError::new(R::KeyIndexUnavailable, message)
    };
    let check = |partition| async move {
        let found =
            last_misplaced(broker, topic, partition, deadline).await.map_err(unavailable)?;
        found.map_or(Ok(()), |offset| Err(misplaced(topic, partition, offset)))
    };
    stream::iter(0..topic.partitions)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_PARTITIONS, check)
        .await?;
    if !is_mirror {
        let set = [(KEY_INDEX.to_owned(), KeyIndex::Checked.to_string())].into();
        let request =
            v1::AlterTopicConfigRequest { name: topic.name.clone(), set, ..Default::default() };
        broker
            .metadata
            .administer_if(request, Some(Precondition::TopicExists(topic.id)), deadline)
            .await
            .map_err(unavailable)?;
    }
    Ok(())
}

fn misplaced(topic: &Topic, partition: u32, offset: Offset) -> ApiError {
    let alternative = if topic.config.key_index.is_enabled() {
        ", or set key.index=checked to ignore misplaced records"
    } else {
        ""
    };
    let message = format!(
        "topic `{}` cannot have a key index: the key at offset {offset} of partition {partition} belongs \
         in another partition. Copy the records to a new topic with the partitioner of Kafka's Java \
         client (in librdkafka, partitioner=murmur2_random){alternative}",
        topic.name
    );
    ApiError::new(R::InvalidConfig, message).with("option", KEY_INDEX)
}

/// Checks topics that nobody uses yet.
pub(crate) async fn run(broker: &Broker) {
    let unchecked = |image: &Image| {
        let topics = image.topics.values().filter(|it| it.config.key_index == KeyIndex::Checking);
        Vec::from_iter(topics.filter(|it| image.mirrors.following(it.id).is_none()).cloned())
    };
    let mut images = broker.metadata.images();
    loop {
        let topics = unchecked(&images.borrow_and_update());
        let (is_idle, mut problems) = (topics.is_empty(), Vec::new());
        for topic in topics {
            if broker.controller_id() == Some(broker.node_id)
                && let Err(error) = Box::pin(broker.key_placement.check(
                    broker,
                    &topic,
                    Instant::now() + CHECK_TIMEOUT,
                ))
                .await
            {
                problems.extend((error.reason == R::InvalidConfig).then_some(error.message));
            }
        }
        *broker.key_placement.problems.lock() = problems;
        if is_idle && images.changed().await.is_err() {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Rejects a request for an index if the oldest or the newest records show a misplaced key. That finds
/// added partitions and another partitioner before anything changes.
pub(crate) async fn check_sample(
    broker: &Broker,
    request: &v1::AlterTopicConfigRequest,
) -> Result<(), ApiError> {
    let enables =
        |value| TopicConfig::parse([(KEY_INDEX, value)]).is_ok_and(|it| it.key_index.is_enabled());
    let image = broker.metadata.image();
    let topic = image
        .topic_by_name(&request.name)
        .filter(|it| it.partitions > 1 && !it.config.key_index.is_enabled());
    let Some(topic) = topic.filter(|_| request.set.get(KEY_INDEX).is_some_and(enables)) else {
        return Ok(());
    };
    let check = |partition| async move {
        sample(broker, topic, partition)
            .await
            .map_or(Ok(()), |offset| Err(misplaced(topic, partition, offset)))
    };
    let checks = stream::iter(0..topic.partitions)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_PARTITIONS, check);
    // The complete check follows anyway.
    timeout_at(Instant::now() + SAMPLE_TIMEOUT, checks).await.unwrap_or(Ok(()))
}

async fn sample(broker: &Broker, topic: &Topic, partition: u32) -> Option<Offset> {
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
    let space = KeySpace { partition, partitions: topic.partitions };
    let mut records =
        oldest.records.into_iter().chain(newest.into_iter().flat_map(|it| it.records));
    records.find(|it| it.key.as_ref().is_some_and(|key| !space.contains(key))).map(|it| it.offset)
}

impl Operation for v1::DescribeKeyIndexRequest {
    type Response = v1::DescribeKeyIndexResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let topic = find_topic(call, &self.topic, &self.topic_id, true).await?;
        let index =
            call.broker.replicas.describe_key_index(&topic.name, self.partition, call.deadline);
        let index = call.broker.partitions.in_topic(&topic.name, Some(topic.id), index).await?;
        Ok(v1::DescribeKeyIndexResponse {
            header: call.broker.header(),
            disk_bytes: index.disk_bytes,
            misplaced_offset: index.misplaced,
        })
    }
}

/// Asks the leader for its last misplaced record.
async fn last_misplaced(
    broker: &Broker,
    topic: &Topic,
    partition: u32,
    deadline: Instant,
) -> Result<Option<Offset>, ApiError> {
    let local = || {
        broker
            .replicas
            .describe_key_index(&topic.name, partition, deadline)
            .map(|it| Ok(it?.misplaced))
            .boxed()
    };
    let request = v1::DescribeKeyIndexRequest {
        topic: topic.name.clone(),
        topic_id: topic.id.to_wire().into(),
        partition,
    };
    let remote = |leader: &Leader, timeout| {
        broker
            .peers
            .describe_key_index(leader, request.clone(), timeout)
            .map(|it| Ok(it?.misplaced_offset))
            .boxed()
    };
    broker.partitions.on_leader((&topic.name, partition), deadline, local, remote).await
}
