//! openraft's configuration, with the timings and limits behind it.
//!
//! The version is a pinned pre-release of 0.10. In 0.9 the election timeout is drawn only
//! once, so two candidates can tie forever; without pre-vote, a node that was cut off disturbs
//! the quorum when it returns; and without leadership transfer, a planned restart costs an
//! election.

use crate::health::MAX_GRACE_MS;
use crate::quorum::proposal::PROPOSAL_BYTES;
use openraft::{Config, ConfigError, SnapshotPolicy};
use std::sync::Arc;
use std::time::Duration;

/// Entries in one append to a follower. Its bytes are limited as well.
const MAX_PAYLOAD_ENTRIES: u64 = 512;

/// Longest wait for a follower to accept a whole snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// Entries purged at a time, at least. The log deletes whole segments, and each purge costs an
/// fsync.
const PURGE_BATCH_ENTRIES: u64 = 64;

/// Raft log entries between two snapshots. They are replayed in well under a second, and
/// usually take a few MiB.
pub const SNAPSHOT_EVERY_ENTRIES: u64 = 4096;

/// Raft log entries kept although a snapshot covers them, so that a follower that was briefly
/// away catches up from the log. A quarter of the above.
pub const KEPT_ENTRIES: u64 = 1024;

/// Timeouts and intervals of the quorum and the brokers.
#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// Shortest election timeout. Three heartbeats, because one lost or late message must not
    /// depose a leader.
    pub election_min: Duration,
    /// Longest election timeout. It is drawn anew each time, so that candidates do not tie
    /// forever.
    pub election_max: Duration,
    /// Interval of Raft heartbeats.
    pub raft_heartbeat: Duration,
    /// Interval of broker heartbeats. A fifth of the session timeout.
    pub broker_heartbeat: Duration,
    /// Silence after which a broker is fenced. It determines how long a dead host keeps its
    /// partition leaderships. A dead process is noticed at once.
    pub broker_session_timeout: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            raft_heartbeat: Duration::from_millis(50),
            broker_heartbeat: Duration::from_millis(100),
            broker_session_timeout: Duration::from_millis(500),
        }
    }
}

/// Size limits of the Raft log.
#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// Entries between two snapshots: see [`SNAPSHOT_EVERY_ENTRIES`].
    pub snapshot_every: u64,
    /// Entries kept behind a snapshot: see [`KEPT_ENTRIES`].
    pub kept: u64,
    /// Most encoded bytes of records in one entry.
    pub proposal_bytes: usize,
}

impl LogLimits {
    /// The limits that nodes use.
    pub const DEFAULT: Self = Self {
        snapshot_every: SNAPSHOT_EVERY_ENTRIES,
        kept: KEPT_ENTRIES,
        proposal_bytes: PROPOSAL_BYTES,
    };
}

impl Default for LogLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Builds openraft's configuration. Fails if timings or limits contradict each other.
pub(crate) fn raft_config(
    cluster_id: &str,
    timings: Timings,
    limits: LogLimits,
) -> Result<Arc<Config>, ConfigError> {
    let config = Config {
        cluster_name: cluster_id.to_owned(),
        election_timeout_min: millis(timings.election_min),
        // Only its lease uses this: see `membership::election`.
        election_timeout_max: millis(timings.election_max) + MAX_GRACE_MS,
        heartbeat_interval: millis(timings.raft_heartbeat),
        install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
        max_payload_entries: MAX_PAYLOAD_ENTRIES,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(limits.snapshot_every),
        max_in_snapshot_log_to_keep: limits.kept,
        purge_batch_size: PURGE_BATCH_ENTRIES.min(limits.snapshot_every).max(1),
        // A follower that lags by less gets entries while the log has them: a snapshot would
        // bring it no further.
        replication_lag_threshold: limits.snapshot_every.saturating_add(limits.kept),
        // A node that cannot win must not depose a working leader.
        enable_pre_vote: Some(true),
        // A voter whose disk lost synced entries stays a voter (see `salvage`) and is
        // sent what is missing. A blank voter is refused earlier (see `introduction`).
        allow_log_reversion: Some(true),
        // A restarted leader must be elected again: in its old term it could continue without
        // entries that it had not synced (KAFKA-10527).
        enable_leader_restore: Some(false),
        // `membership::election` starts elections.
        enable_elect: false,
        // `startup` sends the heartbeats. Ticks would wake every node five times as often.
        enable_tick: false,
        ..Config::default()
    };
    Ok(Arc::new(config.validate()?))
}
