//! TCP of the operating system.

use crate::names::{Lookup, Names};
use crate::net::{Accept, Listener, Network, Stream};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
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
            Ok((Stream::new(stream), from))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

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
