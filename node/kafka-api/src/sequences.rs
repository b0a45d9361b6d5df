//! Keeps the batches of an idempotent producer in order until the partition knows the producer.
//!
//! Clients pipeline batches, and a partition accepts any sequence from an unknown producer. So it
//! must not accept the batch after one that it has rejected, or may still reject. Each batch
//! therefore names the first one on its connection that is not acknowledged. A partition that knows
//! the producer ignores that: it may have received the batch from another leader since.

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

struct First {
    epoch: i16,
    sequence: i32,
    is_rejected: bool,
}

/// The first unacknowledged batch of each producer and partition.
#[derive(Default)]
pub(super) struct Unacknowledged(HashMap<(i64, String, i32), First>);

impl Unacknowledged {
    /// Records a batch as in flight. Returns the sequence that it may have to wait for.
    pub(super) fn start(&mut self, batch: &BatchId) -> Option<i32> {
        let first = self.0.get(&batch.stream).filter(|first| first.epoch == batch.epoch);
        let sequence = first.map(|first| first.sequence);
        if sequence.is_none() {
            self.insert(batch, false);
        }
        sequence
    }

    pub(super) fn finish(&mut self, batch: &BatchId, error: Option<R>) {
        let first = self.0.get(&batch.stream).filter(|first| first.epoch == batch.epoch);
        let is_rejected = first.is_some_and(|first| first.is_rejected);
        match error {
            // A batch that its transaction rejects is never resent, so none may wait for it.
            None | Some(R::InvalidTransactionState) => drop(self.0.remove(&batch.stream)),
            // The partition validates the next batch itself, or is waiting for the first.
            Some(R::OutOfOrderSequence | R::InvalidProducerEpoch) => {
                if !is_rejected && first.is_some_and(|first| first.sequence == batch.sequence) {
                    self.0.remove(&batch.stream);
                }
            }
            Some(_) if is_rejected => {}
            Some(_) => self.insert(batch, true),
        }
    }

    fn insert(&mut self, batch: &BatchId, is_rejected: bool) {
        if self.0.len() >= MAX_ENTRIES {
            self.0.clear();
        }
        let first = First { epoch: batch.epoch, sequence: batch.sequence, is_rejected };
        self.0.insert(batch.stream.clone(), first);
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
        open.finish(&batch(0, 5), Some(R::OutOfOrderSequence));
        assert_eq!(open.start(&batch(0, 9)), Some(0));
        open.finish(&batch(0, 9), Some(R::NotLeader));
        assert_eq!(open.start(&batch(0, 0)), Some(0));
        open.finish(&batch(0, 0), None);
        assert_eq!(open.start(&batch(0, 5)), None);
    }

    #[test]
    fn no_batch_waits_for_one_that_is_never_resent() {
        let mut open = Unacknowledged::default();
        for reason in [R::InvalidTransactionState, R::InvalidProducerEpoch, R::OutOfOrderSequence] {
            assert_eq!(open.start(&batch(0, 0)), None, "{reason:?}");
            open.finish(&batch(0, 0), Some(reason));
        }
        assert_eq!(open.start(&batch(0, 0)), None);
        assert_eq!(open.start(&batch(1, 0)), None, "another epoch");
    }
}
