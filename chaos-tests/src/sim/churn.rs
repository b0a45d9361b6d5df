//! What operators do while there are faults: create, alter, delete and restore topics, move
//! partitions, elect leaders, add nodes to the quorum, drain and remove them. Each request may fail. What
//! must hold is what the load's clients see.

use super::trace;
use crate::sim::shared::{PARTITIONS, TOPIC};
use ottla_client::{Client, ClientError, Election, NewTopic, TopicChange, v1};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;
use std::time::Duration;

/// Shortest and longest pause between two requests, in milliseconds.
const PAUSE_MS: (u64, u64) = (50, 1_500);

/// Replicas of each partition of the load.
const REPLICAS: usize = 3;

/// The nodes that the operators want in the cluster.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// Nodes that are to stay.
    pub(super) there: BTreeSet<u64>,
    /// Nodes that are to leave, or have left: such a node ends by itself.
    pub(super) leaving: BTreeSet<u64>,
}

/// Makes requests until the run is over.
pub(super) async fn churn(
    client: Client,
    seed: u64,
    members: &Mutex<Members>,
    over: impl Fn() -> bool,
) {
    let mut rng = StdRng::seed_from_u64(seed.rotate_left(32));
    let mut number = 0;
    while !over() {
        pause(&mut rng).await;
        number += 1;
        let (what, outcome) = request(&client, &mut rng, members, number).await;
        let outcome = outcome.map_or_else(|error| error.to_string(), |()| "done".to_owned());
        trace::told(&format!("operator: {what}: {outcome}"));
    }
}

async fn pause(rng: &mut StdRng) {
    let pause = rng.random_range(PAUSE_MS.0..=PAUSE_MS.1);
    tokio::time::sleep(Duration::from_millis(pause)).await;
}

async fn request(
    client: &Client,
    rng: &mut StdRng,
    members: &Mutex<Members>,
    number: u64,
) -> (String, Result<(), ClientError>) {
    let admin = client.admin();
    let name = format!("churn-{}", rng.random_range(0..3));
    let partition = rng.random_range(0..PARTITIONS);
    match rng.random_range(0..12) {
        0..2 => {
            let topic = NewTopic {
                name: name.clone(),
                partitions: 2,
                replication_factor: 3,
                ..NewTopic::default()
            };
            (format!("create {name}"), admin.create_topic(topic).await.map(drop))
        }
        2 if number.is_multiple_of(4) => {
            let request = v1::PurgeTopicRequest { name: name.clone(), ..Default::default() };
            (format!("purge {name}"), admin.purge_topic(request).await)
        }
        3 if number.is_multiple_of(2) => {
            let request = v1::RestoreTopicRequest { name: name.clone(), ..Default::default() };
            (format!("restore {name}"), admin.restore_topic(request).await.map(drop))
        }
        2 => (format!("delete {name}"), admin.delete_topic(&name).await),
        3 => {
            let value = rng.random_range(1..=2).to_string();
            let set = [("min.insync.replicas".to_owned(), value)].into();
            let change = TopicChange { set, ..TopicChange::default() };
            (format!("alter {name}"), admin.alter_topic(&name, change).await.map(drop))
        }
        4..6 => {
            let elected = admin.elect_leader(TOPIC, partition, Election::Preferred).await;
            (format!("elect the preferred leader of {partition}"), elected.map(drop))
        }
        6..9 => {
            let mut nodes: Vec<u64> = members.lock().there.iter().copied().collect();
            nodes.shuffle(rng);
            nodes.truncate(REPLICAS);
            let what = format!("move {partition} to {nodes:?}");
            let plan = [(partition, nodes)].into();
            (what, admin.with_consent().reassign(TOPIC, plan, false).await.map(drop))
        }
        9 => {
            let cancelled = admin.cancel_reassignments(TOPIC, vec![partition]).await;
            (format!("cancel the move of {partition}"), cancelled.map(drop))
        }
        _ => membership(client, members, number).await,
    }
}

/// Gives new nodes a vote; drains and removes those that are to leave.
async fn membership(
    client: &Client,
    members: &Mutex<Members>,
    number: u64,
) -> (String, Result<(), ClientError>) {
    let admin = client.admin();
    let leaving = members.lock().leaving.first().copied();
    if let Some(node) = leaving {
        return match number % 3 {
            0 => (format!("drain {node}"), admin.drain_node(node, false).await.map(drop)),
            _ => (format!("remove {node}"), admin.remove_node(node, false).await.map(drop)),
        };
    }
    let last = members.lock().there.last().copied().unwrap_or(1);
    (format!("give {last} a vote"), admin.add_voter(last).await.map(drop))
}
