//! Conditional appends and reads by key through faults, in random combinations with compaction,
//! tiering, reassignments, damaged files, a queue with redrives, changes of options, and an index
//! that is enabled late. The schema registry, which also appends conditionally, runs beside them.

mod projection;

use super::application::{self, POLL_INTERVAL, prepare, retry};
use super::bucket::Bucket;
use super::churn::{Members, churn};
use super::cluster::{Cluster, GRPC_PORT, bootstrap, name};
use super::load::created;
use super::network::{Links, SimNetwork};
use super::plan::{Fault, Target, Timeouts, WINDOW_MS, Window, add_damage, lag_ms};
use super::shared::{HEALED_WITHIN, Shared, TOPIC};
use super::{Options, Run, trace};
use crate::key_workload::{Environment, KeyWorkload, PARTITIONS, client_options};
use crate::tiering;
use anyhow::Context as _;
use futures::FutureExt as _;
use futures::future::try_join_all;
use ottla_client::{Client, TopicChange};
use ottla_host::{ChannelOptions, Network};
use ottla_metadata::records::FeatureLevel;
use parking_lot::Mutex;
use projection::Projection;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// Precedes each fault, so that it hits a cluster with requests in flight.
const CALM: Window = Window { fault: Fault::Calm, lasts: Duration::from_millis(1_500) };

/// Compaction learns of a new queue within this time.
const HOLD_DELAY: Duration = Duration::from_secs(11);

const INDEX: [(&str, &str); 1] = [("key.index", "true")];

const COMPACTION: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("segment.ms", "500"),
    ("delete.retention.ms", "1000"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Storage {
    Local,
    Compacted,
    Tiered,
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    nodes: u64,
    storage: Storage,
    /// Also the amount of log per index file.
    segment_bytes: u64,
    has_reassignments: bool,
    has_queue: bool,
    index_delay: Option<Duration>,
}

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let mut rng = StdRng::seed_from_u64(seed);
    let storage = [Storage::Local, Storage::Compacted, Storage::Tiered][(seed % 3) as usize];
    let index_delay = Duration::from_millis(rng.random_range(1_000..10_000));
    let plan = Plan {
        nodes: options.nodes.unwrap_or(if rng.random() { 3 } else { 5 }),
        storage: if options.tiered { Storage::Tiered } else { storage },
        segment_bytes: if rng.random_ratio(3, 4) { 4_096 } else { 16_384 },
        has_reassignments: rng.random(),
        has_queue: seed % 5 < 3 && options.level >= FeatureLevel::KEYS_WITH_QUEUES,
        index_delay: (seed % 4 == 3).then_some(index_delay),
    };
    trace::told(&format!("{plan:?}"));
    let mut windows =
        (0..options.windows).flat_map(|_| [CALM, window(&mut rng, plan.nodes)]).collect();
    add_damage(seed, &mut windows, Some(rng.random_range(1..=plan.nodes)), 1);
    let bucket = (plan.storage == Storage::Tiered).then(|| Bucket::new(seed));
    let timeouts = Timeouts::new(lag_ms(seed), &[]);
    let cluster =
        Cluster::new(seed, plan.nodes, timeouts, Links::PLAIN, bucket, options.level, dir)?;
    let members = Arc::clone(&cluster.members);
    application::simulate(seed, cluster, windows, async move |shared| {
        let summary = run(shared, plan, seed, &members).boxed_local().await;
        Ok(format!("{plan:?}, {}", summary.with_context(|| format!("{plan:?}"))?))
    })
}

/// Favors the faults that depose a leader without its knowledge, or lose responses.
fn window(rng: &mut StdRng, nodes: u64) -> Window {
    let node = rng.random_range(1..=nodes);
    let (fault, ms) = match rng.random_range(0..12) {
        0..2 => (Fault::Split { side: 1 << (node - 1) }, WINDOW_MS.1),
        2 => (Fault::Pause { who: Target::Node(node) }, WINDOW_MS.1),
        3 => (
            Fault::Resets { who: Target::Node(node), every_ms: rng.random_range(50..300) },
            WINDOW_MS.1,
        ),
        4..6 => (Fault::IndexDamage { restarts: rng.random(), seed: rng.random() }, WINDOW_MS.0),
        _ => return application::window(rng, nodes, 1),
    };
    Window { fault, lasts: Duration::from_millis(ms) }
}

async fn run(
    shared: &Shared,
    plan: Plan,
    seed: u64,
    members: &Mutex<Members>,
) -> anyhow::Result<String> {
    let client = prepare(1..=plan.nodes, 3).boxed_local().await?;
    create_topic(&client, plan).boxed_local().await?;
    let clients = run_clients(shared, plan, seed, members, client.clone()).boxed_local();
    if !plan.has_queue {
        return clients.await;
    }
    let projection = Projection::create(&client).boxed_local().await?;
    if plan.storage == Storage::Compacted {
        sleep(HOLD_DELAY).await;
    }
    tokio::select! {
        biased;
        failed = projection.run(&client).boxed_local() => failed.and(Err(anyhow::anyhow!("the queue ended"))),
        summary = async { Ok(format!("{}, {} redriven", clients.await?, projection.check().await?)) } => summary,
    }
}

/// Tries a change that would delete history, or else makes a harmless one.
async fn change_option(client: &Client) -> anyhow::Result<()> {
    let (name, value, is_harmful) = [
        ("cleanup.policy", "compact", true),
        ("retention.bytes", "1", true),
        ("unclean.leader.election.enable", "true", true),
        ("compression.type", "zstd", false),
        ("compression.type", "producer", false),
    ][rand::random_range(0..5)];
    let (admin, set) = (client.admin(), [(name.to_owned(), value.to_owned())]);
    let is_accepted = match is_harmful && rand::random() {
        true => admin
            .alter_config(ottla_client::ConfigChange { set: set.into(), ..Default::default() })
            .await
            .is_ok(),
        false => admin
            .alter_topic(TOPIC, TopicChange { set: set.into(), ..Default::default() })
            .await
            .is_ok(),
    };
    anyhow::ensure!(!(is_accepted && is_harmful), "{name}={value} was accepted");
    Ok(())
}

async fn run_clients(
    shared: &Shared,
    plan: Plan,
    seed: u64,
    members: &Mutex<Members>,
    client: Client,
) -> anyhow::Result<String> {
    let workload = start_workload(plan).await?;
    shared.begun.store(true, Relaxed);
    let is_over = || shared.over.load(Relaxed);
    let operate = async {
        if plan.has_reassignments {
            churn(client.clone(), seed, members, is_over).boxed_local().await;
        }
        while !is_over() {
            sleep(POLL_INTERVAL).await;
        }
    }
    .boxed_local()
    .shared();
    let schemas = super::schemas::SchemaLedger::default();
    let register = schemas.run(1..=plan.nodes, operate.clone()).boxed_local();
    let change_options = async {
        if let Some(delay) = plan.index_delay {
            sleep(delay).await;
            configure(&client, &INDEX).await?;
        }
        while plan.storage != Storage::Compacted && !is_over() {
            change_option(&client).boxed_local().await?;
            sleep(CALM.lasts).await;
        }
        anyhow::Ok(())
    };
    let (.., versions) = tokio::try_join!(operate.map(Ok), change_options, register)?;
    if plan.storage == Storage::Tiered {
        let evicted = tiering::until_evicted(&client, TOPIC, PARTITIONS).boxed_local();
        timeout(HEALED_WITHIN, evicted).await.context("no records are evicted")?;
    }
    Ok(format!("{}, {versions} schemas", workload.finish(&client, HEALED_WITHIN).await?.check()?))
}

async fn create_topic(client: &Client, plan: Plan) -> anyhow::Result<()> {
    if plan.storage == Storage::Tiered {
        tiering::enable(client).await?;
    }
    created(client, TOPIC, PARTITIONS).await?;
    let segment_bytes = plan.segment_bytes.to_string();
    let mut options = vec![("retention.ms", "-1"), ("segment.bytes", &segment_bytes)];
    if plan.storage == Storage::Compacted {
        options.extend(COMPACTION);
    }
    if plan.index_delay.is_none() {
        options.extend(INDEX);
    }
    configure(client, &options).await
}

async fn configure(client: &Client, options: &[(&str, &str)]) -> anyhow::Result<()> {
    retry("configuring the topic", async || {
        let set = options.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        client.admin().alter_topic(TOPIC, TopicChange { set, ..TopicChange::default() }).await?;
        Ok(())
    })
    .await
}

async fn start_workload(plan: Plan) -> anyhow::Result<KeyWorkload> {
    let network: Arc<dyn Network> = Arc::new(SimNetwork::default());
    let bootstrap = bootstrap(plan.nodes);
    let connect = |options| Client::connect_over(Arc::clone(&network), &bootstrap, options);
    let clients = try_join_all(client_options().map(connect)).await?;
    let channel =
        |node| ChannelOptions::new(HEALED_WITHIN).connect_lazy(&network, &name(node), GRPC_PORT);
    let nodes = (1..=plan.nodes).map(channel).collect::<Result<Vec<_>, _>>()?;
    let is_compacted = plan.storage == Storage::Compacted;
    let environment = Environment { topic: TOPIC, is_compacted, log: trace::told };
    Ok(KeyWorkload::start(environment, &clients, &nodes))
}
