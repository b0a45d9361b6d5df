//! Moves replicas between nodes until a plan is carried out: some at a time, so that few
//! partitions compete with clients. What was begun goes on if the command is stopped, and the next
//! one plans anew from where things are.

mod plan;

pub(crate) use plan::{Node, Place, Plan};

use anyhow::ensure;
use futures::stream::{self, StreamExt, TryStreamExt};
use ottla_cli::failure::diagnose;
use ottla_cli::output::{count, list, table};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Admin, ClientError, v1};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Partitions that are moved at the same time, as when a node is drained.
const AT_ONCE: usize = 20;

/// How often the moves under way are counted.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Topics that are asked for at the same time.
const TOPICS_AT_ONCE: usize = 32;

/// A partition, and the nodes that it is on and is to be on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) from: Place,
    pub(crate) to: Vec<u64>,
}

/// The nodes that may have replicas.
pub(crate) fn candidates(
    nodes: Vec<v1::ClusterNode>,
    without: &[u64],
) -> anyhow::Result<Vec<Node>> {
    for id in without {
        let is_known = nodes.iter().any(|node| node.node_id == *id);
        ensure!(is_known, "--without {id}: `ottla cluster info` lists no such node");
    }
    let stays = |node: &v1::ClusterNode| {
        node.registered && !node.draining && !without.contains(&node.node_id)
    };
    let nodes: Vec<_> = nodes.into_iter().filter(stays).collect();
    if let Some(away) = nodes.iter().find(|node| node.fenced) {
        let id = away.node_id;
        anyhow::bail!(
            "node {id} is unavailable: restart it, or move its replicas elsewhere with `ottla \
             cluster rebalance --without {id}`"
        );
    }
    Ok(nodes.into_iter().map(|node| Node { id: node.node_id, rack: node.rack }).collect())
}

/// The partitions of these topics, where they are or are on their way to.
pub(crate) async fn places(admin: &Admin, topics: &[String]) -> Result<Vec<Place>, ClientError> {
    let ask = |topic: String| async move {
        let topic = admin.describe_topic(&topic).await?.topic;
        let place = |partition: &v1::PartitionMetadata| {
            let stays = |node: &&u64| !partition.removing_replicas.contains(node);
            let replicas = partition.replicas.iter().filter(stays).copied().collect();
            Place { topic: topic.name.clone(), partition: partition.partition, replicas }
        };
        Ok(topic.partitions.iter().map(place).collect::<Vec<_>>())
    };
    let all = stream::iter(topics.to_vec()).map(ask).buffered(TOPICS_AT_ONCE);
    all.try_concat().await
}

/// What a plan changes.
pub(crate) fn changes(before: Vec<Place>, plan: &Plan) -> Vec<Move> {
    let both = before.into_iter().zip(plan.places());
    let both = both.filter(|(old, new)| old.replicas != new.replicas);
    both.map(|(from, new)| Move { from, to: new.replicas.clone() }).collect()
}

pub(crate) fn text(moves: &[Move]) -> String {
    let rows = moves.iter().map(|one| {
        let Place { topic, partition, replicas } = &one.from;
        vec![topic.clone(), partition.to_string(), list(replicas), list(&one.to)]
    });
    table(&["TOPIC", "PARTITION", "FROM", "TO"], rows)
}

pub(crate) fn to_json(moves: &[Move]) -> Value {
    let one = |one: &Move| {
        let Place { topic, partition, replicas } = &one.from;
        json!({ "topic": topic, "partition": partition, "from": replicas, "to": one.to })
    };
    moves.iter().map(one).collect()
}

/// Carries out the moves, and waits until all are done. Gives up when none has ended and nothing
/// was copied for `patience`.
pub(crate) async fn carry_out(
    admin: &Admin,
    moves: &[Move],
    patience: Duration,
) -> anyhow::Result<()> {
    let progress = Progress::new(Unit::Things("partitions"), Some(moves.len() as u64), true);
    let (mut waiting, mut done, mut changed) = (moves, 0, Instant::now());
    let mut copied = 0;
    loop {
        let under_way = admin.reassignments(None).await?;
        let ours = |one: &&v1::Reassignment| {
            let begun = &moves[..moves.len() - waiting.len()];
            begun.iter().any(|m| m.from.topic == one.topic && m.from.partition == one.partition)
        };
        // A large partition takes long, but its new replicas grow.
        let replicas = under_way.iter().flat_map(|one| &one.progress);
        let ends: u64 = replicas.filter_map(|replica| replica.log_end_offset).sum();
        if ends != copied {
            (copied, changed) = (ends, Instant::now());
        }
        let now = moves.len() - waiting.len() - under_way.iter().filter(ours).count();
        if now != done {
            (done, changed) = (now, Instant::now());
            progress.set(done as u64);
            if !progress.is_shown() {
                diagnose(&format!(
                    "ottla: moved {done} of {}",
                    count(moves.len() as u64, "partition")
                ));
            }
        }
        if done == moves.len() {
            return Ok(());
        }
        let room = AT_ONCE.saturating_sub(under_way.len()).min(waiting.len());
        let (next, later) = waiting.split_at(room);
        let mut topics: BTreeMap<&str, BTreeMap<u32, Vec<u64>>> = BTreeMap::new();
        for one in next {
            let partitions = topics.entry(&one.from.topic).or_default();
            partitions.insert(one.from.partition, one.to.clone());
        }
        for (topic, partitions) in topics {
            admin.reassign(topic, partitions, false).await?;
        }
        waiting = later;
        ensure!(
            changed.elapsed() < patience,
            "nothing was copied for {patience:?}; moves in progress continue: `ottla cluster \
             health` may show what is blocking them"
        );
        sleep(LOOK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_away_has_to_be_given_up_by_name() {
        let node = |node_id, fenced| v1::ClusterNode {
            node_id,
            fenced,
            registered: true,
            ..v1::ClusterNode::default()
        };
        let nodes = || vec![node(1, false), node(2, true)];
        let error = candidates(nodes(), &[]).expect_err("away").to_string();
        assert!(error.contains("--without 2"), "{error}");
        assert_eq!(candidates(nodes(), &[2]).expect("one is left").len(), 1);
        assert!(candidates(nodes(), &[3]).is_err());
    }
}
