//! Topics that change while they are written to: more partitions, smaller and larger batches.

use super::tests::{options, to_partition, topic};
use super::*;
use crate::testing::{Cluster, Produce, TOPIC};
use ottla_proto::v1::ErrorReason as R;

/// Raises the leader epoch of all partitions, and waits until the client has the new metadata.
async fn news(cluster: &Cluster, producer: &Producer) {
    let limit = cluster.state.lock().max_message_bytes as usize;
    cluster.elect(Some(1), 2);
    let metadata = producer.shared.context.client.metadata();
    let knows = || metadata.topic(TOPIC).is_some_and(|shape| shape.max_batch_bytes == limit);
    metadata.version().wait_for(|_| knows()).await.expect("the cache is there");
}

#[tokio::test(start_paused = true)]
async fn what_the_topic_takes_is_followed() {
    let cluster = Cluster::start(1, 1).await;
    let (producer, topic) = topic(&cluster, options()).await;
    let large = to_partition(0, &"x".repeat(1 << 20));
    let error = topic.send(large.clone()).await.expect_err("more than it takes");
    assert_eq!(error.reason(), Some(R::RecordTooLarge));
    cluster.state.lock().max_message_bytes = 2 << 20;
    topic.send(large).await.expect("asked for once more").await.expect("written");

    cluster.state.lock().max_message_bytes = 1000;
    news(&cluster, &producer).await;
    for n in 0..100 {
        topic.send(to_partition(0, &n.to_string())).await.expect("queued");
    }
    producer.flush().await;
    assert_eq!((cluster.values(0).len(), producer.stats().retries), (101, 0));
}

#[tokio::test(start_paused = true)]
async fn a_record_larger_than_the_buffer_takes_all_of_it() {
    let cluster = Cluster::start(1, 1).await;
    let (_producer, topic) =
        topic(&cluster, ProducerOptions { buffer_bytes: 1000, ..options() }).await;
    let mut deliveries = Vec::new();
    for length in [1, 5000, 1] {
        deliveries.push(topic.send(to_partition(0, &"x".repeat(length))).await.expect("queued"));
    }
    for (offset, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.await.expect("written").offset, Some(offset));
    }
}

/// Without the others, a record that is waited for would wait for an hour.
#[tokio::test(start_paused = true)]
async fn a_record_that_is_waited_for_does_not_linger() {
    let cluster = Cluster::start(1, 1).await;
    let options = ProducerOptions { linger: Duration::from_secs(3600), ..options() };
    let (producer, _) = topic(&cluster, options).await;
    let record = ProducerRecord::json(&["a lamp"]).expect("text").with_key("alice");
    let written = producer.send_and_wait(TOPIC, record.with_header("trace", "1")).await;
    assert_eq!(written.expect("written").offset, Some(0));
    let state = cluster.state.lock();
    let record = &state.logs[0][0];
    assert_eq!(record.key.as_deref(), Some(&b"alice"[..]));
    assert_eq!(record.value.as_deref(), Some(&br#"["a lamp"]"#[..]));
    assert_eq!(record.headers.len(), 1);
}

/// Batches made for a larger limit are refused. Their records are written nevertheless, but
/// for the one that does not fit, whatever happens to the parts.
#[tokio::test(start_paused = true)]
async fn a_batch_that_is_too_large_now_goes_in_parts() {
    for idempotent in [true, false] {
        let cluster = Cluster::start(1, 1).await;
        let lasting = Duration::from_secs(3600);
        let options = ProducerOptions { linger: lasting, idempotent, ..options() };
        let (producer, topic) = topic(&cluster, options).await;
        let mut deliveries = Vec::new();
        for n in 0..100 {
            let size = if n == 40 { 2000 } else { 10 };
            let record = to_partition(0, &format!("{n:0size$}"));
            deliveries.push((n, topic.send(record).await.expect("queued")));
        }
        cluster.state.lock().max_message_bytes = 1000;
        let script = if idempotent {
            vec![Produce::Write, Produce::WriteThenBreak, Produce::Break, Produce::Write]
        } else {
            Vec::new()
        };
        cluster.state.lock().produce.extend(script);
        producer.flush().await;
        let mut written = Vec::new();
        for (n, delivery) in deliveries {
            match delivery.await {
                Ok(delivered) => written.push((delivered.offset, n)),
                Err(error) => {
                    assert_eq!((n, error.reason()), (40, Some(R::RecordTooLarge)));
                    assert!(!error.is_indefinite(), "{error}");
                }
            }
        }
        let log = cluster.values(0);
        let in_log = log.iter().map(|value| value.parse().expect("a number"));
        let in_log: Vec<(Option<u64>, i32)> = (0..).map(Some).zip(in_log).collect();
        assert_eq!(written, in_log, "each once, in order, where it was said to be");
        assert_eq!((written.len(), producer.stats().records, producer.stats().failed), (99, 99, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_grows_is_written_to_everywhere() {
    let cluster = Cluster::start(1, 2).await;
    // Every record turns to a random partition.
    let options = ProducerOptions { batch_bytes: 1, ..options() };
    let (producer, topic) = topic(&cluster, options).await;
    assert_eq!(topic.partitions(), 2);
    cluster.grow(4);
    cluster.elect(Some(1), 2);
    let client = &producer.shared.context.client;
    assert_eq!(client.more_partitions(TOPIC, 2).await, 4);
    assert_eq!(topic.partitions(), 4);
    for _ in 0..200 {
        topic.send(ProducerRecord::value("x")).await.expect("queued").await.expect("written");
    }
    let key = (0..).map(|n: u32| n.to_string()).find(|key| {
        partition_for_key(key.as_bytes(), 4) == 3 && partition_for_key(key.as_bytes(), 2) == 1
    });
    let record = ProducerRecord { key: key.map(Into::into), ..ProducerRecord::value("y") };
    let delivered = topic.send(record).await.expect("queued").await.expect("written");
    assert_eq!(delivered.partition, 3, "keys are spread over all of them");
    for partition in 0..4 {
        assert!(cluster.values(partition).contains(&"x".to_owned()), "{partition}");
    }
}

/// The record names a partition that the producer's metadata does not have yet.
#[tokio::test(start_paused = true)]
async fn an_unknown_partition_is_asked_for_once() {
    let cluster = Cluster::start(1, 1).await;
    let (_producer, topic) = topic(&cluster, options()).await;
    let asked = || cluster.state.lock().metadata_calls;
    let before = asked();
    cluster.grow(2);
    topic.send(to_partition(1, "a")).await.expect("it is there").await.expect("written");
    assert_eq!(asked(), before + 1);
    let error = topic.send(to_partition(2, "b")).await.expect_err("there is none");
    assert_eq!((error.reason_name(), asked()), ("UNKNOWN_PARTITION", before + 2));
}

#[tokio::test(start_paused = true)]
async fn concurrent_sends_keep_their_order_while_they_wait() {
    let cluster = Cluster::start(1, 1).await;
    let (other, _) = topic(&cluster, options()).await;
    let options = ProducerOptions { buffer_bytes: 20_000, ..options() };
    let producer = Producer::new(&other.shared.context.client, options);
    let send = |n: usize| producer.send_and_wait(TOPIC, to_partition(0, &"x".repeat(n % 7 * 100)));
    for (offset, result) in (0..).zip(join_all((0..500).map(send)).await) {
        assert_eq!(result.expect("written").offset, Some(offset));
    }
}
