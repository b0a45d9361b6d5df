//! Reads and writes the bucket's objects: sealed, counted, and with named errors.

use crate::cache::{Cache, Download, Value};
use crate::core::cipher::{Cipher, Keyring, Unreadable};
use crate::core::flow::{ReadRates, upload_timeout};
use crate::core::manifest::{Entry, Manifest};
use crate::core::names::{self, Kind};
use crate::core::object::{Block, Index};
use crate::core::{decode, encode};
use crate::limits::{Throttle, UploadQueue};
use crate::store::{Listing, Response};
use crate::{Result, Store};
use bytes::Bytes;
use futures::FutureExt as _;
use ottla_host::blocking;
use ottla_metadata::records::{ManifestSummary, ObjectId};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The memory that is reserved for a manifest or a page until its size is known.
const LIST_BYTES: usize = 64 * 1024;

pub struct BucketOptions {
    /// For messages.
    pub url: String,
    /// The file with the master keys.
    pub keys: Option<PathBuf>,
    pub cache_bytes: usize,
    pub object_bytes: u64,
    /// The memory for uploads.
    pub upload_buffer_bytes: u64,
    /// In each direction.
    pub max_requests: usize,
    /// 0: no limit.
    pub download_bytes_per_second: u64,
    pub upload_bytes_per_second: u64,
    pub upload_interval: Duration,
    pub delete_delay: Duration,
}

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct Traffic {
    pub uploaded_bytes: AtomicU64,
    pub downloaded_bytes: AtomicU64,
    pub puts: AtomicU64,
    pub gets: AtomicU64,
    pub lists: AtomicU64,
    pub deletes: AtomicU64,
    pub failures: AtomicU64,
    /// Reads that found an object missing or damaged.
    pub corrupt: AtomicU64,
}

pub struct Bucket {
    pub(crate) options: BucketOptions,
    pub(crate) store: Arc<dyn Store>,
    keys: RwLock<Arc<Keyring>>,
    blocks: Arc<Cache>,
    /// Manifests, pages and indexes, which a scan of records must not evict.
    lists: Arc<Cache>,
    pub(crate) downloads: watch::Sender<()>,
    pub traffic: Traffic,
    pub(crate) inbound: Throttle,
    outbound: Throttle,
    uploads: UploadQueue,
    pub(crate) read_rates: Mutex<ReadRates>,
    pub(crate) opened: Instant,
    /// Offsets that could not be read, and why.
    pub(crate) damage: Mutex<BTreeMap<(PartitionId, Offset), String>>,
}

pub(crate) fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(R::RemoteStorageUnavailable, message)
}

/// Whether the store has responded, but the object is missing, damaged or has an unknown key.
pub(crate) fn is_unreadable(error: &ApiError) -> bool {
    error.metadata.contains_key("object")
}

fn read_keys(file: &Path) -> std::result::Result<Keyring, String> {
    let text = std::fs::read(file).map_err(|it| it.to_string()).and_then(ottla_input::decode);
    let keys = text.and_then(|text| Keyring::parse(&text));
    keys.map_err(|error| format!("{}: {error}", file.display()))
}

impl Bucket {
    /// Blocks.
    ///
    /// # Errors
    /// The file with the keys is unreadable or invalid.
    pub fn open(
        store: Arc<dyn Store>,
        options: BucketOptions,
    ) -> std::result::Result<Self, String> {
        let keys = options.keys.as_deref().map(read_keys).transpose()?.unwrap_or_default();
        let (downloads, quarter) = (watch::Sender::new(()), options.cache_bytes / 4);
        Ok(Self {
            inbound: Throttle::new(options.max_requests, options.download_bytes_per_second),
            outbound: Throttle::new(options.max_requests, options.upload_bytes_per_second),
            uploads: UploadQueue::default(),
            read_rates: Mutex::default(),
            opened: Instant::now(),
            damage: Mutex::default(),
            options,
            store,
            keys: RwLock::new(Arc::new(keys)),
            blocks: Cache::new(3 * quarter, downloads.clone()),
            lists: Cache::new(quarter, downloads.clone()),
            downloads,
            traffic: Traffic::default(),
        })
    }

    pub(crate) fn keys(&self) -> Arc<Keyring> {
        Arc::clone(&self.keys.read())
    }

    /// Keeps the previous keys if the file is invalid.
    pub(crate) async fn reload_keys(&self) -> Result<()> {
        let Some(file) = self.options.keys.clone() else { return Ok(()) };
        let keys = blocking(move || read_keys(&file)).await.map_err(|lost| lost.to_string());
        *self.keys.write() = Arc::new(keys.flatten().map_err(unavailable)?);
        Ok(())
    }

    pub(crate) fn corrupt(&self, name: &str, reason: &str) -> ApiError {
        self.traffic.corrupt.fetch_add(1, Relaxed);
        let message = format!("object {}/{name} cannot be read: {reason}", self.options.url);
        ApiError::new(R::RemoteObjectCorrupt, message).with("object", name)
    }

    async fn request<T>(&self, count: &AtomicU64, response: Response<'_, T>) -> Result<T> {
        count.fetch_add(1, Relaxed);
        response.await.map_err(|error| {
            self.traffic.failures.fetch_add(1, Relaxed);
            unavailable(format!("a request to {} failed: {error}", self.options.url))
        })
    }

    /// The size of the next object of records. It is smaller on a slow link.
    pub(crate) fn object_bytes(&self) -> u64 {
        self.options.object_bytes.min(self.uploads.limit()).min(self.outbound.burst_bytes())
    }

    pub(crate) async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<()> {
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        let record_bytes = if names::is(name, Kind::Records) { bytes } else { 0 };
        let _request = if name.starts_with(names::TOPICS) {
            Some(self.outbound.admit(record_bytes).await)
        } else {
            None
        };
        let mut permit =
            if record_bytes > 0 { Some(self.uploads.admit(bytes).await) } else { None };
        let limit = permit.as_ref().map_or(upload_timeout(bytes), |it| it.timeout);
        let late = move |_| Err(format!("{bytes} bytes were not uploaded within {limit:?}"));
        let response =
            timeout(limit, self.store.put(name, parts)).map(move |it| it.unwrap_or_else(late));
        self.request(&self.traffic.puts, response.boxed()).await?;
        permit.iter_mut().for_each(|it| it.is_stored = true);
        self.traffic.uploaded_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        sizes: Vec<usize>,
    ) -> Result<Option<Vec<Bytes>>> {
        let bytes = range.as_ref().map_or(0, |it| it.end.saturating_sub(it.start));
        let _request = if name.starts_with(names::TOPICS) {
            Some(self.inbound.admit(bytes).await)
        } else {
            None
        };
        let found = self.request(&self.traffic.gets, self.store.get(name, range, sizes)).await?;
        let bytes: usize = found.iter().flatten().map(Bytes::len).sum();
        self.traffic.downloaded_bytes.fetch_add(bytes as u64, Relaxed);
        Ok(found)
    }

    pub(crate) async fn list(&self, dir: &str) -> Result<Listing> {
        self.request(&self.traffic.lists, self.store.list(dir)).await
    }

    pub(crate) async fn delete(&self, names: Vec<String>, reason: &str) -> Result<()> {
        let Some((first, last)) = names.first().zip(names.last()) else { return Ok(()) };
        let objects = names.len();
        tracing::info!(objects, first, last, reason, "tiered storage: deleting objects");
        self.request(&self.traffic.deletes, self.store.delete(names)).await
    }

    /// Writes a document, unless it exists.
    pub(crate) async fn create_document(&self, name: &str, body: Vec<u8>) -> Result<()> {
        let parts = self.keys().seal(name, rand::random(), body.into());
        self.request(&self.traffic.puts, self.store.create(name, parts)).await
    }

    /// Returns the id of the master key that it used.
    pub(crate) async fn put_document(&self, name: &str, body: Vec<u8>) -> Result<u64> {
        let keys = self.keys();
        self.put(name, keys.seal(name, rand::random(), body.into())).await?;
        Ok(keys.active())
    }

    /// Returns the id of the document's master key, and its body.
    pub(crate) async fn document(&self, name: &str) -> Result<Option<(u64, Bytes)>> {
        let found = self.get(name, None, Vec::new()).await?;
        let Some(bytes) = found.and_then(|mut parts| parts.pop()) else { return Ok(None) };
        self.keys().open(name, bytes).map(Some).map_err(|error| match error {
            Unreadable::Corrupt(reason) => self.corrupt(name, &reason),
            Unreadable::UnknownKey(id) => unavailable(format!(
                "{}/{name} is encrypted with key {id:016x}, which is not in remote_encryption_keys",
                self.options.url
            ))
            .with("object", name),
        })
    }

    async fn part(&self, name: &str, range: Option<Range<u64>>, cipher: Cipher) -> Result<Bytes> {
        let position = range.as_ref().map_or(0, |range| range.start);
        let sealed = self.existing(name, range, Vec::new()).await?.pop().unwrap_or_default();
        cipher.open((name, position), sealed).map_err(|reason| self.corrupt(name, &reason))
    }

    async fn existing(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        sizes: Vec<usize>,
    ) -> Result<Vec<Bytes>> {
        self.get(name, range, sizes).await?.ok_or_else(|| self.corrupt(name, "it is missing"))
    }

    pub(crate) async fn load_manifest(
        &self,
        id: PartitionId,
        of: ManifestSummary,
    ) -> Result<Manifest> {
        let name = names::object(id, of.id, Kind::Manifest);
        let body = match self.document(&name).await? {
            Some((key_id, body)) if key_id == of.key_id => decode(&body),
            Some(_) => Err("it was replaced".to_owned()),
            None => Err("it is missing".to_owned()),
        };
        body.map_err(|reason| self.corrupt(&name, &reason))
    }

    pub(crate) async fn load_page(&self, id: PartitionId, page: Entry) -> Result<Vec<Entry>> {
        let name = names::object(id, page.id, Kind::Page);
        decode(&self.part(&name, None, page.cipher).await?).map_err(|it| self.corrupt(&name, &it))
    }

    pub(crate) async fn load_index(&self, id: PartitionId, entry: Entry) -> Result<Index> {
        let name = names::object(id, entry.id, Kind::Records);
        let bytes =
            self.part(&name, Some(entry.index_position..entry.span.bytes), entry.cipher).await?;
        decode(&bytes).map_err(|reason| self.corrupt(&name, &reason))
    }

    pub(crate) async fn load_block(
        &self,
        id: PartitionId,
        entry: Entry,
        block: Block,
    ) -> Result<Bytes> {
        let range = block.position..block.position + block.span.bytes;
        self.part(&names::object(id, entry.id, Kind::Records), Some(range), entry.cipher).await
    }

    /// Returns the id of the master key that it used.
    pub(crate) async fn put_manifest(
        &self,
        id: PartitionId,
        at: ObjectId,
        it: &Manifest,
    ) -> Result<u64> {
        let name = names::object(id, at, Kind::Manifest);
        let key_id = self.put_document(&name, encode(it)).await?;
        self.lists.insert(&(name, 0), Arc::new(it.clone()), manifest_bytes(it));
        Ok(key_id)
    }

    /// Every upload supersedes a manifest, and these would displace the indexes that readers need.
    pub(crate) fn evict_manifest(&self, id: PartitionId, superseded: ObjectId) {
        self.lists.evict(&(names::object(id, superseded, Kind::Manifest), 0));
    }

    /// The part with which [`Cache`] loads a `T`.
    fn download<T: Send + Sync + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        self: &Arc<Self>,
        load: impl Fn(Arc<Self>) -> F,
        size: fn(&T) -> usize,
    ) -> impl Fn() -> Download {
        move || {
            let sized = move |value: T| (size(&value), Arc::new(value) as Value);
            load(Arc::clone(self)).map(move |it| it.map(sized).map(|(size, it)| (it, size))).boxed()
        }
    }

    pub(crate) async fn manifest(
        self: &Arc<Self>,
        id: PartitionId,
        summary: ManifestSummary,
    ) -> Result<Arc<Manifest>> {
        let load = move |it: Arc<Self>| async move { it.load_manifest(id, summary).await };
        let key = (names::object(id, summary.id, Kind::Manifest), 0);
        self.lists.get(key, LIST_BYTES, self.download(load, manifest_bytes)).await.map(typed)
    }

    pub(crate) async fn page(
        self: &Arc<Self>,
        id: PartitionId,
        page: Entry,
    ) -> Result<Arc<Vec<Entry>>> {
        let load = move |it: Arc<Self>| async move { it.load_page(id, page).await };
        let download = self.download(load, |entries| size_of_val(&entries[..]));
        let key = (names::object(id, page.id, Kind::Page), 0);
        self.lists.get(key, LIST_BYTES, download).await.map(typed)
    }

    pub(crate) async fn index(
        self: &Arc<Self>,
        id: PartitionId,
        entry: Entry,
    ) -> Result<Arc<Index>> {
        let load = move |it: Arc<Self>| async move { it.load_index(id, entry).await };
        let key = (names::object(id, entry.id, Kind::Records), entry.index_position);
        let bytes = entry.span.bytes.saturating_sub(entry.index_position) as usize;
        self.lists.get(key, bytes, self.download(load, Index::memory)).await.map(typed)
    }

    pub(crate) async fn block(
        self: &Arc<Self>,
        id: PartitionId,
        entry: Entry,
        block: Block,
    ) -> Result<Bytes> {
        let load = move |it: Arc<Self>| async move { it.load_block(id, entry, block).await };
        let key = (names::object(id, entry.id, Kind::Records), block.position);
        let download = self.download(load, Bytes::len);
        let found = self.blocks.get(key, block.span.bytes as usize, download).await?;
        Ok(Bytes::clone(&typed(found)))
    }

    /// Starts one request for the last of some adjacent blocks that are not cached.
    pub(crate) fn prefetch(self: &Arc<Self>, id: PartitionId, entry: Entry, blocks: &[Block]) {
        let name = names::object(id, entry.id, Kind::Records);
        let key = |block: &Block| (name.clone(), block.position);
        let missing = blocks.rsplit(|block| self.blocks.contains(&key(block))).next();
        let missing = missing.unwrap_or_default();
        let Some((first, last)) = missing.first().zip(missing.last()) else { return };
        let (bucket, object) = (Arc::clone(self), name.clone());
        let range = first.position..last.position + last.span.bytes;
        // Slices of one buffer would keep the other blocks in memory after their eviction.
        let sizes = missing.iter().map(|block| block.span.bytes as usize).collect();
        let response =
            async move { bucket.existing(&object, Some(range), sizes).await.map(Arc::new) }
                .shared();
        let loads = missing.iter().enumerate().map(|(index, block)| {
            let (bucket, name, response) = (Arc::clone(self), name.clone(), response.clone());
            let (position, bytes) = (block.position, block.span.bytes as usize);
            let open = async move {
                let sealed = response.await?.get(index).cloned().unwrap_or_default();
                let opened = entry.cipher.open((&name, position), sealed);
                let opened = opened.map_err(|reason| bucket.corrupt(&name, &reason))?;
                Ok((Arc::new(opened) as Value, bytes))
            };
            (key(block), bytes, open.boxed())
        });
        self.blocks.prefetch(loads.collect());
    }
}

fn manifest_bytes(manifest: &Manifest) -> usize {
    size_of_val(&manifest.pages[..]) + size_of_val(&manifest.tail[..])
}

fn typed<T: Send + Sync + 'static>(value: Value) -> Arc<T> {
    value.downcast().expect("an object's name and the position in it determine the type")
}
