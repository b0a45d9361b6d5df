//! Transactions: begun, added to, ended and shown.

use super::PartitionError;
use crate::ErrorCode;

structures! {
    AddPartitionsToTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TxnTopic>,
    }
    TxnTopic {
        name: String,
        partitions: Vec<i32>,
    }
    AddPartitionsToTxnResponse {
        throttle_time_ms: i32,
        results_by_topic: Vec<AddedTopic>,
    }
    AddedTopic {
        name: String,
        results_by_partition: Vec<AddedPartition>,
    }
    AddedPartition {
        partition_index: i32,
        partition_error_code: ErrorCode,
    }

    AddOffsetsToTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        group_id: String,
    }
    AddOffsetsToTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
    }

    EndTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        committed: bool,
    }
    EndTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 [5..] = -1,
        producer_epoch: i16 [5..] = -1,
    }

    TxnOffsetCommitRequest {
        transactional_id: String,
        group_id: String,
        producer_id: i64,
        producer_epoch: i16,
        generation_id: i32 [3..] = -1,
        member_id: String [3..],
        group_instance_id: Option<String> [3..],
        topics: Vec<TxnOffsetCommitTopic>,
    }
    TxnOffsetCommitTopic {
        name: String [..=5],
        topic_id: [u8; 16] [6..],
        partitions: Vec<TxnOffsetCommitPartition>,
    }
    TxnOffsetCommitPartition {
        index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 [2..] = -1,
        committed_metadata: Option<String>,
    }
    TxnOffsetCommitResponse {
        throttle_time_ms: i32,
        topics: Vec<TxnCommittedTopic>,
    }
    TxnCommittedTopic {
        name: String [..=5],
        topic_id: [u8; 16] [6..],
        partitions: Vec<PartitionError>,
    }

    DescribeTransactionsRequest {
        transactional_ids: Vec<String>,
    }
    DescribeTransactionsResponse {
        throttle_time_ms: i32,
        transaction_states: Vec<DescribedTransaction>,
    }
    DescribedTransaction {
        error_code: ErrorCode,
        transactional_id: String,
        transaction_state: String,
        transaction_timeout_ms: i32,
        transaction_start_time_ms: i64,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TxnTopic>,
    }

    ListTransactionsRequest {
        /// None: in any.
        state_filters: Vec<String>,
        producer_id_filters: Vec<i64>,
        duration_filter: i64 [1..] = -1,
        transactional_id_pattern: Option<String> [2..],
    }
    ListTransactionsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        unknown_state_filters: Vec<String>,
        transaction_states: Vec<ListedTransaction>,
    }
    ListedTransaction {
        transactional_id: String,
        producer_id: i64,
        transaction_state: String,
    }

    DescribeProducersRequest {
        topics: Vec<TxnTopic>,
    }
    DescribeProducersResponse {
        throttle_time_ms: i32,
        topics: Vec<TopicProducers>,
    }
    TopicProducers {
        name: String,
        partitions: Vec<PartitionProducers>,
    }
    PartitionProducers {
        index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        active_producers: Vec<DescribedProducer>,
    }
    DescribedProducer {
        producer_id: i64,
        producer_epoch: i32,
        last_sequence: i32 = -1,
        last_timestamp: i64 = -1,
        coordinator_epoch: i32,
        current_txn_start_offset: i64 = -1,
    }

    WriteTxnMarkersRequest {
        markers: Vec<TxnMarker>,
    }
    TxnMarker {
        producer_id: i64,
        producer_epoch: i16,
        committed: bool,
        topics: Vec<TxnTopic>,
        coordinator_epoch: i32,
        transaction_version: i8 [2..],
    }
    WriteTxnMarkersResponse {
        markers: Vec<WrittenMarker>,
    }
    WrittenMarker {
        producer_id: i64,
        topics: Vec<WrittenMarkerTopic>,
    }
    WrittenMarkerTopic {
        name: String,
        partitions: Vec<WrittenMarkerPartition>,
    }
    WrittenMarkerPartition {
        index: i32,
        error_code: ErrorCode,
    }
}
