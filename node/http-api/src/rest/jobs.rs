//! `POST /v1/queues/{queue}/take` and `/settle`. Leases outlive their request, and a receipt
//! identifies one at any node.

use super::admin::Binding;
use super::error::{Failure, list_results, respond_with_results};
use super::{Api, Call, Named, TIMEOUT, body};
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use ottla_broker::connection::Charge;
use ottla_broker::share::{Selection, Worker};
use ottla_proto::{ApiError, v1};
use prost::Message as _;
use serde::Deserialize;

use serde_json::{Value, json};
use std::collections::BTreeSet;

use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

const MAX_JOBS: usize = 1_000;
const MAX_WAIT_MS: u64 = 60_000;
const DEFAULT_WAIT_MS: u64 = 5_000;

/// A response has no further job beyond this many bytes of records.
const MAX_TAKE_BYTES: usize = 8 * 1024 * 1024;

/// A queue without other workers starts reading only when the request arrives.
const MIN_WAIT: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Take {
    max: Option<usize>,
    wait_ms: Option<u64>,
    lease_ms: Option<u32>,
    #[serde(default)]
    topics: Vec<String>,
    #[serde(default)]
    temporary: Vec<Binding>,
    #[serde(default)]
    settlements: Vec<Settlement>,
}

pub(super) async fn take(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body, connection, charge, .. } = api.receive(request).await?;
    let Take { max, wait_ms, lease_ms, topics, temporary, settlements } = body;
    let settlements = decode(settlements)?;
    let reserved = body::reserve(&connection, settlements.len()).await?;
    let (most, wait_ms) = (max.unwrap_or(1), wait_ms.unwrap_or(DEFAULT_WAIT_MS));
    if most > MAX_JOBS || wait_ms > MAX_WAIT_MS {
        let message = format!("`max` is at most {MAX_JOBS}, and `wait_ms` at most {MAX_WAIT_MS}");
        return Err(ApiError::invalid(message).into());
    }
    let temporary = temporary.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
    let start = v1::WorkStart { group, topics, temporary, lease_ms };
    let mut worker = api.broker.call(&context, start, Instant::now() + TIMEOUT).await?;
    worker.max_take_bytes = MAX_TAKE_BYTES;
    let ((mut reply, response), wait) =
        (oneshot::channel(), Duration::from_millis(wait_ms).max(MIN_WAIT));
    // A task, so that the worker leaves and returns its jobs even if the client disconnects.
    tokio::spawn(async move {
        let mut outcomes = Vec::new();
        let taken = tokio::select! {
            biased;
            taken = Box::pin(lease(&api, &worker, (most, wait), (settlements, [charge, reserved]), &mut outcomes)) => taken,
            () = reply.closed() => Ok(Vec::new()),
        };
        // The client must learn which settlements took effect. An error that persists fails its next take.
        let taken =
            taken.or_else(|error| if outcomes.is_empty() { Err(error) } else { Ok(Vec::new()) });
        match taken {
            Err(error) => drop(reply.send(Failure::from(error).into_response())),
            Ok(mut jobs) => {
                let listed: Value = jobs.iter_mut().map(into_json).collect();
                let mut body =
                    Value::from_iter([("jobs", listed), ("lease_ms", worker.lease_ms().into())]);
                if !outcomes.is_empty() {
                    body["settlements"] = list_results(results(outcomes)).0;
                }
                let is_sent = tokio::select! {
                    biased;
                    is_sent = body::deliver(&connection, body, reply) => is_sent,
                    () = worker.renew_undelivered() => false,
                };
                if is_sent {
                    worker.mark_delivered(&jobs);
                }
            }
        }
        Box::pin(worker.leave(true)).await;
    });
    Ok(response
        .await
        .map_err(|_| ApiError::new(v1::ErrorReason::ShuttingDown, "the node is stopping"))?)
}

async fn lease(
    api: &Api,
    worker: &Worker,
    (most, wait): (usize, Duration),
    (settlements, charges): (Vec<v1::Settlement>, [Option<Charge>; 2]),
    outcomes: &mut Vec<v1::Settled>,
) -> Result<Vec<v1::SharedJob>, ApiError> {
    let mut catalogs = api.broker.watch_catalog();
    match most {
        0 => worker.join().await?,
        _ => worker.prepare_single_take().await?,
    }
    let mut jobs = Vec::new();
    if !settlements.is_empty() {
        let settled =
            worker.settle(settlements, if worker.can_take_now() { most } else { 0 }).await;
        *outcomes = settled.outcomes;
        if let Some(leases) = settled.next {
            jobs = worker.read_jobs(leases).await?;
        }
    }
    // Other requests must not wait for a long poll.
    drop(charges);
    if most == 0 || !jobs.is_empty() {
        return worker.reauthorize().map(|()| jobs);
    }
    let until = Instant::now() + wait;
    let mut polling = std::pin::pin!(worker.poll(most, Selection::default(), until));
    let jobs = loop {
        tokio::select! {
            biased;
            jobs = &mut polling => break jobs?,
            () = api.stop.cancelled() => break Vec::new(),
            Some(catalog) = catalogs.changed() => {
                if worker.must_rejoin(&catalog) {
                    worker.join().await?;
                }
            }
        }
    };
    // A take without jobs does not report the duration of a lease.
    if worker.lease_ms() == 0 && !api.stop.is_cancelled() {
        worker.join().await?;
    }
    worker.reauthorize().map(|()| jobs)
}

/// Moves the job's record into JSON.
fn into_json(job: &mut v1::SharedJob) -> Value {
    let mut json = crate::json::job(job);
    json["receipt"] =
        URL_SAFE_NO_PAD.encode(job.settlement(v1::Verdict::Unspecified).encode_to_vec()).into();
    job.record = None;
    json
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settle {
    settlements: Vec<Settlement>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settlement {
    receipt: String,
    verdict: Verdict,
    pause_ms: Option<u64>,
    lease_ms: Option<u32>,
    #[serde(default)]
    cause: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Accept,
    Release,
    Reject,
    Extend,
    Return,
}

impl Settlement {
    fn decode(self, index: usize) -> Result<v1::Settlement, ApiError> {
        let bytes = URL_SAFE_NO_PAD.decode(&self.receipt).unwrap_or_default();
        let lease = v1::Settlement::decode(&bytes[..]).ok().filter(|lease| lease.deliveries > 0);
        let lease = lease.ok_or_else(|| {
            ApiError::invalid(format!("settlement {index} has an invalid receipt"))
        })?;
        let verdict = match self.verdict {
            Verdict::Accept => v1::Verdict::Accept,
            Verdict::Release => v1::Verdict::Release,
            Verdict::Reject => v1::Verdict::Reject,
            Verdict::Extend => v1::Verdict::Extend,
            Verdict::Return => v1::Verdict::Return,
        };
        let (correlation_id, verdict) = (index as u64, verdict.into());
        Ok(v1::Settlement {
            correlation_id,
            verdict,
            pause_ms: self.pause_ms,
            lease_ms: self.lease_ms,
            cause: self.cause,
            ..lease
        })
    }
}

pub(super) async fn settle(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: Settle { settlements }, connection, charge: _charge, .. } =
        api.receive(request).await?;
    if settlements.is_empty() {
        return Err(ApiError::invalid("`settlements` is empty").into());
    }
    let settlements = decode(settlements)?;
    let topics = BTreeSet::from_iter(settlements.iter().map(|one| one.topic.clone()));
    let start = v1::WorkStart { group, topics: Vec::from_iter(topics), ..Default::default() };
    let _reserved = body::reserve(&connection, settlements.len()).await?;
    let worker = api.broker.call(&context, start, Instant::now() + TIMEOUT).await?;
    let outcomes = Box::pin(worker.settle(settlements, 0)).await.outcomes;
    Ok(respond_with_results(&connection, "settlements", results(outcomes)))
}

fn decode(settlements: Vec<Settlement>) -> Result<Vec<v1::Settlement>, ApiError> {
    if settlements.len() > MAX_JOBS {
        return Err(ApiError::invalid(format!("a request has at most {MAX_JOBS} settlements")));
    }
    settlements.into_iter().enumerate().map(|(index, one)| one.decode(index)).collect()
}

fn results(mut outcomes: Vec<v1::Settled>) -> impl Iterator<Item = Result<Value, ApiError>> {
    outcomes.sort_by_key(|outcome| outcome.correlation_id);
    outcomes.into_iter().map(|it| it.error.map_or(Ok(json!({})), |error| Err(error.into())))
}
