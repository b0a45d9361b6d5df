//! The events that a replica handles, and the effects that it returns.

use super::types::{
    Acks, AlterOutcome, DeletionRefusal, EpochEnd, Follow, FollowRefusal, LogState, Millis, Peer,
    ProduceRefusal, Progress, RequestId, SessionRef, Stage, View,
};
use ottla_commitlog::ProducerRefusal;
use ottla_proto::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch};

/// An event for the replica.
#[derive(Clone, Debug)]
pub enum Event {
    /// The metadata of the partition, or of a broker that hosts it, changed.
    Metadata(View),
    /// The deadline of [`Replica::next_deadline`](super::Replica::next_deadline) has passed.
    Tick,

    /// [`Effect::Inspect`], [`Effect::StartEpoch`], [`Effect::Truncate`] or
    /// [`Effect::Reset`] is done.
    Settled {
        /// The stage that ordered it.
        stage: Stage,
        /// The state of the log afterwards.
        log: LogState,
    },
    /// Records of [`Effect::Write`] are in the log, or were refused because of their sequence
    /// numbers.
    Wrote {
        /// The stage that ordered it.
        stage: Stage,
        /// The end of the log afterwards.
        end: Offset,
        /// The requests, each with the offset after its last record, or the reason why it was
        /// refused. A repeated batch has the offsets of the first one.
        writes: Vec<(RequestId, Result<Offset, ProducerRefusal>)>,
    },
    /// Records of [`Effect::Write`] were certainly not appended, because the disk is full.
    WriteRejected {
        /// The stage that ordered it.
        stage: Stage,
        /// The refused requests.
        ids: Vec<RequestId>,
    },
    /// Records of [`Effect::Copy`] are appended up to `end`.
    Copied {
        /// The stage that ordered it.
        stage: Stage,
        /// The end of the log afterwards.
        end: Offset,
    },
    /// Records of [`Effect::Copy`] were not appended: the disk is full, or they were damaged
    /// in transit.
    CopyRejected {
        /// The stage that ordered it.
        stage: Stage,
    },
    /// The follower's log cannot be continued, and must be copied again (see `rebuild`).
    Obsolete {
        /// The stage of the [`Effect::Copy`] that showed it.
        stage: Stage,
    },
    /// Everything below is on stable storage.
    Synced {
        /// End of the synced part.
        up_to: Offset,
    },
    /// The log durably starts at `start`: retention or [`Effect::RaiseStart`] deleted the
    /// records below.
    StartRaised {
        /// The new log start.
        start: Offset,
    },
    /// The disk failed. Nothing may be written any more.
    DiskFailed,

    /// A produce request.
    Produce {
        id: RequestId,
        /// What the request waits for.
        acks: Acks,
        /// When the request expires.
        deadline: Millis,
    },

    /// A request to delete records from the start of the log.
    DeleteRecords {
        id: RequestId,
        /// Delete all records below this offset; `None`: all committed ones.
        before: Option<Offset>,
        /// When the request expires.
        deadline: Millis,
    },

    /// A follower asks for records.
    Follow {
        /// The follower's request.
        follow: Follow,
        /// Where the follower's last epoch ends in the local log, looked up while no write is
        /// in between.
        local: Option<EpochEnd>,
    },
    /// A follower's acknowledgement.
    Progress(Progress),
    /// A follower ends its session, or its connection ended.
    Unfollow {
        /// The follower and its connection.
        peer: Peer,
    },
    /// The controller answered [`Effect::AlterPartition`].
    AlterAnswered {
        /// Leader epoch of the request.
        leader_epoch: LeaderEpoch,
        /// Partition epoch of the request.
        partition_epoch: PartitionEpoch,
        /// The controller's answer.
        outcome: AlterOutcome,
    },

    /// A new connection to this leader was opened.
    LinkOpened {
        /// Id of the leading node.
        leader: NodeId,
    },
    /// A repair found that the leader has another epoch at a damaged offset than this log. A truncation
    /// that waits for that repair would never complete.
    EpochMismatch {
        /// The epoch in which the leader was asked.
        leader_epoch: LeaderEpoch,
        /// The damaged offset.
        offset: Offset,
    },
    /// The leader pushed records.
    Data {
        /// The session of these records.
        of: SessionRef,
        /// The offset at which the local log must end.
        base: Offset,
        /// The offset after its last record; above `base`.
        end: Offset,
        /// The leader's high watermark.
        watermark: Offset,
        /// Where the leader's log starts.
        log_start: Offset,
    },
    /// The leader's high watermark or log start has changed.
    Watermark {
        /// The session of this message.
        of: SessionRef,
        /// The leader's high watermark.
        watermark: Offset,
        /// Where the leader's log starts.
        log_start: Offset,
    },
    /// The follower's log is not a prefix of the leader's.
    Diverging {
        /// The session of this message.
        of: SessionRef,
        /// The leader's largest epoch not above the follower's last.
        epoch: Option<LeaderEpoch>,
        /// Where it ends on the leader.
        end: Offset,
        /// Where that epoch ends locally.
        local: Option<EpochEnd>,
    },
    /// The leader does not serve this replica.
    FollowRefused {
        /// The session that is refused.
        of: SessionRef,
        refusal: FollowRefusal,
    },
}

/// An effect that the caller has to carry out, in the order given. Log operations run strictly
/// one after the other, except [`Effect::Sync`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Report the state of the log once all earlier operations are done.
    Inspect {
        /// To be repeated in [`Event::Settled`].
        stage: Stage,
    },
    /// Record that `epoch` starts at the end of the log, durably before anything is appended
    /// in it.
    StartEpoch {
        /// To be repeated in [`Event::Settled`].
        stage: Stage,
        /// The new epoch.
        epoch: LeaderEpoch,
    },
    /// Truncate the log and its epochs to end at `to`.
    Truncate {
        /// To be repeated in [`Event::Settled`].
        stage: Stage,
        /// The new end.
        to: Offset,
    },
    /// Delete the whole log and continue at `start`.
    Reset {
        /// To be repeated in [`Event::Settled`].
        stage: Stage,
        /// The new start and end.
        start: Offset,
    },
    /// Durably delete the records below `to`, which is within the log. Answered by
    /// [`Event::StartRaised`].
    RaiseStart {
        /// The stage that orders it: must not begin in a later one.
        stage: Stage,
        /// The new log start.
        to: Offset,
    },
    /// Append a producer's records under `epoch`.
    Write {
        /// To be repeated in [`Event::Wrote`].
        stage: Stage,
        id: RequestId,
        /// The leader epoch for the batch header.
        epoch: LeaderEpoch,
    },
    /// Append the records of the current [`Event::Data`].
    Copy {
        /// To be repeated in [`Event::Copied`].
        stage: Stage,
    },
    /// Sync what is appended, soon.
    Sync,

    /// Answer a produce request.
    Answer {
        id: RequestId,
        /// `Ok`: the record is acknowledged as its acks require.
        result: Result<(), ProduceRefusal>,
    },
    /// Answer a request to delete records.
    AnswerDeletion {
        id: RequestId,
        /// `Ok`: no in-sync replica has records below this offset.
        result: Result<Offset, DeletionRefusal>,
    },
    /// Propose an ISR to the controller.
    AlterPartition {
        /// The leader epoch of the proposal.
        leader_epoch: LeaderEpoch,
        /// The partition epoch on which it is based.
        partition_epoch: PartitionEpoch,
        /// The proposed members, each with the broker epoch under which it qualified.
        isr: Vec<(NodeId, BrokerEpoch)>,
    },

    /// Push records to a follower, starting with offset `from`.
    Serve {
        /// The follower and its connection.
        peer: Peer,
        /// The session that is served.
        of: SessionRef,
        /// First offset to send.
        from: Offset,
    },
    /// Tell a follower where its log diverges from the leader's.
    Diverge {
        /// The follower and its connection.
        peer: Peer,
        /// The session that this answers.
        of: SessionRef,
        /// The leader's largest epoch not above the follower's last.
        epoch: Option<LeaderEpoch>,
        /// Where it ends on the leader.
        end: Offset,
    },
    /// Refuse to serve a follower.
    Refuse {
        /// The follower and its connection.
        peer: Peer,
        /// The refused session, with the leader epoch known here.
        of: SessionRef,
        refusal: FollowRefusal,
    },
    /// Look up the follower's last epoch again, and pass the request in again.
    Reconsider(Follow),

    /// Ask the leader for records.
    Follow {
        /// Id of the leading node.
        leader: NodeId,
        /// The new session, with the leader epoch known here.
        of: SessionRef,
        /// State of the local log.
        log: LogState,
    },
    /// End the session with a leader.
    Unfollow {
        /// Id of the leading node.
        leader: NodeId,
    },
    /// Acknowledge records to the leader.
    Acknowledge {
        /// Id of the leading node.
        leader: NodeId,
        /// The session of the records.
        of: SessionRef,
        /// End of the local log.
        end: Offset,
        /// Everything below is on stable storage.
        synced: Offset,
        /// Start of the local log.
        start: Offset,
    },
}
