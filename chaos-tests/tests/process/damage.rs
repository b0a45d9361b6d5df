//! Files are damaged while the whole cluster is down. Nothing is lost, and the nodes repair them.

use crate::plain;
use anyhow::{Context as _, ensure};
use ottla_chaos::damage::{Damage, Files, read_all};
use ottla_chaos::process::{Cluster, read_replica, wait_until};
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::TopicId;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const TOPIC: &str = "ledger";

/// Three nodes with three partitions of several segments, a group and an ACL.
struct Fixture {
    cluster: Cluster,
    topic: TopicId,
    /// The records of each partition.
    written: Vec<String>,
}

impl Fixture {
    async fn new() -> anyhow::Result<Self> {
        let options = "shutdown_timeout_ms = 200\nscrub_bytes_per_second = 1000000000\n";
        let cluster = Cluster::start_patient_with(3, options).await?;
        cluster.create_topic(TOPIC, 3, &[("segment.bytes", "4096")]).await?;
        cluster.ottla(&["acl", "add", "alice", "read", "--topic", TOPIC])?;
        let topic =
            TopicId::from_wire(&cluster.describe(TOPIC).await?.topic_id).context("an id")?;
        let mut fixture = Self { cluster, topic, written: Vec::new() };
        (0..4).try_for_each(|_| fixture.write())?;
        Ok(fixture)
    }

    fn run(&self, args: &[&str], input: &str) -> anyhow::Result<String> {
        Ok(String::from_utf8(plain::succeeded(plain::ottla(
            &self.cluster,
            args,
            input.as_bytes(),
        )?)?)?)
    }

    /// Writes a record to each partition. The group must get exactly these.
    fn write(&mut self) -> anyhow::Result<()> {
        let value = format!("{:01500}", self.written.len());
        for partition in ["0", "1", "2"] {
            self.run(&["produce", TOPIC, "--partition", partition], &format!("{value}\n"))?;
        }
        let read =
            self.run(&["consume", TOPIC, "--group", "audit", "--from", "start", "--max", "3"], "")?;
        ensure!(read.lines().eq([&value; 3]), "the group lost its offsets");
        self.written.push(value);
        Ok(())
    }

    fn stop(&mut self, is_clean: bool, first: u64) -> anyhow::Result<()> {
        for id in (first..first + 3).map(|id| id % 3 + 1) {
            let node = self.cluster.node(id);
            if is_clean { node.stop().map(drop)? } else { node.kill()? }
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
        self.write()
    }

    async fn check_every_replica(mut self) -> anyhow::Result<()> {
        let topic = self.cluster.describe(TOPIC).await?;
        self.stop(false, 0)?;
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
    fixture.stop(true, 0)?;
    fixture.one_replica_each().iter().try_for_each(std::fs::remove_dir_all)?;
    fixture.start().await?;
    fixture.stop(false, 0)?;
    for (dir, damage) in fixture.one_replica_each().iter().zip(Damage::ALL) {
        damage.apply(&RealVfs, &dir.join("00000000000000000000.log"), &Files::new(), 200 << 3)?;
    }
    fixture.start().await?;
    fixture.check_every_replica().await
}

/// Files whose paths differ only in numbers and ids are of one kind, except a log's last segment.
fn kind(dir: &Path, path: &Path, all: &Files) -> String {
    let relative = path.strip_prefix(dir).expect("a file of the node");
    let name = match relative.starts_with("partitions") {
        true => Path::new("partitions").join(path.file_name().expect("a file")),
        false if relative.starts_with("metadata/image.sled") => "metadata/image.sled".into(),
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
    fixture.stop(is_clean, 0)?;
    let mut older = read_all(&RealVfs, &dir)?;
    let kinds: BTreeSet<String> = older.keys().map(|path| kind(&dir, path, &older)).collect();
    fixture.start().await?;
    let cases = kinds.iter().rev().flat_map(|kind| Damage::ALL.map(|damage| (kind, damage)));
    for ((wanted, damage), case) in cases.zip(1_u64..) {
        println!("{case}: {damage:?} of {wanted}, clean stop: {is_clean}");
        fixture.stop(is_clean, case)?;
        let files = read_all(&RealVfs, &dir)?;
        for path in files.keys().filter(|path| kind(&dir, path, &files) == *wanted) {
            damage.apply(&RealVfs, path, &older, case * 7919)?;
        }
        if let Err(error) = fixture.start().await {
            let logs = fixture.cluster.keep();
            return Err(error.context(format!("{damage:?} of {wanted}; see {}", logs.display())));
        }
        older = files;
    }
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
