//! Readiness of a node for clients, over HTTP (`/readyz`) and as `grpc.health.v1`.
//!
//! Not its job: serving either.

use crate::http;
use ottla_broker::Broker;
use ottla_metadata::Metadata;
use ottla_proto::health::{
    BUCKET_FAILING, COMMITS_STALLED, COORDINATOR_STUCK, Condition, INTEGRITY, MIRROR_FAILING,
};
use ottla_proto::v1::HealthCondition;
use ottla_replication::Replicas;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic_health::server::HealthReporter;

/// Their messages name topics or other systems, and probes need no login.
const PRIVATE: [Condition; 5] =
    [BUCKET_FAILING, COMMITS_STALLED, COORDINATOR_STUCK, INTEGRITY, MIRROR_FAILING];

/// The response of `/readyz`: whether clients should be sent here.
pub(crate) fn readiness(broker: Arc<Broker>, stop: CancellationToken) -> http::Readiness {
    let describe = |condition: HealthCondition| match condition.fails_readiness() {
        true => Err(condition.message),
        false if PRIVATE.iter().any(|it| it.name == condition.name) => {
            Ok(format!("{}: see `ottla cluster health`", condition.name))
        }
        false => Ok(condition.message),
    };
    Arc::new(move || match stop.is_cancelled() {
        true => Err("shutting down".to_owned()),
        false => broker.conditions().into_iter().map(describe).collect(),
    })
}

/// Keeps `grpc.health.v1` equal to `/readyz`, and tells the controller when all logs are open.
pub(crate) async fn report_health(
    broker: Arc<Broker>,
    metadata: Metadata,
    replicas: Replicas,
    health: HealthReporter,
) {
    let (mut status, mut standing, mut opening) =
        (metadata.broker(), metadata.standing(), replicas.opening());
    loop {
        let progress = *opening.borrow_and_update();
        let serving = broker.membership_condition().is_none_or(|it| !it.fails_readiness());
        metadata.set_starting(!progress.is_done());
        set_serving(&health, serving).await;
        let changed = tokio::select! {
            changed = status.changed() => changed,
            changed = standing.changed() => changed,
            // `wait_for` skips the progress of single logs, of which there may be thousands.
            changed = opening.wait_for(|now| now.is_done() != progress.is_done()) => changed.map(drop),
        };
        if changed.is_err() {
            return;
        }
    }
}

pub(crate) async fn set_serving(health: &HealthReporter, serving: bool) {
    use tonic_health::ServingStatus::{NotServing, Serving};
    let status = if serving { Serving } else { NotServing };
    health.set_service_status("", status).await;
    health.set_service_status("ottla.v1.LogService", status).await;
}
