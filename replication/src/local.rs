//! The replicas on this node: their actors, the streams to and from other nodes, the disks, and the
//! state that all of them share ([`Context`]).
//!
//! A replica has no mailbox: the sender of a message steps it, under the replica's lock. So one poll of
//! a connection appends to all partitions of a request, and one poll of a journal's task acknowledges
//! all partitions of a commit. Nothing waits for a disk under that lock.
//!
//! | module | its job |
//! |---|---|
//! | `manager` | starts and stops partitions as the metadata says |
//! | `actor` | steps a replica, and orders the operations on its log |
//! | `task` | opens and closes a replica, and isolates its panics |
//! | `follow`, `serve` | the follower's and the leader's end of the replication stream |
//! | `isr_proposals`, `offline_replicas`, `log_reports`, `usage_reports` | reports to the controller |
//! | `integrity` | scrubs logs, and repairs them from other copies |
//! | `indexer` | keeps key indexes up to date |
//! | `quiesce` | finishes writes before a planned change of the leader |
//! | `opening`, `leaving` | opens logs at the start, deletes them after an assignment ends |
//! | `state` | what the others share: partition handles, sessions, outboxes, journals |
//! | `watermarks` | high watermarks that survive a restart |
//! | `stalls` | finds hung disks and partitions that commit nothing |
//! | `disks`, `reserve`, `maintenance`, `holds` | free space, compaction, retention and what it leaves |

mod actor;
pub(crate) mod disks;
pub(crate) mod follow;
pub(crate) mod indexer;
pub(crate) mod integrity;
pub(crate) mod isr_proposals;
pub(crate) mod leaving;
pub(crate) mod log_reports;
pub(crate) mod maintenance;
pub(crate) mod manager;
pub(crate) mod offline_replicas;
pub(crate) mod opening;
pub(crate) mod quiesce;
pub(crate) mod reserve;
pub(crate) mod serve;
pub(crate) mod stalls;
pub(crate) mod state;
mod task;
pub(crate) mod usage_reports;
pub(crate) mod watermarks;

use crate::options::Limits;
use crate::{Cluster, RemoteStorage};
use ottla_commitlog::data_dir::DataDirs;
use ottla_commitlog::{Journal, JournalOptions, LogError, Shared};
use ottla_host::{BlockingLimit, InlineIo, LogLimiter, Network};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{
    ApiError, BrokerEpoch, Leader, LeaderEpoch, NodeId, PartitionId, is_internal_topic,
};
use ottla_trace::Tracer;
use parking_lot::{Mutex, RwLock};
use state::PartitionMap;
use state::batched_io::BatchedIo;
use state::clock::Clock;
use state::disks::Disks;
use state::health::{Integrity, Stalls, Watermark};
use state::holds::Holds;
use state::journals::{GroupCommit, Journals};
use state::leaving::Leaving;
use state::opening::Opening;
use state::outbox::Outboxes;
use state::pacer::Pacer;
use state::partition::Partition;
use state::reports::{IsrProposals, OfflineReports};
use state::session::Sessions;
use state::throttle::Traffics;
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Most threads that write or sync segments in one data directory. Enough to keep a disk's queue
/// full, also one with a latency of milliseconds.
pub(crate) const THREADS_PER_DIRECTORY: usize = 16;

pub(crate) struct Context {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: String,
    pub(crate) data_dirs: Arc<DataDirs>,
    pub(crate) journal_dir: Option<std::path::PathBuf>,
    /// One for each data directory.
    pub(crate) pacers: Vec<Pacer>,
    /// Free space on their disks.
    pub(crate) disks: Disks,
    /// Notified when a disk crosses a threshold of free space.
    pub(crate) space_changed: tokio::sync::Notify,
    pub(crate) warnings: LogLimiter,
    pub(crate) shared: Arc<Shared>,
    /// Does writes to the page cache.
    pub(crate) inline_io: InlineIo,
    /// One for each data directory.
    pub(crate) small_appends: Vec<Arc<BatchedIo>>,
    /// One for each data directory.
    pub(crate) disk_threads: Vec<BlockingLimit>,
    /// One for each data directory.
    pub(crate) key_threads: Vec<indexer::KeyThreads>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) tracer: Tracer,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) remote: Option<Arc<dyn RemoteStorage>>,
    pub(crate) clean_start: bool,
    /// Can change at run time.
    pub(crate) limits: watch::Sender<Limits>,
    pub(crate) clock: Clock,
    /// This process's registration. Set before the first partition starts.
    pub(crate) broker_epoch: OnceLock<BrokerEpoch>,
    /// The newest image that every local partition has received. A task that reads it and then
    /// sends a message to a partition finds that partition at least as new.
    pub(crate) images: watch::Sender<Arc<Image>>,
    pub(crate) partitions: RwLock<PartitionMap<Arc<Partition>>>,
    /// High watermarks from the last run.
    pub(crate) old_watermarks: Mutex<HashMap<PartitionId, Watermark>>,
    /// Notified when a replica has lost its leader.
    pub(crate) leaderless: Notify,
    /// A suspect replica has joined the ISR.
    pub(crate) rejoined: Notify,
    pub(crate) integrity: Mutex<Integrity>,
    pub(crate) stalls: Mutex<Stalls>,
    /// The partitions whose deleted bytes are overdue, each with the cause.
    pub(crate) overdue_erasures: Mutex<Vec<String>>,
    pub(crate) opening: Opening,
    pub(crate) journals: Journals,
    pub(crate) sessions: Sessions,
    /// Bytes sent to followers, and their rate limits.
    pub(crate) traffics: Arc<Traffics>,
    pub(crate) outboxes: Outboxes,
    /// Whether a client has read from one of this node's followers.
    pub(crate) has_follower_reads: Arc<AtomicBool>,
    /// Records that retention leaves.
    pub(crate) holds: RwLock<Holds>,
    pub(crate) leaving: Leaving,
    pub(crate) proposals: IsrProposals,
    pub(crate) offline: Arc<OfflineReports>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Context {
    /// Logs a failure that is retried. On a full disk, every replica would repeat it each second.
    pub(crate) fn warn_rate_limited(&self, partition: PartitionId, message: &str) {
        if self.warnings.admits(message) {
            tracing::warn!(%partition, "{message}");
        }
    }

    pub(crate) fn partition(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.read().get(&id).map(Arc::clone)
    }

    pub(crate) fn all_partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().map(Arc::clone).collect()
    }

    /// The journal of a data directory, which the first call replays.
    pub(crate) async fn journal(&self, directory: usize) -> Result<Arc<GroupCommit>, LogError> {
        let (shared, data_dirs) = (Arc::clone(&self.shared), Arc::clone(&self.data_dirs));
        let (bytes, now_ms) = (self.limits().journal_bytes, self.cluster.clock().now_ms());
        let (root, level) =
            (self.journal_dir.clone(), self.cluster.images().borrow().feature_level);
        let replay = move || {
            // An older release would not find the journal after a rollback.
            let is_allowed = level >= FeatureLevel::LARGE_DISKS;
            if root.is_some() && !is_allowed {
                tracing::warn!("journal_dir is ignored until a restart at feature level 7");
            }
            let (root, dir) = (root.filter(|_| is_allowed), &data_dirs.statuses()[directory].path);
            let space = shared.vfs().space(root.as_ref().unwrap_or(dir)).ok().flatten();
            let bytes = crate::pacing::journal_bytes(
                bytes,
                space,
                root.is_some().then(|| data_dirs.count() as u64),
            );
            let volume =
                root.zip(data_dirs.id_of(directory)).map(|(root, id)| root.join(id.to_string()));
            Journal::open(&shared, dir, JournalOptions { bytes, volume }, now_ms)
        };
        self.journals
            .open(directory, replay, (&self.pacers[directory], &self.tasks, &self.stop))
            .await
    }

    /// The pacer of a partition's data directory.
    pub(crate) fn pacer(&self, partition: &Partition) -> &Pacer {
        &self.pacers[partition.directory().unwrap_or(0)]
    }

    /// Takes a partition offline because its disk failed.
    pub(crate) fn fail(&self, partition: &Partition, reason: &str) {
        if let Some(directory) = partition.directory() {
            self.data_dirs.suspect(directory, &format!("log of {} failed: {reason}", partition.id));
        }
        self.take_offline(partition, reason);
    }

    /// Marks a partition as offline and reports it, so that another replica leads.
    pub(crate) fn take_offline(&self, partition: &Partition, reason: &str) {
        tracing::error!(partition = %partition.id, reason, "partition is offline on this node");
        partition.published.set_offline(reason);
        self.offline.add(partition.id);
    }

    pub(crate) fn storage(&self) -> Result<&dyn RemoteStorage, ApiError> {
        let none =
            || ApiError::new(ErrorReason::RemoteStorageUnavailable, "this node has no bucket");
        self.remote.as_deref().ok_or_else(none)
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.limits.borrow()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    /// The readable name of a partition, such as `orders-0`.
    pub(crate) fn name(&self, id: PartitionId) -> String {
        match self.image().topics.get(&id.topic) {
            Some(topic) => format!("{}-{}", topic.name, id.index),
            None => id.to_string(),
        }
    }

    /// Whether the partition belongs to an internal topic, which only nodes write.
    pub(crate) fn is_internal(&self, id: PartitionId) -> bool {
        let image = self.image();
        let topic = image.topics.get(&id.topic);
        topic.is_some_and(|topic| is_internal_topic(&topic.name))
    }

    /// `NOT_LEADER`, with the current leader if it is known.
    pub(crate) fn not_leader(&self, id: PartitionId) -> ApiError {
        self.not_leader_in(&self.image(), id)
    }

    /// The same, with the leader taken from `image`.
    pub(crate) fn not_leader_in(&self, image: &Image, id: PartitionId) -> ApiError {
        let (node, name) = (self.node_id, self.name(id));
        let hint = leader_in(image, id).filter(|leader| leader.node_id != node);
        let message = match &hint {
            Some(leader) => {
                format!("node {node} does not lead {name}, node {} does", leader.node_id)
            }
            None => format!("node {node} does not lead {name}"),
        };
        ApiError::new(ErrorReason::NotLeader, message).with_leader(hint)
    }

    /// The leader and its address, if they are known.
    pub(crate) fn leader_hint(&self, id: PartitionId) -> Option<Leader> {
        leader_in(&self.image(), id)
    }
}

/// The leader of a partition and its address, according to an image.
#[must_use]
pub fn leader_in(image: &Image, id: PartitionId) -> Option<Leader> {
    let partition = image.partitions.get(&id)?;
    let broker = image.brokers.get(&partition.leader?)?;
    let epoch: LeaderEpoch = partition.leader_epoch;
    Some(Leader { node_id: broker.node_id, epoch, host: broker.host.clone(), port: broker.port })
}
