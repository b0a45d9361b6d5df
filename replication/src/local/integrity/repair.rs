//! Repairs damaged segments, one at a time, with batches from other replicas or the bucket.
//!
//! The replica keeps its role meanwhile. Reads of the damaged batches fail with a retriable error.

use crate::local::maintenance::pause;
use crate::local::partition::{Message, Partition};
use crate::local::{Context, wire};
use bytes::Bytes;
use ottla_commitlog::{Log, LogError, Repair};
use ottla_host::{ChannelOptions, blocking};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use ottla_proto::internal::v1::{ReadReplicaRequest, ReadReplicaResponse};
use ottla_proto::{NodeId, Offset, PartitionId, service_client};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The backoff after a failed repair doubles up to this.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

const FETCH_BYTES: u32 = 256 * 1024;

/// Enough for the largest batch at 1 MB/s. Pings detect a dead peer earlier.
const FETCH_TIMEOUT: Duration = Duration::from_secs(90);

const CHANNEL: ChannelOptions = ChannelOptions::new(Duration::from_secs(2))
    .keep_alive(Duration::from_secs(2), Duration::from_secs(5))
    .bulk();

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error("no reachable copy has offset {0}")]
    NoCopy(Offset),
    #[error("the log changed, or the node is stopping")]
    Interrupted,
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A failed repair.
#[derive(Clone, Copy)]
struct Retry {
    at: Instant,
    backoff: Duration,
    /// No copy had this offset. Until one does, rewriting the segment again is futile.
    missing: Option<Offset>,
}

pub(super) async fn run(context: &Context) {
    let mut retries = BTreeMap::<(PartitionId, Offset), Retry>::new();
    while pause(context, Instant::now(), |_| CHECK_INTERVAL).await {
        let earlier = std::mem::take(&mut retries);
        for partition in context.all_partitions() {
            let Some((status, log)) = partition.status().zip(partition.log()) else { continue };
            if status.was_in_sync && log.is_suspect() {
                let log = Arc::clone(log);
                // After an error the mark stays, and the next round retries.
                if on_disk(move || log.clear_suspicion()).await.is_ok() {
                    tracing::info!(partition = %partition.id, "a suspect replica is in sync again");
                    context.integrity.lock().repairs += 1;
                }
            }
            for damage in log.damage() {
                let key = (partition.id, damage.offset);
                let job = Job {
                    context,
                    partition: &partition,
                    log,
                    channels: BTreeMap::new(),
                    fetched: 0,
                };
                let retry = job.attempt(damage.offset, earlier.get(&key).copied()).await;
                retries.extend(retry.map(|retry| (key, retry)));
            }
        }
    }
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, RepairError> {
    Ok(blocking(work).await.map_err(|_| RepairError::Interrupted)??)
}

#[derive(Clone, Copy)]
enum Source {
    Replica(NodeId),
    Bucket,
}

/// The repair of one segment.
struct Job<'a> {
    context: &'a Context,
    partition: &'a Partition,
    log: &'a Arc<Log>,
    channels: BTreeMap<NodeId, Channel>,
    fetched: u64,
}

impl Job<'_> {
    async fn attempt(mut self, offset: Offset, last: Option<Retry>) -> Option<Retry> {
        if last.is_some_and(|retry| retry.at > Instant::now()) {
            return last;
        }
        let result = match last.and_then(|retry| retry.missing) {
            Some(missing) if !self.is_available(missing).await => Err(RepairError::NoCopy(missing)),
            _ => self.repair(offset).await,
        };
        let (partition, fetched) = (self.context.name(self.partition.id), self.fetched);
        self.context.integrity.lock().repair_fetched_bytes += fetched;
        let Err(error) = result else {
            tracing::warn!(
                partition,
                offset,
                fetched,
                "SEGMENT_REPAIRED: a segment is intact again"
            );
            self.context.integrity.lock().repairs += 1;
            return None;
        };
        tracing::warn!(partition, offset, %error, "failed to repair a segment; will retry");
        if let Some(reason) = self.log.offline_reason() {
            self.partition.send(Message::Failed(reason)).await;
        }
        let missing = if let RepairError::NoCopy(missing) = error { Some(missing) } else { None };
        if missing.is_some_and(|missing| self.must_step_down(missing)) {
            self.context.offline.add(self.partition.id);
        }
        let backoff = last.map_or(CHECK_INTERVAL, |retry| (2 * retry.backoff).min(MAX_BACKOFF));
        Some(Retry { at: Instant::now() + backoff, backoff, missing })
    }

    /// Whether another replica must lead because no repair will come: the batch was never
    /// replicated, or the other nodes may run a release that serves no repairs.
    fn must_step_down(&self, missing: Offset) -> bool {
        let image = self.context.image();
        let has_successor =
            image.partitions.get(&self.partition.id).is_some_and(|it| it.isr.len() > 1);
        self.partition.leading().filter(|_| has_successor).is_some_and(|status| {
            (status.can_commit && missing >= status.high_watermark)
                || image.feature_level < FeatureLevel::SAFE_RECOVERY
        })
    }

    async fn is_available(&mut self, offset: Offset) -> bool {
        let log = Arc::clone(self.log);
        // The disk may have recovered, or the records were deleted.
        let local = on_disk(move || log.check_epochs(&log.read(offset, Offset::MAX, 1)?)).await;
        if matches!(local, Ok(()) | Err(RepairError::Log(LogError::OutOfRange { .. }))) {
            return true;
        }
        for source in self.sources() {
            let response = self.fetch(source, offset..offset + 1).await;
            if !response.batches.is_empty() || response.log_start > offset {
                return true;
            }
        }
        false
    }

    async fn repair(&mut self, offset: Offset) -> Result<(), RepairError> {
        let log = Arc::clone(self.log);
        let repair = Arc::new(Mutex::new(on_disk(move || log.start_repair(offset)).await?));
        while !self.context.stop.is_cancelled() {
            let Some(wanted) = repair.lock().remaining() else { break };
            let shared = Arc::clone(&repair);
            if on_disk(move || shared.lock().copy_local()).await? == 0 {
                self.copy_remote(&repair, wanted).await?;
            }
        }
        let repair = Arc::into_inner(repair).ok_or(RepairError::Interrupted)?.into_inner();
        on_disk(move || repair.finish()).await?.then_some(()).ok_or(RepairError::Interrupted)
    }

    /// Appends the first of the `wanted` batches from any source that has them.
    async fn copy_remote(
        &mut self,
        repair: &Arc<Mutex<Repair>>,
        wanted: Range<Offset>,
    ) -> Result<(), RepairError> {
        let mut deleted_below = 0;
        for source in self.sources() {
            let is_in_sync = self.is_in_sync_with(source, wanted.end);
            let ReadReplicaResponse { batches, log_start } =
                self.fetch(source, wanted.clone()).await;
            if is_in_sync {
                deleted_below = deleted_below.max(log_start.min(wanted.end));
            }
            // Without leader epochs to check them against, uploaded records are evicted instead.
            let is_uploaded = self.partition.remote().is_some_and(|it| it.end >= wanted.end);
            if is_uploaded && matches!(source, Source::Bucket) && !batches.is_empty() {
                deleted_below = wanted.end;
            }
            let repair = Arc::clone(repair);
            if on_disk(move || repair.lock().append(&batches, is_in_sync)).await? > 0 {
                return Ok(());
            }
        }
        if deleted_below <= wanted.start {
            return Err(RepairError::NoCopy(wanted.start));
        }
        // This replica missed the deletion or eviction, or lost its checkpoints.
        let log = Arc::clone(self.log);
        on_disk(move || log.delete_before(deleted_below)).await?;
        self.partition.send(Message::StartRaised).await;
        Err(RepairError::Interrupted)
    }

    /// Whether both logs must be equal below `end`, whatever this one's checkpoints say.
    fn is_in_sync_with(&self, source: Source, end: Offset) -> bool {
        let (image, Source::Replica(node)) = (self.context.image(), source) else { return false };
        let isr = image.partitions.get(&self.partition.id).map_or(&[][..], |it| &it.isr);
        isr.contains(&node)
            && isr.contains(&self.context.node_id)
            && self.partition.committed() >= Some(end)
    }

    /// In-sync replicas first, then the other live ones, then the bucket.
    fn sources(&self) -> Vec<Source> {
        let image = self.context.image();
        let Some(partition) = image.partitions.get(&self.partition.id) else { return Vec::new() };
        let mut nodes = partition.replicas.clone();
        nodes.retain(|node| *node != self.context.node_id && image.is_active(*node));
        nodes.sort_by_key(|node| !partition.isr.contains(node));
        nodes.into_iter().map(Source::Replica).chain([Source::Bucket]).collect()
    }

    /// A source that fails has neither batches nor a deletion to report.
    async fn fetch(&mut self, source: Source, wanted: Range<Offset>) -> ReadReplicaResponse {
        let stop = &self.context.stop;
        let read = timeout(FETCH_TIMEOUT, async {
            match source {
                Source::Replica(node) => self.read_replica(node, wanted).await,
                Source::Bucket => Some(ReadReplicaResponse {
                    batches: self.read_bucket(wanted).await?,
                    log_start: 0,
                }),
            }
        });
        let response = stop
            .run_until_cancelled(Box::pin(read))
            .await
            .and_then(|read| read.ok()?)
            .unwrap_or_default();
        self.fetched += response.batches.len() as u64;
        response
    }

    async fn read_replica(
        &mut self,
        node: NodeId,
        wanted: Range<Offset>,
    ) -> Option<ReadReplicaResponse> {
        let channel = match self.channels.entry(node) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => {
                let broker = Arc::clone(self.context.image().brokers.get(&node)?);
                vacant.insert(
                    CHANNEL.connect(&self.context.network, &broker.host, broker.port).await.ok()?,
                )
            }
        };
        let request = ReadReplicaRequest {
            cluster_id: self.context.cluster_id.clone(),
            partition: wire::key(self.partition.id),
            offset: wanted.start,
            // Usually one batch is damaged. Requests grow with the damage.
            max_bytes: self.fetched.min(FETCH_BYTES.into()) as u32,
        };
        let response =
            service_client!(ReplicationServiceClient, channel.clone()).read_replica(request).await;
        response
            .inspect_err(|error| tracing::debug!(%node, %error, "cannot read a replica"))
            .ok()
            .map(tonic::Response::into_inner)
    }

    async fn read_bucket(&self, wanted: Range<Offset>) -> Option<Bytes> {
        let (id, storage) = (self.partition.id, self.context.remote.as_ref()?);
        let remote = self.context.image().remote.log(id);
        if remote.manifest.is_none() || !(remote.start..remote.end).contains(&wanted.start) {
            return None;
        }
        let read = storage
            .read(id, &remote, wanted.start..wanted.end.min(remote.end), FETCH_BYTES as usize)
            .await;
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the bucket"))
            .ok()
            .map(|read| read.batches)
    }
}
