//! `ottla cluster autopilot` and `ottla cluster maintenance`.

use crate::connection::Connection;
use crate::moves;
use ottla_cli::output::{count, time};
use ottla_client::v1;
use ottla_input::{duration, length};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Show or configure automatic healing and balancing.
///
/// Lists the moves that are running, planned or blocked, with their reasons.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster autopilot
  ottla cluster autopilot on
  ottla cluster autopilot --heal-after 1h")]
pub(crate) struct Autopilot {
    /// Set the mode. Moves that an operator requests run in every mode.
    #[arg(value_enum)]
    mode: Option<Mode>,

    /// Set how long a replica must be unavailable before it is rebuilt elsewhere.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    heal_after: Option<Duration>,

    /// Set how long the same nodes must run before balancing starts.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    balance_after: Option<Duration>,

    /// Let the autopilot balance the partitions of this topic that were placed by hand.
    #[arg(long, value_name = "TOPIC")]
    unpin: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Mode {
    /// Neither heal nor balance.
    Off,
    /// Only list the moves that `on` would start.
    Advise,
    /// Heal and balance.
    On,
}

/// Postpone the rebuilding of one node's replicas, for a planned outage.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster maintenance 3 --for 2h
  ottla cluster maintenance 3 --end")]
pub(crate) struct Maintenance {
    /// Node ID.
    node: u64,

    /// How long the maintenance lasts, from now.
    #[arg(long = "for", value_name = "DURATION", value_parser = duration, required_unless_present = "end")]
    duration: Option<Duration>,

    /// End the maintenance now.
    #[arg(long, conflicts_with = "duration")]
    end: bool,

    #[command(flatten)]
    connection: Connection,
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

pub(super) async fn run(args: Autopilot) -> anyhow::Result<()> {
    let mode = match args.mode {
        None => v1::AutopilotMode::Unspecified,
        Some(Mode::Off) => v1::AutopilotMode::Off,
        Some(Mode::Advise) => v1::AutopilotMode::Advise,
        Some(Mode::On) => v1::AutopilotMode::On,
    };
    let request = v1::AlterAutopilotRequest {
        mode: mode.into(),
        heal_after_ms: args.heal_after.map(millis),
        balance_after_ms: args.balance_after.map(millis),
        unpin_topic: args.unpin,
        ..Default::default()
    };
    alter_and_print(&args.connection, request).await
}

pub(super) async fn maintain(args: &Maintenance) -> anyhow::Result<()> {
    let request = v1::AlterAutopilotRequest {
        maintenance_node_id: Some(args.node),
        maintenance_ms: args.duration.map_or(0, millis),
        ..Default::default()
    };
    alter_and_print(&args.connection, request).await
}

async fn alter_and_print(
    connection: &Connection,
    request: v1::AlterAutopilotRequest,
) -> anyhow::Result<()> {
    let admin = connection.client().await?.admin();
    if request != Default::default() {
        admin.alter_autopilot(request).await?;
    }
    let status = admin.describe_autopilot().await?;
    Ok(connection.format.print(|| text(&status), || to_json(&status))?)
}

fn mode_name(status: &v1::DescribeAutopilotResponse) -> String {
    status.mode().as_str_name().trim_start_matches("AUTOPILOT_MODE_").to_lowercase()
}

fn text(status: &v1::DescribeAutopilotResponse) -> String {
    let (heal, balance) = (length(status.heal_after_ms), length(status.balance_after_ms));
    let mut lines = vec![format!(
        "autopilot: {} (heal after {heal}, balance after {balance})",
        mode_name(status)
    )];
    if status.mode() == v1::AutopilotMode::Advise {
        lines
            .push("healing and balancing start only after `ottla cluster autopilot on`".to_owned());
    }
    for (node, until_ms) in BTreeMap::from_iter(&status.maintenance_until_ms) {
        lines.push(format!("node {node} is in maintenance until {}", time(*until_ms)));
    }
    for (topic, pinned) in BTreeMap::from_iter(&status.pinned_partitions) {
        lines.push(format!("topic {topic} has {}", count((*pinned).into(), "pinned partition")));
    }
    for (topic, factor) in BTreeMap::from_iter(&status.target_factors) {
        lines.push(format!("topic {topic} is changing to replication factor {factor}"));
    }
    if status.is_rebalancing {
        lines.push("a requested rebalance is unfinished".to_owned());
    }
    if !status.balance_obstacle.is_empty() {
        lines.push(format!("balancing waits: {}", status.balance_obstacle));
    }
    lines.push(match &status.moves[..] {
        [] => "no moves are running or planned".to_owned(),
        all => format!("\n{}\n{}", moves::text(all), moves::summary(all)),
    });
    lines.join("\n")
}

fn to_json(status: &v1::DescribeAutopilotResponse) -> Value {
    json!({
        "mode": mode_name(status),
        "heal_after_ms": status.heal_after_ms,
        "balance_after_ms": status.balance_after_ms,
        "maintenance_until_ms": status.maintenance_until_ms,
        "pinned_partitions": status.pinned_partitions,
        "target_factors": status.target_factors,
        "rebalancing": status.is_rebalancing,
        "balance_obstacle": (!status.balance_obstacle.is_empty()).then_some(&status.balance_obstacle),
        "moves": moves::to_json(&status.moves),
    })
}
