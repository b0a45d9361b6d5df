//! Cluster membership: adds voters, removes nodes, replaces disks.

use crate::connection::Connection;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format, count, list, table};
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{Admin, ClientError};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a node that is gone may still count as running.
const STOPPED_PATIENCE: Duration = Duration::from_secs(10);

/// How long a node that was just started may take to register.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between attempts.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// Promote a node to a voter in the metadata quorum.
///
/// A node started with the addresses of existing nodes joins as a learner and hosts partitions
/// without this command. This command promotes it to a voter once it has caught up. The quorum has
/// at most five voters. Use three or five: an even number tolerates no more failures than the odd
/// number below it.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster add 4
  ottla cluster add 4 --timeout 5m        # wait for it to catch up")]
pub(crate) struct Add {
    /// Node ID.
    node: u64,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// Permanently remove a node from the cluster.
///
/// Fails while the node has replicas; move them first with `ottla cluster drain`. The node is
/// removed from the quorum, then unregistered, and its data directory is retired. If restarted with
/// that directory, the node reports that it was removed and exits. With an empty directory, the
/// same ID joins as a new node.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster remove 4
  ottla cluster remove 4 --force          # dead node that still has replicas")]
pub(crate) struct Remove {
    /// Node ID.
    node: u64,

    /// For a dead node that still has replicas: remove it from the quorum and retire its data
    /// directory immediately. The node stays registered and keeps its replica assignments until
    /// `ottla cluster drain` moves them; then run this command again.
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// Retire the disk of a stopped node so that the node can rejoin with an empty one.
///
/// A voter that loses its disk also loses its Raft state, so the cluster rejects it. Run this
/// command first to remove the node from the voters. Then empty or replace its data directory, run
/// `ottla node format`, and start the node. It rejoins as a learner and copies all its replicas.
/// Once it has caught up, it becomes a voter again if its own configuration lists it as one;
/// otherwise, run `ottla cluster add`.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster replace-disk 3 && ottla node format --config node-3.toml")]
pub(crate) struct ReplaceDisk {
    /// Node ID.
    node: u64,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn add(args: &Add) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let deadline = Instant::now() + REGISTRATION_TIMEOUT.min(args.connection.timeout);
    let added = loop {
        match admin.add_voter(args.node).await {
            Err(error)
                if error.reason() == Some(ErrorReason::UnknownNode)
                    && Instant::now() < deadline =>
            {
                sleep(LOOK_AGAIN).await;
            }
            result => break result?,
        }
    };
    let how = if added.changed { "votes now" } else { "votes already" };
    let text = || format!("node {} {how}; voters {}", args.node, list(&added.voters));
    let json = || json!({ "node": args.node, "changed": added.changed, "voters": added.voters });
    args.connection.format.print(text, json)?;
    if added.changed && added.voters.len() % 2 == 0 {
        let (now, fewer) = (added.voters.len(), added.voters.len() - 1);
        diagnose(&format!("ottla: {now} voters tolerate no more failures than {fewer}"));
    }
    Ok(())
}

pub(super) async fn remove(args: &Remove) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let removed = admin.remove_node(args.node, args.force).await?;
    let (node, left) = (args.node, removed.remaining_replicas);
    match args.connection.format {
        Format::Json => output::json(&json!({
            "node": node, "removed": left == 0, "remaining_replicas": left,
            "voters": removed.voters,
        }))?,
        Format::Text if left == 0 => {
            output::line(&format!("node {node} is removed; voters {}", list(&removed.voters)))?;
        }
        Format::Text => output::line(&format!(
            "node {node} is no longer a voter and its disk is retired; its replicas, {left} in \
             all, keep it registered: move them with `ottla cluster drain {node}`, then remove \
             it again; voters {}",
            list(&removed.voters)
        ))?,
    }
    Ok(())
}

pub(super) async fn replace_disk(args: &ReplaceDisk) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let replaced = once_stopped(&admin, args.node).await?;
    let (node, voters) = (args.node, replaced.voters);
    let text = format!(
        "the disk of node {node} is retired. Start the node with a blank disk: its {} are copied \
         there. Voters: {}",
        count(replaced.replicas.into(), "replica"),
        list(&voters)
    );
    let json = || json!({ "node": node, "replicas": replaced.replicas, "voters": voters });
    Ok(args.connection.format.print(|| text, json)?)
}

/// Retires a node's disk. A node that has just stopped may still count as running: then it waits
/// until that is over. One that answers is refused at once.
async fn once_stopped(admin: &Admin, node: u64) -> Result<v1::ReplaceDiskResponse, ClientError> {
    let deadline = Instant::now() + STOPPED_PATIENCE;
    loop {
        let error = match admin.replace_disk(node).await {
            Err(error) if error.reason() == Some(ErrorReason::NodeInUse) => error,
            outcome => return outcome,
        };
        let mut nodes = admin.local_cluster_info().await?.nodes;
        nodes.retain(|one| one.node_id == node);
        let answers = admin.probe(nodes).await.iter().any(|probe| probe.answer.is_ok());
        if answers || Instant::now() >= deadline {
            return Err(error);
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// The quorum as text, one line per member.
pub(super) fn quorum_text(quorum: &Quorum) -> String {
    let quorum = match quorum {
        Ok(quorum) => quorum,
        Err(error) => return format!("the metadata quorum does not respond: {error}"),
    };
    let heading = ["MEMBER", "ROLE", "UP", "LAG"];
    let rows = quorum.members.iter().map(|member| {
        vec![
            member.node_id.to_string(),
            role(quorum, member).to_owned(),
            if member.up { "yes" } else { "no" }.to_owned(),
            member.lag.to_string(),
        ]
    });
    let change = if quorum.changing { "\na membership change is in progress" } else { "" };
    table(&heading, rows) + change
}

/// The quorum as JSON.
pub(super) fn quorum_json(quorum: &Quorum) -> Value {
    let quorum = match quorum {
        Ok(quorum) => quorum,
        Err(error) => return json!({ "error": error }),
    };
    let member = |member: &v1::QuorumMember| {
        json!({
            "node": member.node_id,
            "role": role(quorum, member),
            "up": member.up,
            "behind": member.lag,
        })
    };
    json!({
        "leader": quorum.leader_id,
        "term": quorum.term,
        "last_index": quorum.last_index,
        "changing": quorum.changing,
        "members": quorum.members.iter().map(member).collect::<Vec<_>>(),
    })
}

fn role(quorum: &v1::DescribeQuorumResponse, member: &v1::QuorumMember) -> &'static str {
    match (member.node_id == quorum.leader_id, member.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

/// The quorum as its leader sees it, or why that is unknown.
pub(super) type Quorum = Result<v1::DescribeQuorumResponse, String>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_shown_with_what_they_lack() {
        let member = |node_id, voter, up, lag| v1::QuorumMember { node_id, voter, up, lag };
        let quorum = v1::DescribeQuorumResponse {
            leader_id: 1,
            members: vec![member(1, true, true, 0), member(4, false, false, 70)],
            ..v1::DescribeQuorumResponse::default()
        };
        let text = quorum_text(&Ok(quorum.clone()));
        let rows: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[1], ["1", "leader", "yes", "0"]);
        assert_eq!(rows[2], ["4", "learner", "no", "70"]);
        assert_eq!(quorum_json(&Ok(quorum))["members"][1]["role"], "learner");
        let nobody = Err("CONTROLLER_NOT_AVAILABLE".to_owned());
        assert!(quorum_text(&nobody).contains("CONTROLLER_NOT_AVAILABLE"));
    }
}
