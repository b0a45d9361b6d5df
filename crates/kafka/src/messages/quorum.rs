//! The metadata quorum.

use crate::ErrorCode;

structures! {
    DescribeQuorumRequest {
        topics: Vec<QuorumTopic>,
    }
    QuorumTopic {
        name: String,
        partitions: Vec<QuorumPartition>,
    }
    QuorumPartition {
        index: i32,
    }
    DescribeQuorumResponse {
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        topics: Vec<DescribedQuorumTopic>,
        nodes: Vec<QuorumNode> [2..],
    }
    DescribedQuorumTopic {
        name: String,
        partitions: Vec<DescribedQuorum>,
    }
    DescribedQuorum {
        index: i32,
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        leader_id: i32,
        leader_epoch: i32,
        high_watermark: i64,
        current_voters: Vec<QuorumReplica>,
        observers: Vec<QuorumReplica>,
    }
    QuorumReplica {
        replica_id: i32,
        replica_directory_id: [u8; 16] [2..],
        log_end_offset: i64,
        last_fetch_timestamp: i64 [1..] = -1,
        last_caught_up_timestamp: i64 [1..] = -1,
    }
    QuorumNode {
        node_id: i32,
        listeners: Vec<QuorumListener>,
    }
    QuorumListener {
        name: String,
        host: String,
        port: u16,
    }
}
