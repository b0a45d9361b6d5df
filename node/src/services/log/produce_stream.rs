//! `ProduceStream`: requests are appended in the order of arrival, and answered as they
//! finish.

use crate::access::Caller;
use crate::deadline;
use crate::metrics::Kind;
use crate::services::log::{Enqueued, Log};
use ottla_grpc::Messages;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason, produce_stream_response::Outcome};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Requests of one stream that may be unanswered at once: enough to cover a sync at full rate.
/// Further ones are refused. They must still be read, because HTTP/2 ends the connection of a
/// client whose small messages are not read (h2's `too_many_data_frames`).
const MAX_IN_FLIGHT: usize = 4096;

/// Least time before a request beyond that is sent again.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Responses that may wait for the client to read them.
const ANSWER_QUEUE: usize = 64;

type Sender = mpsc::Sender<Result<v1::ProduceStreamResponse, Status>>;

pub(crate) fn serve(
    log: Log,
    caller: Caller,
    requests: Messages<v1::ProduceStreamRequest>,
) -> ReceiverStream<Result<v1::ProduceStreamResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWER_QUEUE);
    tokio::spawn(async move {
        let _open = log.requests.produces();
        let stop = log.context.stop.clone();
        let ended = tokio::select! {
            ended = read(log, caller, requests, &answers) => ended,
            () = stop.cancelled() => Err(shutting_down()),
            // The client is gone.
            () = answers.closed() => return,
        };
        if let Err(status) = ended {
            // If this fails, the client is gone.
            let _gone = answers.send(Err(status)).await;
        }
    });
    ReceiverStream::new(receiver)
}

/// How an open stream ends when its node stops.
pub(super) fn shutting_down() -> Status {
    ApiError::new(ErrorReason::ShuttingDown, "the node is shutting down").into()
}

async fn read(
    log: Log,
    caller: Caller,
    mut requests: Messages<v1::ProduceStreamRequest>,
    answers: &Sender,
) -> Result<(), Status> {
    let in_flight = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    while let Some(request) = requests.message().await? {
        let (id, started) = (request.correlation_id, Instant::now());
        let Ok(permit) = in_flight.clone().try_acquire_owned() else {
            refuse(&log, id, too_many(), answers).await?;
            continue;
        };
        // Joining the partition's queue is awaited here, which keeps the order.
        match enqueue(&log, &caller, request).await {
            Ok(request) => {
                let (log, answers) = (log.clone(), answers.clone());
                tokio::spawn(async move {
                    finish(&log, (id, started), request, &answers).await;
                    drop(permit);
                });
            }
            // Only a new stream can log in again. Requests in flight get their responses first, so
            // the client knows that all others were not written.
            Err(error) if error.reason == ErrorReason::AuthenticationFailed => {
                drop(permit);
                drain(&in_flight, requests).await;
                return Err(error.into());
            }
            Err(error) => refuse(&log, id, error, answers).await?,
        }
    }
    // The client has sent its last request; those in flight are still answered.
    Ok(())
}

/// Waits until no request is in flight, and discards new ones meanwhile.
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

async fn refuse(log: &Log, id: u64, error: ApiError, answers: &Sender) -> Result<(), Status> {
    log.requests.failed(Kind::Produce, &error);
    let gone = |_| Status::cancelled("the caller is gone");
    answers.send(Ok(answer(id, Err(error)))).await.map_err(gone)
}

fn too_many() -> ApiError {
    let what = format!("{MAX_IN_FLIGHT} requests of this stream wait for their answer");
    ApiError::new(ErrorReason::Overloaded, what).with_retry_after(AGAIN_AFTER)
}

/// Answers a request once `acks` is fulfilled, or with acks=0 at once. If a request with
/// acks=0 then fails, only the end of the stream can report it; Kafka closes the connection.
async fn finish(log: &Log, (id, started): (u64, Instant), mut request: Enqueued, answers: &Sender) {
    let (outcome, unawaited) = match request.early.take() {
        Some(response) => (Ok(response), Some(request)),
        None => (log.finish(request).await, None),
    };
    log.requests.produced(started.elapsed(), &outcome);
    // If this fails, the client is gone.
    let _gone = answers.send(Ok(answer(id, outcome))).await;
    if let Some(request) = unawaited
        && let Err(error) = log.finish(request).await
    {
        log.requests.failed(Kind::Produce, &error);
        let _gone = answers.send(Err(error.into())).await;
    }
}

async fn enqueue(
    log: &Log,
    caller: &Caller,
    request: v1::ProduceStreamRequest,
) -> Result<Enqueued, ApiError> {
    let request = request
        .request
        .ok_or_else(|| ApiError::new(ErrorReason::InvalidRequest, "`request` is missing"))?;
    // The stream's own deadline, if any, is for the whole stream, not for each write.
    let deadline = deadline::of(&MetadataMap::new(), request.timeout_ms);
    log.enqueue(log.check(request, deadline, caller)?).await
}

fn answer(id: u64, outcome: Result<v1::ProduceResponse, ApiError>) -> v1::ProduceStreamResponse {
    let outcome = match outcome {
        Ok(response) => Outcome::Response(response),
        Err(error) => Outcome::Error(error.into()),
    };
    v1::ProduceStreamResponse { correlation_id: id, outcome: Some(outcome) }
}
