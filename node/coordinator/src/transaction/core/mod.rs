//! The transactions of one partition of `__transaction_state`: who may write in the name of a
//! transactional id, and how each transaction ends.
//!
//! Every decision is a [`Record`], and [`Transactions::replay`] is the only thing that changes a
//! transaction. So a coordinator that reads the log arrives at the same state. Time is an
//! argument of each event.
//!
//! A transaction is `Ongoing` from its first partition on. Its outcome is decided once, by the
//! record that makes it `Prepare`: from then on every coordinator writes the same markers to its
//! partitions, until all have them and it is `Complete`.
//!
//! **Epochs.** Each transaction has its own epoch of the producer (KIP-890): what was sent for
//! one, and comes late, cannot get into the next. Clients that do not learn their epoch when a
//! transaction ends keep it ([`End::bumps`]). Their requests are never forwarded and are fenced by
//! connection, and their markers are fenced by coordinator epoch.
//!
//! Where this differs from Kafka:
//!
//! - A transaction that ended is answered again in the same way, also before all markers are
//!   written.
//! - A producer whose transaction took too long may go on: [`Init::expected`] with its last epoch
//!   gets the next one. Only another producer fences it for good.
//!
//! Not its job: writing records and markers, and giving out producer ids.

mod begin;
mod end;
mod error;
mod invariants;
mod losses;
mod outcome;
mod producer;
mod records;
#[cfg(test)]
mod tests;
pub(super) mod wire;

pub use begin::{Init, Initialized};
pub use end::End;
pub use error::TransactionError;
pub use outcome::Outcome;
pub use producer::Producer;
pub use records::{Prepared, Record, State, Transaction};

use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// More than the clocks of two coordinators differ, unless one of them is wrong.
const MAX_CLOCK_LEAD_MS: u64 = 30_000;

/// The name under which a producer finds its transactions again after a restart.
pub type TransactionalId = Arc<str>;

/// Limits and times of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionOptions {
    /// Longest time that a producer may give its transactions. Readers of committed records wait
    /// for so long behind one whose producer is gone.
    pub max_timeout_ms: u32,
    /// A transactional id that is not used for this long is forgotten.
    pub id_expiration_ms: u64,
}

impl Default for TransactionOptions {
    /// As in Kafka.
    fn default() -> Self {
        Self { max_timeout_ms: 15 * 60_000, id_expiration_ms: 7 * 24 * 3_600_000 }
    }
}

/// Transactions whose end not all of their partitions know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenTransactions {
    /// How many.
    pub count: usize,
    /// When the first of them began, or was decided, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<u64>,
}

/// The transactions of one partition.
#[derive(Clone, Debug)]
pub struct Transactions {
    options: TransactionOptions,
    by_id: BTreeMap<TransactionalId, Transaction>,
}

impl Transactions {
    /// Starts without any. [`Self::replay`] adds those from the log.
    #[must_use]
    pub fn new(options: TransactionOptions) -> Self {
        Self { options, by_id: BTreeMap::new() }
    }

    /// Applies a record: the only thing that changes a transaction.
    pub fn replay(&mut self, record: Record) {
        match record.transaction {
            Some(transaction) => drop(self.by_id.insert(record.id, transaction)),
            None => drop(self.by_id.remove(&record.id)),
        }
    }

    /// All transactional ids, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.by_id.iter()
    }

    /// Those that readers of committed records wait for.
    #[must_use]
    pub fn open(&self) -> OpenTransactions {
        let since = |transaction: &Transaction| match transaction.state {
            State::Ongoing { since_ms, .. } => Some(since_ms),
            State::Prepare(_) => Some(transaction.changed_at_ms),
            State::Empty | State::Complete(_) => None,
        };
        let open = || self.by_id.values().filter_map(since);
        OpenTransactions { count: open().count(), oldest_ms: open().min() }
    }

    /// What is known of one.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id)
    }

    /// What a producer has, if it is the current one of its transactional id.
    fn current(&self, id: &str, producer: Producer) -> Result<&Transaction, TransactionError> {
        let transaction = self.by_id.get(id).ok_or(TransactionError::UnknownProducer)?;
        if transaction.producer == producer {
            Ok(transaction)
        } else {
            Err(transaction.refusal(producer))
        }
    }

    /// Adds partitions to a producer's transaction, which the first ones begin. `None`: it has
    /// them already.
    ///
    /// # Errors
    /// `UnknownProducer`, `Fenced`, `TimedOut`; `Concurrent`: the transaction before is not
    /// complete.
    pub fn add(
        &self,
        id: &TransactionalId,
        producer: Producer,
        partitions: &BTreeSet<PartitionId>,
        now_ms: u64,
    ) -> Result<Option<Record>, TransactionError> {
        let transaction = self.current(id, producer)?;
        let (partitions, since_ms) = match &transaction.state {
            State::Prepare(_) => return Err(TransactionError::Concurrent),
            State::Ongoing { partitions: known, .. } if partitions.is_subset(known) => {
                return Ok(None);
            }
            State::Ongoing { partitions: known, since_ms } => (known | partitions, *since_ms),
            State::Empty | State::Complete(_) if partitions.is_empty() => return Ok(None),
            State::Empty | State::Complete(_) => (partitions.clone(), now_ms),
        };
        let state = State::Ongoing { partitions, since_ms };
        Ok(Some(transaction.becomes(state, now_ms).of(id)))
    }

    /// Checks that a partition belongs to a producer's open transaction, before a batch of it is
    /// written there. Otherwise one that comes late would begin a transaction that nobody ends.
    ///
    /// # Errors
    /// `UnknownProducer`, `Fenced`, `TimedOut`; `NotAdded`.
    pub fn check(
        &self,
        id: &str,
        producer: Producer,
        partition: PartitionId,
    ) -> Result<(), TransactionError> {
        match &self.current(id, producer)?.state {
            State::Ongoing { partitions, .. } if partitions.contains(&partition) => Ok(()),
            _ => Err(TransactionError::NotAdded),
        }
    }

    /// Aborts transactions that take too long, and forgets ids that nobody uses: at most `limit`.
    /// Ids expire only by the time that a majority of nodes confirms.
    #[must_use]
    pub fn expire(&self, now_ms: u64, confirmed_ms: Option<u64>, limit: usize) -> Vec<Record> {
        let due = self.by_id.iter().filter(|(_, one)| match one.state {
            // A clock that was ahead must not keep a transaction open, which blocks its readers.
            State::Ongoing { since_ms, .. }
                if since_ms > now_ms.saturating_add(MAX_CLOCK_LEAD_MS) =>
            {
                true
            }
            State::Ongoing { .. } => one.deadline(&self.options) <= now_ms,
            _ => Some(one.deadline(&self.options)) <= confirmed_ms,
        });
        let record = |(id, transaction): (&TransactionalId, &Transaction)| match &transaction.state
        {
            State::Ongoing { partitions, .. } => {
                transaction.aborted_by_coordinator(partitions, Outcome::Timeout, now_ms).of(id)
            }
            _ => Record { id: Arc::clone(id), transaction: None },
        };
        due.take(limit).map(record).collect()
    }
}
