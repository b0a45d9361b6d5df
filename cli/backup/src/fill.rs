//! Writes the records of a backup into new topics, after those that an interrupted restore
//! left there.
//!
//! The client's idempotent producer sends them, so each is written once and in order although
//! leaders may change. Each must get the offset that the groups' new offsets were computed
//! for.

use crate::batches::PartitionReader;
use crate::error::BackupError;
use crate::manifest::{PartitionEntry, TopicEntry, partition_dir};
use crate::mapping::{has_records, records_from};
use crate::progress::Progress;
use crate::there::MAX_UNKNOWN;
use crate::there::There;
use anyhow::Context as _;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{
    Client, Compression, Delivery, Producer, ProducerOptions, ProducerRecord, TopicProducer,
};
use ottla_commitlog::format::{BatchHeader, Record, decode_records};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Partitions filled at once.
pub(crate) const PARTITIONS_AT_ONCE: usize = 8;

/// Shortest delivery timeout. It starts when a record is queued behind the producer's 32 MiB,
/// which take this long at a tenth of a megabyte a second. Also, minutes without a leader
/// should not end a restore that takes hours.
const MIN_DELIVERY_TIMEOUT: Duration = Duration::from_secs(300);

/// What is needed to fill partitions.
#[derive(Clone)]
pub(crate) struct Filler {
    pub(crate) dir: PathBuf,
    pub(crate) client: Client,
    /// Longest wait for one record to be written, if that is more than the least.
    pub(crate) timeout: Duration,
    pub(crate) progress: Arc<dyn Progress>,
    /// One for each codec.
    pub(crate) producers: Arc<Mutex<HashMap<Compression, Producer>>>,
}

impl Filler {
    pub(crate) async fn fill(&self, topics: &[TopicEntry]) -> anyhow::Result<()> {
        let partitions =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(move |p| (topic, p)));
        let fill = |(topic, entry): (&TopicEntry, &PartitionEntry)| {
            let (filler, entry) = (self.clone(), entry.clone());
            let dir = partition_dir(&self.dir, topic.folder(), entry.partition);
            let topic = topic.name.clone();
            let task = async move {
                let place = format!("{topic}-{}", entry.partition);
                filler.partition(dir, topic, &entry).await.with_context(|| place)
            };
            // Each decompresses and compresses on a thread of its own.
            async move { tokio::spawn(task).await.context("a partition failed")? }
        };
        let filling = stream::iter(partitions.map(fill)).buffer_unordered(PARTITIONS_AT_ONCE);
        filling.try_collect::<Vec<()>>().await.map(drop)
    }

    async fn partition(
        &self,
        dir: PathBuf,
        topic: String,
        entry: &PartitionEntry,
    ) -> anyhow::Result<()> {
        let there = There::look(&self.client, &topic, entry.partition, self.patience()).await?;
        if there.end > entry.records {
            return Err(BackupError::NotOurs { offset: entry.records }.into());
        }
        let mut sender = Sender {
            filler: self,
            topic,
            partition: entry.partition,
            from: entry.from,
            next: 0,
            there,
            unknown: VecDeque::new(),
            producer: None,
        };
        let mut rest = Some(PartitionReader::new(dir, &entry.files));
        while let Some(reader) = rest {
            let batches;
            (batches, rest) = reader.read().await?;
            for (header, batch) in batches {
                if has_records(&header) {
                    sender.batch(&header, &batch).await?;
                }
                self.progress.add(batch.len() as u64);
            }
        }
        sender.settle_all().await
    }

    pub(crate) fn patience(&self) -> Duration {
        self.timeout.max(MIN_DELIVERY_TIMEOUT)
    }

    fn producer(&self, compression: Compression) -> Producer {
        let options = ProducerOptions {
            compression,
            delivery_timeout: self.patience(),
            ..ProducerOptions::default()
        };
        let mut producers = self.producers.lock();
        producers.entry(compression).or_insert_with(|| Producer::new(&self.client, options)).clone()
    }
}

/// Sends one partition's records in order.
struct Sender<'a> {
    filler: &'a Filler,
    topic: String,
    partition: u32,
    /// Records below it are not restored.
    from: u64,
    /// The offset that the next record must get.
    next: u64,
    there: There,
    /// Unacknowledged records, with the offset that each must get.
    unknown: VecDeque<(u64, Delivery)>,
    producer: Option<(Compression, TopicProducer)>,
}

impl Sender<'_> {
    async fn batch(&mut self, header: &BatchHeader, batch: &Bytes) -> anyhow::Result<()> {
        let behind =
            records_from(header, batch, self.from).map_err(anyhow::Error::msg)? + self.next;
        if behind <= self.there.trusted() {
            self.next = behind;
            return Ok(());
        }
        let producer = self.producer(header.compression()?).await?;
        for record in decode_records(batch) {
            let record = record?;
            let offset = record.offset;
            if offset < self.from {
                continue;
            }
            if self.next < self.there.end {
                self.there.prove(self.next, &record).await?;
                self.next += 1;
                continue;
            }
            let sent = producer.send(to_send(record, self.partition)).await;
            let sent = sent.with_context(|| format!("the record that was at offset {offset}"))?;
            self.unknown.push_back((self.next, sent));
            self.next += 1;
            if self.unknown.len() >= MAX_UNKNOWN {
                self.settle_one().await?;
            }
        }
        self.settle_known()
    }

    /// The producer for this codec. Producers do not wait for each other, so before a change
    /// of the codec everything that was sent must be acknowledged.
    async fn producer(&mut self, compression: Compression) -> anyhow::Result<TopicProducer> {
        if let Some((known, producer)) = &self.producer
            && *known == compression
        {
            return Ok(producer.clone());
        }
        self.settle_all().await?;
        let producer = self.filler.producer(compression).topic(&self.topic).await?;
        self.producer = Some((compression, producer.clone()));
        Ok(producer)
    }

    fn settle_known(&mut self) -> anyhow::Result<()> {
        while let Some((expected, delivery)) = self.unknown.front_mut() {
            let Some(delivered) = delivery.now_or_never() else { return Ok(()) };
            let expected = *expected;
            self.unknown.pop_front();
            check(expected, delivered?.offset)?;
        }
        Ok(())
    }

    async fn settle_one(&mut self) -> anyhow::Result<()> {
        if let Some((expected, delivery)) = self.unknown.pop_front() {
            check(expected, delivery.await?.offset)?;
        }
        Ok(())
    }

    async fn settle_all(&mut self) -> anyhow::Result<()> {
        while !self.unknown.is_empty() {
            self.settle_one().await?;
        }
        Ok(())
    }
}

fn check(expected: u64, found: Option<u64>) -> anyhow::Result<()> {
    let found = found.context("acks=all tells the offset")?;
    if found != expected {
        return Err(BackupError::NotAlone { expected, found }.into());
    }
    Ok(())
}

fn to_send(record: Record, partition: u32) -> ProducerRecord {
    let Record { timestamp_ms, key, value, headers, .. } = record;
    let (timestamp_ms, partition) = (Some(timestamp_ms), Some(partition));
    ProducerRecord { key, value, headers, timestamp_ms, partition }
}
