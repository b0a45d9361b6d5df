//! What there is: versions, nodes, topics and their leaders.

use super::NO_OPERATIONS;
use crate::{ErrorCode, OrNull};

structures! {
    MetadataRequest {
        /// Null: all topics; in version 0 an empty list.
        topics: Option<Vec<MetadataTopicName>>,
        allow_auto_topic_creation: bool [4..] = true,
        include_cluster_authorized_operations: bool [8..=10],
        include_topic_authorized_operations: bool [8..],
    }
    MetadataTopicName {
        topic_id: [u8; 16] [10..],
        name: Option<String>,
    }
    MetadataResponse {
        throttle_time_ms: i32 [3..],
        brokers: Vec<MetadataBroker>,
        cluster_id: Option<String> [2..],
        controller_id: i32 [1..] = -1,
        topics: Vec<MetadataTopic>,
        cluster_authorized_operations: i32 [8..=10] = NO_OPERATIONS,
        error_code: ErrorCode [13..],
    }
    MetadataBroker {
        node_id: i32,
        host: String,
        port: i32,
        rack: Option<String> [1..],
    }
    MetadataTopic {
        error_code: ErrorCode,
        /// Null only for an unknown id.
        name: Option<String>,
        topic_id: [u8; 16] [10..],
        is_internal: bool [1..],
        partitions: Vec<MetadataPartition>,
        authorized_operations: i32 [8..] = NO_OPERATIONS,
    }
    MetadataPartition {
        error_code: ErrorCode,
        index: i32,
        leader_id: i32,
        leader_epoch: i32 [7..] = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        offline_replicas: Vec<i32> [5..],
    }

    DescribeClusterRequest {
        include_cluster_authorized_operations: bool,
        endpoint_type: i8 [1..] = 1,
        include_fenced_brokers: bool [2..],
    }
    DescribeClusterResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        endpoint_type: i8 [1..] = 1,
        cluster_id: String,
        controller_id: i32 = -1,
        brokers: Vec<ClusterBroker>,
        cluster_authorized_operations: i32 = NO_OPERATIONS,
    }
    ClusterBroker {
        broker_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
        is_fenced: bool [2..],
    }

    DescribeTopicPartitionsRequest {
        /// Empty: all topics.
        topics: Vec<RequestedTopic>,
        response_partition_limit: i32 = 2_000,
        cursor: OrNull<PartitionCursor>,
    }
    RequestedTopic {
        name: String,
    }
    /// The first partition of a page.
    PartitionCursor {
        topic_name: String,
        partition_index: i32,
    }
    DescribeTopicPartitionsResponse {
        throttle_time_ms: i32,
        topics: Vec<PagedTopic>,
        next_cursor: OrNull<PartitionCursor>,
    }
    PagedTopic {
        error_code: ErrorCode,
        name: String,
        topic_id: [u8; 16],
        is_internal: bool,
        partitions: Vec<PagedPartition>,
        authorized_operations: i32 = NO_OPERATIONS,
    }
    PagedPartition {
        error_code: ErrorCode,
        index: i32,
        leader_id: i32,
        leader_epoch: i32 = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        eligible_leader_replicas: Vec<i32>,
        last_known_elr: Vec<i32>,
        offline_replicas: Vec<i32>,
    }
}
