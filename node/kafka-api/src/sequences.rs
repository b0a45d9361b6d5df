//! Keeps the pipelined batches of an idempotent producer in order.
//!
//! Clients pipeline batches, and a partition accepts any sequence from an unknown producer. So it
//! must not accept the batch after one that it has rejected, or may still reject. Each batch
//! therefore names the first one on its connection that is not acknowledged. A partition that knows
//! the producer sees the gap itself.
//!
//! That first batch may have been written through another leader, and the partition may have been
//! recreated or have forgotten the producer since. So a batch that waits fails with a retriable
//! error. Clients retry in order, so the batch that they resend first has no predecessor.

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::collections::HashMap;

/// The entries of a connection are cleared at this size.
const MAX_ENTRIES: usize = 10_000;

/// A batch of an idempotent producer.
pub(super) struct BatchId {
    /// Producer id, topic and partition.
    pub(super) stream: (i64, String, i32),
    pub(super) epoch: i16,
    pub(super) sequence: i32,
}

/// The batches that have arrived with ascending sequences.
struct Pipeline {
    epoch: i16,
    first: i32,
    last: i32,
}

/// The unacknowledged batches of each producer and partition.
#[derive(Default)]
pub(super) struct Unacknowledged(HashMap<(i64, String, i32), Pipeline>);

impl Unacknowledged {
    /// Records a batch as in flight. Returns the sequence that it may have to wait for.
    pub(super) fn start(&mut self, batch: &BatchId) -> Option<i32> {
        let BatchId { epoch, sequence, .. } = *batch;
        if let Some(pipeline) = self.0.get_mut(&batch.stream)
            && pipeline.epoch == epoch
            && pipeline.last < sequence
        {
            pipeline.last = sequence;
            return Some(pipeline.first);
        }
        if self.0.len() >= MAX_ENTRIES {
            self.0.clear();
        }
        self.0.insert(batch.stream.clone(), Pipeline { epoch, first: sequence, last: sequence });
        None
    }

    pub(super) fn finish(&mut self, batch: &BatchId, error: Option<R>) {
        // Either the partition knows the producer, or the batch is never resent.
        let is_final = matches!(
            error,
            None | Some(
                R::OutOfOrderSequence | R::InvalidProducerEpoch | R::InvalidTransactionState
            )
        );
        let is_last = |it: &Pipeline| (it.epoch, it.last) == (batch.epoch, batch.sequence);
        if is_final && self.0.get(&batch.stream).is_some_and(is_last) {
            self.0.remove(&batch.stream);
        }
    }
}

/// Makes a gap retriable if an unacknowledged batch may have caused it. Otherwise librdkafka resends
/// everything in a new epoch, which duplicates the batches that were written but not acknowledged.
pub(super) fn retry_after(waits_for: Option<i32>, error: ApiError) -> ApiError {
    match waits_for {
        Some(first) if error.reason == R::OutOfOrderSequence => ApiError::new(
            R::LeaderNotAvailable,
            format!("the batch must wait for sequence {first}"),
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(epoch: i16, sequence: i32) -> BatchId {
        BatchId { stream: (7, "t".to_owned(), 0), epoch, sequence }
    }

    #[test]
    fn batches_wait_for_one_in_flight_and_then_for_its_retry() {
        let mut open = Unacknowledged::default();
        assert_eq!(open.start(&batch(0, 0)), None);
        assert_eq!(open.start(&batch(0, 5)), Some(0));
        open.finish(&batch(0, 0), Some(R::NotEnoughReplicas));
        open.finish(&batch(0, 5), Some(R::LeaderNotAvailable));
        assert_eq!(open.start(&batch(0, 9)), Some(0));
        open.finish(&batch(0, 9), Some(R::NotLeader));
        assert_eq!(open.start(&batch(0, 0)), None);
        assert_eq!(open.start(&batch(0, 5)), Some(0));
        open.finish(&batch(0, 0), None);
        open.finish(&batch(0, 5), None);
        assert!(open.0.is_empty());
    }

    #[test]
    fn a_retry_does_not_wait_for_a_batch_that_was_written_elsewhere() {
        let mut open = Unacknowledged::default();
        assert_eq!(open.start(&batch(0, 0)), None);
        open.finish(&batch(0, 0), Some(R::NotLeader));
        for sequence in [90, 95] {
            assert_eq!(open.start(&batch(0, sequence)), Some(0));
            open.finish(&batch(0, sequence), Some(R::LeaderNotAvailable));
        }
        assert_eq!(open.start(&batch(0, 90)), None);
        assert_eq!(open.start(&batch(0, 95)), Some(90));
    }

    #[test]
    fn no_batch_waits_for_one_that_is_never_resent() {
        for reason in [R::InvalidTransactionState, R::InvalidProducerEpoch, R::OutOfOrderSequence] {
            let mut open = Unacknowledged::default();
            open.start(&batch(0, 0));
            open.finish(&batch(0, 0), Some(reason));
            assert_eq!(open.start(&batch(0, 5)), None, "{reason:?}");
            assert_eq!(open.start(&batch(1, 9)), None, "another epoch");
        }
    }
}
