//! Options and limits of a node's replication, and why it may fail.

use crate::{Cluster, RemoteStorage};
use ottla_commitlog::data_dir::DataDirs;
use ottla_commitlog::{DEFAULT_JOURNAL_BYTES, DEFAULT_KEY_MAP_BYTES, Shared};
use ottla_host::Network;
use ottla_proto::NodeId;
use ottla_trace::Tracer;
use std::sync::Arc;
use std::time::Duration;

/// What [`crate::Replicas::start`] needs.
pub struct ReplicasOptions {
    /// Id of this node.
    pub node_id: NodeId,
    /// Id of the cluster that the node belongs to.
    pub cluster_id: String,
    /// The data directories that hold the partitions' logs.
    pub data_dirs: Arc<DataDirs>,
    /// An absolute directory on another volume, which holds the journals of all data directories.
    pub journal_dir: Option<std::path::PathBuf>,
    /// Resources that all logs of the node share, above all the file system.
    pub shared: Arc<Shared>,
    /// The network on which other nodes are reached.
    pub network: Arc<dyn Network>,
    /// Creates the spans of traced writes.
    pub tracer: Tracer,
    /// The cluster's metadata: delivers images, takes proposed ISRs.
    pub cluster: Arc<dyn Cluster>,
    /// Serves the records that tiered topics no longer have on disk.
    pub remote: Option<Arc<dyn RemoteStorage>>,
    /// The last run left a clean-shutdown marker, so its logs need no recovery.
    pub clean_start: bool,
    /// Initial limits; [`crate::Replicas::set_limits`] changes them.
    pub limits: Limits,
}

/// Limits and intervals of a node's replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of produce requests that a node holds, from arrival to answer. Above it requests
    /// wait, and fail with OVERLOADED at their deadline. 64 MiB: an eighth of a second at full
    /// disk speed.
    pub produce_bytes: usize,
    /// `replica.lag.time.max.ms`: a member that has not caught up for this long is removed
    /// from the ISR. 10 seconds.
    pub replica_lag_max: Duration,
    /// Credit that this node grants each leader: bytes of records in flight. 8 MiB: several
    /// disk writes deep, and no more than one connection's window.
    pub replica_credit_bytes: usize,
    /// Rate limit in bytes a second for all followers together that catch up to rejoin an ISR.
    /// 0: no limit; in-sync followers have priority anyway.
    pub catch_up_bytes_per_second: u64,
    /// The same for replicas that a reassignment adds. 0, as in Kafka.
    pub reassignment_bytes_per_second: u64,
    /// What a connection may send to followers that catch up, even if it seems congested.
    pub catch_up_min_bytes_per_second: u64,
    /// Interval of the check for syncs that are due by `flush.ms` or `flush.messages`. A
    /// second; Kafka's default never checks.
    pub flush_check: Duration,
    /// Interval of retention. Five minutes, as Kafka's `log.retention.check.interval.ms`.
    pub retention_check: Duration,
    /// How long deleted bytes may stay in a journal or a segment before it is rewritten.
    pub erasure_interval: Duration,
    /// Interval of the check for logs to compact. 15 seconds, as Kafka's
    /// `log.cleaner.backoff.ms`.
    pub cleaner_backoff: Duration,
    /// Rate limit for the bytes that compaction reads and writes in a second. 64 MiB: a
    /// quarter of a slow disk, so that appends stay fast.
    pub cleaner_bytes_per_second: u64,
    /// Logs that are compacted concurrently, each at that rate. Read at the start.
    pub cleaner_threads: usize,
    /// Memory for the keys of all running compactions. If the
    /// keys do not fit, the log takes several passes.
    pub cleaner_key_map_bytes: usize,
    /// Interval at which producers that were silent for a day are forgotten. Ten minutes, as
    /// Kafka's `producer.id.expiration.check.interval.ms`.
    pub producer_check: Duration,
    /// Free bytes of a disk below which an operator should be alerted; on small disks a share
    /// of the disk. 20 GiB: hours at full speed of a few clients.
    pub disk_alert_free_bytes: u64,
    /// Free bytes of a disk below which clients' writes are refused; on small disks a share of
    /// the disk. 1 GiB: what compaction may need to copy the largest segment (by the default
    /// of `segment.bytes`) and so free space.
    pub disk_refuse_free_bytes: u64,
    /// Interval of the check for free space. A second: at 500 MB/s, half of the default of
    /// `disk_refuse_free_bytes` is written in that time.
    pub disk_check: Duration,
    /// How long a sync may take before its disk counts as hung; 0 disables the check.
    pub disk_timeout: Duration,
    /// Limit for the journal of each data directory; 0: logs sync their own segments. Read at the
    /// start.
    pub journal_bytes: u64,
    /// What a recovery may have to read of all logs together.
    pub recovery_bytes: u64,
    /// How long data that was set aside is kept.
    pub deletion_grace: Duration,
    /// How long after the start an election waits for absent replicas.
    pub election_wait: Duration,
    /// Interval between passes of the scrubber.
    pub scrub_interval: Duration,
    /// Least rate of the scrubber; 0 disables it.
    pub scrub_bytes_per_second: u64,
}

const GIB: u64 = 1024 * 1024 * 1024;

impl Default for Limits {
    fn default() -> Self {
        Self {
            produce_bytes: 64 * 1024 * 1024,
            replica_lag_max: Duration::from_secs(10),
            replica_credit_bytes: 8 * 1024 * 1024,
            catch_up_bytes_per_second: 0,
            reassignment_bytes_per_second: 0,
            flush_check: Duration::from_secs(1),
            retention_check: Duration::from_mins(5),
            erasure_interval: Duration::from_hours(6),
            cleaner_backoff: Duration::from_secs(15),
            cleaner_bytes_per_second: 64 * 1024 * 1024,
            cleaner_key_map_bytes: DEFAULT_KEY_MAP_BYTES,
            producer_check: Duration::from_mins(10),
            disk_alert_free_bytes: 20 * GIB,
            disk_refuse_free_bytes: GIB,
            disk_check: Duration::from_secs(1),
            disk_timeout: Duration::from_secs(5),
            journal_bytes: DEFAULT_JOURNAL_BYTES,
            recovery_bytes: 768 * 1024 * 1024,
            cleaner_threads: 1,
            catch_up_min_bytes_per_second: 0,
            deletion_grace: Duration::from_hours(24),
            election_wait: Duration::from_secs(5),
            scrub_interval: Duration::from_hours(7 * 24),
            scrub_bytes_per_second: 4 * 1024 * 1024,
        }
    }
}

/// Why replication did not shut down cleanly.
#[derive(Debug, thiserror::Error)]
pub enum ReplicasError {
    /// Not all records are on stable storage.
    #[error("{partitions} logs could not be synced")]
    NotSynced {
        /// Number of logs that could not be opened or synced.
        partitions: usize,
    },
    /// A journal still holds records, which the next start has to replay.
    #[error("a journal could not be emptied")]
    JournalNotEmpty,
    /// The last run did not end cleanly, and this one ended before it opened the logs, so they
    /// still need recovery.
    #[error("the logs of the previous run were not recovered")]
    NotRecovered,
}
