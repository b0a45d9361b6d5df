//! Work queues through faults, in random combinations with filters, transactions, compaction,
//! retention, added partitions, topic re-creation, redrives, tiering and a tiny size limit. Beside
//! them, two queues have slow, stalled and failing workers and receivers.

mod accounts;
mod declarations;
mod isolation;
mod ledger;
mod participants;
mod workload;

use super::application;
use super::bucket::Bucket;
use super::cluster::Cluster;
use super::network::Links;
use super::{Options, Run};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cleanup {
    Never,
    Compaction,
    Retention,
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    nodes: u64,
    /// With five, two nodes may be damaged.
    replicas: u32,
    cleanup: Cleanup,
    is_ordered: bool,
    is_compressed: bool,
    is_tiered: bool,
    /// Workers start only after the last fault, so the jobs must survive as a backlog.
    has_backlog: bool,
    max_message_bytes: usize,
    /// The run starts at a feature level that stores all counters.
    checks_isolation: bool,
}

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let mut rng = StdRng::seed_from_u64(seed);
    let plan = Plan {
        nodes: options.nodes.unwrap_or(5),
        replicas: if options.nodes.unwrap_or(5) == 5 && seed % 5 < 2 { 5 } else { 3 },
        cleanup: [Cleanup::Never, Cleanup::Compaction, Cleanup::Retention][(seed % 3) as usize],
        checks_isolation: options.level >= ottla_metadata::records::FeatureLevel::JOB_TIMING,
        is_ordered: rng.random(),
        is_compressed: rng.random(),
        has_backlog: rng.random_ratio(1, 4),
        max_message_bytes: rng.random_range(600..4_000),
        is_tiered: options.tiered || seed % 4 == 2,
    };
    let mut windows =
        (0..options.windows).map(|_| application::window(&mut rng, plan.nodes, 1)).collect();
    let victim = rng.random_range(1..=plan.nodes);
    super::plan::add_damage(seed, &mut windows, Some(victim), plan.replicas as usize / 2);
    let bucket = plan.is_tiered.then(|| Bucket::new(seed));
    let cluster = Cluster::new(
        seed,
        plan.nodes,
        super::plan::Timeouts::new(super::plan::lag_ms(seed), &[]),
        Links::PLAIN,
        bucket,
        options.level,
        dir,
    )?;
    application::simulate(seed, cluster, windows, async move |shared| {
        Ok(format!("{plan:?}, {}", workload::run(shared, plan, rng).await?))
    })
}
