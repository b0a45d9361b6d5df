//! The gRPC server: its services, layers and HTTP/2 settings.

use crate::identify::Identified;
use crate::limits::{Limited, Screened};
use crate::service::Api;
use crate::timed::Timed;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use ottla_broker::Broker;
use ottla_broker::connection::LimitedListener;
use ottla_grpc::ServerLayer;
use ottla_host::{
    CoalescingWriter, HTTP2_CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES, HTTP2_STREAM_WINDOW_BYTES,
    KeepAlive, KeepAliveStream, NO_PING_TIMEOUT,
};
use ottla_proto::internal::v1 as internal;
use ottla_proto::{FILE_DESCRIPTOR_SET, MAX_GRPC_MESSAGE_BYTES, STANDARD_MESSAGE_BYTES, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tower_layer::layer_fn;

/// A client that reads slowly sends nothing until the buffers of its link have drained.
const KEEP_ALIVE: KeepAlive = KeepAlive {
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(5),
    max_backlog: Duration::from_secs(60),
};

/// A token that lists a user's groups can take tens of kilobytes.
const MAX_HEADER_BYTES: u32 = 64 * 1024;

/// Calls per connection that may be cancelled before this node accepts them, as happens after a
/// stall. Beyond this, HTTP/2 closes the connection (h2's `too_many_resets`, by default at 20).
const MAX_CANCELLED_CALLS: usize = 1024;

/// The broker's services, and reflection. `stop` ends their streams.
///
/// # Errors
/// The compiled descriptors are invalid.
pub fn routes(
    broker: Arc<Broker>,
    stop: CancellationToken,
) -> Result<Routes, tonic_reflection::server::Error> {
    let api = Api { broker, stop };
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let log = v1::log_service_server::LogServiceServer::new(api.clone());
    let keys = v1::key_service_server::KeyServiceServer::new(api.clone());
    let metadata = v1::metadata_service_server::MetadataServiceServer::new(api.clone());
    let shares = v1::share_group_service_server::ShareGroupServiceServer::new(api.clone());
    let writes = internal::log_node_service_server::LogNodeServiceServer::new(api.clone());
    let forwarded =
        internal::share_coordinator_service_server::ShareCoordinatorServiceServer::new(api.clone());
    Ok(Routes::new(
        log.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES),
    )
    .add_service(
        keys.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES),
    )
    .add_service(metadata.max_encoding_message_size(STANDARD_MESSAGE_BYTES))
    .add_service(shares.max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    .add_service(writes.max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    .add_service(forwarded.max_decoding_message_size(STANDARD_MESSAGE_BYTES))
    .add_service(internal::transaction_service_server::TransactionServiceServer::new(api.clone()))
    .add_service(internal::mirror_node_service_server::MirrorNodeServiceServer::new(api.clone()))
    .add_service(internal::bucket_node_service_server::BucketNodeServiceServer::new(api.clone()))
    .add_service(v1::bucket_service_server::BucketServiceServer::new(api.clone()))
    .add_service(v1::mirror_service_server::MirrorServiceServer::new(api.clone()))
    .add_service(v1::producer_service_server::ProducerServiceServer::new(api.clone()))
    .add_service(v1::transaction_service_server::TransactionServiceServer::new(api.clone()))
    .add_service(v1::topic_service_server::TopicServiceServer::new(api.clone()))
    .add_service(v1::access_service_server::AccessServiceServer::new(api.clone()))
    .add_service(v1::cluster_service_server::ClusterServiceServer::new(api.clone()))
    .add_service(v1::group_service_server::GroupServiceServer::new(api))
    .add_service(reflection().build_v1()?)
    // Most installed tools still use this version.
    .add_service(reflection().build_v1alpha()?))
}

/// Serves `routes` until `stop`. HTTP/2 buffers up to `max_window_bytes` of each stream, outside of any
/// budget.
///
/// # Errors
/// The transport failed.
pub fn serve(
    broker: Arc<Broker>,
    listener: LimitedListener,
    routes: Routes,
    max_window_bytes: u32,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    Box::pin(async move {
        let incoming = listener.map_ok(|stream| {
            let connection = Arc::clone(stream.connection());
            let stream = KeepAliveStream::server(stream, KEEP_ALIVE)
                .report_timeout(Arc::clone(&connection.timed_out));
            CoalescingWriter::new(stream, connection)
        });
        let metrics = Arc::clone(broker.metrics());
        Server::builder()
            // A connection's read buffer grows to twice its largest frame.
            .max_frame_size(HTTP2_FRAME_BYTES.min(max_window_bytes / 4))
            .initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES.min(max_window_bytes))
            .initial_connection_window_size(
                HTTP2_CONNECTION_WINDOW_BYTES.min(max_window_bytes.saturating_mul(4)),
            )
            .http2_keepalive_interval(Some(KEEP_ALIVE.interval))
            .http2_keepalive_timeout(Some(NO_PING_TIMEOUT))
            .http2_max_header_list_size(MAX_HEADER_BYTES)
            .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED_CALLS))
            .layer(layer_fn(move |inner| Timed { inner, metrics: Arc::clone(&metrics) }))
            .layer(layer_fn(|inner| Screened { inner, broker: Arc::clone(&broker) }))
            .layer(layer_fn(Limited))
            .layer(layer_fn(|inner| Identified { inner, broker: Arc::clone(&broker) }))
            .layer(ServerLayer)
            .add_routes(routes)
            .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
            .await
    })
}
