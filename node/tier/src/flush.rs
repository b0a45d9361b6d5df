//! Uploads records before they are due.

use crate::progress::upload_target;
use crate::{Result, Tier, catalog, owner};
use ottla_proto::{Offset, PartitionId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Tier {
    /// Repeats a failed check of the bucket, which may have recovered since.
    ///
    /// # Errors
    /// The bucket is not this cluster's, or is unavailable.
    pub async fn check_writable(&self) -> Result<()> {
        if self.verified_claim().is_err() {
            let claim = owner::check(self).await?;
            *self.claim.lock() = Ok(claim);
        }
        Ok(())
    }

    /// Uploads the committed records of the partitions that this node leads. Returns each partition,
    /// with the reason if some of its records are not in the bucket at the deadline.
    pub async fn flush_logs(&self, deadline: Instant) -> Vec<(PartitionId, Option<String>)> {
        let (image, mut targets) = (self.metadata.image(), Vec::new());
        let tiered = image.topics.values().filter(|topic| topic.uploads());
        for (id, _) in tiered.flat_map(|topic| image.partitions_of(topic.id)) {
            let Some((status, log)) = self.replicas.led_log(id) else { continue };
            let end = upload_target(&status);
            let mut all = self.progress.lock();
            let progress = all.entry(id).or_default();
            (progress.flush_until, progress.retry_at) = (end, None);
            targets.push((id, log.last_stable_offset(end), end));
        }
        let is_failing = |id| {
            self.progress
                .lock()
                .get(&id)
                .is_none_or(|it| it.is_stalled() && it.retry_at > Some(Instant::now()))
        };
        while Instant::now() < deadline
            && targets
                .iter()
                .any(|&(id, stable, _)| self.uploaded_end(id) < stable && !is_failing(id))
        {
            sleep(POLL_INTERVAL).await;
        }
        let outcome = |(id, stable, end): (PartitionId, Offset, Offset)| {
            let uploaded = self.uploaded_end(id);
            let error =
                self.progress.lock().get(&id).map(|it| it.error.clone()).unwrap_or_default();
            let is_unconfirmed =
                self.replicas.led_log(id).is_some_and(|(it, _)| it.high_watermark < end);
            let cause = match &*error {
                _ if uploaded >= stable => "a transaction is open",
                "" if is_unconfirmed => "the new leader waits for enough in-sync replicas",
                "" => "the upload continues",
                error => error,
            };
            (
                id,
                (uploaded < end).then(|| {
                    format!("offsets {uploaded} to {} are not uploaded: {cause}", end - 1)
                }),
            )
        };
        targets.into_iter().map(outcome).collect()
    }

    fn uploaded_end(&self, id: PartitionId) -> Offset {
        let local_start = self.replicas.led_log(id).map_or(0, |(status, _)| status.local_start);
        self.metadata.image().remote.log(id).end.max(local_start)
    }

    /// Stores a catalog with all uploads that were committed before the call.
    ///
    /// # Errors
    /// The bucket or the controller is unavailable.
    pub async fn flush_catalog(&self) -> Result<()> {
        self.current_image().await?;
        catalog::write(self, self.verified_claim()?).await
    }
}
