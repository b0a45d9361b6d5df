//! TCP of the operating system.

use crate::names::{Lookup, Names};
use crate::net::{Accept, Listener, Network, Stream};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// All clients reconnect at once after a restart, which overflows the default of 128.
const BACKLOG: u32 = 4096;

/// Limits the unsent bytes in an accepted socket. The kernel would otherwise buffer megabytes for each
/// slow reader, and count them towards the container's memory.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 128 * 1024;

/// The network in production. Connections send at once (`TCP_NODELAY`), as data that belongs
/// together is written in one call.
#[derive(Clone)]
pub struct Tcp {
    names: Names,
    resets_on_close: bool,
}

/// The resolver of the operating system.
struct System;

impl Lookup for System {
    fn look_up(&self, host: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let host = host.to_owned();
        async move { Ok(tokio::net::lookup_host((host.as_str(), 0)).await?.collect()) }.boxed()
    }
}

impl Default for Tcp {
    fn default() -> Self {
        Self { names: Names::new(System), resets_on_close: false }
    }
}

impl Tcp {
    /// Outgoing connections discard their unsent data when they are closed. Otherwise the kernel
    /// keeps retransmitting an abandoned request, and may deliver it long after its retry.
    #[must_use]
    pub fn resetting_on_close() -> Self {
        Self { resets_on_close: true, ..Self::default() }
    }
}

impl Network for Tcp {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (names, host) = (self.names.clone(), host.to_owned());
        let resets_on_close = self.resets_on_close;
        async move {
            let addresses = names.find(&host, port).await?;
            let stream = TcpStream::connect(&addresses[..]).await?;
            stream.set_nodelay(true)?;
            if resets_on_close {
                stream.set_zero_linger()?;
            }
            Ok(Stream::new(stream))
        }
        .boxed()
    }

    fn look_up(&self, host: &str) -> BoxFuture<'static, ()> {
        let (names, host) = (self.names.clone(), host.to_owned());
        async move { names.find(&host, 0).await.map_or((), drop) }.boxed()
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        async move {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            let listener = socket.listen(BACKLOG)?;
            Ok(Listener::new(listener.local_addr()?, listener))
        }
        .boxed()
    }
}

impl Accept for TcpListener {
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        TcpListener::poll_accept(self, context).map(|accepted| {
            let (stream, from) = accepted?;
            stream.set_nodelay(true)?;
            // Some sandboxes lack the option.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
            Ok((Stream::new(AcceptedStream(stream)), from))
        })
    }
}

/// A connection whose reads are pending only after the kernel has returned `WouldBlock`.
///
/// After a short read, Tokio's `poll_read` waits for the next event. That hides a close that arrived
/// with the data, so a server would execute a request that its client has abandoned.
struct AcceptedStream(TcpStream);

impl AsyncRead for AcceptedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(context))?;
            match self.0.try_read_buf(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read.map(drop)),
            }
        }
    }
}

impl AsyncWrite for AcceptedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn a_close_behind_a_request_is_visible_immediately() {
        let mut listener = Tcp::default().bind(([127, 0, 0, 1], 0).into()).await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr()).unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.write_all(b"request").unwrap();
        server.read_u8().await.unwrap();
        // The close blocks until it has arrived, and the runtime polls no events meanwhile.
        socket2::SockRef::from(&client).set_linger(Some(Duration::from_mins(1))).unwrap();
        drop(client);
        let mut buffer = [0; 64];
        assert_eq!(server.read(&mut buffer).await.unwrap(), 6);
        assert_eq!(server.read(&mut buffer).now_or_never().expect("closed").unwrap(), 0);
    }

    #[tokio::test]
    async fn what_is_sent_arrives_and_a_closed_port_refuses() {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let tcp = Tcp::default();
        let mut listener = tcp.bind(any).await.expect("a port");
        let port = listener.local_addr().port();
        let (dialled, accepted) = tokio::join!(tcp.connect("127.0.0.1", port), listener.accept());
        let (mut dialled, (mut accepted, _)) = (dialled.expect("out"), accepted.expect("in"));
        dialled.write_all(b"hello").await.expect("sent");
        let mut heard = [0; 5];
        accepted.read_exact(&mut heard).await.expect("heard");
        assert_eq!(&heard, b"hello");
        drop(listener);
        let refused = tcp.connect("127.0.0.1", port).await.map(drop).expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn a_resetting_connection_does_not_close_gracefully() {
        let tcp = Tcp::resetting_on_close();
        let mut listener = tcp.bind(([127, 0, 0, 1], 0).into()).await.expect("a port");
        let port = listener.local_addr().port();
        let (dialled, accepted) = tokio::join!(tcp.connect("127.0.0.1", port), listener.accept());
        drop(dialled.expect("out"));
        let read = accepted.expect("in").0.read_u8().await;
        assert_eq!(read.expect_err("closed").kind(), io::ErrorKind::ConnectionReset);
    }
}
