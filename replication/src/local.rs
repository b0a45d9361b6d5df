//! The replicas on this node: a task for each, the streams to and from other nodes, the disks,
//! and the state that all of them share ([`Context`]).
//!
//! | module | its job |
//! |---|---|
//! | `manager` | starts and stops partitions as the metadata says |
//! | `partition` | the task that owns a replica, and the order of operations on its log |
//! | `follow`, `serve` | the follower's and the leader's end of the replication stream |
//! | `isr_proposals`, `offline_replicas`, `log_reports` | reports to the controller |
//! | `integrity` | scrubs logs, and repairs them from other copies |
//! | `quiesce` | finishes writes before a planned change of the leader |
//! | `opening`, `leaving` | opens logs at the start, deletes them after an assignment ends |
//! | `small_appends`, `journals` | write and sync the logs of a data directory together |
//! | `watermarks` | high watermarks that survive a restart |
//! | `stalls` | finds hung disks and partitions that commit nothing |
//! | `disks`, `reserve`, `maintenance`, `holds` | free space, compaction, retention and what it leaves |

mod batch_queue;
pub(crate) mod disks;
pub(crate) mod follow;
pub(crate) mod holds;
pub(crate) mod integrity;
pub(crate) mod isr_proposals;
pub(crate) mod journals;
pub(crate) mod leaving;
pub(crate) mod log_reports;
pub(crate) mod maintenance;
pub(crate) mod manager;
pub(crate) mod offline_replicas;
pub(crate) mod opening;
mod outbox;
pub(crate) mod partition;
pub(crate) mod quiesce;
pub(crate) mod reserve;
pub(crate) mod serve;
pub(crate) mod small_appends;
pub(crate) mod stalls;
pub(crate) mod watermarks;
pub(crate) mod wire;

use crate::core::Millis;
use crate::flow::Micros;
use crate::local::disks::Disks;
use crate::local::follow::Links;
use crate::local::holds::Holds;
use crate::local::isr_proposals::IsrProposals;
use crate::local::journals::Journals;
use crate::local::leaving::Leaving;
use crate::local::offline_replicas::OfflineReports;
use crate::local::opening::Opening;
use crate::local::partition::Partition;
use crate::local::serve::{Sessions, Traffics};
use crate::local::small_appends::SmallAppends;
use crate::options::Limits;
use crate::{Cluster, RemoteStorage};
use ottla_commitlog::Shared;
use ottla_commitlog::data_dir::DataDirs;
use ottla_host::{BlockingLimit, InlineIo, Network};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{
    ApiError, BrokerEpoch, Leader, LeaderEpoch, NodeId, PartitionId, is_internal_topic,
};
use ottla_trace::Tracer;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Most threads that write or sync segments in one data directory. Enough to keep a disk's queue
/// full, also one with a latency of milliseconds.
pub(crate) const THREADS_PER_DIRECTORY: usize = 16;

pub(crate) struct Context {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: String,
    pub(crate) data_dirs: Arc<DataDirs>,
    /// Free space on their disks.
    pub(crate) disks: Disks,
    pub(crate) shared: Arc<Shared>,
    /// Does writes to the page cache.
    pub(crate) inline_io: InlineIo,
    /// One for each data directory.
    pub(crate) small_appends: Vec<Arc<SmallAppends>>,
    /// One for each data directory.
    pub(crate) disk_threads: Vec<BlockingLimit>,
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
    pub(crate) partitions: RwLock<HashMap<PartitionId, Arc<Partition>>>,
    /// High watermarks from the last run.
    pub(crate) old_watermarks: HashMap<PartitionId, watermarks::Watermark>,
    /// Notified when a replica has lost its leader.
    pub(crate) leaderless: Notify,
    pub(crate) integrity: Mutex<integrity::Integrity>,
    pub(crate) stalls: Mutex<stalls::Stalls>,
    pub(crate) opening: Opening,
    pub(crate) journals: Journals,
    pub(crate) sessions: Sessions,
    /// Bytes sent to followers, and their rate limits.
    pub(crate) traffics: Traffics,
    pub(crate) links: Links,
    /// Whether a client has read from one of this node's followers.
    pub(crate) has_follower_reads: AtomicBool,
    /// Records that retention leaves.
    pub(crate) holds: RwLock<Holds>,
    pub(crate) leaving: Leaving,
    pub(crate) proposals: IsrProposals,
    pub(crate) offline: Arc<OfflineReports>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Context {
    pub(crate) fn partition(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.read().get(&id).map(Arc::clone)
    }

    pub(crate) fn all_partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().map(Arc::clone).collect()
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

/// A clock that counts from the start of this node's replication.
#[derive(Clone, Copy)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Millis {
        self.at(Instant::now())
    }

    pub(crate) fn at(self, instant: Instant) -> Millis {
        let elapsed = instant.saturating_duration_since(self.0);
        Millis::try_from(elapsed.as_millis()).unwrap_or(Millis::MAX)
    }

    pub(crate) fn micros(self) -> Micros {
        Micros::try_from(self.0.elapsed().as_micros()).unwrap_or(Micros::MAX)
    }

    /// The first instant at which [`now`](Self::now) is at least `millis`.
    pub(crate) fn instant(self, millis: Millis) -> Instant {
        // Limited to what a timer can hold; nothing waits longer.
        self.0 + Duration::from_millis(millis.min(u64::from(u32::MAX)))
    }
}
