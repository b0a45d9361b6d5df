//! The simulated network, as nodes and clients see it. Everything sent over it is in the
//! trace.

use super::send_buffer::SendBuffer;
use super::trace::{self, Event};
use crate::liveness::{LinkFault, SLOW_BYTES_PER_SECOND};
use futures::FutureExt;
use futures::future::BoxFuture;
use ottla_host::{Accept, Listener, Lookup, Names, Network, Stream};
use parking_lot::Mutex;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use turmoil::net::{TcpListener, TcpStream};

pub(super) const KAFKA_PORT: u16 = 9092;

/// Connections that are accepted and not yet taken, like the backlog of a real listener.
const BACKLOG: usize = 128;

/// The simulated network for one process. Hosts are known by their names.
#[derive(Clone)]
pub struct SimNetwork(Names);

impl Default for SimNetwork {
    fn default() -> Self {
        Self(Names::new(Hosts))
    }
}

/// How names of hosts are resolved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Resolver {
    /// At once.
    #[default]
    Quick,
    /// After so many milliseconds.
    Slow(u64),
    /// Not at all: a lookup fails after ten seconds.
    Dead,
}

/// As in resolv.conf(5): two attempts of five seconds.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(10);

/// Properties of all connections of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Links {
    /// Whether nodes and Kafka clients connect with TLS.
    pub(super) tls: bool,
    /// Size of each socket's send buffer in bytes, if it is bounded.
    pub(super) send_buffer: Option<usize>,
    /// Whether nodes learn late that a Kafka client has closed a connection that timed out.
    pub(super) delays_close: bool,
    /// Whether a proxy holds some requests of Kafka clients until they have timed out.
    pub(super) holds_requests: bool,
}

impl Links {
    pub(super) const PLAIN: Self =
        Self { tls: false, send_buffer: None, delays_close: false, holds_requests: false };
}

/// Sets the properties of this thread's connections.
pub(super) fn set_links(links: Links) {
    LINKS.set(links);
}

thread_local! {
    static LINKS: Cell<Links> = const { Cell::new(Links::PLAIN) };
    static FAULTS: RefCell<Vec<(String, String, LinkFault)>> = const { RefCell::new(Vec::new()) };
static RESOLVER: Cell<Resolver> = const { Cell::new(Resolver::Quick) };
}

/// Sets how names are resolved on this thread's network.
pub(super) fn resolve(how: Resolver) {
    RESOLVER.set(how);
}

/// Replaces the faulty links, given by source and destination. What was held arrives later.
pub(super) fn set_faults(faults: Vec<(String, String, LinkFault)>) {
    FAULTS.set(faults);
    LINES.with_borrow(|lines| {
        for line in lines.iter().filter_map(Weak::upgrade) {
            line.waiting.lock().drain(..).for_each(Waker::wake);
        }
    });
}

fn has_fault(from: &str, to: &str, fault: LinkFault) -> bool {
    FAULTS.with_borrow(|faults| faults.iter().any(|it| (&*it.0, &*it.1, it.2) == (from, to, fault)))
}

struct Hosts;

impl Lookup for Hosts {
    fn look_up(&self, host: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let host = host.to_owned();
        async move {
            match RESOLVER.get() {
                Resolver::Quick => {}
                Resolver::Slow(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
                Resolver::Dead => {
                    tokio::time::sleep(GIVEN_UP_AFTER).await;
                    return Err(io::Error::other("nobody answers for names"));
                }
            }
            Ok(vec![SocketAddr::new(turmoil::lookup(host), 0)])
        }
        .boxed()
    }
}

/// A connection that writes everything sent over it to the trace.
struct Traced {
    stream: TcpStream,
    name: String,
    line: Arc<Line>,
    send_buffer: Option<SendBuffer>,
    /// Replaces it while the link is slow.
    slow_buffer: Option<SendBuffer>,
    is_client: bool,
}

impl Traced {
    fn new(stream: TcpStream, name: String, line: Arc<Line>, is_client: bool) -> Self {
        let send_buffer = LINKS.get().send_buffer.map(SendBuffer::new);
        Self { stream, name, line, send_buffer, slow_buffer: None, is_client }
    }

    /// Waits while nothing can arrive. A handshake needs both directions.
    fn poll_link(&self, context: &Context<'_>, is_handshake: bool) -> Poll<()> {
        let [local, remote] = &self.line.ends;
        let (client, server) = if self.is_client { (local, remote) } else { (remote, local) };
        if has_fault(remote, local, LinkFault::Cut)
            || has_fault(client, server, LinkFault::Blocked)
            || (is_handshake && has_fault(local, remote, LinkFault::Cut))
        {
            self.line.wait(context);
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

/// One end of a connection, which can be broken from outside.
struct Line {
    ends: [String; 2],
    broken: AtomicBool,
    waiting: Mutex<Vec<Waker>>,
}

thread_local! {
    /// Every end of a connection on this thread's network, in the order of their creation.
    static LINES: RefCell<Vec<Weak<Line>>> = const { RefCell::new(Vec::new()) };
}

/// Breaks every connection to and from a host: both ends are reset, and data in transit is
/// lost.
pub(super) fn reset(host: &str) {
    LINES.with_borrow_mut(|lines| {
        lines.retain(|line| {
            let Some(line) = line.upgrade() else { return false };
            let hit = line.ends.iter().any(|end| end == host);
            if hit {
                line.broken.store(true, Relaxed);
                line.waiting.lock().drain(..).for_each(Waker::wake);
            }
            !hit
        });
    });
}

impl Line {
    fn new(ends: [String; 2]) -> Arc<Self> {
        let line =
            Arc::new(Self { ends, broken: AtomicBool::new(false), waiting: Mutex::default() });
        LINES.with_borrow_mut(|lines| {
            lines.retain(|line| line.strong_count() > 0);
            lines.push(Arc::downgrade(&line));
        });
        line
    }

    fn check(&self) -> io::Result<()> {
        match self.broken.load(Relaxed) {
            true => Err(io::ErrorKind::ConnectionReset.into()),
            false => Ok(()),
        }
    }

    /// Registers a waiting task, which a break must wake.
    fn wait(&self, context: &Context<'_>) {
        let mut waiting = self.waiting.lock();
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
    }
}

fn host_of(address: SocketAddr) -> String {
    turmoil::reverse_lookup(address.ip()).unwrap_or_else(|| address.ip().to_string())
}

impl Drop for Traced {
    fn drop(&mut self) {
        trace::note(&Event::Closed(&self.name));
    }
}

impl AsyncRead for Traced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.line.check()?;
        ready!(self.poll_link(context, false));
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            trace::note(&Event::Received(&self.name, buffer.filled().len() - before));
        } else {
            self.line.wait(context);
        }
        read
    }
}

impl AsyncWrite for Traced {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.line.check()?;
        let buffer = match has_fault(&self.line.ends[0], &self.line.ends[1], LinkFault::Slow) {
            true => Some(
                self.slow_buffer
                    .get_or_insert_with(|| SendBuffer::with_rate(SLOW_BYTES_PER_SECOND)),
            ),
            false => self.send_buffer.as_mut(),
        };
        let bytes = match buffer {
            Some(buffer) => &bytes[..ready!(buffer.poll_reserve(context, bytes.len()))],
            None => bytes,
        };
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        if written.is_pending() {
            self.line.wait(context);
        }
        if let Poll::Ready(Ok(length)) = &written {
            trace::note(&match LINKS.get().tls {
                true => Event::SentOpaque(&self.name, *length),
                false => Event::Sent(&self.name, &bytes[..*length]),
            });
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Network for SimNetwork {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (host, to) = (host.to_owned(), format!("{host}:{port}"));
        let names = self.0.clone();
        async move {
            let found = names.find(&host, port).await?;
            match TcpStream::connect(found[0]).await {
                Ok(stream) => {
                    let from = stream.local_addr()?;
                    let name = format!("{}:{} > {to}", host_of(from), from.port());
                    trace::note(&Event::Connected(&name));
                    let line = Line::new([host_of(from), host]);
                    let traced = Traced::new(stream, name, line, true);
                    std::future::poll_fn(|context| traced.poll_link(context, true)).await;
                    Ok(Stream::new(traced))
                }
                Err(error) => {
                    trace::note(&Event::Refused(&to, &error.to_string()));
                    Err(error)
                }
            }
        }
        .boxed()
    }

    fn look_up(&self, host: &str) -> BoxFuture<'static, ()> {
        let (names, host) = (self.0.clone(), host.to_owned());
        async move { names.find(&host, 0).await.map_or((), drop) }.boxed()
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        async move {
            let listener = TcpListener::bind(address).await?;
            let address = listener.local_addr()?;
            let (accepted, queue) = mpsc::channel(BACKLOG);
            // Releases the port with the listener: a node whose start failed binds it again.
            tokio::spawn(async move {
                loop {
                    tokio::select! {
                        biased;
                        () = accepted.closed() => return,
                        connection = listener.accept() => drop(accepted.send(connection).await),
                    }
                }
            });
            Ok(Listener::new(address, Accepted(queue)))
        }
        .boxed()
    }
}

struct Accepted(mpsc::Receiver<io::Result<(TcpStream, SocketAddr)>>);

impl Accept for Accepted {
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.0.poll_recv(context).map(|accepted| match accepted {
            Some(Ok((stream, from))) => {
                let local = stream.local_addr()?;
                let name = format!(
                    "{}:{} < {}:{}",
                    host_of(local),
                    local.port(),
                    host_of(from),
                    from.port()
                );
                trace::note(&Event::Accepted(&name));
                let line = Line::new([host_of(local), host_of(from)]);
                Ok((Stream::new(Traced::new(stream, name, line, false)), from))
            }
            Some(Err(error)) => Err(error),
            None => Err(io::Error::other("nobody accepts any more")),
        })
    }
}
