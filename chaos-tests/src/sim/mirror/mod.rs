//! Two clusters, of which the second mirrors the first through faults on both sides. The run ends
//! with a planned promotion, a forced one, or a reversal.

pub(super) mod checks;
pub(super) mod migration;
mod plan;
pub(super) mod workload;

use super::cluster::Cluster;
use super::network::Links;
use super::{Options, Run, application};
use plan::Plan;
use tempfile::TempDir;

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let plan = Plan::draw(seed, options.nodes, options.windows);
    let lag_ms = super::plan::lag_ms(seed);
    let mut cluster = Cluster::new(
        seed,
        plan.nodes,
        super::plan::Timeouts::new(lag_ms, &[]),
        Links::PLAIN,
        None,
        options.level,
        dir,
    )?;
    for node in plan.target() {
        cluster.add(node)?;
    }
    application::simulate(seed, cluster, plan.windows.clone(), async move |shared| {
        Ok(format!("{:?}, {} records compared", plan.ending, migration::run(shared, &plan).await?))
    })
}
