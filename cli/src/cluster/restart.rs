//! `ottla cluster restart-check`: what a restart of a node would interrupt now, and whether a
//! restarted node has fully recovered.
//!
//! Not its job: restarting nodes, or other problems of the cluster (`health`).

use super::{HEALTH_PATIENCE, WATCH_INTERVAL, WATCH_PATIENCE, name};
use crate::connection::Connection;
use crate::unconfirmed::may_pass;
use anyhow::Context as _;
use futures::future::select_ok;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format, count};
use ottla_client::v1::CheckRestartResponse;
use ottla_client::{ClientError, HostPort};
use ottla_proto::health::abbreviate;
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long `--service` tolerates an unreachable cluster. An election takes less.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(7);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A load balancer may still send some connections to a dead node.
const CONNECT_ATTEMPTS: usize = 8;

/// Check whether a node is safe to stop, or has recovered after a restart.
///
/// By default, exits with 1 if stopping the node would leave a partition without a leader, cause
/// acks=all writes that currently succeed to be rejected, or cost the metadata quorum its majority.
/// With --after, exits with 1 unless the node is registered, has regained its vote, and has all its
/// replicas in sync. Intended for rolling restart scripts.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster restart-check 2 && systemctl restart ottla  # on its host
  ottla cluster restart-check 2 --after --wait --timeout 10m
  ottla cluster restart-check --wait    # check the node on this host")]
pub(crate) struct RestartCheck {
    /// Node ID. Default: the first node in --bootstrap that responds.
    #[arg(value_name = "NODE")]
    node: Option<u64>,

    /// Check that the restarted node has fully recovered.
    #[arg(long)]
    after: bool,

    /// Retry every second until the check passes. Exit with 1 after --timeout, or immediately if
    /// waiting cannot help, as when the node holds a partition's only replica.
    #[arg(long)]
    wait: bool,

    /// With --wait: a load balancer of the ready nodes, such as a Kubernetes Service. Exit with 1
    /// once it or the controller has been unreachable for 7 s, as when the cluster is being deleted.
    #[arg(long, value_name = "HOST:PORT", requires = "wait", conflicts_with = "after")]
    service: Option<HostPort>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &RestartCheck) -> anyhow::Result<ExitCode> {
    if !args.wait {
        return poll(args).await;
    }
    // Callers such as supervisors rely on `--timeout`.
    timeout(args.connection.timeout, poll(args)).await.unwrap_or_else(|_| {
        diagnose("ottla: the check did not succeed within --timeout");
        Ok(ExitCode::FAILURE)
    })
}

/// Checks once, or repeats until the answer is good.
async fn poll(args: &RestartCheck) -> anyhow::Result<ExitCode> {
    let mut connection = args.connection.clone();
    connection.timeout =
        connection.timeout.min(if args.wait { WATCH_PATIENCE } else { HEALTH_PATIENCE });
    let (mut printed, mut reached_at) = (None, Instant::now());
    loop {
        let response = check(args.node, &connection).await;
        let has_controller = response.is_ok();
        let (passed, may_pass, report) = match response {
            Ok(check) if args.after => (check.recovered, true, render(args, &check)),
            Ok(check) => (check.safe, check.may_pass, render(args, &check)),
            Err(error) if !may_pass(&error) => return Err(error.into()),
            Err(error) if !args.wait => {
                return Err(error).context(
                    "the impact of a restart is unknown without a controller; do not stop any node",
                );
            }
            // The restarting node may be the only one in the bootstrap list.
            Err(error) => (false, true, error.to_string()),
        };
        if printed.as_ref() != Some(&report) {
            output::line(&report)?;
            printed = Some(report);
        }
        if passed || !args.wait || !may_pass {
            return Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        if let Some(service) = &args.service {
            if has_controller && accepts_connections(service).await {
                reached_at = Instant::now();
            }
            anyhow::ensure!(
                reached_at.elapsed() < OUTAGE_TIMEOUT,
                "waiting will not help: {service} or the controller is unreachable"
            );
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

pub(crate) async fn accepts_connections(service: &HostPort) -> bool {
    let connect = |_| Box::pin(TcpStream::connect((service.host(), service.port())));
    matches!(
        timeout(CONNECT_TIMEOUT, select_ok((0..CONNECT_ATTEMPTS).map(connect))).await,
        Ok(Ok(_))
    )
}

async fn check(
    node: Option<u64>,
    connection: &Connection,
) -> Result<CheckRestartResponse, ClientError> {
    let admin = connection.client().await?.admin();
    let node = match node {
        Some(node) => node,
        None => admin.local_cluster_info().await?.header.unwrap_or_default().node_id,
    };
    admin.check_restart(node).await
}

fn render(args: &RestartCheck, check: &CheckRestartResponse) -> String {
    match (args.after, args.connection.format) {
        (false, Format::Text) => impact_text(check),
        (false, Format::Json) => impact_json(check).to_string(),
        (true, Format::Text) => recovery_text(check),
        (true, Format::Json) => recovery_json(check).to_string(),
    }
}

pub(crate) fn impact_text(check: &CheckRestartResponse) -> String {
    if check.safe {
        return format!("node {} can be restarted without loss of availability", check.node_id);
    }
    let mut lines = vec![format!("while node {} is down", check.node_id)];
    let partitions = [
        ("would have no leader", &check.without_leader),
        ("would reject acks=all writes", &check.without_min_isr),
    ];
    for (what, refs) in partitions {
        if !refs.is_empty() {
            let partitions = count(refs.len() as u64, "partition");
            lines.push(format!("  {partitions} {what}: {}", abbreviate(refs.iter().map(name))));
        }
    }
    if check.without_quorum {
        lines.push("  the metadata quorum would have no majority".to_owned());
    }
    if !check.may_pass {
        lines.push("  waiting will not help: no replica or voter is missing".to_owned());
    }
    lines.join("\n")
}

fn impact_json(check: &CheckRestartResponse) -> Value {
    json!({
        "node": check.node_id,
        "safe": check.safe,
        "without_leader": check.without_leader.iter().map(name).collect::<Vec<_>>(),
        "without_min_isr": check.without_min_isr.iter().map(name).collect::<Vec<_>>(),
        "without_quorum": check.without_quorum,
        "may_pass": check.may_pass,
    })
}

fn recovery_text(check: &CheckRestartResponse) -> String {
    let CheckRestartResponse { node_id, replicas, behind, .. } = check;
    if check.recovered {
        let replicas = count(u64::from(*replicas), "replica");
        return format!("node {node_id} is back: {replicas}, all in sync");
    }
    let mut lines = vec![format!("node {node_id} is not back yet")];
    if !check.active {
        lines.push("  it is still fenced by the controller".to_owned());
    } else if !check.serves {
        lines.push("  it is starting: its logs are not open yet".to_owned());
    }
    if !check.in_quorum {
        lines.push("  the metadata quorum has no contact with it".to_owned());
    }
    if !behind.is_empty() {
        let count = behind.len();
        lines.push(format!(
            "  {count} of {replicas} replicas not in sync: {}",
            abbreviate(behind.iter().map(name))
        ));
    }
    lines.join("\n")
}

fn recovery_json(check: &CheckRestartResponse) -> Value {
    json!({
        "node": check.node_id,
        "back": check.recovered,
        "active": check.active,
        "serves": check.serves,
        "in_quorum": check.in_quorum,
        "replicas": check.replicas,
        "behind": check.behind.iter().map(name).collect::<Vec<_>>(),
    })
}
