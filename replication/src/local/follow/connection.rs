//! Keeps a connection to one leader: connects, replicates, and reconnects with backoff.

use crate::core::{Event, FollowRefusal};
use crate::local::Context;
use crate::local::follow::pieces::Pieces;
use crate::local::state::outbox::{Credit, Outbox, Route};
use crate::local::state::partition::{Incoming, Message, ResetPoint};
use crate::local::state::wire;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use ottla_commitlog::detach;
use ottla_grpc::{Client, Messages};
use ottla_host::ChannelOptions;
use ottla_metadata::image::Broker;
use ottla_proto::internal::v1::replicate_request::Message as Request;
use ottla_proto::internal::v1::replicate_response::Message as Response;
use ottla_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use ottla_proto::internal::v1::{Hello, ReplicateRequest, ReplicateResponse};
use ottla_proto::{LeaderEpoch, MAX_GRPC_MESSAGE_BYTES, NodeId, PartitionId, service_client};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

/// First wait before a reconnect. It is enough for a process that restarts, or an accept queue
/// that overflowed.
const FIRST_BACKOFF: Duration = Duration::from_millis(20);

/// Longest wait before a reconnect. It ends early if the leader registers again.
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// A connection that lasted this long resets the backoff.
const GOOD_CONNECTION: Duration = Duration::from_secs(1);

/// Time limit for connecting: many round trips even between continents.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval of keep-alive pings, also on idle connections, and the time limit for each. A dead
/// host is detected within their sum.
const PING_INTERVAL: Duration = Duration::from_millis(500);
const PING_TIMEOUT: Duration = Duration::from_secs(1);

const CHANNEL: ChannelOptions =
    ChannelOptions::new(CONNECT_TIMEOUT).keep_alive(PING_INTERVAL, PING_TIMEOUT).bulk();

struct Link {
    leader: NodeId,
    outbox: Arc<Outbox>,
}

/// The outbox of a route. A task connects it while it has a partition to follow.
pub(crate) fn outbox(context: &Arc<Context>, route @ (leader, _): Route) -> Arc<Outbox> {
    context.outboxes.get_or_insert(route, || {
        let outbox = Arc::new(Outbox::new(context.limits().replica_credit_bytes));
        let (node, link) = (Arc::clone(context), Link { leader, outbox: Arc::clone(&outbox) });
        context.tasks.spawn(async move {
            node.stop.run_until_cancelled(connect_for_ever(&node, &link)).await
        });
        outbox
    })
}

async fn connect_for_ever(context: &Context, link: &Link) {
    let mut images = context.images.subscribe();
    let mut backoff = FIRST_BACKOFF;
    loop {
        link.outbox.wanted().await;
        let broker = images.borrow_and_update().brokers.get(&link.leader).map(Arc::clone);
        let started = Instant::now();
        let ended = match &broker {
            Some(broker) => connect(context, link, broker).await,
            None => "it is not registered".to_owned(),
        };
        tracing::debug!(leader = %link.leader, reason = ended, "replication connection ended");
        if started.elapsed() >= GOOD_CONNECTION {
            backoff = FIRST_BACKOFF;
        }
        tokio::time::sleep(FIRST_BACKOFF).await;
        // Do not wait longer for a leader that registered again, perhaps at another address.
        let moved = images.wait_for(|image| image.brokers.get(&link.leader) != broker.as_ref());
        let _ = tokio::time::timeout(backoff - FIRST_BACKOFF, moved).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Connects and replicates until the connection ends. Returns the reason.
async fn connect(context: &Context, link: &Link, broker: &Broker) -> String {
    let channel = match CHANNEL.connect(&context.network, &broker.host, broker.port).await {
        Ok(channel) => channel,
        Err(error) => return error.to_string(),
    };
    let mut client = service_client!(ReplicationServiceClient, Client::new(channel));
    let (accept, accepted) = oneshot::channel();
    let responses = match client.replicate(requests(context, link, accepted)).await {
        Ok(response) => Messages::of_response(response, MAX_GRPC_MESSAGE_BYTES),
        Err(status) => return status.to_string(),
    };
    let (connection, partitions) = link.outbox.connect();
    tracing::debug!(leader = %link.leader, partitions = partitions.len(), "replication connected");
    // If the call has ended, its responses say why.
    let _ = accept.send(connection.number);
    for partition in partitions.into_iter().filter_map(|id| context.partition(id)) {
        partition.send(Message::Event(Event::LinkOpened { leader: link.leader }));
        consume_budget().await;
    }
    receive(context, link, connection.number, responses).await
}

fn hello(context: &Context) -> ReplicateRequest {
    let broker_epoch = context.broker_epoch.get().expect("set before the first partition starts");
    let hello = Hello {
        cluster_id: context.cluster_id.clone(),
        node_id: context.node_id.0,
        broker_epoch: broker_epoch.0,
        credit_bytes: context.limits().replica_credit_bytes as u64,
        takes_pieces: true,
    };
    ReplicateRequest { message: Some(Request::Hello(hello)) }
}

/// gRPC takes requests directly from the outbox, once the connection has a number.
fn requests(
    context: &Context,
    link: &Link,
    accepted: oneshot::Receiver<u64>,
) -> impl Stream<Item = ReplicateRequest> + use<> {
    let (outbox, has_reads) = (Arc::clone(&link.outbox), Arc::clone(&context.has_follower_reads));
    let taken = accepted.map(|connection| {
        stream::poll_fn(move |task| match connection {
            Ok(connection) => outbox.poll_take(connection, task),
            Err(_) => Poll::Ready(None),
        })
    });
    let requests = taken.flatten_stream().flat_map(stream::iter).map(move |mut message| {
        if let Request::Progress(progress) = &mut message {
            progress.allows_late_watermarks = !has_reads.load(Ordering::Relaxed);
        }
        ReplicateRequest { message: Some(message) }
    });
    stream::iter([hello(context)]).chain(requests).boxed()
}

async fn receive(
    context: &Context,
    link: &Link,
    connection: u64,
    mut responses: Messages<ReplicateResponse>,
) -> String {
    let mut pieces = Pieces::default();
    loop {
        // HTTP/2 may have megabytes ready, and does not yield.
        consume_budget().await;
        match responses.message().await {
            Ok(Some(response)) => match message_of(link, connection, &mut pieces, response) {
                Ok(Some((id, message))) => {
                    if let Some(partition) = context.partition(id) {
                        partition.send(message);
                    }
                }
                Ok(None) => {}
                Err(reason) => return reason,
            },
            Ok(None) => return "the leader closed it".to_owned(),
            Err(status) => return status.to_string(),
        }
    }
}

/// Converts a response to a message for its partition. `None`: there are more pieces to come,
/// or this release does not know the response.
fn message_of(
    link: &Link,
    connection: u64,
    pieces: &mut Pieces,
    response: ReplicateResponse,
) -> Result<Option<(PartitionId, Message)>, String> {
    let Some(message) = response.message else { return Ok(None) };
    let (key, message) = match message {
        Response::Append(append) => {
            let bytes = append.record_batches.len();
            let batches = pieces.complete(append.partition.as_ref(), append.record_batches);
            let incoming = Incoming {
                of: wire::session_ref(append.session, append.leader_epoch),
                base: append.base_offset,
                watermark: append.high_watermark,
                log_start: append.log_start_offset,
                purge_horizon: append.purge_horizon,
                trace_parents: append.trace_parents,
                credit: Credit::new(&link.outbox, connection, bytes, batches.len() - bytes),
                batches: detach(batches),
            };
            (append.partition, Message::Data(incoming))
        }
        Response::Watermark(moved) => {
            let of = wire::session_ref(moved.session, moved.leader_epoch);
            let (watermark, log_start) = (moved.high_watermark, moved.log_start_offset);
            let event = Event::Watermark { of, watermark, log_start };
            (moved.partition, Message::Event(event))
        }
        Response::Diverging(diverging) => {
            let of = wire::session_ref(diverging.session, diverging.leader_epoch);
            let epoch = diverging.epoch.map(LeaderEpoch);
            (diverging.partition, Message::Diverging { of, epoch, end: diverging.end_offset })
        }
        Response::Piece(piece) => {
            // These bytes are not written yet, but the leader needs the credit to send the
            // next piece.
            link.outbox.give_back(connection, piece.record_batches.len());
            return pieces.keep(&piece).map(|()| None);
        }
        Response::Refused(refused) => {
            let of = wire::session_ref(refused.session, refused.leader_epoch);
            let message = match wire::refusal_from(&refused) {
                FollowRefusal::OutOfRange { log_start: start } => {
                    let (producers, is_offloaded) = (refused.producers, refused.is_offloaded);
                    Message::Reset(of, ResetPoint { start, producers, is_offloaded })
                }
                refusal => Message::Event(Event::FollowRefused { of, refusal }),
            };
            (refused.partition, message)
        }
    };
    Ok(wire::partition_id(key.as_ref()).map(|id| (id, message)))
}
