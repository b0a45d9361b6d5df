//! The ports of a node: bound first, and the gRPC port's HTTP/2 settings.
//!
//! Not its job: the services.

use crate::access::{Control, IdentifyLayer};
use crate::limits::{Bounded, Connections, LimitLayer};
use crate::metrics::{Requests, TimeLayer};
use anyhow::Context as _;
use futures::TryStreamExt as _;
use ottla_grpc::ServerLayer;
use ottla_host::{
    CoalescingWriter, HTTP2_CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES, HTTP2_STREAM_WINDOW_BYTES,
    Listener, Network,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;

/// How often an idle HTTP/2 connection is probed for a vanished peer.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long such a probe may stay unanswered.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Most bytes of headers in a request, which needs a few hundred. Equal to hyper's default,
/// and set here so that an upgrade of hyper does not change it.
const MAX_HEADER_BYTES: u32 = 16 * 1024;

/// Connections to the HTTP port: supervisors and Prometheus need a few at a time.
pub(crate) const MAX_HTTP_CONNECTIONS: usize = 256;

pub(crate) async fn bind(
    network: &dyn Network,
    address: SocketAddr,
    what: &str,
    option: &str,
) -> anyhow::Result<Listener> {
    network
        .bind(address)
        .await
        .with_context(|| format!("cannot bind the {what} port {address} (option `{option}`)"))
}

/// Calls of one connection that clients may cancel before this node has seen them, as happens
/// when it was stalled. Beyond this, HTTP/2 ends the connection (h2's `too_many_resets`, by
/// default after 20).
const MAX_GIVEN_UP_CALLS: usize = 1024;

pub(crate) async fn serve_grpc(
    listener: Listener,
    connections: Arc<Connections>,
    requests: Arc<Requests>,
    control: Arc<Control>,
    routes: tonic::service::Routes,
    stop: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    let incoming = Bounded::new(listener, connections).map_ok(|stream| {
        let connect_info = stream.connect_info();
        CoalescingWriter::new(stream, connect_info)
    });
    Server::builder()
        .max_frame_size(HTTP2_FRAME_BYTES)
        .initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(HTTP2_CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .http2_max_pending_accept_reset_streams(Some(MAX_GIVEN_UP_CALLS))
        .layer(TimeLayer(requests))
        .layer(LimitLayer)
        .layer(IdentifyLayer(control))
        .layer(ServerLayer)
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await
}
