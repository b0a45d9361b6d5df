//! How a producer begins with a transactional id (Kafka's `InitProducerId`).

use super::Transactions;
use super::error::check_id;
use super::{Outcome, Producer, Record, State, Transaction, TransactionError, TransactionalId};

/// Most transactional ids of a partition: some hundred megabytes with the longest names.
const MAX_IDS: usize = 100_000;

/// A producer's request for its id and next epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Init {
    /// How long each of its transactions may take.
    pub timeout_ms: u32,
    /// What it is already, if it continues after an error (KIP-360).
    pub expected: Option<Producer>,
}

/// What follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Initialized {
    /// It is this producer, once the record is written, if there is one.
    As(Producer, Option<Record>),
    /// The transaction that was open is aborted: ask again when that is complete.
    After(Record),
}

impl Transactions {
    /// Makes a producer the only one that may write in the name of `id`, with a `fresh` producer
    /// id if it needs one.
    ///
    /// # Errors
    /// `Invalid`, `InvalidTimeout`; `Concurrent`; `NeedsProducerId`; `Full`. For one that continues also
    /// `UnknownProducer`, `Fenced`.
    pub fn init(
        &self,
        id: &TransactionalId,
        asked: Init,
        fresh: Option<i64>,
        now_ms: u64,
    ) -> Result<Initialized, TransactionError> {
        check_id(id)?;
        let most = self.options.max_timeout_ms;
        if !(1..=most).contains(&asked.timeout_ms) {
            return Err(TransactionError::InvalidTimeout { got: asked.timeout_ms, most });
        }
        let begin = |producer| {
            let Init { timeout_ms, expected } = asked;
            let state = State::Empty;
            let changed_at_ms = now_ms;
            let begun =
                Transaction { producer, previous: expected, timeout_ms, changed_at_ms, state };
            Ok(Initialized::As(producer, Some(begun.of(id))))
        };
        // Also for one that continues: its id was forgotten, and with it all that it could fence.
        let Some(known) = self.by_id.get(id) else {
            let limit = MAX_IDS;
            if self.by_id.len() >= limit {
                return Err(TransactionError::Full { limit });
            }
            return begin(Producer::new(fresh)?);
        };
        let is_current = asked.expected.is_none_or(|expected| expected == known.producer);
        // Its last answer was lost, or its transaction took too long.
        let returns = !is_current && asked.expected == known.previous;
        if !is_current && !returns {
            return Err(asked.expected.map_or(TransactionError::Fenced, |old| known.refusal(old)));
        }
        match &known.state {
            State::Prepare(_) => Err(TransactionError::Concurrent),
            // It has had the answer, or else nobody could have begun this transaction.
            State::Ongoing { .. } if returns => Err(TransactionError::Fenced),
            State::Ongoing { partitions, .. } => {
                let aborted = known.aborted_by_coordinator(partitions, Outcome::Abort, now_ms);
                // Whoever does not say what it is, is another one.
                let aborted = Transaction { previous: asked.expected, ..aborted };
                Ok(Initialized::After(aborted.of(id)))
            }
            State::Empty | State::Complete(_) if returns && known.producer.can_write() => {
                Ok(Initialized::As(known.producer, None))
            }
            State::Empty | State::Complete(_) => begin(known.producer.next(fresh)?),
        }
    }
}
