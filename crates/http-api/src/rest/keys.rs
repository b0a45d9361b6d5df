//! `/v1/topics/{topic}/keys/{key}`. An entity tag is the key's version and the ID of its topic.

use super::body::respond;
use super::error::Failure;
use super::records::{Record, idempotency_key};
use super::{Api, Call, TIMEOUT};
use crate::json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, Method, StatusCode};
use ottla_broker::log::PutKey;
use ottla_proto::{ApiError, Offset, TopicId, v1};
use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

const DEFAULT_PAGE_RECORDS: u32 = 100;

/// Reads the path itself, because a key need not be UTF-8.
fn target(request: &Request) -> v1::ReadKeyRequest {
    let segment =
        |index| percent_decode_str(request.uri().path().split('/').nth(index).unwrap_or_default());
    let (topic, key) = (segment(3).decode_utf8_lossy().into_owned(), segment(5).collect());
    v1::ReadKeyRequest { topic, key, any_node: true, ..Default::default() }
}

fn entity_tag(version: Offset, topic_id: &[u8]) -> String {
    let topic = TopicId::from_wire(topic_id).map(|it| it.to_string()).unwrap_or_default();
    format!("\"{version}@{topic}\"")
}

/// The topic's ID is optional, and empty without it.
fn parse_entity_tag(tag: &[u8]) -> Option<(Offset, Bytes)> {
    let tag = str::from_utf8(tag).ok()?.strip_prefix('"')?.strip_suffix('"')?;
    match tag.split_once('@') {
        Some((version, topic)) => {
            Some((version.parse().ok()?, topic.parse::<TopicId>().ok()?.to_wire().into()))
        }
        None => Some((tag.parse().ok()?, Bytes::new())),
    }
}

/// Even a cache that revalidates could return a lost record, whose version a restore has reused.
fn tagged(page: &v1::ReadKeyResponse, response: Response) -> Response {
    let tag = page.version.map(|version| [(ETAG, entity_tag(version, &page.topic_id))]);
    (tag, [(CACHE_CONTROL, "no-store")], response).into_response()
}

pub(super) async fn get(
    State(api): State<Arc<Api>>,
    request: Request,
) -> Result<Response, Failure> {
    let read = target(&request);
    let Call { context, headers, connection, .. } = api.receive::<IgnoredAny>(request).await?;
    let (page, _reserved) =
        api.broker.call(&context, read.clone(), Instant::now() + TIMEOUT).await?;
    let is_cached = |version| {
        let mut tags = headers
            .get_all(IF_NONE_MATCH)
            .iter()
            .flat_map(|it| it.to_str().unwrap_or_default().split(','));
        tags.any(|tag| {
            ["*", &entity_tag(version, &page.topic_id)]
                .contains(&tag.trim().trim_start_matches("W/"))
        })
    };
    let missing = |message| {
        Failure::from(ApiError::new(v1::ErrorReason::UnknownKey, message)).into_response()
    };
    let response = match page.records.first() {
        None => missing("the key has no record"),
        Some(latest) if latest.value.is_none() => {
            missing("the key was deleted; the ETag is that of its tombstone")
        }
        Some(latest) if is_cached(latest.offset) => StatusCode::NOT_MODIFIED.into_response(),
        Some(latest) => respond(&connection, &json::record(&read.topic, page.partition, latest)),
    };
    Ok(tagged(&page, response))
}

pub(super) async fn history(
    State(api): State<Arc<Api>>,
    request: Request,
) -> Result<Response, Failure> {
    let mut read = v1::ReadKeyRequest {
        oldest_first: true,
        max_records: DEFAULT_PAGE_RECORDS,
        ..target(&request)
    };
    let query = request.uri().query().unwrap_or_default().to_owned();
    let Call { context, connection, .. } = api.receive::<IgnoredAny>(request).await?;
    for parameter in query.split('&').filter(|it| !it.is_empty()) {
        let parsed = match parameter.split_once('=') {
            Some(("from", offset)) => offset.parse().ok().map(|it| read.from_offset = Some(it)),
            Some(("max", count)) => {
                count.parse().ok().filter(|it| *it > 0).map(|it| read.max_records = it)
            }
            Some(("reverse", flag)) => flag.parse().ok().map(|it: bool| read.oldest_first = !it),
            _ => None,
        };
        parsed.ok_or_else(|| {
            ApiError::invalid(format!(
                "expected from=OFFSET, max=COUNT or reverse=true, not {parameter:?}"
            ))
        })?;
    }
    let (page, _reserved) =
        api.broker.call(&context, read.clone(), Instant::now() + TIMEOUT).await?;
    let records = Value::from_iter(
        page.records.iter().map(|it| json::record(&read.topic, page.partition, it)),
    );
    let body = json!({ "version": page.version, "records": records, "next": page.next_offset });
    Ok(tagged(&page, respond(&connection, &body)))
}

/// The expected version and topic of a conditional write. A condition is never ignored.
fn precondition(headers: &HeaderMap) -> Result<Option<(Option<Offset>, Bytes)>, ApiError> {
    let all = |name| Vec::from_iter(headers.get_all(name).iter().map(|it| it.as_bytes()));
    let parsed = match (&all(IF_MATCH)[..], &all(IF_NONE_MATCH)[..]) {
        ([], []) => return Ok(None),
        ([], [b"*"]) => Some((None, Bytes::new())),
        ([tag], []) => parse_entity_tag(tag).map(|(version, topic_id)| (Some(version), topic_id)),
        _ => None,
    };
    parsed.map(Some).ok_or_else(|| {
        ApiError::invalid(
            "expected `If-Match` with one ETag or version in quotes, or `If-None-Match: *`",
        )
    })
}

/// `PUT`, and `DELETE`, which writes a tombstone.
pub(super) async fn write(
    State(api): State<Arc<Api>>,
    request: Request,
) -> Result<Response, Failure> {
    let (v1::ReadKeyRequest { topic, key, .. }, deletes) =
        (target(&request), request.method() == Method::DELETE);
    let Call { context, headers, body, connection, charge: _charge } =
        api.receive::<Record>(request).await?;
    let (partition, record) = (body.partition, body.convert(0)?);
    if partition.is_some() || record.key.is_some() || record.value.is_some() == deletes {
        return Err(ApiError::invalid("PUT needs `value` or `json`, DELETE has neither, and the path sets the key and the partition").into());
    }
    let ((expected, topic_id), id) = (precondition(&headers)?.unzip(), idempotency_key(&headers)?);
    if id.is_some() && expected.is_none() {
        return Err(
            ApiError::invalid("an `Idempotency-Key` needs `If-Match` or `If-None-Match`").into()
        );
    }
    let put = PutKey { topic, topic_id: topic_id.unwrap_or_default(), key, record, expected, id };
    let written = api.broker.call(&context, put, Instant::now() + TIMEOUT).await?;
    let body = json!({ "partition": written.partition, "offset": written.base_offset });
    Ok(([(ETAG, entity_tag(written.base_offset, &written.topic_id))], respond(&connection, &body))
        .into_response())
}
