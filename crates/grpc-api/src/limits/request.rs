//! Request bodies. A message reserves its full length when its header arrives, or waits there, so
//! an admitted message can always complete.

use bytes::{Buf as _, Bytes};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use ottla_broker::connection::{Budget, Connection, LARGE_MESSAGE_BYTES, OpenRequest, Reservation};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// Size of a message's prefix: the compression flag and the length (Length-Prefixed-Message in
/// <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>).
pub(super) const HEADER_BYTES: usize = 5;

/// Data that waits for a reservation.
pub(super) type Waiting = (Bytes, BoxFuture<'static, Reservation>);

pub(super) fn wait(chunk: Bytes, budget: &Budget, bytes: usize) -> Waiting {
    let budget = budget.clone();
    (chunk, async move { budget.reserve(bytes).await }.boxed())
}

/// The state of a call, shared by its body and its handler.
pub(super) struct Call {
    pub(super) connection: Arc<Connection>,
    pub(super) _open: OpenRequest,
    /// Covers the message that is being received or handled.
    reservation: Mutex<Option<Reservation>>,
}

impl Call {
    pub(super) fn new(connection: Arc<Connection>, open: OpenRequest) -> Arc<Self> {
        Arc::new(Self { connection, _open: open, reservation: Mutex::new(None) })
    }
}

/// The position of a body within its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// In a header: the header bytes received, and the length parsed so far.
    Header { bytes: usize, len: usize },
    /// In a message: the bytes remaining.
    Message { left: usize },
}

const START: Position = Position::Header { bytes: 0, len: 0 };

pub(super) struct Incoming {
    body: Body,
    position: Position,
    call: Arc<Call>,
    /// Whether reading the next message releases the previous one.
    is_streaming: bool,
    /// A received chunk whose message is waiting for its reservation.
    waiting: Option<Waiting>,
}

impl Incoming {
    pub(super) fn new(body: Body, call: Arc<Call>, is_streaming: bool) -> Self {
        Self { body, position: START, call, is_streaming, waiting: None }
    }

    /// Parses a chunk. Returns the length of the longest message that starts in it.
    fn advance(&mut self, mut chunk: &[u8]) -> Option<usize> {
        let mut longest = None;
        while !chunk.is_empty() {
            match &mut self.position {
                Position::Header { bytes, len } => {
                    // The first byte is the compression flag.
                    let next = usize::from(chunk.get_u8());
                    if *bytes > 0 {
                        *len = *len << 8 | next;
                    }
                    *bytes += 1;
                    if *bytes == HEADER_BYTES {
                        let left = *len;
                        longest = longest.max(Some(left));
                        self.position = Position::Message { left };
                    }
                }
                Position::Message { left } => {
                    let consumed = chunk.len().min(*left);
                    chunk.advance(consumed);
                    *left -= consumed;
                }
            }
            if self.position == (Position::Message { left: 0 }) {
                self.position = START;
            }
        }
        longest
    }

    fn admit(&mut self, chunk: Bytes) -> Result<Bytes, Waiting> {
        let Some(len) = self.advance(&chunk) else { return Ok(chunk) };
        let mut reservation = self.call.reservation.lock();
        // Release the previous message first, or this one might wait for it.
        *reservation = None;
        // `Screened` has reserved a large message.
        if len > LARGE_MESSAGE_BYTES {
            return Ok(chunk);
        }
        *reservation = self.call.connection.incoming.try_reserve(len);
        if reservation.is_some() {
            return Ok(chunk);
        }
        Err(wait(chunk, &self.call.connection.incoming, len))
    }
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.is_streaming && this.position == START && this.waiting.is_none() {
            *this.call.reservation.lock() = None;
        }
        loop {
            if let Some((_, reserving)) = &mut this.waiting {
                let reservation = ready!(reserving.poll_unpin(context));
                *this.call.reservation.lock() = Some(reservation);
            }
            if let Some((chunk, _)) = this.waiting.take() {
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                other => return Poll::Ready(other),
            };
            match frame.into_data() {
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
                Ok(chunk) => match this.admit(chunk) {
                    Ok(chunk) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
                    Err(waiting) => this.waiting = Some(waiting),
                },
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.waiting {
            None => self.body.size_hint(),
            Some(_) => SizeHint::default(),
        }
    }
}
