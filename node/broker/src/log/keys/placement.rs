//! Checks that the records from before a key index are in the partitions of their keys. A lookup
//! searches one partition, so it would miss any other record without noticing.

use super::find_topic;
use crate::Broker;
use crate::operation::{Call, Operation};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{KEY_INDEX, KeyIndex};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Leader, Offset, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

pub(super) const CONCURRENT_PARTITIONS: usize = 16;
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a topic is checked, at most.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
        let found = describe(broker, topic, partition, false, deadline)
            .await
            .map_err(unavailable)?
            .misplaced_offset;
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

pub(super) fn misplaced(topic: &Topic, partition: u32, offset: Offset) -> ApiError {
    let alternative = if topic.config.key_index.is_enabled() {
        ", or set key.index=checked to ignore misplaced records"
    } else {
        ""
    };
    let message = format!(
        "topic `{}` cannot have a key index: the key at offset {offset} of partition {partition} belongs \
         in another partition. All keys must follow one key.partitioner and the current partition count: \
         copy the records to a new topic{alternative}",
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

impl Operation for v1::DescribeKeyIndexRequest {
    type Response = v1::DescribeKeyIndexResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let topic = find_topic(call, &self.topic, &self.topic_id, !self.transactions_only).await?;
        let described = describe_local(call.broker, &self, call.deadline);
        call.broker.partitions.in_topic(&topic.name, Some(topic.id), described).await
    }
}

async fn describe_local(
    broker: &Broker,
    request: &v1::DescribeKeyIndexRequest,
    deadline: Instant,
) -> Result<v1::DescribeKeyIndexResponse, ApiError> {
    let mut response =
        v1::DescribeKeyIndexResponse { header: broker.header(), ..Default::default() };
    if request.transactions_only {
        let (_, producers) =
            broker.replicas.producers(&request.topic, request.partition, deadline).await?;
        let times = producers.iter().filter_map(|it| match it.open_since {
            Some(_) => Some(broker.now_ms()),
            None => (it.coordinator_epoch >= 0).then_some(it.last_timestamp),
        });
        response.last_transaction_ms = times.max();
    } else {
        let index =
            broker.replicas.describe_key_index(&request.topic, request.partition, deadline).await?;
        (response.disk_bytes, response.misplaced_offset) = (index.disk_bytes, index.misplaced);
    }
    Ok(response)
}

/// Asks the partition's leader.
pub(super) async fn describe(
    broker: &Broker,
    topic: &Topic,
    partition: u32,
    transactions_only: bool,
    deadline: Instant,
) -> Result<v1::DescribeKeyIndexResponse, ApiError> {
    let topic_id = topic.id.to_wire().into();
    let request = v1::DescribeKeyIndexRequest {
        topic: topic.name.clone(),
        topic_id,
        partition,
        transactions_only,
    };
    let local = || describe_local(broker, &request, deadline).boxed();
    let remote = |leader: &Leader, timeout| {
        broker.peers.describe_key_index(leader, request.clone(), timeout)
    };
    broker.partitions.on_leader((&topic.name, partition), deadline, local, remote).await
}
