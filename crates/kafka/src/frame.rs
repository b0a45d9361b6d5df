//! What surrounds a message: its length, and a header with its number, its version and the
//! client's own number for it, under which it is answered.

use crate::messages::ApiVersionsRequest;
use crate::{Api, Malformed, Reader, Request, RequestHeader, Wire, Writer};
use bytes::Bytes;

/// Reads the header of a request, whose length was taken off. Returns the rest with it.
///
/// # Errors
/// It is none.
pub fn header(frame: Bytes) -> Result<(RequestHeader, Bytes), Malformed> {
    let mut from = Reader::new(frame, 0, false);
    let (api_key, version) = (i16::read(&mut from)?, i16::read(&mut from)?);
    let correlation_id = i32::read(&mut from)?;
    // The client id is no varint even where the header is flexible.
    let client_id = Option::read(&mut from)?;
    // What an unknown version has here is unknown as well.
    from.flexible = Api::find(api_key, version).is_some_and(|api| api.is_flexible(version));
    from.skip_tags()?;
    Ok((RequestHeader { api_key, version, correlation_id, client_id }, from.rest()))
}

/// A request with its length and header, as clients send it.
#[must_use]
pub fn encode_request<R: Request>(correlation_id: i32, version: i16, request: &R) -> Vec<u8> {
    encode_request_of(None, correlation_id, version, request)
}

/// The same with a client id.
#[must_use]
pub fn encode_request_of<R: Request>(
    client_id: Option<&str>,
    correlation_id: i32,
    version: i16,
    request: &R,
) -> Vec<u8> {
    let mut to = Writer::new(version, false);
    R::API.key.write(&mut to);
    version.write(&mut to);
    correlation_id.write(&mut to);
    client_id.map(str::to_owned).write(&mut to);
    to.flexible = R::API.is_flexible(version);
    to.no_tags();
    request.write(&mut to);
    let message = to.pieces().concat();
    let length = i32::try_from(message.len()).expect("requests are bounded");
    [&length.to_be_bytes()[..], &message].concat()
}

/// Reads the answer to a request of this version, whose length was taken off.
///
/// # Errors
/// It is none.
pub fn read_response<R: Request>(version: i16, frame: Bytes) -> Result<R::Response, Malformed> {
    let mut from = Reader::new(frame, version, R::API.is_flexible(version));
    let _correlation_id = i32::read(&mut from)?;
    if R::API.key != ApiVersionsRequest::API.key {
        from.skip_tags()?;
    }
    R::Response::read(&mut from)
}

/// An answer with its length and header, in pieces to send one after the other. `None` where it is
/// longer than the protocol has a number for.
#[must_use]
pub fn encode_response<R: Request>(
    correlation_id: i32,
    version: i16,
    response: &R::Response,
) -> Option<Vec<Bytes>> {
    let flexible = R::API.is_flexible(version);
    let mut to = Writer::new(version, flexible);
    correlation_id.write(&mut to);
    // A client that asks for versions does not know yet what the broker's headers are like.
    if R::API.key != ApiVersionsRequest::API.key {
        to.no_tags();
    }
    response.write(&mut to);
    let mut pieces = to.pieces();
    let length: usize = pieces.iter().map(Bytes::len).sum();
    let length = i32::try_from(length).ok()?;
    pieces.insert(0, Bytes::copy_from_slice(&length.to_be_bytes()));
    Some(pieces)
}
