//! The services that other nodes' brokers call.

use crate::service::service;
use ottla_proto::internal::v1 as internal;

service! {
    internal::transaction_service_server::TransactionService;
    [
        coordinate(internal::CoordinateRequest) -> internal::CoordinateResponse;
        write_marker(internal::WriteMarkerRequest) -> internal::WriteMarkerResponse;
    ]
}

service! {
    internal::share_coordinator_service_server::ShareCoordinatorService;
    [
        share(internal::ShareRequest) -> internal::ShareResponse;
        hold(internal::HoldRequest) -> internal::HoldResponse;
    ]
}

service! {
    internal::mirror_node_service_server::MirrorNodeService;
    [
        mirror(internal::MirrorRequest) -> internal::MirrorResponse;
    ]
}

service! {
    internal::bucket_node_service_server::BucketNodeService;
    [
        flush_node(internal::FlushNodeRequest) -> internal::FlushNodeResponse;
    ]
}

service! {
    internal::log_node_service_server::LogNodeService;
    [
        write(internal::WriteRequest) -> internal::WriteResponse;
    ]
}
