//! The interface between the runtime and a coordinator's state machine.

use super::batch::WriteBatch;
use super::leader_log::LeaderLog;
use super::mailbox::{Envelope, Mailbox};
use crate::records::{EncodedRecord, UnreadableRecord};
use ottla_proto::Offset;

/// The shard's state is no longer valid, and must be loaded from the log again.
pub(crate) struct Reload;

/// The state of one partition during one leader epoch.
///
/// A shard applies its records when it adds them to a batch, before they are committed. If the
/// write fails, the runtime drops the shard and loads a new one.
pub(crate) trait Shard: Sized + Send + 'static {
    const TOPIC: &'static str;
    /// Requests per batch: about as many as arrive during a disk sync.
    const BATCH_REQUESTS: usize;
    /// Size at which a batch continues in another log batch.
    const SPLIT_BYTES: usize = usize::MAX;
    /// Batches in flight. At 1, [`Self::completed`] is called before the next batch is built.
    const PIPELINE_DEPTH: usize = 1;

    /// What all shards of a coordinator share.
    type Context: Clone + Send + Sync + 'static;
    /// The state while the log is replayed.
    type Loading: Send;
    /// Why [`Self::wait`] returned.
    type Event: Send;

    fn loading(context: &Self::Context) -> Self::Loading;

    fn replay(
        state: &mut Self::Loading,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecord>;

    /// Starts serving from the replayed state. `batch` is the shard's first.
    fn start(
        context: &Self::Context,
        state: Self::Loading,
        partition: &LeaderLog,
        log_end: Offset,
        batch: &mut WriteBatch,
    ) -> Self;

    /// Waits for requests, timers or background work. Must be cancel safe, and must poll in a
    /// fixed order so that simulations are deterministic.
    fn wait(&mut self, mailbox: &mut Mailbox<Self>) -> impl Future<Output = Self::Event> + Send;

    /// Handles the event and the received requests.
    fn process(
        &mut self,
        event: Self::Event,
        mailbox: &mut Mailbox<Self>,
        batch: &mut WriteBatch,
    ) -> Result<(), Reload>;

    /// Reports the outcome of the oldest batch in flight.
    fn completed(&mut self, _committed: bool) {}

    /// Returns a record whose commit proves leadership while the metadata quorum is unavailable.
    /// Without one, read-only requests fail during that time.
    fn leadership_probe(&mut self) -> Option<EncodedRecord> {
        None
    }

    /// Returns the requests that the shard has deferred, so that they can be redirected to the
    /// next coordinator. Any other pending request fails with an unknown outcome.
    fn into_deferred(self) -> Vec<Envelope<Self>> {
        Vec::new()
    }
}
