//! Small frames of all calls of a connection are written together.
//!
//! h2 writes a DATA frame with a payload of 1 KiB or more by itself, and with vectored writes
//! already one of 256 bytes (`CHAIN_THRESHOLD` in its `framed_write.rs`). A node that answers a
//! hundred calls at once would make a hundred system calls and packets. So a connection offers no
//! vectored writes to h2 and joins what h2 then writes in two parts, and small messages are
//! [cut](joinable) into frames that h2 keeps until it has no more to write.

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

/// Largest payload of a frame that h2 keeps for a common write.
const JOINABLE_BYTES: usize = 1023;

/// Beyond this, what was written is not copied: as much as h2's own buffer has.
const HELD_BYTES: usize = 16 * 1024;

/// Takes the beginning of a small message that fits into such a frame.
pub fn joinable(message: &mut Bytes) -> Bytes {
    message.split_to(message.len().min(JOINABLE_BYTES))
}

/// A connection whose small writes wait for a large one, or for a flush and all tasks of the thread
/// that have something to do: they may write, too. h2 flushes when it has no more frames.
#[derive(Debug)]
pub struct Joined<S> {
    stream: S,
    held: BytesMut,
    /// Since the last flush, while it lets others go first.
    turn: Option<Arc<Turn>>,
}

/// A turn of all other tasks of the thread. The connection's own task is also woken by each of them
/// that has something to write, which does not end it.
#[derive(Debug, Default)]
struct Turn {
    is_over: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.is_over.store(true, Relaxed);
        self.task.wake();
    }
}

impl Turn {
    fn begin() -> Arc<Self> {
        let turn = Arc::new(Self::default());
        let waker = Waker::from(Arc::clone(&turn));
        // Wakes it when the thread has nothing else to do.
        let _pending = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
        turn
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.is_over.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl<S> Joined<S> {
    /// Wraps a connection.
    pub fn new(stream: S) -> Self {
        Self { stream, held: BytesMut::new(), turn: None }
    }
}

impl<S: Connected> Connected for Joined<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Joined<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> Joined<S> {
    /// Writes what is held, and then `bytes`. Returns how many of those were taken.
    fn write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        while !self.held.is_empty() {
            let both = [IoSlice::new(&self.held), IoSlice::new(bytes)];
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write_vectored(context, &both))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let of_held = written.min(self.held.len());
            self.held.advance(of_held);
            if written > of_held {
                return Poll::Ready(Ok(written - of_held));
            }
        }
        match bytes.is_empty() {
            true => Poll::Ready(Ok(0)),
            false => Pin::new(&mut self.stream).poll_write(context, bytes),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Joined<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.held.len() + bytes.len() > HELD_BYTES {
            return self.write(context, bytes);
        }
        self.held.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.held.is_empty() {
            ready!(self.turn.get_or_insert_with(Turn::begin).poll(context));
        }
        ready!(self.write(context, &[]))?;
        self.turn = None;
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

    /// Takes as many bytes at a time as it is told, and is busy at 0.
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

    /// What h2 flushes in two steps, because another task had an answer meanwhile, is one write.
    #[tokio::test]
    async fn small_writes_go_together_and_large_ones_at_once() {
        let mut joined = Joined::new(Narrow::default());
        joined.write_all(b"one ").await.expect("held");
        for _ in 0..2 {
            let flush = poll_fn(|context| Pin::new(&mut joined).poll_flush(context));
            assert!(flush.now_or_never().is_none(), "others have their turn first");
        }
        joined.write_all(b"two ").await.expect("held");
        joined.flush().await.expect("written");
        joined.write_all(b"head ").await.expect("held");
        joined.write_all(&[7; 2 * HELD_BYTES]).await.expect("written");
        let writes = joined.stream.writes;
        assert_eq!(writes[0], b"one two ");
        assert_eq!((writes.len(), writes[1].len()), (2, 5 + 2 * HELD_BYTES));
    }

    /// Whatever the socket takes at a time, all bytes arrive once and in order.
    #[tokio::test]
    async fn partial_writes_lose_nothing() {
        for step in 1..40 {
            let takes = (0..2_000).map(|turn| (turn * step) % 29 * 100).collect();
            let mut joined = Joined::new(Narrow { takes, writes: Vec::new() });
            let mut sent = Vec::new();
            for (number, len) in (0..).zip([3, 900, HELD_BYTES, 5, 40_000, 1, 0, 17, 20_000]) {
                let bytes = vec![number; len];
                joined.write_all(&bytes).await.expect("taken");
                sent.extend(bytes);
                if number % 3 == 0 {
                    joined.flush().await.expect("written");
                    assert!(joined.stream.writes.concat() == sent, "step {step}, {number}");
                }
            }
            joined.shutdown().await.expect("written");
            assert!(joined.stream.writes.concat() == sent, "step {step}");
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
