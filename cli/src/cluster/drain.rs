//! `ottla cluster drain`: moves all replicas off a node, so that it can be removed.

use crate::connection::Connection;
use crate::moves::StallDetector;
use anyhow::Context as _;
use ottla_cli::failure::diagnose;
use ottla_cli::output::count;
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Admin, ClientError, v1};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::Duration;

/// How often the number of remaining replicas is polled.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Move all replicas off a node so that it can be removed.
///
/// The cluster moves the replicas in the background, a few at a time, and assigns no new ones to
/// the node. This command waits until none remain and reports progress on standard error. It is
/// safe to interrupt and rerun. If nothing is copied within --timeout, the command stops
/// waiting, but the drain continues.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster drain 4 && ottla cluster remove 4
  ottla cluster drain 4 --no-wait
  ottla cluster drain 4 --status
  ottla cluster drain 4 --cancel")]
pub(crate) struct Drain {
    /// Node ID.
    node: u64,

    /// Show progress without starting a drain.
    #[arg(long)]
    status: bool,

    /// Cancel the drain and revert moves in progress, except those whose new replica is needed.
    #[arg(long, conflicts_with = "status")]
    cancel: bool,

    /// Start the drain and exit without waiting for it to finish.
    #[arg(long, conflicts_with_all = ["status", "cancel"])]
    no_wait: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Drain) -> anyhow::Result<ExitCode> {
    let admin = args.connection.client().await?.admin();
    if args.cancel {
        let answer = admin.drain_node(args.node, true).await?;
        let text = || cancelled_text(args.node, &answer);
        args.connection.format.print(text, || {
            json!({
                "node": args.node, "changed": answer.changed, "draining": false,
                "replicas": answer.replicas, "taken_back": answer.taken_back,
            })
        })?;
        return Ok(ExitCode::SUCCESS);
    }
    if !args.status {
        admin.drain_node(args.node, false).await?;
    }
    let mut node = look(&admin, args.node).await?;
    let waits = !args.status && !args.no_wait;
    let mut done = true;
    if waits {
        (node, done) = wait(&admin, node, args.connection.timeout).await?;
    }
    args.connection.format.print(|| status_text(&node), || status_json(&node))?;
    if !done {
        let timeout = args.connection.timeout;
        diagnose(&format!(
            "ottla: nothing was copied off node {} for {timeout:?}: the drain continues; `ottla \
             cluster autopilot` shows what is blocking it",
            args.node
        ));
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

async fn look(admin: &Admin, node: u64) -> anyhow::Result<v1::ClusterNode> {
    let info = admin.cluster_info().await?;
    let found = info.nodes.into_iter().find(|known| known.node_id == node);
    found.with_context(|| {
        format!("node {node} is not part of this cluster: `ottla cluster info` lists its nodes")
    })
}

/// Polls until no replica is left, or until there was no progress for too long. A failed poll
/// is repeated.
async fn wait(
    admin: &Admin,
    mut node: v1::ClusterNode,
    patience: Duration,
) -> anyhow::Result<(v1::ClusterNode, bool)> {
    let mut stalls = StallDetector::new();
    let at_first = u64::from(node.replicas);
    let progress = Progress::new(Unit::Things("replicas"), Some(at_first), true);
    while node.replicas > 0 {
        if stalls.idle_time(admin, node.replicas as usize).await > patience {
            return Ok((node, false));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
        match look(admin, node.node_id).await {
            Ok(now) if !now.draining => {
                anyhow::bail!("the drain of node {} was cancelled", node.node_id)
            }
            Ok(now) => {
                if now.replicas != node.replicas {
                    progress.set(at_first.saturating_sub(u64::from(now.replicas)));
                    if !progress.is_shown() {
                        diagnose(&format!("ottla: {}", status_text(&now)));
                    }
                }
                node = now;
            }
            Err(error) if error.is::<ClientError>() => diagnose(&format!("ottla: {error}")),
            Err(error) => return Err(error),
        }
    }
    Ok((node, true))
}

fn status_text(node: &v1::ClusterNode) -> String {
    let id = node.node_id;
    let (replicas, leaving) = (count(node.replicas.into(), "replica"), node.leaving_replicas);
    match (node.draining, node.replicas) {
        (false, _) => format!("node {id} is not being drained; it has {replicas}"),
        (true, 0) => {
            format!("node {id} is drained: it can be removed with `ottla cluster remove {id}`")
        }
        (true, _) => format!("node {id} has {replicas} left, {leaving} being moved"),
    }
}

fn status_json(node: &v1::ClusterNode) -> Value {
    json!({
        "node": node.node_id,
        "draining": node.draining,
        "drained": node.draining && node.replicas == 0,
        "replicas": node.replicas,
        "leaving_replicas": node.leaving_replicas,
    })
}

fn cancelled_text(node: u64, answer: &v1::DrainNodeResponse) -> String {
    let (replicas, taken_back) = (answer.replicas, answer.taken_back);
    if answer.changed {
        format!("node {node} accepts replicas again; it has {replicas}, {taken_back} taken back")
    } else {
        format!("node {node} was not being drained; it has {}", count(replicas.into(), "replica"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_is_told() {
        let mut node = v1::ClusterNode {
            node_id: 4,
            draining: true,
            replicas: 7,
            leaving_replicas: 2,
            ..v1::ClusterNode::default()
        };
        assert_eq!(status_text(&node), "node 4 has 7 replicas left, 2 being moved");
        assert_eq!(status_json(&node)["drained"], false);
        node.replicas = 0;
        assert!(status_text(&node).ends_with("`ottla cluster remove 4`"));
        assert_eq!(status_json(&node)["drained"], true);
        node.draining = false;
        assert_eq!(status_json(&node)["drained"], false, "nobody asked for it");
    }
}
