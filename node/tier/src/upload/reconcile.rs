//! After an unclean election, a compacted log may lack records that its copy in the bucket has. The
//! leader downloads them if it can append them. It never replaces that copy.

use super::partition::Partition;
use crate::Result;
use crate::bucket::unavailable;
use ottla_commitlog::format::batch_headers;
use ottla_metadata::records::RemoteLog;
use ottla_proto::v1::ErrorReason;
use ottla_replication::continues;

impl Partition {
    /// Makes the partition read-only for the download.
    pub(super) async fn reconcile(&self) -> Result<()> {
        // An outage of the store must not leave time for writes. `start_download` checks again.
        if matches!(self.is_prefix_of_copy().await, Ok(false)) {
            return Err(unavailable(format!(
                "the bucket has records that an unclean election lost, and they conflict with the \
                 leader's log. The bucket's copy is kept, and uploads have stopped. To discard it, \
                 turn remote.storage.enable of topic `{}` off and on",
                self.topic.name
            )));
        }
        self.commit_state(RemoteLog { is_restoring: true, ..RemoteLog::clone(&self.remote) }).await
    }

    /// Decides whether to download, once clients can no longer write. Returns false until then.
    pub(super) async fn start_download(&self) -> Result<bool> {
        if !self.log.config().mirrored {
            return Ok(false);
        }
        let mut next = RemoteLog::clone(&self.remote);
        if !continues(&self.log, &next) && self.is_prefix_of_copy().await? {
            let (partition, offsets) = (self.id, self.log.bounds().end..next.end);
            tracing::warn!(%partition, ?offsets, "downloading records that the leader lacks");
            // Downloaded records get the leader's epoch.
            next.last_epoch = None;
        } else {
            next.is_restoring = false;
        }
        self.commit_state(next).await.map(|()| true)
    }

    /// Whether appending the rest of the copy to the local log results in the copy's records.
    async fn is_prefix_of_copy(&self) -> Result<bool> {
        let (remote, end) = (&*self.remote, self.log.bounds().end);
        // A download has no transaction markers, so an open transaction would never end.
        if end >= remote.end || self.log.last_stable_offset(end) < end {
            return Ok(false);
        }
        let Some(last) = end.checked_sub(1) else { return Ok(true) };
        let Some(epoch) = self.log.epoch_of(last) else { return Ok(true) };
        // Clients have written since the election.
        if remote.last_epoch.is_some_and(|uploaded| epoch > uploaded) {
            return Ok(false);
        }
        if last < remote.start {
            return Ok(true);
        }
        let batches = match self.tier.bucket.read(self.id, remote, last..remote.end, 1).await {
            // The download reports the damage, if it needs that object.
            Err(error) if error.reason == ErrorReason::RemoteObjectCorrupt => return Ok(true),
            found => found?.batches,
        };
        // A later leader has written other records at offsets that were not committed here.
        let mut headers = batch_headers(&batches).map_while(|it| Some(it.ok()?.0));
        Ok(!headers.any(|it| it.base_offset <= last && it.leader_epoch > epoch))
    }
}
