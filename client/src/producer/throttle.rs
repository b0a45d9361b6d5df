//! Throttling by quota: how long a node does not want writes from this client id.

use crate::ClientError;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The throttle of one node, shared by its clones.
#[derive(Clone, Debug)]
pub(super) struct Throttle {
    began: Instant,
    /// Milliseconds since `began`.
    until: Arc<AtomicU64>,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), until: Arc::default() }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The node asked for a pause of so many milliseconds. Answers come in any order, so the
    /// longest one counts.
    pub(super) fn asked(&self, ms: u32) {
        if ms > 0 {
            self.until.fetch_max(self.now_ms().saturating_add(ms.into()), Relaxed);
        }
    }

    /// The rest of the pause, if any.
    pub(super) fn left(&self) -> Option<Duration> {
        let until = Some(self.until.load(Relaxed)).filter(|until| *until > 0)?;
        let left = until.saturating_sub(self.now_ms());
        (left > 0).then(|| Duration::from_millis(left))
    }
}

/// The error for batches that wait for the pause.
pub(super) fn throttled(wait: Duration) -> ClientError {
    let message = "this client id exceeded its quota and is throttled";
    ApiError::new(ErrorReason::Overloaded, message).with_retry_after(wait).into()
}

#[cfg(test)]
mod tests {
    use super::super::*;
    use super::*;
    use crate::testing::{Cluster, TOPIC};
    use ottla_proto::v1::ErrorReason as R;

    /// Writes to a partition, and waits for the outcome.
    async fn deliver(topic: &TopicProducer, partition: u32) -> Result<Delivered, ClientError> {
        let record = ProducerRecord::value("a");
        let record = ProducerRecord { partition: Some(partition), ..record };
        topic.send(record).await.expect("queued").await
    }

    /// Two nodes that lead a partition each, and a producer.
    async fn cluster(delivery_timeout: Duration) -> (Cluster, Producer, TopicProducer) {
        let cluster = Cluster::start(2, 2).await;
        cluster.state.lock().leaders[1].0 = Some(2);
        let linger = Duration::from_millis(1);
        let options = ProducerOptions { linger, delivery_timeout, ..ProducerOptions::default() };
        let producer = Producer::new(&cluster.client().await, options);
        let topic = producer.topic(TOPIC).await.expect("there is such a topic");
        (cluster, producer, topic)
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_asked_to_wait_waits_and_goes_on() {
        let (cluster, producer, topic) = cluster(Duration::from_secs(60)).await;
        cluster.state.lock().throttle_ms = 50;
        let begun = Instant::now();
        for _ in 0..5 {
            deliver(&topic, 0).await.expect("written");
        }
        assert!(begun.elapsed() >= Duration::from_millis(4 * 49), "{:?}", begun.elapsed());
        assert_eq!((producer.stats().records, producer.stats().retries), (5, 0));
    }

    /// Other nodes are written to meanwhile. Batches that wait too long fail.
    #[tokio::test(start_paused = true)]
    async fn nothing_is_sent_to_a_node_that_asks_to_wait() {
        let (cluster, _producer, topic) = cluster(Duration::from_secs(3)).await;
        cluster.state.lock().throttle_ms = 3_600_000;
        deliver(&topic, 0).await.expect("written");
        deliver(&topic, 1).await.expect("another node has asked for nothing");
        let error = deliver(&topic, 0).await.expect_err("an hour is too long");
        assert_eq!(
            (error.reason(), error.is_indefinite()),
            (Some(R::Overloaded), false),
            "{error}"
        );
        assert_eq!(cluster.state.lock().produced_to, [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_wait_counts_until_it_is_over() {
        let throttle = Throttle::new();
        throttle.asked(0);
        assert_eq!(throttle.left(), None);
        throttle.asked(100);
        throttle.clone().asked(30);
        tokio::time::advance(Duration::from_millis(60)).await;
        assert_eq!(throttle.left(), Some(Duration::from_millis(40)));
        tokio::time::advance(Duration::from_millis(40)).await;
        assert_eq!(throttle.left(), None);
    }
}
