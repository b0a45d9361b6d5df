//! Replicas: where they are, where they move to, and which of them leads.

use crate::ErrorCode;

structures! {
    DescribeLogDirsRequest {
        /// Null: all.
        topics: Option<Vec<DescribableTopic>>,
    }
    DescribableTopic {
        name: String,
        partitions: Vec<i32>,
    }
    DescribeLogDirsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [3..],
        results: Vec<LogDir>,
    }
    LogDir {
        error_code: ErrorCode,
        log_dir: String,
        topics: Vec<LogDirTopic>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
        is_cordoned: bool [5..],
    }
    LogDirTopic {
        name: String,
        partitions: Vec<LogDirPartition>,
    }
    LogDirPartition {
        index: i32,
        size: i64,
        /// Committed records that the log does not have yet.
        offset_lag: i64,
        /// Whether it is to take the place of a log in another directory.
        is_future: bool,
    }

    ElectLeadersRequest {
        /// 0: the preferred one, 1: any that is there.
        election_type: i8 [1..],
        /// Null: all.
        topic_partitions: Option<Vec<DescribableTopic>>,
        timeout_ms: i32 = 60_000,
    }
    ElectLeadersResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [1..],
        results: Vec<TopicOutcomes>,
    }
    TopicOutcomes {
        name: String,
        partitions: Vec<PartitionOutcome>,
    }
    PartitionOutcome {
        index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    AlterPartitionReassignmentsRequest {
        timeout_ms: i32 = 60_000,
        allow_replication_factor_change: bool [1..] = true,
        topics: Vec<ReassignableTopic>,
    }
    ReassignableTopic {
        name: String,
        partitions: Vec<ReassignablePartition>,
    }
    ReassignablePartition {
        index: i32,
        /// Null: as it was before the reassignment that is under way.
        replicas: Option<Vec<i32>>,
    }
    AlterPartitionReassignmentsResponse {
        throttle_time_ms: i32,
        allow_replication_factor_change: bool [1..] = true,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<TopicOutcomes>,
    }

    ListPartitionReassignmentsRequest {
        timeout_ms: i32 = 60_000,
        /// Null: all.
        topics: Option<Vec<DescribableTopic>>,
    }
    ListPartitionReassignmentsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        topics: Vec<ReassignedTopic>,
    }
    ReassignedTopic {
        name: String,
        partitions: Vec<ReassignedPartition>,
    }
    ReassignedPartition {
        index: i32,
        replicas: Vec<i32>,
        adding_replicas: Vec<i32>,
        removing_replicas: Vec<i32>,
    }
}
