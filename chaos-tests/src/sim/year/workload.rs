//! The applications. They keep running all year, and record in the model what they did.

use super::model::{DAY_MS, DEFAULT_RETENTION_DAYS, TIERED_DAYS, TopicModel, live_keys};
use crate::sim::application::retry;
use crate::sim::load::created;
use crate::sim::shared::HEALED_WITHIN;
use crate::transfers::commit;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, try_join_all};
use ottla_client::{
    Client, Consumer, NewTopic, OffsetReset, Producer, ProducerOptions, ProducerRecord, Record,
    Transaction, v1,
};
use ottla_host::wall_clock_ms;
use ottla_proto::{Offset, SHARES_TOPIC};
use rand::seq::IteratorRandom as _;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;

pub(super) const PLAIN: &str = "plain";
/// Has `durability=memory`.
pub(super) const VOLATILE: &str = "volatile";
pub(super) const COMPACTED: &str = "compacted";
pub(super) const INDEXED: &str = "indexed";
pub(super) const TIERED: &str = "tiered";
pub(super) const TOPICS: [&str; 5] = [PLAIN, VOLATILE, COMPACTED, INDEXED, TIERED];

/// The topics that the group and the queues read. Each queue has the name of its topic.
pub(super) const CONSUMED: [&str; 2] = [PLAIN, VOLATILE];
const TRANSACTIONAL: [&str; 2] = [COMPACTED, TIERED];

/// The name of the group and of the transactional id that last all year.
pub(super) const PERMANENT: &str = "permanent";

/// A compacted topic with more keys deletes one.
const MAX_KEYS: usize = 6;

pub(super) struct Workload {
    pub(super) client: Client,
    pub(super) topics: BTreeMap<&'static str, TopicModel>,
    /// Groups and transactional ids that were used once, and when.
    pub(super) temporary: BTreeMap<String, i64>,
    producer: Producer,
    transactional: Producer,
    consumer: Consumer,
}

/// A transaction that has written its records.
pub(super) struct OpenTransaction(Transaction, Vec<Record>);

pub(super) fn unique() -> Bytes {
    format!("{:016x}", rand::random::<u64>()).into()
}

pub(super) fn transactional(client: &Client, id: &str) -> Producer {
    Producer::new(
        client,
        ProducerOptions { transactional_id: Some(id.to_owned()), ..Default::default() },
    )
}

pub(super) async fn send(
    producer: &Producer,
    topic: &str,
    key: Bytes,
    value: Option<Bytes>,
) -> anyhow::Result<Record> {
    let (key, timestamp_ms) = (Some(key), wall_clock_ms());
    let record = ProducerRecord {
        key: key.clone(),
        value: value.clone(),
        timestamp_ms: Some(timestamp_ms),
        ..Default::default()
    };
    let offset =
        producer.send_and_wait(topic, record).boxed_local().await?.offset.context("no offset")?;
    Ok(Record { offset, timestamp_ms, key, value, headers: Vec::new() })
}

/// Adds a key, updates one, and deletes the surplus.
async fn write(producer: &Producer, topic: &str, model: &mut TopicModel) -> anyhow::Result<()> {
    let live =
        if model.retention_days.is_none() { live_keys(&model.records) } else { BTreeMap::new() };
    let surplus = live.len().saturating_sub(MAX_KEYS);
    let mut old = live.into_keys().sample(&mut rand::rng(), surplus + 1);
    let written =
        [unique(), unique(), old.pop().unwrap_or_else(unique)].map(|key| (key, Some(unique())));
    for (key, value) in written.into_iter().chain(old.into_iter().map(|key| (key, None))) {
        let record = retry("writing", async || {
            let sent = send(producer, topic, key.clone(), value.clone()).await;
            sent.inspect_err(|_| _ = model.repeated.insert(value.clone()))
        })
        .await;
        model.records.push(record.context(topic.to_owned())?);
    }
    Ok(())
}

impl Workload {
    pub(super) async fn create(client: &Client) -> anyhow::Result<Self> {
        created(client, SHARES_TOPIC, 1).await?;
        let compact = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        let [tiered_ms, day_ms] =
            [TIERED_DAYS.cast_signed() * DAY_MS, DAY_MS].map(|it| it.to_string());
        let mut topics = BTreeMap::new();
        for topic in TOPICS {
            let (retention_days, options) = match topic {
                COMPACTED => (None, compact.to_vec()),
                INDEXED => (None, [&compact[..], &[("key.index", "true")]].concat()),
                TIERED => (
                    Some(TIERED_DAYS),
                    vec![
                        ("remote.storage.enable", "true"),
                        ("retention.ms", &*tiered_ms),
                        ("local.retention.ms", &*day_ms),
                    ],
                ),
                VOLATILE => (Some(DEFAULT_RETENTION_DAYS), vec![("durability", "memory")]),
                _ => (Some(DEFAULT_RETENTION_DAYS), Vec::new()),
            };
            let configs = options
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            client
                .admin()
                .create_topic(NewTopic {
                    replication_factor: 3,
                    configs,
                    ..NewTopic::new(topic, 1)
                })
                .await?;
            topics.insert(topic, TopicModel { retention_days, ..Default::default() });
        }
        let consumer =
            Consumer::builder(client).group(PERMANENT).subscribe(CONSUMED).manual_commit();
        Ok(Self {
            client: client.clone(),
            topics,
            temporary: BTreeMap::new(),
            producer: client.producer(),
            transactional: transactional(client, PERMANENT),
            consumer: consumer.reset(OffsetReset::Earliest).build().await?,
        })
    }

    pub(super) fn model(&mut self, topic: &str) -> &mut TopicModel {
        self.topics.get_mut(topic).expect("every topic has a model")
    }

    /// The offset after the last acknowledged record.
    pub(super) fn end(&self, topic: &str) -> Offset {
        self.topics[topic].records.last().map_or(0, |record| record.offset + 1)
    }

    /// Uses every feature once.
    pub(super) fn round(&mut self) -> LocalBoxFuture<'_, anyhow::Result<()>> {
        async {
            self.write_and_consume(&TOPICS).await?;
            let transaction = self.begin().await?;
            self.finish(transaction, rand::random_ratio(2, 3)).await?;
            self.use_temporary_names().await
        }
        .boxed_local()
    }

    pub(super) async fn write(&mut self, topics: &[&str]) -> anyhow::Result<()> {
        let models = self.topics.iter_mut().filter(|(topic, _)| topics.contains(topic));
        try_join_all(models.map(|(topic, model)| write(&self.producer, topic, model)))
            .await
            .map(drop)
    }

    /// Fails unless the group and the queues receive all new records.
    pub(super) async fn write_and_consume(&mut self, topics: &[&str]) -> anyhow::Result<()> {
        let before = CONSUMED.map(|topic| (topic, self.topics[topic].records.len()));
        self.write(topics).await?;
        let new = before.map(|(topic, count)| {
            (
                topic,
                BTreeSet::from_iter(
                    self.topics[topic].records[count..].iter().map(|it| it.value.clone()),
                ),
            )
        });
        let all = new.iter().flat_map(|(_, values)| values.clone()).collect();
        let queues = try_join_all(new.map(|(topic, values)| self.work(topic, values)));
        tokio::try_join!(queues, self.consume(all).boxed_local()).map(drop)
    }

    async fn consume(&self, mut expected: BTreeSet<Option<Bytes>>) -> anyhow::Result<()> {
        while let Some(first) = expected.first() {
            let next = timeout(HEALED_WITHIN, self.consumer.next_record()).await;
            let next = next.with_context(|| format!("the group has skipped {first:?}"))??;
            expected.remove(&next.context("the consumer has ended")?.record.value);
        }
        // After a failure, the records are delivered again.
        drop(self.consumer.commit().await);
        Ok(())
    }

    async fn work(&self, topic: &str, mut expected: BTreeSet<Option<Bytes>>) -> anyhow::Result<()> {
        let mut jobs = self.client.work_queue(topic).group(topic).open();
        while let Some(first) = expected.first() {
            let job = timeout(HEALED_WITHIN, jobs.next()).await;
            let job = job
                .with_context(|| format!("queue {topic} has skipped {first:?}"))??
                .context("the queue has ended")?;
            expected.remove(&job.value);
            // After a failure, the job is delivered again.
            drop(job.accept().await);
        }
        Ok(())
    }

    pub(super) async fn begin(&mut self) -> anyhow::Result<OpenTransaction> {
        retry("starting a transaction", async || {
            let attempt = async {
                let transaction = self.transactional.begin().await?;
                let sends = TRANSACTIONAL
                    .map(|topic| send(&self.transactional, topic, unique(), Some(unique())));
                Ok(OpenTransaction(transaction, try_join_all(sends).await?))
            };
            // The transactional id expires after a quiet week.
            attempt
                .await
                .inspect_err(|_| self.transactional = transactional(&self.client, PERMANENT))
        })
        .await
    }

    pub(super) async fn finish(
        &mut self,
        OpenTransaction(mut transaction, records): OpenTransaction,
        commits: bool,
    ) -> anyhow::Result<()> {
        if !commits {
            // After a failure, the next transaction or the timeout aborts it.
            drop(transaction.abort().await);
        } else if commit(transaction).await? {
            for (topic, record) in TRANSACTIONAL.into_iter().zip(records) {
                let all = &mut self.model(topic).records;
                all.insert(all.partition_point(|it| it.offset < record.offset), record);
            }
        }
        Ok(())
    }

    /// Leaves state in the coordinators that must expire.
    async fn use_temporary_names(&mut self) -> anyhow::Result<()> {
        let name = format!("temporary-{}", self.temporary.len());
        let offset =
            v1::OffsetCommit { topic: INDEXED.to_owned(), offset: 1, ..Default::default() };
        retry("using a temporary name", async || {
            self.client.admin().commit_offsets(&name, vec![offset.clone()]).await?;
            ensure!(commit(transactional(&self.client, &name).begin().await?).await?, "aborted");
            Ok(())
        })
        .await?;
        self.temporary.insert(name, wall_clock_ms());
        Ok(())
    }
}
