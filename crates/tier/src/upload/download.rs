//! Brings a restored, compacted partition back to disk. It cannot be read from the bucket: once
//! compaction had removed a later tombstone, the key's old value there would count again.

use super::partition::Partition;
use crate::Result;
use crate::bucket::unavailable;
use crate::core::object::BLOCK_BYTES;
use crate::tier::CLUSTER_TIMEOUT;
use ottla_metadata::records::RemoteLog;
use ottla_mirror::committed_batches;
use ottla_proto::v1::ErrorReason;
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
            let claim = self.tier.metadata.image().remote.claim;
            let claim = claim.ok_or_else(|| unavailable("the bucket is not claimed"))?;
            let done =
                RemoteLog { version: remote.version + 1, is_restoring: false, ..remote.clone() };
            return self.commit(claim, done).await.map(|()| true);
        }
        let offsets = position.max(remote.start)..remote.end;
        let read = self.tier.bucket.read(self.id, remote, offsets, BLOCK_BYTES).await;
        let RemoteBatches { batches, aborted } = read.inspect_err(|error| {
            if error.reason == ErrorReason::RemoteObjectCorrupt {
                tracing::error!(partition = %self.id, %error, "cannot restore a compacted partition");
            }
        })?;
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
}
