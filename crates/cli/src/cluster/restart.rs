//! `ottla cluster restart-check`: what a restart of a node would interrupt now, and whether a
//! restarted node has fully recovered.
//!
//! Not its job: restarting nodes, or other problems of the cluster (`health`).

use super::{HEALTH_PATIENCE, WATCH_INTERVAL, WATCH_PATIENCE, name, names};
use crate::connection::Connection;
use crate::unconfirmed::may_pass;
use anyhow::Context as _;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format, count};
use ottla_client::{Admin, ClientError, v1};
use ottla_proto::ApiError;
use serde_json::{Value, json};
use std::process::ExitCode;
use tokio::time::timeout;

/// Topics described concurrently.
const TOPICS_AT_ONCE: usize = 16;

/// Topic option: how many in-sync replicas a write with acks=all needs.
const MIN_ISR: &str = "min.insync.replicas";

/// Check whether a node can be stopped safely, or has caught up again.
///
/// Before: exits with 1 if a partition would have no leader, if writes with acks=all that are
/// accepted now would be refused, or if the metadata quorum would lose its majority.
/// With --after: exits with 1 until the node is registered, has its vote, and all its
/// replicas are in sync. Meant for scripts that restart one node after the other.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster restart-check 2 && systemctl restart ottla  # on its host
  ottla cluster restart-check 2 --after --wait --timeout 10m
  ottla cluster restart-check --wait    # of the node on this host")]
pub(super) struct RestartCheck {
    /// The node; by default the one that answers first at --bootstrap.
    #[arg(value_name = "NODE")]
    node: Option<u64>,

    /// Check that the restarted node has fully recovered.
    #[arg(long)]
    after: bool,

    /// Look again every second until the answer is good. Exit with 1 when it is not within
    /// --timeout, or when waiting changes nothing: a partition's only copy stays one.
    #[arg(long)]
    wait: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &RestartCheck) -> anyhow::Result<ExitCode> {
    if !args.wait {
        return look(args).await;
    }
    // Callers such as supervisors rely on `--timeout`.
    timeout(args.connection.timeout, look(args)).await.unwrap_or_else(|_| {
        diagnose("ottla: the check did not succeed within --timeout");
        Ok(ExitCode::FAILURE)
    })
}

/// Checks once, or repeats until the answer is good.
async fn look(args: &RestartCheck) -> anyhow::Result<ExitCode> {
    let mut connection = args.connection.clone();
    connection.timeout =
        connection.timeout.min(if args.wait { WATCH_PATIENCE } else { HEALTH_PATIENCE });
    let mut told = None;
    loop {
        let answer = Answer::of(args, &connection).await;
        let mut last = !args.wait;
        let (good, shown) = match answer {
            Ok(answer) => {
                last |= !answer.may_pass;
                (answer.good, answer.shown(args.connection.format))
            }
            // The node that is coming back may be the only one in the bootstrap list.
            Err(error) if last && may_pass(&error) => {
                return Err(error).context(
                    "without a controller it is not known what a restart costs, so stop no node",
                );
            }
            Err(error) if !may_pass(&error) => return Err(error.into()),
            Err(error) => (false, error.to_string()),
        };
        if told.as_ref() != Some(&shown) {
            output::line(&shown)?;
            told = Some(shown);
        }
        if good || last {
            return Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// The result of one check.
struct Answer {
    good: bool,
    /// The answer may improve without intervention.
    may_pass: bool,
    text: String,
    json: Value,
}

impl Answer {
    async fn of(args: &RestartCheck, connection: &Connection) -> Result<Self, ClientError> {
        let admin = connection.client().await?.admin();
        let node = match args.node {
            Some(node) => node,
            None => admin.local_cluster_info().await?.header.unwrap_or_default().node_id,
        };
        let seen = Seen::of(&admin).await?;
        if !seen.nodes.iter().any(|one| one.node_id == node) {
            let message = format!("the cluster has no node {node}");
            return Err(ApiError::new(v1::ErrorReason::UnknownNode, message).into());
        }
        Ok(if args.after {
            let back = Back::of(&seen, node);
            Self { good: back.is_complete(), may_pass: true, text: back.text(), json: back.json() }
        } else {
            let cost = Cost::of(&seen, node);
            let (good, may_pass) = (cost.is_none(), cost.may_pass);
            Self { good, may_pass, text: cost.text(), json: cost.json() }
        })
    }

    fn shown(self, format: Format) -> String {
        match format {
            Format::Text => self.text,
            Format::Json => self.json.to_string(),
        }
    }
}

/// A snapshot of the cluster's state.
struct Seen {
    nodes: Vec<v1::ClusterNode>,
    quorum: v1::DescribeQuorumResponse,
    partitions: Vec<Partition>,
}

/// The parts of a partition's state that matter for restarts.
struct Partition {
    place: v1::PartitionRef,
    replicas: Vec<u64>,
    isr: Vec<u64>,
    /// In-sync replicas that acks=all needs: `min.insync.replicas`, at most the number of
    /// replicas.
    min: usize,
}

impl Seen {
    async fn of(admin: &Admin) -> Result<Self, ClientError> {
        let nodes = admin.cluster_info().await?.nodes;
        let quorum = admin.describe_quorum().await?;
        let topics = admin.list_topics().await?;
        let described = stream::iter(topics).map(|topic| async move {
            match admin.describe_topic(&topic.name).await {
                // The topic was deleted meanwhile.
                Err(error) if error.reason() == Some(v1::ErrorReason::UnknownTopic) => Ok(vec![]),
                described => Ok::<_, ClientError>(partitions(described?)),
            }
        });
        let partitions: Vec<Vec<Partition>> =
            described.buffered(TOPICS_AT_ONCE).try_collect().await?;
        let partitions = partitions.into_iter().flatten().collect();
        Ok(Self { nodes, quorum, partitions }.with_who_serves())
    }

    /// Removes nodes that do not serve from every ISR.
    fn with_who_serves(mut self) -> Self {
        let mut partitions = std::mem::take(&mut self.partitions);
        for partition in &mut partitions {
            partition.isr.retain(|node| self.serves(*node));
        }
        Self { partitions, ..self }
    }

    /// Whether the controller receives the node's heartbeats and the node has opened its logs.
    /// The metadata alone may be outdated.
    fn serves(&self, node: u64) -> bool {
        let heard = self.quorum.brokers_heard.as_ref();
        let serves = |one: &v1::BrokerHeard| one.node_id == node && !one.starting;
        heard.is_none_or(|heard| heard.brokers.iter().any(serves))
    }

    fn partitions_where(&self, is: impl Fn(&Partition) -> bool) -> Vec<v1::PartitionRef> {
        self.partitions.iter().filter(|one| is(one)).map(|one| one.place.clone()).collect()
    }
}

fn partitions(described: ottla_client::TopicDescription) -> Vec<Partition> {
    let option = described.options.iter().find(|option| option.name == MIN_ISR);
    let min: usize = option.and_then(|option| option.value.parse().ok()).unwrap_or(1);
    let topic = described.topic.name;
    let partition = |one: v1::PartitionMetadata| Partition {
        place: v1::PartitionRef { topic: topic.clone(), partition: one.partition },
        min: min.min(one.replicas.len()),
        replicas: one.replicas,
        isr: one.isr,
    };
    described.topic.partitions.into_iter().map(partition).collect()
}

/// What works now and would stop while the node is down.
#[derive(Debug, PartialEq)]
struct Cost {
    node: u64,
    /// Partitions that would have no leader.
    without_leader: Vec<v1::PartitionRef>,
    /// Partitions that would refuse acks=all.
    without_min_isr: Vec<v1::PartitionRef>,
    /// The metadata quorum would lose its majority: no metadata change and no election.
    without_quorum: bool,
    /// Some of this passes once replicas have caught up or voters are back.
    may_pass: bool,
}

impl Cost {
    fn of(seen: &Seen, node: u64) -> Self {
        let is_last = |one: &Partition| one.isr == [node];
        let breaks_min =
            |one: &Partition| !is_last(one) && one.isr.contains(&node) && one.isr.len() == one.min;
        let voters = seen.quorum.members.iter().filter(|member| member.voter);
        let up = voters.clone().filter(|member| member.up && member.node_id != node).count();
        let votes = voters.clone().any(|member| member.node_id == node);
        let without_quorum = votes && up <= voters.clone().count() / 2;
        let catches_up = |one: &Partition| one.isr.len() < one.replicas.len();
        let mut costly = seen.partitions.iter().filter(|one| is_last(one) || breaks_min(one));
        Self {
            node,
            without_leader: seen.partitions_where(is_last),
            without_min_isr: seen.partitions_where(breaks_min),
            without_quorum,
            may_pass: costly.any(catches_up) || without_quorum && up + 1 < voters.count(),
        }
    }

    fn is_none(&self) -> bool {
        self.without_leader.is_empty() && self.without_min_isr.is_empty() && !self.without_quorum
    }

    fn text(&self) -> String {
        if self.is_none() {
            return format!("node {} can be restarted: nothing stops working", self.node);
        }
        let mut lines = vec![format!("while node {} is away", self.node)];
        let partitions = [
            ("would have no leader", &self.without_leader),
            ("would refuse acks=all", &self.without_min_isr),
        ];
        for (what, refs) in partitions {
            if !refs.is_empty() {
                let partitions = count(refs.len() as u64, "partition");
                lines.push(format!("  {partitions} {what}: {}", names(refs)));
            }
        }
        if self.without_quorum {
            lines.push("  the metadata quorum would have no majority".to_owned());
        }
        if !self.may_pass {
            lines.push("  waiting does not change that: no replica or voter is missing".to_owned());
        }
        lines.join("\n")
    }

    fn json(&self) -> Value {
        json!({
            "node": self.node,
            "safe": self.is_none(),
            "without_leader": self.without_leader.iter().map(name).collect::<Vec<_>>(),
            "without_min_isr": self.without_min_isr.iter().map(name).collect::<Vec<_>>(),
            "without_quorum": self.without_quorum,
            "may_pass": self.may_pass,
        })
    }
}

/// How far a restarted node has recovered.
#[derive(Debug, PartialEq)]
struct Back {
    node: u64,
    /// The controller may make it a leader.
    active: bool,
    /// Its logs are open.
    serves: bool,
    /// The leader of the metadata quorum hears from it.
    in_quorum: bool,
    /// Its replicas that are not in sync.
    behind: Vec<v1::PartitionRef>,
    replicas: usize,
}

impl Back {
    fn of(seen: &Seen, node: u64) -> Self {
        let registered = seen.nodes.iter().find(|one| one.node_id == node);
        let is_member = |member: &&v1::QuorumMember| member.node_id == node;
        let has = |one: &Partition| one.replicas.contains(&node);
        Self {
            node,
            active: registered.is_some_and(|one| one.registered && !one.fenced),
            serves: seen.serves(node),
            in_quorum: seen.quorum.members.iter().find(is_member).is_some_and(|member| member.up),
            behind: seen.partitions_where(|one| has(one) && !one.isr.contains(&node)),
            replicas: seen.partitions.iter().filter(|one| has(one)).count(),
        }
    }

    fn is_complete(&self) -> bool {
        self.active && self.serves && self.in_quorum && self.behind.is_empty()
    }

    fn text(&self) -> String {
        let Self { node, replicas, behind, .. } = self;
        if self.is_complete() {
            let replicas = count(*replicas as u64, "replica");
            return format!("node {node} is back: {replicas}, all in sync");
        }
        let mut lines = vec![format!("node {node} is not back yet")];
        if !self.active {
            lines.push("  the controller still has it fenced".to_owned());
        } else if !self.serves {
            lines.push("  it is starting: its logs are not open yet".to_owned());
        }
        if !self.in_quorum {
            lines.push("  the metadata quorum does not hear of it".to_owned());
        }
        if !behind.is_empty() {
            let count = behind.len();
            lines.push(format!("  {count} of {replicas} replicas not in sync: {}", names(behind)));
        }
        lines.join("\n")
    }

    fn json(&self) -> Value {
        json!({
            "node": self.node,
            "back": self.is_complete(),
            "active": self.active,
            "serves": self.serves,
            "in_quorum": self.in_quorum,
            "replicas": self.replicas,
            "behind": self.behind.iter().map(name).collect::<Vec<_>>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(number: u32, isr: &[u64], min: usize) -> Partition {
        let place = v1::PartitionRef { topic: "t".to_owned(), partition: number };
        Partition { place, replicas: vec![1, 2, 3], isr: isr.to_vec(), min }
    }

    fn seen(partitions: Vec<Partition>, up: &[u64]) -> Seen {
        let member = |node_id| v1::QuorumMember {
            node_id,
            voter: true,
            up: up.contains(&node_id),
            ..v1::QuorumMember::default()
        };
        let node = |node_id| v1::ClusterNode {
            node_id,
            registered: true,
            fenced: !up.contains(&node_id),
            ..v1::ClusterNode::default()
        };
        let members = [1, 2, 3].map(member).to_vec();
        let quorum = v1::DescribeQuorumResponse { members, ..Default::default() };
        Seen { nodes: [1, 2, 3].map(node).to_vec(), quorum, partitions }
    }

    /// After all nodes were killed, the metadata still shows the state from before.
    #[test]
    fn who_is_starting_is_not_back_and_nobody_counts_on_it() {
        let starting = |nodes: &[u64]| {
            let mut seen = seen(vec![partition(0, &[1, 2, 3], 2)], &[1, 2, 3]);
            let heard = |node_id| v1::BrokerHeard { node_id, starting: nodes.contains(&node_id) };
            // Node 3 sends no heartbeats at all.
            let brokers = [1, 2].map(heard).to_vec();
            seen.quorum.brokers_heard = Some(v1::BrokersHeard { brokers });
            seen.with_who_serves()
        };
        assert!(Back::of(&starting(&[]), 1).is_complete());
        assert!(!Back::of(&starting(&[1]), 1).is_complete());
        assert!(!Back::of(&starting(&[]), 3).is_complete());
        let cost = Cost::of(&starting(&[]), 1);
        assert!(!cost.is_none() && cost.may_pass, "one would be left: {cost:?}");
        assert!(!Cost::of(&starting(&[2]), 1).without_leader.is_empty());
    }

    fn cost(partitions: Vec<Partition>, up: &[u64], node: u64) -> (Vec<String>, Vec<String>, bool) {
        let cost = Cost::of(&seen(partitions, up), node);
        let all = |refs: &[v1::PartitionRef]| refs.iter().map(name).collect();
        (all(&cost.without_leader), all(&cost.without_min_isr), cost.without_quorum)
    }

    #[test]
    fn only_what_works_now_and_would_not_is_a_cost() {
        let partitions = || {
            vec![
                partition(0, &[1, 2, 3], 2),
                partition(1, &[1, 2], 2),
                partition(2, &[2], 1),
                // Refuses acks=all already.
                partition(3, &[2], 2),
                partition(4, &[1, 3], 2),
            ]
        };
        let names = |refs: &[&str]| refs.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
        let all = [1, 2, 3];
        let found = cost(partitions(), &all, 2);
        assert_eq!(found, (names(&["t-2", "t-3"]), names(&["t-1"]), false));
        assert_eq!(cost(partitions(), &all, 3), (vec![], names(&["t-4"]), false));
        assert_eq!(cost(vec![partition(0, &all, 2)], &all, 1), (vec![], vec![], false));
    }

    /// A rolling restart must not wait for what never comes.
    #[test]
    fn only_what_is_missing_is_waited_for() {
        let may_pass = |partitions, up: &[u64]| Cost::of(&seen(partitions, up), 2).may_pass;
        let single = || Partition { replicas: vec![2], ..partition(0, &[2], 1) };
        assert!(!may_pass(vec![single()], &[1, 2, 3]));
        assert!(!may_pass(vec![partition(0, &[1, 2, 3], 3)], &[1, 2, 3]), "it takes all three");
        assert!(may_pass(vec![single(), partition(1, &[1, 2], 2)], &[1, 2, 3]));
        assert!(may_pass(vec![single()], &[1, 2]), "a voter is away");
        assert!(!may_pass(vec![partition(0, &[1, 3], 1)], &[1, 2, 3]), "it costs nothing");
    }

    #[test]
    fn a_majority_must_stay() {
        assert!(cost(vec![], &[1, 2], 1).2, "one of three would be left");
        assert!(!cost(vec![], &[1, 2], 3).2, "it is away already");
        assert!(!cost(vec![], &[1, 2, 3], 1).2);
    }

    #[test]
    fn a_node_is_back_when_nothing_of_it_is_behind() {
        let complete = |partitions, up: &[u64]| Back::of(&seen(partitions, up), 3).is_complete();
        assert!(complete(vec![partition(0, &[1, 2, 3], 2)], &[1, 2, 3]));
        assert!(!complete(vec![partition(0, &[1, 2], 2)], &[1, 2, 3]));
        assert!(!complete(vec![], &[1, 2]));
    }
}
