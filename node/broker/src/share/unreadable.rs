//! Jobs whose records the bucket cannot serve. They are postponed, so that other jobs continue.

use super::{Acknowledgement, AcquiredRecord, Verdict};
use crate::log::{FetchParams, Partitions};
use ottla_coordinator::share::UNREADABLE_PREFIX;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The backoff of a job grows with the duration of the outage.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(15);

struct Outage {
    error: ApiError,
    local_start: Offset,
    since: Instant,
}

/// The partitions whose evicted records are unavailable. One task waits for each, instead of every job.
#[derive(Default)]
pub(super) struct Outages(Mutex<BTreeMap<PartitionId, Outage>>);

pub(super) fn is_unreadable(error: &ApiError) -> bool {
    matches!(error.reason, R::RemoteStorageUnavailable | R::RemoteObjectCorrupt)
}

impl Outages {
    /// Runs a read, or fails immediately if it would wait for the bucket in vain.
    pub(super) async fn guard<T>(
        self: &Arc<Self>,
        partitions: &Partitions,
        (id, offset): (PartitionId, Offset),
        read: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let image = partitions.metadata.image();
        if image.remote.restoring.contains(&id) {
            return Err(ApiError::new(
                R::RemoteStorageUnavailable,
                "its partition is being restored",
            ));
        }
        if let Some(outage) = self.0.lock().get(&id).filter(|it| offset < it.local_start) {
            return Err(outage.error.clone());
        }
        let error = match read.await {
            Err(error) if error.reason == R::RemoteStorageUnavailable => error,
            result => return result,
        };
        let local_start = error.metadata.get("local_start_offset").and_then(|it| it.parse().ok());
        let outage = Outage {
            error: error.clone(),
            local_start: local_start.unwrap_or(offset + 1),
            since: Instant::now(),
        };
        if let Some(topic) = image.topics.get(&id.topic)
            && self.0.lock().insert(id, outage).is_none()
        {
            let probe = FetchParams::committed(&topic.name, id.index, offset, 1, Duration::ZERO);
            let (outages, partitions) = (Arc::clone(self), partitions.clone());
            tokio::spawn(async move {
                while let Err(ApiError { reason: R::RemoteStorageUnavailable, .. }) =
                    partitions.fetch(&probe, async { Ok(()) }).await
                {
                    sleep(MIN_BACKOFF).await;
                }
                outages.0.lock().remove(&id);
            });
        }
        Err(error)
    }

    /// Returns a job without counting its delivery.
    pub(super) fn postpone(&self, record: AcquiredRecord, error: &ApiError) -> Acknowledgement {
        let lasted =
            self.0.lock().get(&record.partition).map_or(MAX_BACKOFF, |it| it.since.elapsed());
        let verdict =
            Verdict::Return((lasted / 4).clamp(MIN_BACKOFF, MAX_BACKOFF).as_millis() as u64);
        Acknowledgement {
            record,
            verdict,
            lease_ms: None,
            cause: format!("{UNREADABLE_PREFIX}{}", error.message),
        }
    }
}
