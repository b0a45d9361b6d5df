//! `Consume`: streams committed records within the client's credit in records and bytes.

use super::{isolation, read_from};
use crate::service::{Api, ResponseSender};

use ottla_broker::connection::{LARGE_MESSAGE_BYTES, Reservation};
use ottla_broker::group::topic_id;
use ottla_broker::log::{Consume, Consumer, FetchParams, Format, Selection, longest_field};
use ottla_broker::metrics::RequestKind;
use ottla_broker::{Broker, RequestContext};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, consume_response, fetch_response};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};

/// Large enough to amortize the per-message cost, and small enough to follow the credit closely.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Messages queued for the client; further records wait in the log.
const RESPONSE_QUEUE: usize = 2;

/// How long one read waits for new records.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// A response keeps its reservation until it is encoded.
type Sender = ResponseSender<(v1::ConsumeResponse, Option<Reservation>)>;

pub(super) fn serve(
    api: &Api,
    context: RequestContext,
    requests: Streaming<v1::ConsumeRequest>,
) -> impl Stream<Item = Result<v1::ConsumeResponse, Status>> + Send + use<> {
    let broker = Arc::clone(&api.broker);
    let responses =
        api.stream(RESPONSE_QUEUE, Duration::ZERO, |sender| run(broker, context, requests, sender));
    responses.map(|item| item.map(|(response, _reservation)| response))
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

    fn is_available(&self) -> bool {
        self.records > 0 && self.bytes > 0
    }
}

async fn run(
    broker: Arc<Broker>,
    context: RequestContext,
    mut requests: Streaming<v1::ConsumeRequest>,
    responses: Sender,
) -> Result<(), Status> {
    let _open = broker.metrics().open_consume_stream();
    let mut credit = Credit { records: 0, bytes: 0 };
    let Some(first) = requests.message().await? else { return Ok(()) };
    credit.add(&first);
    let failed = |error: ApiError| {
        broker.metrics().failed(RequestKind::Fetch, &error);
        Status::from(context.redirect(error))
    };
    let consumer = broker.call(&context, start(first)?, Instant::now()).await.map_err(failed)?;
    tokio::select! {
        error = consumer.revoked() => Err(error.into()),
        result = deliver(consumer, credit, requests, &responses, failed) => result,
    }
}

async fn deliver(
    mut consumer: Consumer,
    mut credit: Credit,
    mut requests: Streaming<v1::ConsumeRequest>,
    responses: &Sender,
    failed: impl Fn(ApiError) -> Status,
) -> Result<(), Status> {
    // A client that has closed its side still gets what its credit allows.
    let mut is_open = true;
    loop {
        while !credit.is_available() {
            let Some(more) = requests.message().await? else { return Ok(()) };
            credit.add(&more);
        }
        let max_bytes = usize::try_from(credit.bytes).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let mut next =
            pin!(consumer.next(max_bytes, u64::try_from(credit.records).unwrap_or(u64::MAX)));
        // New credit does not interrupt the read.
        let mut read = loop {
            tokio::select! {
                read = &mut next => break read.map_err(&failed)?,
                more = requests.message(), if is_open => match more? {
                    Some(more) => credit.add(&more),
                    None => is_open = false,
                },
            }
        };
        credit.records -= i128::from(read.records);
        credit.bytes -= read.bytes as i128;
        // A large payload is sent without a copy, and keeps its reservation until then.
        if read.bytes > LARGE_MESSAGE_BYTES
            && let Some(payload) = read.response.payload.as_mut().and_then(longest_field)
            && let Some(reservation) = read.reservation.take()
        {
            *payload = reservation.attach(std::mem::take(payload));
        }
        if responses.send(Ok((response(read.response), read.reservation))).await.is_err() {
            return Ok(());
        }
    }
}

fn start(first: v1::ConsumeRequest) -> Result<Consume, ApiError> {
    let start =
        first.start.ok_or_else(|| ApiError::invalid("the first message must carry `start`"))?;
    let params = FetchParams {
        topic_id: topic_id(&start.topic_id)?,
        topic: start.topic,
        partition: start.partition,
        offset: start.offset,
        max_bytes: CHUNK_BYTES,
        wait: POLL_TIMEOUT,
        from: read_from(start.allow_follower),
        isolation: isolation(start.isolation)?,
    };
    let selection = Selection::new(Format::of(start.format)?, start.filter.as_ref())?;
    Ok(Consume(params, selection.continuing(start.last_leader_epoch)))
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
        filtered: fetched.filtered,
        payload: fetched.payload.map(|payload| match payload {
            fetch_response::Payload::Records(set) => consume_response::Payload::Records(set),
            fetch_response::Payload::RecordBatches(bytes) => {
                consume_response::Payload::RecordBatches(bytes)
            }
        }),
    }
}
