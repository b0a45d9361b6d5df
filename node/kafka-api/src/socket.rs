//! Length-prefixed frames on a client's connection.

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use ottla_broker::connection::{Account, Charge, MIN_CHARGED_BYTES};
use ottla_host::transfer_time;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// Initial buffer size for a request. The buffer grows as bytes arrive, so a length alone
/// allocates little.
const INITIAL_BUFFER_BYTES: usize = 16 * 1024;

/// Growing copies what has arrived, so a request of 1 MiB takes only two steps.
const GROWTH_FACTOR: usize = 8;

/// How far [`Socket::closed`] reads ahead through pipelined requests.
const READ_AHEAD_BYTES: usize = 64 * 1024;

/// Bytes that [`Socket::skip`] reads at a time.
const SKIP_BYTES: usize = 128 * 1024;

/// Idle connections are closed after this time. Clients close theirs after nine minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a client may take to send the rest of a request, or to read a response, in addition to
/// the time that its size takes on a slow link.
const IO_TIMEOUT: Duration = Duration::from_secs(60);

/// The reading half of a connection.
pub(super) struct Socket<S> {
    stream: S,
    read_ahead: BytesMut,
}

impl<S: AsyncRead + Unpin> Socket<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, read_ahead: BytesMut::new() }
    }

    /// The length of the next request; `None` if the connection is closed or idle.
    pub(super) async fn next_length(&mut self) -> io::Result<Option<i32>> {
        while self.read_ahead.len() < size_of::<i32>() {
            // One read usually brings the request too, and small ones behind it.
            self.read_ahead.reserve(INITIAL_BUFFER_BYTES);
            let mut buffer = (&mut self.read_ahead).limit(INITIAL_BUFFER_BYTES);
            match timeout(IDLE_TIMEOUT, self.stream.read_buf(&mut buffer)).await {
                Ok(Ok(1..)) => {}
                Ok(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => {
                    return Err(error);
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(self.read_ahead.get_i32()))
    }

    /// Reads a frame once the node has memory for it.
    pub(super) async fn charged_frame(
        &mut self,
        length: usize,
        memory: &Arc<Account>,
    ) -> io::Result<(Bytes, Option<Charge>)> {
        if length < MIN_CHARGED_BYTES {
            return Ok((self.frame(length).await?, None));
        }
        let mut charge = memory.admit(length).await.in_transfer();
        let frame = self.frame(length).await?;
        charge.end_transfer();
        Ok((frame, Some(charge)))
    }

    async fn frame(&mut self, length: usize) -> io::Result<Bytes> {
        timeout(IO_TIMEOUT + transfer_time(length), self.read(length)).await?
    }

    /// Returns the next `length` bytes without consuming them.
    pub(super) async fn peek(&mut self, length: usize) -> io::Result<Bytes> {
        while let missing @ 1.. = length.saturating_sub(self.read_ahead.len()) {
            let more = timeout(IO_TIMEOUT, self.read_more(missing)).await??;
            if more == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Bytes::copy_from_slice(&self.read_ahead[..length]))
    }

    async fn read_more(&mut self, most: usize) -> io::Result<usize> {
        self.read_ahead.reserve(most);
        self.stream.read_buf(&mut (&mut self.read_ahead).limit(most)).await
    }

    /// Consumes `length` bytes without keeping them.
    pub(super) async fn skip(&mut self, mut length: usize) -> io::Result<()> {
        while length > 0 {
            length -= self.frame(length.min(SKIP_BYTES)).await?.len();
        }
        Ok(())
    }

    async fn read(&mut self, length: usize) -> io::Result<Bytes> {
        let mut frame = BytesMut::with_capacity(length.min(INITIAL_BUFFER_BYTES));
        frame.put(Buf::take(&mut self.read_ahead, length));
        while frame.len() < length {
            let missing = length - frame.len();
            if frame.len() == frame.capacity() {
                frame.reserve(missing.min(GROWTH_FACTOR * frame.len()));
            }
            if self.stream.read_buf(&mut (&mut frame).limit(missing)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(frame.freeze())
    }

    /// Resolves when the client has closed the connection; on the first poll if it already has.
    /// Cancel safe.
    pub(super) async fn closed(&mut self) {
        while self.read_ahead.len() < READ_AHEAD_BYTES {
            let free = READ_AHEAD_BYTES - self.read_ahead.len();
            let mut buffer = (&mut self.read_ahead).limit(free);
            // A cooperative yield would look like an open connection.
            let read = tokio::task::unconstrained(self.stream.read_buf(&mut buffer));
            if !matches!(read.await, Ok(1..)) {
                return;
            }
        }
        std::future::pending().await
    }
}

pub(super) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    pieces: Vec<Bytes>,
) -> io::Result<()> {
    let limit = IO_TIMEOUT + transfer_time(pieces.iter().map(Bytes::len).sum());
    let sent = async {
        stream.write_all_buf(&mut Pieces(pieces.into())).await?;
        // TLS keeps what did not fit into the socket until it is flushed.
        stream.flush().await
    };
    timeout(limit, sent).await?
}

/// A response in pieces, for vectored writes.
struct Pieces(VecDeque<Bytes>);

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, into: &mut [IoSlice<'a>]) -> usize {
        let pieces = self.0.iter().filter(|piece| !piece.is_empty());
        into.iter_mut().zip(pieces).map(|(slot, piece)| *slot = IoSlice::new(piece)).count()
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(first) = self.0.front_mut() {
            let taken = count.min(first.len());
            first.advance(taken);
            count -= taken;
            if !first.is_empty() {
                break;
            }
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::io::{BufWriter, duplex};

    #[tokio::test]
    async fn a_response_does_not_stay_in_a_buffering_stream() {
        let (mut client, server) = duplex(64);
        let mut socket = BufWriter::new(server);
        send(&mut socket, vec!["ab".into(), "cd".into()]).await.unwrap();
        let mut response = [0; 4];
        client.read_exact(&mut response).now_or_never().expect("flushed").unwrap();
        assert_eq!(&response, b"abcd");
    }

    #[tokio::test]
    async fn a_close_is_seen_behind_pipelined_requests_which_stay_readable() {
        let (mut client, server) = duplex(64);
        let mut socket = Socket::new(server);
        client.write_all(b"\0\0\0\x02ab\0\0").await.unwrap();
        assert_eq!(socket.closed().now_or_never(), None);
        client.write_all(b"\0\x02cd").await.unwrap();
        drop(client);
        assert_eq!(socket.closed().now_or_never(), Some(()));
        for expected in ["ab", "cd"] {
            assert_eq!(socket.next_length().await.unwrap(), Some(2));
            assert_eq!(socket.frame(2).await.unwrap(), expected);
        }
        assert_eq!(socket.next_length().await.unwrap(), None);
    }

    #[tokio::test]
    async fn peeked_bytes_stay_readable_and_skipped_ones_do_not() {
        let bytes = [&b"abc"[..], &[0; 2 * SKIP_BYTES], b"end"].concat();
        let (mut client, server) = duplex(bytes.len());
        let mut socket = Socket::new(server);
        client.write_all(&bytes).await.unwrap();
        drop(client);
        assert_eq!(socket.peek(3).await.unwrap(), "abc");
        assert_eq!(socket.frame(2).await.unwrap(), "ab");
        socket.skip(1 + 2 * SKIP_BYTES).await.unwrap();
        assert_eq!(socket.peek(3).await.unwrap(), "end");
        assert_eq!(socket.peek(4).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn read_ahead_is_bounded() {
        let request = vec![7; 2 * READ_AHEAD_BYTES];
        let (mut client, server) = duplex(request.len());
        let mut socket = Socket::new(server);
        client.write_all(&request).await.unwrap();
        assert_eq!(socket.closed().now_or_never(), None);
        assert_eq!(socket.read_ahead.len(), READ_AHEAD_BYTES);
        assert_eq!(socket.frame(request.len()).await.unwrap(), request);
    }
}
