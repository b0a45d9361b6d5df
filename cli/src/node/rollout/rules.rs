//! Decides whether a rollout is safe.

use crate::cluster::restart::impact_text;
use ottla_cli::output::{count, list};
use ottla_client::v1::CheckRestartResponse;

/// What the rollout does to a node.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Action {
    /// It only waits until the node is ready.
    Keep,
    Restart,
    Remove,
    Unmanaged,
}

pub(super) struct Node {
    pub(super) action: Action,
    pub(super) is_voter: bool,
    pub(super) replicas: u32,
    pub(super) restart: CheckRestartResponse,
}

impl Node {
    fn id(&self) -> u64 {
        self.restart.node_id
    }

    fn is_ready(&self) -> bool {
        self.restart.active && self.restart.serves
    }

    pub(super) fn is_catching_up(&self) -> bool {
        self.restart.in_quorum && !self.restart.recovered
    }
}

/// Replaces the restart check in a cluster without a controller.
pub(super) fn without_quorum(node_id: u64, responds: bool) -> CheckRestartResponse {
    CheckRestartResponse {
        node_id,
        without_quorum: true,
        may_pass: true,
        active: responds,
        serves: responds,
        recovered: responds,
        ..Default::default()
    }
}

/// Each unsafe removal and the first unsafe restart, with their remedies.
pub(super) fn problems(nodes: &[Node], is_repair: bool) -> Vec<String> {
    let restarts =
        nodes.iter().filter_map(|node| Some((node.id(), restart_problem(node, nodes, is_repair)?)));
    nodes
        .iter()
        .filter_map(removal_problem)
        .chain(restarts.max().map(|(_, problem)| problem))
        .collect()
}

fn removal_problem(node: &Node) -> Option<String> {
    let id = node.id();
    match (node.action, node.replicas) {
        (Action::Remove, 1..) => Some(format!(
            "node {id} would be removed, but has {}. First run `ottla cluster drain {id}` and \
             `ottla cluster remove {id}`",
            count(node.replicas.into(), "replica")
        )),
        (Action::Remove, 0) if node.is_voter => Some(format!(
            "node {id} would be removed, but is a voter. First run `ottla cluster remove {id}`"
        )),
        _ => None,
    }
}

fn restart_problem(node: &Node, nodes: &[Node], is_repair: bool) -> Option<String> {
    // A single node cannot be changed without an outage.
    if node.action != Action::Restart || node.restart.safe || !node.is_ready() || nodes.len() == 1 {
        return None;
    }
    // A rollout waits until these are ready, but not until they are in sync. Only a repair
    // justifies leaving that to the preStop hook.
    let is_awaited = |other: &Node| {
        is_repair
            && node.restart.without_leader.is_empty()
            && other.id() > node.id()
            && !other.is_ready()
            && matches!(other.action, Action::Keep | Action::Restart)
    };
    let missing =
        nodes.iter().filter(|it| it.id() != node.id() && !it.restart.recovered && !is_awaited(it));
    let missing = Vec::from_iter(missing.map(Node::id));
    let remedy = match (node.restart.may_pass, node.restart.without_quorum) {
        (true, _) if missing.is_empty() => return None,
        (true, _) => format!("First repair the nodes that are down or behind: {}", list(&missing)),
        (false, true) => "First add a voter with `ottla cluster add`".to_owned(),
        (false, false) => {
            "First give those topics more replicas than their min.insync.replicas, with \
            `ottla topic alter`"
                .to_owned()
        }
    };
    Some(format!(
        "node {} would restart, and {}\n  {remedy}",
        node.id(),
        impact_text(&node.restart)
    ))
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;

    /// Three voters, of which none can be spared.
    fn degraded(actions: [Action; 3], down: &[u64]) -> Vec<Node> {
        let node = |(id, action)| Node {
            action,
            is_voter: true,
            replicas: 2,
            restart: without_quorum(id, !down.contains(&id)),
        };
        (1..).zip(actions).map(node).collect()
    }

    #[test]
    fn no_node_restarts_before_a_missing_one_is_back() {
        let cases: [(_, &[u64], _); 8] = [
            ([Restart; 3], &[1], Some(3)),
            ([Restart; 3], &[2], Some(3)),
            ([Restart; 3], &[1, 3], Some(2)),
            ([Restart, Restart, Unmanaged], &[3], Some(2)),
            ([Restart; 3], &[3], None),
            ([Restart; 3], &[2, 3], None),
            ([Restart; 3], &[], None),
            ([Restart, Keep, Keep], &[1], None),
        ];
        for (actions, down, unsafe_node) in cases {
            let found = problems(&degraded(actions, down), true).concat();
            let expected =
                unsafe_node.map_or_else(String::new, |id: u64| format!("node {id} would restart"));
            assert_eq!(found.split(',').next(), Some(&*expected), "{down:?}");
        }
        assert_eq!(problems(&degraded([Restart; 3], &[3]), false).len(), 1);
    }

    #[test]
    fn a_rollout_does_not_wait_for_a_ready_node_that_is_behind() {
        let mut nodes = degraded([Restart; 3], &[]);
        nodes[2].restart.recovered = false;
        assert!(problems(&nodes, true)[0].ends_with("down or behind: 3"));
        nodes.iter_mut().for_each(|node| node.restart.safe = true);
        assert!(problems(&nodes, true).is_empty());
    }

    #[test]
    fn only_a_single_node_may_restart_with_the_only_replica() {
        let mut nodes = degraded([Restart; 3], &[]);
        (nodes[0].restart.may_pass, nodes[0].restart.without_quorum) = (false, false);
        assert!(problems(&nodes, true)[0].contains("ottla topic alter"));
        assert!(problems(&nodes[..1], true).is_empty());
    }

    #[test]
    fn a_removed_node_has_neither_replicas_nor_a_vote() {
        let mut nodes = degraded([Keep, Keep, Remove], &[3]);
        assert!(problems(&nodes, true)[0].contains("has 2 replicas"));
        nodes[2].replicas = 0;
        assert!(problems(&nodes, true)[0].contains("is a voter"));
        nodes[2].is_voter = false;
        assert!(problems(&nodes, true).is_empty());
    }
}
