//! A leader with a damaged file gives the results of an undamaged one: in lookups by time,
//! `read_committed` reads, producer retries, retention, compaction and uploads.

use crate::damage::kind;
use crate::plain;
use anyhow::{Context as _, ensure};
use ottla_chaos::backfill::{Backfill, MIN_ROUNDS, WrongResult};
use ottla_chaos::damage::{Damage, Files, read_all};
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::Client;
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::{TRANSACTIONS_TOPIC, TopicId};
use std::collections::BTreeSet;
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

    async fn backfill(&self, name: &str) -> anyhow::Result<Backfill> {
        let backfill = Backfill::new(&self.client, name, ottla_host::wall_clock_ms());
        for topic in backfill.topics() {
            let name = topic.name.clone();
            self.client.admin().create_topic(topic).await?;
            self.cluster.ottla(&[
                "topic",
                "reassign",
                &name,
                "--partition=0",
                "--replicas=1,2,3",
            ])?;
        }
        self.lead(&backfill).await?;
        Ok(backfill)
    }

    async fn lead(&self, backfill: &Backfill) -> anyhow::Result<()> {
        for topic in [&backfill.events, &backfill.state] {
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

    async fn start(&mut self, backfill: &Backfill) -> anyhow::Result<()> {
        self.cluster.node(NODE).start()?;
        wait_until("the node is ready", async || self.cluster.node(NODE).ready().await).await?;
        self.lead(backfill).await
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
    fixture.start(&backfill).await?;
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
            fixture.start(&backfill).await?;
        }
        check_until(&backfill, |_| true).await?;
        ensure!(!verify(&fixture.cluster)?.contains("txnindex"));
    }
    write(&mut backfill, MIN_ROUNDS).await?;
    delete_and_check(&backfill).await
}

/// Damages all files of one kind at a time. Each case has its own topics, because it deletes records.
async fn matrix(is_running: bool) -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let (dir, mut done) = (fixture.data_dir(), BTreeSet::new());
    for case in 0_u64.. {
        let mut backfill = fixture.backfill(&format!("case-{case}")).await?;
        write(&mut backfill, MIN_ROUNDS / 2).await?;
        let older = read_stable(&dir).await?;
        write(&mut backfill, MIN_ROUNDS).await?;
        match (is_running, case % 2) {
            (true, _) => {}
            (false, 0) => drop(fixture.cluster.node(NODE).end().await?),
            (false, _) => fixture.cluster.node(NODE).kill()?,
        }
        let files = read_stable(&dir).await?;
        let mut kinds = files.keys().map(|path| kind(&dir, path, &files));
        let Some(wanted) = kinds.find(|it| !done.contains(it)) else { break };
        let damage = Damage::ALL[(case / 2) as usize % Damage::ALL.len()];
        println!("{case}: {damage:?} of {wanted}");
        for path in files.keys().filter(|path| kind(&dir, path, &files) == wanted) {
            match damage.apply(&RealVfs, path, &older, case * 7919) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                applied => applied?,
            }
        }
        if !is_running {
            fixture.start(&backfill).await?;
        }
        let checked = async {
            // The producers continue their sequences, which the damaged node must remember.
            write(&mut backfill, MIN_ROUNDS + 1).await?;
            let tiered = crate::tiering::TIERED[..2]
                .iter()
                .map(|&(name, value)| (name.into(), value.into()));
            let change = ottla_client::TopicChange { set: tiered.collect(), ..Default::default() };
            fixture.client.admin().alter_topic(&backfill.state, change).await?;
            delete_and_check(&backfill).await
        };
        checked
            .await
            .with_context(|| {
                format!("{damage:?} of {wanted}; see {}", fixture.cluster.dir().display())
            })
            .inspect_err(|_| drop(fixture.cluster.keep()))?;
        done.insert(wanted);
    }
    let expected = ["index", "timeindex", "indexcrc", "txnindex", "txncrc", "snapshot", "log"];
    ensure!(expected.iter().all(|it| done.contains(&format!("partitions/.{it}"))), "{done:?}");
    Ok(())
}

/// A running node may remove a file while its directory is read.
async fn read_stable(dir: &std::path::Path) -> anyhow::Result<Files> {
    let mut files = Files::new();
    wait_until("the files are read", async || Ok(read_all(&RealVfs, dir).map(|it| files = it)?))
        .await?;
    Ok(files)
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_file_of_a_running_leader_changes_a_result() -> anyhow::Result<()> {
    matrix(true).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_file_of_a_stopped_leader_changes_a_result() -> anyhow::Result<()> {
    matrix(false).await
}
