//! Writes the responses of a connection in request order.

use super::socket::send;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::AsyncWrite;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Most requests of a connection that wait for their response. librdkafka sends one for each
/// partition. Their bytes count towards the connection's budget.
const MAX_IN_FLIGHT: u32 = 256;

/// The pieces of a response, none if the client expects none. An error closes the connection.
type Response<E> = BoxFuture<'static, Result<Vec<Bytes>, E>>;

pub(super) struct ResponseQueue<E> {
    queue: mpsc::Sender<(Response<E>, OwnedSemaphorePermit)>,
    /// A permit is held until its response is written.
    in_flight: Arc<Semaphore>,
}

impl<E: From<io::Error>> ResponseQueue<E> {
    /// Also returns the future that writes, which ends once the queue is dropped and drained.
    pub(super) fn new(
        mut socket: impl AsyncWrite + Unpin,
    ) -> (Self, impl Future<Output = Result<(), E>>) {
        let (queue, mut queued) = mpsc::channel::<(Response<E>, _)>(MAX_IN_FLIGHT as usize);
        let writing = async move {
            let completed = stream::poll_fn(|context| queued.poll_recv(context))
                .then(|(response, permit)| async { (response.await, permit) });
            // Responses that complete together share a write.
            let mut completed = pin!(completed.ready_chunks(MAX_IN_FLIGHT as usize));
            while let Some(chunk) = completed.next().await {
                let (responses, _permits): (Vec<_>, Vec<_>) = chunk.into_iter().unzip();
                let mut pieces = Vec::new();
                let failure = responses.into_iter().try_for_each(|response| {
                    response.map(|mut response| pieces.append(&mut response))
                });
                send(&mut socket, pieces).await?;
                failure?;
            }
            Ok(())
        };
        (Self { queue, in_flight: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)) }, writing)
    }

    pub(super) async fn push(&self, response: Response<E>) {
        let permit = Arc::clone(&self.in_flight).acquire_owned().await.expect("never closed");
        // This fails only after the writer has failed, which ends the connection.
        let _ = self.queue.send((response, permit)).await;
    }

    /// Waits until all responses are written.
    pub(super) async fn drained(&self) {
        drop(self.in_flight.acquire_many(MAX_IN_FLIGHT).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, duplex};
    use tokio::sync::oneshot;

    fn ready(text: &'static str) -> Response<io::Error> {
        async move { Ok(vec![text.into()]) }.boxed()
    }

    #[tokio::test]
    async fn a_slow_response_is_not_overtaken() {
        let (mut client, server) = duplex(64);
        let (queue, writing) = ResponseQueue::new(server);
        let mut writing = pin!(writing);
        let (finish, finished) = oneshot::channel();
        queue.push(async { Ok(vec![finished.await.unwrap()]) }.boxed()).await;
        queue.push(ready("second")).await;
        assert!(writing.as_mut().now_or_never().is_none());
        assert!(client.read_u8().now_or_never().is_none());
        assert!(queue.drained().now_or_never().is_none());
        finish.send("first ".into()).unwrap();
        assert!(writing.as_mut().now_or_never().is_none());
        assert!(queue.drained().now_or_never().is_some());
        let mut text = [0; 12];
        client.read_exact(&mut text).await.unwrap();
        assert_eq!(&text, b"first second");
    }

    #[tokio::test]
    async fn a_client_that_reads_nothing_stops_further_requests() {
        let (mut client, server) = duplex(1);
        let (queue, writing) = ResponseQueue::new(server);
        for _ in 0..MAX_IN_FLIGHT {
            queue.push(ready("ab")).await;
        }
        let mut all = vec![0; 2 * MAX_IN_FLIGHT as usize + 4];
        let mut writing = pin!(writing);
        assert!(writing.as_mut().now_or_never().is_none());
        assert!(tokio::task::unconstrained(queue.push(ready("cd"))).now_or_never().is_none());
        let reading =
            async { tokio::join!(queue.push(ready("last")), client.read_exact(&mut all)) };
        tokio::select! {
            ended = writing => panic!("{ended:?}"),
            ((), read) = reading => read.map(drop).unwrap(),
        }
        assert!(all.ends_with(b"ablast"));
    }

    #[tokio::test]
    async fn an_error_closes_the_connection_after_the_earlier_responses() {
        let (mut client, server) = duplex(64);
        let (queue, writing) = ResponseQueue::new(server);
        queue.push(ready("before")).await;
        queue.push(async { Err(io::Error::other("rejected")) }.boxed()).await;
        queue.push(ready("after")).await;
        assert_eq!(writing.await.unwrap_err().to_string(), "rejected");
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "before");
    }
}
