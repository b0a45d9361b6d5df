//! Registers this node as a broker with the active controller and sends its heartbeats over a
//! stream. Follows the controller when it moves, and registers again under the same
//! incarnation when its epoch is rejected.
//!
//! Not its job: what being fenced means for the node.

use crate::active_controller::{client, service, wire};
use crate::broker::early_election;
use crate::context::Context;
use crate::context::controller_connection::{Place, connect};
use crate::context::eviction::Evicted;
use crate::context::heartbeat_streams::OpenStream;
use crate::controller::{Heartbeat, RegisterBroker};
use crate::health::MAX_GRACE_MS;
use crate::records::FeatureLevel;
use crate::status::BrokerStatus;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, MetadataOffset, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Pauses after a failure, in milliseconds; the last one repeats. They start short, because
/// usually a controller is about to become active. A change of the quorum's leader ends any
/// pause.
const PAUSES_MS: [u64; 5] = [10, 20, 50, 100, 200];

/// Interval of heartbeats while this broker waits for permission to stop.
const SHUTDOWN_BEAT: Duration = Duration::from_millis(20);

/// Heartbeats in flight: one is sent when the last one is answered.
const QUEUED_BEATS: usize = 1;

/// Keeps this node registered until it shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    let mut failures = 0_usize;
    loop {
        let leader = context.quorum.borrow().leader;
        let error = tokio::select! {
            () = context.stop.cancelled() => return,
            outcome = attend(&context, &mut failures) => match outcome {
                Ok(()) => continue,
                Err(error) => error,
            },
        };
        if let Some(evicted) = Evicted::by(&error) {
            return context.evict(evicted);
        }
        if matches!(error.reason, ErrorReason::StaleBrokerEpoch | ErrorReason::BrokerNotRegistered)
        {
            tracing::info!(%error, "registering again");
            context.broker.send_modify(|status| *status = BrokerStatus::default());
        } else if failures == PAUSES_MS.len() {
            tracing::warn!(%error, "this broker has no contact with the controller");
        }
        let pause = Duration::from_millis(PAUSES_MS[failures.min(PAUSES_MS.len() - 1)]);
        failures = failures.saturating_add(1);
        let mut quorum = context.quorum.subscribe();
        tokio::select! {
            () = context.stop.cancelled() => return,
            _ = quorum.wait_for(|status| status.leader != leader) => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Stays in contact with one controller, until there is another (`Ok`) or an error.
async fn attend(context: &Arc<Context>, failures: &mut usize) -> Result<(), ApiError> {
    let mut quorum = context.quorum.subscribe();
    let leader = match quorum.wait_for(|status| status.leader.is_some()).await {
        Ok(status) => status.leader,
        Err(_) => return Err(context.local_controller.not_controller()),
    };
    let place =
        context.place_of(leader).ok_or_else(|| context.local_controller.not_controller())?;
    let moved = async {
        let _ = quorum.wait_for(|status| status.leader != leader).await;
    };
    tokio::select! {
        () = moved => Ok(()),
        ended = stay(context, place, failures) => ended,
    }
}

/// Registers if necessary, and sends heartbeats until an error.
async fn stay(context: &Arc<Context>, place: Place, failures: &mut usize) -> Result<(), ApiError> {
    let epoch = registered(context, &place).await?;
    let mut link = Link::open(context, &place, epoch).await?;
    let mut worked = false;
    loop {
        if lacks_listeners(context, epoch) {
            register(context, &place).await?;
        }
        let sent = Sent {
            offset: context.image().offset,
            leaving: *context.leaving.borrow(),
            starting: *context.starting.borrow(),
        };
        let error = match link.beat(context, epoch, sent).await {
            Ok(answer) => {
                worked = true;
                *failures = 0;
                context.graces.heartbeat_acknowledged();
                publish(context, epoch, &answer);
                match wait(context, epoch, &mut link, sent).await {
                    Ok(()) => continue,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        if let Place::There(leader, _) = place
            && worked
        {
            early_election::start(context, leader);
        }
        return Err(error);
    }
}

/// State reported in the last heartbeat.
#[derive(Clone, Copy)]
struct Sent {
    offset: MetadataOffset,
    leaving: bool,
    starting: bool,
}

/// Waits until the next heartbeat is due, or the link is broken.
async fn wait(
    context: &Context,
    epoch: BrokerEpoch,
    link: &mut Link,
    sent: Sent,
) -> Result<(), ApiError> {
    let mut images = context.images.clone();
    images.mark_changed();
    let (mut leaving, mut starting) = (context.leaving.subscribe(), context.starting.subscribe());
    let interval =
        if sent.leaving { SHUTDOWN_BEAT } else { context.options.timings.broker_heartbeat };
    let due = Instant::now() + interval;
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(due) => return Ok(()),
            error = link.broken() => return Err(error),
            _ = leaving.wait_for(|leaving| *leaving != sent.leaving) => return Ok(()),
            _ = starting.wait_for(|starting| *starting != sent.starting) => return Ok(()),
            changed = images.changed() => {
                if changed.is_err() {
                    return Err(ApiError::new(
                        ErrorReason::ShuttingDown,
                        "the metadata quorum has stopped on this node",
                    ));
                }
                if news_is_urgent(context, &mut images, epoch, sent.offset) {
                    return Ok(());
                }
            }
        }
    }
}

/// Whether to send a heartbeat at once, because the controller waits for what this broker has
/// applied: to unfence it, or to let another broker shut down.
fn news_is_urgent(
    context: &Context,
    images: &mut tokio::sync::watch::Receiver<Arc<crate::image::Image>>,
    epoch: BrokerEpoch,
    told: MetadataOffset,
) -> bool {
    let image = images.borrow_and_update();
    let unfenceable =
        context.broker.borrow().fenced && told.0 < epoch.0 && image.offset.0 >= epoch.0;
    let awaited = || image.brokers.values().any(|broker| broker.shutting_down && !broker.fenced);
    unfenceable || (image.offset > told && awaited())
}

fn publish(context: &Context, epoch: BrokerEpoch, answer: &internal::HeartbeatResponse) {
    // A controller that has lost its majority still responds to its own broker for a while.
    let age_ms = context.quorum_silence().map_or(0, crate::quorum::config::millis);
    context.self_check.lock().acknowledged(
        MetadataOffset(answer.metadata_offset),
        &answer.sidelined,
        age_ms,
    );
    let status = BrokerStatus {
        epoch: Some(epoch),
        fenced: answer.fenced,
        may_stop: answer.should_shutdown,
    };
    context.broker.send_if_modified(|known| {
        let changed = *known != status;
        *known = status;
        changed
    });
}

/// The broker epoch of this process. Registers if there is none.
async fn registered(context: &Context, place: &Place) -> Result<BrokerEpoch, ApiError> {
    if let Some(epoch) = context.broker.borrow().epoch {
        return Ok(epoch);
    }
    let epoch = register(context, place).await?;
    tracing::info!(%epoch, "registered as a broker");
    let status = BrokerStatus { epoch: Some(epoch), ..BrokerStatus::default() };
    context.broker.send_replace(status);
    Ok(epoch)
}

/// Whether this process registered before the feature level allowed named listeners.
fn lacks_listeners(context: &Context, epoch: BrokerEpoch) -> bool {
    let (image, options) = (context.image(), &context.options);
    let registered = image.brokers.get(&options.node_id).filter(|broker| broker.epoch == epoch);
    image.feature_level >= FeatureLevel::LISTENERS
        && registered.is_some_and(|broker| broker.listeners != options.listeners)
}

async fn register(context: &Context, place: &Place) -> Result<BrokerEpoch, ApiError> {
    let options = &context.options;
    let request = RegisterBroker {
        cluster_id: options.cluster_id.clone(),
        node_id: options.node_id,
        incarnation: options.incarnation_id,
        directory: options.directory_id,
        host: options.advertised.0.clone(),
        port: options.advertised.1,
        rack: options.rack.clone(),
        kafka: options.kafka.clone(),
        listeners: options.listeners.clone(),
        levels: options.levels,
        previous_broker_epoch: options.previous_broker_epoch,
        is_restored: options.is_restored,
        previous_stream_open: false,
    };
    let within = response_timeout(context);
    let register = client::register(context, place, &request);
    tokio::time::timeout(within, register).await.unwrap_or_else(|_| Err(silent()))
}

/// Reconnecting to a controller that is only slow would delay the next heartbeat further.
fn response_timeout(context: &Context) -> Duration {
    let leader = context.quorum.borrow().leader;
    let of_leader = leader.map(|leader| context.graces.for_node(leader)).unwrap_or_default();
    let own = Duration::from_millis(context.graces.to_request());
    context.options.timings.broker_session_timeout + own.max(of_leader)
}

fn ended() -> ApiError {
    ApiError::new(ErrorReason::ControllerNotAvailable, "the heartbeat stream ended")
}

fn silent() -> ApiError {
    ApiError::new(ErrorReason::RequestTimedOut, "the controller is unresponsive")
}

/// How heartbeats reach the controller.
enum Link {
    /// The controller is on this node.
    Here(OpenStream),
    /// The controller is on another node, reached over a stream.
    There {
        beats: mpsc::Sender<internal::HeartbeatRequest>,
        answers: Box<Streaming<internal::HeartbeatResponse>>,
    },
}

impl Link {
    async fn open(context: &Context, place: &Place, epoch: BrokerEpoch) -> Result<Self, ApiError> {
        let Place::There(node_id, peer) = place else {
            let open = context.heartbeat_streams.opened(context.options.node_id, epoch);
            return Ok(Self::Here(open));
        };
        let open = async {
            // `response_timeout` detects a dead connection; the transport must not give up earlier.
            let grace = Duration::from_millis(MAX_GRACE_MS);
            let mut client = connect(
                &context.options.network,
                context.identity.cluster(),
                *node_id,
                peer,
                grace,
            )
            .await?;
            let (beats, queue) = mpsc::channel(QUEUED_BEATS);
            let answers = client.heartbeat(ReceiverStream::new(queue)).await;
            let answers = answers.map_err(|status| ApiError::from_status(&status))?.into_inner();
            Ok(Self::There { beats, answers: Box::new(answers) })
        };
        let within = response_timeout(context);
        tokio::time::timeout(within, open).await.unwrap_or_else(|_| Err(silent()))
    }

    /// Completes when the stream has ended. The controller sends nothing but answers.
    async fn broken(&mut self) -> ApiError {
        match self {
            Self::Here(_) => std::future::pending().await,
            Self::There { answers, .. } => match answers.message().await {
                Ok(_) => ended(),
                Err(status) => ApiError::from_status(&status),
            },
        }
    }

    async fn beat(
        &mut self,
        context: &Context,
        broker_epoch: BrokerEpoch,
        sent: Sent,
    ) -> Result<internal::HeartbeatResponse, ApiError> {
        let beat = Heartbeat {
            node_id: context.options.node_id,
            broker_epoch,
            metadata_offset: sent.offset,
            want_fence: false,
            want_shutdown: sent.leaving,
        };
        let grace_ms = context.graces.to_request();
        let fitness = context.self_check.lock().fitness();
        let (beats, answers) = match self {
            Self::Here(open) => {
                open.said(sent.starting);
                return service::beat(context, beat, fitness, grace_ms, None).await;
            }
            Self::There { beats, answers } => (beats, answers),
        };
        let exchange = async {
            let started = Instant::now();
            let request = wire::heartbeat_request(&beat, &fitness, sent.starting, grace_ms);
            beats.send(request).await.map_err(|_| ended())?;
            let answer = answers.message().await;
            let answer =
                answer.map_err(|status| ApiError::from_status(&status))?.ok_or_else(ended)?;
            context
                .graces
                .adopt(answer.graces.iter().map(|one| (NodeId(one.node_id), one.grace_ms)));
            // After a pause the readings are stale, and would make this node's clock look fast.
            if started.elapsed() < Duration::from_secs(1) {
                service::observe_clocks(
                    context,
                    answer.clocks.iter().map(|it| (it.node_id, it.clock_ms)),
                );
            }
            Ok(answer)
        };
        let within = response_timeout(context);
        tokio::time::timeout(within, exchange).await.unwrap_or_else(|_| Err(silent()))
    }
}
