//! Writes single records, with and without a transaction around each.

use super::{PARTITIONS, TOPIC};
use ottla_client::{
    Client, Producer, ProducerOptions, ProducerRecord, TopicProducer, TransactionError,
};
use std::time::Duration;
use tokio::time::Instant;

const VALUE: &[u8] = &[b'x'; 100];

/// Writes without transactions.
pub(super) struct Plain(TopicProducer);

impl Plain {
    pub(super) async fn new(client: &Client) -> anyhow::Result<Self> {
        Ok(Self(Producer::new(client, options(None)).topic(TOPIC).await?))
    }

    /// Writes a record. Returns how long that took.
    pub(super) async fn write(&self) -> anyhow::Result<Duration> {
        let started = Instant::now();
        self.0.send(record(0)).await?.await?;
        Ok(started.elapsed())
    }
}

/// A producer with a transactional id. Clones are the same one.
#[derive(Clone)]
pub(super) struct Writer {
    pub(super) id: String,
    producer: Producer,
    topic: TopicProducer,
    partition: u32,
}

impl Writer {
    pub(super) async fn new(client: &Client, id: String, number: u32) -> anyhow::Result<Self> {
        let producer = Producer::new(client, options(Some(id.clone())));
        let topic = producer.topic(TOPIC).await?;
        Ok(Self { id, producer, topic, partition: number % PARTITIONS })
    }

    /// Writes a record and commits it. Returns how long the commit took.
    pub(super) async fn transact(&self) -> Result<Duration, TransactionError> {
        let mut transaction = self.producer.begin().await?;
        if let Ok(delivery) = self.topic.send(record(self.partition)).await {
            // The commit says whether it was written.
            let _ = delivery.await;
        }
        let started = Instant::now();
        transaction.commit().await?;
        Ok(started.elapsed())
    }

    /// Tries until a transaction is committed, and returns when.
    pub(super) async fn until_committed(&self) -> Result<Instant, TransactionError> {
        loop {
            match self.transact().await {
                Ok(_) => return Ok(Instant::now()),
                Err(TransactionError::Aborted(_) | TransactionError::Unknown(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

fn options(transactional_id: Option<String>) -> ProducerOptions {
    ProducerOptions { transactional_id, linger: Duration::ZERO, ..ProducerOptions::default() }
}

fn record(partition: u32) -> ProducerRecord {
    ProducerRecord { partition: Some(partition), ..ProducerRecord::value(VALUE) }
}
