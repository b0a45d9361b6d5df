//! The task of one partition: waits for leadership, loads a shard, and drives it.

use super::batch::WriteBatch;
use super::failures::Failures;
use super::leader_log::LeaderLog;
use super::mailbox::{Envelope, Mailbox};
use super::pipeline::Pipeline;
use super::shard::{Reload, Shard};
use super::writer::PartitionWriter;
use futures::FutureExt as _;
use ottla_proto::{LeaderEpoch, PartitionId};
use ottla_replication::LocalPartition;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

/// Backoff after a partition failed to load, or a write failed.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The limit of that backoff while loading keeps failing.
pub(super) const MAX_LOAD_BACKOFF: Duration = Duration::from_secs(2);

/// Serves whenever this node leads the partition. Returns when the node no longer hosts it.
pub(super) async fn run<S: Shard>(
    writer: Arc<dyn PartitionWriter>,
    id: PartitionId,
    context: S::Context,
    queue: mpsc::Receiver<Envelope<S>>,
    failures: Arc<Failures>,
) {
    let mut mailbox =
        Mailbox { queue, received: Vec::new(), limit: S::BATCH_REQUESTS, is_closed: false };
    let (mut backoff, mut has_served) = (RETRY_BACKOFF, false);
    while !mailbox.is_closed
        && let Some(mut replica) = writer.watch()
    {
        let Some(epoch) = until_leader(&*writer, &mut replica, &mut mailbox).await else {
            return;
        };
        let took_over_at = (has_served || epoch > LeaderEpoch(0)).then(Instant::now);
        let log =
            LeaderLog { writer: Arc::clone(&writer), topic: S::TOPIC, id, epoch, took_over_at };
        let mut state = S::loading(&context);
        let loaded = log.read(&mut replica, |key, value| S::replay(&mut state, key, value)).await;
        let status = log.status(&replica);
        if let Err(error) = loaded {
            if status.is_some() {
                if backoff == RETRY_BACKOFF {
                    tracing::warn!(topic = S::TOPIC, partition = %id, %error, "a coordinator failed to load");
                }
                failures.record(id.index, &error);
                let message =
                    format!("{}-{} cannot be loaded: {}", S::TOPIC, id.index, error.message);
                let _elapsed = timeout(backoff, reject_all(&mut mailbox, &message)).await;
                backoff = MAX_LOAD_BACKOFF.min(2 * backoff);
            } else {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            continue;
        }
        backoff = RETRY_BACKOFF;
        let Some(status) = status else { continue };
        has_served = true;
        let mut batch = WriteBatch::new(S::SPLIT_BYTES);
        let mut shard = S::start(&context, state, &log, status.log_end, &mut batch);
        let mut pipeline = Pipeline::new(log, S::PIPELINE_DEPTH, Arc::clone(&failures));
        let end = serve(&mut shard, batch, &mut pipeline, &mut mailbox, &mut replica, epoch).await;
        mailbox.received.clear();
        let deferred = shard.into_deferred();
        // After a lost write their outcome is unknown, which dropping them reports.
        if pipeline.drain().await {
            deferred.into_iter().for_each(|request| request.reject(writer.not_coordinator()));
        }
        // A reloaded shard may repeat the failed write immediately, such as an expired transaction's abort.
        if end.is_err() && replica.borrow().leading().is_some() {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

async fn reject_all<S>(mailbox: &mut Mailbox<S>, message: &str) {
    while let Some(request) = mailbox.queue.recv().await {
        request.reject(super::not_available(message));
    }
    mailbox.is_closed = true;
}

/// Waits until this node leads the partition, or returns `None` if it never will. Until then,
/// requests are rejected with the coordinator's address.
async fn until_leader<S>(
    writer: &dyn PartitionWriter,
    replica: &mut watch::Receiver<LocalPartition>,
    mailbox: &mut Mailbox<S>,
) -> Option<LeaderEpoch> {
    loop {
        tokio::select! {
            biased;
            now = replica.wait_for(|now| now.leading().is_some()) => {
                return now.ok()?.leading().map(|status| status.leader_epoch);
            }
            request = mailbox.queue.recv() => request?.reject(writer.not_coordinator()),
        }
    }
}

/// Drives a shard until the leader epoch ends, the mailbox closes, or the shard must be reloaded.
async fn serve<S: Shard>(
    shard: &mut S,
    first: WriteBatch,
    pipeline: &mut Pipeline,
    mailbox: &mut Mailbox<S>,
    replica: &mut watch::Receiver<LocalPartition>,
    epoch: LeaderEpoch,
) -> Result<(), Reload> {
    let is_deposed =
        |now: &LocalPartition| now.leading().is_none_or(|now| now.leader_epoch != epoch);
    pipeline.submit(shard, first).await?;
    loop {
        // Without pipelining, a shard always sees the outcome of its batch.
        let (may_stop, has_capacity) =
            (S::PIPELINE_DEPTH > 1 || pipeline.is_empty(), !pipeline.is_full());
        tokio::select! {
            biased;
            () = replica.wait_for(is_deposed).map(drop), if may_stop => return Ok(()),
            outcome = pipeline.oldest() => pipeline.complete(shard, outcome).await?,
            event = shard.wait(mailbox), if has_capacity => {
                if mailbox.is_closed {
                    return Ok(());
                }
                let mut batch = WriteBatch::new(S::SPLIT_BYTES);
                shard.process(event, mailbox, &mut batch)?;
                pipeline.submit(shard, batch).await?;
            }
        }
    }
}
