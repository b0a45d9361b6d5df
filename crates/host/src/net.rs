//! The network as nodes and clients see it: byte streams, made by connecting to a host and
//! port or by accepting connections.

use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// The network that a node uses.
pub trait Network: Send + Sync + 'static {
    /// Connects to a port of a host, which is a name or an address. No timeout.
    ///
    /// # Errors
    /// `ConnectionRefused` only if the host itself says that the port is closed.
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>>;

    /// Resolves a host, so that it can be reached later while no name server answers.
    fn look_up(&self, _host: &str) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The configured round trip time of a slow network, by which timeouts grow.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// Listens on an address of this host; port 0 is any free one.
    ///
    /// # Errors
    /// For example `AddrInUse`.
    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>>;
}

/// One end of a connection: the trait behind [`Stream`].
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for T {}

/// What a connection itself shows of its other end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Peer {
    /// Nothing, and others can read along.
    #[default]
    Open,
    /// It is encrypted.
    Secure {
        /// The verified certificate of the other end, followed by its intermediates, in DER.
        /// Empty if it presented none.
        chain: Arc<[Box<[u8]>]>,
    },
}

/// One end of a connection, on any network.
pub struct Stream {
    socket: Box<dyn Socket>,
    peer: Peer,
}

impl Stream {
    /// Wraps a network's own type.
    pub fn new(socket: impl Socket) -> Self {
        Self::with_peer(socket, Peer::Open)
    }

    /// The same for a connection that shows more of its other end.
    pub fn with_peer(socket: impl Socket, peer: Peer) -> Self {
        Self { socket: Box::new(socket), peer }
    }

    /// What is known of the other end.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

impl Connected for Stream {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// Accepts connections.
pub trait Accept: Send + Unpin + 'static {
    /// The next connection, and its peer's address.
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>>;

    /// Sets the observer of failed handshakes, if this listener has handshakes.
    fn on_failed_handshake(&mut self, _observer: HandshakeObserver) {}
}

/// Receives the peer and the cause of a failed handshake.
pub type HandshakeObserver = std::sync::Arc<dyn Fn(SocketAddr, &str) + Send + Sync>;

/// A bound address. As a stream it yields connections and never ends.
pub struct Listener {
    address: SocketAddr,
    accept: Box<dyn Accept>,
}

impl Listener {
    /// A listener on `address`, which `accept` is already bound to.
    pub fn new(address: SocketAddr, accept: impl Accept) -> Self {
        Self { address, accept: Box::new(accept) }
    }

    /// Sets the observer of failed TLS handshakes.
    pub fn on_failed_handshake(&mut self, observer: HandshakeObserver) {
        self.accept.on_failed_handshake(observer);
    }

    /// The address that it listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The next connection, and its peer's address.
    ///
    /// # Errors
    /// For example too many open files; the next call may succeed.
    pub async fn accept(&mut self) -> io::Result<(Stream, SocketAddr)> {
        std::future::poll_fn(|context| self.poll_accept(context)).await
    }

    /// [`accept`](Self::accept) for callers that poll.
    ///
    /// # Errors
    /// The same.
    pub fn poll_accept(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.accept.poll_accept(context)
    }
}

impl futures::Stream for Listener {
    type Item = io::Result<Stream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.accept.poll_accept(context).map(|accepted| Some(accepted.map(|(stream, _)| stream)))
    }
}
