//! Opens gRPC channels. Clients, tools and nodes all connect through [`ChannelOptions`].
//!
//! TLS belongs to the [`Network`] that a channel is opened on, and a login to each request.

use crate::{CoalescingWriter, KeepAlive, KeepAliveStream, NO_PING_TIMEOUT, Network, Stream};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

/// HTTP/2 frame size, in bytes. The default of 16 KiB halves the throughput of large transfers.
pub const HTTP2_FRAME_BYTES: u32 = 1024 * 1024;

/// HTTP/2 flow-control window of one stream, in bytes.
pub const HTTP2_STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// HTTP/2 flow-control window of one connection, in bytes.
pub const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// Covers the retransmissions and queues of a congested link.
const MAX_BACKLOG: Duration = Duration::from_secs(5);

/// TCP, TLS and HTTP/2 take one each.
const HANDSHAKE_ROUND_TRIPS: u32 = 3;

/// Why a channel could not be opened. No request was sent.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The host is neither a valid name nor an IP address.
    #[error("{0:?} is not a valid host name or IP address")]
    InvalidHost(String),
    /// The connection was not established within the connect timeout.
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The root cause of any other failure, such as a refused connection or a TLS error.
    #[error("{0}")]
    Transport(String),
}

/// Timeouts and HTTP/2 settings of a channel.
#[derive(Clone, Copy, Debug)]
pub struct ChannelOptions {
    connect_timeout: Duration,
    keep_alive: Option<KeepAlive>,
    bulk: bool,
}

impl ChannelOptions {
    /// Creates options without keep-alive pings. The timeout includes the TLS handshake.
    #[must_use]
    pub const fn new(connect_timeout: Duration) -> Self {
        Self { connect_timeout, keep_alive: None, bulk: false }
    }

    /// Pings every `interval`, even when idle, and closes the connection if nothing arrives
    /// within a further `timeout`. TCP alone takes minutes to detect a dead host.
    #[must_use]
    pub const fn keep_alive(self, interval: Duration, timeout: Duration) -> Self {
        Self { keep_alive: Some(KeepAlive { interval, timeout, max_backlog: MAX_BACKLOG }), ..self }
    }

    /// Uses large frames and flow-control windows, for channels that carry record batches.
    #[must_use]
    pub const fn bulk(self) -> Self {
        Self { bulk: true, ..self }
    }

    /// Opens a channel and waits until it is connected.
    ///
    /// # Errors
    /// The host is invalid or unreachable.
    pub async fn connect(
        self,
        network: &Arc<dyn Network>,
        host: &str,
        port: u16,
    ) -> Result<Channel, ConnectError> {
        let options = self.on(&**network);
        let endpoint = options.endpoint(host, port)?;
        let connecting =
            endpoint.connect_with_connector(Connector(Arc::clone(network), options.keep_alive));
        // The endpoint's own timeout does not cover the HTTP/2 handshake.
        match tokio::time::timeout(options.connect_timeout, connecting).await {
            Ok(connected) => connected.map_err(|error| ConnectError::Transport(root_cause(&error))),
            Err(_elapsed) => Err(ConnectError::Timeout(options.connect_timeout)),
        }
    }

    /// Returns a channel that connects on first use, and reconnects after a failure.
    ///
    /// # Errors
    /// The host is invalid.
    pub fn connect_lazy(
        self,
        network: &Arc<dyn Network>,
        host: &str,
        port: u16,
    ) -> Result<Channel, ConnectError> {
        let options = self.on(&**network);
        let connector = Connector(Arc::clone(network), options.keep_alive);
        Ok(options.endpoint(host, port)?.connect_with_connector_lazy(connector))
    }

    /// Extends the timeouts for a slow network.
    fn on(mut self, network: &dyn Network) -> Self {
        let extension = HANDSHAKE_ROUND_TRIPS * network.round_trip();
        self.connect_timeout = self.connect_timeout.saturating_add(extension);
        self.keep_alive.iter_mut().for_each(|it| it.timeout += extension);
        self
    }

    fn endpoint(self, host: &str, port: u16) -> Result<Endpoint, ConnectError> {
        // The scheme is `http` even with TLS, which the network adds below tonic.
        let uri = if host.contains(':') && !host.starts_with('[') {
            format!("http://[{host}]:{port}")
        } else {
            format!("http://{host}:{port}")
        };
        let mut endpoint = Endpoint::from_shared(uri)
            .and_then(|it| it.user_agent(concat!("ottla/", env!("CARGO_PKG_VERSION"))))
            .map_err(|_| ConnectError::InvalidHost(host.to_owned()))?
            .connect_timeout(self.connect_timeout);
        if let Some(KeepAlive { interval, .. }) = self.keep_alive {
            endpoint = endpoint
                .http2_keep_alive_interval(interval)
                .keep_alive_timeout(NO_PING_TIMEOUT)
                .keep_alive_while_idle(true);
        }
        if self.bulk {
            endpoint = endpoint
                .initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES)
                .initial_connection_window_size(HTTP2_CONNECTION_WINDOW_BYTES)
                .max_frame_size(HTTP2_FRAME_BYTES);
        }
        Ok(endpoint)
    }
}

fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Adapts a [`Network`] to tonic's connector interface.
#[derive(Clone)]
struct Connector(Arc<dyn Network>, Option<KeepAlive>);

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<CoalescingWriter<Stream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Some((host, port)) = uri.host().zip(uri.port_u16()) else {
            let error = io::Error::new(io::ErrorKind::InvalidInput, format!("{uri} has no port"));
            return Box::pin(std::future::ready(Err(error)));
        };
        // An IPv6 address has brackets only in a URI.
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let connecting = self.0.connect(host, port);
        let keep_alive = self.1;
        Box::pin(async move {
            let mut stream = connecting.await?;
            if let Some(options) = keep_alive {
                stream = Stream::new(KeepAliveStream::client(stream, options));
            }
            Ok(TokioIo::new(CoalescingWriter::new(stream, ())))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Listener;
    use std::net::SocketAddr;

    const OPTIONS: ChannelOptions = ChannelOptions::new(Duration::from_secs(1));

    /// Never responds on port 1. Refuses other connections with an error that names the target.
    struct Unreachable;

    impl Network for Unreachable {
        fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
            if port == 1 {
                return Box::pin(std::future::pending());
            }
            Box::pin(std::future::ready(Err(io::Error::other(format!("refused {host} {port}")))))
        }

        fn bind(&self, _: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
            Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
        }
    }

    async fn error(host: &str, port: u16) -> String {
        let network: Arc<dyn Network> = Arc::new(Unreachable);
        OPTIONS.connect(&network, host, port).await.expect_err("unreachable").to_string()
    }

    #[tokio::test]
    async fn the_network_receives_the_host_without_brackets() {
        assert_eq!(error("node-2.example", 7401).await, "refused node-2.example 7401");
        assert_eq!(error("::1", 7401).await, "refused ::1 7401");
        assert_eq!(error("[::1]", 7401).await, "refused ::1 7401");
    }

    /// The host may come from another node's configuration.
    #[tokio::test]
    async fn an_invalid_host_is_named_in_the_error() {
        assert!(error("no host", 7401).await.starts_with("\"no host\" is not a valid host"));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unresponsive_host_times_out() {
        let started = tokio::time::Instant::now();
        error("node-2.example", 1).await;
        assert_eq!(started.elapsed(), OPTIONS.connect_timeout);
    }
}
