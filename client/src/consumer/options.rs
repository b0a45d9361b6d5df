//! Options of a consumer.

use super::types::{ConsumerError, IsolationLevel, OffsetReset};
use crate::consumer::fetch::batch::Credit;
use std::time::Duration;

/// Default of the bytes buffered over all partitions.
const DEFAULT_PREFETCH_BYTES: u64 = 64 * 1024 * 1024;

/// Most buffered bytes of one partition: about a second of a fast one.
const MAX_PARTITION_BYTES: u64 = 4 * 1024 * 1024;

/// Least buffered bytes of one partition, so that stream messages have a useful size.
const MIN_PARTITION_BYTES: u64 = 64 * 1024;

/// Records buffered over all partitions. With small records that many fit into the bytes
/// above. Their overhead in memory is some hundred megabytes.
const PREFETCH_RECORDS: u64 = 1024 * 1024;

/// Least and most buffered records of one partition.
const PARTITION_RECORDS: std::ops::RangeInclusive<u64> = 1024..=64 * 1024;

/// Configuration for a [`Consumer`](super::Consumer). See
/// [`ConsumerBuilder`](super::ConsumerBuilder).
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Where to start when there is no committed offset. Defaults to `Earliest`.
    pub reset: OffsetReset,
    /// The isolation level for transactional records. Defaults to `ReadCommitted`.
    pub isolation: IsolationLevel,
    /// The interval at which processed records are committed, or `None` for manual commits only. A
    /// record counts as processed once the application requests more. Defaults to 1 second.
    pub auto_commit: Option<Duration>,
    /// The prefetch buffer size across all partitions, in bytes. Each partition gets an equal
    /// share, clamped to between 64 KiB and 4 MiB. Defaults to 64 MiB.
    pub prefetch_bytes: u64,
    /// Maximum number of records in a batch returned to the application. Must not be zero. Defaults
    /// to 500.
    pub max_batch_records: usize,
    /// Maximum time between requests for records. A group member that exceeds it releases its
    /// partitions until its next request. This is also the time limit for releasing a revoked
    /// partition. Defaults to 5 minutes.
    pub max_poll_interval: Duration,
    /// The instance ID of a static member, which keeps its partitions if it rejoins before its
    /// session expires.
    pub instance_id: Option<String>,
    /// The consumer's rack (failure domain). The consumer reads from followers in this rack, and
    /// the group prefers to assign it partitions with replicas there.
    pub rack: Option<String>,
    /// The assignment strategy: `uniform`, `sticky` or `range`. It applies if the group's members
    /// agree on it. If `None`, the coordinator chooses.
    pub assignor: Option<String>,
    /// The client ID shown in `ottla group describe`. The builder defaults it to
    /// [`ClientOptions::client_id`](crate::ClientOptions::client_id), which is the ID used for
    /// quotas.
    pub client_id: String,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            reset: OffsetReset::default(),
            isolation: IsolationLevel::default(),
            auto_commit: Some(Duration::from_secs(1)),
            prefetch_bytes: DEFAULT_PREFETCH_BYTES,
            max_batch_records: 500,
            max_poll_interval: Duration::from_secs(300),
            instance_id: None,
            rack: None,
            assignor: None,
            client_id: String::new(),
        }
    }
}

impl ConsumerOptions {
    pub(super) fn check(&self) -> Result<(), ConsumerError> {
        if self.max_batch_records == 0 {
            return Err(ConsumerError::Invalid("max_batch_records must be at least 1".to_owned()));
        }
        Ok(())
    }

    /// The window of one partition if there are this many.
    pub(super) fn window(&self, partitions: usize) -> Credit {
        let share = |all: u64| all / (partitions as u64).max(1);
        Credit {
            bytes: share(self.prefetch_bytes).clamp(MIN_PARTITION_BYTES, MAX_PARTITION_BYTES),
            records: share(PREFETCH_RECORDS)
                .clamp(*PARTITION_RECORDS.start(), *PARTITION_RECORDS.end()),
            unpacked: 0,
        }
    }
}
