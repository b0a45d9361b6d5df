//! Receives and sends bodies within the node's memory pools. Those close a stalled connection
//! when others wait, and never delay a small message.

use super::{JSON, TIMEOUT};
use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use http::header;
use ottla_broker::connection::{Account, Charge, Connection, MIN_CHARGED_BYTES};
use ottla_host::transfer_time;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use serde_json::Value;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

const MAX_BODY_BYTES: usize = 16 * 1024 * 1024;

/// A larger response is sent in chunks of this size, to see whether the client reads it.
const CHUNK_BYTES: usize = 64 * 1024;

/// How long the client may accept no chunk.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of a record's or a settlement's result, with a typical error.
const RESULT_BYTES: usize = 256;

async fn admit(account: &Arc<Account>, bytes: usize) -> Result<Charge, ApiError> {
    let overloaded = |_| ApiError::new(R::Overloaded, "too many requests are in flight");
    timeout(TIMEOUT, account.admit(bytes)).await.map_err(overloaded)
}

pub(super) async fn read(
    body: Body,
    connection: &Connection,
) -> Result<(Vec<u8>, Option<Charge>), ApiError> {
    let too_large = || {
        ApiError::new(R::RecordTooLarge, format!("a request has at most {MAX_BODY_BYTES} bytes"))
    };
    let limit = body.size_hint().exact().map_or(Ok(MAX_BODY_BYTES), usize::try_from);
    let limit = limit.ok().filter(|bytes| *bytes <= MAX_BODY_BYTES).ok_or_else(too_large)?;
    let (mut chunks, mut bytes, mut charge) = (body.into_data_stream(), Vec::new(), None);
    let mut deadline = Instant::now() + TIMEOUT;
    let late = |_| ApiError::invalid("the body did not arrive in time");
    while let Some(chunk) = timeout_at(deadline, chunks.next()).await.map_err(late)? {
        let chunk =
            chunk.map_err(|error| ApiError::invalid(format!("incomplete body: {error}")))?;
        if bytes.len() + chunk.len() > limit {
            return Err(too_large());
        }
        bytes.extend_from_slice(&chunk);
        if charge.is_none() && bytes.len() >= MIN_CHARGED_BYTES {
            charge = Some(admit(&connection.request_memory, limit).await?.in_transfer());
            deadline = Instant::now() + TIMEOUT + transfer_time(limit);
        }
    }
    if let Some(charge) = &mut charge {
        charge.end_transfer();
        charge.resize(bytes.len());
    }
    Ok((bytes, charge))
}

/// Reserves the memory for the results of a request, before it takes effect.
pub(super) async fn reserve(
    connection: &Connection,
    results: usize,
) -> Result<Option<Charge>, ApiError> {
    match results * RESULT_BYTES {
        ..MIN_CHARGED_BYTES => Ok(None),
        bytes => admit(&connection.response_memory, bytes).await.map(Some),
    }
}

/// The body counts against the pool until it is sent.
pub(super) fn respond(connection: &Connection, body: &Value) -> Response {
    let text = format!("{body}\n");
    json(text.len(), connection.response_memory.sending(text.len(), text.into()).into())
}

fn json(length: usize, body: Body) -> Response {
    ([(header::CONTENT_TYPE, JSON)], [(header::CONTENT_LENGTH, length)], body).into_response()
}

/// Sends a response. Returns false only if the client cannot receive all of it.
pub(super) async fn deliver(
    connection: &Connection,
    body: Value,
    reply: oneshot::Sender<Response>,
) -> bool {
    let text = format!("{body}\n");
    drop(body);
    let length = text.len();
    let text = connection.response_memory.sending(length, text.into());
    if length <= CHUNK_BYTES {
        return reply.send(json(length, text.into())).is_ok();
    }
    let (sender, mut chunks) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    let body =
        Body::from_stream(futures::stream::poll_fn(move |context| chunks.poll_recv(context)));
    drop(reply.send(json(length, body)));
    let deadline = Instant::now() + TIMEOUT + transfer_time(length);
    for chunk in text.chunks(CHUNK_BYTES) {
        // A copy, so that a stalled connection does not keep the whole text alive.
        let sent = sender.send(Ok(Bytes::copy_from_slice(chunk)));
        if !matches!(
            timeout_at(deadline.min(Instant::now() + STALL_TIMEOUT), sent).await,
            Ok(Ok(()))
        ) {
            return false;
        }
    }
    true
}
