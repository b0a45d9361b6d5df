//! `ProduceStream`: requests are appended in arrival order, and get responses as they complete.

use crate::deadline;
use crate::limits::Screening;
use crate::service::{Api, ResponseSender, ResponseStream};
use ottla_broker::log::{Discarded, PendingAppend, Produce};
use ottla_broker::metrics::RequestKind;
use ottla_broker::{Broker, RequestContext};
use ottla_grpc::Messages;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason, produce_stream_response::Outcome};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Enough requests per stream to cover an fsync at full rate. Further ones are rejected but must
/// still be read: HTTP/2 closes a connection with many unread small messages (h2's
/// `too_many_data_frames`).
const MAX_IN_FLIGHT: usize = 4096;

/// The backoff for those rejected requests.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Responses that may wait for the client to read them.
const RESPONSE_QUEUE: usize = 64;

/// How long requests in flight may delay a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

type Sender = ResponseSender<v1::ProduceStreamResponse>;

pub(super) fn serve(
    api: &Api,
    context: RequestContext,
    requests: Messages<v1::ProduceStreamRequest>,
    screening: Screening,
) -> ResponseStream<v1::ProduceStreamResponse> {
    let (broker, stop) = (Arc::clone(&api.broker), api.stop.clone());
    api.stream(RESPONSE_QUEUE, DRAIN_TIMEOUT, |sender| async move {
        read(broker, context, requests, screening, &sender, stop).await
    })
}

async fn read(
    broker: Arc<Broker>,
    context: RequestContext,
    mut requests: Messages<v1::ProduceStreamRequest>,
    screening: Screening,
    responses: &Sender,
    stop: CancellationToken,
) -> Result<(), Status> {
    let _open = broker.metrics().open_produce_stream();
    let context = Arc::new(context);
    let in_flight = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut stopped = pin!(stop.cancelled());
    let error = loop {
        let request = tokio::select! {
            biased;
            request = requests.message() => request?,
            () = &mut stopped => break ApiError::drained(),
        };
        // If the client has closed its side, requests in flight still get their responses.
        let Some(request) = request else { return Ok(()) };
        let (id, started) = (request.correlation_id, Instant::now());
        let discarded = screening.take_discarded();
        let Ok(permit) = in_flight.clone().try_acquire_owned() else {
            reject(&broker, id, too_many(), responses).await?;
            continue;
        };
        // Awaiting the enqueue here preserves the order.
        match enqueue(&broker, &context, request, discarded).await {
            Ok(request) => {
                let (broker, responses) = (Arc::clone(&broker), responses.clone());
                let context = Arc::clone(&context);
                tokio::spawn(async move {
                    finish(&broker, &context, (id, started), request, &responses).await;
                    drop(permit);
                });
            }
            // Only a new stream can log in again.
            Err(error) if error.reason == ErrorReason::AuthenticationFailed => break error,
            Err(error) => reject(&broker, id, context.redirect(error), responses).await?,
        }
    };
    // Requests in flight get their responses first, so the client knows that all others were not written.
    drain(&in_flight, requests).await;
    Err(error.into())
}

/// Discards new requests until none is in flight.
async fn drain(in_flight: &Semaphore, mut requests: Messages<v1::ProduceStreamRequest>) {
    let discard = async {
        while let Ok(Some(_)) = requests.message().await {}
        std::future::pending().await
    };
    tokio::select! {
        _ = in_flight.acquire_many(MAX_IN_FLIGHT as u32) => {}
        () = discard => {}
    }
}

async fn reject(
    broker: &Broker,
    id: u64,
    error: ApiError,
    responses: &Sender,
) -> Result<(), Status> {
    broker.metrics().failed(RequestKind::Produce, &error);
    let gone = |_| Status::cancelled("the client disconnected");
    responses.send(Ok(response(id, Err(error)))).await.map_err(gone)
}

fn too_many() -> ApiError {
    let message = format!("this stream already has {MAX_IN_FLIGHT} requests in flight");
    ApiError::new(ErrorReason::Overloaded, message).with_retry_after(RETRY_BACKOFF)
}

/// Responds once `acks` is satisfied, or immediately with acks=0. A later failure with acks=0 can
/// only be reported by ending the stream, as Kafka closes the connection.
async fn finish(
    broker: &Broker,
    context: &RequestContext,
    (id, started): (u64, Instant),
    mut append: PendingAppend,
    responses: &Sender,
) {
    let (outcome, unawaited) = match append.immediate.take() {
        Some(response) => (Ok(response), Some(append)),
        None => (append.response().await.map_err(|error| context.redirect(error)), None),
    };
    broker.metrics().produced(started.elapsed(), &outcome);
    // Fails if the client is gone.
    drop(responses.send(Ok(response(id, outcome))).await);
    if let Some(append) = unawaited
        && let Err(error) = append.response().await
    {
        broker.metrics().failed(RequestKind::Produce, &error);
        drop(responses.send(Err(context.redirect(error).into())).await);
    }
}

async fn enqueue(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: v1::ProduceStreamRequest,
    discarded: Option<Discarded>,
) -> Result<PendingAppend, ApiError> {
    let request = request.request.ok_or_else(|| ApiError::invalid("`request` is missing"))?;
    // The stream's own deadline, if any, is for the whole stream, not for each write.
    let deadline = deadline::of(&MetadataMap::new(), request.timeout_ms);
    broker.call(context, Produce { discarded, ..Produce::from(request) }, deadline).await
}

fn response(id: u64, outcome: Result<v1::ProduceResponse, ApiError>) -> v1::ProduceStreamResponse {
    let outcome = match outcome {
        Ok(response) => Outcome::Response(response),
        Err(error) => Outcome::Error(error.into()),
    };
    v1::ProduceStreamResponse { correlation_id: id, outcome: Some(outcome) }
}
