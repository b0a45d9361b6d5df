//! What the simulations of single features share: faults that need no roles, and cluster setup.

use super::cluster::{GRPC_PORT, SECOND_CLUSTER, name};
use super::faults::Stage;
use super::load::Handle;
use super::load::created;
use super::network::Resolver;
use super::plan::{Fault, Target, WINDOW_MS, Window};
use super::shared::{HEALED_WITHIN, Shared, connect};
use super::view::View;
use super::{Run, complete, operator, trace};
use crate::history;
use anyhow::Context as _;
use ottla_client::{Client, ClientError, ConfigChange, HostPort};
use ottla_proto::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);

const CLEANER_OPTIONS: [(&str, &str); 2] =
    [("log_cleaner_backoff_ms", "300"), ("log_cleaner_key_map_bytes", "1048576")];

/// Runs an application, which returns the summary of the run. It starts the faults with
/// `Shared::begun`.
pub(super) fn simulate(
    seed: u64,
    mut cluster: super::cluster::Cluster,
    windows: Vec<Window>,
    application: impl AsyncFnOnce(&Shared) -> anyhow::Result<String> + 'static,
) -> anyhow::Result<Run> {
    let name = format!("simulation of seed {seed}");
    let shared = Arc::new(Shared::new(history::Run { name, ..history::Run::default() }));
    let (handle, summary) = (Handle(Arc::clone(&shared)), Rc::new(RefCell::new(String::new())));
    let result = Rc::clone(&summary);
    cluster.client(async move {
        let summary = Box::pin(application(&shared)).await;
        result.replace(summary.map_err(|error| format!("{error:#}"))?);
        Ok(())
    });
    // The faults name their nodes, so they need neither roles nor an operator.
    let (view, (desk, _)) = (Mutex::new(View::default()), operator::desk());
    let stage = Stage { view: &view, handle: &handle, desk: &desk };
    let run = complete(seed, cluster, &stage, windows, Resolver::Quick)?;
    Ok(Run { summary: summary.take(), ..run })
}

/// Draws a fault for `clusters` clusters of `nodes` nodes each.
pub(super) fn window(rng: &mut StdRng, nodes: u64, clusters: u64) -> Window {
    let lasts = Duration::from_millis(rng.random_range(WINDOW_MS.0..=WINDOW_MS.1));
    let all = clusters * nodes;
    let id = |index: u64| index / nodes * SECOND_CLUSTER + index % nodes + 1;
    let index = rng.random_range(0..all);
    let (one, other) = (id(index), id((index + rng.random_range(1..all)) % all));
    let (who, seed) = (Target::Node(one), rng.random());
    let fault = match rng.random_range(0..16) {
        0..3 => Fault::Kill { who },
        3..6 => Fault::PowerLoss { who, seed },
        6 => Fault::PowerLossOfAll { seed, apart_ms: 0 },
        7..9 => Fault::Pause { who },
        9 => Fault::Stop { who },
        10 => Fault::Isolate { who },
        11 => Fault::Cut { one, other },
        // Clients still reach the node, which may believe that it leads.
        12 => Fault::Split { side: 1 << (one - 1) },
        13 => Fault::Resets { who, every_ms: rng.random_range(50..=1_000) },
        // Between two clusters, or within one.
        _ => Fault::Split { side: (1 << (all / 2)) - 1 },
    };
    Window { fault, lasts }
}

pub(super) async fn client_of(nodes: RangeInclusive<u64>) -> Result<Client, ClientError> {
    let bootstrap: Vec<_> = nodes.map(|node| HostPort::new(name(node), GRPC_PORT)).collect();
    connect(&bootstrap).await
}

/// Gives a cluster small internal topics and frequent compaction.
pub(super) async fn prepare(nodes: RangeInclusive<u64>, replicas: u32) -> anyhow::Result<Client> {
    let client = client_of(nodes).await?;
    for topic in [GROUPS_TOPIC, TRANSACTIONS_TOPIC] {
        created(&client, topic, 1).await?;
    }
    let majority = (replicas / 2 + 1).to_string();
    let options = CLEANER_OPTIONS.into_iter().chain([("min.insync.replicas", &*majority)]);
    let set = options.map(|(option, value)| (option.to_owned(), value.to_owned())).collect();
    client.admin().alter_config(ConfigChange { set, ..ConfigChange::default() }).await?;
    Ok(client)
}

pub(super) async fn retry<T>(
    what: &'static str,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + HEALED_WITHIN;
    loop {
        match Box::pin(attempt()).await {
            Err(error) if Instant::now() < deadline => trace::told(&format!("{what}: {error:#}")),
            result => return result.context(what),
        }
        sleep(POLL_INTERVAL).await;
    }
}
