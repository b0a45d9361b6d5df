//! Response bodies. Bytes stay reserved until the socket accepts them. Small chunks need no
//! reservation, and are split so that the writes of several calls can be coalesced.

use super::request::Call;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use ottla_broker::connection::{Connection, LARGE_MESSAGE_BYTES, Reservation};
use ottla_host::joinable;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// Smaller frames are not reserved: at most one per open request is in flight, and each costs a
/// fraction of the stream's own overhead.
const MIN_RESERVED_BYTES: usize = 4096;

/// A chunk that waits for its reservation.
type Waiting = (Bytes, BoxFuture<'static, Reservation>);

/// A response extension that keeps a reservation until the response is encoded or, if it is large,
/// sent.
#[derive(Clone)]
pub(crate) struct Encoded(Arc<Reservation>);

impl Encoded {
    pub(crate) fn new(reservation: Reservation) -> Self {
        Self(Arc::new(reservation))
    }
}

pub(super) struct Outgoing {
    body: Body,
    call: Arc<Call>,
    unencoded: Option<Encoded>,
    waiting: Option<Waiting>,
    /// The remainder of a small chunk, sent in frames that can be coalesced.
    rest: Bytes,
}

impl Outgoing {
    pub(super) fn new(body: Body, call: Arc<Call>, unencoded: Option<Encoded>) -> Self {
        Self { body, call, unencoded, waiting: None, rest: Bytes::new() }
    }
}

fn admit(connection: &Connection, chunk: Bytes) -> Result<Bytes, Waiting> {
    match connection.outgoing.try_reserve(chunk.len()) {
        Some(reservation) => Ok(reservation.attach(chunk)),
        None => {
            let (budget, bytes) = (connection.outgoing.clone(), chunk.len());
            Err((chunk, async move { budget.reserve(bytes).await }.boxed()))
        }
    }
}

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if !this.rest.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(joinable(&mut this.rest)))));
        }
        loop {
            if let Some((_, reserving)) = &mut this.waiting {
                let reservation = ready!(reserving.poll_unpin(context));
                let waited = this.waiting.take();
                let chunk = waited.map(|(chunk, _)| Frame::data(reservation.attach(chunk)));
                return Poll::Ready(chunk.map(Ok));
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                other => return Poll::Ready(other),
            };
            // The data is encoded now, and must not wait for its own reservation.
            let is_large = frame.data_ref().is_some_and(|chunk| chunk.len() > LARGE_MESSAGE_BYTES);
            let kept = this.unencoded.take().filter(|_| is_large);
            let charge = |chunk: Bytes| match this.call.is_pooled {
                true => this.call.connection.response_memory.sending(chunk.len(), chunk),
                false => chunk,
            };
            match frame.into_data().map(charge) {
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
                // Its read has reserved it, or its stream queues nothing behind it.
                Ok(chunk) if is_large => {
                    let chunk = match kept.and_then(|kept| Arc::into_inner(kept.0)) {
                        Some(reservation) => reservation.attach(chunk),
                        None => chunk,
                    };
                    return Poll::Ready(Some(Ok(Frame::data(chunk))));
                }
                Ok(mut chunk) if chunk.len() < MIN_RESERVED_BYTES => {
                    let first = joinable(&mut chunk);
                    this.rest = chunk;
                    return Poll::Ready(Some(Ok(Frame::data(first))));
                }
                Ok(chunk) => match admit(&this.call.connection, chunk) {
                    Ok(chunk) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
                    Err(waiting) => this.waiting = Some(waiting),
                },
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.waiting.is_none() && self.rest.is_empty() {
            true => self.body.size_hint(),
            false => SizeHint::default(),
        }
    }
}
