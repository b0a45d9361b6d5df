//! Checks a partition's objects. It bypasses the cache, which could hide damage.

use crate::Result;
use crate::bucket::Bucket;
use crate::core::manifest::{Entry, entries_from};
use crate::core::names::{self, Kind};
use futures::{StreamExt as _, stream};
use ottla_commitlog::format::{batch_headers, check_batch};
use ottla_metadata::records::RemoteLog;
use ottla_proto::v1::{ErrorReason, VerifyBucketResponse};
use ottla_proto::{Offset, PartitionId};

const CONCURRENT_OBJECTS: usize = 8;

impl Bucket {
    /// Checks some objects from an offset on: a page, or only a few if `deep`.
    ///
    /// # Errors
    /// The bucket is unavailable. Damage is no error, but part of the response.
    pub async fn verify(
        &self,
        id: PartitionId,
        log: &RemoteLog,
        offset: Offset,
        deep: bool,
    ) -> Result<VerifyBucketResponse> {
        let mut response = VerifyBucketResponse::default();
        let Some(summary) = log.manifest else { return Ok(response) };
        let (from, mut problems) = (offset.max(log.start), Vec::new());
        let mut note = |span: (Offset, Offset), error: ottla_proto::ApiError| match error.reason {
            ErrorReason::RemoteObjectCorrupt => {
                self.note_damage(id, span.0.max(log.start), &error);
                problems.push(format!("offsets {} to {}: {}", span.0, span.1 - 1, error.message));
                Ok(())
            }
            _ => Err(error),
        };
        let (entries, mut until) = match self.load_manifest(id, summary).await {
            Err(error) => note((log.start, log.end), error).map(|()| (Vec::new(), log.end))?,
            Ok(manifest) => match entries_from(&manifest.pages, from).first() {
                None => (manifest.tail, log.end),
                Some(page) => match self.load_page(id, *page).await {
                    Ok(entries) => (entries, page.span.until),
                    Err(error) => note((page.span.from, page.span.until), error)
                        .map(|()| (Vec::new(), page.span.until))?,
                },
            },
        };
        let mut entries =
            Vec::from_iter(entries_from(&entries, from).iter().filter_map(|it| it.below(log.end)));
        if deep && entries.len() > CONCURRENT_OBJECTS {
            entries.truncate(CONCURRENT_OBJECTS);
            until = entries[CONCURRENT_OBJECTS - 1].span.until;
        }
        let check = |entry| async move { (entry, self.verify_object(id, entry, deep).await) };
        let mut checks = stream::iter(entries).map(check).buffered(CONCURRENT_OBJECTS);
        while let Some((Entry { span, .. }, result)) = checks.next().await {
            response.objects += 1;
            response.bytes += span.bytes;
            result.or_else(|error| note((span.from, span.until), error))?;
        }
        let resume_offset = (until < log.end).then_some(until);
        Ok(VerifyBucketResponse { problems, resume_offset, ..response })
    }

    async fn verify_object(&self, id: PartitionId, entry: Entry, deep: bool) -> Result<()> {
        let index = self.load_index(id, entry).await?;
        for block in index.blocks.iter().filter(|_| deep) {
            let bytes = self
                .load_block(id, entry, *block)
                .await
                .inspect_err(|error| self.note_damage(id, block.span.until - 1, error))?;
            let checked =
                batch_headers(&bytes).try_for_each(|it| check_batch(&bytes[it?.1]).map(drop));
            let name = || names::object(id, entry.id, Kind::Records);
            checked.map_err(|error| self.corrupt(&name(), &error.to_string()))?;
        }
        Ok(())
    }
}
