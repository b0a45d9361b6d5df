//! A listener that enforces the connection limit.

use super::registry::{Connection, Connections};
use crate::auth::{ListenerPolicy, Session};
use ottla_host::{Listener, Stream};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// Backoff after a failed accept. If file descriptors are exhausted, for example, the peer stays
/// queued and the next accept would fail immediately.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts connections, and never fails.
pub struct LimitedListener {
    listener: Listener,
    policy: Arc<ListenerPolicy>,
    connections: Arc<Connections>,
    backoff: Option<Pin<Box<Sleep>>>,
}

impl LimitedListener {
    pub fn new(listener: Listener, policy: ListenerPolicy, connections: Arc<Connections>) -> Self {
        Self { listener, policy: Arc::new(policy), connections, backoff: None }
    }

    /// The next connection, and its peer's address.
    pub async fn accept(&mut self) -> (ClientStream, SocketAddr) {
        std::future::poll_fn(|context| self.poll_admit(context)).await
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.listener.local_addr()
    }

    fn poll_admit(&mut self, context: &mut Context<'_>) -> Poll<(ClientStream, SocketAddr)> {
        loop {
            if let Some(backoff) = &mut self.backoff {
                ready!(backoff.as_mut().poll(context));
                self.backoff = None;
            }
            match ready!(self.listener.poll_accept(context)) {
                Ok((stream, from)) => {
                    let session =
                        Session::new(stream.peer().clone(), from.ip(), Arc::clone(&self.policy));
                    let connection = self.connections.add(session);
                    return Poll::Ready((ClientStream { stream, connection }, from));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    self.backoff = Some(Box::pin(tokio::time::sleep(ACCEPT_BACKOFF)));
                }
            }
        }
    }
}

impl futures::Stream for LimitedListener {
    type Item = io::Result<ClientStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_admit(context).map(|(admitted, _)| Some(Ok(admitted)))
    }
}

/// A registered connection. Its I/O fails once the node evicts it.
pub struct ClientStream {
    stream: Stream,
    connection: Arc<Connection>,
}

impl ClientStream {
    pub fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Fails if the node has closed the connection, and otherwise registers the waker. Writes check
    /// too, because the node stops reading from a peer that does not read.
    fn check(&self, context: &Context<'_>) -> io::Result<()> {
        if self.connection.is_closed(context.waker()) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        self.connection.unregister();
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if buffer.filled().len() > before {
            self.connection.touch();
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
