//! Replaces a partition's oldest object with one that lacks the records below the log start.

use super::partition::Partition;
use crate::Result;
use crate::bucket::unavailable;
use crate::core::erasure::without_deleted;
use crate::core::manifest::{Entry, entries_from};
use crate::core::object::select;
use ottla_host::blocking;
use ottla_metadata::records::RemoteLog;
use ottla_proto::Offset;
use tokio::sync::Semaphore;

impl Partition {
    pub(super) async fn trim(&self, memory: &Semaphore) -> Result<()> {
        let (claim, bucket) = (self.tier.verified_claim()?, &self.tier.bucket);
        let mut manifest = self.manifest().await?;
        if let Some(page) = manifest.pages.first_mut() {
            let all = bucket.page(self.id, *page).await?;
            let mut entries = entries_from(&all, self.remote.start).to_vec();
            self.trim_first(&mut entries, memory).await?;
            *page = self.put_page(&entries).await?;
        } else {
            self.trim_first(&mut manifest.tail, memory).await?;
        }
        self.publish(claim, manifest, RemoteLog::clone(&self.remote)).await
    }

    async fn trim_first(&self, entries: &mut [Entry], memory: &Semaphore) -> Result<()> {
        let (bucket, start) = (&self.tier.bucket, self.remote.start);
        let lacks_start = || unavailable(format!("no object has offset {start}"));
        let old = entries.first_mut().ok_or_else(lacks_start)?;
        let bytes = old.span.bytes.min(bucket.options.upload_buffer_bytes);
        let _memory = memory.acquire_many(bytes as u32).await;
        let (name, mut builder) = self.new_object(start);
        let index = bucket.load_index(self.id, *old).await?;
        for block in index.blocks_from(start).iter().filter(|it| it.span.from < old.span.until) {
            let batches = bucket.load_block(self.id, *old, *block).await.inspect_err(|error| {
                bucket.note_damage(self.id, block.span.from.max(start), error);
            })?;
            let pushed = blocking(move || {
                let (live, _) = select(&batches, &(start..Offset::MAX), usize::MAX);
                builder.push(without_deleted(live, start));
                builder
            });
            builder = pushed.await.map_err(|lost| unavailable(lost.to_string()))?;
        }
        let aborted = index.aborted(&(start..builder.until));
        let (new, parts) = builder.finish(&aborted).ok_or_else(lacks_start)?;
        bucket.put(&name, parts).await?;
        *old = new.below(old.span.until).ok_or_else(lacks_start)?;
        Ok(())
    }
}
