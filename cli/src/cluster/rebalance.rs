//! `ottla cluster rebalance`: gives each node its share of replicas and leaders.

use crate::connection::Connection;
use crate::moves;
use ottla_cli::output::{self, Format, count};
use ottla_client::v1::{
    self,
    start_moves_request::{self, Goal},
};
use serde_json::json;

/// Balance replicas and leaders now, whatever the mode of the autopilot.
///
/// Unlike the autopilot, it also moves partitions that were placed by hand. It never reduces the
/// number of racks that a partition spans, and partitions stay available. The cluster finishes the
/// moves even if the command is interrupted, or fails because nothing was copied within --timeout. The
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

    /// End an unfinished rebalance.
    #[arg(long, conflicts_with_all = ["without", "dry_run"])]
    cancel: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Rebalance) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let format = args.connection.format;
    if args.cancel {
        admin
            .alter_autopilot(v1::AlterAutopilotRequest {
                cancel_rebalance: true,
                ..Default::default()
            })
            .await?;
        return Ok(format.print(
            || "no rebalance is requested now".to_owned(),
            || json!({ "rebalancing": false }),
        )?);
    }
    let goal = Goal::Rebalance(start_moves_request::Rebalance { without: args.without.clone() });
    let started = admin.start_moves(goal.clone(), args.dry_run).await?;
    let moves = &started.moves;
    if format == Format::Text && !moves.is_empty() {
        output::line(&moves::text(moves))?;
    }
    if !args.dry_run {
        moves::wait(&admin, &goal, &started, args.connection.timeout).await?;
    }
    match format {
        Format::Json => {
            output::json(&json!({ "moves": moves::to_json(moves), "done": !args.dry_run }))?;
        }
        Format::Text if moves.is_empty() => output::line("no move would improve the balance")?,
        Format::Text => {
            let what = if args.dry_run { "would move" } else { "moved" };
            output::line(&format!("{} {what}", count(moves.len() as u64, "partition")))?;
        }
    }
    Ok(())
}
