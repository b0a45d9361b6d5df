//! Request bodies. A message reserves its full length when its header arrives, or waits there, so
//! an admitted message can always complete.

use bytes::{Buf as _, Bytes};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use ottla_broker::connection::{
    Charge, Connection, LARGE_MESSAGE_BYTES, MIN_CHARGED_BYTES, OpenRequest, Reservation,
};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

/// Size of a message's prefix: the compression flag and the length (Length-Prefixed-Message in
/// <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>).
pub(super) const HEADER_BYTES: usize = 5;

/// How long a unary request waits for memory. Unread requests fill the connection's HTTP/2 window, and
/// could keep an admitted one from completing.
const UNARY_WAIT: Duration = Duration::from_secs(3);

/// A message's share of its connection's budget, and of the node's pool.
type Memory = (Option<Reservation>, Option<Charge>);

/// A received chunk whose message is waiting for memory.
type Waiting = (Bytes, BoxFuture<'static, Result<Memory, Status>>);

/// The state of a call, shared by its body and its handler.
pub(super) struct Call {
    pub(super) connection: Arc<Connection>,
    pub(super) _open: OpenRequest,
    /// Covers the message that is being received or handled.
    memory: Mutex<Memory>,
    /// Whether it uses the node's pools.
    pub(super) is_pooled: bool,
}

impl Call {
    pub(super) fn new(
        connection: Arc<Connection>,
        open: OpenRequest,
        is_pooled: bool,
    ) -> Arc<Self> {
        Arc::new(Self { connection, _open: open, memory: Mutex::default(), is_pooled })
    }

    pub(super) fn release_request(&self) {
        *self.memory.lock() = Memory::default();
    }

    async fn reserve(self: Arc<Self>, len: usize, is_streaming: bool) -> Result<Memory, Status> {
        let (connection, mut memory) = (&self.connection, Memory::default());
        // `Screened` has reserved a large message.
        if len <= LARGE_MESSAGE_BYTES {
            memory.0 = Some(connection.incoming.reserve(len).await);
        }
        if self.is_pooled && len >= MIN_CHARGED_BYTES {
            let admit = connection.request_memory.admit(len);
            let charge =
                if is_streaming { Ok(admit.await) } else { timeout(UNARY_WAIT, admit).await };
            let full = |_| {
                ApiError::new(ErrorReason::Overloaded, "the node's memory for requests is full")
                    .with_retry_after(super::RETRY_BACKOFF)
            };
            memory.1 = Some(charge.map_err(full)?);
        }
        Ok(memory)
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
        let mut memory = self.call.memory.lock();
        // Release the previous message first, or this one might wait for it.
        *memory = Memory::default();
        if len < MIN_CHARGED_BYTES {
            memory.0 = self.call.connection.incoming.try_reserve(len);
        }
        match memory.0 {
            Some(_) => Ok(chunk),
            None => Err((chunk, Arc::clone(&self.call).reserve(len, self.is_streaming).boxed())),
        }
    }

    /// Passes a chunk on. The peer is not to blame for the time until the next one is requested.
    fn deliver(&self, chunk: Bytes) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.call.memory.lock().1.iter_mut().for_each(Charge::end_transfer);
        Poll::Ready(Some(Ok(Frame::data(chunk))))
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
            this.call.release_request();
        }
        if this.position != START {
            let charge = &mut this.call.memory.lock().1;
            *charge = charge.take().map(Charge::in_transfer);
        }
        loop {
            if let Some((chunk, reserving)) = &mut this.waiting {
                let (memory, chunk) =
                    (ready!(reserving.poll_unpin(context)), std::mem::take(chunk));
                this.waiting = None;
                *this.call.memory.lock() = memory?;
                return this.deliver(chunk);
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                other => return Poll::Ready(other),
            };
            match frame.into_data() {
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
                Ok(chunk) => match this.admit(chunk) {
                    Ok(chunk) => return this.deliver(chunk),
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
