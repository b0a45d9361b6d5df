//! The first batch of a producer that the log does not know.
//!
//! A sequence above 0 has two explanations. Earlier batches may still be in flight, for example to a
//! frozen leader, and this one must not overtake them. Or they were acknowledged, and the log has
//! forgotten or never had them: after an expiry, a loss, or the re-creation of the topic.
//!
//! Only the client knows which, and its retry reveals it. The Java client resends only its oldest
//! unacknowledged batch. librdkafka resends from the oldest, on one connection. So the leader rejects
//! the batch with a retriable error, and accepts it when it is resent and is not pipelined behind
//! another. The rule needs no durable state: a new leader only asks for one more retry.

use super::MAX_PRODUCERS;
use std::collections::BTreeSet;

/// The producer id, epoch and sequence of each such batch that was rejected.
#[derive(Clone, Debug, Default)]
pub(super) struct EarlyBatches(BTreeSet<(i64, i16, i32)>);

impl EarlyBatches {
    pub(super) fn contains(&self, producer: i64, epoch: i16, sequence: i32) -> bool {
        self.0.contains(&(producer, epoch, sequence))
    }

    pub(super) fn insert(&mut self, producer: i64, epoch: i16, sequence: i32) {
        if self.0.len() >= MAX_PRODUCERS {
            // The lowest id is the most likely to have been abandoned.
            self.0.pop_first();
        }
        self.0.insert((producer, epoch, sequence));
    }

    pub(super) fn remove(&mut self, producer: i64) {
        let batches = (producer, i16::MIN, i32::MIN)..=(producer, i16::MAX, i32::MAX);
        self.0.extract_if(batches, |_| true).for_each(drop);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_set_is_bounded_and_has_room_for_any_producer() {
        let mut early = EarlyBatches::default();
        for producer in 1..=MAX_PRODUCERS as i64 {
            early.insert(producer, 0, 5);
        }
        early.insert(0, 0, 5);
        assert_eq!(early.0.len(), MAX_PRODUCERS);
        assert!(early.contains(0, 0, 5));
        early.remove(3);
        assert_eq!([2, 3, 4].map(|producer| early.contains(producer, 0, 5)), [true, false, true]);
    }
}
