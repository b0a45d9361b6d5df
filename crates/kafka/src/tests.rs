//! Every message in every version, beside an independent implementation; and bytes that are
//! none.

use crate::messages::*;
use crate::{
    APIS, AnyRequest, Double, ErrorCode, Malformed, OrNull, Reader, Request, Wire, Writer, decode,
    header,
};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message};
use proptest::prelude::*;
use std::fmt::Debug;

/// Draws the fields of a message that a version has.
pub(crate) struct Draw {
    pub(crate) version: i16,
    /// Whether there are nulls. In the last version everything that may be one can be.
    nulls: bool,
    state: u64,
}

impl Draw {
    /// SplitMix64.
    fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

pub(crate) trait Sample {
    fn sample(from: &mut Draw) -> Self;
}

macro_rules! drawn {
    ($($value:ty: $from:ident => $draw:expr;)*) => {
        $(impl Sample for $value {
            fn sample($from: &mut Draw) -> Self {
                $draw
            }
        })*
    };
}

drawn! {
    i8: from => from.next() as i8;
    i16: from => from.next() as i16;
    u16: from => from.next() as u16;
    i32: from => from.next() as i32;
    i64: from => from.next() as i64;
    bool: from => from.next().is_multiple_of(2);
    Double: from => Double(from.next() as f64 / 8.0);
    [u8; 16]: from => u128::from(from.next()).to_le_bytes();
    String: from => "ä€x".repeat(from.next() as usize % 60);
    Bytes: from => vec![from.next() as u8; [0, 3, 5_000][from.next() as usize % 3]].into();
    ErrorCode: from => ErrorCode::of(from.next() as i16 % 50);
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(from: &mut Draw) -> Self {
        (0..from.next() % 3).map(|_| T::sample(from)).collect()
    }
}

impl<T: Sample> Sample for Option<T> {
    fn sample(from: &mut Draw) -> Self {
        (!from.nulls || from.next().is_multiple_of(2)).then(|| T::sample(from))
    }
}

impl<T: Sample> Sample for OrNull<T> {
    fn sample(from: &mut Draw) -> Self {
        Self(Sample::sample(from))
    }
}

fn bytes<T: Wire>(value: &T, version: i16, flexible: bool) -> Bytes {
    let mut to = Writer::new(version, flexible);
    value.write(&mut to);
    to.pieces().concat().into()
}

/// Our bytes are read by the other implementation, which writes the same again; and by us.
fn agrees<T, Theirs>(from: &mut Draw, flexible: bool)
where
    T: Wire + Sample + PartialEq + Debug,
    Theirs: Decodable + Encodable + Debug,
{
    let (value, version) = (T::sample(from), from.version);
    let ours = bytes(&value, version, flexible);
    let read = T::read(&mut Reader::new(ours.clone(), version, flexible)).expect("ours");
    assert_eq!(read, value, "version {version}");
    let mut left = ours.clone();
    let theirs = Theirs::decode(&mut left, version);
    let theirs = theirs.unwrap_or_else(|error| {
        panic!("{}, version {version}: {error}", std::any::type_name::<T>())
    });
    assert!(left.is_empty(), "{}, version {version}", std::any::type_name::<T>());
    let mut again = BytesMut::new();
    theirs.encode(&mut again, version).expect("theirs");
    assert_eq!(again.freeze(), ours, "{}, version {version}", std::any::type_name::<T>());
}

fn compare<Ours, Theirs, TheirResponse>()
where
    Ours: Request<Response: Sample + PartialEq + Debug> + Sample + PartialEq + Debug,
    Theirs: Message + Decodable + Encodable + Debug,
    TheirResponse: Decodable + Encodable + Debug,
{
    // The system tests compare the other versions with Kafka's definitions.
    let theirs = Theirs::VERSIONS.min..=Theirs::VERSIONS.max;
    for version in Ours::API.versions.filter(|version| theirs.contains(version)) {
        let (flexible, nulls) =
            (Ours::API.is_flexible(version), version == *Ours::API.versions.end());
        for seed in 0..50 {
            let mut from = Draw { version, nulls, state: seed };
            agrees::<Ours, Theirs>(&mut from, flexible);
            agrees::<Ours::Response, TheirResponse>(&mut from, flexible);
        }
    }
}

/// A request that was damaged is refused, or is another one that can be written and read.
fn survives_damage<R: Request + Sample + PartialEq + Debug>() {
    for version in R::API.versions {
        for seed in 0..100 {
            let mut from = Draw { version, nulls: false, state: seed };
            let mut body =
                bytes(&R::sample(&mut from), version, R::API.is_flexible(version)).to_vec();
            for _ in 0..=from.next() % 3 {
                let place = from.next() as usize % (body.len() + 1);
                match from.next() % 4 {
                    0 => body.truncate(place),
                    1 => body.insert(place, from.next() as u8),
                    _ => body
                        .iter_mut()
                        .skip(place)
                        .take(1)
                        .for_each(|byte| *byte = from.next() as u8),
                }
            }
            if let Ok(read) = decode::<R>(version, body.into()) {
                let written = bytes(&read, version, R::API.is_flexible(version));
                assert_eq!(decode::<R>(version, written), Ok(read));
            }
        }
    }
}

macro_rules! same_as_theirs {
    ($($request:ident, $response:ident;)*) => {
        #[test]
        fn damaged_requests_are_read_or_refused() {
            $(survives_damage::<$request>();)*
        }

        #[test]
        fn every_version_is_that_of_another_implementation() {
            let mut keys = Vec::new();
            $(
                compare::<$request, theirs::$request, theirs::$response>();
                keys.push($request::API.key);
            )*
            let all: Vec<_> = APIS.iter().map(|api| api.key).collect();
            assert_eq!(keys, all, "a message is not compared");
        }
    };
}

same_as_theirs! {
    ProduceRequest, ProduceResponse;
    FetchRequest, FetchResponse;
    ListOffsetsRequest, ListOffsetsResponse;
    MetadataRequest, MetadataResponse;
    OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetchRequest, OffsetFetchResponse;
    FindCoordinatorRequest, FindCoordinatorResponse;
    JoinGroupRequest, JoinGroupResponse;
    HeartbeatRequest, HeartbeatResponse;
    LeaveGroupRequest, LeaveGroupResponse;
    SyncGroupRequest, SyncGroupResponse;
    DescribeGroupsRequest, DescribeGroupsResponse;
    ListGroupsRequest, ListGroupsResponse;
    SaslHandshakeRequest, SaslHandshakeResponse;
    ApiVersionsRequest, ApiVersionsResponse;
    CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopicsRequest, DeleteTopicsResponse;
    DeleteRecordsRequest, DeleteRecordsResponse;
    InitProducerIdRequest, InitProducerIdResponse;
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    EndTxnRequest, EndTxnResponse;
    WriteTxnMarkersRequest, WriteTxnMarkersResponse;
    TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    DescribeAclsRequest, DescribeAclsResponse;
    CreateAclsRequest, CreateAclsResponse;
    DeleteAclsRequest, DeleteAclsResponse;
    DescribeConfigsRequest, DescribeConfigsResponse;
    AlterConfigsRequest, AlterConfigsResponse;
    DescribeLogDirsRequest, DescribeLogDirsResponse;
    SaslAuthenticateRequest, SaslAuthenticateResponse;
    CreatePartitionsRequest, CreatePartitionsResponse;
    DeleteGroupsRequest, DeleteGroupsResponse;
    ElectLeadersRequest, ElectLeadersResponse;
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    OffsetDeleteRequest, OffsetDeleteResponse;
    DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    AlterClientQuotasRequest, AlterClientQuotasResponse;
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    DescribeQuorumRequest, DescribeQuorumResponse;
    DescribeClusterRequest, DescribeClusterResponse;
    DescribeProducersRequest, DescribeProducersResponse;
    DescribeTransactionsRequest, DescribeTransactionsResponse;
    ListTransactionsRequest, ListTransactionsResponse;
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    ListConfigResourcesRequest, ListConfigResourcesResponse;
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    ShareFetchRequest, ShareFetchResponse;
    ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
}

/// Such a count made another implementation reserve gigabytes, and the process end.
#[test]
fn a_count_is_no_reason_to_reserve_memory() {
    let body = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff]);
    let refused = decode::<MetadataRequest>(1, body).expect_err("two billion topics in no bytes");
    assert!(matches!(refused, Malformed::Short { left: 0, .. }), "{refused:?}");
}

/// A name from a flexible version must fit into an answer to an older client, and a message that
/// quotes it must not end the connection.
#[test]
fn texts_have_one_bound_in_all_versions() {
    let long = "ä".repeat(20_000);
    let written = bytes(&long, 0, true);
    let read = String::read(&mut Reader::new(written, 0, true)).expect("cut, and whole characters");
    assert_eq!((read.len(), long.starts_with(&read)), (32_766, true));
    let too_long = Bytes::from([&[0x81, 0x80, 0x02][..], &[b'x'; 0x8000]].concat());
    let refused = String::read(&mut Reader::new(too_long, 0, true)).expect_err("too long");
    assert_eq!(refused, Malformed::TextTooLong(0x8000));
}

#[test]
fn headers_of_all_kinds() {
    let old = Bytes::from_static(&[0, 3, 0, 1, 0, 0, 0, 7, 0, 2, b'm', b'e', 9]);
    let (read, rest) = header(old).expect("a header");
    assert_eq!((read.api_key, read.version, read.correlation_id), (3, 1, 7));
    assert_eq!((read.client_id.as_deref(), &*rest), (Some("me"), &[9][..]));
    // Flexible, with a tagged field (number 5, two bytes).
    let new = Bytes::from_static(&[0, 3, 0, 9, 0, 0, 0, 7, 0xff, 0xff, 1, 5, 2, 1, 1, 9]);
    let (read, rest) = header(new).expect("a header");
    assert_eq!((read.client_id, &*rest), (None, &[9][..]));
}

/// More memory than bytes is for what programs send, and not for a million empty names.
#[test]
fn elements_have_a_bound_of_memory() {
    let protocol = |length| JoinGroupProtocol { name: "x".repeat(length), ..Default::default() };
    let join = |length| {
        let protocols = vec![protocol(length); 1_000_000];
        let body = bytes(&JoinGroupRequest { protocols, ..Default::default() }, 9, true);
        decode::<JoinGroupRequest>(9, body).map(|read| read.protocols.len())
    };
    assert_eq!(join(0), Err(Malformed::TooMany(1_000_000)));
    let name = |name: String| MetadataTopicName { name: Some(name), ..Default::default() };
    let topics = Some((0..100_000).map(|number| name(format!("t{number}"))).collect());
    let body = bytes(&MetadataRequest { topics, ..Default::default() }, 8, false);
    decode::<MetadataRequest>(8, body).expect("short names of many topics");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    /// Whatever it is, it is read or refused.
    #[test]
    fn any_bytes(key in 0..APIS.len(), version in 0_i16..20, body in any::<Vec<u8>>()) {
        let frame = [&APIS[key].key.to_be_bytes()[..], &version.to_be_bytes(), &body].concat();
        if let Ok((header, rest)) = header(frame.into()) {
            prop_assert!(header.version == version && rest.len() <= body.len());
            let unknown = Malformed::Unknown { api_key: header.api_key, version };
            let read = AnyRequest::decode(&header, rest);
            prop_assert_eq!(read == Err(unknown), !APIS[key].versions.contains(&version));
        }
    }
}
