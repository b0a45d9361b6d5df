//! How Kafka clients handle each error code in each response.
//!
//! Derived from the sources of the Java client (3.9.1 and 4.2.0) and librdkafka (2.16.0). Where
//! they differ, the table has the worst outcome. Each row names its Java class, then its
//! librdkafka function without the `rd_kafka_` prefix.

use crate::Api;
use crate::ErrorCode::{self, *};
use Handling::{Fatal, Recover, Report, Retry, Unexpected};

/// What a client does with an error code, from the mildest outcome to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Handling {
    /// Retries invisibly, perhaps after looking up the leader or coordinator.
    Retry,
    /// Recovers as the protocol prescribes: rejoins, aborts the transaction or resets the offset.
    Recover,
    /// Reports a typed error to the application and remains usable.
    Report,
    /// Recognizes the code and stops working.
    Fatal,
    /// Has no case for the code, or this version of the API does not define it.
    Unexpected,
}

/// The worst that a client does when `code` is in the response to this API and version.
/// [`ErrorCode::None`] is not an error, and is [`Handling::Unexpected`].
#[must_use]
pub fn handling(api_key: i16, version: i16, code: ErrorCode) -> Handling {
    match Api::find(api_key, version) {
        Some(api) if code != ErrorCode::None && version >= first_version(api.name, code) => {
            match api_key {
                0..=3 | 23 | 78 | 79 => partition_api(api.name, code),
                8..=14 | 68 | 76 => group_api(api.name, code),
                22 | 24..=26 | 28 => transaction_api(api.name, code),
                17 | 18 | 36 => connection_api(api.name, code),
                _ => admin_api(api.name, code),
            }
        }
        _ => Unexpected,
    }
}

/// The first version of `api` that may carry `code`, from Kafka's message definitions and the
/// conversions for old clients in `KafkaApis`.
fn first_version(api: &str, code: ErrorCode) -> i16 {
    match (api, code) {
        // KIP-112
        ("Produce", StorageError) => 4,
        ("Fetch", StorageError) => 6,
        // KIP-207
        ("ListOffsets", OffsetNotAvailable) => 5,
        // KIP-227
        ("Fetch", FetchSessionIdNotFound | InvalidFetchSessionEpoch) => 7,
        // KIP-320
        ("Fetch", FencedLeaderEpoch | UnknownLeaderEpoch) => 9,
        ("ListOffsets", FencedLeaderEpoch | UnknownLeaderEpoch) => 4,
        // KIP-345
        ("JoinGroup", FencedInstanceId) => 5,
        ("Heartbeat" | "SyncGroup" | "LeaveGroup", FencedInstanceId) => 3,
        ("OffsetCommit", FencedInstanceId) => 7,
        // KIP-394
        ("JoinGroup", MemberIdRequired) => 4,
        // KIP-447
        ("OffsetFetch", UnstableOffsetCommit) => 7,
        ("TxnOffsetCommit", IllegalGeneration | UnknownMemberId | FencedInstanceId) => 3,
        // KIP-516
        ("Produce" | "Fetch", UnknownTopicId | FetchSessionTopicIdError) => 13,
        // KIP-588
        ("InitProducerId", ProducerFenced) => 4,
        ("AddPartitionsToTxn" | "AddOffsetsToTxn" | "EndTxn", ProducerFenced) => 2,
        // KIP-599
        ("CreateTopics", ThrottlingQuotaExceeded) => 6,
        ("DeleteTopics", ThrottlingQuotaExceeded) => 5,
        ("CreatePartitions", ThrottlingQuotaExceeded) => 3,
        // KIP-848
        ("OffsetCommit", StaleMemberEpoch) => 9,
        ("OffsetFetch", StaleMemberEpoch | UnknownMemberId) => 9,
        // KIP-890
        ("Produce", TransactionAbortable) => 11,
        ("Produce", ConcurrentTransactions) => 12,
        ("InitProducerId" | "AddPartitionsToTxn", TransactionAbortable) => 5,
        ("AddOffsetsToTxn" | "EndTxn" | "TxnOffsetCommit", TransactionAbortable) => 4,
        // KIP-1043
        ("DescribeGroups", GroupIdNotFound) => 6,
        // KAFKA-7296
        ("TxnOffsetCommit", CoordinatorLoadInProgress) => 2,
        _ => 0,
    }
}

fn partition_api(api: &str, code: ErrorCode) -> Handling {
    match (api, code) {
        (_, TopicAuthorizationFailed) => Report,

        // Metadata.handleMetadataResponse, TopicMetadataFetcher, PartitionLeaderStrategy.
        ("Metadata", LeaderNotAvailable) => Retry,
        ("Metadata", UnknownTopicOrPartition | UnknownTopicId | InvalidTopic) => Report,
        ("Metadata", _) => Unexpected,

        // OffsetFetcherUtils, ListOffsetsHandler; handle_ListOffsets.
        ("ListOffsets", UnknownTopicOrPartition) => Report,
        (_, NotLeaderOrFollower | StorageError | UnknownTopicOrPartition) => Retry,
        // OffsetsForLeaderEpochUtils; toppar_handle_OffsetForLeaderEpoch.
        ("ListOffsets" | "OffsetForLeaderEpoch", _) => match code {
            LeaderNotAvailable | OffsetNotAvailable | RequestTimedOut => Retry,
            FencedLeaderEpoch | UnknownLeaderEpoch => Retry,
            _ => Unexpected,
        },

        // Sender.completeBatch, TransactionManager.maybeTransitionToErrorState;
        // handle_Produce_error, handle_idempotent_Produce_error.
        ("Produce", _) => match code {
            LeaderNotAvailable | RequestTimedOut | CorruptMessage | ConcurrentTransactions => Retry,
            NotEnoughReplicas | NotEnoughReplicasAfterAppend | UnknownTopicId => Retry,
            InvalidTxnState | TransactionAbortable => Recover,
            MessageTooLarge | InvalidRecord | InvalidTimestamp | InvalidTopic => Report,
            InvalidRequiredAcks | UnsupportedCompressionType | InvalidRequest => Report,
            PolicyViolation | UnknownServerError => Report,
            // Java recovers from these three. librdkafka recovers from the last two in a
            // transaction, or if an earlier batch explains the gap.
            InvalidProducerEpoch | OutOfOrderSequenceNumber | UnknownProducerId => Fatal,
            InvalidProducerIdMapping | UnsupportedVersion => Fatal,
            ClusterAuthorizationFailed | TransactionalIdAuthorizationFailed => Fatal,
            _ => Unexpected,
        },

        // FetchCollector.handleInitializeErrors, FetchSessionHandler, ShareFetchCollector;
        // fetch_reply_handle_partition_error. Any other code makes Java's `poll` throw.
        ("Fetch" | "ShareFetch", FencedLeaderEpoch | UnknownLeaderEpoch) => Retry,
        ("Fetch" | "ShareFetch", OffsetNotAvailable | UnknownTopicId) => Retry,
        ("Fetch" | "ShareFetch", CorruptMessage | UnknownServerError) => Report,
        ("Fetch", FetchSessionIdNotFound | InvalidFetchSessionEpoch) => Retry,
        ("Fetch", FetchSessionTopicIdError) => Retry,
        ("Fetch", OffsetOutOfRange) => Recover,
        ("Fetch", _) => Unexpected,

        // ShareSessionHandler, ShareConsumeRequestManager. In ShareFetch these are valid for the
        // whole response or for an acknowledgement, but not as a partition's fetch error.
        (_, ShareSessionNotFound | InvalidShareSessionEpoch | ShareSessionLimitReached) => Recover,
        (_, InvalidRecordState | InvalidRequest | GroupAuthorizationFailed) => Report,
        ("ShareAcknowledge", RequestTimedOut | CoordinatorNotAvailable) => Retry,
        ("ShareAcknowledge", _) => Report,
        _ => Unexpected,
    }
}

fn group_api(api: &str, code: ErrorCode) -> Handling {
    match (api, code) {
        (_, CoordinatorNotAvailable) => Retry,

        // FindCoordinatorResponseHandler, FindCoordinatorHandler, CoordinatorStrategy;
        // cgrp_handle_FindCoordinator, txn_handle_FindCoordinator.
        ("FindCoordinator", _) => match code {
            CoordinatorLoadInProgress => Retry,
            GroupAuthorizationFailed => Report,
            TransactionalIdAuthorizationFailed => Fatal,
            _ => Unexpected,
        },

        // Java has no case for it. While loading, Kafka accepts every Heartbeat.
        ("SyncGroup" | "Heartbeat", CoordinatorLoadInProgress) => Unexpected,
        (_, NotCoordinator | CoordinatorLoadInProgress) => Retry,

        // AbstractHeartbeatRequestManager and its subclasses; cgrp_handle_ConsumerGroupHeartbeat,
        // cgrp_handle_ShareGroupHeartbeat.
        ("ConsumerGroupHeartbeat" | "ShareGroupHeartbeat", _) => match code {
            UnknownMemberId | FencedMemberEpoch => Recover,
            // Java 4 and librdkafka only report the second.
            GroupAuthorizationFailed | TopicAuthorizationFailed => Fatal,
            InvalidRequest | GroupMaxSizeReached | GroupIdNotFound | UnsupportedVersion => Fatal,
            UnsupportedAssignor | InvalidRegularExpression => Fatal,
            UnreleasedInstanceId | FencedInstanceId => Fatal,
            _ => Unexpected,
        },

        // A consumer only logs the error; RemoveMembersFromConsumerGroupHandler reports it.
        ("LeaveGroup", _) | (_, GroupAuthorizationFailed) => Report,

        // OffsetFetchResponseHandler, CommitRequestManager; handle_OffsetFetch. Java accepts
        // coordinator errors only for the whole group, and the topic errors only for a partition.
        ("OffsetFetch", _) => match code {
            UnstableOffsetCommit => Retry,
            StaleMemberEpoch | UnknownMemberId => Recover,
            TopicAuthorizationFailed | UnknownTopicOrPartition => Report,
            _ => Unexpected,
        },

        // JoinGroupResponseHandler, SyncGroupResponseHandler, HeartbeatResponseHandler;
        // cgrp_handle_JoinGroup, cgrp_handle_SyncGroup_memberstate, cgrp_handle_Heartbeat.
        (_, FencedInstanceId) => Fatal,
        ("JoinGroup", _) => match code {
            UnknownMemberId | MemberIdRequired => Recover,
            // Both rejoin, but librdkafka also passes the error to the application.
            RebalanceInProgress => Report,
            InconsistentGroupProtocol | InvalidSessionTimeout | InvalidGroupId => Report,
            GroupMaxSizeReached | UnsupportedVersion => Report,
            _ => Unexpected,
        },
        (_, UnknownMemberId | IllegalGeneration | RebalanceInProgress) => Recover,

        // OffsetCommitResponseHandler, CommitRequestManager; handle_OffsetCommit_error.
        ("OffsetCommit", RequestTimedOut | UnknownTopicOrPartition) => Retry,
        ("OffsetCommit", StaleMemberEpoch) => Recover,
        ("OffsetCommit", OffsetMetadataTooLarge | InvalidCommitOffsetSize) => Report,
        ("OffsetCommit", TopicAuthorizationFailed) => Report,
        _ => Unexpected,
    }
}

/// `TransactionManager.{api}Handler`; `txn_handle_{api}` and `idemp_check_error`. An unexpected
/// code ends a Java producer, except in AddPartitionsToTxn.
fn transaction_api(api: &str, code: ErrorCode) -> Handling {
    match (api, code) {
        (_, NotCoordinator | CoordinatorNotAvailable) => Retry,
        (_, CoordinatorLoadInProgress | ConcurrentTransactions) => Retry,
        // Fatal to Java 4 in response to an abort.
        (_, TransactionAbortable) => Recover,
        // KIP-588 did not add it to this API, and librdkafka does not take it as fencing.
        ("TxnOffsetCommit", ProducerFenced) => Unexpected,
        (_, InvalidProducerEpoch | ProducerFenced) => Fatal,
        (_, TransactionalIdAuthorizationFailed | ClusterAuthorizationFailed) => Fatal,
        // In AddPartitionsToTxn and EndTxn, librdkafka fails the transaction instead.
        ("InitProducerId" | "AddOffsetsToTxn" | "TxnOffsetCommit", RequestTimedOut) => Retry,

        ("InitProducerId", InvalidTransactionTimeout) => Fatal,
        ("InitProducerId", _) => Unexpected,

        // Java 3.9 and librdkafka recover from the second, except in TxnOffsetCommit.
        (_, InvalidTxnState | InvalidProducerIdMapping) => Fatal,
        ("AddPartitionsToTxn" | "AddOffsetsToTxn" | "EndTxn", UnknownProducerId) => Recover,
        ("AddPartitionsToTxn" | "TxnOffsetCommit", UnknownTopicOrPartition) => Retry,
        ("AddPartitionsToTxn", OperationNotAttempted) => Recover,
        ("AddPartitionsToTxn", TopicAuthorizationFailed) => Report,
        ("AddOffsetsToTxn" | "TxnOffsetCommit", GroupAuthorizationFailed) => Report,
        ("TxnOffsetCommit", IllegalGeneration | UnknownMemberId | FencedInstanceId) => Recover,
        // Kafka sends these for the application's own mistakes, though Java has no case for them.
        ("TxnOffsetCommit", TopicAuthorizationFailed | OffsetMetadataTooLarge) => Fatal,
        _ => Unexpected,
    }
}

/// `NetworkClient.handleApiVersionsResponse` and `SaslClientAuthenticator`.
fn connection_api(api: &str, code: ErrorCode) -> Handling {
    match (api, code) {
        ("ApiVersions", UnsupportedVersion) => Retry,
        ("SaslHandshake", UnsupportedSaslMechanism | IllegalSaslState) => Fatal,
        ("SaslAuthenticate", SaslAuthenticationFailed | IllegalSaslState) => Fatal,
        _ => Unexpected,
    }
}

/// `KafkaAdminClient` and its `AdminApiHandler`s. An admin client reports any code that it does
/// not retry. The retries here are Java's: librdkafka leaves them to the application.
fn admin_api(api: &str, code: ErrorCode) -> Handling {
    let retried: &[ErrorCode] = match api {
        "CreateTopics" | "DeleteTopics" | "CreatePartitions" => {
            &[NotController, ThrottlingQuotaExceeded]
        }
        "AlterPartitionReassignments"
        | "ListPartitionReassignments"
        | "AlterUserScramCredentials" => &[NotController],
        "DescribeGroups"
        | "ConsumerGroupDescribe"
        | "ShareGroupDescribe"
        | "DescribeShareGroupOffsets"
        | "AlterShareGroupOffsets"
        | "DeleteShareGroupOffsets"
        | "DeleteGroups"
        | "OffsetDelete"
        | "DescribeTransactions" => {
            &[NotCoordinator, CoordinatorNotAvailable, CoordinatorLoadInProgress]
        }
        "ListGroups" => &[CoordinatorNotAvailable, CoordinatorLoadInProgress],
        "ListTransactions" => &[CoordinatorLoadInProgress],
        "DescribeProducers" => &[NotLeaderOrFollower],
        "WriteTxnMarkers" => &[NotLeaderOrFollower, UnknownTopicOrPartition],
        "DeleteRecords" => {
            &[NotLeaderOrFollower, LeaderNotAvailable, StorageError, RequestTimedOut]
        }
        _ => &[],
    };
    if retried.contains(&code) { Retry } else { Report }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::APIS;

    #[test]
    fn handling_depends_on_the_api_and_its_version() {
        for (api, version, code, expected) in [
            ("Produce", 12, LeaderNotAvailable, Retry),
            ("Fetch", 12, LeaderNotAvailable, Unexpected),
            ("Fetch", 12, RequestTimedOut, Unexpected),
            ("Fetch", 5, StorageError, Unexpected),
            ("Fetch", 6, StorageError, Retry),
            ("Fetch", 19, StorageError, Unexpected),
            ("ShareFetch", 1, CoordinatorNotAvailable, Unexpected),
            ("EndTxn", 1, ProducerFenced, Unexpected),
            ("EndTxn", 2, ProducerFenced, Fatal),
            ("OffsetCommit", 9, StaleMemberEpoch, Recover),
            ("TxnOffsetCommit", 5, StaleMemberEpoch, Unexpected),
            ("JoinGroup", 9, CoordinatorLoadInProgress, Retry),
            ("SyncGroup", 5, CoordinatorLoadInProgress, Unexpected),
            ("CreateTopics", 7, NotController, Retry),
            ("CreateAcls", 3, NotController, Report),
        ] {
            let key = APIS.iter().find(|known| known.name == api).unwrap().key;
            assert_eq!(handling(key, version, code), expected, "{api} v{version} {code:?}");
        }
    }
}
