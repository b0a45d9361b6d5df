//! Brings a restored, compacted partition back to disk. It cannot be read from the bucket: once
//! compaction had removed a later tombstone, the key's old value there would count again.

use super::partition::Partition;
use crate::Result;
use crate::bucket::unavailable;
use crate::core::object::BLOCK_BYTES;
use crate::tier::CLUSTER_TIMEOUT;
use ottla_metadata::records::{CopyState, RemoteLog};
use ottla_mirror::committed_batches;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Offset};
use ottla_replication::{Acks, ProduceOptions, RemoteBatches};
use tokio::time::Instant;

impl Partition {
    /// Appends one block, or finishes. Returns false while earlier appends are not committed.
    pub(super) async fn download(&self) -> Result<bool> {
        let (remote, position) = (&*self.remote, self.status.log_end);
        if self.status.high_watermark < position {
            return Ok(false);
        }
        if position >= remote.end {
            if remote.start > self.status.local_start {
                self.delete_before(remote.start).await?;
            }
            self.tier.skip_damage_before.lock().take_if(|it| it.0 == self.id);
            let last_epoch = remote.end.checked_sub(1).and_then(|last| self.log.epoch_of(last));
            let done = RemoteLog { last_epoch, is_restoring: false, ..remote.clone() };
            return self.commit_state(done).await.map(|()| true);
        }
        self.tier.metadata.image().check_restore_space(self.id)?;
        let RemoteBatches { batches, aborted } = match position.max(remote.start) {
            from if from < remote.end => self.read_copy(from).await?,
            _ => RemoteBatches::gap(position..remote.end),
        };
        let options = ProduceOptions {
            leader_epoch: Some(self.status.leader_epoch),
            ..ProduceOptions::new(Acks::All, Instant::now() + CLUSTER_TIMEOUT)
        };
        let (replicas, mut tickets) = (&self.tier.replicas, Vec::new());
        for batch in committed_batches(position, &batches, &aborted).map_err(unavailable)? {
            tickets.push(
                replicas.produce(&self.topic.name, self.id.index, batch, options.clone()).await?,
            );
        }
        for ticket in tickets {
            ticket.wait().await?;
        }
        Ok(true)
    }

    /// Damage stops the download. Skipping it would restore outdated values of its keys.
    async fn read_copy(&self, from: Offset) -> Result<RemoteBatches> {
        let (bucket, remote) = (&self.tier.bucket, &*self.remote);
        let error = match bucket.read(self.id, remote, from..remote.end, BLOCK_BYTES).await {
            Err(error) if error.reason == ErrorReason::RemoteObjectCorrupt => error,
            result => return result,
        };
        let until = match bucket.find_entry(self.id, remote, from, |_| true).await {
            Err(other) if other.reason != error.reason => return Err(other),
            entry => entry.ok().flatten().map_or(remote.end, |entry| entry.span.until),
        };
        if self.tier.skip_damage_before.lock().is_some_and(|it| it.0 == self.id && until <= it.1) {
            // The damaged copy is replaced after the download.
            self.commit_state(RemoteLog { copy: CopyState::Outdated, ..remote.clone() }).await?;
            tracing::warn!(offsets = ?(from..until), "discarding damaged records of the schema registry");
            return Ok(RemoteBatches::gap(self.status.log_end..until));
        }
        let earlier = if self.topic.name == ottla_proto::SCHEMAS_TOPIC {
            ""
        } else {
            " and all earlier ones"
        };
        let message = format!(
            "{}. Recover it, or discard its records{earlier} with `ottla topic \
             delete-records {} --partition {} --before {until}`",
            error.message, self.topic.name, self.id.index
        );
        Err(ApiError::new(error.reason, message))
    }
}
