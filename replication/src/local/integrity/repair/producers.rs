//! Derives a log's producer state again, starting from another replica's.

use super::{Job, RepairError, on_disk};
use crate::core::repair::may_start_at;
use bytes::Bytes;
use ottla_proto::Offset;
use std::sync::Arc;

impl Job<'_> {
    pub(super) async fn repair_producers(mut self) -> Result<(), RepairError> {
        let (start, state) = self.fetch_producers().await?;
        let is_copied = !state.is_empty();
        self.delete_before(start).await?;
        let (log, stop) = (Arc::clone(self.log), self.context.stop.clone());
        let repair = move || {
            log.repair_producers(start, &state, &|| stop.is_cancelled()).inspect_err(|error| {
                log.note_corruption(error);
            })
        };
        on_disk(repair).await?.then_some(()).ok_or(RepairError::Interrupted)?;
        tracing::warn!(
            partition = self.context.name(self.partition.id),
            "rebuilt the producer state"
        );
        self.context.integrity.lock().repairs += u64::from(is_copied);
        Ok(())
    }

    /// An offset from which the log can start, and the producer state there. The state is empty if no
    /// other replica has it either.
    async fn fetch_producers(&mut self) -> Result<(Offset, Bytes), RepairError> {
        let start = self.log.bounds().start;
        // If the other replica has evicted more records, this one can too.
        let (uploaded_to, committed) =
            (self.uploaded_to(), self.partition.committed().unwrap_or(0));
        let mut fallback = Ok((start, Bytes::new()));
        for node in self.witnesses() {
            match self.copies.producers(node, start).await {
                Some((_, state)) if state.is_empty() => {}
                Some((at, state)) if may_start_at(at, start, uploaded_to, committed) => {
                    return Ok((at, state));
                }
                Some(_) => fallback = Err(RepairError::Interrupted),
                None => fallback = Err(RepairError::NoResponse),
            }
        }
        fallback
    }
}
