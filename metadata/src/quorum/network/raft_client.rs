//! The client side of the Raft service: openraft's calls to another voter. Each kind of
//! traffic has its own connection, so that a long append or a snapshot never delays a
//! heartbeat.
//!
//! Not its job: retries. openraft retries, after the pause given here.

use crate::image::Image;
use crate::quorum::identity::NodeIdentity;
use crate::quorum::network::addresses::Endpoints;
use crate::quorum::network::channel;
use crate::quorum::runtime::CALL_TIMEOUT;
use crate::quorum::storage::snapshot::SnapshotBytes;
use crate::quorum::types::{self, Peer, SnapshotMeta, TypeConfig, Vote};
use openraft::RPCTypes;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use ottla_host::{Network, transfer_time};
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::raft_service_client::RaftServiceClient;
use ottla_proto::{NodeId, service_client};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// Timeout of a heartbeat, in heartbeat intervals. openraft sends one at a time, so the next must
/// leave before the follower's election timeout ends, whether or not this one is acknowledged.
const HEARTBEAT_TIMEOUT_INTERVALS: u32 = 6;

/// Bytes of a snapshot in one message.
const SNAPSHOT_CHUNK_BYTES: usize = 256 * 1024;

/// Chunks of a snapshot queued for the transport.
const SNAPSHOT_CHUNKS_QUEUED: usize = 4;

/// Pauses before the next call to an unreachable voter, in milliseconds. The last one repeats.
/// It bounds how late a restarted voter is found, at the cost of ten refused connections a
/// second.
const BACKOFF_MS: [u64; 4] = [10, 20, 50, 100];

/// The requests that share the `Vote` call.
#[derive(Serialize, Deserialize)]
pub(crate) enum Ballot {
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    /// Requests an `election_rules::Report`.
    Survey,
}

/// Sent before the bytes of a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotHeader {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// Number of bytes that follow.
    pub(crate) len: u64,
}

/// Returns the time that a call to a node needs in addition, for a slow network or a lack of CPU.
pub(crate) type Slack = Arc<dyn Fn(NodeId) -> Duration + Send + Sync>;

/// Opens connections for openraft.
pub(crate) struct Connections {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) cluster_id: String,
    pub(crate) identity: Arc<NodeIdentity>,
    /// The configured addresses. They take precedence over those in the membership, which date
    /// from each node's admission: an operator may have moved a node since.
    pub(crate) endpoints: Endpoints,
    pub(crate) slack: Slack,
    pub(crate) images: watch::Receiver<Arc<Image>>,
}

impl RaftNetworkFactory<TypeConfig> for Connections {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &Peer) -> Connection {
        let node = self.endpoints.get(&target).unwrap_or(node);
        let client = channel::lazy(&self.network, node)
            .map(|channel| service_client!(RaftServiceClient, channel))
            .map_err(|error| error.to_string());
        Connection {
            cluster_id: self.cluster_id.clone(),
            identity: Arc::clone(&self.identity),
            target,
            client,
            slack: Arc::clone(&self.slack),
            images: self.images.clone(),
        }
    }
}

/// The connections to one voter. An invalid address is reported on first use.
pub(crate) struct Connection {
    cluster_id: String,
    identity: Arc<NodeIdentity>,
    target: u64,
    client: Result<RaftServiceClient<Channel>, String>,
    slack: Slack,
    images: watch::Receiver<Arc<Image>>,
}

impl Connection {
    fn client(&self) -> Result<RaftServiceClient<Channel>, RPCError<TypeConfig>> {
        self.client.clone().map_err(|error| Unreachable::from_string(error).into())
    }

    /// Waits for `call` for at most `within`. Every transport error counts as unreachable,
    /// because the pause after that is short.
    async fn bounded<T>(
        &self,
        action: RPCTypes,
        within: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, RPCError<TypeConfig>> {
        let within = within + (self.slack)(NodeId(self.target));
        match tokio::time::timeout(within, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(unreachable(&status)),
            Err(_elapsed) => Err(Timeout {
                action,
                id: self.identity.node_id.0,
                target: self.target,
                timeout: within,
            }
            .into()),
        }
    }

    async fn ballot(
        &self,
        ballot: &Ballot,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client()?;
        let request = wire::VoteRequest {
            cluster_id: self.cluster_id.clone(),
            target_node_id: self.target,
            sender: self.identity.sender(self.target),
            payload: packed(ballot)?.into(),
        };
        let call = client.vote(request);
        unpacked(&self.bounded(RPCTypes::Vote, CALL_TIMEOUT, call).await?.payload)
    }
}

fn unreachable(status: &Status) -> RPCError<TypeConfig> {
    Unreachable::from_string(format!("{:?}: {}", status.code(), status.message())).into()
}

fn packed<T: Serialize>(value: &T) -> Result<Vec<u8>, RPCError<TypeConfig>> {
    types::encode(value).map_err(|error| Unreachable::new(&error).into())
}

fn unpacked<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RPCError<TypeConfig>> {
    types::decode(bytes).map_err(|error| Unreachable::new(&error).into())
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let timeout = match rpc.entries.is_empty() {
            true => option.hard_ttl() * HEARTBEAT_TIMEOUT_INTERVALS,
            false => CALL_TIMEOUT,
        };
        let mut client = self.client()?;
        let applied = self.images.borrow().position();
        let request = wire::AppendEntriesRequest {
            applied_offset: applied.offset.0,
            history_id: applied.id,
            cluster_id: self.cluster_id.clone(),
            target_node_id: self.target,
            sender: self.identity.sender(self.target),
            payload: packed(&rpc)?.into(),
        };
        let timeout = timeout + transfer_time(request.payload.len());
        let call = client.append_entries(request);
        unpacked(&self.bounded(RPCTypes::AppendEntries, timeout, call).await?.payload)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ballot(&Ballot::Vote(rpc)).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ballot(&Ballot::PreVote(rpc)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<crate::quorum::types::LeaderId, u64, Peer, SnapshotBytes>,
        cancel: impl Future<Output = ReplicationClosed> + openraft::OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut client = self.client()?;
        let timeout = option.soft_ttl() + transfer_time(snapshot.snapshot.0.len());
        let header = packed(&SnapshotHeader {
            vote,
            meta: snapshot.meta,
            len: snapshot.snapshot.0.len() as u64,
        })?;
        let first = wire::InstallSnapshotRequest {
            cluster_id: self.cluster_id.clone(),
            target_node_id: self.target,
            sender: self.identity.sender(self.target),
            header: header.into(),
            data: Vec::new().into(),
        };
        let (chunks, queue) = tokio::sync::mpsc::channel(SNAPSHOT_CHUNKS_QUEUED);
        let send = async move {
            let mut rest = snapshot.snapshot.0;
            let mut message = first;
            // A closed queue means that the call has ended; its result gives the reason.
            while chunks.send(message).await.is_ok() && !rest.is_empty() {
                let chunk = rest.split_to(rest.len().min(SNAPSHOT_CHUNK_BYTES));
                message = wire::InstallSnapshotRequest { data: chunk, ..Default::default() };
            }
        };
        let call = client.install_snapshot(tokio_stream::wrappers::ReceiverStream::new(queue));
        let exchange = async { tokio::join!(send, call).1 };
        tokio::select! {
            closed = cancel => Err(closed.into()),
            response = self.bounded(RPCTypes::InstallSnapshot, timeout, exchange) => {
                Ok(unpacked(&response?.payload)?)
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<openraft::raft::TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client()?;
        let request = wire::TransferLeaderRequest {
            cluster_id: self.cluster_id.clone(),
            target_node_id: self.target,
            sender: self.identity.sender(self.target),
            payload: packed(&req)?.into(),
        };
        let call = client.transfer_leader(request);
        self.bounded(RPCTypes::TransferLeader, CALL_TIMEOUT, call).await?;
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        Some(Backoff::new(
            BACKOFF_MS.into_iter().chain(std::iter::repeat(last)).map(Duration::from_millis),
        ))
    }
}
