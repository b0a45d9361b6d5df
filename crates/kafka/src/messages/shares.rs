//! Share groups (KIP-932).

use super::{
    DescribedAssignment, MemberAssignment, NO_OPERATIONS, PartitionOutcome, RequestedTopic,
};
use crate::{ErrorCode, OrNull};
use bytes::Bytes;

structures! {
    ShareGroupHeartbeatRequest {
        group_id: String,
        member_id: String,
        /// 0 joins, -1 leaves.
        member_epoch: i32,
        rack_id: Option<String>,
        /// Null: as it was.
        subscribed_topic_names: Option<Vec<String>>,
    }
    ShareGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        member_id: Option<String>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: OrNull<MemberAssignment>,
    }

    ShareGroupDescribeRequest {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
    }
    ShareGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedShareGroup>,
    }
    DescribedShareGroup {
        error_code: ErrorCode,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: String,
        members: Vec<DescribedShareMember>,
        authorized_operations: i32 = NO_OPERATIONS,
    }
    DescribedShareMember {
        member_id: String,
        rack_id: Option<String>,
        member_epoch: i32,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<String>,
        assignment: DescribedAssignment,
    }

    ShareFetchRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        /// 0 begins a session, -1 ends it.
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        topics: Vec<ShareFetchTopic>,
        forgotten_topics_data: Vec<ForgottenShareTopic>,
    }
    ShareFetchTopic {
        topic_id: [u8; 16],
        partitions: Vec<AcknowledgedPartition>,
    }
    AcknowledgedPartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }
    AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        /// For each offset, or one for all: 0 none is there, 1 accept, 2 release, 3 reject,
        /// 4 renew.
        acknowledge_types: Vec<i8>,
    }
    ForgottenShareTopic {
        topic_id: [u8; 16],
        partitions: Vec<i32>,
    }
    ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchedTopic>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareFetchedTopic {
        topic_id: [u8; 16],
        partitions: Vec<ShareFetchedPartition>,
    }
    ShareFetchedPartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
        records: Bytes,
        acquired_records: Vec<AcquiredRecords>,
    }
    LeaderIdAndEpoch {
        leader_id: i32 = -1,
        leader_epoch: i32 = -1,
    }
    AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
    NodeEndpoint {
        node_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
    }

    ShareAcknowledgeRequest {
        group_id: Option<String>,
        member_id: Option<String>,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<ShareFetchTopic>,
    }
    ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32 [2..],
        responses: Vec<ShareAcknowledgedTopic>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareAcknowledgedTopic {
        topic_id: [u8; 16],
        partitions: Vec<ShareAcknowledgedPartition>,
    }
    ShareAcknowledgedPartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
    }

    DescribeShareGroupOffsetsRequest {
        groups: Vec<ShareGroupOffsetsWanted>,
    }
    ShareGroupOffsetsWanted {
        group_id: String,
        /// Null: all.
        topics: Option<Vec<ShareTopicWanted>>,
    }
    ShareTopicWanted {
        topic_name: String,
        partitions: Vec<i32>,
    }
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        groups: Vec<ShareGroupOffsets>,
    }
    ShareGroupOffsets {
        group_id: String,
        topics: Vec<ShareTopicOffsets>,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
    ShareTopicOffsets {
        topic_name: String,
        topic_id: [u8; 16],
        partitions: Vec<SharePartitionOffset>,
    }
    SharePartitionOffset {
        partition_index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32,
        lag: i64 [1..] = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    AlterShareGroupOffsetsRequest {
        group_id: String,
        topics: Vec<ShareTopicStarts>,
    }
    ShareTopicStarts {
        topic_name: String,
        partitions: Vec<SharePartitionStart>,
    }
    SharePartitionStart {
        partition_index: i32,
        start_offset: i64,
    }
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<AlteredShareTopic>,
    }
    AlteredShareTopic {
        topic_name: String,
        topic_id: [u8; 16],
        partitions: Vec<PartitionOutcome>,
    }

    DeleteShareGroupOffsetsRequest {
        group_id: String,
        topics: Vec<RequestedTopic>,
    }
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<DeletedShareTopic>,
    }
    DeletedShareTopic {
        topic_name: String,
        topic_id: [u8; 16],
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
