//! Tells a dead HTTP/2 connection from a slow one.
//!
//! On a slow link, a ping and its acknowledgement queue behind megabytes of data, so hyper's ping
//! timeout would close a connection that works. Here pings only cause traffic, and any received byte
//! counts as a sign of life.

use bytes::{Buf as _, BytesMut};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// The ping timeout for hyper, which cannot be disabled.
pub const NO_PING_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// Half of the slowest supported link, which connections may share.
const MIN_BYTES_PER_SECOND: u64 = 25_000;

/// An empty frame of an unassigned type, which receivers must ignore (RFC 9113, section 4.1).
const BEACON: &[u8] = &[0, 0, 0, 0xf0, 0, 0, 0, 0, 0];

/// A server sends a beacon when it has received this much, for this long, without sending anything.
const BEACON_AFTER: (usize, Duration) = (4096, Duration::from_millis(400));

/// h2 may stop reading while it cannot write. Each timeout then reads this much ahead.
const READ_AHEAD_BYTES: usize = 1024;
const MAX_READ_AHEAD_BYTES: usize = 64 * READ_AHEAD_BYTES;

/// How long `bytes` take on the slowest supported link. Timeouts of transfers must include it.
#[must_use]
pub const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_micros((bytes as u64).saturating_mul(1_000_000 / MIN_BYTES_PER_SECOND))
}

/// When a silent connection is closed.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// The silence after which hyper sends a ping.
    pub interval: Duration,
    /// The further silence that closes the connection.
    pub timeout: Duration,
    /// The longest extension for recent traffic, which may still be queued in the network.
    pub max_backlog: Duration,
}

/// A connection whose I/O fails once the peer has been silent for too long.
pub struct KeepAliveStream<S> {
    stream: S,
    options: KeepAlive,
    timer: Pin<Box<Sleep>>,
    received_at: Instant,
    /// When the slowest supported link would have delivered the traffic so far.
    drained_at: Instant,
    /// Whether the timer measures `timeout`. Two timers let a stalled process send its ping first.
    is_suspect: bool,
    read_ahead: BytesMut,
    is_server: bool,
    /// Whether something was written, and then flushed. h2 flushes only between frames.
    is_flushed: Option<bool>,
    /// The bytes received since the last write, and when the first of them arrived.
    unanswered: Option<(usize, Instant)>,
    /// The unwritten part of a beacon, until it is flushed.
    beacon: Option<&'static [u8]>,
    timed_out: Option<Arc<AtomicBool>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> KeepAliveStream<S> {
    pub(crate) fn client(stream: S, options: KeepAlive) -> Self {
        let now = Instant::now();
        Self {
            stream,
            options,
            timer: Box::pin(sleep(options.interval)),
            received_at: now,
            drained_at: now,
            is_suspect: false,
            read_ahead: BytesMut::new(),
            is_server: false,
            is_flushed: None,
            unanswered: None,
            beacon: None,
            timed_out: None,
        }
    }

    /// Also sends signs of life during a slow upload, which delays the client's pings.
    pub fn server(stream: S, options: KeepAlive) -> Self {
        Self { is_server: true, ..Self::client(stream, options) }
    }

    /// Sets `flag` before the connection fails for the peer's silence.
    #[must_use]
    pub fn report_timeout(self, flag: Arc<AtomicBool>) -> Self {
        Self { timed_out: Some(flag), ..self }
    }

    fn add_backlog(&mut self, bytes: usize, now: Instant) {
        let drained_at = self.drained_at.max(now) + transfer_time(bytes);
        self.drained_at = drained_at.min(now + self.options.max_backlog);
    }

    fn received(&mut self, bytes: usize) {
        let now = Instant::now();
        (self.received_at, self.is_suspect) = (now, false);
        if !self.is_server {
            return self.add_backlog(bytes, now);
        }
        let (total, since) = self.unanswered.get_or_insert((0, now));
        let is_due = *total >= BEACON_AFTER.0 && now - *since >= BEACON_AFTER.1;
        *total = total.saturating_add(bytes);
        if is_due && self.is_flushed == Some(true) && self.beacon.is_none() {
            (self.beacon, self.unanswered) = (Some(BEACON), None);
        }
    }

    fn poll_beacon(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.beacon {
            let stream = Pin::new(&mut self.stream);
            self.beacon = match rest {
                [] => ready!(stream.poll_flush(context)).map(|()| None)?,
                _ => match ready!(stream.poll_write(context, rest))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => Some(&rest[written..]),
                },
            };
        }
        Poll::Ready(Ok(()))
    }

    /// Called while I/O is pending. Completes only with an error.
    fn poll_silence<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let now = Instant::now();
            let mut next = self.received_at.max(self.drained_at) + self.options.interval;
            // Writes to a dead peer succeed until the socket is full, and prove nothing.
            if !self.is_server {
                next =
                    next.min(self.received_at + self.options.max_backlog + self.options.interval);
            }
            if self.is_suspect {
                self.probe(context)?;
                continue;
            }
            self.is_suspect = now >= next;
            self.timer.as_mut().reset(if self.is_suspect {
                now + self.options.timeout
            } else {
                next
            });
        }
    }

    /// Fails unless the socket has unread bytes.
    fn probe(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let mut bytes = [0; READ_AHEAD_BYTES];
        let mut buffer = ReadBuf::new(&mut bytes);
        if self.read_ahead.len() < MAX_READ_AHEAD_BYTES {
            let _pending = Pin::new(&mut self.stream).poll_read(context, &mut buffer)?;
        }
        if buffer.filled().is_empty() {
            self.timed_out.iter().for_each(|flag| flag.store(true, Ordering::SeqCst));
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is unresponsive"));
        }
        self.read_ahead.extend_from_slice(buffer.filled());
        self.received(buffer.filled().len());
        context.waker().wake_by_ref();
        Ok(())
    }

    fn write_with(
        &mut self,
        context: &mut Context<'_>,
        offered: usize,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        self.is_flushed = Some(false);
        if self.poll_beacon(context)?.is_ready()
            && let Poll::Ready(written) = write(Pin::new(&mut self.stream), context)?
        {
            self.unanswered = None;
            // A dead peer must not be kept for the sake of pings and other small messages. A slow
            // socket may accept a large one in small parts.
            if offered >= BEACON_AFTER.0 {
                self.add_backlog(written, Instant::now());
                self.is_suspect &= !self.is_server;
            }
            return Poll::Ready(Ok(written));
        }
        self.poll_silence(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for KeepAliveStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.read_ahead.is_empty() {
            let bytes = self.read_ahead.len().min(buffer.remaining());
            buffer.put_slice(&self.read_ahead[..bytes]);
            self.read_ahead.advance(bytes);
            return Poll::Ready(Ok(()));
        }
        let _pending = self.poll_beacon(context)?;
        let before = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_pending() {
            return self.poll_silence(context);
        }
        self.received(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for KeepAliveStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write_with(context, bytes.len(), |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let offered = slices.iter().map(|slice| slice.len()).sum();
        self.write_with(context, offered, |stream, context| {
            stream.poll_write_vectored(context, slices)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.stream).poll_flush(context)?.is_pending() {
            return self.poll_silence(context);
        }
        self.is_flushed = self.is_flushed.map(|_| true);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::{advance, interval};

    const SECOND: Duration = Duration::from_secs(1);
    const OPTIONS: KeepAlive = KeepAlive { interval: SECOND, timeout: SECOND, max_backlog: SECOND };

    #[tokio::test(start_paused = true)]
    async fn reads_and_writes_fail_if_the_peer_is_silent() {
        let ((near, _far), started) = (duplex(8), Instant::now());
        let mut stream = KeepAliveStream::client(near, OPTIONS);
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(started.elapsed(), 2 * SECOND);
        assert_eq!(stream.write_all(&[0; 9]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_of_this_process_is_not_the_peers_silence() {
        let (near, _far) = duplex(8);
        let mut stream = KeepAliveStream::client(near, OPTIONS);
        advance(60 * SECOND).await;
        assert!(stream.read_u8().now_or_never().is_none());
    }

    /// The client does not even read until it has written everything.
    #[tokio::test(start_paused = true)]
    async fn an_upload_of_a_minute_survives_on_beacons() {
        let (near, far) = duplex(5_000);
        let mut client = KeepAliveStream::client(near, OPTIONS);
        let mut server = KeepAliveStream::server(far, OPTIONS);
        let receive = async {
            server.write_all(b"preface").await?;
            server.flush().await?;
            let mut ticks = interval(SECOND / 10);
            for _ in 0..600 {
                ticks.tick().await;
                server.read_exact(&mut [0; 5_000]).await?;
            }
            server.shutdown().await
        };
        let upload = vec![0; 3_000_000];
        tokio::try_join!(client.write_all(&upload), receive).unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        let beacons = received.strip_prefix(b"preface").unwrap();
        assert!(beacons.len() > 500 && beacons.chunks(BEACON.len()).all(|it| it == BEACON));
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_through_a_small_buffer_lasts_while_the_client_reads() {
        let (mut client, far) = duplex(500);
        let (mut server, started) = (KeepAliveStream::server(far, OPTIONS), Instant::now());
        let receive = async {
            let mut ticks = interval(SECOND / 100);
            for _ in 0..=6_000 {
                ticks.tick().await;
                client.read_exact(&mut [0; 500]).await?;
            }
            Ok(())
        };
        let download = vec![0; 4_000_000];
        let error = tokio::try_join!(server.write_all(&download), receive).unwrap_err();
        assert_eq!((error.kind(), started.elapsed()), (io::ErrorKind::TimedOut, 63 * SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn no_beacon_interrupts_a_frame() {
        let (mut client, far) = duplex(5_000);
        let mut server = KeepAliveStream::server(far, OPTIONS);
        server.write_all(b"half").await.unwrap();
        for _ in 0..5 {
            client.write_all(&[0; 5_000]).await.unwrap();
            server.read_exact(&mut [0; 5_000]).await.unwrap();
            advance(SECOND).await;
        }
        assert_eq!(client.read(&mut [0; 99]).await.unwrap(), 4);
    }
}
