//! `/v1/topics/{topic}/keys/{key}`.

use super::body::{self, respond};
use super::conditions::{Conditions, conflict, entity_tag};
use super::error::Failure;
use super::records::{Body, Record, idempotency_key};
use super::{Api, Call, TIMEOUT};
use crate::json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{CACHE_CONTROL, ETAG};
use http::{Method, StatusCode, Uri};
use ottla_broker::log::PutKey;
use ottla_proto::{ApiError, v1};
use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

const DEFAULT_PAGE_RECORDS: u32 = 100;

/// Reads the path itself, because a key need not be UTF-8. `apply` takes the route's own parameters,
/// which `expected` describes.
fn target(
    uri: &Uri,
    expected: &str,
    mut apply: impl FnMut(&str, &str) -> Option<()>,
) -> Result<v1::ReadKeyRequest, ApiError> {
    let segment = |index| percent_decode_str(uri.path().split('/').nth(index).unwrap_or_default());
    let (topic, mut key) = (segment(3).decode_utf8_lossy().into_owned(), segment(5).collect());
    for parameter in uri.query().unwrap_or_default().split('&').filter(|it| !it.is_empty()) {
        match parameter.split_once('=').unwrap_or((parameter, "")) {
            // Libraries add it to bypass caches.
            ("_", _) => {}
            ("encoding", "base64url") => {
                let decoded =
                    URL_SAFE_NO_PAD.decode(segment(5).decode_utf8_lossy().trim_end_matches('='));
                key = decoded.map_err(|_| ApiError::invalid("the key is not base64url"))?.into();
            }
            (name, value) => apply(name, value).ok_or_else(|| {
                ApiError::invalid(format!(
                    "expected {expected}encoding=base64url, not {parameter:?}"
                ))
            })?,
        }
    }
    Ok(v1::ReadKeyRequest { topic, key, any_node: true, ..Default::default() })
}

/// Even a cache that revalidates could return a lost record, whose version a restore has reused.
fn tagged(page: &v1::ReadKeyResponse, response: Response) -> Response {
    let tag = page.version.map(|version| [(ETAG, entity_tag(version, &page.topic_id))]);
    (tag, [(CACHE_CONTROL, "no-store")], response).into_response()
}

pub(super) async fn get(
    State(api): State<Arc<Api>>,
    uri: Uri,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, headers, connection, .. } = api.receive::<IgnoredAny>(request).await?;
    let (read, conditions) = (target(&uri, "", |_, _| None)?, Conditions::of_read(&headers)?);
    let (page, _reserved) =
        api.broker.call(&context, read.clone(), Instant::now() + TIMEOUT).await?;
    let missing = |message| {
        Failure::from(ApiError::new(v1::ErrorReason::UnknownKey, message)).into_response()
    };
    let response = match page.records.first() {
        None => missing("the key has no record"),
        Some(latest) if latest.value.is_none() => {
            missing("the key was deleted; the ETag is that of its tombstone")
        }
        Some(latest) => {
            conditions.check_match(&page, true)?;
            match conditions.excludes(&page, true) {
                true => StatusCode::NOT_MODIFIED.into_response(),
                false => respond(&connection, &json::record(&read.topic, page.partition, latest)),
            }
        }
    };
    Ok(tagged(&page, response))
}

pub(super) async fn history(
    State(api): State<Arc<Api>>,
    uri: Uri,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, headers, connection, .. } = api.receive::<IgnoredAny>(request).await?;
    let (mut from_offset, mut max_records, mut oldest_first) = (None, DEFAULT_PAGE_RECORDS, true);
    let read =
        target(&uri, "from=OFFSET, max=COUNT, reverse=true or ", |name, value| match name {
            "from" => value.parse().ok().map(|it| from_offset = Some(it)),
            "max" => value.parse().ok().filter(|it| *it > 0).map(|it| max_records = it),
            "reverse" => value.parse().ok().map(|it: bool| oldest_first = !it),
            _ => None,
        })?;
    let read = v1::ReadKeyRequest { from_offset, max_records, oldest_first, ..read };
    let conditions = Conditions::of_read(&headers)?;
    let (page, _reserved) =
        api.broker.call(&context, read.clone(), Instant::now() + TIMEOUT).await?;
    conditions.check_match(&page, page.version.is_some())?;
    let is_complete = from_offset.filter(|_| oldest_first).unwrap_or(0) >= page.cleaned_offset;
    // A deletion changes the history without changing the version.
    if is_complete && conditions.excludes(&page, page.version.is_some()) {
        return Ok(tagged(&page, StatusCode::NOT_MODIFIED.into_response()));
    }
    let records = Value::from_iter(
        page.records.iter().map(|it| json::record(&read.topic, page.partition, it)),
    );
    let body = json!({
        "version": page.version,
        "records": records,
        "next": page.next_offset,
        "complete": is_complete,
        "cleaned_offset": page.cleaned_offset,
    });
    Ok(tagged(&page, respond(&connection, &body)))
}

/// `PUT`, and `DELETE`, which writes a tombstone.
pub(super) async fn write(
    State(api): State<Arc<Api>>,
    method: Method,
    uri: Uri,
    request: Request,
) -> Result<Response, Failure> {
    let mut call = api.receive::<Record>(request).await?;
    let record = convert((0, std::mem::take(&mut call.body)))?;
    if record.value.is_some() == (method == Method::DELETE) {
        return Err(ApiError::invalid("PUT needs `value` or `json`, and DELETE has neither").into());
    }
    Box::pin(put(&api, &call, &uri, vec![record])).await
}

/// `POST …/history`, which appends several records atomically.
pub(super) async fn append(
    State(api): State<Arc<Api>>,
    uri: Uri,
    request: Request,
) -> Result<Response, Failure> {
    let mut call = api.receive::<Body>(request).await?;
    if !call.body.records.iter().all(Record::names_value) {
        return Err(ApiError::invalid(
            "each record needs `value` or `json`; a null `value` deletes the key",
        )
        .into());
    }
    let _reserved = body::reserve(&call.connection, call.body.records.len()).await?;
    let records = call.body.records.drain(..).enumerate().map(convert).collect::<Result<_, _>>()?;
    Box::pin(put(&api, &call, &uri, records)).await
}

fn convert((index, record): (usize, Record)) -> Result<v1::Record, ApiError> {
    match (record.partition, record.convert(index)?) {
        (None, record) if record.key.is_none() => Ok(record),
        _ => Err(ApiError::invalid("the path sets the key and the partition")),
    }
}

async fn put<T>(
    api: &Api,
    Call { context, headers, connection, .. }: &Call<T>,
    uri: &Uri,
    records: Vec<v1::Record>,
) -> Result<Response, Failure> {
    let (mut recreates, deadline) = (false, Instant::now() + TIMEOUT);
    let read = target(uri, "recreate=true or ", |name, value| {
        value.parse().ok().filter(|_| name == "recreate").map(|it| recreates = it)
    })?;
    // Each record gets a copy of the key.
    if read.key.len() * records.len() > ottla_proto::STANDARD_BATCH_BYTES {
        return Err(ApiError::new(
            v1::ErrorReason::RecordTooLarge,
            "the key is too long for this many records",
        )
        .into());
    }
    let (conditions, id) = (Conditions::of_write(headers)?, idempotency_key(headers)?);
    let mut expected = conditions.as_ref().and_then(|it| it.exact(recreates));
    let inexact = conditions.filter(|_| expected.is_none());
    if id.is_some() && expected.is_none() {
        let message = "an `Idempotency-Key` needs `If-Match` with one strong ETag or version, or \
                       `If-None-Match: *` without `recreate`";
        return Err(ApiError::invalid(message).into());
    }
    let (topic, key) = (read.topic.clone(), read.key.clone());
    let put = PutKey { topic, topic_id: Default::default(), key, records, expected: None, id };
    if inexact.is_some() {
        // RFC 9110 evaluates preconditions only for an authorized request.
        context.authorize(&ottla_broker::Policy::permission(&put))?;
    }
    let written = loop {
        if let Some(conditions) = &inexact {
            let (page, _) = api.broker.call(context, read.clone(), deadline).await?;
            let exists = page.records.first().is_some_and(|it| it.value.is_some());
            conditions.check_match(&page, exists)?;
            if conditions.excludes(&page, exists || !recreates && page.version.is_some()) {
                return Err(conflict(&page, "`If-None-Match` matches the key").into());
            }
            expected = Some((page.version, page.topic_id));
        }
        let (expected, topic_id) = expected.clone().unzip();
        let topic_id = topic_id.unwrap_or_default();
        let put = PutKey { topic_id, expected, ..put.clone() };
        match api.broker.call(context, put, deadline).await {
            // The new version may satisfy the conditions too.
            Err(error)
                if inexact.is_some() && error.conflict().is_some() && Instant::now() < deadline => {
            }
            result => break result?,
        }
    };
    let version = written.base_offset + put.records.len() as u64 - 1;
    let body = json!({ "partition": written.partition, "offset": version });
    Ok(([(ETAG, entity_tag(version, &written.topic_id))], respond(connection, &body))
        .into_response())
}
