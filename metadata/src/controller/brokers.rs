//! Registration and fencing of brokers.
//!
//! A node id belongs to one process at a time. A new process is refused while the current one
//! is alive: its session has not expired *and* its heartbeat stream is open here. One
//! condition alone would be wrong: the session of a killed process outlives it, though its
//! stream breaks at once; the stream of a frozen host stays open, though its session expires.
//! Replacing a live process by mistake is harmless, because its broker epoch is refused from
//! then on.
//!
//! A new process starts fenced, hence outside every ISR. What it may have lost decides whether
//! it is eligible to lead ([`Loss`]): after an unclean shutdown what it had not synced
//! (KAFKA-15586), with another data directory everything (KAFKA-18106).

use super::draft::Draft;
use super::features::check_supported;
use super::partitions::{Loss, change_partitions_of, concerns, vacate_isrs_of};
use super::parts::MAX_TOGETHER;
use super::voters::check_not_retired;
use super::{Controller, RegisterBroker, Reply};
use crate::image::{Broker, Image};
use crate::records::{BrokerFenced, BrokerRegistered, FeatureLevel};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, MetadataOffset, NodeId};
use std::sync::Arc;
use std::time::Duration;

/// Longest host name, in bytes: the limit of DNS.
pub const MAX_HOST_BYTES: usize = 255;

/// Longest rack name, in bytes. Every image contains all rack names.
pub const MAX_RACK_BYTES: usize = 255;

impl Controller {
    pub(super) fn register(
        &mut self,
        draft: &mut Draft,
        mut request: RegisterBroker,
        now_ms: u64,
    ) -> Result<Reply, ApiError> {
        self.check_registration(draft.image(), &request)?;
        if draft.image().feature_level < FeatureLevel::LISTENERS {
            // The broker registers again when the level rises.
            request.listeners.clear();
        }
        let node_id = request.node_id;
        let existing = draft.image().brokers.get(&node_id).map(Arc::clone);
        match existing {
            Some(broker) if broker.incarnation == request.incarnation => {
                Ok(self.register_again(draft, &broker, request, now_ms))
            }
            Some(broker) if self.still_lives(&broker, &request, now_ms) => {
                Err(duplicate(&broker, &request, self.options.session_timeout_ms))
            }
            existing => Ok(self.register_new(draft, existing.as_deref(), request, now_ms)),
        }
    }

    fn check_registration(&self, image: &Image, request: &RegisterBroker) -> Result<(), ApiError> {
        if request.cluster_id != self.options.cluster_id {
            let message = format!(
                "node {} belongs to cluster `{}`, this is cluster `{}`",
                request.node_id, request.cluster_id, self.options.cluster_id
            );
            return Err(ApiError::new(ErrorReason::WrongCluster, message));
        }
        let named = request.listeners.values().flat_map(|one| one.grpc.iter().chain(&one.kafka));
        let others = request.kafka.iter().chain(named).map(|(host, port)| (host, *port));
        let mut endpoints = [(&request.host, request.port)].into_iter().chain(others);
        let is_host = |host: &str| (1..=MAX_HOST_BYTES).contains(&host.len());
        let problem = if request.node_id == NodeId(0) {
            "node ids start from 1".to_owned()
        } else if endpoints.clone().any(|(host, _)| !is_host(host)) {
            format!("a host name must be 1 to {MAX_HOST_BYTES} bytes")
        } else if endpoints.any(|(_, port)| port == 0) {
            "a port must be 1 to 65535".to_owned()
        } else if request.rack.as_ref().is_some_and(|r| r.is_empty() || r.len() > MAX_RACK_BYTES) {
            format!("a rack name must be 1 to {MAX_RACK_BYTES} bytes")
        } else {
            check_supported(image.feature_level, request.node_id, request.levels)?;
            return check_directory(image, request);
        };
        Err(ApiError::invalid(problem))
    }

    fn still_lives(&self, broker: &Broker, request: &RegisterBroker, now_ms: u64) -> bool {
        // After a controlled shutdown the next process may register before the session expires
        // (KAFKA-19047).
        !broker.shutting_down
            && request.previous_stream_open
            && self.sessions.is_live(broker.node_id, broker.epoch, now_ms)
    }

    /// The same process registers again: it keeps its epoch and its state (KAFKA-16952,
    /// KAFKA-16757).
    fn register_again(
        &mut self,
        draft: &mut Draft,
        broker: &Broker,
        request: RegisterBroker,
        now_ms: u64,
    ) -> Reply {
        let unchanged = broker.directory == request.directory
            && broker.host == request.host
            && broker.port == request.port
            && broker.rack == request.rack
            && broker.kafka == request.kafka
            && broker.listeners == request.listeners
            && broker.levels == request.levels;
        let clean_restart = request.previous_broker_epoch == Some(broker.epoch);
        if !unchanged {
            draft.push(record(request, broker.epoch, broker.fenced, broker.shutting_down));
        }
        self.sessions.renew(broker.node_id, broker.epoch, MetadataOffset(0), now_ms);
        Reply::Registered { broker_epoch: broker.epoch, clean_restart }
    }

    fn register_new(
        &mut self,
        draft: &mut Draft,
        before: Option<&Broker>,
        request: RegisterBroker,
        now_ms: u64,
    ) -> Reply {
        let node_id = request.node_id;
        let clean_restart =
            before.is_some_and(|broker| request.previous_broker_epoch == Some(broker.epoch));
        let loss = match before {
            Some(broker) if broker.directory != request.directory => Some(Loss::Everything),
            Some(_) if request.is_restored => Some(Loss::Recent),
            Some(broker) if !clean_restart => Some(Loss::Unsynced(broker.epoch)),
            _ => None,
        };
        self.vacate_isrs(draft, node_id);
        if matches!(loss, Some(Loss::Recent | Loss::Everything)) {
            super::deletion::distrust_logs_of(draft, node_id);
        }
        if let (Some(broker), Some(_)) = (before, loss) {
            lose_first(draft, broker, loss);
        }
        let broker_epoch = BrokerEpoch(draft.image().offset.0 + 1);
        draft.push(record(request, broker_epoch, true, false));
        if before.is_some() {
            change_partitions_of(draft, node_id, loss);
        }
        self.sessions.renew(node_id, broker_epoch, MetadataOffset(0), now_ms);
        Reply::Registered { broker_epoch, clean_restart }
    }

    /// Fences a broker whose session has expired.
    pub(super) fn fence_silent(
        &self,
        draft: &mut Draft,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        now_ms: u64,
    ) -> Reply {
        let current = draft.image().brokers.get(&node_id);
        let unfenced = current.is_some_and(|b| b.epoch == broker_epoch && !b.fenced);
        if unfenced && !self.sessions.is_live(node_id, broker_epoch, now_ms) {
            self.vacate_isrs(draft, node_id);
            fence(draft, node_id, broker_epoch);
        }
        Reply::Done
    }

    /// After an ordinary change of the controller, the other members are about to send heartbeats.
    fn vacate_isrs(&self, draft: &mut Draft, node: NodeId) {
        if self.follows_restart {
            vacate_isrs_of(draft, node, |member| self.sessions.is_assumed(member));
        }
    }
}

/// Fences a broker: it loses its leaderships and leaves every ISR. It keeps its epoch, and
/// stays in the ELR where it is a member.
pub(super) fn fence(draft: &mut Draft, node_id: NodeId, epoch: BrokerEpoch) {
    draft.push(BrokerFenced { node_id, epoch });
    change_partitions_of(draft, node_id, None);
}

/// If the consequences of a loss may not fit into one entry, they are written before the
/// registration: after it, no record would show that something was lost.
fn lose_first(draft: &mut Draft, broker: &Broker, loss: Option<Loss>) {
    let (node_id, epoch) = (broker.node_id, broker.epoch);
    let all = draft.image().partitions.values();
    if all.filter(|partition| concerns(partition, node_id)).count() <= MAX_TOGETHER {
        return;
    }
    if !broker.fenced {
        draft.push(BrokerFenced { node_id, epoch });
    }
    change_partitions_of(draft, node_id, loss);
}

/// Returns the broker if the caller's registration is the current one.
pub(crate) fn current_broker(
    image: &Image,
    node: NodeId,
    epoch: BrokerEpoch,
) -> Result<Arc<Broker>, ApiError> {
    let broker = image.brokers.get(&node).ok_or_else(|| {
        let message = format!("node {node} is not registered");
        ApiError::new(ErrorReason::BrokerNotRegistered, message)
    })?;
    if broker.epoch != epoch {
        let message = format!("node {node} is registered with epoch {}, not {epoch}", broker.epoch);
        return Err(ApiError::new(ErrorReason::StaleBrokerEpoch, message)
            .with("broker_epoch", broker.epoch));
    }
    Ok(Arc::clone(broker))
}

/// A voter must register with the directory that the quorum knows: another one lacks the log
/// that it has acknowledged.
fn check_directory(image: &Image, request: &RegisterBroker) -> Result<(), ApiError> {
    check_not_retired(image, request.node_id, request.directory)?;
    match image.voter_directories.get(&request.node_id) {
        Some(known) if *known != request.directory => {
            let message = format!(
                "node {} is registered with data directory {known} but reported {}",
                request.node_id, request.directory
            );
            Err(ApiError::new(ErrorReason::BlankDiskOfKnownVoter, message))
        }
        _ => Ok(()),
    }
}

fn duplicate(broker: &Broker, request: &RegisterBroker, session_timeout_ms: u64) -> ApiError {
    let message = format!(
        "node {} is alive at {}:{} as incarnation {}; incarnation {} at {}:{} was rejected",
        broker.node_id,
        broker.host,
        broker.port,
        broker.incarnation,
        request.incarnation,
        request.host,
        request.port
    );
    ApiError::new(ErrorReason::DuplicateBrokerRegistration, message)
        .with_retry_after(Duration::from_millis(session_timeout_ms))
}

fn record(
    request: RegisterBroker,
    epoch: BrokerEpoch,
    fenced: bool,
    shutting_down: bool,
) -> BrokerRegistered {
    BrokerRegistered {
        node_id: request.node_id,
        epoch,
        incarnation: request.incarnation,
        directory: request.directory,
        host: request.host,
        port: request.port,
        rack: request.rack,
        kafka: request.kafka,
        listeners: request.listeners,
        fenced,
        shutting_down,
        levels: request.levels,
    }
}
