//! Coalesces the small frames of all calls on a connection into one write.
//!
//! h2 writes a DATA frame separately if its payload is at least 1 KiB, or 256 bytes with vectored
//! writes (`CHAIN_THRESHOLD` in its `framed_write.rs`). A hundred concurrent responses would take
//! a hundred system calls and packets. So [`CoalescingWriter`] hides vectored writes from h2 and
//! buffers its small writes, and [`joinable`] splits small messages into frames that h2 buffers.

use bytes::{Buf, Bytes, BytesMut};
use futures::task::AtomicWaker;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;
use tonic::transport::server::Connected;

/// Largest frame payload that h2 buffers instead of writing it separately.
const JOINABLE_BYTES: usize = 1023;

/// Buffer limit, equal to h2's own. Writes that would exceed it are not copied.
const BUFFER_BYTES: usize = 16 * 1024;

/// Splits off the longest prefix of `message` that h2 buffers as one frame.
pub fn joinable(message: &mut Bytes) -> Bytes {
    message.split_to(message.len().min(JOINABLE_BYTES))
}

/// Buffers small writes until a large write or a flush. A flush first yields to the thread's other
/// runnable tasks, which may add writes. h2 flushes whenever it runs out of frames.
#[derive(Debug)]
pub struct CoalescingWriter<S, I = ()> {
    stream: S,
    connect_info: I,
    buffer: BytesMut,
    /// Set while a flush yields to other tasks.
    yielding: Option<Arc<Yield>>,
}

/// Completes once the thread's other runnable tasks have run. Unlike `yield_now`, it does not
/// complete early when one of them wakes the connection's task.
#[derive(Debug, Default)]
struct Yield {
    is_over: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Yield {
    fn wake(self: Arc<Self>) {
        self.is_over.store(true, Relaxed);
        self.task.wake();
    }
}

impl Yield {
    fn start() -> Arc<Self> {
        let this = Arc::new(Self::default());
        let waker = Waker::from(Arc::clone(&this));
        // Tokio defers this wake-up until the thread has no other runnable task.
        let _pending = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
        this
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.is_over.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl<S, I> CoalescingWriter<S, I> {
    /// Wraps a connection. A tonic server adds `connect_info` to the extensions of each request.
    pub fn new(stream: S, connect_info: I) -> Self {
        Self { stream, connect_info, buffer: BytesMut::new(), yielding: None }
    }
}

impl<S, I: Clone + Send + Sync + 'static> Connected for CoalescingWriter<S, I> {
    type ConnectInfo = I;

    fn connect_info(&self) -> I {
        self.connect_info.clone()
    }
}

impl<S: AsyncRead + Unpin, I: Unpin> AsyncRead for CoalescingWriter<S, I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin, I: Unpin> CoalescingWriter<S, I> {
    /// Writes the buffer, then `bytes`. Returns how many of `bytes` were written.
    fn write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        while !self.buffer.is_empty() {
            let both = [IoSlice::new(&self.buffer), IoSlice::new(bytes)];
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write_vectored(context, &both))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let from_buffer = written.min(self.buffer.len());
            self.buffer.advance(from_buffer);
            if written > from_buffer {
                return Poll::Ready(Ok(written - from_buffer));
            }
        }
        match bytes.is_empty() {
            true => Poll::Ready(Ok(0)),
            false => Pin::new(&mut self.stream).poll_write(context, bytes),
        }
    }
}

impl<S: AsyncWrite + Unpin, I: Unpin> AsyncWrite for CoalescingWriter<S, I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.buffer.len() + bytes.len() > BUFFER_BYTES {
            return self.write(context, bytes);
        }
        self.buffer.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.buffer.is_empty() {
            ready!(self.yielding.get_or_insert_with(Yield::start).poll(context));
        }
        ready!(self.write(context, &[]))?;
        self.yielding = None;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write(context, &[]))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::collections::VecDeque;
    use std::future::poll_fn;
    use tokio::io::AsyncWriteExt as _;

    /// Accepts the next count in `takes` per write, and is not ready at 0.
    #[derive(Default)]
    struct Narrow {
        takes: VecDeque<usize>,
        writes: Vec<Vec<u8>>,
    }

    impl AsyncWrite for Narrow {
        fn poll_write(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let most = self.takes.pop_front().unwrap_or(usize::MAX);
            if most == 0 {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let taken = &bytes[..bytes.len().min(most)];
            self.writes.push(taken.to_vec());
            Poll::Ready(Ok(taken.len()))
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            context: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let all: Vec<u8> = slices.iter().flat_map(|slice| slice.to_vec()).collect();
            self.poll_write(context, &all)
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Data that another task adds during a flush goes into the same write.
    #[tokio::test]
    async fn small_writes_go_together_and_large_ones_at_once() {
        let mut writer = CoalescingWriter::new(Narrow::default(), ());
        writer.write_all(b"one ").await.expect("held");
        for _ in 0..2 {
            let flush = poll_fn(|context| Pin::new(&mut writer).poll_flush(context));
            assert!(flush.now_or_never().is_none(), "others have their turn first");
        }
        writer.write_all(b"two ").await.expect("held");
        writer.flush().await.expect("written");
        writer.write_all(b"head ").await.expect("held");
        writer.write_all(&[7; 2 * BUFFER_BYTES]).await.expect("written");
        let writes = writer.stream.writes;
        assert_eq!(writes[0], b"one two ");
        assert_eq!((writes.len(), writes[1].len()), (2, 5 + 2 * BUFFER_BYTES));
    }

    /// However short the socket's writes are, all bytes arrive once and in order.
    #[tokio::test]
    async fn partial_writes_lose_nothing() {
        for step in 1..40 {
            let takes = (0..2_000).map(|turn| (turn * step) % 29 * 100).collect();
            let mut writer = CoalescingWriter::new(Narrow { takes, writes: Vec::new() }, ());
            let mut sent = Vec::new();
            for (number, len) in (0..).zip([3, 900, BUFFER_BYTES, 5, 40_000, 1, 0, 17, 20_000]) {
                let bytes = vec![number; len];
                writer.write_all(&bytes).await.expect("taken");
                sent.extend(bytes);
                if number % 3 == 0 {
                    writer.flush().await.expect("written");
                    assert!(writer.stream.writes.concat() == sent, "step {step}, {number}");
                }
            }
            writer.shutdown().await.expect("written");
            assert!(writer.stream.writes.concat() == sent, "step {step}");
        }
    }

    #[test]
    fn a_message_is_cut_into_frames_that_h2_keeps() {
        let mut message = Bytes::from(vec![1; 2 * JOINABLE_BYTES + 10]);
        let sizes: Vec<_> = std::iter::from_fn(|| {
            let piece = joinable(&mut message);
            (!piece.is_empty()).then_some(piece.len())
        })
        .collect();
        assert_eq!(sizes, [JOINABLE_BYTES, JOINABLE_BYTES, 10]);
    }
}
