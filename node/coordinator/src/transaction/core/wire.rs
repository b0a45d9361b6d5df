//! Records as they stand in `__transaction_state`.

use super::outcome::Outcome;
use super::producer::Producer;
use super::records::{Prepared, Record, State, Transaction};
use crate::records::{EncodedRecord, UnreadableRecord, lists, partitions};
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::transaction_value::State as WireState;
use prost::Message as _;

impl Record {
    /// Encodes the record's key and value.
    #[must_use]
    pub fn encode(&self) -> EncodedRecord {
        let key = wire::TransactionKey { transactional_id: self.id.to_string() };
        (key.encode_to_vec(), self.transaction.as_ref().map(|one| value(one).encode_to_vec()))
    }

    /// Decodes a record from the log.
    ///
    /// # Errors
    /// The record is damaged, or from a newer release.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, UnreadableRecord> {
        let id = wire::TransactionKey::decode(key)?.transactional_id.into();
        let read = |value| read_transaction(wire::TransactionValue::decode(value)?);
        Ok(Self { id, transaction: value.map(read).transpose()? })
    }
}

pub(crate) fn value(transaction: &Transaction) -> wire::TransactionValue {
    let state = match &transaction.state {
        State::Empty => None,
        State::Ongoing { partitions, since_ms } => {
            let (partitions, since_ms) = (lists(partitions), *since_ms);
            Some(WireState::Ongoing(wire::OngoingTransaction { partitions, since_ms }))
        }
        State::Prepare(prepared) => Some(WireState::Prepared(wire::PreparedTransaction {
            outcome: outcome(prepared.outcome).into(),
            marker: Some(producer(prepared.marker)),
            partitions: lists(&prepared.partitions),
            epoch: prepared.epoch.into(),
        })),
        State::Complete(ended) => Some(WireState::Complete(outcome(*ended).into())),
    };
    wire::TransactionValue {
        producer: Some(producer(transaction.producer)),
        previous: transaction.previous.map(producer),
        timeout_ms: transaction.timeout_ms,
        changed_at_ms: transaction.changed_at_ms,
        state,
    }
}

pub(crate) fn read_transaction(
    value: wire::TransactionValue,
) -> Result<Transaction, UnreadableRecord> {
    let state = match value.state {
        None => State::Empty,
        Some(WireState::Ongoing(wire::OngoingTransaction { partitions: lists, since_ms })) => {
            State::Ongoing { partitions: partitions(lists)?, since_ms }
        }
        Some(WireState::Prepared(prepared)) => State::Prepare(Prepared {
            outcome: read_outcome(prepared.outcome)?,
            marker: read_producer(prepared.marker)?,
            partitions: partitions(prepared.partitions)?,
            epoch: read_epoch(prepared.epoch)?,
        }),
        Some(WireState::Complete(ended)) => State::Complete(read_outcome(ended)?),
    };
    Ok(Transaction {
        producer: read_producer(value.producer)?,
        previous: value.previous.map(|previous| read_producer(Some(previous))).transpose()?,
        timeout_ms: value.timeout_ms,
        changed_at_ms: value.changed_at_ms,
        state,
    })
}

pub(crate) fn producer(producer: Producer) -> wire::Producer {
    wire::Producer { id: producer.id, epoch: producer.epoch.into() }
}

pub(crate) fn read_producer(wire: Option<wire::Producer>) -> Result<Producer, UnreadableRecord> {
    let wire = wire.ok_or(UnreadableRecord::Unknown)?;
    Ok(Producer { id: wire.id, epoch: read_epoch(wire.epoch)? })
}

pub(crate) fn read_epoch(wire: i32) -> Result<i16, UnreadableRecord> {
    i16::try_from(wire).map_err(|_| UnreadableRecord::Unknown)
}

fn outcome(outcome: Outcome) -> wire::TransactionOutcome {
    match outcome {
        Outcome::Commit => wire::TransactionOutcome::Commit,
        Outcome::Abort => wire::TransactionOutcome::Abort,
        Outcome::Timeout => wire::TransactionOutcome::Timeout,
    }
}

fn read_outcome(wire: i32) -> Result<Outcome, UnreadableRecord> {
    match wire::TransactionOutcome::try_from(wire) {
        Ok(wire::TransactionOutcome::Commit) => Ok(Outcome::Commit),
        Ok(wire::TransactionOutcome::Abort) => Ok(Outcome::Abort),
        Ok(wire::TransactionOutcome::Timeout) => Ok(Outcome::Timeout),
        Ok(wire::TransactionOutcome::Unspecified) | Err(_) => Err(UnreadableRecord::Unknown),
    }
}
