//! A backup has each transaction entirely or not at all, or says that it may not.

use anyhow::Context as _;
use futures::future::try_join_all;
use ottla_chaos::process::{Cluster, ottla, wait_until};
use ottla_chaos::transfers::values;
use ottla_client::{Client, ClientOptions, HostPort, IsolationLevel};
use ottla_proto::v1;
use ottla_proto::v1::produce_request::Payload;
use serde_json::Value;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

/// A transactional producer, with a group of the same name.
struct Teller {
    name: &'static str,
    producer: v1::ProducerIdentity,
}

impl Teller {
    async fn start(cluster: &Cluster, name: &'static str) -> anyhow::Result<Self> {
        let request = v1::InitTransactionsRequest {
            transactional_id: name.to_owned(),
            timeout_ms: 600_000,
            ..Default::default()
        };
        let response = cluster.transaction_client(1)?.init_transactions(request).await?;
        Ok(Self { name, producer: response.into_inner().producer.context("a producer")? })
    }

    /// Writes the transaction's only record of this topic.
    async fn send(&self, cluster: &Cluster, topic: &str, number: u64) -> anyhow::Result<()> {
        let v1::ProducerIdentity { producer_id, producer_epoch } = self.producer;
        let (key, value) = (Some(self.name.into()), Some(format!("{} {number}", self.name).into()));
        let records = vec![v1::Record { key, value, ..Default::default() }];
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            payload: Some(Payload::Records(v1::RecordSet { records })),
            transactional_id: self.name.to_owned(),
            producer: Some(v1::ProducerPlace { producer_id, producer_epoch, base_sequence: 0 }),
            ..Default::default()
        };
        cluster.log_client(cluster.leader(topic, 0).await?)?.produce(request).await?;
        Ok(())
    }

    /// Writes a number to all topics, and as the metadata of the group's offset.
    async fn write(&self, cluster: &Cluster, number: u64) -> anyhow::Result<()> {
        try_join_all(TOPICS.map(|topic| self.send(cluster, topic, number))).await?;
        let v1::ProducerIdentity { producer_id, producer_epoch } = self.producer;
        let (topic, metadata) = ("debits".to_owned(), format!("{} {number}", self.name));
        let transactional_id = self.name.to_owned();
        let request = v1::CommitOffsetsRequest {
            group: self.name.to_owned(),
            offsets: vec![v1::OffsetCommit { topic, metadata, ..Default::default() }],
            transaction: Some(v1::TransactionOfProducer {
                transactional_id,
                producer_id,
                producer_epoch,
            }),
            ..Default::default()
        };
        let mut nodes = cluster.nodes().iter().cycle();
        wait_until("the group's coordinator takes the offset", async || {
            let node = nodes.next().context("a node")?.id();
            cluster.group_client(node)?.commit_offsets(request.clone()).await?;
            Ok(())
        })
        .await
    }

    async fn end(&mut self, cluster: &Cluster, commit: bool) -> anyhow::Result<()> {
        let (transactional_id, producer) = (self.name.to_owned(), Some(self.producer));
        let request = v1::EndTransactionRequest { transactional_id, producer, commit };
        let response = cluster.transaction_client(1)?.end_transaction(request).await?;
        self.producer = response.into_inner().producer.context("a producer")?;
        Ok(())
    }
}

const TOPICS: [&str; 3] = ["debits", "credits", "balances"];

async fn bank(nodes: u64) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_patient_with(nodes, "log_cleaner_backoff_ms = 20\n").await?;
    cluster.create_topic("debits", 1, &[]).await?;
    cluster.create_topic("credits", 1, &[]).await?;
    let compacted = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "4096"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    cluster.create_topic("balances", 1, &compacted).await?;
    Ok(cluster)
}

async fn client(cluster: &Cluster) -> anyhow::Result<Client> {
    let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    Ok(Client::connect(&bootstrap, ClientOptions::default()).await?)
}

/// Runs `ottla backup create` into a new directory of the cluster.
async fn back_up(cluster: &Cluster, name: &str, flags: &'static [&str]) -> anyhow::Result<Value> {
    let (nodes, dir) = (cluster.bootstrap(), cluster.dir().join(name).display().to_string());
    let create = move || ottla(&nodes, &[&["backup", "create", &dir], flags].concat());
    tokio::task::spawn_blocking(create).await?
}

/// Restores a backup into a new cluster, checks that no transaction of these tellers is split, and
/// returns the debits.
async fn restore_and_check(backup: &Value, tellers: &[&str]) -> anyhow::Result<Vec<String>> {
    let cluster = Cluster::start_patient(1).await?;
    let dir = backup["dir"].as_str().context("a directory")?;
    ottla(&cluster.bootstrap(), &["backup", "restore", dir, "--replication-factor", "1"])?;
    let client = client(&cluster).await?;
    let read = TOPICS.map(|topic| values(&client, topic, 0, IsolationLevel::ReadUncommitted));
    let topics = try_join_all(read).await?;
    assert_eq!(topics[0].len(), topics[1].len(), "debits and credits");
    for teller in tellers {
        let of = |topic: usize| -> Vec<&String> {
            topics[topic].values().filter(|value| value.starts_with(teller)).collect()
        };
        assert_eq!(of(0), of(1));
        assert_eq!(of(0).last(), of(2).last(), "the compacted topic");
        let offsets = client.admin().describe_group(teller).await?.offsets;
        assert_eq!(of(0).last(), Some(&&offsets[0].metadata), "the group's offset");
    }
    assert_eq!(backup["warnings"], serde_json::json!([]));
    Ok(topics[0].values().cloned().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_transaction_hides_no_committed_one() -> anyhow::Result<()> {
    let cluster = bank(1).await?;
    Teller::start(&cluster, "idle").await?.send(&cluster, "credits", 0).await?;
    let mut ann = Teller::start(&cluster, "ann").await?;
    for (number, commit) in [(1, true), (2, false), (3, true)] {
        ann.write(&cluster, number).await?;
        ann.end(&cluster, commit).await?;
    }
    ann.write(&cluster, 4).await?;
    let whole = back_up(&cluster, "whole", &[]).await?;
    assert_eq!(restore_and_check(&whole, &["ann"]).await?, ["ann 1", "ann 3"]);

    let subset = back_up(&cluster, "subset", &["--topic", "credits"]).await?;
    let dir = whole["dir"].as_str().context("a directory")?;
    let restore = ["backup", "restore", dir, "--topic", "credits", "--as", "copy"];
    for output in [subset, ottla(&cluster.bootstrap(), &restore)?] {
        assert!(output["warnings"].to_string().contains("left out"), "{output}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_under_transactional_load_are_consistent() -> anyhow::Result<()> {
    const TELLERS: [&str; 4] = ["ann", "bob", "cy", "dee"];
    let cluster = bank(3).await?;
    let (warm, done) = (Cell::new(0), Cell::new(false));
    let load = try_join_all(TELLERS.map(async |name| {
        let mut teller = Teller::start(&cluster, name).await?;
        for number in (1..).take_while(|_| !done.get()) {
            teller.write(&cluster, number).await?;
            teller.end(&cluster, number % 5 != 0).await?;
            warm.set(warm.get() + usize::from(number == 10));
        }
        anyhow::Ok(())
    }));
    let backups = async {
        let all_warm = async || (warm.get() == TELLERS.len()).then_some(()).context("not yet");
        wait_until("every teller has committed", all_warm).await?;
        let mut backups = Vec::new();
        for name in ["first", "second", "third"] {
            backups.push(back_up(&cluster, name, &[]).await?);
        }
        done.set(true);
        Ok(backups)
    };
    for backup in tokio::try_join!(load, backups)?.1 {
        let debits = restore_and_check(&backup, &TELLERS).await?;
        assert!(!debits.iter().any(|value| value.ends_with(['0', '5'])), "aborted: {debits:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_lacks_a_marker_fails_the_backup() -> anyhow::Result<()> {
    let mut cluster = bank(3).await?;
    let mut ann = Teller::start(&cluster, "ann").await?;
    ann.write(&cluster, 1).await?;
    let strict = ["topic", "alter", "credits", "--config", "min.insync.replicas=3"];
    ottla(&cluster.bootstrap(), &strict)?;
    let follower = if cluster.leader("credits", 0).await? == 3 { 2 } else { 3 };
    cluster.node(follower).end().await?;
    ann.end(&cluster, true).await?;

    let error = back_up(&cluster, "failed", &["--timeout", "2s"]).await.expect_err("no cut");
    assert!(error.to_string().contains("still lacks markers"), "{error}");
    assert!(!cluster.dir().join("failed/manifest.json").exists());
    let forced = back_up(&cluster, "forced", &["--no-pause"]).await?;
    assert!(forced["warnings"].to_string().contains("part of a transaction"), "{forced}");

    let relaxed = ["topic", "alter", "credits", "--config", "min.insync.replicas=1"];
    ottla(&cluster.bootstrap(), &relaxed)?;
    let whole = back_up(&cluster, "whole", &[]).await?;
    assert_eq!(restore_and_check(&whole, &["ann"]).await?, ["ann 1"]);
    Ok(())
}

/// A backup that is killed never resumes commits; one that is slow must notice those it missed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_expires_and_later_commits_are_reported() -> anyhow::Result<()> {
    const PAUSE: Duration = Duration::from_millis(500);
    let cluster = bank(1).await?;
    let mut ann = Teller::start(&cluster, "ann").await?;
    ann.write(&cluster, 1).await?;
    let admin = client(&cluster).await?.admin();
    let too_long = admin.pause_commits(Duration::from_secs(6)).await.expect_err("over the limit");
    assert!(too_long.is(v1::ErrorReason::InvalidRequest), "{too_long}");
    let version = async |pause| {
        let responses = admin.pause_commits(pause).await?;
        anyhow::Ok(responses[0].partitions.iter().map(|one| one.commit_version).sum::<u64>())
    };
    let started = Instant::now();
    let before = version(PAUSE).await?;
    ann.end(&cluster, true).await?;
    assert!(started.elapsed() >= PAUSE);
    assert_eq!(version(Duration::ZERO).await?, before + 1);
    Ok(())
}
