//! Clients of a simulated cluster: writers of unique values, readers that follow them, a group
//! that shares what they write, in some runs a bank, a work queue and Kafka clients, and after the
//! last fault readers of everything.
//!
//! What they see is one history. Only acks=all is an `ok` in it: with less a record may be
//! lost, but one that was read must stay in its place. After the last fault every partition
//! must accept a write within a simulated minute.

use super::cluster::{GRPC_PORT, TLS_DIR, bootstrap, kafka_bootstrap, name};
use super::network::{Links, SimNetwork};
use super::reader::{Reader, follow};
use super::trace;
use super::writer::{Kind, LARGE_EVERY, RARELY_LARGE_EVERY, writer};
use crate::certificates;
use crate::crew::{self, Crew};
use crate::history::{Entry, Ordered, Recorder, Run};
use crate::kafka_workload::{self, Environment, KafkaWorkload, Progress};
use crate::members::{Habits, Members, Witness};
use crate::sim::os::now;
use crate::sim::plan::{Extras, Fault, Window};
use crate::sim::shared::{HEALED_WITHIN, Mortal, PARTITIONS, Shared, TOPIC, connect};
use crate::tiering;
use crate::transfers::{self, Bank};
use crate::writer::key;
use crate::writer::writer_of;
use anyhow::Context;
use futures::future::try_join_all;
use ottla_client::{Acks, Client, HostPort, NewTopic};
use ottla_host::{ChannelOptions, Network};
use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;

/// The topic that is written with acks=1 and acks=0.
const WEAK_TOPIC: &str = "weak";

const WRITERS: [(&str, u32, Kind); 5] = [
    (TOPIC, 0, Kind { acks: Acks::All, idempotent: false, outstanding: 1 }),
    (TOPIC, 1, Kind { acks: Acks::All, idempotent: true, outstanding: 1 }),
    (TOPIC, 2, Kind { acks: Acks::All, idempotent: true, outstanding: 8 }),
    (WEAK_TOPIC, 0, Kind { acks: Acks::Leader, idempotent: false, outstanding: 1 }),
    (WEAK_TOPIC, 1, Kind { acks: Acks::None, idempotent: false, outstanding: 1 }),
];

/// Members that leave the group properly. One more dies instead (`mortal`).
const WELL_MANNERED: usize = 2;

/// Clients that move money.
const TELLERS: usize = 2;

/// Workers of the queue. One more dies now and then (`mortal`).
const WORKERS: usize = 2;

const HABITS: Habits = Habits {
    topics: &[TOPIC],
    partitions: PARTITIONS,
    stays: Duration::from_secs(4),
    away: Duration::from_secs(1),
};

/// Pause between two attempts to create a topic.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

/// The load, as the part that carries out the faults sees it.
pub(super) struct Handle(pub(super) Arc<Shared>);

impl Handle {
    /// Whether the writers have begun.
    pub(super) fn has_begun(&self) -> bool {
        self.0.begun.load(Relaxed)
    }

    /// Number of acknowledged writes to a partition.
    pub(super) fn acknowledged(&self, partition: u32) -> u64 {
        self.0.acknowledged[partition as usize].load(Relaxed)
    }

    /// The progress of a Kafka processor.
    pub(super) fn kafka_progress(&self, processor: usize) -> Progress {
        self.0.kafka_progress.get().map(|all| all.borrow()[processor]).unwrap_or_default()
    }

    /// A function that returns whether the last fault is over.
    pub(super) fn over(&self) -> impl Fn() -> bool + use<> {
        let shared = Arc::clone(&self.0);
        move || shared.over.load(Relaxed)
    }

    /// To be called after the last fault.
    pub(super) fn end(&self) {
        self.0.over.store(true, Relaxed);
    }

    /// Clients that die now and then, once there are any.
    pub(super) fn mortal(&self) -> Option<Mortal> {
        self.0.mortal.lock().take()
    }

    pub(super) fn recorder(&self) -> &Recorder {
        &self.0.recorder
    }

    pub(super) fn history(&self) -> Vec<Entry> {
        self.0.recorder.entries()
    }

    /// What did not work again.
    pub(super) fn failed(&self) -> Option<String> {
        self.0.failed.lock().clone()
    }
}

/// The clients of one run.
pub(super) struct Load {
    shared: Arc<Shared>,
    nodes: u64,
    /// See `plan::group_partitions`.
    group_partitions: Option<u32>,
    extras: Extras,
    links: Links,
    /// Whether the plan skews a wall clock.
    clock_jumps: bool,
    has_probes: bool,
}

/// The load of a run, and a handle on it for the code that carries out the faults.
pub(super) fn load(
    name: String,
    nodes: u64,
    group_partitions: Option<u32>,
    extras: Extras,
    links: Links,
    plan: &[Window],
) -> (Handle, Load) {
    let idempotent = WRITERS.iter().filter(|(.., kind)| kind.idempotent);
    let ordered = idempotent.map(|(topic, partition, _)| writer_of(&key(topic, *partition)));
    let ordered_sends = Ordered::Only(ordered.collect());
    let run = Run { name, no_gaps: true, all_kept: true, ordered_sends, ..Run::default() };
    let shared = Arc::new(Shared::new(run));
    let clock_jumps = plan.iter().any(|window| window.fault.changes_a_clock());
    let has_probes = plan.iter().any(|window| matches!(window.fault, Fault::Degrade { .. }));
    (
        Handle(Arc::clone(&shared)),
        Load { shared, nodes, group_partitions, extras, links, clock_jumps, has_probes },
    )
}

impl Load {
    /// Creates the topics before anything asks for them: nodes would create that of the groups
    /// with their own defaults.
    pub(super) async fn create_topics(&self, client: &Client) -> anyhow::Result<()> {
        if let Some(partitions) = self.group_partitions {
            created(client, GROUPS_TOPIC, partitions).await?;
            if self.extras.moves_money || self.extras.kafka_clients {
                created(client, TRANSACTIONS_TOPIC, partitions).await?;
            }
            if self.extras.shares_jobs {
                created(client, SHARES_TOPIC, partitions).await?;
            }
        }
        if self.extras.is_tiered {
            tiering::enable(client).await?;
        }
        if self.extras.moves_money {
            created(client, transfers::TOPIC, transfers::ACCOUNTS).await?;
        }
        if self.extras.shares_jobs {
            created(client, crew::TOPIC, crew::PARTITIONS).await?;
            created(client, crew::DEAD_LETTERS, 1).await?;
        }
        if self.extras.kafka_clients {
            for (topic, partitions) in kafka_workload::TOPICS {
                created(client, topic, partitions).await?;
            }
        }
        created(client, TOPIC, PARTITIONS).await?;
        created(client, WEAK_TOPIC, 2).await
    }

    /// Runs all clients to their end, with or without an error. Members of the group have
    /// clients of their own.
    pub(super) async fn run(self, client: &Client) {
        if let Err(error) = self.clients(client).await {
            *self.shared.failed.lock() = Some(format!("{error:#}"));
        }
    }

    async fn kafka_environment(&self) -> anyhow::Result<Environment> {
        let mut network: Arc<dyn Network> = Arc::new(SimNetwork::default());
        if self.links.tls {
            network = certificates::secure(Path::new(TLS_DIR), network).await?;
        }
        Ok(Environment {
            network,
            bootstrap: kafka_bootstrap(self.nodes),
            login: None,
            clock_jumps: self.clock_jumps,
            delays_close: self.links.delays_close,
            holds_requests: self.links.holds_requests,
            log: Box::new(trace::told),
        })
    }

    async fn probes(&self) -> anyhow::Result<JoinSet<()>> {
        let (client, kafka) =
            (connect(&bootstrap(self.nodes)).await?, self.kafka_environment().await?);
        let channel = |node| {
            ChannelOptions::new(HEALED_WITHIN).connect_lazy(&kafka.network, &name(node), GRPC_PORT)
        };
        let nodes = (1..=self.nodes).map(channel).collect::<Result<_, _>>()?;
        self.shared.monitor.start(&client, kafka, nodes).await
    }

    async fn kafka_clients(&self) -> anyhow::Result<KafkaWorkload> {
        let workload = KafkaWorkload::start(self.kafka_environment().await?);
        self.shared.kafka_progress.get_or_init(|| workload.progress());
        Ok(workload)
    }

    async fn clients(&self, client: &Client) -> anyhow::Result<()> {
        let Self { shared, nodes, .. } = self;
        let members = members(shared, client, &bootstrap(*nodes)).await?;
        let bank = match self.extras.moves_money {
            true => Some(bank(client, &bootstrap(*nodes)).await?),
            false => None,
        };
        let crew = match self.extras.shares_jobs {
            true => Some(crew(client, &bootstrap(*nodes)).await?),
            false => None,
        };
        let kafka = match self.extras.kafka_clients {
            true => Some(self.kafka_clients().await?),
            false => None,
        };
        let _probes = if self.has_probes { self.probes().await? } else { JoinSet::new() };
        let worker = crew.as_ref().map(Crew::worker);
        *shared.mortal.lock() = Some(Mortal { member: members.member(), worker });
        let large_every = if self.has_probes { RARELY_LARGE_EVERY } else { LARGE_EVERY };
        let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
        for (topic, partition, kind) in WRITERS {
            writers.spawn(writer(shared, client, (topic, partition), kind, large_every).await?);
            let name = format!("reader of {}", key(topic, partition));
            readers.spawn(follow(reader(shared, client, name, (topic, partition)), *nodes));
        }
        // There are no faults before this, so every client must be able to begin.
        shared.begun.store(true, Relaxed);
        while let Some(written) = writers.join_next().await {
            written.context("a writer panicked")??;
        }
        // On a slow link, a reader may abandon the same large response forever, and each request of
        // the checks below would wait behind it.
        readers.abort_all();
        while let Some(ended) = readers.join_next().await {
            match ended {
                Err(error) if error.is_cancelled() => {}
                ended => ended.context("a reader panicked")??,
            }
        }
        let healed = tokio::time::Instant::now() + HEALED_WITHIN;
        let group = async { members.finish(HEALED_WITHIN).await.context("the group") };
        let kafka = async {
            if let Some(kafka) = kafka {
                trace::told(&kafka.finish(healed).await.context("the Kafka clients")?);
            }
            Ok(())
        };
        let (figures, ()) = tokio::try_join!(group, kafka)?;
        trace::told(&figures.to_string());
        if self.extras.is_tiered {
            let evicted = tokio::time::timeout(
                HEALED_WITHIN,
                tiering::until_evicted(client, TOPIC, PARTITIONS),
            );
            evicted.await.context("no records are evicted")?;
        }
        if let Some(bank) = bank {
            let deadline = tokio::time::Instant::now() + HEALED_WITHIN;
            trace::told(&bank.close(deadline).await.context("the bank")?.to_string());
        }
        if let Some(crew) = crew {
            trace::told(&crew.close(HEALED_WITHIN).await.context("the queue")?.to_string());
        }
        read_back(shared, *nodes).await
    }
}

async fn members(
    shared: &Shared,
    client: &Client,
    bootstrap: &[HostPort],
) -> anyhow::Result<Members> {
    let recorder = shared.recorder.clone();
    let witness = Witness { recorder, now: Arc::new(now), tell: Arc::new(trace::told) };
    let mut members = Members::new(client.clone(), HABITS, witness);
    for _ in 0..WELL_MANNERED {
        members.join(connect(bootstrap).await?);
    }
    Ok(members)
}

async fn bank(client: &Client, bootstrap: &[HostPort]) -> anyhow::Result<Bank> {
    let tellers = try_join_all((0..TELLERS).map(|_| connect(bootstrap))).await?;
    Bank::open(client.clone(), tellers).await
}

async fn crew(client: &Client, bootstrap: &[HostPort]) -> anyhow::Result<Crew> {
    let workers = try_join_all((0..WORKERS).map(|_| connect(bootstrap))).await?;
    Crew::open(client.clone(), workers).await
}

/// Reads everything near each node. On slow links, one client would need minutes for that.
async fn read_back(shared: &Arc<Shared>, nodes: u64) -> anyhow::Result<()> {
    shared.recorder.begin_final(now());
    let read_near = |node| async move {
        let client = &connect(&bootstrap(nodes)).await?;
        for (topic, partition, _) in WRITERS {
            let name = format!("near node {node}, {}", key(topic, partition));
            let reader = reader(shared, client, name, (topic, partition));
            let read = tokio::time::timeout(HEALED_WITHIN, reader.read_all(node)).await;
            let what = || format!("reading {} near node {node}", key(topic, partition));
            read.with_context(what)?.with_context(what)?;
        }
        anyhow::Ok(())
    };
    try_join_all((1..=nodes).map(read_near)).await.map(drop)
}

fn reader(shared: &Arc<Shared>, client: &Client, name: String, of: (&str, u32)) -> Reader {
    Reader {
        shared: Arc::clone(shared),
        client: client.clone(),
        topic: of.0.to_owned(),
        partition: of.1,
        name,
    }
}

/// Creates a topic as soon as there are enough nodes for it.
pub(super) async fn created(client: &Client, name: &str, partitions: u32) -> anyhow::Result<()> {
    created_with(client, name, partitions, 3).await
}

pub(super) async fn created_with(
    client: &Client,
    name: &str,
    partitions: u32,
    replication_factor: u32,
) -> anyhow::Result<()> {
    let name = name.to_owned();
    let topic = NewTopic { name, partitions, replication_factor, ..NewTopic::default() };
    let deadline = tokio::time::Instant::now() + HEALED_WITHIN;
    loop {
        match client.admin().create_topic(topic.clone()).await {
            Ok(_) => return Ok(()),
            Err(error) if tokio::time::Instant::now() >= deadline => {
                return Err(error).context("creating the topic");
            }
            Err(_) => tokio::time::sleep(AGAIN_AFTER).await,
        }
    }
}
