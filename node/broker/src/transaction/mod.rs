//! Operations of idempotent and transactional producers, and of their operators.

mod admin;
mod admission;
pub(crate) mod interrupted;
mod manual_abort;
mod markers;
pub(crate) mod orphans;
mod producer;
mod producer_ids;

pub use admin::{DescribeTransaction, ListTransactions};
pub use admission::TransactionRef;
pub use manual_abort::WriteTxnMarker;
pub use ottla_coordinator::transaction::{End, Init, Producer};
pub use producer::{AddPartitions, EndTransaction, InitTransactions};

pub(crate) use admission::Transactions;
pub(crate) use markers::Markers;
pub(crate) use producer::add_partitions;
pub(crate) use producer_ids::ProducerIds;
