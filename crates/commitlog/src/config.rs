//! Options of a log: its segments, retention, compaction and flushing.
//!
//! Plain values, which [`crate::Log::configure`] changes while the log is open. Names and
//! defaults are Kafka's.
//!
//! Not its job: parsing and validating users' input.

use crate::format::TimestampType;
use ottla_proto::Offset;

/// Largest log end offset. It leaves room below 2^63 for one more batch, so that sums of
/// offsets need no checks.
pub const MAX_OFFSET: Offset = i64::MAX as u64 - (1 << 32);

/// As the current time of retention or compaction: nothing expires by age, but size limits apply and
/// superseded records are removed.
pub const UNKNOWN_TIME: i64 = i64::MIN;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Options of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment that would exceed this size is finished and the next one
    /// begun. At most 2^31 - 1; larger values count as that.
    pub segment_bytes: u64,
    /// `segment.ms`: a segment is finished when its first record is this much older than the
    /// record to be appended, by their timestamps. Milliseconds.
    pub segment_ms: u64,
    /// Bytes of log per index entry.
    pub index_interval_bytes: u32,
    /// Most entries of an offset or time index. A segment with a full index is finished.
    pub max_index_entries: u32,
    /// Whether recovery points and producer snapshots have version 2.
    pub extends_checkpoints: bool,
    /// Whether the checksums of indexes may be stored.
    pub writes_checksums: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `cleanup.policy`.
    pub cleanup: Cleanup,
    /// `retention.ms`: a finished segment is deleted when its newest record is older than
    /// this. `None`: never.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`: the oldest segments are deleted while the rest is at least this
    /// large. `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// `delete.retention.ms`: how long compaction keeps a tombstone or a transaction marker
    /// after the first pass over it. Milliseconds.
    pub delete_retention_ms: u64,
    /// Whether tombstones and markers outlive that time, because a replica may still lack them.
    pub keeps_tombstones: bool,
    /// Whether the log stores its [purge horizon](crate::Log::purge_horizon).
    pub tracks_purges: bool,
    /// `min.compaction.lag.ms`: younger records are not compacted. Milliseconds.
    pub min_compaction_lag_ms: u64,
    /// `max.compaction.lag.ms`: older records are compacted whatever the dirty ratio is.
    /// `None`: only the ratio counts.
    pub max_compaction_lag_ms: Option<u64>,
    /// `min.cleanable.dirty.ratio`, in thousandths: the uncompacted share of the log from
    /// which on compaction runs.
    pub min_dirty_permille: u16,
    /// `flush.ms`: longest time that an append stays unsynced if no caller requests a sync.
    /// `None`: the operating system decides.
    pub flush_ms: Option<u64>,
    /// `flush.messages`: most records that stay unsynced if no caller requests a sync. `None`:
    /// no limit.
    pub flush_messages: Option<u64>,
    /// Whether small appends are kept for the [`Journal`](crate::Journal) until they are synced.
    pub journaled: bool,
    /// Whether a journaled log also makes its leader epochs durable through the journal.
    pub journals_epochs: bool,
    /// Whether the log copies another cluster's. A leader then appends only mirrored batches.
    pub mirrored: bool,
    /// The first leader epoch under the topic's current name. Clients count sequences by name, so a
    /// producer that last wrote before it starts again at 0.
    pub renamed_at: Option<ottla_proto::LeaderEpoch>,
    /// Applied by the replica before it takes a role.
    pub rewind: Option<Rewind>,
    /// Set if the log has a key index.
    pub key_index: Option<KeySpace>,
}

/// The keys that belong in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeySpace {
    pub partition: u32,
    /// The topic's partition count.
    pub partitions: u32,
    pub partitioner: ottla_proto::Partitioner,
}

impl KeySpace {
    #[must_use]
    pub fn contains(self, key: &[u8]) -> bool {
        self.partitioner.partition(key, self.partitions) == self.partition
    }
}

/// The decision to discard committed records that a mirror's source does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Rewind {
    /// The first leader epoch after it.
    pub epoch: ottla_proto::LeaderEpoch,
    pub offset: ottla_proto::Offset,
    /// Whether earlier local records and the producer state are discarded too.
    pub resets: bool,
}

/// How much of a log is kept. `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Records may be deleted once they are older than this.
    pub ms: Option<u64>,
    /// Records may be deleted while the rest is at least this large.
    pub bytes: Option<u64>,
}

/// What happens to old records. With neither, they are kept for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanup {
    /// `retention.ms` and `retention.bytes` apply.
    pub delete: bool,
    /// Only the newest record of each key is kept.
    pub compact: bool,
}

impl LogConfig {
    /// Age at which the active segment is finished. If records must be compacted by some age,
    /// they may not stay in it for longer. (KIP-354)
    pub(crate) fn longest_segment_ms(&self) -> u64 {
        let compaction = self.max_compaction_lag_ms.filter(|_| self.cleanup.compact);
        compaction.map_or(self.segment_ms, |lag| lag.min(self.segment_ms))
    }
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            index_interval_bytes: 4096,
            max_index_entries: 10 * 1024 * 1024 / 8,
            extends_checkpoints: true,
            writes_checksums: true,
            timestamp_type: TimestampType::CreateTime,
            cleanup: Cleanup { delete: true, compact: false },
            retention_ms: Some(7 * DAY_MS),
            retention_bytes: None,
            delete_retention_ms: DAY_MS,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: None,
            min_dirty_permille: 500,
            flush_ms: None,
            flush_messages: None,
            journaled: false,
            journals_epochs: true,
            mirrored: false,
            renamed_at: None,
            rewind: None,
            keeps_tombstones: false,
            tracks_purges: false,
            key_index: None,
        }
    }
}
