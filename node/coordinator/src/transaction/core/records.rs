//! What is remembered of a transactional id.

use super::{Outcome, Producer, TransactionError, TransactionOptions, TransactionalId};
use ottla_proto::PartitionId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// All that is known of a transactional id; `None` if it is forgotten.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Whose it is.
    pub id: TransactionalId,
    /// What holds from now on.
    pub transaction: Option<Transaction>,
}

/// A producer and its last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The only producer that may write.
    pub producer: Producer,
    /// What the same producer was before: it may have missed that it is another now.
    pub previous: Option<Producer>,
    /// How long a transaction of it may take.
    pub timeout_ms: u32,
    /// Time of this record, in milliseconds since the Unix epoch.
    pub changed_at_ms: u64,
    /// How far the transaction has come.
    pub state: State,
}

/// How far a transaction has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The producer has had none.
    Empty,
    /// Records are written.
    Ongoing {
        /// Where to.
        partitions: BTreeSet<PartitionId>,
        /// In milliseconds since the Unix epoch.
        since_ms: u64,
    },
    /// Its outcome is decided, and its partitions are told.
    Prepare(Prepared),
    /// They all know.
    Complete(Outcome),
}

/// A transaction whose markers are being written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// What they say.
    pub outcome: Outcome,
    /// In whose name.
    pub marker: Producer,
    /// The producer's epoch in this transaction.
    pub epoch: i16,
    /// Where to.
    pub partitions: BTreeSet<PartitionId>,
}

impl State {
    /// How it ends, once that is decided.
    #[must_use]
    pub fn outcome(&self) -> Option<Outcome> {
        match self {
            Self::Empty | Self::Ongoing { .. } => None,
            Self::Prepare(prepared) => Some(prepared.outcome),
            Self::Complete(outcome) => Some(*outcome),
        }
    }
}

impl Transaction {
    pub(super) fn becomes(&self, state: State, now_ms: u64) -> Self {
        let Self { producer, previous, timeout_ms, .. } = *self;
        Self { producer, previous, timeout_ms, changed_at_ms: now_ms, state }
    }

    pub(super) fn of(self, id: &TransactionalId) -> Record {
        Record { id: Arc::clone(id), transaction: Some(self) }
    }

    /// Why a producer that is not the current one may do nothing.
    pub(super) fn refusal(&self, producer: Producer) -> TransactionError {
        if self.previous == Some(producer) && self.state.outcome() == Some(Outcome::Timeout) {
            return TransactionError::TimedOut;
        }
        let is_known = self.previous == Some(producer) || self.producer.id == producer.id;
        if is_known { TransactionError::Fenced } else { TransactionError::UnknownProducer }
    }

    /// When time changes it, in milliseconds since the Unix epoch.
    pub(super) fn deadline(&self, options: &TransactionOptions) -> u64 {
        match &self.state {
            State::Ongoing { since_ms, .. } => since_ms.saturating_add(self.timeout_ms.into()),
            State::Prepare(_) => u64::MAX,
            State::Empty | State::Complete(_) => {
                self.changed_at_ms.saturating_add(options.id_expiration_ms)
            }
        }
    }
}
