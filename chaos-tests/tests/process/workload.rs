//! The load of these tests: producers with acks=all and unique values, and the final readings
//! from which the checker judges.

use ottla_chaos::checker::check;
use ottla_chaos::history::{Call, Entry, Ordered, Outcome, Recorder, Records, Run, Send, sends};
use ottla_chaos::process::{Cluster, read_replica, wait_until};
use ottla_chaos::writer::{self, Environment, RecordingWriter};
use ottla_client::{
    Acks, Client, ClientError, ClientOptions, HostPort, PartitionReader, Producer, ProducerOptions,
    ProducerRecord, ReaderOptions, StartPosition,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(crate) const TOPIC: &str = "load";
pub(crate) const PARTITIONS: u32 = 4;
const PRODUCERS: u64 = 4;

/// Unanswered values of one producer, at most.
pub(crate) const WINDOW: usize = 64;

/// Longest time without an acknowledgement after a fault. A slow machine recovers within it; a
/// broken cluster never does.
const LONGEST_GAP: Duration = Duration::from_secs(60);

/// What the producers share with the test.
struct Shared {
    started: Instant,
    recorder: Recorder,
    acknowledged: AtomicU64,
    stop: AtomicBool,
}

/// How the producers send.
#[derive(Clone, Copy)]
struct Sending {
    /// Whether they send values in doubt again.
    again: bool,
    idempotent: bool,
}

/// Producers at work on a cluster of three nodes.
pub(crate) struct Load {
    bootstrap: Vec<HostPort>,
    shared: Arc<Shared>,
    producers: JoinSet<anyhow::Result<()>>,
}

impl Load {
    /// Creates the topic and starts the producers, which do not send values in doubt again.
    pub(crate) async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start_with(cluster, Sending { again: false, idempotent: true }).await
    }

    /// The same without producer ids, which clusters of the first feature level do not have.
    pub(crate) async fn start_without_ids(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start_with(cluster, Sending { again: false, idempotent: false }).await
    }

    /// The same with producers that send values in doubt again, as producers do by default.
    pub(crate) async fn start_retrying(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start_with(cluster, Sending { again: true, idempotent: true }).await
    }

    async fn start_with(cluster: &Cluster, sending: Sending) -> anyhow::Result<Self> {
        let configs = [("min.insync.replicas", "2")];
        cluster.create_topic(TOPIC, PARTITIONS, &configs).await?;
        let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
        let name = "producers and faults on real processes".to_owned();
        let ordered_sends = Ordered::All(sending.idempotent);
        let run = Run { name, no_gaps: true, all_kept: true, ordered_sends, ..Run::default() };
        let shared = Arc::new(Shared {
            started: Instant::now(),
            recorder: Recorder::new(run),
            acknowledged: AtomicU64::new(0),
            stop: AtomicBool::new(false),
        });
        let mut producers = JoinSet::new();
        for id in 0..PRODUCERS {
            let client = Client::connect(&bootstrap, ClientOptions::default()).await?;
            producers.spawn(produce(id, client, shared.clone(), sending));
        }
        Ok(Self { bootstrap, shared, producers })
    }

    /// Waits until so many more values are acknowledged.
    pub(crate) async fn acknowledged(&self, more: u64) -> anyhow::Result<()> {
        let target = self.shared.acknowledged.load(Ordering::Relaxed) + more;
        wait_until("enough values are acknowledged", async || {
            let now = self.shared.acknowledged.load(Ordering::Relaxed);
            anyhow::ensure!(now >= target, "{now} of {target} acknowledged");
            Ok(())
        })
        .await
    }

    /// Ends the load. Returns the producers' history.
    pub(crate) async fn end(&mut self) -> anyhow::Result<Vec<Entry>> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(done) = self.producers.join_next().await {
            done??;
        }
        Ok(self.shared.recorder.entries())
    }

    /// Ends the load, stops the healthy cluster, reads everything back, as a consumer and from
    /// the files of every replica, and judges. Returns the producers' history.
    pub(crate) async fn finish(mut self, cluster: Cluster) -> anyhow::Result<Vec<Entry>> {
        let told = self.end().await?;
        self.read_back(cluster).await?;
        Ok(told)
    }

    /// Reads every partition to its end, as a consumer does.
    pub(crate) async fn consume_all(&self) -> anyhow::Result<()> {
        let client = Client::connect(&self.bootstrap, ClientOptions::default()).await?;
        for partition in 0..PARTITIONS {
            consume(&client, partition).await?;
        }
        Ok(())
    }

    /// The second half of [`finish`](Self::finish), after the load has ended.
    pub(crate) async fn read_back(self, mut cluster: Cluster) -> anyhow::Result<()> {
        cluster.wait_healthy().await?;
        let recorder = &self.shared.recorder;
        recorder.begin_final(self.shared.started.elapsed());
        let client = Client::connect(&self.bootstrap, ClientOptions::default()).await?;
        let topic = cluster.describe(TOPIC).await?;
        let mut readings = Readings::new();
        for partition in &topic.partitions {
            let records = consume(&client, partition.partition).await?;
            add(&mut readings, "a consumer", partition.partition, records);
        }
        let running: Vec<u64> =
            cluster.nodes().iter().filter(|node| node.is_running()).map(|node| node.id()).collect();
        for id in running {
            let status = cluster.node(id).stop()?;
            anyhow::ensure!(status.success(), "node {id} did not stop cleanly: {status}");
        }
        for partition in &topic.partitions {
            for &id in &partition.replicas {
                let node = &cluster.nodes()[id as usize - 1];
                let records = read_replica(node, &topic, partition.partition)?;
                add(&mut readings, &format!("node {id}'s files"), partition.partition, records);
            }
        }
        for partition in &topic.partitions {
            let of: Vec<_> =
                readings.values().filter_map(|r| r.get(&key(partition.partition))).collect();
            assert_eq!(of.len(), 1 + partition.replicas.len(), "a consumer and every replica");
            assert!(of.iter().all(|one| *one == of[0]), "replicas of {partition:?} differ");
        }
        self.shared.judge(readings)
    }
}

/// By reader and key.
type Readings = BTreeMap<String, BTreeMap<String, Records>>;

fn add(readings: &mut Readings, reader: &str, partition: u32, records: Records) {
    readings.entry(reader.to_owned()).or_default().insert(key(partition), records);
}

/// A partition's name in the history.
pub(crate) fn key(partition: u32) -> String {
    writer::key(TOPIC, partition)
}

/// The acknowledged values.
pub(crate) fn acknowledged(told: &[Entry]) -> impl Iterator<Item = &Send> {
    sends(told).filter(|(operation, _)| operation.outcome == Outcome::Ok).map(|(_, send)| send)
}

impl Shared {
    fn judge(&self, readings: Readings) -> anyhow::Result<()> {
        for (reader, records) in readings {
            let now = self.started.elapsed();
            let assign = Call::Assign(records.keys().cloned().collect());
            self.recorder.operation(&reader, (now, now), assign, Outcome::Ok, None);
            self.recorder.operation(&reader, (now, now), Call::Poll(records), Outcome::Ok, None);
        }
        let verdict = check(&self.recorder.entries())?;
        println!("{verdict}");
        assert!(verdict.good, "{verdict}");
        Ok(())
    }
}

/// Sends unique values to every partition in turn until it is stopped, and returns the outcome
/// of each. Each value is in the log once or not at all.
async fn produce(
    id: u64,
    client: Client,
    shared: Arc<Shared>,
    sending: Sending,
) -> anyhow::Result<()> {
    let options = ProducerOptions {
        acks: Acks::All,
        retry_indefinite: sending.again,
        idempotent: sending.idempotent,
        delivery_timeout: LONGEST_GAP,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(&client, options);
    let (environment, process) = (Processes(Arc::clone(&shared)), format!("producer {id}"));
    let mut writer =
        RecordingWriter::new(environment, process, &producer, TOPIC, Acks::All).await?;
    let mut last_success = Instant::now();
    for n in 0.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        if writer.in_flight() == WINDOW {
            if let Some(Ok(())) = writer.complete_oldest().await {
                last_success = Instant::now();
            }
            anyhow::ensure!(
                last_success.elapsed() < LONGEST_GAP,
                "producer {id} has had nothing acknowledged for {LONGEST_GAP:?}"
            );
        }
        // Includes partitions that are added during the test.
        let partition = n % writer.partitions();
        writer.send(partition, ProducerRecord::value(format!("p{id}-{n}"))).await?;
    }
    producer.flush().await;
    writer.complete_all().await;
    Ok(())
}

struct Processes(Arc<Shared>);

impl Environment for Processes {
    fn recorder(&self) -> &Recorder {
        &self.0.recorder
    }

    fn elapsed(&self) -> Duration {
        self.0.started.elapsed()
    }

    fn completed(&self, send: &Send, _: Outcome, error: Option<&ClientError>) {
        if let Some(error) = error {
            println!("{} to {}: {error}", send.value, send.key);
        } else {
            assert!(send.offset.is_some(), "acks=all returns the offset");
            self.0.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn consume(client: &Client, partition: u32) -> anyhow::Result<Records> {
    let end = client.offset_of(TOPIC, partition, StartPosition::End).await?;
    let options = ReaderOptions::default();
    let reader =
        PartitionReader::open(client, TOPIC, partition, StartPosition::Start, options).await?;
    let mut reader = reader.read_until(end);
    let mut records = Vec::new();
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.records {
            let value = record.value.expect("the producers write no tombstones");
            records.push((record.offset, String::from_utf8(value.to_vec())?));
        }
    }
    Ok(records)
}
