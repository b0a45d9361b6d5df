//! Detects the batches that are pipelined behind an unacknowledged one of the same producer.
//!
//! The partition decides what follows from that. It cannot see the pipeline itself, because the
//! earlier batch may have been rejected before it reached the log.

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

/// The epoch and sequence of the latest batch of each producer and partition, until it has a final result.
#[derive(Default)]
pub(super) struct Unacknowledged(HashMap<(i64, String, i32), (i16, i32)>);

impl Unacknowledged {
    /// Records a batch as in flight. Returns whether it is pipelined. A retry starts a new pipeline.
    pub(super) fn start(&mut self, batch: &BatchId) -> bool {
        if self.0.len() >= MAX_ENTRIES {
            self.0.clear();
        }
        let previous = self.0.insert(batch.stream.clone(), (batch.epoch, batch.sequence));
        previous.is_some_and(|(epoch, sequence)| epoch == batch.epoch && sequence < batch.sequence)
    }

    pub(super) fn finish(&mut self, batch: &BatchId, error: Option<R>) {
        // Either the partition knows the producer, or the batch is never resent.
        let is_final = matches!(
            error,
            None | Some(
                R::OutOfOrderSequence | R::InvalidProducerEpoch | R::InvalidTransactionState
            )
        );
        if is_final && self.0.get(&batch.stream) == Some(&(batch.epoch, batch.sequence)) {
            self.0.remove(&batch.stream);
        }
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
        assert!(!open.start(&batch(0, 0)));
        assert!(open.start(&batch(0, 5)));
        open.finish(&batch(0, 0), Some(R::NotEnoughReplicas));
        open.finish(&batch(0, 5), Some(R::LeaderNotAvailable));
        assert!(open.start(&batch(0, 9)));
        open.finish(&batch(0, 9), Some(R::NotLeader));
        assert!(!open.start(&batch(0, 0)));
        assert!(open.start(&batch(0, 5)));
        open.finish(&batch(0, 0), None);
        open.finish(&batch(0, 5), None);
        assert!(open.0.is_empty());
    }

    #[test]
    fn a_retry_does_not_wait_for_a_batch_that_was_written_elsewhere() {
        let mut open = Unacknowledged::default();
        assert!(!open.start(&batch(0, 0)));
        open.finish(&batch(0, 0), Some(R::NotLeader));
        for sequence in [90, 95] {
            assert!(open.start(&batch(0, sequence)));
            open.finish(&batch(0, sequence), Some(R::LeaderNotAvailable));
        }
        assert!(!open.start(&batch(0, 90)));
        assert!(open.start(&batch(0, 95)));
    }

    #[test]
    fn no_batch_waits_for_one_that_is_never_resent() {
        for reason in [R::InvalidTransactionState, R::InvalidProducerEpoch, R::OutOfOrderSequence] {
            let mut open = Unacknowledged::default();
            open.start(&batch(0, 0));
            open.finish(&batch(0, 0), Some(reason));
            assert!(!open.start(&batch(0, 5)), "{reason:?}");
            assert!(!open.start(&batch(1, 9)), "another epoch");
        }
    }
}
