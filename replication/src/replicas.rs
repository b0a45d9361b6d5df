//! The handle through which the node's services produce, fetch and inspect partitions.

mod confirm;
mod dates;
mod delete;
mod find;
mod hand_over;
mod isolation;
mod keys;
mod list_offset;
mod nearby;
mod premise;
mod producers;
mod ticket;
mod tiered;
mod traffic;

use crate::Integrity;
use crate::api::{FetchOptions, Fetched, INVALID_RECORDS, ProduceOptions, ReplicaCounts};
use crate::budget::{Budget, Share};
use crate::core::ReplicaStatus;
use crate::local::disks::{self, DiskStatus, LocalLog};
use crate::local::isr_proposals;
use crate::local::offline_replicas;
use crate::local::opening;
use crate::local::serve::ReplicationRpc;
use crate::local::state::holds::Needs;
use crate::local::state::journals::Journals;
use crate::local::state::opening::{Opening, OpeningProgress};
use crate::local::state::pacer::Pacer;
use crate::local::state::partition::{
    Admission, LocalPartition, Message, Partition, ProduceRequest,
};
use crate::local::state::{clock::Clock, disks::Disks, throttle::Traffics};
use crate::local::usage_reports;
use crate::local::{Context, THREADS_PER_DIRECTORY, maintenance, manager, watermarks};
use crate::local::{integrity, log_reports, stalls};
use crate::log_config::key_space;
use crate::options::{Limits, ReplicasError, ReplicasOptions};
use crate::pacing::Priority;
use bytes::Bytes;
use confirm::Confirmations;
use isolation::Found;
use ottla_commitlog::format::{Record, ValidBatch, decode_records};
use ottla_commitlog::{Log, LogError, MAX_APPEND_BYTES};
use ottla_host::{BlockingLimit, InlineIo};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::replication_service_server::ReplicationServiceServer;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, MAX_GRPC_MESSAGE_BYTES, MetadataOffset, Offset, PartitionId};
use parking_lot::RwLock;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use keys::{KeyPage, KeyQuery};
pub use nearby::Follower;
pub use ticket::ProduceTicket;

/// Least size that a produce request is counted with: its cost beside the records. It bounds
/// the number of very small requests, too.
const MIN_REQUEST_BYTES: usize = 512;

/// The ratio of produce memory to spare memory.
const SPARE_MEMORY_PART: usize = 8;

/// A partition may use spare memory only while its writes in flight fit into one share of it.
const SPARE_MEMORY_SHARES: usize = 64;

/// `retry_after` of OVERLOADED, when the node's produce memory is full.
const OVERLOAD_RETRY: Duration = Duration::from_millis(100);

/// Most records that an error names.
const MAX_TOLD_RECORDS: usize = 1_000;

/// The partitions of this node. Cheap to clone.
#[derive(Clone)]
pub struct Replicas {
    context: Arc<Context>,
    /// The tasks that start partitions and store their watermarks. They end before the partitions.
    manager: TaskTracker,
    produce_memory: Arc<Budget>,
    /// For partitions with little in flight, while a slow disk or a large batch holds the rest.
    spare_memory: Arc<Budget>,
    /// Set when the node is about to stop: writes are refused.
    leaving: Arc<watch::Sender<bool>>,
    confirmations: Arc<Confirmations>,
}

impl Replicas {
    /// Starts to follow the metadata and returns at once. Partitions appear when the metadata
    /// is known to be current. Must be called within a tokio runtime.
    #[must_use]
    pub fn start(options: ReplicasOptions) -> Self {
        let on_disk = options.data_dirs.partitions();
        let produce_memory = Budget::new(produce_bytes(&options.limits));
        let spare_memory = Budget::new(produce_memory.bytes() / SPARE_MEMORY_PART);
        let (clock, limits) = (Clock::start(), options.limits);
        let (catch_up, moving) =
            (limits.catch_up_bytes_per_second, limits.reassignment_bytes_per_second);
        let vfs = options.shared.vfs();
        let (disks, watch_disks) = Disks::look(vfs, &options.data_dirs, &limits);
        let pacers = Vec::from_iter((0..options.data_dirs.count()).map(|_| Pacer::new(clock)));
        let context = Arc::new(Context {
            node_id: options.node_id,
            cluster_id: options.cluster_id,
            old_watermarks: watermarks::load(
                options.shared.vfs(),
                options.data_dirs.first().path(),
            )
            .into(),
            opening: Opening::new(options.data_dirs.count()),
            small_appends: (0..options.data_dirs.count()).map(|_| Arc::default()).collect(),
            disk_threads: (0..options.data_dirs.count())
                .map(|_| BlockingLimit::new(THREADS_PER_DIRECTORY))
                .collect(),
            key_threads: (0..options.data_dirs.count()).map(|_| Default::default()).collect(),
            journals: Journals::new(options.data_dirs.count()),
            pacers: pacers.clone(),
            journal_dir: options.journal_dir,
            data_dirs: options.data_dirs,
            disks,
            shared: options.shared,
            inline_io: InlineIo::default(),
            network: options.network,
            tracer: options.tracer,
            cluster: options.cluster,
            remote: options.remote,
            clean_start: options.clean_start,
            limits: watch::Sender::new(limits),
            clock,
            broker_epoch: OnceLock::new(),
            images: watch::Sender::new(Arc::new(Image::default())),
            partitions: RwLock::default(),
            sessions: Default::default(),
            traffics: Arc::new(Traffics::new(clock, catch_up, moving, pacers)),
            outboxes: Default::default(),
            has_follower_reads: Arc::default(),
            holds: RwLock::default(),
            leaving: Default::default(),
            proposals: Default::default(),
            offline: Arc::default(),
            leaderless: Default::default(),
            rejoined: Default::default(),
            space_changed: Default::default(),
            warnings: Default::default(),
            integrity: Default::default(),
            stalls: Default::default(),
            overdue_erasures: Default::default(),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
        });
        let manager = TaskTracker::new();
        manager.spawn(manager::run(Arc::clone(&context), on_disk));
        manager.spawn(watermarks::run(Arc::clone(&context)));
        manager.close();
        context.tasks.spawn(isr_proposals::run(Arc::clone(&context)));
        context.tasks.spawn(offline_replicas::run(Arc::clone(&context)));
        context.tasks.spawn(opening::run(Arc::clone(&context)));
        context.tasks.spawn(log_reports::run(Arc::clone(&context)));
        context.tasks.spawn(usage_reports::run(Arc::clone(&context)));
        context.tasks.spawn(integrity::run(Arc::clone(&context)));
        context.tasks.spawn(stalls::run(Arc::clone(&context)));
        context.tasks.spawn(maintenance::run(Arc::clone(&context)));
        if watch_disks {
            context.tasks.spawn(disks::run(Arc::clone(&context)));
        }
        let leaving = Arc::new(watch::Sender::new(false));
        let confirmations = Arc::default();
        Self { context, manager, produce_memory, spare_memory, leaving, confirmations }
    }

    /// Has retention leave records that these coordinators of share groups still need. What one
    /// does not name it needs no longer.
    pub fn hold(&self, needs: Needs) {
        self.context.holds.write().hear(needs);
    }

    /// Briefly protects a partition's records from retention, starting at an offset.
    pub fn lease(&self, id: PartitionId, from: ottla_proto::Offset) {
        self.context.holds.write().lease(id, from, self.context.clock.now());
    }

    /// Applies new limits, to running work too. The credit per leader applies to new
    /// connections only.
    pub fn set_limits(&self, limits: Limits) {
        self.produce_memory.resize(produce_bytes(&limits));
        self.spare_memory.resize(produce_bytes(&limits) / SPARE_MEMORY_PART);
        self.limit_catch_up(limits.catch_up_bytes_per_second);
        self.limit_reassignment(limits.reassignment_bytes_per_second);
        self.context.limits.send_replace(limits);
    }

    /// For background work on a partition's log. `None` if the partition is not on this node.
    #[must_use]
    pub fn pacer(&self, id: PartitionId) -> Option<Pacer> {
        self.context.partition(id).map(|it| self.context.pacer(&it).clone())
    }

    /// The scrubber's progress, repairs, and the problems that remain.
    #[must_use]
    pub fn integrity(&self) -> Integrity {
        integrity::report(&self.context)
    }

    /// The names of the partitions that this node leads, and in which no write has committed for long.
    #[must_use]
    pub fn stalled_partitions(&self) -> Vec<String> {
        let stalled = self.context.stalls.lock().uncommitted.clone();
        stalled.into_iter().map(|id| self.context.name(id)).collect()
    }

    /// How long deleted bytes may stay before their file or object is replaced.
    #[must_use]
    pub fn erasure_interval(&self) -> std::time::Duration {
        self.context.limits().erasure_interval
    }

    /// The partitions that keep deleted data beyond its deadline, each with the cause.
    #[must_use]
    pub fn overdue_erasures(&self) -> Vec<String> {
        self.context.overdue_erasures.lock().clone()
    }

    /// The gRPC service that followers connect to; the node mounts it.
    #[must_use]
    pub fn service(&self) -> ReplicationServiceServer<ReplicationRpc> {
        ReplicationServiceServer::new(ReplicationRpc::new(Arc::clone(&self.context)))
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES)
    }

    /// Hands a batch to its partition. Batches are appended in the order in which the calls
    /// for the same partition return.
    ///
    /// # Errors
    /// Nothing was written:
    /// - `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, `RECORD_TOO_LARGE`, `INVALID_TIMESTAMP`
    /// - `TOPIC_READ_ONLY`: the topic is mirrored
    /// - `INVALID_RECORD`: no key in a compacted topic, or a misplaced key in an indexed one
    /// - `NOT_LEADER`, with the leader; also if `leader_epoch` is not the current one
    /// - `PARTITION_OFFLINE`, `SHUTTING_DOWN`
    /// - `DISK_FULL`: too little room on the partition's disk
    /// - `LEADER_NOT_AVAILABLE` and `OVERLOADED`, at the deadline
    pub async fn produce(
        &self,
        topic: &str,
        partition: u32,
        mut batch: ValidBatch,
        options: ProduceOptions,
    ) -> Result<ProduceTicket, ApiError> {
        let ProduceOptions { topic_id, acks, deadline, leader_epoch: epoch, trace_parent } =
            options;
        let bytes = batch.len().max(MIN_REQUEST_BYTES);
        tokio::task::coop::consume_budget().await;
        let spare = || self.take_spare_memory(topic, partition, bytes);
        let permit = self.produce_memory.try_take(bytes).or_else(spare);
        let permit = match permit.filter(|_| !*self.leaving.borrow()) {
            Some(permit) => permit,
            None => Box::pin(self.reserve(bytes, (topic, partition), deadline)).await?,
        };
        let (target, leader_epoch, entry) = self.enter(topic, partition, bytes, deadline).await?;
        // The topic may have been re-created during any wait since the caller checked it.
        if topic_id.is_some_and(|it| it != target.id.topic) {
            return Err(ottla_metadata::controller::unknown_topic(topic));
        }
        // Nodes' own writes, such as those of group coordinators, may use more of the disk,
        // and may be as large as a batch can be.
        if epoch.is_none() {
            self.check_batch(topic, target.id, &mut batch)?;
        }
        if epoch.is_none() || batch.is_mirrored() {
            self.context.check_room(target.directory())?;
        }
        let (reply, answer) = oneshot::channel();
        target.count_traffic(batch.len());
        let admission = Admission { _memory: permit, _entry: entry };
        let request =
            ProduceRequest { batch, trace_parent, acks, deadline, epoch, reply, admission };
        target.send(Message::Produce(request));
        Ok(ProduceTicket { answer, replicas: self.clone(), partition: target.id, leader_epoch })
    }

    fn take_spare_memory(&self, topic: &str, index: u32, bytes: usize) -> Option<Share> {
        let topic = self.context.image().topic_by_name(topic)?.id;
        let in_flight = self.context.partition(PartitionId { topic, index })?.writes.bytes();
        let is_light = in_flight + bytes <= self.spare_memory.bytes() / SPARE_MEMORY_SHARES;
        is_light.then(|| self.spare_memory.try_take(bytes))?
    }

    /// Reads committed records. Before it reads any, it waits for `room`, the caller's memory
    /// for them.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition; `OFFSET_OUT_OF_RANGE` with
    /// `log_start_offset` and `high_watermark`; the error of `room`.
    pub async fn fetch(
        &self,
        options: FetchOptions<'_>,
        room: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<Fetched, ApiError> {
        let allowed = options.allow_follower;
        let follower = allowed.then(|| self.follower(options.topic, options.partition)).flatten();
        match follower {
            Some(follower) => Box::pin(self.fetch_from_follower(follower, options, room)).await,
            None => self.fetch_from_leader(options, room).await,
        }
    }

    async fn fetch_from_leader(
        &self,
        options: FetchOptions<'_>,
        room: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<Fetched, ApiError> {
        let FetchOptions { topic, partition, offset, max_bytes, wait, isolation, .. } = options;
        let deadline = Instant::now() + wait;
        let (target, mut status) = self.leading(topic, partition, deadline).await?;
        loop {
            if offset > status.log_end {
                Box::pin(self.still_leads(target.id, status.leader_epoch)).await?;
            }
            if !(status.log_start..=status.log_end).contains(&offset) {
                let name = self.context.name(target.id);
                return Err(out_of_range(&name, offset, status.log_start, status.high_watermark));
            }
            let due = wait.is_zero() || Instant::now() >= deadline;
            let Some(log) = target.log() else {
                return Err(self.context.not_leader(target.id));
            };
            let end = isolation.end(log, status.high_watermark);
            if offset < end {
                room.await?;
                let hot = isolation.read_hot(log, offset, end, max_bytes);
                if let Some(found) = hot.filter(|_| still_leading(&target, &status)) {
                    // Only readers of recent records count, because a backlog is no lasting load.
                    target.count_traffic(found.batches.len());
                    return Ok(fetched(found, end, &status));
                }
                let max_bytes =
                    self.context.pacer(&target).limit_read(Priority::Backlog, max_bytes);
                let read = move |log: &Log| isolation.read(log, offset, end, max_bytes);
                return match self.read(&target, read).await {
                    Ok(Some(found)) => Ok(fetched(found, end, &status)),
                    Ok(None) => Err(self.context.not_leader(target.id)),
                    Err(error) if error.reason == R::OffsetOutOfRange => {
                        Box::pin(self.fetch_remote(&target, options, end, &status)).await
                    }
                    Err(error) => Err(error),
                };
            }
            if due {
                return Ok(fetched(Found::default(), end, &status));
            }
            let epoch = status.leader_epoch;
            let moved = target.published.leader_until(|now| {
                now.leader_epoch != epoch || isolation.end(log, now.high_watermark) > offset
            });
            if let Ok(leading) = Box::pin(timeout_at(deadline, moved)).await {
                status = leading.ok_or_else(|| self.context.not_leader(target.id))?;
            }
        }
    }

    /// The state of a local partition; `None` if this node has no replica of it.
    #[must_use]
    pub fn status(&self, id: PartitionId) -> Option<LocalPartition> {
        self.context.partition(id).map(|partition| partition.state().borrow().clone())
    }

    /// Watches the state of a local partition.
    #[must_use]
    pub fn watch(&self, id: PartitionId) -> Option<watch::Receiver<LocalPartition>> {
        self.context.partition(id).map(|partition| partition.state())
    }

    /// Completes when this node does not lead a partition, or its status meets a condition. Appends and
    /// syncs alone do not wake it.
    pub fn until_readable<F: Fn(&ReplicaStatus) -> bool>(
        &self,
        id: PartitionId,
        condition: F,
    ) -> impl Future<Output = ()> + use<F> {
        // The wait can be long, and must not keep the log of a removed replica open.
        let published = self.context.partition(id).map(|it| Arc::clone(&it.published));
        async move {
            if let Some(published) = published {
                published.leader_until(condition).await;
            }
        }
    }

    /// Number of local replicas by state.
    #[must_use]
    pub fn counts(&self) -> ReplicaCounts {
        let mut counts = ReplicaCounts::default();
        for partition in self.context.partitions.read().values() {
            partition.count(&mut counts);
        }
        counts
    }

    /// The data directories, with the free space found by the last check.
    #[must_use]
    pub fn disks(&self) -> Vec<DiskStatus> {
        self.context.disk_statuses()
    }

    /// The logs on this node that are open.
    #[must_use]
    pub fn logs(&self) -> Vec<LocalLog> {
        self.context.logs()
    }

    /// Progress of opening the logs that were here at the start.
    #[must_use]
    pub fn opening(&self) -> watch::Receiver<OpeningProgress> {
        self.context.opening.progress()
    }

    /// The newest metadata that every local partition has received.
    #[must_use]
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.context.images.subscribe()
    }

    #[cfg(test)]
    pub(crate) fn local(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.context.partition(id)
    }

    /// Stops all partitions and connections, and syncs all logs. Only if this returns `Ok` may
    /// the clean-shutdown marker be written.
    ///
    /// # Errors
    /// Logs that could not be opened or synced.
    pub async fn shutdown(&self) -> Result<(), ReplicasError> {
        self.context.stop.cancel();
        self.manager.wait().await;
        let opened = self.context.image().offset > MetadataOffset(0);
        watermarks::store(&self.context, String::new()).await;
        let partitions = self.context.all_partitions();
        for partition in &partitions {
            partition.stop();
        }
        self.context.tasks.close();
        self.context.tasks.wait().await;
        let offline =
            |p: &&Arc<Partition>| matches!(*p.state().borrow(), LocalPartition::Offline { .. });
        let is_journal_empty = self.context.journals.empty().await;
        match partitions.iter().filter(offline).count() {
            0 if !is_journal_empty => Err(ReplicasError::JournalNotEmpty),
            0 if opened || self.context.clean_start => Ok(()),
            0 => Err(ReplicasError::NotRecovered),
            partitions => Err(ReplicasError::NotSynced { partitions }),
        }
    }

    /// Checks a batch against the topic's options.
    fn check_batch(
        &self,
        topic: &str,
        id: PartitionId,
        batch: &mut ValidBatch,
    ) -> Result<(), ApiError> {
        if batch.conditions().is_some_and(|it| it.topic != id.topic) {
            return Err(ApiError::new(R::UnknownTopic, format!("topic {topic:?} was re-created")));
        }
        let image = self.context.image();
        let Some(found) = image.topic_by_name(topic) else { return Ok(()) };
        image.check_writable(topic)?;
        let limit = usize::try_from(found.config.max_message_bytes).unwrap_or(usize::MAX);
        if batch.len() > limit {
            let size = batch.len();
            let message =
                format!("the batch has {size} bytes, but the limit of {topic} is {limit}");
            return Err(ApiError::new(R::RecordTooLarge, message)
                .with("size", size)
                .with("max_message_bytes", limit));
        }
        if found.config.cleanup_policy.compacts() && !batch.every_record_has_a_key() {
            let message = format!("{topic} is compacted: every record needs a key");
            let error = ApiError::new(R::InvalidRecord, message);
            return Err(error.with(INVALID_RECORDS, places(batch, |record| record.key.is_none())));
        }
        if let Some(space) = key_space(found, id.index) {
            self.check_keys(topic, space, batch)?;
        }
        // The options can only be set from this feature level on.
        if image.feature_level >= FeatureLevel::DATES {
            dates::check_now(topic, &found.config, batch, self.context.cluster.clock())?;
        }
        Ok(())
    }

    async fn reserve(
        &self,
        bytes: usize,
        (topic, partition): (&str, u32),
        deadline: Instant,
    ) -> Result<Share, ApiError> {
        let share = tokio::select! {
            biased;
            () = self.is_leaving() => return Err(self.turned_away(topic, partition, deadline).await),
            share = timeout_at(deadline, self.produce_memory.take(bytes)) => share,
        };
        match share {
            Ok(Ok(share)) => Ok(share),
            Ok(Err(_)) | Err(_) => {
                let (node, bound) = (self.context.node_id, self.produce_memory.bytes());
                let message = format!(
                    "node {node} has reached its limit of {bound} bytes of produce requests \
                         in flight"
                );
                Err(ApiError::new(R::Overloaded, message).with_retry_after(OVERLOAD_RETRY))
            }
        }
    }

    /// Reads the log on a blocking thread. `None`: the leadership has changed meanwhile, so
    /// the log may have, too.
    async fn read<T: Send + 'static>(
        &self,
        target: &Arc<Partition>,
        read: impl FnOnce(&Log) -> Result<T, LogError> + Send + 'static,
    ) -> Result<Option<T>, ApiError> {
        let before = target.leading().map(|status| status.leader_epoch);
        let Some(log) = target.log().filter(|_| before.is_some()).map(Arc::clone) else {
            return Ok(None);
        };
        let result = self.context.pacer(target).run(Priority::Backlog, move || read(&log)).await;
        if target.leading().map(|status| status.leader_epoch) != before {
            return Ok(None);
        }
        match result {
            Ok(Ok(value)) => Ok(Some(value)),
            // Retention removed the records first.
            Ok(Err(LogError::OutOfRange { requested, start, .. })) => {
                let high_watermark = target.leading().map_or(start, |now| now.high_watermark);
                let name = self.context.name(target.id);
                Err(out_of_range(&name, requested, start, high_watermark))
            }
            Ok(Err(error)) => {
                target.note_corruption(&error);
                Err(offline(&self.context.name(target.id), &error.to_string()))
            }
            Err(error) => Err(offline(&self.context.name(target.id), &error.to_string())),
        }
    }
}

/// Whether a leadership goes on, after something was read from its log.
fn still_leading(target: &Partition, status: &ReplicaStatus) -> bool {
    target.leading().is_some_and(|now| now.leader_epoch == status.leader_epoch)
}

/// The places of the first records that are wrong, for [`INVALID_RECORDS`].
fn places(batch: &ValidBatch, is_wrong: impl Fn(&Record) -> bool) -> String {
    let bytes = Bytes::copy_from_slice(batch.as_bytes());
    let records = decode_records(&bytes).flatten().enumerate();
    let places = records.filter(|(_, record)| is_wrong(record));
    let places = places.map(|(place, _)| place.to_string()).take(MAX_TOLD_RECORDS);
    places.collect::<Vec<_>>().join(",")
}

/// Limited by the largest append: all requests that wait for a partition may go into one.
fn produce_bytes(limits: &Limits) -> usize {
    limits.produce_bytes.clamp(1, MAX_APPEND_BYTES)
}

fn out_of_range(name: &str, offset: Offset, start: Offset, high_watermark: Offset) -> ApiError {
    let message = format!("offset {offset} of {name} is outside of {start} to {high_watermark}");
    ApiError::new(R::OffsetOutOfRange, message)
        .with("log_start_offset", start)
        .with("high_watermark", high_watermark)
}

fn offline(name: &str, reason: &str) -> ApiError {
    ApiError::new(R::PartitionOffline, format!("{name} is unavailable on this node: {reason}"))
}

fn fetched(found: Found, end: Offset, status: &ReplicaStatus) -> Fetched {
    Fetched {
        batches: found.batches,
        aborted: found.aborted,
        high_watermark: status.high_watermark,
        last_stable_offset: end,
        log_start: status.log_start,
        leader_epoch: status.leader_epoch,
    }
}
