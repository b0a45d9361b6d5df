//! What is offered to clients, by number.

use crate::messages::*;
use crate::{Malformed, Reader, Wire};
use bytes::Bytes;
use std::ops::RangeInclusive;

/// The header of every request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: i16,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<String>,
}

/// A kind of request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    /// The first flexible version.
    flexible_from: i16,
}

/// A request, and the answer to it.
pub trait Request: Wire {
    const API: Api;
    type Response: Wire;
}

impl Api {
    /// The entry of this number, if it has this version.
    #[must_use]
    pub fn find(key: i16, version: i16) -> Option<&'static Self> {
        APIS.iter().find(|api| api.key == key && api.versions.contains(&version))
    }

    /// The newest version that identifies topics by name. Later ones use ids (KIP-516).
    #[must_use]
    pub fn newest_by_name(&self) -> i16 {
        match self.name {
            "Produce" | "Fetch" => 12,
            "OffsetCommit" | "OffsetFetch" => 9,
            "TxnOffsetCommit" => 5,
            _ => *self.versions.end(),
        }
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }
}

macro_rules! offered {
    ($($key:literal $name:literal $versions:expr, $flexible:expr =>
        $request:ident, $response:ty;)*) => {
        $(impl Request for $request {
            const API: Api =
                Api { key: $key, name: $name, versions: $versions, flexible_from: $flexible };
            type Response = $response;
        })*

        /// The supported APIs, in the versions that Kafka 3.9 or 4.4 serves to clients. Fetch 0 to 3
        /// are missing, because they return message formats 0 and 1.
        pub const APIS: &[Api] = &[$(<$request>::API),*];

        /// A request of any kind.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum AnyRequest {
            $($request($request),)*
        }

        impl AnyRequest {
            /// Reads what follows a header.
            ///
            /// # Errors
            /// It is not what the header says, or that is not offered.
            pub fn decode(header: &RequestHeader, body: Bytes) -> Result<Self, Malformed> {
                let RequestHeader { api_key, version, .. } = *header;
                match api_key {
                    $($key if $request::API.versions.contains(&version) => {
                        decode(version, body).map(Self::$request)
                    })*
                    _ => Err(Malformed::Unknown { api_key, version }),
                }
            }
        }
    };
}

/// Reads a request of this version. Like Kafka, it ignores trailing bytes.
///
/// # Errors
/// The body is malformed.
pub fn decode<R: Request>(version: i16, body: Bytes) -> Result<R, Malformed> {
    R::read(&mut Reader::new(body, version, R::API.is_flexible(version)))
}

const NEVER: i16 = i16::MAX;

offered! {
    0 "Produce" 0..=13, 9 => ProduceRequest, ProduceResponse;
    1 "Fetch" 4..=18, 12 => FetchRequest, FetchResponse;
    2 "ListOffsets" 0..=11, 6 => ListOffsetsRequest, ListOffsetsResponse;
    3 "Metadata" 0..=13, 9 => MetadataRequest, MetadataResponse;
    8 "OffsetCommit" 0..=10, 8 => OffsetCommitRequest, OffsetCommitResponse;
    9 "OffsetFetch" 0..=10, 6 => OffsetFetchRequest, OffsetFetchResponse;
    10 "FindCoordinator" 0..=6, 3 => FindCoordinatorRequest, FindCoordinatorResponse;
    11 "JoinGroup" 0..=9, 6 => JoinGroupRequest, JoinGroupResponse;
    12 "Heartbeat" 0..=4, 4 => HeartbeatRequest, HeartbeatResponse;
    13 "LeaveGroup" 0..=5, 4 => LeaveGroupRequest, LeaveGroupResponse;
    14 "SyncGroup" 0..=5, 4 => SyncGroupRequest, SyncGroupResponse;
    15 "DescribeGroups" 0..=6, 5 => DescribeGroupsRequest, DescribeGroupsResponse;
    16 "ListGroups" 0..=5, 3 => ListGroupsRequest, ListGroupsResponse;
    17 "SaslHandshake" 0..=1, NEVER => SaslHandshakeRequest, SaslHandshakeResponse;
    18 "ApiVersions" 0..=5, 3 => ApiVersionsRequest, ApiVersionsResponse;
    19 "CreateTopics" 0..=7, 5 => CreateTopicsRequest, CreateTopicsResponse;
    20 "DeleteTopics" 0..=6, 4 => DeleteTopicsRequest, DeleteTopicsResponse;
    21 "DeleteRecords" 0..=2, 2 => DeleteRecordsRequest, DeleteRecordsResponse;
    22 "InitProducerId" 0..=5, 2 => InitProducerIdRequest, InitProducerIdResponse;
    23 "OffsetForLeaderEpoch" 0..=4, 4 =>
        OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    24 "AddPartitionsToTxn" 0..=3, 3 => AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    25 "AddOffsetsToTxn" 0..=4, 3 => AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    26 "EndTxn" 0..=5, 3 => EndTxnRequest, EndTxnResponse;
    27 "WriteTxnMarkers" 0..=2, 1 => WriteTxnMarkersRequest, WriteTxnMarkersResponse;
    28 "TxnOffsetCommit" 0..=6, 3 => TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    29 "DescribeAcls" 0..=3, 2 => DescribeAclsRequest, DescribeAclsResponse;
    30 "CreateAcls" 0..=3, 2 => CreateAclsRequest, CreateAclsResponse;
    31 "DeleteAcls" 0..=3, 2 => DeleteAclsRequest, DeleteAclsResponse;
    32 "DescribeConfigs" 0..=4, 4 => DescribeConfigsRequest, DescribeConfigsResponse;
    33 "AlterConfigs" 0..=2, 2 => AlterConfigsRequest, AlterConfigsResponse;
    35 "DescribeLogDirs" 0..=5, 2 => DescribeLogDirsRequest, DescribeLogDirsResponse;
    36 "SaslAuthenticate" 0..=2, 2 => SaslAuthenticateRequest, SaslAuthenticateResponse;
    37 "CreatePartitions" 0..=3, 2 => CreatePartitionsRequest, CreatePartitionsResponse;
    42 "DeleteGroups" 0..=3, 2 => DeleteGroupsRequest, DeleteGroupsResponse;
    43 "ElectLeaders" 0..=2, 2 => ElectLeadersRequest, ElectLeadersResponse;
    44 "IncrementalAlterConfigs" 0..=1, 1 =>
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    45 "AlterPartitionReassignments" 0..=1, 0 =>
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    46 "ListPartitionReassignments" 0..=0, 0 =>
        ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    47 "OffsetDelete" 0..=0, NEVER => OffsetDeleteRequest, OffsetDeleteResponse;
    48 "DescribeClientQuotas" 0..=1, 1 =>
        DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    49 "AlterClientQuotas" 0..=1, 1 => AlterClientQuotasRequest, AlterClientQuotasResponse;
    50 "DescribeUserScramCredentials" 0..=0, 0 =>
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    51 "AlterUserScramCredentials" 0..=0, 0 =>
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    55 "DescribeQuorum" 0..=2, 0 => DescribeQuorumRequest, DescribeQuorumResponse;
    60 "DescribeCluster" 0..=2, 0 => DescribeClusterRequest, DescribeClusterResponse;
    61 "DescribeProducers" 0..=0, 0 => DescribeProducersRequest, DescribeProducersResponse;
    65 "DescribeTransactions" 0..=0, 0 =>
        DescribeTransactionsRequest, DescribeTransactionsResponse;
    66 "ListTransactions" 0..=2, 0 => ListTransactionsRequest, ListTransactionsResponse;
    68 "ConsumerGroupHeartbeat" 0..=1, 0 =>
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    69 "ConsumerGroupDescribe" 0..=1, 0 =>
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    74 "ListConfigResources" 0..=1, 0 => ListConfigResourcesRequest, ListConfigResourcesResponse;
    75 "DescribeTopicPartitions" 0..=0, 0 =>
        DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    76 "ShareGroupHeartbeat" 1..=1, 0 => ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    77 "ShareGroupDescribe" 1..=1, 0 => ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    78 "ShareFetch" 1..=2, 0 => ShareFetchRequest, ShareFetchResponse;
    79 "ShareAcknowledge" 1..=2, 0 => ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    90 "DescribeShareGroupOffsets" 0..=1, 0 =>
        DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    91 "AlterShareGroupOffsets" 0..=0, 0 =>
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    92 "DeleteShareGroupOffsets" 0..=0, 0 =>
        DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
}
