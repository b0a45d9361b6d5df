//! The transitions that a transaction may make.

use super::{Record, State, Transactions};

impl Transactions {
    /// Checks a new record before it is applied. Not for replay: compaction omits transitions.
    ///
    /// # Panics
    /// If the record could tear a transaction or revive a fenced producer.
    pub(crate) fn check_transition(&self, record: &Record) {
        let (before, after) = (self.get(&record.id), record.transaction.as_ref());
        let is_valid = match (before.map(|it| &it.state), after.map(|it| &it.state)) {
            (None, after) => after == Some(&State::Empty),
            (Some(State::Ongoing { partitions, since_ms }), after) => match after {
                Some(State::Ongoing { partitions: more, since_ms: same }) => {
                    partitions.is_subset(more) && since_ms == same
                }
                Some(State::Prepare(prepared)) => prepared.partitions == *partitions,
                _ => false,
            },
            (Some(State::Prepare(prepared)), after) => {
                after == Some(&State::Complete(prepared.outcome))
            }
            (Some(State::Empty | State::Complete(_)), after) => match after {
                None | Some(State::Empty) => true,
                Some(State::Ongoing { partitions, .. }) => !partitions.is_empty(),
                Some(State::Complete(outcome)) => !outcome.is_commit(),
                Some(State::Prepare(_)) => false,
            },
        };
        let lowers_epoch = before.zip(after).is_some_and(|(before, after)| {
            before.producer.id == after.producer.id && after.producer < before.producer
        });
        assert!(is_valid && !lowers_epoch, "invalid transition from {before:?} to {after:?}");
    }
}
