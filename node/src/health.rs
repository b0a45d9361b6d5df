//! Readiness of a node for clients, over HTTP (`/readyz`) and as `grpc.health.v1`.
//!
//! Not its job: serving either.

use crate::http;
use crate::ports::Certificates;
use ottla_commitlog::data_dir::DirectoryState;
use ottla_metadata::{BrokerStatus, Metadata};
use ottla_replication::{DiskStatus, OpeningProgress, Replicas, Room};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic_health::server::HealthReporter;

/// The answer of `/readyz`: whether clients should be sent here.
pub(crate) fn readiness(
    metadata: &Metadata,
    replicas: &Replicas,
    certificates: Certificates,
    stop: &CancellationToken,
) -> http::Readiness {
    let (broker, opening) = (metadata.broker(), replicas.opening());
    let (replicas, stop) = (replicas.clone(), stop.clone());
    Arc::new(move || {
        if stop.is_cancelled() {
            return Err("shutting down".to_owned());
        }
        judge(&broker.borrow(), *opening.borrow())?;
        Ok(replicas.disks().iter().filter_map(trouble).chain(certificates.problems()).collect())
    })
}

/// Why a node that is not stopping is not ready.
fn judge(broker: &BrokerStatus, opening: OpeningProgress) -> Result<(), String> {
    match (broker.epoch, broker.fenced) {
        (None, _) => Err("not registered with a controller".to_owned()),
        (Some(_), true) => Err("fenced: not caught up with the metadata".to_owned()),
        (Some(_), false) if opening.is_done() => Ok(()),
        (Some(_), false) => Err(format!("opening logs: {} of {} done", opening.done, opening.logs)),
    }
}

/// A problem with a data directory, for the operator.
fn trouble(disk: &DiskStatus) -> Option<String> {
    let path = disk.directory.path.display();
    match &disk.directory.state {
        DirectoryState::Online if disk.room == Room::Enough => None,
        DirectoryState::Online => {
            let free = disk.space.unwrap_or_default().free;
            let what = if disk.room.refuses_writes() { "too little" } else { "little" };
            Some(format!("data directory {path} has {what} free space: {free} bytes"))
        }
        DirectoryState::Suspect { reason } => Some(format!("data directory {path}: {reason}")),
        DirectoryState::Offline { reason } => {
            Some(format!("data directory {path} is offline: {reason}"))
        }
    }
}

/// Keeps `grpc.health.v1` equal to `/readyz`, and tells the controller when all logs are open.
pub(crate) async fn report_health(metadata: Metadata, replicas: Replicas, health: HealthReporter) {
    let (mut broker, mut opening) = (metadata.broker(), replicas.opening());
    loop {
        let progress = *opening.borrow_and_update();
        let serving = judge(&broker.borrow_and_update(), progress).is_ok();
        metadata.set_starting(!progress.is_done());
        set_serving(&health, serving).await;
        let changed = tokio::select! {
            changed = broker.changed() => changed,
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
