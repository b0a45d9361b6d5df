//! `Consume`: a stream of committed records, never more than the client's credit in records
//! and bytes.

use crate::access::Caller;
use crate::limits::{Connection, Held};
use crate::payload::Format;
use crate::services::group_wire::topic_id;
use crate::services::log::produce_stream::shutting_down;
use crate::services::log::{Log, Wanted, isolation};
use ottla_access::{Operation, Resource};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason, consume_response, fetch_response};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};

/// Bytes of one message: large enough to be cheap, small enough to follow the credit closely.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Messages queued for the client; further records wait in the log.
const ANSWER_QUEUE: usize = 2;

/// How long one wait for new records lasts before it starts again.
const WAIT: Duration = Duration::from_secs(30);

/// A message, with the room that it holds until it is encoded.
type Sender = mpsc::Sender<(Result<v1::ConsumeResponse, Status>, Option<Held>)>;

pub(crate) fn serve(
    log: Log,
    connection: Option<Arc<Connection>>,
    caller: Caller,
    requests: Streaming<v1::ConsumeRequest>,
) -> impl Stream<Item = Result<v1::ConsumeResponse, Status>> + Send + 'static {
    let (answers, receiver) = mpsc::channel(ANSWER_QUEUE);
    tokio::spawn(async move {
        let _open = log.requests.consumes();
        let stop = log.context.stop.clone();
        let ended = tokio::select! {
            ended = run(&log, connection, caller, requests, &answers) => ended,
            () = stop.cancelled() => Err(shutting_down()),
            () = answers.closed() => return,
        };
        if let Err(status) = ended {
            // If this fails, the client is gone.
            let _gone = answers.send((Err(status), None)).await;
        }
    });
    // Taking the message drops its room: it is encoded next.
    ReceiverStream::new(receiver).map(|(answer, _held)| answer)
}

/// The client's remaining credit. A batch is sent whole and may overdraw it; then nothing is
/// sent until it is positive again.
struct Credit {
    records: i128,
    bytes: i128,
}

impl Credit {
    fn add(&mut self, request: &v1::ConsumeRequest) {
        self.records += i128::from(request.add_credit_records);
        self.bytes += i128::from(request.add_credit_bytes);
    }

    fn is_left(&self) -> bool {
        self.records > 0 && self.bytes > 0
    }
}

async fn run(
    log: &Log,
    connection: Option<Arc<Connection>>,
    caller: Caller,
    mut requests: Streaming<v1::ConsumeRequest>,
    answers: &Sender,
) -> Result<(), Status> {
    let mut credit = Credit { records: 0, bytes: 0 };
    let Some(first) = requests.message().await? else { return Ok(()) };
    credit.add(&first);
    let wanted = start(first, connection, caller.clone())?;
    let topic = wanted.topic.clone();
    let revoked = caller.revoked(|| caller.may(Operation::Read, Resource::topic(&topic)));
    tokio::select! {
        ended = deliver(log, wanted, credit, requests, answers) => ended,
        error = revoked => Err(error.into()),
    }
}

async fn deliver(
    log: &Log,
    mut wanted: Wanted,
    mut credit: Credit,
    mut requests: Streaming<v1::ConsumeRequest>,
    answers: &Sender,
) -> Result<(), Status> {
    // A client that has closed its side still gets what its credit allows.
    let mut open = true;
    loop {
        while !credit.is_left() {
            let Some(more) = requests.message().await? else { return Ok(()) };
            credit.add(&more);
        }
        let most = usize::try_from(credit.bytes).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        wanted.max_bytes = wanted.caller.quota.at_once(most);
        wanted.max_records = u64::try_from(credit.records).unwrap_or(u64::MAX);
        let read = {
            let reading = async {
                wanted.caller.quota.may_read().await;
                log.read(&wanted).await
            };
            tokio::pin!(reading);
            // Credit that arrives meanwhile is added without ending the read.
            loop {
                tokio::select! {
                    read = &mut reading => break read?,
                    more = requests.message(), if open => match more? {
                        Some(more) => credit.add(&more),
                        None => open = false,
                    },
                }
            }
        };
        // No new records in time. (If only placeholders were read, the client is told the
        // offset after them.)
        if read.response.next_offset == wanted.offset {
            continue;
        }
        credit.records -= i128::from(read.records);
        credit.bytes -= read.bytes as i128;
        wanted.offset = read.response.next_offset;
        if answers.send((Ok(response(read.response)), read.held)).await.is_err() {
            return Ok(());
        }
    }
}

fn start(
    first: v1::ConsumeRequest,
    connection: Option<Arc<Connection>>,
    caller: Caller,
) -> Result<Wanted, ApiError> {
    let start = first.start.ok_or_else(|| {
        ApiError::new(ErrorReason::InvalidRequest, "the first message must carry `start`")
    })?;
    Ok(Wanted {
        caller,
        connection,
        until: None,
        format: Format::of(start.format)?,
        topic_id: topic_id(&start.topic_id)?,
        topic: start.topic,
        partition: start.partition,
        offset: start.offset,
        max_bytes: CHUNK_BYTES,
        max_records: 0,
        wait: WAIT,
        allow_follower: start.allow_follower,
        isolation: isolation(start.isolation)?,
    })
}

fn response(fetched: v1::FetchResponse) -> v1::ConsumeResponse {
    v1::ConsumeResponse {
        header: fetched.header,
        high_watermark: fetched.high_watermark,
        log_start_offset: fetched.log_start_offset,
        leader_epoch: fetched.leader_epoch,
        next_offset: fetched.next_offset,
        throttle_ms: fetched.throttle_ms,
        last_stable_offset: fetched.last_stable_offset,
        aborted: fetched.aborted,
        payload: fetched.payload.map(|payload| match payload {
            fetch_response::Payload::Records(set) => consume_response::Payload::Records(set),
            fetch_response::Payload::RecordBatches(bytes) => {
                consume_response::Payload::RecordBatches(bytes)
            }
        }),
    }
}
