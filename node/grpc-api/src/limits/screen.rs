//! A layer that decides from the first bytes of a large request whether to buffer it.
//!
//! A large write is buffered only if its topic allows that size. Otherwise the layer discards it as
//! it arrives, and the handler gets a substitute without records. So the write fails alone, and its
//! stream continues.

use super::request::HEADER_BYTES;
use super::streaming::is_client_streaming;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::Frame;
use ottla_broker::Broker;
use ottla_broker::connection::{Connection, LARGE_MESSAGE_BYTES, Reservation};
use ottla_broker::log::Discarded;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, MAX_GRPC_MESSAGE_BYTES, STANDARD_MESSAGE_BYTES, message_bytes_for};
use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::decode_varint;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

/// The start of a large message, which includes the correlation id and topic of a write.
const HEAD_BYTES: usize = 1024;

/// Screens the requests of `inner`.
#[derive(Clone)]
pub struct Screened<S> {
    pub inner: S,
    pub broker: Arc<Broker>,
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Screened<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        let method = Method::of(request.uri().path());
        let connection = request.extensions().get::<Arc<Connection>>().cloned();
        let (screening, broker) = (Screening::default(), Arc::clone(&self.broker));
        request.extensions_mut().insert(screening.clone());
        let limits: TopicLimits = Box::new(move |topic| broker.catalog().max_message_bytes(topic));
        let screen = |body| Body::new(Screen::new(body, method, connection, limits, screening));
        self.inner.call(request.map(screen))
    }
}

/// What the layer did with the message that a handler has just read. A unary handler keeps it until
/// it responds.
#[derive(Clone, Default)]
pub(crate) struct Screening(Arc<Mutex<Outcome>>);

#[derive(Default)]
struct Outcome {
    discarded: Option<Discarded>,
    reservation: Option<Reservation>,
}

impl Screening {
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or_default()
    }

    /// Returns the reason if the message is a substitute.
    pub(crate) fn take_discarded(&self) -> Option<Discarded> {
        self.0.lock().discarded.take()
    }

    fn release(&self) {
        drop(self.0.lock().reservation.take());
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Produce,
    ProduceStream,
    Import,
    OtherUnary,
    OtherStream,
}

impl Method {
    fn of(path: &str) -> Self {
        match path {
            // Both requests start with the same field.
            "/ottla.v1.LogService/Produce" | "/ottla.v1.KeyService/Append" => Self::Produce,
            "/ottla.v1.LogService/ProduceStream" => Self::ProduceStream,
            "/ottla.v1.LogService/ImportBatches" => Self::Import,
            _ if is_client_streaming(path) => Self::OtherStream,
            _ => Self::OtherUnary,
        }
    }
}

/// The fields that a write starts with.
struct Write {
    /// `None` in a unary call.
    correlation_id: Option<u64>,
    topic: String,
}

impl Write {
    /// Parses the start of a message. Protobuf encoders write fields in the order of their numbers.
    fn parse(method: Method, mut bytes: &[u8]) -> Option<Self> {
        // Each tag has the field number and the wire type.
        const CORRELATION_ID: u8 = 0x08;
        const REQUEST: u8 = 0x12;
        const TOPIC: u8 = 0x0a;
        // Consumes a tag and the number after it: a value, or the length of one.
        let mut field = |tag: u8| {
            bytes = bytes.strip_prefix(&[tag])?;
            decode_varint(&mut bytes).ok()
        };
        let correlation_id = match method {
            Method::Produce => None,
            Method::ProduceStream => {
                let id = field(CORRELATION_ID).unwrap_or(0);
                field(REQUEST)?;
                Some(id)
            }
            Method::Import | Method::OtherUnary | Method::OtherStream => return None,
        };
        let len = usize::try_from(field(TOPIC)?).ok()?;
        let topic = str::from_utf8(bytes.get(..len)?).ok()?.to_owned();
        Some(Self { correlation_id, topic })
    }

    /// Encodes a message with only these fields.
    fn substitute(self) -> Bytes {
        let request = v1::ProduceRequest { topic: self.topic, ..Default::default() };
        let message = match self.correlation_id {
            None => request.encode_to_vec(),
            Some(correlation_id) => {
                v1::ProduceStreamRequest { correlation_id, request: Some(request) }.encode_to_vec()
            }
        };
        let mut framed = BytesMut::with_capacity(HEADER_BYTES + message.len());
        framed.put_u8(0);
        framed.put_u32(message.len() as u32);
        framed.put_slice(&message);
        framed.freeze()
    }
}

/// Returns the `max.message.bytes` of a topic.
type TopicLimits = Box<dyn Fn(&str) -> Option<usize> + Send>;

/// A large message that waits for its reservation.
struct Waiting {
    write: Option<Write>,
    reserving: BoxFuture<'static, Option<Reservation>>,
}

/// A request body. A substitute is a frame of its own, so the handler reads it before the body is
/// polled again.
struct Screen {
    body: Body,
    method: Method,
    /// The console's connections have no budgets.
    connection: Option<Arc<Connection>>,
    limits: TopicLimits,
    screening: Screening,
    /// Received bytes that are not examined yet.
    chunk: Bytes,
    /// The start of a message, kept back until it is long enough to decide.
    head: BytesMut,
    /// Bytes of the current message that are still to be passed on, or discarded.
    left: usize,
    is_discarding: bool,
    waiting: Option<Waiting>,
}

/// The length of the message that starts at `bytes`, once its header is complete.
fn message_len(bytes: &[u8]) -> Option<usize> {
    bytes.get(1..HEADER_BYTES).map(|mut len| len.get_u32() as usize)
}

impl Screen {
    fn new(
        body: Body,
        method: Method,
        connection: Option<Arc<Connection>>,
        limits: TopicLimits,
        screening: Screening,
    ) -> Self {
        Self {
            body,
            method,
            connection,
            limits,
            screening,
            chunk: Bytes::new(),
            head: BytesMut::new(),
            left: 0,
            is_discarding: false,
            waiting: None,
        }
    }

    /// Consumes some of `chunk`, and returns the bytes to pass on, if any.
    fn examine(&mut self) -> Result<Option<Bytes>, Status> {
        if self.is_discarding {
            let count = self.left.min(self.chunk.len());
            self.chunk.advance(count);
            self.left -= count;
            self.is_discarding = self.left > 0;
            return Ok(None);
        }
        if self.head.is_empty()
            && let count @ 1.. = self.passable()
        {
            return Ok(Some(self.chunk.split_to(count)));
        }
        let wanted = if self.head.len() < HEADER_BYTES { HEADER_BYTES } else { HEAD_BYTES };
        let count = (wanted - self.head.len()).min(self.chunk.len());
        self.head.extend_from_slice(&self.chunk.split_to(count));
        let Some(len) = message_len(&self.head) else { return Ok(None) };
        if len <= LARGE_MESSAGE_BYTES {
            self.left = len;
            return Ok(Some(self.head.split().freeze()));
        }
        if self.head.len() < HEAD_BYTES {
            return Ok(None);
        }
        self.left = len - (HEAD_BYTES - HEADER_BYTES);
        self.decide(len)
    }

    /// Counts the bytes of `chunk` before the next large message or incomplete header.
    fn passable(&mut self) -> usize {
        let mut count = 0;
        loop {
            let step = self.left.min(self.chunk.len() - count);
            (count, self.left) = (count + step, self.left - step);
            match message_len(&self.chunk[count..]) {
                Some(len) if len <= LARGE_MESSAGE_BYTES => self.left = HEADER_BYTES + len,
                _ => return count,
            }
        }
    }

    /// Discards, rejects or admits the large message that starts in `head`.
    fn decide(&mut self, len: usize) -> Result<Option<Bytes>, Status> {
        // Release the previous message first, or this one might wait for it.
        self.screening.release();
        let write = Write::parse(self.method, &self.head[HEADER_BYTES..]);
        let limit = match &write {
            Some(write) => (self.limits)(&write.topic).map_or(0, message_bytes_for),
            // The topic's limit may have been higher when the records were written.
            None if self.method == Method::Import => MAX_GRPC_MESSAGE_BYTES,
            None => STANDARD_MESSAGE_BYTES,
        };
        if len > limit.min(MAX_GRPC_MESSAGE_BYTES) {
            let message = format!("a message of {len} bytes; the limit is {limit} bytes");
            let write = write.ok_or_else(|| Status::out_of_range(message))?;
            return Ok(Some(self.discard(write, Discarded::Oversized(len))));
        }
        let Some(connection) = self.connection.clone() else {
            return Ok(Some(self.head.split().freeze()));
        };
        let reserving = async move { connection.large.reserve_incoming(len).await }.boxed();
        self.waiting = Some(Waiting { write, reserving });
        Ok(None)
    }

    /// Continues with a message that has waited.
    fn admit(
        &mut self,
        write: Option<Write>,
        reservation: Option<Reservation>,
    ) -> Result<Bytes, Status> {
        match (reservation, write) {
            (Some(reservation), _) => {
                self.screening.0.lock().reservation = Some(reservation);
                Ok(self.head.split().freeze())
            }
            (None, Some(write)) => Ok(self.discard(write, Discarded::Overloaded)),
            (None, None) => {
                let message = "this connection has too many large requests in flight";
                Err(ApiError::new(ErrorReason::Overloaded, message).into())
            }
        }
    }

    /// Starts to discard a write, and returns its substitute.
    fn discard(&mut self, write: Write, reason: Discarded) -> Bytes {
        self.head.clear();
        self.is_discarding = true;
        self.screening.0.lock().discarded = Some(reason);
        write.substitute()
    }

    /// Ends the body with an error.
    fn fail(&mut self, status: Status) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        (self.body, self.chunk) = (Body::empty(), Bytes::new());
        self.head.clear();
        Poll::Ready(Some(Err(status)))
    }
}

impl http_body::Body for Screen {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        // On a stream, reading the next message releases the previous one.
        if this.left == 0 && matches!(this.method, Method::ProduceStream | Method::OtherStream) {
            this.screening.release();
        }
        loop {
            let passed = if let Some(waiting) = &mut this.waiting {
                let reservation = ready!(waiting.reserving.poll_unpin(context));
                let write = this.waiting.take().and_then(|waiting| waiting.write);
                this.admit(write, reservation).map(Some)
            } else if !this.chunk.is_empty() {
                this.examine()
            } else {
                match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                    Some(Ok(frame)) => match frame.into_data() {
                        Ok(chunk) => this.chunk = chunk,
                        Err(frame) => return Poll::Ready(Some(Ok(frame))),
                    },
                    None if !this.head.is_empty() => {
                        return this.fail(Status::internal("the stream ended within a message"));
                    }
                    other => return Poll::Ready(other),
                }
                continue;
            };
            match passed {
                Ok(None) => {}
                Ok(Some(bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
                Err(status) => return this.fail(status),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.chunk.is_empty() && self.head.is_empty() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{chunks, connection, has_ended, next};
    use super::*;
    use http_body::Body as _;
    use v1::produce_request::Payload;

    fn write(correlation_id: u64, topic: &str, bytes: Option<usize>) -> Vec<u8> {
        let payload = bytes.map(|bytes| Payload::RecordBatch(vec![0; bytes].into()));
        let request = v1::ProduceRequest { topic: topic.to_owned(), payload, ..Default::default() };
        let message =
            v1::ProduceStreamRequest { correlation_id, request: Some(request) }.encode_to_vec();
        [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
    }

    fn screen(method: Method, connection: &Arc<Connection>, parts: Vec<Vec<u8>>) -> Screen {
        let limits: TopicLimits =
            Box::new(|topic| Some(if topic == "large" { 20 << 20 } else { 1 << 20 }));
        let connection = Some(Arc::clone(connection));
        Screen::new(chunks(parts), method, connection, limits, Screening::default())
    }

    /// However the stream is split around the start of the oversized write.
    #[test]
    fn an_oversized_write_is_replaced_and_its_neighbours_pass() {
        let (before, after) = (write(7, "small", Some(10)), write(9, "small", Some(10)));
        let oversized = write(0, "small", Some(LARGE_MESSAGE_BYTES));
        let all = [&before[..], &oversized, &after].concat();
        for cut in [2, before.len(), before.len() + 3, before.len() + 7, all.len() - 2] {
            let parts = vec![all[..cut].to_vec(), all[cut..].to_vec()];
            let mut screen = screen(Method::ProduceStream, &connection(), parts);
            let mut seen = Vec::<u8>::new();
            let discarded = loop {
                let frame = next(&mut screen).expect("nothing waits");
                match screen.screening.take_discarded() {
                    Some(discarded) => break (discarded, frame.to_vec()),
                    None => seen.extend(frame),
                }
            };
            let reason = Discarded::Oversized(oversized.len() - HEADER_BYTES);
            assert_eq!((&seen, discarded), (&before, (reason, write(0, "small", None))), "{cut}");
            seen.clear();
            while seen.len() < after.len() {
                seen.extend(next(&mut screen).expect("nothing waits"));
            }
            assert!(seen == after && has_ended(&mut screen), "{cut}");
        }
    }

    #[test]
    fn one_large_write_is_admitted_one_waits_and_others_are_discarded() {
        let (connection, large) = (connection(), write(300, "large", Some(LARGE_MESSAGE_BYTES)));
        let open = || screen(Method::ProduceStream, &connection, vec![large.clone()]);
        let (mut first, mut second, mut third) = (open(), open(), open());
        let head = next(&mut first).expect("admitted");
        assert_eq!(next(&mut second), None);
        assert_eq!(next(&mut third).expect("a substitute"), write(300, "large", None));
        assert_eq!(third.screening.take_discarded(), Some(Discarded::Overloaded));
        assert!([head, next(&mut first).expect("the rest")].concat() == large);
        assert_eq!(next(&mut second), None, "the handler has the first");
        assert!(has_ended(&mut first));
        assert_eq!(next(&mut second).expect("admitted").len(), HEAD_BYTES);
    }

    #[test]
    fn other_requests_keep_the_standard_limit() {
        let mut start = vec![0; HEAD_BYTES];
        start[1..HEADER_BYTES].copy_from_slice(&(STANDARD_MESSAGE_BYTES as u32 + 1).to_be_bytes());
        let mut screen = screen(Method::OtherUnary, &connection(), vec![start]);
        let frame = std::future::poll_fn(|context| Pin::new(&mut screen).poll_frame(context));
        let status = frame.now_or_never().flatten().expect("a frame").expect_err("too long");
        assert_eq!(status.code(), tonic::Code::OutOfRange);
    }
}
