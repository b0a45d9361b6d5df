//! Allocates producer ids from blocks that the controller grants. Blocks are not persisted, so the
//! ids left at shutdown are never used.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_coordinator::transaction::ProducerIdSource;
use ottla_metadata::Metadata;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::ops::Range;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(crate) struct ProducerIds {
    metadata: Metadata,
    /// Locked while a new block is requested, so that waiters share it.
    block: Mutex<Range<i64>>,
}

impl ProducerIds {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self { metadata, block: Mutex::new(0..0) }
    }

    /// Returns a unique id. Fails if no controller grants a block by `deadline`, or with
    /// `FEATURE_LEVEL_TOO_LOW`.
    pub(crate) async fn allocate(&self, deadline: Instant) -> Result<i64, ApiError> {
        let waiting = tokio::time::timeout_at(deadline, self.block.lock());
        let mut block = waiting.await.map_err(|_| timed_out())?;
        loop {
            if let Some(id) = block.next() {
                return Ok(id);
            }
            *block = self.metadata.allocate_producer_ids(deadline).await?;
        }
    }
}

impl ProducerIdSource for ProducerIds {
    fn next(&self, deadline: Instant) -> BoxFuture<'_, Result<i64, ApiError>> {
        self.allocate(deadline).boxed()
    }
}

fn timed_out() -> ApiError {
    let message = "timed out waiting for producer ids from the controller";
    ApiError::new(ErrorReason::ControllerNotAvailable, message)
}
