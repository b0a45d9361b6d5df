//! Every internal error, in every API and version, against what clients do with its code.

use super::*;
use Handling::{Fatal, Recover, Report, Retry};
use ottla_kafka::{APIS, Api};

/// The APIs of producers and consumers. Admin clients report any code that they do not retry.
const CLIENT_APIS: &str = "Produce Fetch ListOffsets Metadata OffsetForLeaderEpoch FindCoordinator \
    JoinGroup SyncGroup Heartbeat LeaveGroup OffsetCommit OffsetFetch ConsumerGroupHeartbeat \
    InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn \
    ShareGroupHeartbeat ShareFetch ShareAcknowledge";

const TRANSACTION_APIS: &str =
    "Produce InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn";

fn api(name: &str) -> &'static Api {
    APIS.iter().find(|api| api.name == name).expect(name)
}

/// `apis` are names, each with an optional first version: `JoinGroup:4`.
fn check(code: E, (apis, worst): (&str, Handling)) {
    for entry in apis.split_whitespace() {
        let (name, first) = entry.split_once(':').unwrap_or((entry, "0"));
        let (api, first) = (api(name), first.parse::<i16>().unwrap());
        for version in api.versions.clone().filter(|version| *version >= first) {
            let sent = for_response(api.key, version, code);
            let outcome = handling(api.key, version, sent);
            assert!(outcome <= worst, "{name} v{version}: {code:?} as {sent:?} is {outcome:?}");
        }
    }
}

/// The client APIs in which a reason can occur, and the worst that it may do to a client.
fn expectation(reason: R) -> (&'static str, Handling) {
    match reason {
        R::NotLeader
        | R::NotController
        | R::LeaderNotAvailable
        | R::ControllerNotAvailable
        | R::FencedLeaderEpoch
        | R::UnknownLeaderEpoch
        | R::OffsetNotAvailable
        | R::NotEnoughReplicas
        | R::NotEnoughReplicasAfterAppend
        | R::RequestTimedOut
        | R::LeadershipLost
        | R::PartitionOffline
        | R::DiskFull
        | R::Overloaded
        | R::ShuttingDown
        | R::InvalidUpdateVersion
        | R::IneligibleReplica
        | R::MembershipChangeRunning
        | R::LearnerBehind
        | R::TooFewVoters
        | R::NotCoordinator
        | R::CoordinatorNotAvailable
        | R::BrokerNotRegistered
        | R::NewLeaderElected
        | R::AuthenticationFailed => (CLIENT_APIS, Retry),
        R::UnknownTopic
        | R::UnknownPartition
        | R::Unspecified
        | R::Internal
        | R::WrongCluster
        | R::StaleBrokerEpoch
        | R::DuplicateBrokerRegistration
        | R::BlankDiskOfKnownVoter
        | R::NodeRemoved
        | R::TransactionCoordinatorFenced => (CLIENT_APIS, Report),
        R::InvalidAcks
        | R::RecordTooLarge
        | R::CorruptBatch
        | R::InvalidRecord
        | R::InvalidTimestamp
        | R::InvalidRequest => ("Produce", Report),
        R::InvalidTopicName => ("Produce Metadata", Report),
        R::OffsetOutOfRange => ("Fetch", Recover),
        R::OutOfOrderSequence | R::FeatureLevelTooLow => ("Produce", Fatal),
        R::InvalidProducerEpoch
        | R::ProducerFenced
        | R::UnknownProducerId
        | R::TransactionTimedOut => (TRANSACTION_APIS, Fatal),
        R::InvalidTransactionState => ("Produce TxnOffsetCommit EndTxn", Fatal),
        R::InvalidTransactionTimeout => ("InitProducerId", Fatal),
        R::UnknownMember => (
            "ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch OffsetCommit TxnOffsetCommit:3",
            Recover,
        ),
        R::FencedMemberEpoch => ("ConsumerGroupHeartbeat", Recover),
        R::StaleMemberEpoch => ("OffsetCommit TxnOffsetCommit:3", Recover),
        R::UnknownGroup | R::UnreleasedInstance | R::FencedInstance | R::InvalidSubscription => {
            ("ConsumerGroupHeartbeat", Fatal)
        }
        R::GroupNotEmpty => ("ConsumerGroupHeartbeat OffsetCommit", Fatal),
        R::GroupFull => {
            ("ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch OffsetCommit", Fatal)
        }
        R::OffsetMetadataTooLarge => ("OffsetCommit TxnOffsetCommit", Fatal),
        R::KeyIndexUnavailable => ("Produce", Retry),
        R::TopicReadOnly | R::ConditionFailed | R::UnknownKey => ("Produce", Report),
        R::RemoteStorageUnavailable => ("Fetch ListOffsets", Retry),
        R::RemoteObjectCorrupt => ("Fetch", Report),
        R::JobNotLeased => ("ShareFetch ShareAcknowledge", Report),
        // Of the cluster; other resources are below.
        R::AccessDenied => ("InitProducerId", Fatal),
        // Administration only.
        R::InvalidPartitions
        | R::InvalidReplicationFactor
        | R::InvalidReplicaAssignment
        | R::ConsentRequired
        | R::InvalidConfig
        | R::TopicAlreadyExists
        | R::UserAlreadyExists
        | R::UnknownNode
        | R::UnknownUser
        | R::UnknownTransactionalId
        | R::NodeInUse
        | R::UnknownMirror
        | R::MirrorAlreadyExists
        | R::MirrorNotReady
        | R::SourceUnavailable
        | R::UnsupportedFeatureLevel => ("CreateTopics", Report),
    }
}

#[test]
fn clients_handle_every_internal_error() {
    for reason in (0..1_000).filter_map(|number| R::try_from(number).ok()) {
        let error = ApiError::new(reason, "");
        check(code(&error), expectation(reason));
        check(of_coordinator(&error), expectation(reason));
        if error.is_retriable() {
            check(of_coordinator(&error), (CLIENT_APIS, Retry));
        }
    }
}

#[test]
fn clients_handle_every_denied_resource() {
    for (resource, apis) in [
        ("Topic", "Produce Fetch ListOffsets Metadata OffsetCommit OffsetFetch TxnOffsetCommit"),
        ("Group", "FindCoordinator JoinGroup SyncGroup Heartbeat OffsetCommit AddOffsetsToTxn"),
        ("TransactionalId", TRANSACTION_APIS),
    ] {
        check(code(&ApiError::new(R::AccessDenied, "").with("resource", resource)), (apis, Fatal));
    }
}

#[test]
fn clients_handle_every_error_of_a_classic_group() {
    let members = "SyncGroup Heartbeat OffsetCommit TxnOffsetCommit:3";
    for (error, expected) in [
        (ClassicError::MemberIdRequired(String::new()), ("JoinGroup:4", Recover)),
        (ClassicError::UnknownMember, ("JoinGroup", Recover)),
        (ClassicError::UnknownMember, (members, Recover)),
        (ClassicError::IllegalGeneration, (members, Recover)),
        (ClassicError::RebalanceInProgress, ("SyncGroup Heartbeat OffsetCommit", Recover)),
        (ClassicError::FencedInstance, ("JoinGroup", Fatal)),
        (ClassicError::FencedInstance, (members, Fatal)),
        (ClassicError::InconsistentProtocol, ("JoinGroup", Report)),
        (ClassicError::Incompatible(String::new()), ("JoinGroup", Report)),
        (ClassicError::UnreleasedInstance, ("JoinGroup", Retry)),
        (ClassicError::InvalidSessionTimeout(0), ("JoinGroup", Report)),
        (ClassicError::Full, ("JoinGroup", Report)),
    ] {
        check(classic(&error), expected);
    }
}

#[test]
fn codes_are_those_that_kafka_sends() {
    for (name, version, reason, expected) in [
        ("Fetch", 12, R::LeaderNotAvailable, E::NotLeaderOrFollower),
        ("ListOffsets", 4, R::OffsetNotAvailable, E::LeaderNotAvailable),
        ("Produce", 12, R::NotEnoughReplicas, E::NotEnoughReplicas),
        ("Produce", 12, R::TransactionTimedOut, E::InvalidProducerEpoch),
        ("EndTxn", 1, R::ProducerFenced, E::InvalidProducerEpoch),
        ("EndTxn", 2, R::TransactionTimedOut, E::ProducerFenced),
        ("TxnOffsetCommit", 5, R::ProducerFenced, E::InvalidProducerEpoch),
        ("TxnOffsetCommit", 5, R::StaleMemberEpoch, E::IllegalGeneration),
        ("OffsetCommit", 9, R::GroupNotEmpty, E::UnknownMemberId),
        ("ConsumerGroupHeartbeat", 1, R::GroupNotEmpty, E::GroupIdNotFound),
        ("DeleteGroups", 2, R::GroupNotEmpty, E::NonEmptyGroup),
        ("CreateTopics", 7, R::RequestTimedOut, E::RequestTimedOut),
    ] {
        let sent = for_response(api(name).key, version, code(&ApiError::new(reason, "")));
        assert_eq!(sent, expected, "{name} v{version} {reason:?}");
    }
}
