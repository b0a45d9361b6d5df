//! Results and options of the calls on [`Replicas`](crate::Replicas).

use crate::core::Acks;
use bytes::Bytes;
use ottla_commitlog::AbortedTxn;
use ottla_proto::{LeaderEpoch, NodeId, Offset, PartitionId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// An appended record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The leader's log end offset after the append.
    pub end_offset: Offset,
    pub record_count: u32,
    /// The leader epoch in which it was appended.
    pub leader_epoch: LeaderEpoch,
    /// The time that the leader gave the records, in milliseconds since the Unix epoch, with
    /// `message.timestamp.type=LogAppendTime`. Not told of a batch that was there already.
    pub append_time: Option<i64>,
}

/// Which records are the reason of an INVALID_RECORD or INVALID_TIMESTAMP, in the metadata of the
/// error: their places in the batch, from 0 on, with commas.
pub const INVALID_RECORDS: &str = "invalid_records";

/// Options of a produce request.
#[derive(Clone, Debug)]
pub struct ProduceOptions {
    /// Fails the write if the topic has another ID.
    pub topic_id: Option<ottla_proto::TopicId>,
    /// Which acknowledgements the write needs.
    pub acks: Acks,
    /// Limit for all waiting: for memory, for a leader, and for the acks.
    pub deadline: Instant,
    /// Write only in this leader epoch; `None`: in any. For state kept in a partition, where
    /// the decision to write depends on what was read there.
    pub leader_epoch: Option<LeaderEpoch>,
    /// W3C `traceparent` of the span that the write belongs to; empty: not traced.
    pub trace_parent: String,
}

impl ProduceOptions {
    /// Accepts any leader epoch, and is not traced.
    #[must_use]
    pub fn new(acks: Acks, deadline: Instant) -> Self {
        Self { topic_id: None, acks, deadline, leader_epoch: None, trace_parent: String::new() }
    }
}

/// What a reader sees of transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All their records, also those that are aborted later.
    #[default]
    ReadUncommitted,
    /// Only transactions whose outcome is known, and with them which were aborted.
    ReadCommitted,
}

/// A read of committed records: about `max_bytes` of them from `offset` on, but at least one
/// batch if there is any. Waits up to `wait` for the first.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions<'a> {
    /// Name of the topic.
    pub topic: &'a str,
    /// Index of the partition.
    pub partition: u32,
    /// Offset of the first record.
    pub offset: Offset,
    /// Approximate size limit; one batch may exceed it.
    pub max_bytes: usize,
    /// Longest wait for the first record.
    pub wait: Duration,
    /// Whether this node may also answer as an in-sync follower (KIP-392).
    pub allow_follower: bool,
    /// What it sees of transactions.
    pub isolation: Isolation,
}

/// Committed records that were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// Whole batches. The first may begin below the requested offset. Empty if no record came
    /// in time.
    pub batches: Bytes,
    /// The transactions in them that a reader of committed ones leaves out.
    pub aborted: Vec<AbortedTxn>,
    /// All records below this offset are committed.
    pub high_watermark: Offset,
    /// No transaction with records below this offset is open. For readers of uncommitted ones it
    /// is not looked up, and is the high watermark.
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// The leader epoch of the answering replica.
    pub leader_epoch: LeaderEpoch,
}

/// Which offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetPosition {
    /// The log start offset.
    Earliest,
    /// The high watermark: one past the last committed record.
    Latest,
    /// The first committed record with at least this timestamp, in milliseconds since the Unix
    /// epoch.
    Timestamp(i64),
    /// The first committed record with the largest timestamp.
    MaxTimestamp,
    /// The first committed record at or above this offset.
    Offset(Offset),
}

/// Result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset. If no record matches a timestamp or an offset, the high watermark.
    pub offset: Offset,
    /// Timestamp of the record found. In a lookup by offset, that of the first record of its
    /// batch.
    pub timestamp_ms: Option<i64>,
    /// All records below this offset are committed; `None` for `Earliest`, which does not wait
    /// for it.
    pub high_watermark: Option<Offset>,
    /// The leader epoch of the answering leader.
    pub leader_epoch: LeaderEpoch,
    /// Size of the leader's log.
    pub log_bytes: u64,
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The offset after the last record in the bucket, if there is any.
    pub remote_end: Option<Offset>,
}

/// A partition that this node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedPartition {
    /// Which one.
    pub id: PartitionId,
    /// Offset of the first record.
    pub start: Offset,
    /// Offset after the last committed record.
    pub end: Offset,
    /// The last stable offset, unless the high watermark or the producer state is unknown.
    pub last_stable: Option<Offset>,
    /// The largest timestamp in the last non-empty segment, if it is in memory.
    pub tail_timestamp_ms: Option<i64>,
    /// Size of its log.
    pub log_bytes: u64,
}

/// Bytes of records that a node has sent to followers since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SentBytes {
    /// To members of an ISR, and to followers that are about to join one.
    pub in_sync: u64,
    /// To followers that catch up.
    pub catch_up: u64,
    /// To replicas that a reassignment adds.
    pub reassignment: u64,
}

/// Metrics of a node's replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationFigures {
    /// Bytes sent to followers.
    pub sent: SentBytes,
    /// For each follower, its largest lag in records over all partitions led here. Followers
    /// that have not acknowledged anything to this leader yet are left out.
    pub lag: BTreeMap<NodeId, u64>,
    /// Bytes held by produce requests in flight.
    pub produce_bytes: usize,
    /// Limit for them ([`Limits::produce_bytes`](crate::Limits)).
    pub produce_bytes_limit: usize,
}

/// Number of replicas on this node by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounts {
    /// The log is being opened.
    pub opening: u32,
    /// Leader, and the leadership has started.
    pub leading: u32,
    /// Those of `leading` that could commit an acks=all write.
    pub accepting: u32,
    /// Follower of another node.
    pub following: u32,
    /// No leader, or this node is about to lead.
    pub leaderless: u32,
    /// Unusable until the node restarts.
    pub offline: u32,
}
