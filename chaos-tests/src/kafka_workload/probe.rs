//! Single operations of a client with long timeouts, for the liveness oracles. Each returns whether it
//! succeeded.

use super::client::{Client, Route};
use super::context::{Context, Environment};
use super::fetcher::Fetcher;
use super::producer;
use ottla_kafka::messages::*;
use std::sync::Arc;

pub(crate) struct KafkaProbe {
    client: Client,
    topic: &'static str,
    fetcher: Fetcher,
}

impl KafkaProbe {
    /// Returns a function that creates a client for a partition.
    pub(crate) fn factory(environment: Environment, topic: &'static str) -> impl Fn(u32) -> Self {
        let context = Arc::new(Context::new(environment));
        // This selects the long request timeout.
        context.healed.cancel();
        move |index| Self {
            client: Client::new(&context, format!("probe-{index}")),
            topic,
            fetcher: Fetcher::new(topic, index.cast_signed(), 0),
        }
    }

    pub(crate) async fn write(&mut self) -> bool {
        let (topic, index) = (self.topic, self.fetcher.partition);
        let Ok(request) = producer::request((topic, index), None, None, &["probe".to_owned()])
        else {
            return false;
        };
        let request = ProduceRequest { timeout_ms: 30_000, ..request };
        self.client.call(Route::Leader(topic, index), 11, request).await.is_ok()
    }

    pub(crate) async fn read(&mut self) -> bool {
        self.fetcher.poll(&mut self.client).await.is_ok_and(|records| !records.is_empty())
    }

    pub(crate) async fn commit(&mut self, group: &'static str) -> bool {
        let partitions = vec![OffsetCommitPartition::default()];
        let topics = vec![OffsetCommitTopic {
            name: self.topic.to_owned(),
            partitions,
            ..Default::default()
        }];
        let request =
            OffsetCommitRequest { group_id: group.to_owned(), topics, ..Default::default() };
        self.client.call(Route::GroupCoordinator(group), 8, request).await.is_ok()
    }
}
