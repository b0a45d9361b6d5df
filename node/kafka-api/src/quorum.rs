//! DescribeQuorum. Kafka's protocol presents the metadata log as a partition.

use super::errors::failed;
use super::{Handler, node_number, offset_number};
use ottla_broker::{Catalog, now_ms};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::{NodeId, v1};

const METADATA_TOPIC: &str = "__cluster_metadata";

/// The name under which a voter's gRPC address is reported.
const LISTENER: &str = "CONTROLLER";

impl Handler {
    pub(super) async fn describe_quorum(
        &self,
        request: DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        let quorum = match self.call(v1::DescribeQuorumRequest {}).await {
            Ok(quorum) => quorum,
            Err(error) => return failed!(DescribeQuorumResponse, error),
        };
        let name = METADATA_TOPIC.to_owned();
        let partitions = vec![QuorumPartition { index: 0 }];
        if request.topics != [QuorumTopic { name: name.clone(), partitions }] {
            let topics = request.topics.into_iter().map(unknown).collect();
            return DescribeQuorumResponse { topics, ..Default::default() };
        }
        let catalog = self.broker.catalog();
        let nodes = quorum.members.iter().filter(|member| member.voter).filter_map(|member| {
            let node = catalog.node(NodeId(member.node_id))?;
            let (host, port) = self.context.addresses(node).grpc?;
            let listeners = vec![QuorumListener { name: LISTENER.to_owned(), host, port }];
            Some(QuorumNode { node_id: node_number(node.node_id), listeners })
        });
        DescribeQuorumResponse {
            nodes: nodes.collect(),
            topics: vec![DescribedQuorumTopic {
                name,
                partitions: vec![described(&catalog, &quorum)],
            }],
            ..Default::default()
        }
    }
}

fn described(catalog: &Catalog, quorum: &v1::DescribeQuorumResponse) -> DescribedQuorum {
    let now = now_ms();
    let replica = |member: &v1::QuorumMember| {
        let id = NodeId(member.node_id);
        let directory = catalog.quorum_directory(id).map(|directory| directory.0.into_bytes());
        QuorumReplica {
            replica_id: node_number(id),
            replica_directory_id: directory.unwrap_or_default(),
            log_end_offset: offset_number((quorum.last_index + 1).saturating_sub(member.lag)),
            // The leader only reports whether it had contact in the last second.
            last_fetch_timestamp: if member.up { now } else { -1 },
            last_caught_up_timestamp: if member.up && member.lag == 0 { now } else { -1 },
        }
    };
    let members = |are_voters: bool| -> Vec<QuorumReplica> {
        quorum.members.iter().filter(|member| member.voter == are_voters).map(replica).collect()
    };
    let current_voters = members(true);
    let mut ends: Vec<i64> = current_voters.iter().map(|voter| voter.log_end_offset).collect();
    ends.sort_unstable();
    DescribedQuorum {
        leader_id: node_number(NodeId(quorum.leader_id)),
        leader_epoch: i32::try_from(quorum.term).unwrap_or(i32::MAX),
        // What a majority has.
        high_watermark: ends.get(ends.len().saturating_sub(1) / 2).copied().unwrap_or(-1),
        current_voters,
        observers: members(false),
        ..Default::default()
    }
}

fn unknown(QuorumTopic { name, partitions }: QuorumTopic) -> DescribedQuorumTopic {
    let partition = |QuorumPartition { index }| DescribedQuorum {
        index,
        error_code: ErrorCode::UnknownTopicOrPartition,
        ..Default::default()
    };
    DescribedQuorumTopic { name, partitions: partitions.into_iter().map(partition).collect() }
}
