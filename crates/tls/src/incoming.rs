//! Connections that others make to this process.

use crate::errors::handshake_cause;
use crate::{Plain, Protocol, Tls};
use ottla_host::{Accept, HandshakeObserver, Listener, Peer, Stream};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

/// Handshakes at the same time. For one more, the oldest is cut off: they take milliseconds,
/// so it is one that does not go on.
const MAX_HANDSHAKES: usize = 4096;

/// How long a handshake may take while it competes with thousands of others.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long, and how much, a rejected client may still send.
const LINGER: Duration = Duration::from_millis(250);
const MAX_DRAINED_BYTES: u64 = 64 * 1024;

/// First byte of every TLS connection: the type of a handshake's record. Neither HTTP nor
/// Kafka's protocol begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A listener that yields connections whose handshake is done. Others are closed and counted,
/// and keep nobody waiting.
pub fn incoming(tls: Arc<Tls>, listener: Listener, protocol: Protocol, plain: Plain) -> Listener {
    let address = listener.local_addr();
    let (open, order) = (JoinSet::new(), VecDeque::new());
    Listener::new(address, Incoming { tls, listener, protocol, plain, open, order, observer: None })
}

struct Incoming {
    tls: Arc<Tls>,
    listener: Listener,
    protocol: Protocol,
    plain: Plain,
    open: JoinSet<Option<(Stream, SocketAddr)>>,
    /// The same, from the oldest, with some that have ended.
    order: VecDeque<AbortHandle>,
    observer: Option<HandshakeObserver>,
}

impl Incoming {
    fn begin(&mut self, stream: Stream, from: SocketAddr) {
        if self.order.len() >= MAX_HANDSHAKES {
            self.order.retain(|handshake| !handshake.is_finished());
        }
        if self.order.len() >= MAX_HANDSHAKES
            && let Some(oldest) = self.order.pop_front()
        {
            oldest.abort();
            self.tls.failed.fetch_add(1, Relaxed);
        }
        let (tls, protocol, plain) = (Arc::clone(&self.tls), self.protocol, self.plain);
        let observer = self.observer.clone();
        self.order.push_back(self.open.spawn(async move {
            let shaking = shake_hands(&tls, stream, protocol, plain);
            let done = tokio::time::timeout(HANDSHAKE_TIMEOUT, shaking).await;
            match done.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => Some((stream?, from)),
                Err(error) => {
                    tls.failed.fetch_add(1, Relaxed);
                    let cause = handshake_cause(&error);
                    // A client that gave up, for example on a frozen node, has no fault in its settings.
                    let gave_up = matches!(
                        error.kind(),
                        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
                    );
                    if let Some(observe) = observer.filter(|_| !gave_up) {
                        observe(from, cause.as_ref().unwrap_or(&error.to_string()));
                    }
                    match cause.filter(|cause| tls.failures.admits(cause)) {
                        Some(cause) => tracing::warn!(%from, "TLS handshake failed: {cause}"),
                        None => tracing::debug!(%from, "TLS handshake failed: {error}"),
                    }
                    None
                }
            }
        }));
    }
}

impl Accept for Incoming {
    fn on_failed_handshake(&mut self, observer: HandshakeObserver) {
        self.observer = Some(observer);
    }
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        while let Poll::Ready(accepted) = self.listener.poll_accept(context) {
            let (stream, from) = accepted?;
            self.begin(stream, from);
        }
        loop {
            match ready!(self.open.poll_join_next(context)) {
                Some(Ok(Some(accepted))) => return Poll::Ready(Ok(accepted)),
                // Failed, or cut off.
                Some(_) => {}
                // The listener wakes this.
                None => return Poll::Pending,
            }
        }
    }
}

/// Closing a socket with unread data resets it, and the client would not receive the alert.
async fn drain(mut stream: BufReader<Stream>) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(MAX_DRAINED_BYTES), &mut tokio::io::sink()).await
}

/// `None` if the peer closes the connection without sending anything, as probes do.
async fn shake_hands(
    tls: &Tls,
    stream: Stream,
    protocol: Protocol,
    plain: Plain,
) -> io::Result<Option<Stream>> {
    // Room for that byte, so that later reads pass by it.
    let mut stream = BufReader::with_capacity(1, stream);
    let Ok(&[first, ..]) = stream.fill_buf().await else { return Ok(None) };
    if first != HANDSHAKE_RECORD {
        return match plain {
            Plain::Allowed => Ok(Some(Stream::new(stream))),
            Plain::Refused => Err(io::Error::other("the client did not use TLS")),
        };
    }
    let settings = tls.settings().await;
    let server = settings.server(protocol).ok_or(io::ErrorKind::Unsupported)?;
    let stream = match TlsAcceptor::from(Arc::clone(server)).accept(stream).into_fallible().await {
        Ok(stream) => stream,
        Err((error, stream)) => {
            tokio::spawn(tokio::time::timeout(LINGER, drain(stream)));
            return Err(error);
        }
    };
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let chain = certificates.iter().map(|certificate| certificate[..].into()).collect();
    Ok(Some(Stream::with_peer(stream, Peer::Secure { chain })))
}
