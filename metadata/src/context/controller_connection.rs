//! Connections to the active controller, and the one that is kept for the next call.

use crate::quorum::network::channel;
use crate::quorum::types::Peer;
use ottla_host::Network;
use ottla_proto::internal::v1::controller_service_client::ControllerServiceClient;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, ClusterIdentity, NodeId, service_client};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Where the active controller is.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    Here,
    There(NodeId, Peer),
}

pub(crate) type Client = ControllerServiceClient<InterceptedService<Channel, IdentityHeader>>;

/// Has the identity of the caller's cluster, because the address may now belong to another one.
pub(crate) const IDENTITY_HEADER: &str = "ottla-cluster-identity";

#[derive(Clone)]
pub(crate) struct IdentityHeader(Option<AsciiMetadataValue>);

impl Interceptor for IdentityHeader {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(identity) = &self.0 {
            request.metadata_mut().insert(IDENTITY_HEADER, identity.clone());
        }
        Ok(request)
    }
}

/// Opens a new connection to a controller. If this fails, no request was sent.
pub(crate) async fn connect(
    network: &Arc<dyn Network>,
    identity: Option<ClusterIdentity>,
    node_id: NodeId,
    peer: &Peer,
    grace: Duration,
) -> Result<Client, ApiError> {
    let channel = channel::connect(network, peer, grace).await.map_err(|error| {
        let message = format!("node {node_id} cannot be reached: {error}");
        ApiError::new(ErrorReason::ControllerNotAvailable, message)
    })?;
    let header = IdentityHeader(identity.and_then(|it| it.to_string().parse().ok()));
    Ok(service_client!(ControllerServiceClient, InterceptedService::new(channel, header)))
}

/// The last connection to the controller, kept until a call fails: thousands of calls a second
/// should not each begin with a handshake.
#[derive(Default)]
pub(crate) struct KeptConnection(Mutex<Option<(NodeId, Peer, Client)>>);

impl KeptConnection {
    pub(crate) fn to(&self, node_id: NodeId, peer: &Peer) -> Option<Client> {
        let kept = self.0.lock();
        let (of, at, client) = kept.as_ref()?;
        (*of == node_id && at == peer).then(|| client.clone())
    }

    pub(crate) fn keep(&self, node_id: NodeId, peer: Peer, client: &Client) {
        *self.0.lock() = Some((node_id, peer, client.clone()));
    }

    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }
}
