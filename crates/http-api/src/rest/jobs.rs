//! `POST /v1/queues/{queue}/take` and `/settle`. Leases outlive their request, and a receipt
//! identifies one at any node.

use super::error::{Failure, to_json};
use super::{Api, Call, Named, TIMEOUT};
use axum::extract::{Path, Request, State};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use ottla_broker::share::Worker;
use ottla_proto::{ApiError, v1};
use prost::Message as _;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

const MAX_JOBS: usize = 1_000;
const MAX_WAIT_MS: u64 = 60_000;
const DEFAULT_WAIT_MS: u64 = 5_000;

/// A queue without other workers starts reading only when the request arrives.
const MIN_WAIT: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Take {
    max: Option<usize>,
    wait_ms: Option<u64>,
    #[serde(default)]
    topics: Vec<String>,
    #[serde(default)]
    temporary: Vec<Binding>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Binding {
    topic: String,
    key: Option<String>,
    pattern: Option<String>,
    headers: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
}

impl From<Binding> for v1::TopicBindings {
    fn from(Binding { topic, key, pattern, headers, value }: Binding) -> Self {
        let [headers, value] = [headers, value]
            .map(|policy| policy.map_or_else(String::new, |it| it.get().to_owned()));
        Self {
            topic,
            filters: vec![v1::RecordFilter { key, pattern, headers, value }],
            earlier: Vec::new(),
        }
    }
}

pub(super) async fn take(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body, reservation, .. } = api.receive(request).await?;
    let Take { max, wait_ms, topics, temporary } = body;
    let (most, wait_ms) = (max.unwrap_or(1), wait_ms.unwrap_or(DEFAULT_WAIT_MS));
    if most > MAX_JOBS || wait_ms > MAX_WAIT_MS {
        let message = format!("`max` is at most {MAX_JOBS}, and `wait_ms` at most {MAX_WAIT_MS}");
        return Err(ApiError::invalid(message).into());
    }
    let start =
        v1::WorkStart { group, topics, temporary: temporary.into_iter().map(Into::into).collect() };
    let worker = api.broker.call(&context, start, Instant::now() + TIMEOUT).await?;
    let (mut reply, response) = oneshot::channel();
    let (broker_api, wait) = (Arc::clone(&api), Duration::from_millis(wait_ms).max(MIN_WAIT));
    // A task, so that the worker leaves and returns its jobs even if the client disconnects.
    tokio::spawn(async move {
        let taken = tokio::select! {
            taken = Box::pin(lease(&broker_api, &worker, most, wait)) => Some(taken),
            () = reply.closed() => None,
        };
        drop(reservation);
        if let Some(taken) = taken {
            let jobs = taken.clone().unwrap_or_default();
            if reply.send(taken.map(|jobs| (jobs, worker.lease_ms()))).is_ok() {
                worker.mark_delivered(&jobs);
            }
        }
        worker.leave(true).await;
    });
    let stopped = |_| ApiError::new(v1::ErrorReason::ShuttingDown, "the node is stopping");
    let (jobs, lease_ms) = response.await.map_err(stopped)??;
    let with_receipt = |job: v1::SharedJob| {
        let mut json = crate::json::job(&job);
        json["receipt"] = receipt(&job).into();
        json
    };
    let jobs: Value = jobs.into_iter().map(with_receipt).collect();
    Ok(api.respond(StatusCode::OK, json!({ "jobs": jobs, "lease_ms": lease_ms })).await)
}

async fn lease(
    api: &Api,
    worker: &Worker,
    most: usize,
    wait: Duration,
) -> Result<Vec<v1::SharedJob>, ApiError> {
    let mut catalogs = api.broker.watch_catalog();
    worker.join().await?;
    let until = Instant::now() + wait;
    let mut polling = std::pin::pin!(worker.poll(most, until));
    let jobs = loop {
        tokio::select! {
            jobs = &mut polling, if most > 0 => break jobs?,
            () = std::future::ready(()), if most == 0 => break Vec::new(),
            () = api.stop.cancelled() => break Vec::new(),
            Some(catalog) = catalogs.changed() => {
                if worker.must_rejoin(&catalog) {
                    worker.join().await?;
                }
            }
        }
    };
    worker.reauthorize().map(|()| jobs)
}

fn receipt(job: &v1::SharedJob) -> String {
    URL_SAFE_NO_PAD.encode(job.settlement(v1::Verdict::Unspecified).encode_to_vec())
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
            cause: self.cause,
            ..lease
        })
    }
}

pub(super) async fn settle(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: Settle { settlements }, reservation: _reservation, .. } =
        api.receive(request).await?;
    if !(1..=MAX_JOBS).contains(&settlements.len()) {
        return Err(ApiError::invalid(format!("expected 1 to {MAX_JOBS} settlements")).into());
    }
    let settlements = settlements.into_iter().enumerate().map(|(index, one)| one.decode(index));
    let settlements = settlements.collect::<Result<Vec<_>, _>>()?;
    let topics = BTreeSet::from_iter(settlements.iter().map(|one| one.topic.clone()));
    let start = v1::WorkStart { group, topics: Vec::from_iter(topics), temporary: Vec::new() };
    let worker = api.broker.call(&context, start, Instant::now() + TIMEOUT).await?;
    let mut outcomes = Box::pin(worker.settle(settlements, 0)).await.outcomes;
    outcomes.sort_by_key(|outcome| outcome.correlation_id);
    let errors: Vec<_> =
        outcomes.into_iter().map(|outcome| outcome.error.map(ApiError::from)).collect();
    let result = |error: &Option<ApiError>| {
        error.as_ref().map_or(json!({}), |it| json!({ "error": to_json(it) }))
    };
    let body = json!({ "settlements": errors.iter().map(result).collect::<Value>() });
    match errors.into_iter().flatten().next() {
        None => Ok(api.respond(StatusCode::OK, body).await),
        Some(error) => Err(Failure::with_details(error, body)),
    }
}
