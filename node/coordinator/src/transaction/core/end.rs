//! How transactions end (Kafka's `EndTxn`), and what is written to their partitions then.

use super::{Outcome, Prepared, Producer, Record, State, Transaction, TransactionError};
use super::{TransactionalId, Transactions};
use ottla_proto::PartitionId;
use std::collections::BTreeSet;

/// A producer's request to commit or abort its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// Who wishes it.
    pub producer: Producer,
    /// To commit, or else to abort.
    pub commit: bool,
    /// Whether the producer takes its next epoch from the answer.
    pub bumps: bool,
}

impl Transactions {
    /// Ends a producer's transaction. Returns what the producer is from then on, and the record to
    /// be written first; none if it has ended so already, and the answer was lost.
    ///
    /// # Errors
    /// `UnknownProducer`, `Fenced`, `TimedOut`, `NotOngoing`; `Concurrent`; `NeedsProducerId`.
    pub fn end(
        &self,
        id: &TransactionalId,
        end: End,
        fresh: Option<i64>,
        now_ms: u64,
    ) -> Result<(Producer, Option<Record>), TransactionError> {
        let End { producer, commit, bumps } = end;
        let wished = if commit { Outcome::Commit } else { Outcome::Abort };
        let known = self.by_id.get(id).ok_or(TransactionError::UnknownProducer)?;
        let decided = known.state.outcome().map(Outcome::is_commit);
        if producer != known.producer {
            let is_retry = bumps && known.previous == Some(producer) && decided == Some(commit);
            return match is_retry && known.producer.can_write() {
                true => Ok((known.producer, None)),
                false => Err(known.refusal(producer)),
            };
        }
        let partitions = match &known.state {
            State::Ongoing { partitions, .. } => partitions.clone(),
            _ if !bumps && decided == Some(commit) => return Ok((producer, None)),
            // Of the next transaction: the one before has another epoch.
            State::Prepare(_) if bumps => return Err(TransactionError::Concurrent),
            // Its first batch may be on the way, and must not begin a transaction any more.
            State::Empty | State::Complete(_) if bumps && !commit => BTreeSet::new(),
            _ => return Err(TransactionError::NotOngoing(wished)),
        };
        let ended = if bumps {
            let next = producer.next(fresh)?;
            let ended = known.ended(partitions, wished, producer.fencing(), now_ms);
            Transaction { producer: next, previous: Some(producer), ..ended }
        } else {
            known.ended(partitions, wished, producer, now_ms)
        };
        Ok((ended.producer, Some(ended.of(id))))
    }

    /// Aborts the open transaction of an id, as an operator wishes. `None`: there is none.
    ///
    /// # Errors
    /// `UnknownId`.
    pub fn abort(&self, id: &str, now_ms: u64) -> Result<Option<Record>, TransactionError> {
        let (id, known) = self.by_id.get_key_value(id).ok_or(TransactionError::UnknownId)?;
        let State::Ongoing { partitions, .. } = &known.state else { return Ok(None) };
        Ok(Some(known.aborted_by_coordinator(partitions, Outcome::Abort, now_ms).of(id)))
    }

    /// The markers that have to be written, all of them again when this coordinator is new.
    pub fn prepared(&self) -> impl Iterator<Item = (&TransactionalId, &Prepared)> {
        self.by_id.iter().filter_map(|(id, transaction)| match &transaction.state {
            State::Prepare(prepared) => Some((id, prepared)),
            _ => None,
        })
    }

    /// Completes a transaction whose markers in the name of `marker` are all written. `None`: it
    /// is complete.
    #[must_use]
    pub fn complete(&self, id: &TransactionalId, marker: Producer, now_ms: u64) -> Option<Record> {
        let known = self.by_id.get(id)?;
        match &known.state {
            State::Prepare(prepared) if prepared.marker == marker => {
                Some(known.becomes(State::Complete(prepared.outcome), now_ms).of(id))
            }
            _ => None,
        }
    }
}

impl Transaction {
    /// Decided. Without partitions there is nothing to write, and it is complete.
    fn ended(
        &self,
        partitions: BTreeSet<PartitionId>,
        outcome: Outcome,
        marker: Producer,
        now_ms: u64,
    ) -> Self {
        let state = match partitions.is_empty() {
            true => State::Complete(outcome),
            false => {
                let epoch = self.producer.epoch;
                State::Prepare(Prepared { outcome, marker, epoch, partitions })
            }
        };
        self.becomes(state, now_ms)
    }

    /// Aborts in the name of the next epoch, so that the producer can write no more.
    pub(super) fn aborted_by_coordinator(
        &self,
        partitions: &BTreeSet<PartitionId>,
        outcome: Outcome,
        now_ms: u64,
    ) -> Self {
        let fencing = self.producer.fencing();
        let ended = self.ended(partitions.clone(), outcome, fencing, now_ms);
        Self { producer: fencing, previous: Some(self.producer), ..ended }
    }
}
