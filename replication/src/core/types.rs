//! The types in events and effects of a replica.

use ottla_commitlog::ProducerRefusal;
use ottla_proto::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch};
use std::collections::BTreeSet;

/// Number of a produce or delete request on this node, assigned by the caller.
pub type RequestId = u64;

/// Milliseconds of a monotonic clock that the caller chooses.
pub type Millis = u64;

/// A stage in a replica's life. Each log operation carries the stage that ordered it. Once a
/// stage is over, results of its operations are ignored, and operations that have not begun
/// must not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stage(pub u64);

/// When a replica acknowledges a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Durability {
    /// Once it is synced to stable storage.
    Disk,
    /// Once it is appended.
    Memory,
}

/// What a produce request waits for. With acks=0 the producer ignores the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Acks {
    /// The append on the leader.
    Leader,
    /// The high watermark, so all in-sync replicas.
    All,
}

/// A replica of the partition, from the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub node: NodeId,
    /// The node's broker epoch; `None` if it is not registered.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The node is registered, not fenced and not in controlled shutdown (KIP-841).
    pub eligible: bool,
}

/// The partition's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Epoch of that leadership.
    pub leader_epoch: LeaderEpoch,
    /// Version of this metadata.
    pub partition_epoch: PartitionEpoch,
    /// The assigned replicas.
    pub replicas: Vec<Member>,
    /// The committed in-sync replicas.
    pub isr: BTreeSet<NodeId>,
    /// The leader was elected without proof that it has all committed records, and has not
    /// reported yet that it has recovered.
    pub recovering: bool,
    /// Records that were committed in this epoch or later must never be truncated: it is that of
    /// the last unclean election, or 0. `None` if the cluster's feature level does not track it.
    pub clean_since: Option<LeaderEpoch>,
    /// Effective min.insync.replicas: never above the number of replicas.
    pub min_isr: usize,
    /// When a record counts as acknowledged.
    pub durability: Durability,
    /// A member of the ISR that was not caught up for so long is removed
    /// (`replica.lag.time.max.ms`). An option of the node, not of the topic.
    pub lag_max: Millis,
}

impl View {
    pub(super) fn member(&self, node: NodeId) -> Option<&Member> {
        self.replicas.iter().find(|member| member.node == node)
    }
}

/// The state of the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogState {
    /// The first offset.
    pub start: Offset,
    /// One past the last offset.
    pub end: Offset,
    /// Everything below is on stable storage.
    pub synced: Offset,
    /// The newest leader epoch that the log knows.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The end of an epoch in a log: the start of the next epoch, or the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The largest known epoch not above the one asked for.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end: Offset,
}

/// A follower on one of its connections. An old connection may still deliver messages, so the
/// node id is not enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// Id of the following node.
    pub node: NodeId,
    /// Number of the connection, assigned by the leader.
    pub stream: u64,
}

/// A follower's request for records from the end of its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Follow {
    /// The follower and its connection.
    pub peer: Peer,
    /// Broker epoch with which the follower opened the connection.
    pub broker_epoch: BrokerEpoch,
    /// Number chosen by the follower; every answer repeats it.
    pub session: u64,
    /// The leader epoch in the follower's metadata.
    pub leader_epoch: LeaderEpoch,
    /// State of the follower's log.
    pub log: LogState,
}

/// A follower's acknowledgement of records that were pushed in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// The follower and its connection.
    pub peer: Peer,
    /// The session it belongs to.
    pub session: u64,
    /// The leader epoch of that session.
    pub leader_epoch: LeaderEpoch,
    /// End of the follower's log.
    pub end: Offset,
    /// Everything below is on the follower's stable storage.
    pub synced: Offset,
    /// Start of the follower's log, durably.
    pub start: Offset,
}

/// The session and leader epoch to which an answer of the leader belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SessionRef {
    /// Number of the follower's session.
    pub session: u64,
    pub leader_epoch: LeaderEpoch,
}

/// Why a leader does not serve a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FollowRefusal {
    /// The follower's leader epoch is behind.
    FencedLeaderEpoch,
    /// The follower's leader epoch is ahead.
    UnknownLeaderEpoch,
    /// This replica does not lead.
    NotLeader,
    /// The follower is not among the replicas, or the partition is not here.
    UnknownPartition,
    /// The follower's log ends outside the leader's.
    OutOfRange {
        /// Where the leader's log starts.
        log_start: Offset,
    },
    /// The follower has registered again since.
    StaleBrokerEpoch,
    /// The leader's disk failed.
    Offline,
}

/// Why a produce request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceRefusal {
    /// This replica does not lead; nothing was written.
    NotLeader,
    /// Committed ISR below the minimum; nothing was written.
    NotEnoughReplicas,
    /// The same, found after the append: the record stays in the log.
    NotEnoughReplicasAfterAppend,
    /// Not committed before the deadline. It may still be committed later.
    TimedOut,
    /// The leader epoch ended, or the disk failed, between append and commit.
    LeadershipLost,
    /// The disk had failed before; nothing was written.
    Offline,
    /// The disk is full; nothing was written.
    DiskFull,
    /// Its sequence does not follow the producer's last batch; nothing was written.
    Producer(ProducerRefusal),
}

/// Why records were not deleted from the start of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionRefusal {
    /// This replica does not lead; nothing was deleted.
    NotLeader,
    /// The offset is above the high watermark; nothing was deleted.
    OutOfRange {
        /// The first offset of the log.
        start: Offset,
        /// Records below are committed.
        watermark: Offset,
    },
    /// Not deleted on all replicas before the deadline. They may still delete.
    TimedOut,
    /// The leader epoch ended, or the disk failed, before all replicas had deleted.
    LeadershipLost,
    /// The disk had failed before; nothing was deleted.
    Offline,
}

/// The controller's answer to a proposed ISR.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AlterOutcome {
    /// It was committed.
    Changed {
        /// The leader epoch at that time.
        leader_epoch: LeaderEpoch,
        /// The new partition epoch.
        partition_epoch: PartitionEpoch,
        /// The committed members.
        isr: BTreeSet<NodeId>,
        /// The effective `min.insync.replicas` by which the controller decided which replicas
        /// are eligible beside this ISR.
        min_isr: usize,
    },
    /// It was certainly not applied, and the partition epoch is unchanged. Only then may the
    /// leader return to the committed ISR.
    NotApplied,
    /// A definite error: newer metadata is on its way and decides.
    Superseded,
    /// The outcome is unknown. Ask again.
    Unknown,
}

/// The current role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    /// It leads, and its epoch is recorded in the log.
    Leader,
    /// It follows the leader.
    Follower,
    /// There is no leader, or this replica has not started to lead yet.
    NoLeader,
    /// The disk under it failed.
    Offline,
}

/// A snapshot of a replica's state, for reads, health checks and tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Its current role.
    pub role: RoleKind,
    /// The newest leader epoch that it has applied.
    pub leader_epoch: LeaderEpoch,
    /// The newest partition epoch that it has applied.
    pub partition_epoch: PartitionEpoch,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The first offset that clients can read.
    pub log_start: Offset,
    /// The first offset on this replica's disk. Earlier records may be in the bucket.
    pub local_start: Offset,
    /// One past the last offset.
    pub log_end: Offset,
    /// Everything below is on stable storage.
    pub synced: Offset,
    /// Records below are committed.
    pub high_watermark: Offset,
    /// Leader only: the watermark has reached the start of the leader epoch, so it is not
    /// below that of an earlier leader.
    pub watermark_is_current: bool,
    /// Leader only: new records will be committed. The ISR has its minimum size, and every
    /// member follows in this epoch.
    pub can_commit: bool,
    /// The last epoch whose leader confirmed the high watermark.
    pub watermark_epoch: Option<LeaderEpoch>,
    /// Records below were committed since the last unclean election, and are never truncated.
    pub protected: Offset,
    /// The replica has been in the ISR since it was opened.
    pub was_in_sync: bool,
    /// Follower only: the leader lacks committed records from this offset on.
    pub rejected_truncation: Option<Offset>,
}

impl ReplicaStatus {
    /// Whether the record at this offset is only in the bucket.
    #[must_use]
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.log_start..self.local_start).contains(&offset)
    }
}
