//! Keeps transactions from committing once a loss of records may have changed their contents.

use super::{Outcome, Prepared, Producer, Record, State, Transaction, Transactions};
use ottla_proto::PartitionId;

impl Transactions {
    /// Aborts the transactions that started before one of their partitions lost records. Their producers
    /// can continue as after a timeout.
    pub fn abort_after_losses(
        &self,
        lost_at_ms: impl Fn(PartitionId) -> Option<u64>,
        now_ms: u64,
    ) -> Vec<Record> {
        let aborted = self.by_id.iter().filter_map(|(id, known)| {
            let State::Ongoing { partitions, since_ms } = &known.state else { return None };
            let is_affected = partitions.iter().any(|it| lost_at_ms(*it) >= Some(*since_ms));
            is_affected
                .then(|| known.aborted_by_coordinator(partitions, Outcome::Timeout, now_ms).of(id))
        });
        aborted.collect()
    }

    /// Ends the use of every producer id whose state is from before the coordinator's own log lost
    /// records. It may have a later transaction open, which no new one must continue.
    #[must_use]
    pub fn retire_producers(&self, lost_at_ms: u64, now_ms: u64) -> Vec<Record> {
        let outdated = self.by_id.iter().filter(|(_, it)| it.changed_at_ms <= lost_at_ms);
        let retired = outdated.map(|(id, known)| {
            let producer = Producer { epoch: i16::MAX, ..known.producer };
            let prepared = match &known.state {
                State::Empty | State::Complete(_) => {
                    return Record { id: id.clone(), transaction: None };
                }
                // With an epoch of its own, its markers cannot end a later transaction.
                State::Prepare(it) if it.epoch < it.marker.epoch => it.clone(),
                State::Prepare(Prepared { partitions, .. }) | State::Ongoing { partitions, .. } => {
                    Prepared {
                        outcome: Outcome::Timeout,
                        marker: producer,
                        epoch: i16::MAX - 1,
                        partitions: partitions.clone(),
                    }
                }
            };
            let next = known.becomes(State::Prepare(prepared), now_ms);
            Transaction { producer, previous: Some(known.producer), ..next }.of(id)
        });
        retired.collect()
    }
}
