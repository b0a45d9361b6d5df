//! The gRPC service that followers call.

use crate::core::{Event, FollowRefusal, Peer};
use crate::local::serve::outgoing::{Queues, queues};
use crate::local::serve::{hashes, push, read};
use crate::local::state::partition::Message;
use crate::local::state::session::Session;
use crate::local::state::wire;
use crate::local::{Context, indexer, quiesce};
use futures::future::join_all;
use ottla_grpc::{Answers, answer};
use ottla_metadata::controller::MAX_LEADER_MOVES;
use ottla_proto::internal::v1::replicate_request::Message as Body;
use ottla_proto::internal::v1::replication_service_server::ReplicationService;
use ottla_proto::internal::v1::{
    Follow, HashRecordsRequest, HashRecordsResponse, Hello, HoldWritesRequest, HoldWritesResponse,
    ReadKeyIndexRequest, ReadKeyIndexResponse, ReadReplicaRequest, ReadReplicaResponse,
    ReplicateRequest, ReplicateResponse,
};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{
    ApiError, BrokerEpoch, LeaderEpoch, MAX_GRPC_MESSAGE_BYTES, NodeId, PartitionId,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};

/// Partitions that one call quiesces at most: as many as the controller moves at once.
const MAX_HELD: usize = MAX_LEADER_MOVES;

/// The gRPC service for followers. Created by [`crate::Replicas::service`].
pub struct ReplicationRpc {
    context: Arc<Context>,
}

impl ReplicationRpc {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context }
    }
}

#[tonic::async_trait]
impl ReplicationService for ReplicationRpc {
    type ReplicateStream = Answers<ReplicateResponse>;

    async fn replicate(
        &self,
        request: Request<Streaming<ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        if self.context.stop.is_cancelled() {
            let message = format!("node {} is shutting down", self.context.node_id);
            return Err(ApiError::new(R::ShuttingDown, message).into());
        }
        let (started, greeted) = oneshot::channel();
        let (queues, outgoing) = queues(greeted, Arc::clone(&self.context.traffics));
        let requests = request.into_inner();
        self.context.tasks.spawn(converse(Arc::clone(&self.context), requests, queues, started));
        Ok(answer(outgoing, MAX_GRPC_MESSAGE_BYTES))
    }

    async fn hold_writes(
        &self,
        request: Request<HoldWritesRequest>,
    ) -> Result<Response<HoldWritesResponse>, Status> {
        let request = request.into_inner();
        if request.cluster_id != self.context.cluster_id {
            return Err(wrong_cluster(&self.context, "the caller", &request.cluster_id).into());
        }
        let within = Duration::from_millis(request.within_ms.into());
        let context = &self.context;
        let held = request.leaderships.into_iter().take(MAX_HELD).map(|leadership| async move {
            let id = wire::partition_id(leadership.partition.as_ref())?;
            let epoch = LeaderEpoch(leadership.leader_epoch);
            let finished = quiesce::hold(context, id, epoch, within).await;
            leadership.partition.filter(|_| finished)
        });
        let finished = join_all(held).await.into_iter().flatten().collect();
        Ok(Response::new(HoldWritesResponse { finished }))
    }

    async fn hash_records(
        &self,
        request: Request<HashRecordsRequest>,
    ) -> Result<Response<HashRecordsResponse>, Status> {
        let HashRecordsRequest { cluster_id, partition, offset, max_bytes } = request.into_inner();
        if cluster_id != self.context.cluster_id {
            return Err(wrong_cluster(&self.context, "the caller", &cluster_id).into());
        }
        let unreadable = || Status::unavailable("the replica cannot be read");
        let partition = wire::partition_id(partition.as_ref())
            .and_then(|id| self.context.partition(id))
            .ok_or_else(unreadable)?;
        hashes::read(&partition, offset, max_bytes).await.map(Response::new).ok_or_else(unreadable)
    }

    async fn read_key_index(
        &self,
        request: Request<ReadKeyIndexRequest>,
    ) -> Result<Response<ReadKeyIndexResponse>, Status> {
        let request = request.into_inner();
        if request.cluster_id != self.context.cluster_id {
            return Err(wrong_cluster(&self.context, "the caller", &request.cluster_id).into());
        }
        Ok(Response::new(indexer::peers::serve(&self.context, request).await?))
    }

    async fn read_replica(
        &self,
        request: Request<ReadReplicaRequest>,
    ) -> Result<Response<ReadReplicaResponse>, Status> {
        let request = request.into_inner();
        if request.cluster_id != self.context.cluster_id {
            return Err(wrong_cluster(&self.context, "the caller", &request.cluster_id).into());
        }
        read::for_repair(&self.context, &request).await.map(Response::new)
    }
}

fn wrong_cluster(context: &Context, who: &str, theirs: &str) -> ApiError {
    let ours = &context.cluster_id;
    let message = format!("{who} belongs to cluster {theirs}, this is cluster {ours}");
    ApiError::new(R::WrongCluster, message)
}

async fn converse(
    context: Arc<Context>,
    mut requests: Streaming<ReplicateRequest>,
    queues: Queues,
    started: oneshot::Sender<Weak<Session>>,
) {
    let stop = context.stop.clone();
    let greeted = match stop.run_until_cancelled(greet(&context, &mut requests)).await {
        Some(Ok(hello)) => hello,
        Some(Err(status)) => return refuse(status, &queues).await,
        None => return,
    };
    let node = NodeId(greeted.node_id);
    let session = context.sessions.begin(
        &greeted,
        context.clock,
        context.limits().catch_up_min_bytes_per_second,
    );
    let peer = Peer { node, stream: session.stream() };
    let broker_epoch = BrokerEpoch(greeted.broker_epoch);
    let mut followed = BTreeSet::new();
    // If the call has ended, so have its requests.
    let _ = started.send(Arc::downgrade(&session));
    // A task of its own, so that acknowledgements do not poll it.
    let pushing = AbortOnDropHandle::new(context.tasks.spawn(push::push(
        Arc::clone(&session),
        Arc::clone(&context.traffics),
        queues.clone(),
    )));
    let work = async {
        tokio::select! {
            _ = pushing => Ok(()),
            ended = listen(&context, &session, peer, broker_epoch, &mut requests, &mut followed) => ended,
        }
    };
    let ended = stop.run_until_cancelled(work).await;
    context.sessions.end(session.stream());
    if let Some(Err(status)) = ended {
        refuse(status, &queues).await;
    }
    for partition in followed.into_iter().filter_map(|id| context.partition(id)) {
        partition.send(Message::Event(Event::Unfollow { peer }));
    }
}

/// Ends the connection with an error.
async fn refuse(status: Status, queues: &Queues) {
    tracing::debug!(%status, "a follower's connection ended");
    // Fails if the follower is gone; then the reason does not matter.
    let _ = queues.lagging.send(Err(status)).await;
}

/// Reads the first message, which identifies the follower. A broker epoch newer than the known
/// metadata is accepted: the follower joins no ISR before its registration is known.
async fn greet(
    context: &Context,
    requests: &mut Streaming<ReplicateRequest>,
) -> Result<Hello, Status> {
    let first = requests.message().await?;
    let Some(Body::Hello(hello)) = first.and_then(|request| request.message) else {
        let error = ApiError::invalid("a replication stream must start with a Hello");
        return Err(error.into());
    };
    if hello.cluster_id != context.cluster_id {
        let who = format!("node {}", hello.node_id);
        return Err(wrong_cluster(context, &who, &hello.cluster_id).into());
    }
    let known = context.image().brokers.get(&NodeId(hello.node_id)).map(|broker| broker.epoch);
    if known > Some(BrokerEpoch(hello.broker_epoch)) {
        let message = format!("node {} has since registered again", hello.node_id);
        return Err(ApiError::new(R::StaleBrokerEpoch, message).into());
    }
    Ok(hello)
}

async fn listen(
    context: &Context,
    session: &Session,
    peer: Peer,
    broker_epoch: BrokerEpoch,
    requests: &mut Streaming<ReplicateRequest>,
    followed: &mut BTreeSet<PartitionId>,
) -> Result<(), Status> {
    while let Some(request) = requests.message().await? {
        tokio::task::coop::consume_budget().await;
        match request.message {
            Some(Body::Follow(follow)) => {
                on_follow(context, session, peer, broker_epoch, &follow, followed)?;
            }
            Some(Body::Progress(progress)) => {
                session.allow_late_watermarks(progress.allows_late_watermarks);
                if let Some(id) = wire::partition_id(progress.partition.as_ref())
                    && let Some(partition) = context.partition(id)
                {
                    let event = Event::Progress(wire::progress_from(&progress, peer));
                    partition.send(Message::Event(event));
                }
            }
            Some(Body::Unfollow(unfollow)) => {
                if let Some(id) = wire::partition_id(unfollow.partition.as_ref()) {
                    followed.remove(&id);
                    if let Some(partition) = context.partition(id) {
                        partition.send(Message::Event(Event::Unfollow { peer }));
                    }
                }
            }
            Some(Body::AddCredit(credit)) => session.add_credit(credit.bytes),
            Some(Body::Hello(_)) | None => {}
        }
    }
    Ok(())
}

fn on_follow(
    context: &Context,
    session: &Session,
    peer: Peer,
    broker_epoch: BrokerEpoch,
    message: &Follow,
    followed: &mut BTreeSet<PartitionId>,
) -> Result<(), Status> {
    let id = wire::partition_id(message.partition.as_ref());
    let follow = wire::follow_from(message, peer, broker_epoch);
    let (Some(id), Some(follow)) = (id, follow) else {
        return Err(ApiError::invalid("invalid Follow message").into());
    };
    match context.partition(id) {
        Some(partition) => {
            followed.insert(id);
            partition.send(Message::Follow(follow));
        }
        None => {
            let of = wire::session_ref(message.session, message.leader_epoch);
            session.refuse(id, of, FollowRefusal::UnknownPartition);
        }
    }
    Ok(())
}
