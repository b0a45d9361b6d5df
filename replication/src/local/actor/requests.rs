//! Produce and delete requests between arrival and answer.

use crate::Produced;
use crate::core::{DeletionRefusal, ProduceRefusal, RequestId};
use crate::local::Context;
use crate::local::state::partition::Admission;
use ottla_commitlog::ProducerRefusal;
use ottla_proto::conflict::{CONDITION, CURRENT_END, CURRENT_VERSION};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

struct Request {
    reply: oneshot::Sender<Result<Produced, ApiError>>,
    record_count: u32,
    /// Set once the records are in the log.
    produced: Option<Produced>,
    _admission: Arc<Admission>,
}

/// Produce requests are bounded by the node's produce memory, of which each holds a share.
#[derive(Default)]
pub(super) struct Requests {
    open: HashMap<RequestId, Request, foldhash::fast::FixedState>,
    deletions: HashMap<RequestId, oneshot::Sender<Result<Offset, ApiError>>>,
    last: RequestId,
}

impl Requests {
    pub(super) fn add(
        &mut self,
        reply: oneshot::Sender<Result<Produced, ApiError>>,
        record_count: u32,
        admission: Arc<Admission>,
    ) -> RequestId {
        self.last += 1;
        let request = Request { reply, record_count, produced: None, _admission: admission };
        self.open.insert(self.last, request);
        self.last
    }

    pub(super) fn add_deletion(
        &mut self,
        reply: oneshot::Sender<Result<Offset, ApiError>>,
    ) -> RequestId {
        self.last += 1;
        self.deletions.insert(self.last, reply);
        self.last
    }

    pub(super) fn answer_deletion(
        &mut self,
        context: &Context,
        partition: PartitionId,
        id: RequestId,
        result: Result<Offset, DeletionRefusal>,
    ) {
        if let Some(reply) = self.deletions.remove(&id) {
            let result = result.map_err(|refusal| deletion_error(context, partition, refusal));
            // Fails if the caller has stopped waiting.
            let _ = reply.send(result);
        }
    }

    /// Records where the batch was appended. The request may be answered already.
    pub(super) fn appended(
        &mut self,
        id: RequestId,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time: Option<i64>,
    ) {
        if let Some(request) = self.open.get_mut(&id) {
            let record_count = request.record_count;
            let place =
                Produced { base_offset, end_offset, record_count, leader_epoch, append_time };
            request.produced = Some(place);
        }
    }

    pub(super) fn answer(
        &mut self,
        context: &Context,
        partition: PartitionId,
        id: RequestId,
        result: Result<(), ProduceRefusal>,
    ) {
        if let Some(request) = self.open.remove(&id) {
            let result = result
                .map(|()| request.produced.expect("only what is in the log is acknowledged"))
                .map_err(|refusal| error_of(context, partition, refusal));
            // Fails if the caller has stopped waiting.
            let _ = request.reply.send(result);
        }
    }
}

pub(crate) fn error_of(context: &Context, id: PartitionId, refusal: ProduceRefusal) -> ApiError {
    let (node, name) = (context.node_id, context.name(id));
    let (reason, message) = match refusal {
        ProduceRefusal::NotLeader => return context.not_leader(id),
        ProduceRefusal::NotEnoughReplicas => {
            let in_sync = in_sync(context, id);
            (R::NotEnoughReplicas, format!("{name} has {in_sync}; nothing was written"))
        }
        ProduceRefusal::NotEnoughReplicasAfterAppend => {
            let in_sync = in_sync(context, id);
            let message = format!("{name} has {in_sync}; the records are in the leader's log");
            (R::NotEnoughReplicasAfterAppend, message)
        }
        ProduceRefusal::TimedOut => {
            (R::RequestTimedOut, format!("{name}: the records were not replicated in time"))
        }
        ProduceRefusal::LeadershipLost => (
            R::LeadershipLost,
            format!("node {node} stopped leading {name} before the records were committed"),
        ),
        ProduceRefusal::Offline => {
            (R::PartitionOffline, format!("the disk of node {node} failed under {name}"))
        }
        ProduceRefusal::DiskFull => (R::DiskFull, format!("no space on node {node} for {name}")),
        ProduceRefusal::Producer(refusal) => return producer_error(refusal, &name.to_string()),
    };
    ApiError::new(reason, message)
        .with_leader(context.leader_hint(id).filter(|l| l.node_id != node))
}

pub(crate) fn deletion_error(
    context: &Context,
    id: PartitionId,
    refusal: DeletionRefusal,
) -> ApiError {
    let (node, name) = (context.node_id, context.name(id));
    match refusal {
        DeletionRefusal::NotLeader => context.not_leader(id),
        DeletionRefusal::OutOfRange { start, watermark } => {
            let message = format!(
                "{name}: only committed records in the log can be deleted: offsets {start} to \
                 {watermark}"
            );
            ApiError::new(R::OffsetOutOfRange, message)
                .with("log_start_offset", start)
                .with("high_watermark", watermark)
        }
        DeletionRefusal::TimedOut => {
            let message = format!("{name}: the records are not yet deleted on all replicas");
            ApiError::new(R::RequestTimedOut, message)
        }
        DeletionRefusal::LeadershipLost => {
            let message =
                format!("node {node} stopped leading {name} before the records were deleted");
            ApiError::new(R::LeadershipLost, message)
        }
        DeletionRefusal::Offline => {
            let message = format!("the disk of node {node} failed under {name}");
            ApiError::new(R::PartitionOffline, message)
        }
    }
}

/// The size of the ISR, and how many members acks=all needs.
fn in_sync(context: &Context, id: PartitionId) -> String {
    let image = context.image();
    let now = image.partitions.get(&id).map_or(0, |partition| partition.isr.len());
    let least = image.effective_min_isr(id).unwrap_or_default();
    format!("{now} in-sync replicas, acks=all needs {least} (min.insync.replicas)")
}

/// Final once the ticket has confirmed the leadership, so there is no leader hint.
fn producer_error(refusal: ProducerRefusal, name: &str) -> ApiError {
    let told = format!("{name}: {refusal}");
    let of = |reason| ApiError::new(reason, told);
    let mut error = match refusal {
        ProducerRefusal::OutOfOrderSequence { expected, got, .. } => {
            of(R::OutOfOrderSequence).with("expected", expected).with("got", got)
        }
        ProducerRefusal::TooEarly { .. } => of(R::LeaderNotAvailable),
        ProducerRefusal::InvalidProducerEpoch { current, got, .. } => {
            of(R::InvalidProducerEpoch).with("current", current).with("got", got)
        }
        ProducerRefusal::StaleCoordinatorEpoch { current, got, .. } => {
            of(R::TransactionCoordinatorFenced).with("current", current).with("got", got)
        }
        ProducerRefusal::InvalidTransactionState { .. } | ProducerRefusal::NoTransaction { .. } => {
            of(R::InvalidTransactionState)
        }
        ProducerRefusal::TooManyTransactions { .. } => of(R::Overloaded),
        ProducerRefusal::StateUnavailable => of(R::PartitionOffline),
        ProducerRefusal::StaleKeys => of(R::KeyIndexUnavailable),
        ProducerRefusal::EndConflict { end } => of(R::ConditionFailed).with(CURRENT_END, end),
        ProducerRefusal::KeyConflict { condition, version } => {
            let error = of(R::ConditionFailed).with(CONDITION, condition);
            version.into_iter().fold(error, |error, version| error.with(CURRENT_VERSION, version))
        }
        ProducerRefusal::ReadOnly => of(R::TopicReadOnly),
        ProducerRefusal::Misplaced { .. } => of(R::OffsetOutOfRange),
    };
    error.message += match error.is_indefinite() {
        true => "; an earlier attempt may have written this batch",
        false => "; nothing was written",
    };
    error
}
