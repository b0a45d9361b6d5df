//! A leader with a damaged file gives the results of an undamaged one: in lookups by time,
//! `read_committed` reads, reads by key, producer retries, retention, compaction and uploads.

mod matrix;

use crate::plain;
use anyhow::{Context as _, ensure};
use ottla_chaos::backfill::{Backfill, MIN_ROUNDS, WrongResult};
use ottla_chaos::damage::{Damage, Files, read_all};
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Client, NewTopic};
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::{TRANSACTIONS_TOPIC, TopicId};
use std::path::PathBuf;

/// The node that is damaged, and leads.
const NODE: u64 = 1;

struct Fixture {
    cluster: Cluster,
    client: Client,
    _bucket: tempfile::TempDir,
}

impl Fixture {
    /// The scrubber is off, so that it does not repair a file before it is used.
    async fn new() -> anyhow::Result<Self> {
        let bucket = tempfile::tempdir()?;
        let options = format!(
            "shutdown_timeout_ms = 200\nscrub_bytes_per_second = 0\nlog_retention_check_ms = 100\n\
             log_cleaner_backoff_ms = 100\nlog_cleaner_key_map_bytes = 1048576\n\
             remote_storage_url = \"file://{}\"\nremote_object_bytes = 8192\nremote_upload_interval_ms = 200\n",
            bucket.path().display()
        );
        let cluster = Cluster::start_patient_with(3, &options).await?;
        cluster.create_topic(TRANSACTIONS_TOPIC, 1, &[]).await?;
        Ok(Self { client: crate::queues::client(&cluster).await?, cluster, _bucket: bucket })
    }

    async fn create(&self, topic: NewTopic) -> anyhow::Result<()> {
        let topic = NewTopic { partitions: 0, replication_factor: 0, ..topic };
        self.client.admin().create_assigned_topic(topic, vec![vec![NODE, 2, 3]]).await?;
        Ok(())
    }

    async fn backfill(&self, name: &str) -> anyhow::Result<Backfill> {
        let backfill = Backfill::new(&self.client, name, ottla_host::wall_clock_ms());
        for topic in backfill.topics() {
            self.create(topic).await?;
        }
        self.lead(&[&backfill.events, &backfill.state]).await?;
        Ok(backfill)
    }

    async fn lead(&self, topics: &[&str]) -> anyhow::Result<()> {
        for topic in topics {
            wait_until("the damaged node leads", async || {
                let elected = self.cluster.ottla(&["topic", "elect", topic, "--partition=0"]);
                ensure!(self.cluster.leader(topic, 0).await? == NODE, "{elected:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    fn data_dir(&self) -> PathBuf {
        self.cluster.nodes()[NODE as usize - 1].data_dir()
    }

    async fn first_segment(&self, topic: &str) -> anyhow::Result<PathBuf> {
        let id =
            TopicId::from_wire(&self.cluster.describe(topic).await?.topic_id).context("an id")?;
        Ok(self.data_dir().join(format!("partitions/{id}-0/{:020}.log", 0)))
    }

    async fn start(&mut self, topics: &[&str]) -> anyhow::Result<()> {
        self.cluster.node(NODE).start()?;
        wait_until("the node is ready", async || self.cluster.node(NODE).ready().await).await?;
        self.lead(topics).await
    }
}

async fn write(backfill: &mut Backfill, rounds: u64) -> anyhow::Result<()> {
    while backfill.rounds() < rounds {
        backfill.write().await?;
    }
    Ok(())
}

/// Unlike other errors, the first wrong result is final.
async fn check_until(
    backfill: &Backfill,
    is_done: impl Fn((u64, u64)) -> bool,
) -> anyhow::Result<(u64, u64)> {
    let mut result = Ok((0, 0));
    wait_until("the results are complete", async || {
        match backfill.check().await {
            Err(error) if !error.is::<WrongResult>() => return Err(error),
            Ok(left) if !is_done(left) => anyhow::bail!("{left:?} records are left"),
            checked => result = checked,
        }
        Ok(())
    })
    .await?;
    result
}

/// Checks all results, before and after retention and compaction.
async fn delete_and_check(backfill: &Backfill) -> anyhow::Result<()> {
    let rounds = backfill.rounds();
    ensure!(
        check_until(backfill, |_| true).await? == (rounds, rounds),
        "a record is missing or repeated"
    );
    backfill.start_deleting().await?;
    check_until(backfill, |(events, values)| events < rounds && values < rounds).await.map(drop)
}

#[tokio::test]
async fn a_shortened_time_index_deletes_no_recent_record() -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let mut backfill = fixture.backfill("backfill").await?;
    write(&mut backfill, MIN_ROUNDS).await?;
    let first = fixture.first_segment(&backfill.events).await?;
    fixture.cluster.node(NODE).end().await?;
    let files = read_all(&RealVfs, first.parent().context("a directory")?)?;
    for (path, bytes) in
        files.iter().filter(|(path, _)| path.extension() == Some("timeindex".as_ref()))
    {
        std::fs::write(path, &bytes[..bytes.len().saturating_sub(12)])?;
    }
    fixture.start(&[&backfill.events, &backfill.state]).await?;
    delete_and_check(&backfill).await
}

#[tokio::test]
async fn a_flipped_bit_in_a_transaction_index_changes_no_outcome() -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let mut backfill = fixture.backfill("backfill").await?;
    write(&mut backfill, 2).await?;
    check_until(&backfill, |_| true).await?;
    let index = fixture.first_segment(&backfill.state).await?.with_extension("txnindex");
    let dir = index.parent().and_then(|it| it.to_str()).context("a directory")?;
    let verify = |cluster: &Cluster| {
        anyhow::Ok(String::from_utf8(plain::ottla(cluster, &["log", "verify", dir], b"")?.stdout)?)
    };
    for restarts in [false, true] {
        // The producer id of the first entry.
        Damage::FlipBit.apply(&RealVfs, &index, &Files::new(), 9 << 3)?;
        ensure!(verify(&fixture.cluster)?.contains("txnindex"));
        if restarts {
            fixture.cluster.node(NODE).end().await?;
            fixture.start(&[&backfill.events, &backfill.state]).await?;
        }
        check_until(&backfill, |_| true).await?;
        ensure!(!verify(&fixture.cluster)?.contains("txnindex"));
    }
    write(&mut backfill, MIN_ROUNDS).await?;
    delete_and_check(&backfill).await
}
