//! Repairs damage below the purge horizon from replicas that are compacted less.
//!
//! Their batches may have records whose tombstones this log has purged, so the log first gets those
//! tombstones back. It is replaced from the horizon down to the damage, a segment at a time, and
//! each segment lowers the horizon. In this order, no record returns before its tombstone.

use super::{Appended, Job, RepairError, Source};
use ottla_commitlog::Repair;
use ottla_proto::Offset;
use parking_lot::Mutex;
use std::sync::Arc;

impl Job<'_> {
    /// Lowers the purge horizon until the batches of `sources` fit at `missing`. Returns whether
    /// that has repaired the segment of `missing` too.
    pub(super) async fn refetch(
        &mut self,
        missing: Offset,
        sources: &[Source],
    ) -> Result<bool, RepairError> {
        // A new replica has yet to copy its leader's log up to the horizon.
        if self.log.purge_horizon() > self.log.bounds().end {
            return Err(RepairError::Interrupted);
        }
        let mut horizon = self.log.purge_horizon();
        while horizon > missing {
            let repair = self.start(horizon - 1).await?;
            let has_damage = repair.lock().remaining().is_some_and(|it| it.contains(&missing));
            self.copy_until(&repair, missing).await?;
            self.copy_purged(&repair, horizon, sources).await?;
            self.copy_until(&repair, Offset::MAX).await?;
            self.finish(repair).await?;
            let lowered = self.log.purge_horizon();
            let partition = self.context.name(self.partition.id);
            tracing::info!(partition, horizon, lowered, "restored purged tombstones for a repair");
            if has_damage || lowered >= horizon || Some(lowered) <= self.compacted_to {
                return Ok(has_damage);
            }
            horizon = lowered;
        }
        Ok(false)
    }

    /// Copies the next offsets below `horizon` from `sources`, even if the log can read its own.
    async fn copy_purged(
        &mut self,
        repair: &Arc<Mutex<Repair>>,
        horizon: Offset,
        sources: &[Source],
    ) -> Result<(), RepairError> {
        let Some(from) = repair.lock().remaining().map(|it| it.start) else { return Ok(()) };
        'offsets: loop {
            let Some(wanted) = repair.lock().remaining().filter(|it| it.start < horizon) else {
                repair.lock().lower_purge_horizon(from);
                return Ok(());
            };
            for &source in sources {
                let is_in_sync = self.is_in_sync_with(source, wanted.end);
                if let Some(response) = self.copies.batches(source, wanted.clone()).await
                    && self.append(repair, &wanted, (source, response), is_in_sync, 0).await?
                        == Appended::Batches
                {
                    continue 'offsets;
                }
            }
            return Err(RepairError::UnfitCopy { offset: wanted.start, sources: sources.to_vec() });
        }
    }
}
