//! Decodes the input as a Kafka request, and as the response that a mirror would get to it.
#![no_main]

use bytes::Bytes;
use ottla_kafka::messages::ProduceRequest;
use ottla_kafka::{
    AnyRequest, Malformed, ProduceScanner, Request, RequestHeader, decode, encode_request, header,
    read_response,
};
use std::fmt::Debug;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Ok((header, body)) = header(Bytes::copy_from_slice(input)) else { return };
    let scanned = scan(&header, body.clone());
    match AnyRequest::decode(&header, body.clone()) {
        Ok(AnyRequest::ProduceRequest(request)) => {
            round_trip(&request, header.version, &body);
            assert_eq!(scanned, Some(partitions(request)));
        }
        Ok(AnyRequest::FetchRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::ListOffsetsRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::MetadataRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::OffsetCommitRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::OffsetFetchRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::TxnOffsetCommitRequest(it)) => round_trip(&it, header.version, &body),
        Ok(AnyRequest::ApiVersionsRequest(it)) => round_trip(&it, header.version, &body),
        _ => {}
    }
});

/// The bytes that follow the request are its response.
fn round_trip<R: Request + PartialEq + Debug>(request: &R, version: i16, input: &Bytes) {
    let frame = Bytes::from(encode_request(0, version, request));
    let (_, body) = header(frame.slice(4..)).expect("a header");
    drop(read_response::<R>(version, input.slice(body.len().min(input.len())..)));
    let decoded = match decode::<R>(version, body.clone()) {
        // The memory limit grows with a message's length, which includes bytes that are ignored.
        Err(Malformed::TooMany(_)) => {
            let mut padded = body.to_vec();
            padded.resize(input.len().max(body.len()), 0);
            decode(version, padded.into())
        }
        decoded => decoded,
    };
    assert_eq!(decoded.as_ref(), Ok(request));
}

type Partitions = Vec<(i32, Option<Bytes>)>;

fn partitions(request: ProduceRequest) -> Partitions {
    request
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .map(|it| (it.index, it.records))
        .collect()
}

fn scan(header: &RequestHeader, mut body: Bytes) -> Option<Partitions> {
    let (mut scanner, _) = ProduceScanner::start(header, &mut body).ok()?;
    let mut found = Vec::new();
    while let Some(it) = scanner.next_partition(&mut body).ok()? {
        found.push((it.index, it.records_len.map(|len| body.split_to(len.min(body.len())))));
    }
    Some(found)
}
