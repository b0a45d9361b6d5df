//! The Raft service of this node: openraft's calls from other voters, and introductions.
//!
//! Until this node has joined the quorum it serves only introductions and surveys. Every other
//! call gets UNAVAILABLE, as do vote requests while the node abstains (see `survey`).

use crate::context::Context;
use crate::context::eviction::Evicted;
use crate::image::Position;
use crate::membership::{election, introduction, survey};
use crate::quorum::MetadataRaft;
use crate::quorum::election_rules;
use crate::quorum::network::raft_client::{Ballot, SnapshotHeader};
use crate::quorum::storage::segments::MAX_ENTRY_BYTES;
use crate::quorum::storage::snapshot::{self, MAX_SNAPSHOT_BYTES, SnapshotBytes};
use crate::quorum::types::{self, LogId, Peer, TypeConfig, Vote};
use bytes::{Bytes, BytesMut};
use openraft::raft::AppendEntriesRequest;
use openraft::storage::Snapshot;
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::raft_service_server::{RaftService, RaftServiceServer};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, DirectoryId, MetadataOffset, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::{Request, Response, Status, Streaming};

/// Largest message of the Raft service, in bytes. An append of small entries may exceed its own
/// limit by one entry of [`MAX_ENTRY_BYTES`], plus the envelope.
const MAX_RAFT_MESSAGE_BYTES: usize = 2 * MAX_ENTRY_BYTES;

/// Serves [`RaftService`]. Made by [`Metadata::raft_service`](crate::Metadata::raft_service).
#[derive(Clone)]
pub struct RaftRpc {
    pub(crate) context: Arc<Context>,
}

impl RaftRpc {
    pub(crate) fn server(context: Arc<Context>) -> RaftServiceServer<Self> {
        RaftServiceServer::new(Self { context })
            .max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_RAFT_MESSAGE_BYTES)
    }

    fn check(&self, cluster_id: &str, target: u64) -> Result<(), Status> {
        let options = &self.context.options;
        if cluster_id != options.cluster_id {
            let what = format!("this is cluster {}, not {cluster_id}", options.cluster_id);
            return Err(ApiError::new(ErrorReason::WrongCluster, what).into());
        }
        if target != options.node_id.0 {
            let what = format!("this is node {}, not {target}", options.node_id);
            return Err(Status::failed_precondition(what));
        }
        Ok(())
    }

    fn check_sender(&self, sender: &[u8], is_introduction: bool) -> Result<(), ApiError> {
        let checked = self.context.identity.check(sender, is_introduction);
        checked.inspect_err(|error| self.context.warn(&format!("rejected a Raft request: {error}")))
    }

    /// Raft, with a guard that delays its shutdown until the call has ended.
    fn raft(
        &self,
        cluster_id: &str,
        target: u64,
        sender: &[u8],
    ) -> Result<(&MetadataRaft, TaskTrackerToken), Status> {
        self.check(cluster_id, target)?;
        self.check_sender(sender, false)?;
        let call = self.context.calls.token();
        if self.context.stop.is_cancelled() {
            return Err(Status::unavailable("this node is shutting down"));
        }
        if matches!(
            *self.context.evicted.borrow(),
            Some(Evicted::Diverged(_) | Evicted::Foreign(_) | Evicted::Removed(_))
        ) {
            return Err(Status::unavailable("this node has left the metadata quorum"));
        }
        let joining = || Status::unavailable("this node has not joined the metadata quorum");
        Ok((self.context.raft.get().ok_or_else(joining)?, call))
    }

    fn check_votes(&self) -> Result<(), Status> {
        match self.context.abstention() {
            Some(reason) => Err(Status::unavailable(format!("this node does not vote: {reason}"))),
            None => Ok(()),
        }
    }

    /// A node that is catching up may still vote for a log that has everything it may have lost.
    /// Otherwise a majority that is behind could never elect a leader to catch up from.
    fn check_candidate(&self, last: Option<LogId>) -> Result<(), Status> {
        let complete = self.context.catch_up_target.lock().is_some_and(|target| last >= target);
        if complete { Ok(()) } else { self.check_votes() }
    }

    /// Stops this node if a current leader's log contradicts a committed entry. openraft assumes
    /// that this cannot happen, and would continue with a mixture of both histories.
    fn check_history(
        &self,
        leader: &Vote,
        applied: Position,
        mut ids: impl Iterator<Item = LogId>,
    ) -> Result<(), Status> {
        let (witness, leader) = (self.context.witness.get(), *leader.leader_id());
        let Some(committed) = witness.committed else { return Ok(()) };
        // A deposed leader may lack committed entries, and Raft rejects it.
        if leader < committed.leader_id || witness.vote.is_some_and(|it| leader < *it.leader_id()) {
            return Ok(());
        }
        let node = leader.node_id;
        let detail = match ids.find(|id| election_rules::contradict(id, &committed)) {
            Some(id) => format!("entry {committed} is committed, but node {node} has {id}"),
            None if self.context.images.borrow().contradicts(applied) => {
                format!("node {node} has other metadata at offset {}", applied.offset)
            }
            None => return Ok(()),
        };
        self.context.evict(Evicted::Diverged(detail.clone()));
        Err(Status::failed_precondition(detail))
    }
}

fn unpacked<T: DeserializeOwned>(payload: &[u8]) -> Result<T, Status> {
    types::decode(payload).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn packed<T: Serialize>(value: &T) -> Result<Bytes, Status> {
    let bytes = types::encode(value).map_err(|error| Status::internal(error.to_string()))?;
    Ok(bytes.into())
}

/// Raft on this node has stopped.
fn stopped(error: &dyn std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

async fn receive_snapshot(
    messages: &mut Streaming<wire::InstallSnapshotRequest>,
    len: u64,
) -> Result<SnapshotBytes, Status> {
    if len > MAX_SNAPSHOT_BYTES {
        let what = format!("a snapshot of {len} bytes exceeds the limit of {MAX_SNAPSHOT_BYTES}");
        return Err(Status::resource_exhausted(what));
    }
    // Grows with the data received: the announced length is only an upper bound.
    let mut data = BytesMut::new();
    while let Some(message) = messages.message().await? {
        data.extend_from_slice(&message.data);
        if data.len() as u64 > len {
            break;
        }
    }
    if data.len() as u64 != len {
        let what = format!("received a snapshot of {} bytes, expected {len}", data.len());
        return Err(Status::invalid_argument(what));
    }
    let bytes = SnapshotBytes(data.freeze());
    // Older releases send their file unchecked, and a failed installation would stop Raft.
    snapshot::verify(&bytes).map_err(|error| Status::data_loss(error.to_string()))?;
    Ok(bytes)
}

#[tonic::async_trait]
impl RaftService for RaftRpc {
    async fn append_entries(
        &self,
        request: Request<wire::AppendEntriesRequest>,
    ) -> Result<Response<wire::AppendEntriesResponse>, Status> {
        let request = request.into_inner();
        let (raft, _call) =
            self.raft(&request.cluster_id, request.target_node_id, &request.sender)?;
        let append: AppendEntriesRequest<TypeConfig> = unpacked(&request.payload)?;
        let ids = append.entries.iter().map(|entry| entry.log_id);
        self.check_history(
            &append.vote,
            Position { offset: MetadataOffset(request.applied_offset), id: request.history_id },
            ids.chain(append.prev_log_id).chain(append.leader_commit),
        )?;
        self.context.last_leader.heard(NodeId(append.vote.leader_id().node_id));
        let append = raft.append_entries(append);
        let response = append.await.map_err(|error| stopped(&error))?;
        Ok(Response::new(wire::AppendEntriesResponse { payload: packed(&response)? }))
    }

    async fn vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteResponse>, Status> {
        let request = request.into_inner();
        self.check(&request.cluster_id, request.target_node_id)?;
        let (vote, binding) = match unpacked(&request.payload)? {
            Ballot::Vote(vote) => (vote, true),
            Ballot::PreVote(vote) => (vote, false),
            Ballot::Survey => {
                self.check_sender(&request.sender, false)?;
                let report = survey::report(&self.context);
                let report = report.ok_or_else(|| stopped(&"this node is shutting down"))?;
                return Ok(Response::new(wire::VoteResponse { payload: packed(&report)? }));
            }
        };
        let (raft, _call) =
            self.raft(&request.cluster_id, request.target_node_id, &request.sender)?;
        self.check_candidate(vote.last_log_id)?;
        let response = election::vote(&self.context, raft, vote, binding).await;
        let response = response.map_err(|error| stopped(&error))?;
        Ok(Response::new(wire::VoteResponse { payload: packed(&response)? }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<wire::InstallSnapshotRequest>>,
    ) -> Result<Response<wire::InstallSnapshotResponse>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("no snapshot was sent"))?;
        let (raft, _call) = self.raft(&first.cluster_id, first.target_node_id, &first.sender)?;
        let SnapshotHeader { vote, meta, len } = unpacked(&first.header)?;
        self.check_history(&vote, Position::default(), meta.last_log_id.into_iter())?;
        let snapshot = receive_snapshot(&mut messages, len).await?;
        let install = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
        let response = install.await.map_err(|error| stopped(&error))?;
        Ok(Response::new(wire::InstallSnapshotResponse { payload: packed(&response)? }))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderResponse>, Status> {
        let request = request.into_inner();
        let (raft, _call) =
            self.raft(&request.cluster_id, request.target_node_id, &request.sender)?;
        // A transfer starts an election even if the election timer is disabled.
        self.check_votes()?;
        let transfer = raft.handle_transfer_leader(unpacked(&request.payload)?);
        let outcome = transfer.await.map_err(|error| stopped(&error))?;
        outcome.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(wire::TransferLeaderResponse {}))
    }

    async fn introduce(
        &self,
        request: Request<wire::IntroduceRequest>,
    ) -> Result<Response<wire::IntroduceResponse>, Status> {
        let request = request.into_inner();
        self.check(&request.cluster_id, self.context.options.node_id.0)?;
        self.check_sender(&request.sender, true)?;
        let directory = DirectoryId::from_wire(&request.directory_id)
            .ok_or_else(|| Status::invalid_argument("a directory id must be 16 bytes"))?;
        let peer = request.endpoint.and_then(|endpoint| {
            let port = u16::try_from(endpoint.port).ok().filter(|port| *port > 0)?;
            (!endpoint.host.is_empty()).then_some(Peer { host: endpoint.host, port })
        });
        let newcomer = introduction::Newcomer {
            node_id: NodeId(request.node_id),
            peer,
            directory,
            replace: request.replace_directory,
            has_log: request.has_log,
            has_partition_logs: request.has_partition_logs,
            can_recover: !request.sender.is_empty(),
        };
        Ok(Response::new(introduction::receive(&self.context, newcomer).await?))
    }
}
