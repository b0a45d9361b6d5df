//! What happens to a request whose client has closed the connection.
//!
//! A Kafka client that times out closes its connection and retries on a new one. If the node was
//! frozen, it reads the first copy later, when the client may be in its next transaction or may
//! have committed newer offsets. Many requests carry nothing that would reveal this.

use ottla_kafka::{AnyRequest, Request as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnClose {
    /// Execute it: it changes nothing, is deduplicated, or is sent without awaiting a response.
    Execute,
    /// Do not start it. Once started it runs to completion, so that it is audited.
    Skip,
    /// Do not start it, and stop waiting for its coordinator.
    Cancel,
}

impl OnClose {
    pub(super) fn of(request: &AnyRequest) -> Self {
        use AnyRequest::*;
        match request {
            InitProducerIdRequest(_)
            | AddPartitionsToTxnRequest(_)
            | AddOffsetsToTxnRequest(_)
            | TxnOffsetCommitRequest(_)
            | EndTxnRequest(_)
            | OffsetCommitRequest(_)
            | JoinGroupRequest(_)
            | SyncGroupRequest(_) => Self::Cancel,
            // With a negative epoch the member leaves.
            ConsumerGroupHeartbeatRequest(beat) if beat.member_epoch >= 0 => Self::Cancel,
            CreateTopicsRequest(_)
            | DeleteTopicsRequest(_)
            | CreatePartitionsRequest(_)
            | DeleteRecordsRequest(_)
            | DeleteGroupsRequest(_)
            | OffsetDeleteRequest(_)
            | AlterShareGroupOffsetsRequest(_)
            | DeleteShareGroupOffsetsRequest(_)
            | WriteTxnMarkersRequest(_)
            | AlterConfigsRequest(_)
            | IncrementalAlterConfigsRequest(_)
            | ElectLeadersRequest(_)
            | AlterPartitionReassignmentsRequest(_)
            | AlterClientQuotasRequest(_)
            | CreateAclsRequest(_)
            | DeleteAclsRequest(_)
            | AlterUserScramCredentialsRequest(_) => Self::Skip,
            _ => Self::Execute,
        }
    }
}

/// Returns whether the consumers of Java and librdkafka send an API on the connection that they
/// reserve for their group's coordinator.
pub(super) fn fits_coordinator_connection(api_key: i16) -> bool {
    use ottla_kafka::messages::*;
    [
        ApiVersionsRequest::API.key,
        SaslHandshakeRequest::API.key,
        SaslAuthenticateRequest::API.key,
        MetadataRequest::API.key,
        OffsetCommitRequest::API.key,
        OffsetFetchRequest::API.key,
        JoinGroupRequest::API.key,
        SyncGroupRequest::API.key,
        HeartbeatRequest::API.key,
        LeaveGroupRequest::API.key,
        ConsumerGroupHeartbeatRequest::API.key,
    ]
    .contains(&api_key)
}
