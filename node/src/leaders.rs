//! Connections to other nodes, to ask what only they know: the leaders of partitions, and the
//! coordinators of groups.

use ottla_host::{Network, lazy_channel};
use ottla_proto::internal::v1::share_coordinator_service_client::ShareCoordinatorServiceClient;
use ottla_proto::internal::v1::transaction_service_client::TransactionServiceClient;
use ottla_proto::v1::ErrorReason;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::{ApiError, Leader, MAX_GRPC_MESSAGE_BYTES, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// Longest wait for a connection to another node. A live host answers in a round trip.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// At most one connection per node, with the address that it was opened to.
pub(crate) struct Leaders {
    network: Arc<dyn Network>,
    channels: Mutex<BTreeMap<NodeId, (String, Channel)>>,
}

impl Leaders {
    pub(crate) fn new(network: Arc<dyn Network>) -> Self {
        Self { network, channels: Mutex::default() }
    }

    /// The partitions that a node leads.
    pub(crate) fn log(&self, leader: &Leader) -> Result<LogServiceClient<Channel>, ApiError> {
        let client = LogServiceClient::new(self.channel(leader)?);
        Ok(client.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }

    /// The groups that a node coordinates.
    pub(crate) fn groups(&self, leader: &Leader) -> Result<GroupServiceClient<Channel>, ApiError> {
        let client = GroupServiceClient::new(self.channel(leader)?);
        Ok(client.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }

    /// The transactions that a node coordinates, and those that wrote to partitions that it leads.
    pub(crate) fn transactions(
        &self,
        leader: &Leader,
    ) -> Result<TransactionServiceClient<Channel>, ApiError> {
        let client = TransactionServiceClient::new(self.channel(leader)?);
        Ok(client.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }

    /// The share groups that a node coordinates.
    pub(crate) fn shares(
        &self,
        leader: &Leader,
    ) -> Result<ShareCoordinatorServiceClient<Channel>, ApiError> {
        let client = ShareCoordinatorServiceClient::new(self.channel(leader)?);
        Ok(client.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }

    /// The connection to a node.
    pub(crate) fn channel(&self, leader: &Leader) -> Result<Channel, ApiError> {
        let host = &leader.host;
        // A bare IPv6 address needs brackets in a URI.
        let uri = if host.contains(':') && !host.starts_with('[') {
            format!("http://[{host}]:{}", leader.port)
        } else {
            format!("http://{host}:{}", leader.port)
        };
        let mut channels = self.channels.lock();
        if let Some((known, channel)) = channels.get(&leader.node_id)
            && *known == uri
        {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(uri.clone()).map_err(|error| {
            let what = format!("node {} cannot be reached: {error}", leader.node_id);
            ApiError::new(ErrorReason::LeaderNotAvailable, what)
        })?;
        let channel = lazy_channel(&self.network, &endpoint.connect_timeout(CONNECT_TIMEOUT));
        channels.insert(leader.node_id, (uri, channel.clone()));
        Ok(channel)
    }
}
