//! Sent messages: the body of a request or a response.

use crate::layer::Offer;
use crate::rope::Rope;
use bytes::{BufMut, Bytes};
use futures::stream::{BoxStream, Fuse};
use futures::{Stream, StreamExt as _};
use http::HeaderMap;
use http_body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::{Code, Request, Response, Status};

/// Ready messages are sent together until they have this many bytes, as in tonic. A single
/// message may be larger.
const TOGETHER_BYTES: usize = 32 * 1024;

/// A stream of messages that is polled either by this crate or by tonic.
pub struct Shared<T>(Arc<Mutex<BoxStream<'static, T>>>);

/// The messages of a response.
pub type Answers<M> = Shared<Result<M, Status>>;

impl<T> Shared<T> {
    /// Two handles of one stream.
    fn twice(items: impl Stream<Item = T> + Send + 'static) -> (Self, Self) {
        let items = Arc::new(Mutex::new(items.boxed()));
        (Self(Arc::clone(&items)), Self(items))
    }
}

impl<T> Stream for Shared<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.lock().poll_next_unpin(context)
    }
}

/// The response of a service that answers with a stream of messages, each of at most `limit`
/// bytes. A longer one ends the stream with an error.
pub fn answer<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    limit: usize,
) -> Response<Answers<M>> {
    let (ours, tonics) = Shared::twice(messages);
    let mut response = Response::new(tonics);
    let body = Outgoing::new(ours.boxed(), Role::Server, limit);
    response.extensions_mut().insert(Offer::new(body));
    response
}

/// The request of a client that sends a stream of messages, each of at most `limit` bytes. A
/// longer one cancels the call.
pub fn ask<M: Message + 'static>(
    messages: impl Stream<Item = M> + Send + 'static,
    limit: usize,
) -> Request<Shared<M>> {
    let (ours, tonics) = Shared::twice(messages);
    let mut request = Request::new(tonics);
    let body = Outgoing::new(ours.map(Ok).boxed(), Role::Client, limit);
    request.extensions_mut().insert(Offer::new(body));
    request
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    /// Ends with trailers that hold the status.
    Server,
}

enum State {
    Open,
    /// Ends with this status once the encoded parts are sent.
    Ending(Status),
    Over,
}

pub(crate) struct Outgoing<M> {
    messages: Fuse<BoxStream<'static, Result<M, Status>>>,
    /// Encoded, and not sent yet.
    ready: Rope,
    role: Role,
    limit: usize,
    state: State,
}

impl<M: Message> Outgoing<M> {
    pub(crate) fn new(
        messages: BoxStream<'static, Result<M, Status>>,
        role: Role,
        limit: usize,
    ) -> Self {
        let (ready, state) = (Rope::default(), State::Open);
        Self { messages: messages.fuse(), ready, role, limit, state }
    }

    fn encode(&mut self, message: &M) -> Result<(), Status> {
        let len = message.encoded_len();
        let prefix = u32::try_from(len).ok().filter(|_| len <= self.limit).ok_or_else(|| {
            let limit = self.limit;
            Status::out_of_range(format!("a message of {len} bytes; the limit is {limit} bytes"))
        })?;
        self.ready.put_u8(0);
        self.ready.put_u32(prefix);
        let encoded = message.encode(&mut self.ready);
        // The length was checked above, and a rope grows.
        encoded.map_err(|error| Status::internal(format!("not encoded: {error}")))
    }

    /// Encodes ready messages, up to [`TOGETHER_BYTES`].
    fn fill(&mut self, context: &mut Context<'_>) {
        while matches!(self.state, State::Open) && self.ready.len() < TOGETHER_BYTES {
            let end = match self.messages.poll_next_unpin(context) {
                Poll::Pending => return,
                Poll::Ready(Some(Ok(message))) => match self.encode(&message) {
                    Ok(()) => continue,
                    Err(status) => status,
                },
                Poll::Ready(Some(Err(status))) => status,
                Poll::Ready(None) => Status::ok(""),
            };
            self.state = State::Ending(end);
        }
    }

    fn end(&mut self, status: Status) -> Option<Result<Frame<Bytes>, Status>> {
        self.state = State::Over;
        match self.role {
            Role::Client if status.code() == Code::Ok => None,
            Role::Client => Some(Err(status)),
            Role::Server => {
                let mut trailers = HeaderMap::new();
                // A status that does not fit into a header is replaced by one that does.
                if let Err(unsaid) = status.add_header(&mut trailers) {
                    return Some(Err(unsaid));
                }
                Some(Ok(Frame::trailers(trailers)))
            }
        }
    }
}

impl<M: Message> http_body::Body for Outgoing<M> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ready.len() == 0 {
            self.fill(context);
        }
        if let Some(part) = self.ready.take_part() {
            return Poll::Ready(Some(Ok(Frame::data(part))));
        }
        Poll::Ready(match std::mem::replace(&mut self.state, State::Over) {
            State::Open => {
                self.state = State::Open;
                return Poll::Pending;
            }
            State::Ending(status) => self.end(status),
            State::Over => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.state, State::Over)
    }
}
