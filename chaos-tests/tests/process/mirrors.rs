//! A cluster that mirrors another. Secured clusters are in `rights::mirrors`, and faults in the
//! simulation.

mod applications;
mod failback;
mod following;
mod late_requests;
mod promotion;
mod stops;

use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_client::v1::{self, ErrorReason, MirrorState};
use ottla_client::{
    Client, ClientError, PartitionReader, ProducerRecord, ReaderOptions, Record, StartPosition,
};

const MIRROR: &str = "east";
const TOPIC: &str = "t";

/// A cluster, and a client of it.
struct Side {
    cluster: Cluster,
    client: Client,
}

impl Side {
    async fn start(nodes: u64) -> anyhow::Result<Self> {
        let options = format!("{KAFKA_LISTEN}log_cleaner_backoff_ms = 20\n");
        let cluster = Cluster::start_patient_with(nodes, &options).await?;
        let client = client(&cluster).await?;
        Ok(Self { cluster, client })
    }

    fn as_source(&self) -> v1::MirrorSource {
        let bootstrap_servers = self.cluster.members().map(|node| node.kafka_address()).collect();
        v1::MirrorSource { bootstrap_servers, ..Default::default() }
    }

    /// Returns the record's offset.
    async fn send(&self, topic: &str, record: ProducerRecord) -> anyhow::Result<u64> {
        let producer = self.client.producer();
        let delivered = Box::pin(producer.send_and_wait(topic, record)).await?;
        delivered.offset.context("a write has no offset")
    }

    /// Writes each value as a batch of its own.
    async fn write(&self, topic: &str, partition: u32, values: &[&str]) -> anyhow::Result<()> {
        for value in values {
            let record = ProducerRecord::value((*value).to_owned());
            self.send(topic, ProducerRecord { partition: Some(partition), ..record }).await?;
        }
        Ok(())
    }

    async fn end(&self, topic: &str, partition: u32) -> Result<u64, ClientError> {
        self.client.offset_of(topic, partition, StartPosition::End).await
    }

    /// All records, including uncommitted ones.
    async fn records(&self, topic: &str, partition: u32) -> anyhow::Result<Vec<Record>> {
        let (end, options) = (self.end(topic, partition).await?, ReaderOptions::default());
        let reader =
            PartitionReader::open(&self.client, topic, partition, StartPosition::Start, options);
        let (mut reader, mut records) = (Box::pin(reader).await?.read_until(end), Vec::new());
        while let Some(batch) = Box::pin(reader.next_batch()).await? {
            records.extend(batch.records);
        }
        Ok(records)
    }

    /// The same as `OFFSET=VALUE`, separated by spaces.
    async fn values(&self, topic: &str, partition: u32) -> anyhow::Result<String> {
        let records = self.records(topic, partition).await?;
        let values = records.iter().map(|it| format!("{}={}", it.offset, it.value_str()));
        Ok(values.collect::<Vec<_>>().join(" "))
    }

    async fn has_topic(&self, name: &str) -> anyhow::Result<bool> {
        Ok(self.client.admin().list_topics().await?.iter().any(|topic| topic.name == name))
    }

    async fn await_topic(&self, name: &str) -> anyhow::Result<()> {
        wait_until("the topic is created", async || {
            ensure!(self.has_topic(name).await?, "`{name}` is missing");
            Ok(())
        })
        .await
    }

    async fn await_values(&self, topic: &str, index: u32, expected: &str) -> anyhow::Result<()> {
        self.await_topic(topic).await?;
        wait_until("the records are copied", async || {
            let found = self.values(topic, index).await?;
            ensure!(found == expected, "{found:?} instead of {expected:?}");
            Ok(())
        })
        .await
    }

    async fn mirror(&self, source: &Self, options: v1::MirrorOptions) -> anyhow::Result<()> {
        let (name, source, options) = (MIRROR.to_owned(), Some(source.as_source()), Some(options));
        let request = v1::CreateMirrorRequest { name, source, options, ..Default::default() };
        let check = self.client.admin().create_mirror(request).await?;
        ensure!(check.problems.is_empty(), "{check:?}");
        Ok(())
    }

    async fn alter(&self, change: v1::AlterMirrorRequest) -> Result<(), ClientError> {
        let request = v1::AlterMirrorRequest { name: MIRROR.to_owned(), ..change };
        self.client.admin().alter_mirror(request).await
    }

    async fn set_options(&self, options: v1::MirrorOptions) -> Result<(), ClientError> {
        self.alter(v1::AlterMirrorRequest { options: Some(options), ..Default::default() }).await
    }

    async fn set_paused(&self, paused: bool) -> anyhow::Result<()> {
        self.alter(v1::AlterMirrorRequest { paused: Some(paused), ..Default::default() }).await?;
        let state = self.describe().await?.state();
        ensure!((state == MirrorState::Paused) == paused, "{state:?}");
        Ok(())
    }

    async fn accept_loss(&self) -> Result<(), ClientError> {
        let accept_loss = vec![TOPIC.to_owned()];
        self.alter(v1::AlterMirrorRequest { accept_loss, ..Default::default() }).await
    }

    async fn promote(&self, force: bool) -> Result<v1::PromoteMirrorResponse, ClientError> {
        let name = MIRROR.to_owned();
        let request = v1::PromoteMirrorRequest { name, force, ..Default::default() };
        self.client.admin().promote_mirror(request).await
    }

    async fn describe(&self) -> anyhow::Result<v1::Mirror> {
        self.client.admin().describe_mirrors(MIRROR, true).await?.pop().context("no mirror")
    }

    /// Waits until partition 0 of [`TOPIC`] has a state, and returns its error.
    async fn await_state(&self, state: MirrorState) -> anyhow::Result<String> {
        let mut error = String::new();
        wait_until("the partition has the expected state", async || {
            let mirror = self.describe().await?;
            let topic = mirror.topics.iter().find(|topic| topic.name == TOPIC);
            let partition = topic.and_then(|topic| topic.partitions.first()).context("no topic")?;
            ensure!(partition.state() == state && mirror.state() == state, "{mirror:?}");
            error.clone_from(&partition.error);
            Ok(())
        })
        .await?;
        Ok(error)
    }

    async fn commit(&self, group: &str, offset: u64) -> anyhow::Result<()> {
        let commit = v1::OffsetCommit { topic: TOPIC.to_owned(), offset, ..Default::default() };
        self.client.admin().commit_offsets(group, vec![commit]).await?;
        Ok(())
    }

    async fn offset(&self, group: &str) -> anyhow::Result<Option<u64>> {
        Ok(self.offsets_of(group).await?.first().map(|it| it.offset))
    }

    async fn await_offset(&self, group: &str, offset: Option<u64>) -> anyhow::Result<()> {
        wait_until("the group's offset is copied", async || {
            let found = self.offset(group).await?;
            ensure!(found == offset, "{found:?}");
            Ok(())
        })
        .await
    }

    async fn offsets_of(&self, group: &str) -> anyhow::Result<Vec<v1::CommittedOffset>> {
        match self.client.admin().describe_group(group).await {
            Ok(described) => Ok(described.offsets),
            Err(error) if error.is(ErrorReason::UnknownGroup) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }
}

/// A source and a target, with one node each.
async fn pair() -> anyhow::Result<(Side, Side)> {
    tokio::try_join!(Box::pin(Side::start(1)), Box::pin(Side::start(1)))
}

/// The same, once the target has copied [`TOPIC`], which has `a` and `b` in partition 0.
async fn mirroring(partitions: u32) -> anyhow::Result<(Side, Side)> {
    let (source, target) = pair().await?;
    source.cluster.create_topic(TOPIC, partitions, &[]).await?;
    source.write(TOPIC, 0, &["a", "b"]).await?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, "0=a 1=b").await?;
    Ok((source, target))
}

fn assert_fails<T: std::fmt::Debug>(result: Result<T, ClientError>, reason: ErrorReason) -> String {
    let error = result.expect_err("the call is rejected");
    assert!(error.is(reason), "expected {reason:?}, got {error}");
    error.to_string()
}
