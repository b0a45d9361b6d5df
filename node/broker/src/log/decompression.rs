//! Limits concurrent decompression.

use super::payload;
use bytes::Bytes;
use ottla_commitlog::AbortedTxn;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, Offset};
use std::sync::Arc;
use tokio::sync::Semaphore;

#[derive(Clone)]
pub(crate) struct Decompression {
    jobs: Arc<Semaphore>,
    /// Readers queue here first, so that a write waits for no more than the running jobs.
    readers: Arc<Semaphore>,
}

impl Decompression {
    pub(crate) fn new(jobs: usize) -> Self {
        Self { jobs: Arc::new(Semaphore::new(jobs)), readers: Arc::new(Semaphore::new(jobs)) }
    }

    /// Like [`Self::run`], behind all writes.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let _turn = self.readers.acquire().await;
        self.run(work).await
    }

    /// Runs `work` on a blocking thread once a permit is free.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let internal = |error: &dyn std::fmt::Display| {
            ApiError::new(ErrorReason::Internal, format!("failed to decompress records: {error}"))
        };
        let _permit = self.jobs.acquire().await.map_err(|closed| internal(&closed))?;
        ottla_host::blocking(work).await.map_err(|error| internal(&error))
    }

    /// Runs [`payload::records`], under the limit if any batch is compressed: even a small one can
    /// be expensive to decompress.
    pub(crate) async fn records(
        &self,
        (batches, aborted): (Bytes, Vec<AbortedTxn>),
        from: Offset,
        limit: payload::DecodeLimits,
    ) -> Result<(Vec<v1::ConsumedRecord>, Offset), ApiError> {
        if !payload::is_compressed(&batches) {
            return payload::records(&batches, &aborted, from, limit);
        }
        self.read(move || payload::records(&batches, &aborted, from, limit)).await?
    }
}
