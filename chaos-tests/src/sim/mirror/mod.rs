//! Two clusters, of which the second mirrors the first through faults on both sides. The run ends
//! with a planned promotion, a forced one, or a reversal.

mod checks;
mod migration;
mod plan;
mod workload;

use super::cluster::Cluster;
use super::faults::Stage;
use super::load::Handle;
use super::network::{Links, Resolver};
use super::shared::Shared;
use super::view::View;
use super::{Options, Run, complete, operator};
use crate::history;
use parking_lot::Mutex;
use plan::Plan;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use tempfile::TempDir;

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let plan = Plan::draw(seed, options.nodes, options.windows);
    let lag_ms = super::plan::lag_ms(seed);
    let mut cluster = Cluster::new(seed, plan.nodes, lag_ms, Links::PLAIN, dir)?;
    for node in plan.target() {
        cluster.add(node)?;
    }
    let name = format!("mirror simulation of seed {seed}");
    let shared = Arc::new(Shared::new(history::Run { name, ..history::Run::default() }));
    let (handle, windows, ending) =
        (Handle(Arc::clone(&shared)), plan.windows.clone(), plan.ending);
    let compared = Rc::new(Cell::new(0));
    let count = Rc::clone(&compared);
    cluster.client(async move {
        let result = Box::pin(migration::run(&shared, &plan)).await;
        count.set(result.map_err(|error| format!("{error:#}"))?);
        Ok(())
    });
    // The faults name their nodes, so they need neither roles nor an operator.
    let (view, (desk, _)) = (Mutex::new(View::default()), operator::desk());
    let stage = Stage { view: &view, handle: &handle, desk: &desk };
    let run = complete(seed, cluster, &stage, windows, Resolver::Quick)?;
    Ok(Run { summary: format!("{ending:?}, {} records compared", compared.get()), ..run })
}
