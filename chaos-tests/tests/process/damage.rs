//! Files are damaged, mostly while all nodes are down. Nothing is lost, and the nodes repair them.

use crate::plain;
use crate::queue_edges::{JOBS, next, send, until_dead_letters};
use anyhow::{Context as _, ensure};
use ottla_chaos::damage::{Damage, Files, read_all};
use ottla_chaos::process::{Cluster, read_replica, wait_until};
use ottla_client::{Producer, ProducerOptions, ProducerRecord};
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC, TopicId};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const TOPIC: &str = "ledger";
/// Compacted, and written in transactions.
const STATE: &str = "state";

/// Three nodes with several segments, a compacted topic, a group, a queue and an ACL.
struct Fixture {
    cluster: Cluster,
    topic: TopicId,
    /// The records of each partition.
    written: Vec<String>,
}

impl Fixture {
    async fn new() -> anyhow::Result<Self> {
        let options = "shutdown_timeout_ms = 200\nscrub_bytes_per_second = 1000000000\n\
                       log_cleaner_backoff_ms = 500\nlog_cleaner_key_map_bytes = 1048576\n";
        let cluster = Cluster::start_patient_with(3, options).await?;
        cluster.create_topic(TOPIC, 3, &[("segment.bytes", "4096")]).await?;
        let compacted = [
            ("cleanup.policy", "compact"),
            ("segment.bytes", "4096"),
            ("min.cleanable.dirty.ratio", "0.1"),
        ];
        cluster.create_topic(STATE, 1, &compacted).await?;
        for topic in [JOBS, GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC] {
            cluster.create_topic(topic, 1, &[]).await?;
        }
        cluster.ottla(&["acl", "add", "alice", "read", "--topic", TOPIC])?;
        let topic =
            TopicId::from_wire(&cluster.describe(TOPIC).await?.topic_id).context("an id")?;
        let mut fixture = Self { cluster, topic, written: Vec::new() };
        for _ in 0..4 {
            fixture.write().await?;
        }
        Ok(fixture)
    }

    fn run(&self, args: &[&str], input: &str) -> anyhow::Result<String> {
        Ok(String::from_utf8(plain::succeeded(plain::ottla(
            &self.cluster,
            args,
            input.as_bytes(),
        )?)?)?)
    }

    /// Writes a record to each partition. The group and the queue must get exactly these.
    async fn write(&mut self) -> anyhow::Result<()> {
        let value = format!("{:01500}", self.written.len());
        for partition in ["0", "1", "2"] {
            self.run(&["produce", TOPIC, "--partition", partition], &format!("{value}\n"))?;
        }
        let read =
            self.run(&["consume", TOPIC, "--group", "audit", "--from", "start", "--max", "3"], "")?;
        ensure!(read.lines().eq([&value; 3]), "the group lost its offsets");
        let client = crate::queues::client(&self.cluster).await?;
        let transactional_id = Some("writer".to_owned());
        let producer =
            Producer::new(&client, ProducerOptions { transactional_id, ..Default::default() });
        let mut committed = producer.begin().await?;
        producer.send_and_wait(STATE, ProducerRecord::keyed("key", value.clone())).await?;
        producer.send_and_wait(JOBS, ProducerRecord::value(value.clone())).await?;
        committed.commit().await?;
        let mut aborted = producer.begin().await?;
        producer.send_and_wait(STATE, ProducerRecord::keyed("key", "aborted")).await?;
        aborted.abort().await?;
        let mut jobs = client.work_queue(JOBS).open();
        let job = next(&mut jobs).await?;
        ensure!(job.value_str() == value, "the queue lost its position");
        job.accept().await?;
        jobs.close().await;
        self.written.push(value);
        Ok(())
    }

    async fn stop(&mut self, is_clean: bool, first: u64) -> anyhow::Result<()> {
        for id in (first..first + 3).map(|id| id % 3 + 1) {
            let node = self.cluster.node(id);
            if is_clean { node.end().await.map(drop)? } else { node.kill()? }
        }
        Ok(())
    }

    /// Starts all nodes, and waits until they have scrubbed and repaired everything.
    async fn start(&mut self) -> anyhow::Result<()> {
        (1..=3).try_for_each(|id| self.cluster.node(id).start())?;
        self.cluster.wait_healthy().await?;
        wait_until("every node has scrubbed its files", async || {
            let health = self.cluster.operate(&["health"])?;
            let is_done = (0..3).all(|node| health["integrity"][node]["scrub_passes"] == 1);
            ensure!(is_done && health["healthy"] == true, "{health}");
            Ok(())
        })
        .await?;
        let read = self.run(&["consume", TOPIC, "--from", "start", "--until", "end"], "")?;
        ensure!(read.lines().count() == 3 * self.written.len(), "{} records", read.lines().count());
        ensure!(self.cluster.ottla(&["acl", "list"])?.to_string().contains("alice"));
        let state =
            self.run(&["consume", STATE, "--isolation", "read-committed", "--until", "end"], "")?;
        ensure!(
            !state.contains("aborted")
                && state.lines().last() == self.written.last().map(String::as_str)
        );
        self.write().await
    }

    async fn check_every_replica(mut self) -> anyhow::Result<()> {
        let topic = self.cluster.describe(TOPIC).await?;
        self.stop(false, 0).await?;
        for (node, partition) in
            self.cluster.nodes().iter().flat_map(|it| [it; 3].into_iter().zip(0..))
        {
            let records = read_replica(node, &topic, partition)?;
            ensure!(
                records.iter().map(|it| &it.1).eq(&self.written),
                "partition {partition} of node {}",
                node.id()
            );
        }
        Ok(())
    }

    /// A different partition on each node, so that some damaged replica is the first candidate.
    fn one_replica_each(&self) -> Vec<PathBuf> {
        let nodes = self.cluster.nodes().iter().zip(0..);
        nodes
            .map(|(node, index)| node.data_dir().join(format!("partitions/{}-{index}", self.topic)))
            .collect()
    }
}

#[tokio::test]
async fn removed_replicas_and_segments_return_after_a_restart_of_all_nodes() -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    fixture.stop(true, 0).await?;
    fixture.one_replica_each().iter().try_for_each(std::fs::remove_dir_all)?;
    fixture.start().await?;
    fixture.stop(false, 0).await?;
    for (dir, damage) in fixture.one_replica_each().iter().zip(Damage::ALL) {
        damage.apply(&RealVfs, &dir.join("00000000000000000000.log"), &Files::new(), 200 << 3)?;
    }
    fixture.start().await?;
    fixture.check_every_replica().await
}

#[tokio::test]
async fn files_that_are_removed_from_running_nodes_return_without_a_scrub() -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let dirs = fixture.one_replica_each();
    let segments = Vec::from_iter(dirs.iter().map(|dir| dir.join("00000000000000000000.log")));
    let raft_log = fixture.cluster.node(3).data_dir().join("metadata/log");
    std::fs::remove_dir_all(&dirs[0])?;
    std::fs::remove_file(&segments[1])?;
    std::fs::remove_dir_all(&raft_log)?;
    wait_until("the files are repaired", async || {
        ensure!(raft_log.exists() && segments.iter().all(|file| file.exists()));
        Ok(())
    })
    .await?;
    fixture.cluster.wait_healthy().await?;
    fixture.write().await?;
    fixture.check_every_replica().await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn a_compacted_replica_is_repaired_from_replicas_that_were_never_compacted()
-> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    fixture.cluster.create_topic("idle", 1, &[("cleanup.policy", "compact")]).await?;
    let client = crate::queues::client(&fixture.cluster).await?;
    let producer = Producer::new(&client, ProducerOptions::default());
    let values = ["a", "b", "c"].map(|it| it.repeat(300));
    for value in &values {
        producer.send_and_wait("idle", ProducerRecord::keyed(value.clone(), value.clone())).await?;
    }
    let topic = TopicId::from_wire(&fixture.cluster.describe("idle").await?.topic_id);
    let replica = format!("partitions/{}-0", topic.context("an id")?);
    let dir = fixture.cluster.node(1).data_dir().join(replica);
    let segment = dir.join("00000000000000000000.log");

    // The first repair seals the segment, so that only this replica compacts it.
    fixture.stop(true, 0).await?;
    Damage::FlipBit.apply(&RealVfs, &segment, &Files::new(), 200 << 3)?;
    fixture.start().await?;
    wait_until("the replica is compacted", async || {
        ensure!(dir.join("cleaner-offset-checkpoint").exists());
        Ok(())
    })
    .await?;

    // Without this file, everything that was compacted counts as purged.
    fixture.stop(true, 0).await?;
    std::fs::remove_file(dir.join("purge-horizon"))?;
    Damage::FlipBit.apply(&RealVfs, &segment, &Files::new(), 200 << 3)?;
    fixture.start().await?;

    let topic = fixture.cluster.describe("idle").await?;
    fixture.stop(true, 0).await?;
    for node in fixture.cluster.nodes() {
        ensure!(read_replica(node, &topic, 0)?.iter().map(|it| &it.1).eq(&values));
    }
    Ok(())
}

#[tokio::test]
async fn health_names_the_offset_that_skips_a_segment_without_a_copy() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(1).await?;
    cluster.ottla(&["topic", "create", TOPIC, "--partitions=1", "--config=segment.bytes=4096"])?;
    let topic = TopicId::from_wire(&cluster.describe(TOPIC).await?.topic_id).context("an id")?;
    // Two records fill a segment.
    let lines = Vec::from_iter((0..8).map(|offset| format!("{offset:01500}\n")));
    for line in &lines {
        plain::succeeded(plain::ottla(&cluster, &["produce", TOPIC], line.as_bytes())?)?;
    }
    let node = cluster.node(1);
    node.end().await?;
    std::fs::remove_file(node.data_dir().join(format!("partitions/{topic}-0/{:020}.log", 2)))?;
    node.start()?;
    wait_until("the node is ready", async || node.ready().await).await?;
    let admin = crate::queues::client(&cluster).await?.admin();
    wait_until("health reports the gap", async || {
        let health = format!("{:?}", admin.cluster_health().await?);
        ensure!(health.contains("the next segment starts at offset 4"), "{health}");
        Ok(())
    })
    .await?;
    cluster.ottla(&["topic", "delete-records", TOPIC, "--partition=0", "--before=4"])?;
    cluster.wait_healthy().await?;
    let read = plain::ottla(&cluster, &["consume", TOPIC, "--from=start", "--until=end"], b"")?;
    ensure!(plain::succeeded(read)? == lines[4..].concat().as_bytes());
    Ok(())
}

#[tokio::test]
async fn a_leader_whose_disk_is_wiped_leaves_the_isr_and_reports_it() -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let wiped = fixture.cluster.leader(TOPIC, 0).await?;
    let dir = fixture.cluster.node(wiped).data_dir();
    // Unlike a recursive removal, this cannot race with the node's writes.
    for name in ["partitions", "meta.properties", "meta.backup"] {
        std::fs::rename(dir.join(name), dir.with_extension(name))?;
    }
    let admin = crate::queues::client(&fixture.cluster).await?.admin();
    wait_until("the node notices", async || {
        let topic = fixture.cluster.describe(TOPIC).await?;
        ensure!(topic.partitions.iter().all(|it| !it.isr.contains(&wiped)), "{topic:?}");
        let health = format!("{:?}", admin.cluster_health().await?);
        ensure!(health.contains("was wiped or unmounted"), "{health}");
        Ok(())
    })
    .await?;
    fixture.write().await
}

#[tokio::test]
async fn offsets_and_dead_letters_get_five_replicas_with_their_topic() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(5).await?;
    for topic in [GROUPS_TOPIC, SHARES_TOPIC] {
        cluster.ottla(&["topic", "create", topic, "--partitions=1"])?;
    }
    cluster.ottla(&[
        "topic",
        "create",
        JOBS,
        "--replication-factor=5",
        "--config=min.insync.replicas=3",
    ])?;
    let client = crate::queues::client(&cluster).await?;
    let mut jobs = client.work_queue(JOBS).open();
    let is_redundant = async |name: &str| {
        let topic = cluster.describe(name).await?;
        ensure!(topic.partitions[0].isr.len() == 5, "{topic:?}");
        ensure!(topic.configs.get("min.insync.replicas").is_some_and(|it| it == "3"), "{topic:?}");
        Ok(())
    };
    for topic in [GROUPS_TOPIC, SHARES_TOPIC] {
        wait_until(topic, async || is_redundant(topic).await).await?;
    }
    send(&client, ProducerRecord::value("job")).await?;
    next(&mut jobs).await?.reject("bad").await?;
    until_dead_letters(&client, 1).await?;
    is_redundant(&format!("{JOBS}-dead")).await
}

#[tokio::test]
async fn a_failed_metadata_scrub_is_retried_before_the_next_pass() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(1).await?;
    let until_healthy = async |expected: bool| {
        let admin = crate::queues::client(&cluster).await?.admin();
        wait_until("health changes", async || {
            let health = admin.cluster_health().await?;
            let node = health.integrity.first().context("no node has reported")?;
            ensure!(node.scrub_passes > 0 && node.problems.is_empty() == expected, "{health:?}");
            Ok(())
        })
        .await
    };
    until_healthy(true).await?;
    let file = cluster.nodes()[0].data_dir().join("cluster-identity");
    wait_until("the identity is pinned", async || Ok(std::fs::remove_file(&file)?)).await?;
    std::fs::create_dir(&file)?;
    cluster.operate(&["config", "--set=scrub_interval_ms=1s"])?;
    until_healthy(false).await?;
    cluster.operate(&["config", "--unset=scrub_interval_ms"])?;
    std::fs::remove_dir(&file)?;
    until_healthy(true).await
}

/// Files whose paths differ only in numbers and ids are of one kind, except a log's last segment.
pub(crate) fn kind(dir: &Path, path: &Path, all: &Files) -> String {
    let relative = path.strip_prefix(dir).expect("a file of the node");
    let name = match relative.starts_with("partitions") {
        true => Path::new("partitions").join(path.file_name().expect("a file")),
        false if relative.starts_with("metadata/image.sled") => "metadata/image.sled".into(),
        false if relative.iter().any(|part| part == "set-aside") => return "set-aside".into(),
        false => relative.to_owned(),
    };
    let is_later = |it: &PathBuf| {
        it.parent() == path.parent() && it.extension() == path.extension() && it.as_path() > path
    };
    let is_sealed = path.extension().is_some_and(|it| it == "log") && all.keys().any(is_later);
    name.to_string_lossy().replace(char::is_numeric, "") + if is_sealed { " (sealed)" } else { "" }
}

async fn matrix(is_clean: bool) -> anyhow::Result<()> {
    let mut fixture = Fixture::new().await?;
    let dir = fixture.cluster.node(1).data_dir();
    fixture.stop(is_clean, 0).await?;
    let mut older = read_all(&RealVfs, &dir)?;
    fixture.start().await?;
    let mut done = Vec::new();
    for case in 1.. {
        fixture.stop(is_clean, case).await?;
        let files = read_all(&RealVfs, &dir)?;
        // Repairs add kinds, such as the metadata snapshot.
        let kinds: BTreeSet<String> = files.keys().map(|path| kind(&dir, path, &files)).collect();
        let mut cases =
            kinds.iter().rev().flat_map(|kind| Damage::ALL.map(|damage| (kind.clone(), damage)));
        let Some((wanted, damage)) = cases.find(|it| !done.contains(it)) else { break };
        println!("{case}: {damage:?} of {wanted}, clean stop: {is_clean}");
        done.push((wanted.clone(), damage));
        for path in files.keys().filter(|path| kind(&dir, path, &files) == wanted) {
            damage.apply(&RealVfs, path, &older, case * 7919)?;
        }
        if let Err(error) = fixture.start().await {
            let logs = fixture.cluster.keep();
            return Err(error.context(format!("{damage:?} of {wanted}; see {}", logs.display())));
        }
        older = files;
    }
    fixture.start().await?;
    fixture.check_every_replica().await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn every_kind_of_file_survives_every_damage_after_a_kill() -> anyhow::Result<()> {
    matrix(false).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn every_kind_of_file_survives_every_damage_after_a_clean_stop() -> anyhow::Result<()> {
    matrix(true).await
}
