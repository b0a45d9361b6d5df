//! Computes a `CheckRestartResponse` from the state of a cluster.
//!
//! Nodes apply it to their own metadata. The client applies it to the responses of other calls when
//! a node's release predates `CheckRestart`, as it does during a rolling upgrade.

use crate::{ApiError, v1};

/// Checks the node `node_id`. `topics` yields each topic with its `min.insync.replicas`. The
/// response has no header.
///
/// # Errors
/// UNKNOWN_NODE if `nodes` does not contain it.
pub fn check(
    node_id: u64,
    nodes: &[v1::ClusterNode],
    quorum: &v1::DescribeQuorumResponse,
    topics: impl IntoIterator<Item = (v1::TopicMetadata, usize)>,
) -> Result<v1::CheckRestartResponse, ApiError> {
    let node = nodes.iter().find(|node| node.node_id == node_id).ok_or_else(|| {
        ApiError::new(v1::ErrorReason::UnknownNode, format!("the cluster has no node {node_id}"))
    })?;
    // The metadata may be outdated: only brokers that send heartbeats and have opened their logs
    // count as in sync.
    let serves = |id: u64| {
        let is_ready = |broker: &v1::BrokerHeard| broker.node_id == id && !broker.starting;
        quorum.brokers_heard.as_ref().is_none_or(|heard| heard.brokers.iter().any(is_ready))
    };
    let member = quorum.members.iter().find(|member| member.node_id == node_id);
    let voters = quorum.members.iter().filter(|member| member.voter);
    let others_up = voters.clone().filter(|voter| voter.up && voter.node_id != node_id).count();
    let voters = voters.count();
    let without_quorum = member.is_some_and(|member| member.voter) && others_up <= voters / 2;
    let mut check = v1::CheckRestartResponse {
        node_id,
        without_quorum,
        may_pass: without_quorum && others_up + 1 < voters,
        active: node.registered && !node.fenced,
        serves: serves(node_id),
        in_quorum: member.is_some_and(|member| member.up),
        ..Default::default()
    };
    for (topic, min_isr) in topics {
        for partition in topic.partitions.iter().filter(|one| one.replicas.contains(&node_id)) {
            check.replicas += 1;
            let in_sync = partition.isr.iter().filter(|id| serves(**id)).count();
            let is_in_sync = check.serves && partition.isr.contains(&node_id);
            let list = if !is_in_sync {
                &mut check.behind
            } else if in_sync == 1 {
                &mut check.without_leader
            } else if in_sync == min_isr.min(partition.replicas.len()) {
                &mut check.without_min_isr
            } else {
                continue;
            };
            list.push(v1::PartitionRef {
                topic: topic.name.clone(),
                partition: partition.partition,
            });
            check.may_pass |= is_in_sync && in_sync < partition.replicas.len();
        }
    }
    check.safe =
        check.without_leader.is_empty() && check.without_min_isr.is_empty() && !without_quorum;
    check.recovered = check.active && check.serves && check.in_quorum && check.behind.is_empty();
    Ok(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: &[u64] = &[1, 2, 3];

    /// Replicas, ISR and `min.insync.replicas`.
    type Partition = (&'static [u64], &'static [u64], usize);

    fn quorum(up: &[u64]) -> v1::DescribeQuorumResponse {
        let member =
            |node_id| v1::QuorumMember { node_id, voter: true, up: up.contains(&node_id), lag: 0 };
        v1::DescribeQuorumResponse { members: [1, 2, 3].map(member).into(), ..Default::default() }
    }

    fn run(
        node_id: u64,
        quorum: &v1::DescribeQuorumResponse,
        partitions: &[Partition],
    ) -> v1::CheckRestartResponse {
        let node = |member: &v1::QuorumMember| v1::ClusterNode {
            node_id: member.node_id,
            registered: true,
            fenced: !member.up,
            ..Default::default()
        };
        let nodes: Vec<_> = quorum.members.iter().map(node).collect();
        let topics = (0..).zip(partitions).map(|(partition, &(replicas, isr, min_isr))| {
            let (replicas, isr) = (replicas.to_vec(), isr.to_vec());
            let one = v1::PartitionMetadata { partition, replicas, isr, ..Default::default() };
            (v1::TopicMetadata { partitions: vec![one], ..Default::default() }, min_isr)
        });
        check(node_id, &nodes, quorum, topics).expect("a known node")
    }

    fn indexes(partitions: &[v1::PartitionRef]) -> Vec<u32> {
        partitions.iter().map(|one| one.partition).collect()
    }

    /// After all nodes were killed, the metadata still shows the earlier state.
    #[test]
    fn a_starting_node_is_neither_recovered_nor_in_sync() {
        let run = |node_id, starting: &[u64]| {
            let heard =
                |node_id| v1::BrokerHeard { node_id, starting: starting.contains(&node_id) };
            // Node 3 sends no heartbeats at all.
            let brokers_heard = Some(v1::BrokersHeard { brokers: [1, 2].map(heard).into() });
            let quorum = v1::DescribeQuorumResponse { brokers_heard, ..quorum(ALL) };
            run(node_id, &quorum, &[(ALL, ALL, 2)])
        };
        let ready = run(1, &[]);
        assert!(ready.recovered && !ready.safe && ready.may_pass, "{ready:?}");
        assert!(!run(1, &[1]).recovered);
        assert!(!run(3, &[]).recovered);
        assert_eq!(indexes(&run(1, &[2]).without_leader), [0]);
    }

    #[test]
    fn only_what_works_now_counts_against_a_restart() {
        let partitions: [Partition; 5] = [
            (ALL, ALL, 2),
            (ALL, &[1, 2], 2),
            (ALL, &[2], 1),
            // Already rejects acks=all.
            (ALL, &[2], 2),
            (ALL, &[1, 3], 2),
        ];
        let impact = |node_id| {
            let check = run(node_id, &quorum(ALL), &partitions);
            (indexes(&check.without_leader), indexes(&check.without_min_isr), check.safe)
        };
        assert_eq!(impact(2), (vec![2, 3], vec![1], false));
        assert_eq!(impact(3), (vec![], vec![4], false));
        assert!(run(1, &quorum(ALL), &partitions[..1]).safe);
    }

    /// A rolling restart must not wait forever.
    #[test]
    fn waiting_helps_only_if_a_replica_or_voter_is_missing() {
        let may_pass = |partitions: &[Partition], up| run(2, &quorum(up), partitions).may_pass;
        let single: Partition = (&[2], &[2], 1);
        assert!(!may_pass(&[single], ALL));
        assert!(!may_pass(&[(ALL, ALL, 3)], ALL), "acks=all needs all three");
        assert!(may_pass(&[single, (ALL, &[1, 2], 2)], ALL));
        assert!(may_pass(&[single], &[1, 2]), "a voter is down");
        assert!(!may_pass(&[(ALL, &[1, 3], 1)], ALL), "the restart is safe");
    }

    #[test]
    fn a_majority_must_remain() {
        assert!(run(1, &quorum(&[1, 2]), &[]).without_quorum, "one of three would remain");
        assert!(!run(3, &quorum(&[1, 2]), &[]).without_quorum, "it is already down");
        assert!(!run(1, &quorum(ALL), &[]).without_quorum);
    }

    #[test]
    fn a_node_has_recovered_when_all_its_replicas_are_in_sync() {
        assert!(run(3, &quorum(ALL), &[(ALL, ALL, 2)]).recovered);
        assert!(!run(3, &quorum(ALL), &[(ALL, &[1, 2], 2)]).recovered);
        assert!(!run(3, &quorum(&[1, 2]), &[]).recovered);
    }
}
