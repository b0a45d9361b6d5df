//! Remembers the damage that reads have found in the bucket, until it is repaired or deleted.

use crate::Result;
use crate::bucket::Bucket;
use crate::core::manifest::entries_from;
use crate::tier::Tier;
use ottla_metadata::records::RemoteLog;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Offset, PartitionId};
use tokio::time::sleep;

/// About 20 kB. Checking one again downloads at most a block.
const MAX_OFFSETS: usize = 64;

pub(crate) async fn run(tier: &Tier) {
    loop {
        sleep(tier.catalog_interval()).await;
        tier.check_damage().await;
    }
}

impl Tier {
    /// Returns the first known damage of each partition that a new read does not disprove.
    pub async fn check_damage(&self) -> Vec<(PartitionId, String)> {
        let (known, mut remaining) = (self.bucket.damage.lock().clone(), Vec::new());
        for ((id, offset), problem) in known {
            if remaining.last().is_some_and(|(last, _)| *last == id) {
                continue;
            }
            match self.bucket.probe(id, &self.metadata.image().remote.log(id), offset).await {
                Ok(()) => drop(self.bucket.damage.lock().remove(&(id, offset))),
                Err(_) => remaining.push((id, problem)),
            }
        }
        remaining
    }
}

impl Bucket {
    pub(crate) fn note_damage(&self, id: PartitionId, offset: Offset, error: &ApiError) {
        let mut damage = self.damage.lock();
        if error.reason == ErrorReason::RemoteObjectCorrupt && damage.len() < MAX_OFFSETS {
            damage.insert((id, offset), error.message.clone());
        }
    }

    /// Reads the block of an offset, if the log still has one. The cache could hide damage.
    async fn probe(&self, id: PartitionId, log: &RemoteLog, offset: Offset) -> Result<()> {
        let offset = offset.max(log.start);
        let Some(summary) = log.manifest.filter(|_| offset < log.end) else { return Ok(()) };
        let manifest = self.load_manifest(id, summary).await?;
        let entries = match entries_from(&manifest.pages, offset).first() {
            Some(page) => self.load_page(id, *page).await?,
            None => manifest.tail,
        };
        if let Some(&entry) = entries_from(&entries, offset).first()
            && let Some(&block) = self.load_index(id, entry).await?.blocks_from(offset).first()
        {
            self.load_block(id, entry, block).await?;
        }
        Ok(())
    }
}
