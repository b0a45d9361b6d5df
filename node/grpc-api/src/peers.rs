//! The broker's calls to other nodes.

use futures::FutureExt as _;
use ottla_broker::{PeerResponse, Peers};
use ottla_host::{ChannelOptions, Network};
use ottla_proto::internal::v1 as internal;
use ottla_proto::internal::v1::bucket_node_service_client::BucketNodeServiceClient;
use ottla_proto::internal::v1::log_node_service_client::LogNodeServiceClient;
use ottla_proto::internal::v1::mirror_node_service_client::MirrorNodeServiceClient;
use ottla_proto::internal::v1::share_coordinator_service_client::ShareCoordinatorServiceClient;
use ottla_proto::internal::v1::transaction_service_client::TransactionServiceClient;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::key_service_client::KeyServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::share_group_service_client::ShareGroupServiceClient;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient as PublicTransactionClient;
use ottla_proto::{ApiError, Leader, NodeId, service_client, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// A live host accepts a connection within a round trip.
const CHANNEL: ChannelOptions = ChannelOptions::new(Duration::from_millis(500))
    .keep_alive(Duration::from_secs(2), Duration::from_secs(5));

/// Keeps one connection per node.
pub struct GrpcPeers {
    network: Arc<dyn Network>,
    channels: Mutex<BTreeMap<NodeId, (String, u16, Channel)>>,
}

impl GrpcPeers {
    pub fn new(network: Arc<dyn Network>) -> Self {
        Self { network, channels: Mutex::default() }
    }

    /// The connection to a node. A new address replaces it.
    pub fn channel(&self, node: NodeId, host: &str, port: u16) -> Result<Channel, ApiError> {
        let mut channels = self.channels.lock();
        if let Some((.., channel)) =
            channels.get(&node).filter(|known| known.0 == host && known.1 == port)
        {
            return Ok(channel.clone());
        }
        let channel = CHANNEL.connect_lazy(&self.network, host, port).map_err(|error| {
            ApiError::new(
                v1::ErrorReason::LeaderNotAvailable,
                format!("node {node} cannot be reached: {error}"),
            )
        })?;
        channels.insert(node, (host.to_owned(), port, channel.clone()));
        Ok(channel)
    }
}

macro_rules! calls {
    ($($client:ident::$method:ident($request:ty) -> $response:ty;)*) => {
        impl Peers for GrpcPeers {
            $(fn $method(
                &self,
                node: &Leader,
                request: $request,
                timeout: Duration,
            ) -> PeerResponse<$response> {
                let channel = self.channel(node.node_id, &node.host, node.port);
                let mut request = tonic::Request::new(request);
                request.set_timeout(timeout);
                async move {
                    let response = service_client!($client, channel?).$method(request).await;
                    Ok(response.map_err(|status| ApiError::from_status(&status))?.into_inner())
                }
                .boxed()
            })*
        }
    };
}

calls! {
    ClusterServiceClient::get_cluster_info(v1::GetClusterInfoRequest) -> v1::GetClusterInfoResponse;
    LogServiceClient::produce(v1::ProduceRequest) -> v1::ProduceResponse;
    LogServiceClient::fetch(v1::FetchRequest) -> v1::FetchResponse;
    KeyServiceClient::append(v1::AppendRequest) -> v1::AppendResponse;
    KeyServiceClient::read_key(v1::ReadKeyRequest) -> v1::ReadKeyResponse;
    KeyServiceClient::describe_key_index(v1::DescribeKeyIndexRequest) -> v1::DescribeKeyIndexResponse;
    LogServiceClient::list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse;
    GroupServiceClient::fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse;
    LogServiceClient::import_batches(v1::ImportBatchesRequest) -> v1::ImportBatchesResponse;
    LogNodeServiceClient::write(internal::WriteRequest) -> internal::WriteResponse;
    BucketNodeServiceClient::flush_node(internal::FlushNodeRequest) -> internal::FlushNodeResponse;
    MirrorNodeServiceClient::mirror(internal::MirrorRequest) -> internal::MirrorResponse;
    GroupServiceClient::list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
    ShareGroupServiceClient::list_share_groups(v1::ListShareGroupsRequest) -> v1::ListShareGroupsResponse;
    PublicTransactionClient::list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
    TransactionServiceClient::coordinate(internal::CoordinateRequest) -> internal::CoordinateResponse;
    TransactionServiceClient::write_marker(internal::WriteMarkerRequest) -> internal::WriteMarkerResponse;
    ShareCoordinatorServiceClient::share(internal::ShareRequest) -> internal::ShareResponse;
    ShareCoordinatorServiceClient::hold(internal::HoldRequest) -> internal::HoldResponse;
}
