//! Clients of a run: writers of unique values with every kind of acknowledgement, readers that
//! follow them, and after the last fault readers of everything near each node. What they see
//! is the history that the checker judges.

use super::access::Connector;
use super::say::Say;
use crate::history::{Call, Ordered, Outcome, Recorder, Run};
use crate::writer::{Environment, PAUSE, RecordingWriter, key, writer_of};
use anyhow::Context as _;
use ottla_client::{
    Acks, Client, ClientError, NewTopic, PartitionReader, Producer, ProducerOptions,
    ProducerRecord, ReadBatch, ReaderOptions, StartPosition,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The topic that is written with acks=all and never twice.
pub(super) const STRICT: &str = "all";

/// Topics whose acknowledged records must all be there in the end.
pub(super) const KEPT: [&str; 2] = [STRICT, "once"];

/// The topics, what their writers wait for, and whether writers resend what may have been
/// written: like an idempotent producer, or never.
const TOPICS: [(&str, Acks, Again); 4] = [
    (STRICT, Acks::All, Again::Never),
    (KEPT[1], Acks::All, Again::Idempotent),
    ("one", Acks::Leader, Again::Never),
    ("none", Acks::None, Again::Never),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Again {
    Never,
    Idempotent,
}

/// Partitions of each.
pub(super) const PARTITIONS: u32 = 4;

/// Small, so that many segments are finished in a run.
const SEGMENT_BYTES: &str = "65536";

/// How long a writer waits for one value's fate: less than the longest windows, so that some
/// writes fail, and more than an election, so that most do not.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(6);

/// Unanswered values of a writer, at most.
const OUTSTANDING: usize = 32;

/// After so long a reader continues near another node.
const MOVES_ON_AFTER: Duration = Duration::from_secs(10);

/// How long a reader looks for a node that answers.
const RECOVERY: Duration = Duration::from_secs(5);

/// How long everything may take to work again after the last fault.
pub(super) const HEALED_WITHIN: Duration = Duration::from_secs(90);

/// What clients saw, by what they were promised.
#[derive(Clone, Debug)]
pub struct Histories {
    /// Topics with acks=all: acknowledged values stay.
    pub strict: Recorder,
    /// Topics with less: values may be lost, but not duplicated, reordered or invented.
    pub weak: Recorder,
}

impl Histories {
    pub(super) fn new(seed: u64) -> Self {
        let idempotent = TOPICS.iter().filter(|(.., again)| *again == Again::Idempotent);
        let idempotent = idempotent.map(|(topic, ..)| *topic);
        let ordered = idempotent.flat_map(|topic| (0..PARTITIONS).map(|p| key(topic, p)));
        let ordered_sends = Ordered::Only(ordered.map(|key| writer_of(&key)).collect());
        let run = |name: &str, all_kept| Run {
            name: format!("processes, seed {seed}: {name}"),
            no_gaps: true,
            all_kept,
            ordered_sends: ordered_sends.clone(),
            ..Run::default()
        };
        Self {
            strict: Recorder::new(run("acks=all", true)),
            weak: Recorder::new(run("acks=1 and acks=0", false)),
        }
    }

    fn of(&self, acks: Acks) -> &Recorder {
        if acks == Acks::All { &self.strict } else { &self.weak }
    }

    fn begin_final(&self, at: Duration) {
        self.strict.begin_final(at);
        self.weak.begin_final(at);
    }
}

/// All clients of a run.
pub(super) struct Load {
    connector: Connector,
    nodes: u64,
    histories: Histories,
    say: Say,
    healed: Arc<AtomicBool>,
    is_light: Arc<AtomicBool>,
    writers: JoinSet<anyhow::Result<()>>,
    readers: JoinSet<anyhow::Result<()>>,
}

fn rack(node: u64) -> String {
    format!("rack-{node}")
}

impl Load {
    /// Creates the topics and starts writers and readers.
    pub(super) async fn start(
        connector: Connector,
        nodes: u64,
        histories: Histories,
        say: Say,
    ) -> anyhow::Result<Self> {
        let (healed, is_light) = Default::default();
        let (writers, readers) = (JoinSet::new(), JoinSet::new());
        let mut load =
            Self { connector, nodes, histories, say, healed, is_light, writers, readers };
        for (name, acks, again) in TOPICS {
            // Each has a client of its own, since connections fail one by one.
            let client = load.connector.connect().await?;
            create(&client, name, PARTITIONS).await?;
            let options = ProducerOptions {
                acks,
                // Each value is in the log once or not at all, whatever its writer was told.
                retry_indefinite: again == Again::Idempotent,
                delivery_timeout: DELIVERY_TIMEOUT,
                ..ProducerOptions::default()
            };
            let producer = Producer::new(&client, options);
            for partition in 0..PARTITIONS {
                let is_light = Arc::clone(&load.is_light);
                let nemesis = Nemesis { recorder: load.histories.of(acks).clone(), say, is_light };
                let (key, healed) = (key(name, partition), Arc::clone(&load.healed));
                let writer = RecordingWriter::new(nemesis, writer_of(&key), &producer, name, acks);
                load.writers.spawn(writer.await?.write_until_healed(
                    partition,
                    OUTSTANDING,
                    HEALED_WITHIN,
                    move || healed.load(Relaxed),
                    move |number| ProducerRecord::value(format!("{key}/{number}")),
                ));
                let reader = load.reader(&client, (name, acks), partition);
                load.readers.spawn(reader.follow(nodes));
            }
        }
        Ok(load)
    }

    /// A light load has a tenth of the rate, and fits through a slow link or disk. At the full
    /// rate, acks 0 and 1 can roll a segment per second on one node, which takes all the syncs of a
    /// slow disk.
    pub(super) fn set_light(&self, is_light: bool) {
        self.is_light.store(is_light, Relaxed);
    }

    fn reader(&self, client: &Client, (topic, acks): (&str, Acks), partition: u32) -> Reader {
        Reader {
            client: client.clone(),
            topic: topic.to_owned(),
            partition,
            name: format!("reader of {}", key(topic, partition)),
            recorder: self.histories.of(acks).clone(),
            say: self.say,
        }
    }

    /// To be called after the last fault: waits until every partition has accepted a write
    /// that was sent after it.
    ///
    /// # Errors
    /// A partition that did not in time.
    pub(super) async fn finish_writing(&mut self) -> anyhow::Result<()> {
        self.healed.store(true, Relaxed);
        while let Some(ended) = self.writers.join_next().await {
            ended.context("a writer panicked")??;
        }
        Ok(())
    }

    /// Reads everything near each node.
    ///
    /// # Errors
    /// What cannot be read.
    pub(super) async fn read_back(&mut self) -> anyhow::Result<()> {
        self.readers.abort_all();
        while let Some(ended) = self.readers.join_next().await {
            match ended {
                Err(error) if error.is_cancelled() => {}
                ended => ended.context("a reader panicked")??,
            }
        }
        self.histories.begin_final(self.say.elapsed());
        let client = self.connector.connect().await?;
        for node in 1..=self.nodes {
            for (topic, acks, _) in TOPICS {
                for partition in 0..PARTITIONS {
                    let mut reader = self.reader(&client, (topic, acks), partition);
                    reader.name = format!("last reader of {topic}-{partition} near node {node}");
                    let read = timeout(HEALED_WITHIN, reader.everything(node)).await;
                    let what = || format!("reading {topic}-{partition} near node {node}");
                    read.with_context(what)?.with_context(what)?;
                }
            }
        }
        Ok(())
    }
}

pub(super) async fn create(client: &Client, name: &str, partitions: u32) -> anyhow::Result<()> {
    let configs = [("min.insync.replicas", "2"), ("segment.bytes", SEGMENT_BYTES)];
    let topic = NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: 3,
        configs: configs.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        ..NewTopic::default()
    };
    client.admin().create_topic(topic).await?;
    Ok(())
}

struct Nemesis {
    recorder: Recorder,
    say: Say,
    is_light: Arc<AtomicBool>,
}

impl Environment for Nemesis {
    fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    fn elapsed(&self) -> Duration {
        self.say.elapsed()
    }

    fn pause(&self) -> Duration {
        if self.is_light.load(Relaxed) { 10 * PAUSE } else { PAUSE }
    }
}

struct Reader {
    client: Client,
    topic: String,
    partition: u32,
    name: String,
    recorder: Recorder,
    say: Say,
}

impl Reader {
    async fn open(&self, node: u64, from: StartPosition) -> Result<PartitionReader, ClientError> {
        let options = ReaderOptions {
            rack: Some(rack(node)),
            recovery_timeout: RECOVERY,
            ..ReaderOptions::default()
        };
        PartitionReader::open(&self.client, &self.topic, self.partition, from, options).await
    }

    /// Reads from the start and then new records, from one replica after the other.
    async fn follow(self, nodes: u64) -> anyhow::Result<()> {
        let mut position = 0;
        for near in 0.. {
            let node = near % nodes + 1;
            let from = StartPosition::Offset(position);
            let Ok(mut reader) = self.open(node, from).await else { continue };
            let until = Instant::now() + MOVES_ON_AFTER;
            while Instant::now() < until {
                let begun = self.say.elapsed();
                match timeout(MOVES_ON_AFTER, reader.next_batch()).await {
                    Ok(Ok(Some(batch))) => self.polled(begun, batch)?,
                    Ok(Ok(None)) | Err(_) => {}
                    Ok(Err(error)) => {
                        let outcome = Outcome::Info;
                        let (call, error) = (Call::Poll(BTreeMap::new()), Some(error.to_string()));
                        let times = (begun, self.say.elapsed());
                        self.recorder.operation(&self.name, times, call, outcome, error);
                    }
                }
                position = reader.position();
            }
        }
        Ok(())
    }

    /// Reads everything that is committed now.
    async fn everything(&self, node: u64) -> anyhow::Result<()> {
        let end = self.client.offset_of(&self.topic, self.partition, StartPosition::End).await?;
        let mut reader = self.open(node, StartPosition::Start).await?.read_until(end);
        let mut begun = self.say.elapsed();
        // In the final reading a reader must see everything of the keys that it assigns.
        let assign = Call::Assign(vec![key(&self.topic, self.partition)]);
        self.recorder.operation(&self.name, (begun, begun), assign, Outcome::Ok, None);
        while let Some(batch) = reader.next_batch().await? {
            self.polled(begun, batch)?;
            begun = self.say.elapsed();
        }
        Ok(())
    }

    fn polled(&self, begun: Duration, batch: ReadBatch) -> anyhow::Result<()> {
        let mut records = Vec::new();
        for record in batch.records {
            let value = record.value.context("the writers write no tombstones")?;
            records.push((record.offset, String::from_utf8(value.to_vec())?));
        }
        let call = Call::Poll([(key(&self.topic, self.partition), records)].into());
        let times = (begun, self.say.elapsed());
        self.recorder.operation(&self.name, times, call, Outcome::Ok, None);
        Ok(())
    }
}
