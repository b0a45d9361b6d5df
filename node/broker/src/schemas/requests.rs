//! Decides the registry's requests, and commits their changes.

use super::access::RegistryCaller;
use super::replay::{BACKOFF, Snapshot, internal, unavailable};
use super::topic::{self, History};
use crate::operation::{Call, Operation, PendingAudit};
use futures::FutureExt as _;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::WriteCondition;
use ottla_proto::v1::{self, ErrorReason as R, produce_request::Payload};
use ottla_proto::{ApiError, Offset, RequestId, SCHEMAS_TOPIC};
use ottla_schemas::registry::{Context, Error, Origin, Outcome, Record, Request};
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout_at};

/// The record header by which a retry recognizes its first attempt.
const CHANGE_ID: &str = "ottla-change-id";

/// The inner error is a response of the registry.
type Decision = Result<Result<Outcome, Error>, ApiError>;

impl Operation for v1::ReadRegistryRequest {
    type Response = v1::ReadRegistryResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let request = v1::CallRegistryRequest {
            method: "GET".to_owned(),
            path: self.path,
            body: String::new(),
        };
        let v1::CallRegistryResponse { header, status, body } = call.run(request).await?;
        Ok(v1::ReadRegistryResponse { header, status, body })
    }
}

impl Operation for v1::CallRegistryRequest {
    type Response = v1::CallRegistryResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let decision = match Request::parse(&self.method, &self.path, &self.body) {
            Ok(request) => serve(call, Arc::new(request), &self).await?,
            Err(error) => Err(error),
        };
        let (status, body) =
            decision.map_or_else(|it| (it.status(), it.body()), |it| (200, it.body));
        Ok(v1::CallRegistryResponse { header: call.broker.header(), status, body })
    }
}

async fn serve(
    call: Call<'_>,
    request: Arc<Request>,
    original: &v1::CallRegistryRequest,
) -> Decision {
    let (Call { broker, deadline, .. }, registry) = (call, &call.broker.schemas);
    let local = registry.local(broker);
    let caller = RegistryCaller {
        context: call.context.clone(),
        image: call.broker.metadata.image(),
        denial: Default::default(),
    };
    if request.is_answered_by(&local.state, &caller) {
        return decide(call, &request, &local).await;
    }
    drop(local);
    let mut turn = None;
    loop {
        let snapshot = registry.current(broker, Instant::now(), deadline).await?;
        let decision = decide(call, &request, &snapshot).await?;
        // A serializer that registers a known schema must not need the controller.
        let writes = decision.as_ref().is_ok_and(|outcome| !outcome.records.is_empty());
        if writes || ottla_metadata::fencing_token().is_some() {
            call.check_fence(vec![SCHEMAS_TOPIC.to_owned()]).await?;
        }
        let outcome = match decision {
            Ok(outcome) if !outcome.records.is_empty() => outcome,
            decision => return Ok(decision),
        };
        turn = turn.or_else(|| registry.writer.try_lock().ok());
        if turn.is_none() {
            turn = Some(timeout_at(deadline, registry.writer.lock()).await.map_err(|_| busy())?);
            continue;
        }
        let Some(history) = &snapshot.history else {
            topic::create(broker, deadline).boxed().await?;
            continue;
        };
        let v1::CallRegistryRequest { method, path, body } = original;
        let keys = Vec::from_iter(outcome.records.iter().take(3).map(Record::key));
        let settings = if method == "PUT" {
            format!(", body: {:?}", format!("{body:.256}"))
        } else {
            String::new()
        };
        let entry = format!(
            "CallRegistryRequest {{ method: {method:?}, path: {path:?}{settings}, keys: {keys:?} }}"
        );
        let mut audit = PendingAudit { call, entry: Some(entry.clone()) };
        let result = commit(call, (history, snapshot.end), &outcome.records).boxed().await;
        audit.entry = None;
        if matches!(result, Ok(false)) {
            continue;
        }
        call.audit(&entry, result.as_ref().err());
        result?;
        if let Some(id) = outcome.skipped_to {
            tracing::warn!(
                "schema ids continue at {id}, to skip those that a restore, a promotion or a loss may have dropped"
            );
        }
        // This node then serves the change by id, even if the leader fails next.
        drop(turn);
        drop(registry.current(broker, Instant::now(), Instant::now() + BACKOFF).await);
        return Ok(Ok(outcome));
    }
}

fn busy() -> ApiError {
    ApiError::new(R::Overloaded, "the schema registry is busy")
}

async fn decide(
    Call { broker, context, deadline }: Call<'_>,
    request: &Arc<Request>,
    snapshot: &Arc<Snapshot>,
) -> Decision {
    let origin = Origin {
        lineage: snapshot.history.as_ref().map(|it| it.lineage.clone()).unwrap_or_default(),
        random: rand::random(),
    };
    let permits = if request.parses() { &broker.schemas.parsers } else { &broker.schemas.readers };
    let permit =
        timeout_at(deadline, Arc::clone(permits).acquire_owned()).await.map_err(|_| busy())?;
    let caller = RegistryCaller {
        context: context.clone(),
        image: broker.metadata.image(),
        denial: Default::default(),
    };
    let (request, snapshot, cluster_id, now_ms) =
        (Arc::clone(request), Arc::clone(snapshot), broker.cluster_id.clone(), broker.now_ms());
    let work = move || {
        let (_permit, Snapshot { state, cache, .. }) = (permit, &*snapshot);
        let context = Context {
            request: &request,
            state,
            cache,
            caller: &caller,
            origin: &origin,
            cluster_id: &cluster_id,
            now_ms,
        };
        match (context.decide(), caller.denial.into_inner()) {
            (Err(Error { message, .. }), Some(denial)) => Err(ApiError { message, ..denial }),
            (decision, _) => Ok(decision),
        }
    };
    timeout_at(deadline, ottla_host::blocking(work)).await.map_err(|_| busy())?.map_err(internal)?
}

/// Appends the records at `end`. Returns false if they are not there, and never will be.
///
/// An attempt with an unknown result is repeated unchanged: deciding again could delete a second
/// "latest" version.
async fn commit(
    Call { broker, deadline, .. }: Call<'_>,
    (history, end): (&History, Offset),
    records: &[Record],
) -> Result<bool, ApiError> {
    let id = v1::Header {
        name: CHANGE_ID.into(),
        value: Some(RequestId::random().0.to_string().into()),
    };
    let encode = |it: &Record| v1::Record {
        key: Some(it.key().into()),
        value: Some(it.value().into()),
        headers: vec![id.clone()],
        timestamp_ms: None,
    };
    let payload = Payload::Records(v1::RecordSet { records: records.iter().map(encode).collect() });
    let unknown = |cause: &str| {
        ApiError::new(
            R::RequestTimedOut,
            format!("the schema registry may or may not have stored the change: {cause}"),
        )
    };
    let mut may_be_stored = false;
    loop {
        let image = broker.metadata.image();
        image.require_level(FeatureLevel::SCHEMAS)?;
        let partition = image
            .partitions
            .get(&history.partition)
            .filter(|_| History::of(broker, &image).as_ref() == Some(history));
        let Some(partition) = partition else {
            return if may_be_stored { Err(unknown("its topic has changed")) } else { Ok(false) };
        };
        image.check_writable(SCHEMAS_TOPIC)?;
        let condition = WriteCondition { end_offset: end, leader_epoch: partition.leader_epoch.0 };
        let Err(error) = broker
            .partitions
            .write(&image, (SCHEMAS_TOPIC, 0), payload.clone(), Some(condition), deadline)
            .await
        else {
            return Ok(true);
        };
        if error.conflict().is_some() {
            if !may_be_stored {
                return Ok(false);
            }
            let stored = broker.partitions.records(history.fetch(end, 1, BACKOFF)).await;
            let first =
                stored.ok().and_then(|it| it.records.into_iter().find(|it| it.offset == end));
            return first
                .map(|it| it.headers.contains(&id))
                .ok_or_else(|| unknown("it cannot be read back"));
        }
        may_be_stored |= error.is_indefinite();
        let is_transient = error.is_retriable() || error.is_indefinite();
        if !is_transient || Instant::now() + BACKOFF >= deadline {
            return Err(match (may_be_stored, is_transient) {
                (true, _) => unknown(&error.message),
                (false, true) => unavailable(&error.message),
                (false, false) => error,
            });
        }
        sleep(BACKOFF).await;
    }
}
