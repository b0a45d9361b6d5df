//! Operations on a partition's log. They run one at a time and in order; adjacent writes, and
//! adjacent copies, are merged. Only appends may overlap a deletion of old segments.

use crate::core::rebuild::horizon_after_copy;
use crate::core::{Acks, Durability, LogState, RequestId, Stage};
use crate::local::Context;
use crate::local::actor::fit::reset_point;
use crate::local::state::outbox::Credit;
use crate::local::state::pacer::timed;
use crate::local::state::partition::Admission;
use crate::remote::continues;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::Either;
use ottla_commitlog::format::{ValidBatch, batch_headers};
use ottla_commitlog::{AppendMode, Log, LogError, Placement, ProducerRefusal};
use ottla_host::Blocking;
use ottla_metadata::records::RemoteLog;
use ottla_proto::{LeaderEpoch, Offset};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{self, Poll};
use tokio::sync::oneshot;

/// Most bytes that are appended by the runtime's own threads: about a millisecond's worth.
const BRIEF_BYTES: usize = 2 * 1024 * 1024;

/// The same for a log that is synced, whose writes the file system holds up more often: only so few
/// that waking another thread would cost as much as writing them.
const BRIEF_SYNCED_BYTES: usize = 256 * 1024;

/// Larger appends run by themselves, in parallel.
const SMALL_BYTES: usize = 128 * 1024;

/// Writes that are appended together.
pub(super) struct Writes {
    batches: Vec<ValidBatch>,
    requests: Vec<WriteRequest>,
}

struct WriteRequest {
    id: RequestId,
    offsets: u64,
    trace_parent: String,
    acks: Acks,
    _admission: Arc<Admission>,
}

impl Writes {
    pub(super) fn one(
        id: RequestId,
        batch: ValidBatch,
        acks: Acks,
        admission: Arc<Admission>,
        trace_parent: String,
    ) -> Self {
        let offsets = u64::from(batch.header().last_offset_delta) + 1;
        Self {
            batches: vec![batch],
            requests: vec![WriteRequest { id, offsets, trace_parent, acks, _admission: admission }],
        }
    }
}

pub(super) struct CopiedBatches {
    pub(super) batches: Bytes,
    pub(super) credit: Credit,
    /// Of the leader's log.
    pub(super) purge_horizon: Offset,
}

impl CopiedBatches {
    fn next_horizon(&self, log: &Log, own: Offset) -> Option<Offset> {
        let bounds = log.bounds();
        horizon_after_copy(bounds.start..bounds.end, own, self.purge_horizon)
    }

    fn changes_horizon(&self, log: &Log) -> bool {
        let own = log.purge_horizon();
        self.next_horizon(log, own) != Some(own)
    }
}

pub(super) enum Op {
    Inspect(Stage),
    /// With the remote log that the local one must continue.
    StartEpoch(Stage, LeaderEpoch, Option<Arc<RemoteLog>>),
    /// With whether the removed records are set aside.
    Truncate(Stage, Offset, bool),
    Reset {
        stage: Stage,
        start: Offset,
        /// The producers' state at `start`.
        producers: Bytes,
        set_aside_from: Offset,
    },
    RaiseStart(Stage, Offset),
    /// Precedes the operation with which a role starts.
    Rewind {
        stage: Stage,
        rewind: ottla_commitlog::Rewind,
        is_leader: bool,
    },
    Write(Stage, LeaderEpoch, Writes),
    Copy(Stage, Vec<CopiedBatches>),
}

/// Result of an operation.
pub(super) enum Done {
    Settled {
        stage: Stage,
        log: LogState,
    },
    Wrote {
        stage: Stage,
        epoch: LeaderEpoch,
        end: Offset,
        writes: Vec<Placed>,
    },
    WriteRejected {
        stage: Stage,
        ids: Vec<RequestId>,
    },
    Copied {
        stage: Stage,
        end: Offset,
        /// Given back together with the acknowledgement.
        credit: Vec<Credit>,
    },
    CopyRejected {
        stage: Stage,
        reason: LogError,
    },
    Obsolete(Stage),
    /// Records were removed from the start of the log, as far as free space allowed.
    StartRaised,
    /// The next operation reports the state of the log.
    Rewound,
    /// An operation that cannot be skipped found a full disk or a corrupt segment. It is retried.
    Blocked(Op),
    Failed(String),
}

pub(super) struct Placed {
    pub(super) id: RequestId,
    /// Base offset, and the offset after the last record.
    pub(super) place: Result<(Offset, Offset), ProducerRefusal>,
    /// The time that the records got from this node now, if it gives them theirs.
    pub(super) append_time: Option<i64>,
    pub(super) trace_parent: String,
}

impl Op {
    fn stage(&self) -> Stage {
        match self {
            Self::Inspect(stage)
            | Self::StartEpoch(stage, ..)
            | Self::Truncate(stage, ..)
            | Self::Reset { stage, .. }
            | Self::RaiseStart(stage, _)
            | Self::Rewind { stage, .. }
            | Self::Write(stage, ..)
            | Self::Copy(stage, _) => *stage,
        }
    }

    /// Completes a small append in the write cache. After `None`, what is left of it needs the disk.
    pub(super) fn try_cache(&mut self, context: &Context, log: &Log) -> Option<Done> {
        let is_small = |bytes: usize| bytes <= SMALL_BYTES;
        if self.removes() {
            return None;
        }
        match self {
            // A write with acks=1 is acknowledged before its sync, and must survive a kill even so.
            Self::Write(stage, epoch, writes)
                if writes.requests.iter().all(|it| it.acks == Acks::All)
                    && is_small(writes.batches.iter().map(ValidBatch::len).sum()) =>
            {
                write(
                    log,
                    (*stage, *epoch),
                    writes,
                    context.cluster.clock().now_ms(),
                    AppendMode::Cached,
                )
            }
            Self::Copy(stage, copies)
                if is_small(copies.iter().map(|it| it.batches.len()).sum()) =>
            {
                copy(log, *stage, copies, AppendMode::Cached)
            }
            _ => None,
        }
    }

    /// Its size, if it needs no sync.
    fn plain_append_bytes(&self, log: &Log) -> Option<usize> {
        let (bytes, epoch) = match self {
            _ if self.removes() => return None,
            Self::Write(_, epoch, writes) => {
                (writes.batches.iter().map(ValidBatch::len).sum(), *epoch)
            }
            Self::Copy(_, copies) if copies.iter().any(|it| it.changes_horizon(log)) => {
                return None;
            }
            Self::Copy(_, copies) => {
                let (last, _) = batch_headers(&copies.last()?.batches).last()?.ok()?;
                (copies.iter().map(|copy| copy.batches.len()).sum(), last.leader_epoch)
            }
            _ => return None,
        };
        log.appends_without_sync(bytes, epoch).then_some(bytes)
    }

    /// Whether no sync may run at the same time: what a sync reports must still be in the log.
    fn removes(&self) -> bool {
        match self {
            Self::Truncate(..)
            | Self::Reset { .. }
            | Self::Rewind { .. }
            | Self::StartEpoch(_, _, Some(_)) => true,
            Self::Write(_, _, writes) => {
                writes.batches.first().is_some_and(|it| it.log_start().is_some())
            }
            _ => false,
        }
    }
}

/// Operations that wait, bounded by the memory for their records.
#[derive(Default)]
pub(super) struct OpQueue {
    waiting: VecDeque<Op>,
}

impl OpQueue {
    pub(super) fn push(&mut self, op: Op) {
        match (self.waiting.back_mut(), op) {
            (Some(Op::Write(stage, epoch, queued)), Op::Write(s, e, mut more))
                if *stage == s && *epoch == e =>
            {
                queued.batches.append(&mut more.batches);
                queued.requests.append(&mut more.requests);
            }
            (Some(Op::Copy(stage, queued)), Op::Copy(s, mut more)) if *stage == s => {
                queued.append(&mut more);
            }
            (_, op) => self.waiting.push_back(op),
        }
    }

    pub(super) fn push_front(&mut self, op: Op) {
        self.waiting.push_front(op);
    }

    /// Ends the next operation with the copy at which it reaches `bytes`.
    pub(super) fn split_copies(&mut self, bytes: usize) {
        let Some(Op::Copy(stage, copies)) = self.waiting.front_mut() else { return };
        let mut total = 0;
        let last = copies.iter().position(|copy| {
            total += copy.batches.len();
            total >= bytes
        });
        if let Some(last) = last.filter(|last| last + 1 < copies.len()) {
            let rest = Op::Copy(*stage, copies.split_off(last + 1));
            self.waiting.insert(1, rest);
        }
    }

    /// The next operation of the current stage, if it may begin. Drops those of earlier
    /// stages.
    pub(super) fn next(&mut self, stage: Stage, syncing: bool, trimming: bool) -> Option<Op> {
        while self.waiting.front().is_some_and(|op| op.stage() != stage) {
            self.waiting.pop_front();
        }
        let next = self.waiting.front()?;
        let only_appends = matches!(next, Op::Write(..) | Op::Copy(..)) && !next.removes();
        if (syncing && next.removes()) || (trimming && !only_appends) {
            return None;
        }
        self.waiting.pop_front()
    }
}

pub(super) struct Running {
    pub(super) removes: bool,
    work: Either<Blocking<Done>, oneshot::Receiver<Done>>,
}

impl Running {
    /// Starts `op` on the log in `directory`. `syncs_segment`: it may have to wait for that sync.
    pub(super) fn begin(
        (context, directory): (&Context, usize),
        log: &Arc<Log>,
        op: Op,
        durability: Durability,
        syncs_segment: bool,
    ) -> Self {
        let inline_bytes = match durability {
            Durability::Memory => BRIEF_BYTES,
            Durability::Disk if syncs_segment => 0,
            Durability::Disk => BRIEF_SYNCED_BYTES,
        };
        let brief = op.plain_append_bytes(log).filter(|bytes| *bytes <= inline_bytes);
        let (removes, log) = (op.removes(), Arc::clone(log));
        let now_ms = context.cluster.clock().now_ms();
        let pacer = brief.map(|_| context.pacers[directory].clone());
        let work = move || {
            let (done, took) = timed(|| carry_out(&log, op, now_ms));
            // Even an append waits for the disk if its page was evicted, or too many pages are dirty.
            pacer.inspect(|it| it.on_write(took, true));
            done
        };
        let elsewhere = |work| context.disk_threads[directory].run(work);
        let work = match brief {
            Some(..=SMALL_BYTES) => {
                Either::Right(context.small_appends[directory].run(&context.inline_io, work))
            }
            Some(_) => Either::Left(context.inline_io.try_run(work).unwrap_or_else(elsewhere)),
            None => Either::Left(elsewhere(work)),
        };
        Self { removes, work }
    }

    pub(super) fn poll(&mut self, task: &mut task::Context<'_>) -> Poll<Done> {
        let done = match &mut self.work {
            Either::Left(work) => work.poll_unpin(task).map_err(|lost| lost.to_string()),
            Either::Right(result) => {
                result.poll_unpin(task).map_err(|_| "an append panicked".to_owned())
            }
        };
        done.map(|done| done.unwrap_or_else(Done::Failed))
    }
}

pub(super) fn inspect(log: &Log) -> LogState {
    let bounds = log.bounds();
    LogState {
        start: bounds.start,
        end: bounds.end,
        synced: bounds.synced,
        last_epoch: log.last_epoch(),
    }
}

fn carry_out(log: &Log, op: Op, now_ms: i64) -> Done {
    let (stage, result) = match op {
        Op::Write(stage, epoch, mut writes) => {
            return write(log, (stage, epoch), &mut writes, now_ms, AppendMode::WriteThrough)
                .expect("only the cache declines");
        }
        Op::Copy(stage, mut copies) => {
            return copy(log, stage, &mut copies, AppendMode::WriteThrough)
                .expect("only the cache declines");
        }
        Op::RaiseStart(stage, to) => match log.delete_before(to) {
            Ok(()) => return Done::StartRaised,
            failed => (stage, failed),
        },
        Op::Rewind { stage, rewind, is_leader } => match log.rewind(rewind, now_ms) {
            Ok(()) => return Done::Rewound,
            // The repair may never succeed. A follower instead truncates when its leader reports the
            // divergence, like one that was down during the whole failback.
            Err(error) if !is_leader && log.note_corruption(&error) => return Done::Rewound,
            failed => (stage, failed),
        },
        Op::Inspect(stage) => (stage, Ok(())),
        Op::StartEpoch(stage, epoch, ref remote) => {
            (stage, lead(log, epoch, remote.as_deref(), now_ms))
        }
        // After an unclean election. Compaction has removed values in favour of the records that are lost.
        Op::Truncate(stage, to, true) if to < log.compacted_to().min(log.bounds().end) => {
            (stage, log.set_aside_tail(0, now_ms).and_then(|()| log.reset_to(0)))
        }
        Op::Truncate(stage, to, sets_aside) => {
            let kept = if sets_aside { log.set_aside_tail(to, now_ms) } else { Ok(()) };
            (stage, kept.and_then(|()| log.truncate_to(to)))
        }
        Op::Reset { stage, start, ref producers, set_aside_from } => {
            let kept = log.set_aside_for_reset(set_aside_from, start, now_ms);
            (stage, kept.and_then(|()| log.reset_with(start, producers)))
        }
    };
    match result {
        Ok(()) => Done::Settled { stage, log: inspect(log) },
        // The log start rose while the truncation waited. The next session compares the logs again.
        Err(LogError::OutOfRange { .. }) if matches!(op, Op::Truncate(..)) => {
            Done::Settled { stage, log: inspect(log) }
        }
        Err(LogError::DiskFull { .. }) => Done::Blocked(op),
        Err(error) if log.note_corruption(&error) => Done::Blocked(match op {
            Op::Truncate(stage, to, _) => Op::Truncate(stage, to, false),
            op => op,
        }),
        Err(error) => Done::Failed(error.to_string()),
    }
}

/// After a restore or an unclean election the local log may lack or contradict uploaded records.
/// Readers may have seen those, so the bucket wins.
fn lead(
    log: &Log,
    epoch: LeaderEpoch,
    remote: Option<&RemoteLog>,
    now_ms: i64,
) -> Result<(), LogError> {
    // The epoch of a damaged batch may have been inferred, which is no evidence against the log.
    let is_damaged = |end: Offset| {
        matches!(log.read(end.saturating_sub(1), Offset::MAX, 1), Err(LogError::Corrupt { .. }))
    };
    if let Some(remote) = remote.filter(|it| !continues(log, it) && !is_damaged(it.end)) {
        let (dir, start) = (log.dir().display(), remote.end);
        tracing::info!(%dir, start, "log reset to the end of the records in the bucket");
        log.set_aside_tail(0, now_ms)?;
        log.reset_to(start)?;
    }
    if log.last_epoch() > Some(epoch) {
        // No batch confirms an epoch without records, so a corrupt one survives recovery.
        log.truncate_to(log.bounds().end)?;
    }
    // New records are complete, even if this replica was still copying a purged log.
    log.update_purge_horizon(|horizon| horizon.min(log.bounds().end))?;
    log.start_epoch(epoch)
}

fn write(
    log: &Log,
    (stage, epoch): (Stage, LeaderEpoch),
    Writes { batches, requests }: &mut Writes,
    now_ms: i64,
    mode: AppendMode,
) -> Option<Done> {
    let start = batches.first().and_then(ValidBatch::log_start).filter(|_| log.bounds().end == 0);
    let started = start.map_or(Ok(()), |start| log.reset_to(start));
    let appended = started.and_then(|()| log.try_append_as_leader(batches, epoch, now_ms, mode));
    Some(match appended.transpose()? {
        Ok(appended) => {
            assert_eq!(appended.placed.len(), requests.len(), "one place a batch");
            let placed = requests.drain(..).zip(appended.placed);
            let placed = placed.map(|(WriteRequest { id, offsets, trace_parent, .. }, place)| {
                let append_time =
                    appended.append_time.filter(|_| matches!(place, Placement::At(_)));
                let place = match place {
                    Placement::At(base) | Placement::Duplicate(base) => Ok((base, base + offsets)),
                    Placement::Refused(refusal) => Err(refusal),
                };
                Placed { id, place, append_time, trace_parent }
            });
            Done::Wrote { stage, epoch, end: appended.end_offset, writes: placed.collect() }
        }
        Err(LogError::DiskFull { .. }) => {
            let ids = requests.iter().map(|it| it.id).collect();
            Done::WriteRejected { stage, ids }
        }
        Err(error) => Done::Failed(error.to_string()),
    })
}

fn copy(
    log: &Log,
    stage: Stage,
    copies: &mut Vec<CopiedBatches>,
    mode: AppendMode,
) -> Option<Done> {
    for (done, copy) in copies.iter().enumerate() {
        let start = reset_point(log, &copy.batches);
        let append = || log.try_append_as_follower(&copy.batches, mode);
        let result = if start.is_none() && !copy.changes_horizon(log) {
            append()
        } else if mode == AppendMode::Cached {
            Ok(None)
        } else if copy.next_horizon(log, log.purge_horizon()).is_none() {
            return Some(Done::Obsolete(stage));
        } else {
            start
                .map_or(Ok(()), |start| log.reset_to(start))
                .and_then(|()| {
                    log.update_purge_horizon(|own| copy.next_horizon(log, own).unwrap_or(own))
                })
                .and_then(|()| append())
        };
        match result {
            Ok(Some(_)) => {}
            Ok(None) => {
                copies.drain(..done);
                return None;
            }
            // The records are invalid or the disk is full. The log is unchanged.
            Err(
                error @ (LogError::DiskFull { .. }
                | LogError::Invalid(_)
                | LogError::NotContiguous { .. }
                | LogError::EpochWentBack { .. }),
            ) => return Some(Done::CopyRejected { stage, reason: error }),
            Err(error) => return Some(Done::Failed(error.to_string())),
        }
    }
    let credit = copies.drain(..).map(|copy| copy.credit).collect();
    Some(Done::Copied { stage, end: log.bounds().end, credit })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_commitlog::format::{NewRecord, ValidBatch, encode_batch};
    use ottla_commitlog::vfs::SimVfs;
    use ottla_commitlog::{LogConfig, OpenMode, Shared};

    #[test]
    fn split_copies_keep_their_order() {
        let outbox = Arc::new(crate::local::state::outbox::Outbox::new(100));
        let mut queue = OpQueue::default();
        for size in [1, 2, 3, 9, 4] {
            let (batches, credit) = (vec![0; size].into(), Credit::new(&outbox, 0, size, 0));
            queue.push(Op::Copy(
                Stage(1),
                vec![CopiedBatches { batches, credit, purge_horizon: 0 }],
            ));
        }
        let steps = std::iter::from_fn(|| {
            queue.split_copies(5);
            let Op::Copy(_, copies) = queue.next(Stage(1), false, false)? else { return None };
            Some(Vec::from_iter(copies.iter().map(|it| it.batches.len())))
        });
        assert_eq!(Vec::from_iter(steps), [vec![1, 2, 3], vec![9], vec![4]]);
    }

    #[test]
    fn only_an_intact_batch_contradicts_the_bucket() -> Result<(), LogError> {
        for (mask, kept) in [(0, 1..1), (1, 0..2)] {
            let vfs = SimVfs::new();
            let shared = Shared::new(Arc::new(vfs.clone()));
            shared.set_hot_tail(0);
            let (log, _) =
                Log::open(&shared, "/log".as_ref(), LogConfig::default(), OpenMode::Recover)?;
            let record = NewRecord { key: None, value: None, headers: vec![], timestamp_ms: 0 };
            let bytes = encode_batch(&[record], &Default::default()).expect("a batch");
            let batch = || ValidBatch::new(bytes.clone(), 1024).expect("valid");
            log.append_as_leader(vec![batch(), batch()], LeaderEpoch(1), 0)?;
            log.sync()?;
            // The magic byte.
            vfs.corrupt(format!("/log/{:020}.log", 0).as_ref(), 16, mask).expect("exists");
            let remote =
                RemoteLog { end: 1, last_epoch: Some(LeaderEpoch(2)), ..Default::default() };
            lead(&log, LeaderEpoch(3), Some(&remote), 0)?;
            assert_eq!(log.bounds().start..log.bounds().end, kept);
        }
        Ok(())
    }

    #[test]
    fn a_truncation_below_a_risen_log_start_leaves_the_log_online() -> Result<(), LogError> {
        let shared = Shared::new(Arc::new(SimVfs::new()));
        let (log, _) =
            Log::open(&shared, "/log".as_ref(), LogConfig::default(), OpenMode::Recover)?;
        log.reset_to(146)?;
        let done = carry_out(&log, Op::Truncate(Stage(1), 119, false), 0);
        assert!(matches!(done, Done::Settled { log: LogState { start: 146, end: 146, .. }, .. }));
        Ok(())
    }
}
