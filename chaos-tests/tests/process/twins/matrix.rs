//! Damages all files of one kind at a time, until no kind is left.

use super::{Fixture, NODE, check_until, delete_and_check, write};
use crate::damage::kind;
use anyhow::{Context as _, ensure};
use ottla_chaos::backfill::{Backfill, MIN_ROUNDS};
use ottla_chaos::damage::{Damage, Files, read_all};
use ottla_chaos::process::wait_until;
use ottla_client::{NewTopic, ProducerRecord, TopicChange};
use ottla_commitlog::vfs::RealVfs;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const KEYS: u64 = 5;
const RECOVERY_POINT: &str = "partitions/recovery-point";

/// The topics of one case. Each case has its own, because it deletes records.
struct Workload {
    backfill: Backfill,
    /// Has a key index.
    accounts: String,
    /// The offset of each key's last record.
    versions: BTreeMap<String, Option<u64>>,
}

impl Workload {
    async fn new(fixture: &Fixture, case: u64) -> anyhow::Result<Self> {
        let accounts = format!("case-{case}-accounts");
        let configs = [("key.index", "true"), ("retention.ms", "-1"), ("segment.bytes", "4096")];
        let configs = configs.map(|(name, value)| (name.into(), value.into())).into();
        fixture.create(NewTopic { configs, ..NewTopic::new(&accounts, 1) }).await?;
        let backfill = fixture.backfill(&format!("case-{case}")).await?;
        Ok(Self { backfill, accounts, versions: BTreeMap::new() })
    }

    fn topics(&self) -> [&str; 3] {
        [&self.backfill.events, &self.backfill.state, &self.accounts]
    }

    async fn write(&mut self, fixture: &Fixture, rounds: u64) -> anyhow::Result<()> {
        let producer = fixture.client.producer();
        for round in self.backfill.rounds()..rounds {
            // Some keys are only in old runs of the index.
            let key = format!("{}-{}", round / 10, round % KEYS);
            let record = ProducerRecord::keyed(key.clone(), format!("{round:0500}"));
            self.versions.insert(key, producer.send_and_wait(&self.accounts, record).await?.offset);
        }
        write(&mut self.backfill, rounds).await
    }

    async fn check_keys(&self, fixture: &Fixture) -> anyhow::Result<()> {
        let topic = fixture.client.keys(&self.accounts);
        for (key, version) in &self.versions {
            let found = topic.get(key.clone()).await?.map(|record| record.offset);
            ensure!(found == *version, "key {key} has version {found:?}, not {version:?}");
        }
        Ok(())
    }

    /// The producers continue their sequences, which the damaged node must remember.
    async fn act(&mut self, fixture: &Fixture) -> anyhow::Result<()> {
        self.write(fixture, MIN_ROUNDS + 1).await?;
        self.check_keys(fixture).await?;
        let tiered = &crate::tiering::TIERED[..2];
        let set = tiered.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let change = TopicChange { set, ..Default::default() };
        fixture.client.admin().alter_topic(&self.backfill.state, change).await?;
        delete_and_check(&self.backfill).await
    }

    /// Only topics that were already cleaned and uploaded have the files that record it.
    async fn act_again(&mut self, fixture: &Fixture) -> anyhow::Result<()> {
        self.write(fixture, self.backfill.rounds() + KEYS).await?;
        self.check_keys(fixture).await?;
        check_until(&self.backfill, |_| true).await.map(drop)
    }

    async fn purge(self, fixture: &Fixture) -> anyhow::Result<()> {
        for name in self.topics() {
            let request =
                ottla_proto::v1::PurgeTopicRequest { name: name.into(), ..Default::default() };
            fixture.client.admin().purge_topic(request).await?;
        }
        Ok(())
    }
}

/// Adds a second data directory and a journal volume to the node, and returns them. Also makes it write
/// recovery points for small logs.
async fn add_volumes(fixture: &mut Fixture) -> anyhow::Result<[PathBuf; 2]> {
    let [extra, journal] = ["extra", "journal"].map(|name| fixture.cluster.dir().join(name));
    std::fs::create_dir(&journal)?;
    let node = fixture.cluster.node(NODE);
    node.end().await?;
    let config = std::fs::read_to_string(node.config_file())?;
    let config = format!(
        "extra_data_dirs = [{extra:?}]\njournal_dir = {journal:?}\nrecovery_bytes = 65536\n{config}"
    );
    std::fs::write(node.config_file(), config)?;
    node.format()?;
    fixture.start(&[]).await?;
    Ok([extra, journal])
}

/// A running node may remove a file while its directory is read.
async fn read_stable(dirs: &[PathBuf]) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for dir in dirs {
        let read = async || Ok(read_all(&RealVfs, dir).map(|it| files.extend(it))?);
        wait_until("the files are read", read).await?;
    }
    Ok(files)
}

fn kind_in(dirs: &[PathBuf], path: &Path, files: &Files) -> String {
    // The journal volume has a subdirectory for each data directory.
    let dir = dirs.iter().take(2).map(PathBuf::as_path).find(|dir| path.starts_with(dir));
    match path.extension() {
        // Its name is random.
        Some(extension) if extension == "keys" => "partitions/.keys".to_owned(),
        _ => kind(dir.or(path.parent()).expect("a directory"), path, files),
    }
}

/// Returns the kinds that were damaged. With volumes, it omits most that exist without them.
async fn matrix(is_running: bool, has_volumes: bool) -> anyhow::Result<Vec<String>> {
    let mut fixture = Fixture::new().await?;
    let mut dirs = vec![fixture.data_dir()];
    if has_volumes {
        dirs.extend(add_volumes(&mut fixture).await?);
    }
    // The tests of `damage` apply every damage to the files that no result is derived from.
    let cases_for = |kind: &str| match (kind.split_once('/'), has_volumes) {
        (Some(("partitions", _)), false) => Damage::ALL.len(),
        (Some(_), true) if kind == RECOVERY_POINT => Damage::ALL.len(),
        (Some(_), true) => 0,
        (None, true) if kind.starts_with("journal") || kind.starts_with("partition-") => {
            Damage::ALL.len()
        }
        _ => 1,
    };
    let mut done = BTreeMap::<String, usize>::new();
    let mut previous = Workload::new(&fixture, 0).await?;
    previous.act(&fixture).await?;
    for case in 1_u64.. {
        let mut workload = Workload::new(&fixture, case).await?;
        workload.write(&fixture, MIN_ROUNDS / 2).await?;
        // Some files are only written at a shutdown, and some checksums then come from the disk.
        fixture.cluster.node(NODE).end().await?;
        let older = read_stable(&dirs).await?;
        fixture.start(&[workload.topics(), previous.topics()].concat()).await?;
        workload.write(&fixture, MIN_ROUNDS).await?;
        match (is_running, case % 3) {
            (true, _) => {}
            (false, 0) => fixture.cluster.node(NODE).kill()?,
            (false, _) => drop(fixture.cluster.node(NODE).end().await?),
        }
        let files = read_stable(&dirs).await?;
        let mut kinds = files.keys().map(|path| kind_in(&dirs, path, &files));
        let Some(next) = kinds.find(|it| done.get(it).copied().unwrap_or(0) < cases_for(it)) else {
            break;
        };
        let count = done.get(&next).copied().unwrap_or(0);
        let earlier = done.keys().filter(|kind| **kind != next).count();
        let first = if cases_for(&next) == 1 { earlier } else { 0 };
        let damage = Damage::ALL[(first + count) % Damage::ALL.len()];
        println!("{case}: {damage:?} of {next}");
        for path in files.keys().filter(|path| kind_in(&dirs, path, &files) == next) {
            match damage.apply(&RealVfs, path, &older, case * 7919) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                applied => applied?,
            }
        }
        let checked = async {
            if !is_running {
                fixture.start(&[workload.topics(), previous.topics()].concat()).await?;
            }
            workload.act(&fixture).await?;
            previous.act_again(&fixture).await
        };
        if let Err(error) = checked.await {
            let dir = fixture.cluster.keep();
            return Err(error).context(format!("{damage:?} of {next}; see {}", dir.display()));
        }
        std::mem::replace(&mut previous, workload).purge(&fixture).await?;
        done.insert(next, count + 1);
    }
    Ok(done.into_keys().collect())
}

async fn every_file(is_running: bool) -> anyhow::Result<()> {
    let done = matrix(is_running, false).await?;
    let extensions = ".index .timeindex .indexcrc .txnindex .txncrc .snapshot .log .keys";
    for name in
        extensions.split(' ').chain(["leader-epoch-checkpoint", "cleaner-offset-checkpoint"])
    {
        ensure!(done.contains(&format!("partitions/{name}")), "no {name} in {done:?}");
    }
    Ok(())
}

async fn every_optional_file(is_running: bool) -> anyhow::Result<()> {
    let done = matrix(is_running, true).await?;
    for name in ["journal-", "journal-volume", "partition-directories", RECOVERY_POINT] {
        ensure!(done.iter().any(|it| it == name), "no {name} in {done:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_file_of_a_running_leader_changes_a_result() -> anyhow::Result<()> {
    every_file(true).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_file_of_a_stopped_leader_changes_a_result() -> anyhow::Result<()> {
    every_file(false).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_optional_file_of_a_running_leader_changes_a_result() -> anyhow::Result<()> {
    every_optional_file(true).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn no_optional_file_of_a_stopped_leader_changes_a_result() -> anyhow::Result<()> {
    every_optional_file(false).await
}
