//! One `Consume` stream from a leader, or from a follower instead, with credit-based flow
//! control: the node never sends more than the reader has room for.
//!
//! Not its job: what to do when it ends.

use crate::ClientError;
use crate::channel::Connection;
use crate::client::{Client, QUESTION_TIMEOUT};
use crate::consumer::fetch::batch::{Answer, Credit};
use crate::error::lost;
use crate::metadata::FoundLeader;
use ottla_grpc::Messages;
use ottla_proto::{MAX_GRPC_MESSAGE_BYTES, v1};
use std::collections::VecDeque;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use v1::consume_response::Payload;

/// Queue length for credit messages. One is sent per half of the window, so more than two are
/// never needed.
const CREDIT_MESSAGES: usize = 4;

pub(crate) struct ConsumeStream {
    leader: FoundLeader,
    connection: Connection,
    requests: mpsc::Sender<v1::ConsumeRequest>,
    answers: Messages<v1::ConsumeResponse>,
    /// What the node may still send. Negative after a batch larger than the credit.
    granted: Granted,
    /// Unread rest of the last message.
    rest: Option<Answer>,
    /// What [`Self::receive_ahead`] has received. The node's credit limits it.
    ahead: VecDeque<Result<Option<v1::ConsumeResponse>, Status>>,
    opened: Instant,
    /// Whether any message has arrived.
    pub(crate) delivered: bool,
    pub(crate) from_follower: bool,
    has_filter: bool,
}

impl ConsumeStream {
    pub(crate) async fn open(
        client: &Client,
        leader: FoundLeader,
        start: v1::ConsumeStart,
        window: Credit,
        kept: Credit,
    ) -> Result<Self, ClientError> {
        let (from_follower, has_filter) = (start.allow_follower, start.filter.is_some());
        let credit = Granted::default().missing(window, kept);
        let endpoint = &leader.endpoint;
        let connection = client.pool().get(endpoint).await?;
        let (requests, outgoing) = mpsc::channel(CREDIT_MESSAGES);
        let first = v1::ConsumeRequest {
            start: Some(start),
            add_credit_records: credit.records,
            add_credit_bytes: credit.bytes,
        };
        requests.try_send(first).expect("a new channel has room");
        let mut log = connection.log();
        let opening = log.consume(ReceiverStream::new(outgoing));
        let error = match timeout(QUESTION_TIMEOUT, opening).await {
            Ok(Ok(response)) => {
                return Ok(Self {
                    leader,
                    connection,
                    requests,
                    answers: Messages::of_response(response, MAX_GRPC_MESSAGE_BYTES),
                    granted: Granted::of(credit),
                    rest: None,
                    ahead: VecDeque::new(),
                    opened: Instant::now(),
                    delivered: false,
                    from_follower,
                    has_filter,
                });
            }
            Ok(Err(status)) => ClientError::from_status(&status, endpoint),
            Err(_) => {
                ClientError::NoAnswer { endpoint: endpoint.clone(), waited: QUESTION_TIMEOUT }
            }
        };
        if error.is_transport() {
            client.pool().discard(&connection).await;
        }
        Err(error)
    }

    /// Time since the node accepted the stream.
    pub(crate) fn age(&self) -> std::time::Duration {
        self.opened.elapsed()
    }

    pub(crate) fn leader(&self) -> &FoundLeader {
        &self.leader
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Keeps the unread part of a message for the next call.
    pub(crate) fn keep(&mut self, rest: Answer) {
        self.rest = Some(rest).filter(|rest| !rest.is_read());
    }

    /// Receives messages without unpacking them, until the stream ends. A large message that stayed
    /// unread would block those of other partitions on the connection. Cancel safe.
    pub(crate) async fn receive_ahead(&mut self) {
        while self.ahead.back().is_none_or(|last| matches!(last, Ok(Some(_)))) {
            let message = self.answers.message().await;
            self.ahead.push_back(message);
        }
    }

    /// The next message, or the rest of the last one. An error ends the stream.
    pub(crate) async fn next(&mut self) -> Result<Answer, ClientError> {
        if let Some(rest) = self.rest.take() {
            return Ok(rest);
        }
        let endpoint = self.connection.endpoint();
        let message = match self.ahead.pop_front() {
            Some(message) => message,
            None => self.answers.message().await,
        };
        match message {
            Ok(Some(answer)) if self.has_filter && !answer.filtered => Err(
                ClientError::UnexpectedAnswer(format!("{endpoint} runs a release without filters")),
            ),
            Ok(Some(answer)) => {
                self.delivered = true;
                read_message(answer)
            }
            Ok(None) => Err(lost(endpoint, "the node ended the stream")),
            Err(status) => Err(ClientError::from_status(&status, endpoint)),
        }
    }

    /// Subtracts received records from the node's credit.
    pub(crate) fn received(&mut self, credit: Credit) {
        self.granted.records -= i128::from(credit.records);
        self.granted.bytes -= i128::from(credit.bytes);
    }

    /// Tops up the node's credit to the window, less what the reader still holds, once that is
    /// worth a message.
    pub(crate) fn grant(&mut self, window: Credit, kept: Credit) {
        let missing = self.granted.missing(window, kept);
        let is_much = missing.records >= window.records.div_ceil(2)
            || missing.bytes >= window.bytes.div_ceil(2);
        if !is_much {
            return;
        }
        let message = v1::ConsumeRequest {
            start: None,
            add_credit_records: missing.records,
            add_credit_bytes: missing.bytes,
        };
        // If the queue is full or closed, the next call tries again.
        if self.requests.try_send(message).is_ok() {
            self.granted.records += i128::from(missing.records);
            self.granted.bytes += i128::from(missing.bytes);
        }
    }
}

/// Credit granted to the node and not used yet.
#[derive(Clone, Copy, Debug, Default)]
struct Granted {
    records: i128,
    bytes: i128,
}

impl Granted {
    fn of(credit: Credit) -> Self {
        Self { records: credit.records.into(), bytes: credit.bytes.into() }
    }

    /// What the node's credit lacks to fill the window, of which the reader still holds
    /// `kept`.
    fn missing(self, window: Credit, kept: Credit) -> Credit {
        let missing = |window: u64, kept: u64, granted: i128| {
            let missing = i128::from(window) - i128::from(kept) - granted;
            u64::try_from(missing.max(0)).unwrap_or(u64::MAX)
        };
        Credit {
            records: missing(window.records, kept.records, self.records),
            bytes: missing(window.bytes, kept.bytes, self.bytes),
            unpacked: 0,
        }
    }
}

fn read_message(answer: v1::ConsumeResponse) -> Result<Answer, ClientError> {
    let batches = match answer.payload {
        None => bytes::Bytes::new(),
        Some(Payload::RecordBatches(batches)) => batches,
        Some(Payload::Records(_)) => return Err(decoded_records()),
    };
    Ok(Answer {
        batches,
        next_offset: answer.next_offset,
        high_watermark: answer.high_watermark,
        log_start_offset: answer.log_start_offset,
        leader_epoch: answer.leader_epoch,
        aborted: answer.aborted,
    })
}

pub(crate) fn decoded_records() -> ClientError {
    let message = "received decoded records instead of the requested batches".to_owned();
    ClientError::UnexpectedAnswer(message)
}
