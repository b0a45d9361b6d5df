//! Records: written, read and found.

use crate::ErrorCode;
use bytes::Bytes;

structures! {
    ProduceRequest {
        transactional_id: Option<String> [3..],
        acks: i16,
        timeout_ms: i32,
        topics: Vec<ProduceTopic>,
    }
    ProduceTopic {
        name: String [..=12],
        topic_id: [u8; 16] [13..],
        partitions: Vec<ProducePartition>,
    }
    ProducePartition {
        index: i32,
        records: Option<Bytes>,
    }
    ProduceResponse {
        topics: Vec<ProducedTopic>,
        throttle_time_ms: i32 [1..],
    }
    ProducedTopic {
        name: String [..=12],
        topic_id: [u8; 16] [13..],
        partitions: Vec<ProducedPartition>,
    }
    ProducedPartition {
        index: i32,
        error_code: ErrorCode,
        base_offset: i64 = -1,
        log_append_time_ms: i64 [2..] = -1,
        log_start_offset: i64 [5..] = -1,
        record_errors: Vec<RecordError> [8..],
        error_message: Option<String> [8..],
    }
    RecordError {
        batch_index: i32,
        message: Option<String>,
    }

    FetchRequest {
        replica_id: i32 [..=14] = -1,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 [3..] = i32::MAX,
        isolation_level: i8 [4..],
        session_id: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: Vec<FetchTopic>,
        forgotten_topics: Vec<ForgottenTopic> [7..],
        rack_id: String [11..],
    }
    FetchTopic {
        name: String [..=12],
        topic_id: [u8; 16] [13..],
        partitions: Vec<FetchPartition>,
    }
    FetchPartition {
        index: i32,
        current_leader_epoch: i32 [9..] = -1,
        fetch_offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        log_start_offset: i64 [5..] = -1,
        max_bytes: i32,
    }
    ForgottenTopic {
        name: String [..=12],
        topic_id: [u8; 16] [13..],
        partitions: Vec<i32>,
    }
    FetchResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [7..],
        session_id: i32 [7..],
        topics: Vec<FetchedTopic>,
    }
    FetchedTopic {
        name: String [..=12],
        topic_id: [u8; 16] [13..],
        partitions: Vec<FetchedPartition>,
    }
    FetchedPartition {
        index: i32,
        error_code: ErrorCode,
        high_watermark: i64 = -1,
        last_stable_offset: i64 [4..] = -1,
        log_start_offset: i64 [5..] = -1,
        /// Null for a reader of uncommitted records.
        aborted_transactions: Option<Vec<AbortedTransaction>> [4..],
        preferred_read_replica: i32 [11..] = -1,
        /// Never null: some clients take that for an error.
        records: Bytes,
    }
    AbortedTransaction {
        producer_id: i64,
        first_offset: i64,
    }

    ListOffsetsRequest {
        replica_id: i32 = -1,
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic>,
        timeout_ms: i32 [10..],
    }
    ListOffsetsTopic {
        name: String,
        partitions: Vec<ListOffsetsPartition>,
    }
    ListOffsetsPartition {
        index: i32,
        current_leader_epoch: i32 [4..] = -1,
        timestamp: i64,
        max_num_offsets: i32 [..=0] = 1,
    }
    ListOffsetsResponse {
        throttle_time_ms: i32 [2..],
        topics: Vec<ListedOffsetsTopic>,
    }
    ListedOffsetsTopic {
        name: String,
        partitions: Vec<ListedOffset>,
    }
    ListedOffset {
        index: i32,
        error_code: ErrorCode,
        old_style_offsets: Vec<i64> [..=0],
        timestamp: i64 [1..] = -1,
        offset: i64 [1..] = -1,
        leader_epoch: i32 [4..] = -1,
    }

    OffsetForLeaderEpochRequest {
        replica_id: i32 [3..] = -2,
        topics: Vec<EpochTopic>,
    }
    EpochTopic {
        name: String,
        partitions: Vec<EpochPartition>,
    }
    EpochPartition {
        index: i32,
        current_leader_epoch: i32 [2..] = -1,
        leader_epoch: i32,
    }
    OffsetForLeaderEpochResponse {
        throttle_time_ms: i32 [2..],
        topics: Vec<EpochEndTopic>,
    }
    EpochEndTopic {
        name: String,
        partitions: Vec<EpochEnd>,
    }
    EpochEnd {
        error_code: ErrorCode,
        index: i32,
        leader_epoch: i32 [1..] = -1,
        end_offset: i64 = -1,
    }

    InitProducerIdRequest {
        transactional_id: Option<String>,
        transaction_timeout_ms: i32,
        producer_id: i64 [3..] = -1,
        producer_epoch: i16 [3..] = -1,
    }
    InitProducerIdResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 = -1,
        producer_epoch: i16,
    }

    DeleteRecordsRequest {
        topics: Vec<DeleteRecordsTopic>,
        timeout_ms: i32,
    }
    DeleteRecordsTopic {
        name: String,
        partitions: Vec<DeleteRecordsPartition>,
    }
    DeleteRecordsPartition {
        index: i32,
        /// -1: the high watermark.
        offset: i64,
    }
    DeleteRecordsResponse {
        throttle_time_ms: i32,
        topics: Vec<DeletedRecordsTopic>,
    }
    DeletedRecordsTopic {
        name: String,
        partitions: Vec<DeletedRecords>,
    }
    DeletedRecords {
        index: i32,
        low_watermark: i64 = -1,
        error_code: ErrorCode,
    }
}
