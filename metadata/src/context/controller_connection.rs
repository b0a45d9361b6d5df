//! Connections to the active controller, and the one that is kept for the next call.

use crate::quorum::network::channel;
use crate::quorum::types::Peer;
use ottla_host::Network;
use ottla_proto::internal::v1::controller_service_client::ControllerServiceClient;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, service_client};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// Where the active controller is.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    Here,
    There(NodeId, Peer),
}

pub(crate) type Client = ControllerServiceClient<Channel>;

/// Opens a new connection to a controller. If this fails, no request was sent.
pub(crate) async fn connect(
    network: &Arc<dyn Network>,
    node_id: NodeId,
    peer: &Peer,
    grace: Duration,
) -> Result<Client, ApiError> {
    let channel = channel::connect(network, peer, grace).await.map_err(|error| {
        let message = format!("node {node_id} cannot be reached: {error}");
        ApiError::new(ErrorReason::ControllerNotAvailable, message)
    })?;
    Ok(service_client!(ControllerServiceClient, channel))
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
