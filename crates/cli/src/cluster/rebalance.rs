//! `ottla cluster rebalance`: gives each node its share of replicas and leaders.

use crate::connection::Connection;
use crate::moves::{self, Plan};
use anyhow::Context as _;
use ottla_cli::output::{self, Format, count};
use serde_json::json;

/// Move partitions so that each node has its share of them, such as after one was added.
///
/// As few replicas as possible move, 20 partitions at a time, and none to fewer racks than
/// before. Partitions are written and read meanwhile. It may be stopped and started again at will,
/// and gives up when nothing was copied for --timeout. The option
/// `reassignment_bytes_per_second` limits what it copies.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster rebalance --dry-run
  ottla cluster rebalance
  ottla cluster rebalance --without 3    # it is lost: others take its replicas
  ottla cluster config --set reassignment_bytes_per_second=50000000")]
pub(crate) struct Rebalance {
    /// Leave this node without replicas. May be repeated.
    #[arg(long, value_name = "NODE")]
    without: Vec<u64>,

    /// Show what would move, and move nothing.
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
        Format::Text if moves.is_empty() => output::line("each node has its share already")?,
        Format::Text => {
            let what = if args.dry_run { "would move" } else { "moved" };
            output::line(&format!("{} {what}", count(moves.len() as u64, "partition")))?;
        }
    }
    Ok(())
}
