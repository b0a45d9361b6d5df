//! A network in memory, so that tests can pause Tokio's clock. With real sockets, a paused clock
//! advances while bytes are in flight.

use futures::future::{BoxFuture, ready};
use ottla_host::{Accept, Listener, Network, Stream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

const BUFFER_BYTES: usize = 256 << 10;

/// The listeners of one host, by port.
#[derive(Default)]
pub(super) struct MemoryNetwork(Mutex<HashMap<u16, UnboundedSender<Stream>>>);

impl Network for MemoryNetwork {
    fn connect(&self, _host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let sent = self.0.lock().get(&port).and_then(|to| to.send(Stream::new(server)).ok());
        let stream = sent.map(|()| Stream::new(client));
        Box::pin(ready(stream.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())))
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        let (sender, connections) = unbounded_channel();
        self.0.lock().insert(address.port(), sender);
        Box::pin(ready(Ok(Listener::new(address, Backlog { address, connections }))))
    }
}

struct Backlog {
    address: SocketAddr,
    connections: UnboundedReceiver<Stream>,
}

impl Accept for Backlog {
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        match self.connections.poll_recv(context) {
            Poll::Ready(Some(stream)) => Poll::Ready(Ok((stream, self.address))),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}
