//! Tests of how bodies acquire and release reservations.

use super::request::{Call, Incoming};
use super::response::{Encoded, Outgoing};
use bytes::Bytes;
use futures::FutureExt as _;
use http_body::{Body as _, Frame};
use ottla_broker::auth::Session;
use ottla_broker::connection::{
    Budget, Connection, ConnectionLimits, Connections, LARGE_MESSAGE_BYTES, MemoryPools,
};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;

/// A body that yields the given chunks.
struct Chunks(VecDeque<Bytes>);

impl http_body::Body for Chunks {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop_front().map(|chunk| Ok(Frame::data(chunk))))
    }
}

pub(super) fn chunks(chunks: impl IntoIterator<Item = Vec<u8>>) -> Body {
    Body::new(Chunks(chunks.into_iter().map(Bytes::from).collect()))
}

/// A connection with a budget of 100 bytes in each direction.
pub(super) fn connection() -> Arc<Connection> {
    let limits = ConnectionLimits { connections: 1, requests: 10, bytes: 100 };
    Connections::new(limits, MemoryPools::new(usize::MAX)).add(Session::new(
        ottla_host::Peer::Open,
        std::net::Ipv4Addr::LOCALHOST.into(),
        Default::default(),
    ))
}

fn call(connection: &Arc<Connection>) -> Arc<Call> {
    Call::new(Arc::clone(connection), connection.open_request().expect("one of ten"), true)
}

fn free(connection: &Connection, incoming: bool, bytes: usize) -> bool {
    let budget = if incoming { &connection.incoming } else { &connection.outgoing };
    budget.try_reserve(bytes).is_some()
}

/// A message of `len` bytes, with its header.
fn message(len: u8) -> Vec<u8> {
    let mut bytes = vec![0, 0, 0, 0, len];
    bytes.extend(std::iter::repeat_n(7, usize::from(len)));
    bytes
}

/// Returns the next chunk of an unfinished body, if it is ready.
pub(super) fn next(
    body: &mut (impl http_body::Body<Data = Bytes, Error = Status> + Unpin),
) -> Option<Bytes> {
    let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
    let frame = frame.now_or_never()?.expect("more comes").expect("no error");
    Some(frame.into_data().expect("data"))
}

pub(super) fn has_ended(
    body: &mut (impl http_body::Body<Data = Bytes, Error = Status> + Unpin),
) -> bool {
    let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
    frame.now_or_never().is_some_and(|frame| frame.is_none())
}

/// However a message is split, it stays reserved from its header until its response.
#[test]
fn request_is_reserved_until_its_response() {
    for cut in 1..message(60).len() {
        let connection = connection();
        let call = call(&connection);
        let whole = message(60);
        let body = chunks([whole[..cut].to_vec(), whole[cut..].to_vec()]);
        let mut incoming = Incoming::new(body, Arc::clone(&call), false);
        let mut seen = next(&mut incoming).expect("the beginning").to_vec();
        assert_eq!(free(&connection, true, 41), cut < 5, "cut at {cut}");
        seen.extend(next(&mut incoming).expect("the end"));
        assert_eq!(seen, whole);
        assert!(has_ended(&mut incoming) && !free(&connection, true, 41), "cut at {cut}");
        drop(incoming);
        assert!(!free(&connection, true, 41), "it is being answered");
        drop(call);
        assert!(free(&connection, true, 100));
    }
}

/// Reading the next message releases the previous one.
#[test]
fn a_stream_holds_one_message_at_a_time() {
    let connection = connection();
    let mut incoming =
        Incoming::new(chunks([message(60), message(90), message(0)]), call(&connection), true);
    next(&mut incoming).expect("the first");
    assert!(!free(&connection, true, 41));
    next(&mut incoming).expect("the second: it does not wait for the first");
    assert!(free(&connection, true, 10) && !free(&connection, true, 11));
    next(&mut incoming).expect("an empty one");
    assert!(has_ended(&mut incoming) && free(&connection, true, 100));
}

/// A message waits at its header, then continues unchanged. A large one passes, because it has
/// another budget.
#[tokio::test]
async fn message_waits_for_its_reservation() {
    let connection = connection();
    let reservation = connection.incoming.try_reserve(50).expect("room");
    let mut incoming = Incoming::new(chunks([message(60)[..5].to_vec()]), call(&connection), false);
    assert_eq!(next(&mut incoming), None);
    assert!(!incoming.is_end_stream());
    drop(reservation);
    assert_eq!(next(&mut incoming).as_deref(), Some(&message(60)[..5]));
    assert!(!free(&connection, true, 41));
    let mut oversized =
        Incoming::new(chunks([vec![0, 0xff, 0xff, 0xff, 0xff]]), call(&connection), false);
    next(&mut oversized).expect("it passes");
}

/// A response is reserved until it is encoded, and then while any reference to its bytes exists.
#[test]
fn response_is_reserved_until_written() {
    let limits = ConnectionLimits { connections: 1, requests: 10, bytes: 10_000 };
    let connection = Connections::new(limits, MemoryPools::new(usize::MAX)).add(Session::new(
        ottla_host::Peer::Open,
        std::net::Ipv4Addr::LOCALHOST.into(),
        Default::default(),
    ));
    let unencoded = Encoded::new(connection.outgoing.try_reserve(6000).expect("room"));
    let body = chunks([vec![7; 8000], vec![8; 3000], vec![9; 5000]]);
    let mut outgoing = Outgoing::new(body, call(&connection), Some(unencoded));
    let first = next(&mut outgoing).expect("it does not wait for itself");
    assert!(free(&connection, false, 2000) && !free(&connection, false, 2001));
    let small = std::array::from_fn::<_, 3, _>(|_| next(&mut outgoing).expect("small ones pass"));
    assert_eq!(small.concat(), [8; 3000], "in frames that go with others");
    assert_eq!(next(&mut outgoing), None, "5000 of 2000");
    let rest = first.slice(..10);
    drop(first);
    assert_eq!(next(&mut outgoing), None, "some of it is still there");
    drop(rest);
    let last = next(&mut outgoing).expect("there is room");
    assert!(last == vec![9; 5000] && !free(&connection, false, 5001));
    assert!(has_ended(&mut outgoing));
}

/// A large response neither waits for the ordinary budget nor takes it.
#[test]
fn large_response_keeps_the_reservation_of_its_read() {
    let connection = connection();
    let (large, _queued) = (Budget::new(1), connection.outgoing.try_reserve(1).expect("room"));
    let unencoded = Encoded::new(large.try_reserve(1).expect("room"));
    let body = chunks([vec![0; LARGE_MESSAGE_BYTES + 1]]);
    let chunk = next(&mut Outgoing::new(body, call(&connection), Some(unencoded))).expect("ready");
    assert!(large.try_reserve(1).is_none() && free(&connection, false, 99));
    drop(chunk);
    assert!(large.try_reserve(1).is_some());
}
