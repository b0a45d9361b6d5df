//! Operations on a partition's log. They run one at a time and in order; adjacent writes, and
//! adjacent copies, are merged.

use crate::core::{Durability, LogState, RequestId, Stage};
use crate::local::outbox::Credit;
use crate::local::partition::fit::fit;
use crate::local::partition::{Admission, is_full};
use crate::local::{Context, small_appends};
use crate::remote::continues;
use bytes::Bytes;
use futures::future::Either;
use ottla_commitlog::format::{ValidBatch, batch_headers};
use ottla_commitlog::{Log, LogError, Placement, ProducerRefusal};
use ottla_host::Blocking;
use ottla_metadata::records::RemoteLog;
use ottla_proto::{LeaderEpoch, Offset};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Most bytes that are appended by the runtime's own threads: about a millisecond's worth.
const BRIEF_BYTES: usize = 2 * 1024 * 1024;

/// The same for a log that is synced, whose writes the file system holds up more often: only so few
/// that waking another thread would cost as much as writing them.
const BRIEF_SYNCED_BYTES: usize = 256 * 1024;

pub(super) struct Write {
    pub(super) id: RequestId,
    pub(super) batch: ValidBatch,
    pub(super) admission: Arc<Admission>,
    pub(super) trace_parent: String,
}

pub(super) struct CopiedBatches {
    pub(super) batches: Bytes,
    pub(super) credit: Credit,
}

pub(super) enum Op {
    Inspect(Stage),
    /// With the remote log that the local one must continue.
    StartEpoch(Stage, LeaderEpoch, Option<Arc<RemoteLog>>),
    /// With whether the removed records are set aside.
    Truncate(Stage, Offset, bool),
    /// With the producers at the new start.
    Reset(Stage, Offset, Bytes),
    RaiseStart(Stage, Offset),
    /// Precedes the operation with which a role starts.
    Rewind(Stage, ottla_commitlog::Rewind),
    Write(Stage, LeaderEpoch, Vec<Write>),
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
            | Self::Reset(stage, ..)
            | Self::RaiseStart(stage, _)
            | Self::Rewind(stage, _)
            | Self::Write(stage, ..)
            | Self::Copy(stage, _) => *stage,
        }
    }

    /// Its size, if it only writes to the page cache.
    fn plain_append_bytes(&self, log: &Log) -> Option<usize> {
        let (bytes, epoch) = match self {
            _ if self.removes() => return None,
            Self::Write(_, epoch, writes) => {
                (writes.iter().map(|write| write.batch.len()).sum(), *epoch)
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
            | Self::Reset(..)
            | Self::Rewind(..)
            | Self::StartEpoch(_, _, Some(_)) => true,
            Self::Write(_, _, writes) => {
                writes.first().is_some_and(|it| it.batch.log_start().is_some())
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
                queued.append(&mut more);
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

    /// The next operation of the current stage, if it may begin. Drops those of earlier
    /// stages.
    pub(super) fn next(&mut self, stage: Stage, syncing: bool) -> Option<Op> {
        while self.waiting.front().is_some_and(|op| op.stage() != stage) {
            self.waiting.pop_front();
        }
        if syncing && self.waiting.front().is_some_and(Op::removes) {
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
        let work = move || carry_out(&log, op, now_ms);
        let elsewhere = |work| context.disk_threads[directory].run(work);
        let work = match brief {
            Some(..=small_appends::MAX_BYTES) => {
                Either::Right(context.small_appends[directory].run(&context.inline_io, work))
            }
            Some(_) => Either::Left(context.inline_io.try_run(work).unwrap_or_else(elsewhere)),
            None => Either::Left(elsewhere(work)),
        };
        Self { removes, work }
    }

    pub(super) async fn done(&mut self) -> Done {
        let done = match &mut self.work {
            Either::Left(work) => work.await.map_err(|lost| lost.to_string()),
            Either::Right(result) => result.await.map_err(|_| "an append panicked".to_owned()),
        };
        done.unwrap_or_else(Done::Failed)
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
        Op::Write(stage, epoch, writes) => return write(log, stage, epoch, writes, now_ms),
        Op::Copy(stage, copies) => return copy(log, stage, copies),
        Op::RaiseStart(stage, to) => match log.delete_before(to) {
            Ok(()) => return Done::StartRaised,
            failed => (stage, failed),
        },
        Op::Rewind(stage, rewind) => match log.rewind(rewind, now_ms) {
            Ok(()) => return Done::Rewound,
            failed => (stage, failed),
        },
        Op::Inspect(stage) => (stage, Ok(())),
        Op::StartEpoch(stage, epoch, ref remote) => {
            (stage, lead(log, epoch, remote.as_deref(), now_ms))
        }
        Op::Truncate(stage, to, sets_aside) => {
            let kept = if sets_aside { log.set_aside_tail(to, now_ms) } else { Ok(()) };
            (stage, kept.and_then(|()| log.truncate_to(to)))
        }
        Op::Reset(stage, start, ref producers) => (
            stage,
            log.set_aside_tail(start, now_ms).and_then(|()| log.reset_with(start, producers)),
        ),
    };
    match result {
        Ok(()) => Done::Settled { stage, log: inspect(log) },
        // The log start rose while the truncation waited. The next session compares the logs again.
        Err(LogError::OutOfRange { .. }) if matches!(op, Op::Truncate(..)) => {
            Done::Settled { stage, log: inspect(log) }
        }
        Err(error) if is_full(&error) => Done::Blocked(op),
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
    if let Some(remote) = remote.filter(|remote| !continues(log, remote)) {
        let (dir, start) = (log.dir().display(), remote.end);
        tracing::info!(%dir, start, "log reset to the end of the records in the bucket");
        log.set_aside_tail(0, now_ms)?;
        log.reset_to(start)?;
    }
    if log.last_epoch() > Some(epoch) {
        // No batch confirms an epoch without records, so a corrupt one survives recovery.
        log.truncate_to(log.bounds().end)?;
    }
    log.start_epoch(epoch)
}

fn write(log: &Log, stage: Stage, epoch: LeaderEpoch, writes: Vec<Write>, now_ms: i64) -> Done {
    let mut places = Vec::with_capacity(writes.len());
    let mut batches = Vec::with_capacity(writes.len());
    let mut admissions = Vec::with_capacity(writes.len());
    for Write { id, batch, admission, trace_parent } in writes {
        places.push((id, trace_parent, u64::from(batch.header().last_offset_delta) + 1));
        batches.push(batch);
        admissions.push(admission);
    }
    let start = batches.first().and_then(ValidBatch::log_start).filter(|_| log.bounds().end == 0);
    let started = start.map_or(Ok(()), |start| log.reset_to(start));
    match started.and_then(|()| log.append_as_leader(batches, epoch, now_ms)) {
        // The replica cannot learn the new end from a rejection.
        Err(error) if start == Some(log.bounds().end) => Done::Failed(error.to_string()),
        Ok(appended) => {
            assert_eq!(appended.placed.len(), places.len(), "one place a batch");
            let placed = places.into_iter().zip(appended.placed);
            let placed = placed.map(|((id, trace_parent, records), place)| {
                let append_time =
                    appended.append_time.filter(|_| matches!(place, Placement::At(_)));
                let place = match place {
                    Placement::At(base) | Placement::Duplicate(base) => Ok((base, base + records)),
                    Placement::Refused(refusal) => Err(refusal),
                };
                Placed { id, place, append_time, trace_parent }
            });
            Done::Wrote { stage, epoch, end: appended.end_offset, writes: placed.collect() }
        }
        Err(error) if is_full(&error) => {
            let ids = places.into_iter().map(|(id, ..)| id).collect();
            Done::WriteRejected { stage, ids }
        }
        Err(error) => Done::Failed(error.to_string()),
    }
}

fn copy(log: &Log, stage: Stage, copies: Vec<CopiedBatches>) -> Done {
    let mut credits = Vec::with_capacity(copies.len());
    for CopiedBatches { batches, credit } in copies {
        let result = fit(log, &batches).and_then(|()| log.append_as_follower(batches));
        credits.push(credit);
        match result {
            Ok(_) => {}
            // The records are invalid or the disk is full. The log is unchanged.
            Err(
                error @ (LogError::DiskFull { .. }
                | LogError::Invalid(_)
                | LogError::NotContiguous { .. }
                | LogError::EpochWentBack { .. }),
            ) => return Done::CopyRejected { stage, reason: error },
            Err(error) => return Done::Failed(error.to_string()),
        }
    }
    Done::Copied { stage, end: log.bounds().end, credit: credits }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_commitlog::vfs::SimVfs;
    use ottla_commitlog::{LogConfig, OpenMode, Shared};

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
