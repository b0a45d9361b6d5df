//! `ottla cluster rebalance`: gives each node its share of replicas and leaders.

use crate::connection::Connection;
use crate::moves::{self, Plan};
use anyhow::Context as _;
use ottla_cli::output::{self, Format, count};
use serde_json::json;

/// Spread replicas evenly across nodes, for example after adding a node.
///
/// Moves as few replicas as possible, 20 partitions at a time, and never reduces the number of
/// racks that a partition spans. Partitions stay available for reads and writes. The command is
/// safe to interrupt and rerun, and fails if no data is copied within --timeout. The
/// `reassignment_bytes_per_second` option throttles the copying.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster rebalance --dry-run
  ottla cluster rebalance
  ottla cluster rebalance --without 3    # move replicas off a lost node
  ottla cluster config --set reassignment_bytes_per_second=50000000")]
pub(crate) struct Rebalance {
    /// Move all replicas off this node. May be repeated.
    #[arg(long, value_name = "NODE")]
    without: Vec<u64>,

    /// Show the planned moves without starting them.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Rebalance) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let nodes = moves::candidates(admin.cluster_info().await?.nodes, &args.without)?;
    let topics = admin.list_topics().await?.into_iter().map(|topic| topic.name);
    let before = moves::places(&admin, &topics.collect::<Vec<_>>()).await?;
    let mut plan = Plan::new(&nodes, before.clone());
    plan.balance().context("there are fewer nodes than replicas of a partition")?;
    let moves = moves::changes(before, &plan);
    let format = args.connection.format;
    if format == Format::Text && !moves.is_empty() {
        output::line(&moves::text(&moves))?;
    }
    if !args.dry_run {
        moves::carry_out(&admin, &moves, args.connection.timeout).await?;
    }
    match format {
        Format::Json => {
            output::json(&json!({ "moves": moves::to_json(&moves), "done": !args.dry_run }))?;
        }
        Format::Text if moves.is_empty() => output::line("the nodes are already balanced")?,
        Format::Text => {
            let what = if args.dry_run { "would move" } else { "moved" };
            output::line(&format!("{} {what}", count(moves.len() as u64, "partition")))?;
        }
    }
    Ok(())
}
