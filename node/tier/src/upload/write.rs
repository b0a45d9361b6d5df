//! Writes a partition's objects and manifest, and commits them.

use super::partition::Partition;
use crate::Result;
use crate::bucket::unavailable;
use crate::core::encode;
use crate::core::erasure::without_deleted;
use crate::core::manifest::{Entry, Manifest};
use crate::core::names::{self, Kind};
use crate::core::object::{BLOCK_BYTES, ObjectBuilder, read_block};
use ottla_commitlog::{Log, LogError};
use ottla_host::blocking;
use ottla_metadata::records::{BucketClaim, ObjectId, RemoteLog};
use ottla_proto::Offset;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A read of the log returns few bytes at the end of a segment, so blocks are limited too.
const MAX_BLOCKS: usize = 4096;

impl Partition {
    /// Uploads the next object. Returns false if no whole batch is stable yet.
    pub(super) async fn upload(&self, memory: &Semaphore) -> Result<bool> {
        let claim = self.tier.verified_claim()?;
        let (from, mut manifest) = (self.situation().upload_from(), self.manifest().await?);
        if self.remote.manifest.is_some() && from > self.remote.end {
            let (partition, missing) = (self.id, self.remote.end..from);
            tracing::warn!(%partition, ?missing, "retention deleted records before their upload");
        }
        let Some(end) = self.append(&mut manifest, from, self.pending_bytes, memory).await? else {
            return Ok(false);
        };
        let start = self.remote.log_start(from);
        self.publish(claim, manifest, self.uploaded(start, end)).await.map(|()| true)
    }

    /// Uploads the whole local log, and then replaces the previous copy.
    pub(super) async fn recopy(&self, memory: &Semaphore) -> Result<()> {
        let (claim, start) = (self.tier.verified_claim()?, self.status.local_start);
        let (mut manifest, mut end, bytes) = (Manifest::default(), start, self.log.size_bytes());
        while let Some(next) = self.append(&mut manifest, end, bytes, memory).await? {
            end = next;
        }
        self.publish(claim, manifest, self.uploaded(start, end)).await
    }

    /// Stores an empty manifest, which garbage collection removes.
    pub(super) async fn probe(&self) -> Result<()> {
        self.tier.verified_claim()?;
        self.tier.bucket.put_manifest(self.id, self.new_id(), &Manifest::default()).await.map(drop)
    }

    pub(super) async fn rewrite(&self) -> Result<()> {
        let claim = self.tier.verified_claim()?;
        self.publish(claim, self.manifest().await?, RemoteLog::clone(&self.remote)).await
    }

    fn uploaded(&self, start: Offset, end: Offset) -> RemoteLog {
        let last_epoch = end.checked_sub(1).and_then(|last| self.log.epoch_of(last));
        RemoteLog {
            start,
            end,
            last_epoch,
            uploaded_at_ms: self.tier.metadata.clock().now_ms(),
            truncations: self.remote.truncations.clone(),
            ..RemoteLog::default()
        }
    }

    fn new_id(&self) -> ObjectId {
        ObjectId { version: self.remote.version + 1, nonce: rand::random() }
    }

    pub(super) async fn manifest(&self) -> Result<Manifest> {
        let Some(summary) = self.remote.manifest else { return Ok(Manifest::default()) };
        let mut manifest = Manifest::clone(&*self.tier.bucket.manifest(self.id, summary).await?);
        let end = self.remote.end;
        while let Some(page) = manifest.pages.pop_if(|page| page.span.until > end) {
            if page.span.from < end {
                manifest.tail = self.tier.bucket.page(self.id, page).await?.to_vec();
            }
        }
        manifest.tail = manifest.tail.iter().filter_map(|entry| entry.below(end)).collect();
        manifest.trim(self.remote.start);
        Ok(manifest)
    }

    /// Uploads an object of at most about `bytes`, and adds it to the manifest. Returns its end.
    async fn append(
        &self,
        manifest: &mut Manifest,
        from: Offset,
        bytes: u64,
        memory: &Semaphore,
    ) -> Result<Option<Offset>> {
        let bucket = &self.tier.bucket;
        let limit = bucket.object_bytes();
        let _memory = memory.acquire_many(bytes.min(limit) as u32).await;
        let (name, builder) = self.new_object(from);
        let (log, end) = (Arc::clone(&self.log), self.stable_end);
        let pacer = self
            .tier
            .replicas
            .pacer(self.id)
            .ok_or_else(|| unavailable("the partition has moved".to_owned()))?;
        let built =
            blocking(move || build(&log, &pacer, builder, end, limit).map_err(|it| it.to_string()));
        let built = built.await.map_err(|lost| lost.to_string()).flatten();
        let built = built.map_err(|error| unavailable(format!("cannot read the log: {error}")))?;
        let Some((entry, parts)) = built else { return Ok(None) };
        bucket.put(&name, parts).await?;
        manifest.tail.push(entry);
        if let Some(entries) = manifest.take_full_tail() {
            manifest.pages.push(self.put_page(&entries).await?);
        }
        Ok(Some(entry.span.until))
    }

    /// The name and the builder of an object of records.
    pub(super) fn new_object(&self, from: Offset) -> (String, ObjectBuilder) {
        let (id, cipher) = (self.new_id(), self.tier.bucket.keys().cipher(rand::random()));
        let name = names::object(self.id, id, Kind::Records);
        (name.clone(), ObjectBuilder::new(id, name, cipher, from))
    }

    pub(super) async fn put_page(&self, entries: &[Entry]) -> Result<Entry> {
        let (bucket, id) = (&self.tier.bucket, self.new_id());
        let (name, cipher) =
            (names::object(self.id, id, Kind::Page), bucket.keys().cipher(rand::random()));
        let page = Entry::of_page(id, cipher, entries);
        let page = page.ok_or_else(|| unavailable("a page of the manifest is empty"))?;
        bucket.put(&name, cipher.seal((&name, 0), encode(&entries).into()).into()).await?;
        Ok(page)
    }

    /// Stores the manifest, and commits `log` with its summary.
    pub(super) async fn publish(
        &self,
        claim: BucketClaim,
        manifest: Manifest,
        log: RemoteLog,
    ) -> Result<()> {
        let (bucket, id) = (&self.tier.bucket, self.new_id());
        let first_page = match manifest.pages.first() {
            Some(page) => bucket.page(self.id, *page).await?,
            None => Arc::default(),
        };
        let key_id = bucket.put_manifest(self.id, id, &manifest).await?;
        let manifest = manifest.summary((id, key_id), &first_page, log.start);
        self.commit(claim, RemoteLog { version: id.version, manifest, ..log }).await?;
        if let Some(superseded) = self.remote.manifest {
            bucket.evict_manifest(self.id, superseded.id);
        }
        Ok(())
    }
}

/// Reads the batches below `end` into an object of about `limit` bytes. Blocks.
fn build(
    log: &Log,
    pacer: &ottla_replication::Pacer,
    mut builder: ObjectBuilder,
    end: Offset,
    limit: u64,
) -> std::result::Result<Option<(Entry, Vec<bytes::Bytes>)>, LogError> {
    let from = builder.until;
    for _ in 0..MAX_BLOCKS {
        if builder.until >= end || builder.bytes >= limit {
            break;
        }
        let batches = read_block(builder.until, BLOCK_BYTES.min(limit as usize), |from, left| {
            pacer.read_blocking(left, |step| log.read(from, end, step).map(|it| (it, step)))
        })?;
        if batches.is_empty() {
            break;
        }
        let batches = without_deleted(batches, from);
        match log.config().key_index {
            Some(_) => builder.push_indexed(&batches),
            None => builder.push(batches),
        }
    }
    let aborted = log.aborted_transactions(from, builder.until)?;
    Ok(builder.finish(&aborted))
}
