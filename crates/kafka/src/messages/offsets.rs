//! Committed offsets of groups, and the nodes that have them.

use crate::ErrorCode;

structures! {
    FindCoordinatorRequest {
        key: String [..=3],
        /// 0: a group, 1: a transactional id.
        key_type: i8 [1..],
        coordinator_keys: Vec<String> [4..],
    }
    FindCoordinatorResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [..=3],
        error_message: Option<String> [1..=3],
        node_id: i32 [..=3] = -1,
        host: String [..=3],
        port: i32 [..=3] = -1,
        coordinators: Vec<Coordinator> [4..],
    }
    Coordinator {
        key: String,
        node_id: i32 = -1,
        host: String,
        port: i32 = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    OffsetCommitRequest {
        group_id: String,
        generation_id_or_member_epoch: i32 [1..] = -1,
        member_id: String [1..],
        group_instance_id: Option<String> [7..],
        retention_time_ms: i64 [2..=4] = -1,
        topics: Vec<OffsetCommitTopic>,
    }
    OffsetCommitTopic {
        name: String [..=9],
        topic_id: [u8; 16] [10..],
        partitions: Vec<OffsetCommitPartition>,
    }
    OffsetCommitPartition {
        index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 [6..] = -1,
        commit_timestamp: i64 [1..=1] = -1,
        committed_metadata: Option<String>,
    }
    OffsetCommitResponse {
        throttle_time_ms: i32 [3..],
        topics: Vec<CommittedTopic>,
    }
    CommittedTopic {
        name: String [..=9],
        topic_id: [u8; 16] [10..],
        partitions: Vec<PartitionError>,
    }
    PartitionError {
        index: i32,
        error_code: ErrorCode,
    }

    OffsetFetchRequest {
        group_id: String [..=7],
        /// Null: all that are committed.
        topics: Option<Vec<OffsetFetchTopic>> [..=7],
        groups: Vec<OffsetFetchGroup> [8..],
        require_stable: bool [7..],
    }
    OffsetFetchGroup {
        group_id: String,
        member_id: Option<String> [9..],
        member_epoch: i32 [9..] = -1,
        topics: Option<Vec<OffsetFetchTopic>>,
    }
    OffsetFetchTopic {
        name: String [..=9],
        topic_id: [u8; 16] [10..],
        partition_indexes: Vec<i32>,
    }
    OffsetFetchResponse {
        throttle_time_ms: i32 [3..],
        topics: Vec<FetchedOffsetsTopic> [..=7],
        error_code: ErrorCode [2..=7],
        groups: Vec<FetchedOffsetsGroup> [8..],
    }
    FetchedOffsetsGroup {
        group_id: String,
        topics: Vec<FetchedOffsetsTopic>,
        error_code: ErrorCode,
    }
    FetchedOffsetsTopic {
        name: String [..=9],
        topic_id: [u8; 16] [10..],
        partitions: Vec<FetchedOffset>,
    }
    FetchedOffset {
        index: i32,
        committed_offset: i64 = -1,
        committed_leader_epoch: i32 [5..] = -1,
        metadata: Option<String>,
        error_code: ErrorCode,
    }

    OffsetDeleteRequest {
        group_id: String,
        topics: Vec<OffsetDeleteTopic>,
    }
    OffsetDeleteTopic {
        name: String,
        partitions: Vec<OffsetDeletePartition>,
    }
    OffsetDeletePartition {
        index: i32,
    }
    OffsetDeleteResponse {
        error_code: ErrorCode,
        throttle_time_ms: i32,
        topics: Vec<CommittedTopic>,
    }
}
