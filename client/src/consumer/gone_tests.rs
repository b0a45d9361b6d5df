//! Nodes with stale metadata that do not know a topic yet, and their readers, mostly without a
//! group.

use super::*;
use crate::testing::{Cluster, TOPIC};
use crate::{ClientError, StartPosition};
use ottla_proto::v1::ErrorReason as R;
use std::time::Duration;
use tokio::time::timeout;

/// Far longer than anything here takes when it works.
const PATIENCE: Duration = Duration::from_secs(30);

/// Id of the topic that replaces the first one under the same name.
const SECOND: [u8; 16] = [8; 16];

/// One partition with ten records. The value of a record is its offset.
async fn cluster() -> Cluster {
    let cluster = Cluster::start(1, 1).await;
    cluster.write(0, (0..10).map(|n| n.to_string()));
    cluster
}

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

async fn alone(cluster: &Cluster, from: StartPosition) -> Consumer {
    let builder = Consumer::builder(&cluster.client().await).assign_at(partition(), from);
    builder.build().await.expect("built")
}

async fn next(consumer: &Consumer) -> Next {
    let next = timeout(PATIENCE, consumer.next()).await.expect("in time");
    next.expect("readable").expect("not closed")
}

/// Reads `count` records from an offset on.
async fn read(consumer: &Consumer, from: u64, count: usize) {
    let mut read = Vec::new();
    while read.len() < count {
        match next(consumer).await {
            Next::Batch(batch) => read.extend(batch.records.iter().map(|record| record.offset)),
            Next::Event(ConsumerEvent::Delayed { .. }) => {}
            Next::Event(event) => panic!("{event:?}"),
        }
    }
    let expected: Vec<u64> = (from..).take(count).collect();
    assert_eq!(read, expected);
}

/// The partition's leader has just started, or was cut off.
#[tokio::test(start_paused = true)]
async fn what_only_the_leader_has_not_heard_of_is_not_gone() {
    let cluster = cluster().await;
    cluster.state.lock().leaders_lag = true;
    let consumer = alone(&cluster, StartPosition::Start).await;
    let event = next(&consumer).await;
    let Next::Event(ConsumerEvent::Delayed { partition: which, error }) = event else {
        panic!("{event:?}");
    };
    assert_eq!((which, error.reason()), (partition(), Some(R::UnknownTopic)));
    assert_eq!(consumer.assignment(), [partition()]);
    cluster.state.lock().leaders_lag = false;
    read(&consumer, 0, 10).await;
}

/// The same for a group member: its coordinator decides whether a partition exists.
#[tokio::test(start_paused = true)]
async fn a_member_is_not_told_that_what_it_has_is_gone() {
    let cluster = cluster().await;
    cluster.state.lock().leaders_lag = true;
    let consumer = super::tests::member(&cluster).await.build().await.expect("built");
    loop {
        match next(&consumer).await {
            Next::Event(ConsumerEvent::Assigned(_)) => {}
            Next::Event(ConsumerEvent::Delayed { error, .. })
                if error.reason() == Some(R::UnknownTopic) =>
            {
                break;
            }
            other => panic!("{other:?}"),
        }
    }
    cluster.state.lock().leaders_lag = false;
    read(&consumer, 0, 10).await;
}

/// The topic was created again, but the node asked for metadata still reports the deleted one,
/// which cannot be read.
#[tokio::test(start_paused = true)]
async fn a_reader_begins_with_the_topic_that_has_the_name() {
    let cluster = cluster().await;
    cluster.state.lock().topic_id = SECOND;
    let consumer = alone(&cluster, StartPosition::Offset(3)).await;
    read(&consumer, 3, 7).await;
}

/// The topic being read was deleted. A new one under the same name is not its continuation.
#[tokio::test(start_paused = true)]
async fn what_was_read_and_is_deleted_is_gone() {
    let cluster = cluster().await;
    let consumer = alone(&cluster, StartPosition::Start).await;
    read(&consumer, 0, 10).await;
    cluster.state.lock().topic_id = SECOND;
    // The stream ends with the leadership.
    cluster.elect(Some(1), 2);
    loop {
        match next(&consumer).await {
            Next::Event(ConsumerEvent::Gone(which)) => break assert_eq!(which, partition()),
            Next::Event(ConsumerEvent::Delayed { error, .. }) => {
                assert!(!matches!(error, ClientError::Closed), "{error}");
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(consumer.assignment().is_empty());
}

/// The topic's name is misspelled, and the application only asks for records.
#[tokio::test(start_paused = true)]
async fn who_reads_nothing_is_told() {
    let cluster = cluster().await;
    let place = TopicPartition::new("ordres", 0);
    let builder = Consumer::builder(&cluster.client().await).assign([place.clone()]);
    let consumer = builder.build().await.expect("built");
    let told = timeout(PATIENCE, consumer.next_record()).await.expect("in time");
    assert!(matches!(told, Err(ConsumerError::NothingLeft(which)) if which == place));
}
