//! Calls to other nodes. The gRPC adapter implements them.

use futures::future::BoxFuture;
use ottla_proto::internal::v1 as internal;
use ottla_proto::{ApiError, Leader, v1};
use std::time::Duration;

/// A broken connection fails with `INTERNAL`.
pub type PeerResponse<T> = BoxFuture<'static, Result<T, ApiError>>;

macro_rules! peers {
    ($($method:ident($request:ty) -> $response:ty;)*) => {
        /// Sends requests to other nodes, with this node's identity.
        pub trait Peers: Send + Sync {
            $(fn $method(
                &self,
                node: &Leader,
                request: $request,
                timeout: Duration,
            ) -> PeerResponse<$response>;)*
        }
    };
}

peers! {
    get_cluster_info(v1::GetClusterInfoRequest) -> v1::GetClusterInfoResponse;
    produce(v1::ProduceRequest) -> v1::ProduceResponse;
    fetch(v1::FetchRequest) -> v1::FetchResponse;
    append(v1::AppendRequest) -> v1::AppendResponse;
    read_key(v1::ReadKeyRequest) -> v1::ReadKeyResponse;
    describe_key_index(v1::DescribeKeyIndexRequest) -> v1::DescribeKeyIndexResponse;
    list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse;
    fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse;
    import_batches(v1::ImportBatchesRequest) -> v1::ImportBatchesResponse;
    write(internal::WriteRequest) -> internal::WriteResponse;
    flush_node(internal::FlushNodeRequest) -> internal::FlushNodeResponse;
    mirror(internal::MirrorRequest) -> internal::MirrorResponse;
    list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
    list_share_groups(v1::ListShareGroupsRequest) -> v1::ListShareGroupsResponse;
    list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
    coordinate(internal::CoordinateRequest) -> internal::CoordinateResponse;
    write_marker(internal::WriteMarkerRequest) -> internal::WriteMarkerResponse;
    share(internal::ShareRequest) -> internal::ShareResponse;
    hold(internal::HoldRequest) -> internal::HoldResponse;
}

/// The address of a node, for a call that concerns no partition.
pub(crate) fn address_of(node: &ottla_metadata::image::Broker) -> Leader {
    let epoch = ottla_proto::LeaderEpoch(0);
    Leader { node_id: node.node_id, epoch, host: node.host.clone(), port: node.port }
}
