//! Lookups by time, `read_committed` reads, retention, compaction and uploads, while the index files of
//! all nodes are damaged between other faults.

use super::application::{self, POLL_INTERVAL, prepare, retry};
use super::bucket::Bucket;
use super::cluster::Cluster;
use super::network::Links;
use super::plan::{Fault, Timeouts, WINDOW_MS, Window, add_damage, add_upgrade, lag_ms};
use super::shared::{HEALED_WITHIN, Shared};
use super::{Options, Run, trace};
use crate::backfill::{Backfill, MIN_ROUNDS, WrongResult};
use crate::tiering;
use anyhow::Context as _;
use futures::FutureExt as _;
use ottla_metadata::records::FeatureLevel;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// Follows each damage, so that the clients meet it.
const CALM: Window = Window { fault: Fault::Calm, lasts: Duration::from_secs(3) };

const ROUNDS_PER_CHECK: usize = 3;

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let mut rng = StdRng::seed_from_u64(seed);
    let (nodes, is_tiered) = (options.nodes.unwrap_or(3), options.tiered || seed % 4 == 3);
    let episode = |_| {
        let fault = Fault::IndexDamage { restarts: rng.random(), seed: rng.random() };
        let damage = Window { fault, lasts: Duration::from_millis(WINDOW_MS.0) };
        [damage, CALM, application::window(&mut rng, nodes, 1)]
    };
    let mut windows = Vec::from_iter((0..options.windows).flat_map(episode));
    if options.level < FeatureLevel::NEWEST {
        add_upgrade(seed, &mut windows);
    }
    add_damage(seed, &mut windows, Some(rng.random_range(1..=nodes)), 1);
    let (bucket, timeouts) =
        (is_tiered.then(|| Bucket::new(seed)), Timeouts::new(lag_ms(seed), &[]));
    let cluster = Cluster::new(seed, nodes, timeouts, Links::PLAIN, bucket, options.level, dir)?;
    application::simulate(seed, cluster, windows, async move |shared| {
        run(shared, nodes, is_tiered).boxed_local().await
    })
}

/// Keeps only the errors that no fault explains.
fn tolerate<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if !error.is::<WrongResult>() => {
            trace::told(&format!("backfill: {error:#}"));
            Ok(None)
        }
        result => result.map(Some),
    }
}

async fn run(shared: &Shared, nodes: u64, is_tiered: bool) -> anyhow::Result<String> {
    let client = prepare(1..=nodes, 3).boxed_local().await?;
    if is_tiered {
        tiering::enable(&client).await?;
    }
    let mut backfill = Backfill::new(&client, "backfill", ottla_host::wall_clock_ms());
    for topic in backfill.topics() {
        client.admin().create_topic(topic).await?;
    }
    while backfill.rounds() < MIN_ROUNDS {
        backfill.write().boxed_local().await?;
    }
    shared.begun.store(true, Relaxed);
    while !shared.over.load(Relaxed) {
        for _ in 0..ROUNDS_PER_CHECK {
            tolerate(backfill.write().boxed_local().await)?;
        }
        tolerate(backfill.check().boxed_local().await)?;
        sleep(POLL_INTERVAL).await;
    }
    retry("writing", async || backfill.write().await).await?;
    let (events, values) = check_until(&backfill, |_| true).await?;
    retry("enabling deletions", async || backfill.start_deleting().await).await?;
    // An object with a recent record keeps all of its events.
    let is_done = |left: (u64, u64)| (left.0 < events || is_tiered) && left.1 < values;
    let left = check_until(&backfill, is_done).await.context("deleting")?;
    Ok(format!(
        "{} of {events} events retained, {} of {values} values compacted",
        left.0,
        values - left.1
    ))
}

async fn check_until(
    backfill: &Backfill,
    is_done: impl Fn((u64, u64)) -> bool,
) -> anyhow::Result<(u64, u64)> {
    let checks = async {
        loop {
            if let Some(left) =
                tolerate(backfill.check().boxed_local().await)?.filter(|it| is_done(*it))
            {
                return Ok(left);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(HEALED_WITHIN, checks).await?
}
