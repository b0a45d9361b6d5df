//! Whole clusters are lost, several times in a run, while single nodes crash. There is one oracle:
//! the result equals the source, or the command has said how it differs.

mod failover;
mod queue;
mod restore;
mod site;

use super::bucket::Bucket;
use super::cluster::Cluster;
use super::network::Links;
use super::plan::{Timeouts, lag_ms};
use super::{Options, Run, application};
use futures::FutureExt as _;
use site::Site;
use std::sync::atomic::Ordering::Relaxed;
use tempfile::TempDir;

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let nodes = options.nodes.unwrap_or(if seed % 5 == 4 { 5 } else { 3 });
    let is_tiered = !options.mirror || seed % 3 == 2;
    let (timeouts, bucket) =
        (Timeouts::new(lag_ms(seed), &[]), is_tiered.then(|| Bucket::new(seed)));
    let cluster = Cluster::new(seed, nodes, timeouts, Links::PLAIN, bucket, options.level, dir)?;
    let site = Site {
        control: cluster.control.clone(),
        nodes: 1..=nodes,
        is_tiered,
        schemas: Default::default(),
    };
    let rounds = options.windows.div_ceil(2);
    application::simulate(seed, cluster, Vec::new(), async move |shared| {
        site.create_topics().boxed_local().await?;
        shared.begun.store(true, Relaxed);
        match options.mirror {
            true => failover::run(site, rounds).boxed_local().await,
            false => restore::run(site, rounds).boxed_local().await,
        }
    })
}
