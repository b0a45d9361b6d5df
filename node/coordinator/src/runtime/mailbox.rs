//! Requests on their way to a shard.

use super::batch::{Reply, WriteBatch};
use ottla_proto::ApiError;
use tokio::sync::mpsc;

type Handler<S> = dyn FnOnce(Result<(&mut S, &mut WriteBatch), ApiError>) + Send;

/// A request of any type, with the channel for its reply.
pub(crate) struct Envelope<S>(Box<Handler<S>>);

impl<S> Envelope<S> {
    pub(crate) fn new<T: Send + 'static, E: From<ApiError> + Send + 'static>(
        reply: Reply<T, E>,
        handler: impl FnOnce(&mut S, &mut WriteBatch, Reply<T, E>) + Send + 'static,
    ) -> Self {
        Self(Box::new(move |target| match target {
            Ok((shard, batch)) => handler(shard, batch, reply),
            Err(error) => drop(reply.send(Err(error.into()))),
        }))
    }

    pub(crate) fn execute(self, shard: &mut S, batch: &mut WriteBatch) {
        self.0(Ok((shard, batch)));
    }

    pub(super) fn reject(self, error: ApiError) {
        self.0(Err(error));
    }
}

/// The queue of a partition's requests, and those taken from it for the next batch.
pub(crate) struct Mailbox<S> {
    pub(super) queue: mpsc::Receiver<Envelope<S>>,
    pub(super) received: Vec<Envelope<S>>,
    /// Most requests in a batch.
    pub(super) limit: usize,
    /// The node no longer hosts the partition, or shuts down.
    pub(super) is_closed: bool,
}

impl<S> Mailbox<S> {
    /// Waits for requests. Cancel safe.
    pub(crate) async fn receive(&mut self) {
        self.is_closed = self.queue.recv_many(&mut self.received, self.limit).await == 0;
    }

    /// Receives whatever is queued, without waiting.
    pub(crate) fn fill(&mut self) {
        let more = self.limit.saturating_sub(self.received.len());
        self.received.extend(std::iter::from_fn(|| self.queue.try_recv().ok()).take(more));
    }

    /// Executes the received requests in arrival order.
    pub(crate) fn execute(&mut self, shard: &mut S, batch: &mut WriteBatch) {
        self.received.drain(..).for_each(|request| request.execute(shard, batch));
    }
}
