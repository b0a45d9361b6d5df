//! Why a request about a transaction is refused.

use super::{Outcome, TransactionalId};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

/// Refusals, by what the caller can do about them. Nothing was changed then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The request itself is wrong.
    #[error("{0}")]
    Invalid(String),
    /// A transaction may not take so long.
    #[error("the transaction timeout is {got} ms, expected 1 to {most}")]
    InvalidTimeout {
        /// What was asked for.
        got: u32,
        /// The limit.
        most: u32,
    },
    /// Nobody has begun with this id, or it was forgotten.
    #[error("unknown transactional id")]
    UnknownId,
    /// This coordinator knows as many as it may.
    #[error("the limit of {limit} transactional ids is reached; unused ids expire")]
    Full {
        /// Most transactional ids of a partition.
        limit: usize,
    },
    /// Nobody has begun with this id, or it was forgotten, or it has another producer id: begin
    /// again.
    #[error("the producer id does not match the transactional id")]
    UnknownProducer,
    /// Another producer has begun with the same id. This one has to stop.
    #[error("another producer has taken over the transactional id")]
    Fenced,
    /// Begin again, and repeat the transaction.
    #[error("the transaction timed out and was aborted")]
    TimedOut,
    /// Ask again.
    #[error("the previous transaction is still completing")]
    Concurrent,
    /// There is nothing to commit, or it has ended in the other way.
    #[error("there is no open transaction to {0}")]
    NotOngoing(Outcome),
    /// The partition is not part of an open transaction.
    #[error("the partition was not added to an open transaction")]
    NotAdded,
    /// For the coordinator's shell: ask again, with a new producer id.
    #[error("a new producer id is needed")]
    NeedsProducerId,
}

impl From<TransactionError> for ApiError {
    fn from(error: TransactionError) -> Self {
        use TransactionError as E;
        let reason = match error {
            E::Invalid(_) => R::InvalidRequest,
            E::InvalidTimeout { .. } => R::InvalidTransactionTimeout,
            E::UnknownId => R::UnknownTransactionalId,
            E::Full { .. } => R::Overloaded,
            E::UnknownProducer => R::UnknownProducerId,
            E::Fenced => R::ProducerFenced,
            E::TimedOut => R::TransactionTimedOut,
            E::NotOngoing(_) | E::NotAdded => R::InvalidTransactionState,
            // The coordinator retries these itself.
            E::Concurrent | E::NeedsProducerId => R::Internal,
        };
        Self::new(reason, error.to_string())
    }
}

/// Longest transactional id, in bytes: every record about it has it.
pub(super) const MAX_ID_BYTES: usize = 1024;

pub(super) fn check_id(id: &TransactionalId) -> Result<(), TransactionError> {
    if (1..=MAX_ID_BYTES).contains(&id.len()) {
        return Ok(());
    }
    let got = id.len();
    let message = format!("the transactional id has {got} bytes, expected 1 to {MAX_ID_BYTES}");
    Err(TransactionError::Invalid(message))
}
