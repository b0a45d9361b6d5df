//! Topics: created, grown and deleted.

use crate::ErrorCode;

structures! {
    CreateTopicsRequest {
        topics: Vec<CreatableTopic>,
        timeout_ms: i32 = 60_000,
        validate_only: bool [1..],
    }
    CreatableTopic {
        name: String,
        /// -1: the broker's default, or as the assignments say.
        num_partitions: i32,
        /// -1: the broker's default, or as the assignments say.
        replication_factor: i16,
        assignments: Vec<ReplicaAssignment>,
        configs: Vec<TopicConfig>,
    }
    ReplicaAssignment {
        partition_index: i32,
        broker_ids: Vec<i32>,
    }
    TopicConfig {
        name: String,
        value: Option<String>,
    }
    CreateTopicsResponse {
        throttle_time_ms: i32 [2..],
        topics: Vec<CreatedTopic>,
    }
    CreatedTopic {
        name: String,
        topic_id: [u8; 16] [7..],
        error_code: ErrorCode,
        error_message: Option<String> [1..],
        num_partitions: i32 [5..] = -1,
        replication_factor: i16 [5..] = -1,
        configs: Option<Vec<CreatedTopicConfig>> [5..],
        @0 topic_config_error_code: ErrorCode [5..],
    }
    CreatedTopicConfig {
        name: String,
        value: Option<String>,
        read_only: bool,
        config_source: i8 = -1,
        is_sensitive: bool,
    }

    CreatePartitionsRequest {
        topics: Vec<CreatePartitionsTopic>,
        timeout_ms: i32,
        validate_only: bool,
    }
    CreatePartitionsTopic {
        name: String,
        /// All that there are to be.
        count: i32,
        assignments: Option<Vec<CreatePartitionsAssignment>>,
    }
    CreatePartitionsAssignment {
        broker_ids: Vec<i32>,
    }
    CreatePartitionsResponse {
        throttle_time_ms: i32,
        results: Vec<CreatedPartitions>,
    }
    CreatedPartitions {
        name: String,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    DeleteTopicsRequest {
        topics: Vec<DeletableTopic> [6..],
        topic_names: Vec<String> [..=5],
        timeout_ms: i32,
    }
    DeletableTopic {
        name: Option<String>,
        topic_id: [u8; 16],
    }
    DeleteTopicsResponse {
        throttle_time_ms: i32 [1..],
        responses: Vec<DeletedTopic>,
    }
    DeletedTopic {
        name: Option<String>,
        topic_id: [u8; 16] [6..],
        error_code: ErrorCode,
        error_message: Option<String> [5..],
    }
}
