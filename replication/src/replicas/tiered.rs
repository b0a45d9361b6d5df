//! Requests for offsets below the local log, and what uploads need of a partition.

use super::isolation::Found;
use super::{Replicas, fetched, out_of_range};
use crate::api::{FetchOptions, Fetched, Isolation, OffsetPosition};
use crate::core::ReplicaStatus;
use crate::local::maintenance;
use crate::local::state::partition::Partition;
use crate::remote::RemoteBatches;
use futures::FutureExt as _;
use ottla_commitlog::{Held, Log};
use ottla_metadata::image::Image;
use ottla_metadata::records::{RemoteLog, Tiering};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a request waits for the bucket. Shorter than nodes wait for each other.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(4);

impl Replicas {
    /// The status and the log of a partition that this node leads.
    #[must_use]
    pub fn led_log(&self, id: PartitionId) -> Option<(ReplicaStatus, Arc<Log>)> {
        let partition = self.context.partition(id)?;
        Some((partition.leading()?, Arc::clone(partition.log()?)))
    }

    /// The records of a partition that work queues need.
    #[must_use]
    pub fn held(&self, id: PartitionId) -> Option<Held> {
        maintenance::held(&self.context, id)
    }

    /// See [`crate::RemoteStorage::downloads`].
    #[must_use]
    pub fn downloads(&self) -> Option<watch::Receiver<()>> {
        self.context.remote.as_ref().map(|storage| storage.downloads())
    }

    /// Returns the leader's status if a fetch would wait for the bucket, and starts the download.
    #[must_use]
    pub fn awaits_download(
        &self,
        id: PartitionId,
        offset: Offset,
        max_bytes: usize,
    ) -> Option<ReplicaStatus> {
        let partition = self.context.partition(id)?;
        let status = partition.leading().filter(|status| status.is_remote(offset))?;
        let remote = partition.remote().filter(|remote| offset < remote.end)?;
        let read =
            self.context.storage().ok()?.read(id, &remote, offset..status.local_start, max_bytes);
        tokio::task::unconstrained(read).now_or_never().is_none().then_some(status)
    }

    /// Serves a fetch for which the local log has reported `OFFSET_OUT_OF_RANGE`.
    pub(super) async fn fetch_remote(
        &self,
        target: &Partition,
        options: FetchOptions<'_>,
        end: Offset,
        status: &ReplicaStatus,
    ) -> Result<Fetched, ApiError> {
        let FetchOptions { offset, max_bytes, isolation, .. } = options;
        // In this order, the remote log covers every eviction that the local start reflects.
        let local_start = target.log().map_or(0, |log| log.bounds().start);
        let remote = target.remote().unwrap_or_default();
        let start = remote.log_start(local_start);
        if !(start..local_start).contains(&offset) {
            let name = self.context.name(target.id);
            return Err(out_of_range(&name, offset, start, status.high_watermark.max(start)));
        }
        let RemoteBatches { batches, mut aborted } = if offset < remote.end {
            self.download(
                target.id,
                &remote,
                self.context.storage()?.read(target.id, &remote, offset..local_start, max_bytes),
            )
            .await
            .map_err(|error| error.with("local_start_offset", local_start))?
        } else {
            RemoteBatches::gap(offset..local_start)
        };
        if isolation == Isolation::ReadUncommitted {
            aborted.clear();
        }
        // Everything that was uploaded is committed and stable.
        let high_watermark = status.high_watermark.max(local_start);
        let status = ReplicaStatus { high_watermark, ..*status };
        Ok(fetched(Found { batches, aborted }, end.max(local_start), &status))
    }

    /// Completes a lookup with the evicted records. `local` is the result of the local log, which
    /// must be searched first so that an eviction in between hides nothing.
    pub(super) async fn find_remote(
        &self,
        target: &Partition,
        position: OffsetPosition,
        local: Option<(Offset, i64)>,
    ) -> Result<Option<(Offset, i64)>, ApiError> {
        let local_start = target.log().map_or(0, |log| log.bounds().start);
        let Some(remote) = target.remote() else { return Ok(local) };
        let (id, offsets) = (target.id, remote.start..local_start.min(remote.end));
        let Some(summary) = remote.manifest.filter(|_| !offsets.is_empty()) else {
            return Ok(local.map(|(offset, timestamp)| (offset.max(remote.start), timestamp)));
        };
        let newest = summary.max_timestamp;
        let timestamp = match position {
            OffsetPosition::Timestamp(timestamp) if timestamp <= newest => timestamp,
            OffsetPosition::MaxTimestamp if local.is_none_or(|(_, it)| it <= newest) => {
                match summary.oldest.from < remote.start {
                    true => {
                        let live = self
                            .download(id, &remote, self.context.storage()?.max_time(id, &remote))
                            .await?;
                        local.map_or(live, |(_, it)| it.max(live))
                    }
                    false => newest,
                }
            }
            // Queues ask for the log start, which must not depend on the bucket.
            OffsetPosition::Offset(from) if from <= offsets.start => {
                return Ok(Some((offsets.start, summary.oldest.first_timestamp)));
            }
            OffsetPosition::Offset(from) if from < offsets.end => {
                let timestamp = self
                    .download(
                        target.id,
                        &remote,
                        self.context.storage()?.time_near(id, &remote, from),
                    )
                    .await?;
                return Ok(Some((from, timestamp)));
            }
            _ => return Ok(local),
        };
        Ok(self
            .download(
                target.id,
                &remote,
                self.context.storage()?.find_time(id, &remote, offsets, timestamp),
            )
            .await?
            .or(local))
    }

    /// Deletes a tiered partition's remote records below an offset.
    pub(super) async fn raise_remote_start(
        &self,
        id: PartitionId,
        status: &ReplicaStatus,
        start: Offset,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let is_done = |image: &Arc<Image>| {
            image.topics.get(&id.topic).is_none_or(|topic| topic.tiering() == Tiering::Off)
                || image.remote.log(id).start >= start
        };
        let newest = Arc::clone(&self.context.cluster.images().borrow());
        if !is_done(&newest) {
            self.context.storage()?.raise_start(id, status.leader_epoch, start, deadline).await?;
        } else if newest.remote.logs.get(&id).is_none() {
            return Ok(());
        }
        // The partition's actor must know the new start before the caller does.
        let late = |_| ApiError::new(R::RequestTimedOut, "the new log start is not applied yet");
        timeout_at(deadline, self.images().wait_for(is_done)).await.map(drop).map_err(late)
    }

    /// Waits for the bucket. An object is corrupt only if the current metadata still names it.
    async fn download<T>(
        &self,
        id: PartitionId,
        remote: &RemoteLog,
        download: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let deadline = Instant::now() + DOWNLOAD_TIMEOUT;
        let retry = |message| ApiError::new(R::RemoteStorageUnavailable, message);
        match timeout_at(deadline, download).await {
            Ok(Err(error)) if error.reason == R::RemoteObjectCorrupt => {
                let image = self.context.cluster.current_image(deadline).await;
                let is_current = image.is_ok_and(|it| *it.remote.log(id) == *remote);
                Err(if is_current { error } else { retry("the partition's objects have changed") })
            }
            Ok(result) => result,
            Err(_) => Err(retry("the bucket has not responded yet")),
        }
    }
}
