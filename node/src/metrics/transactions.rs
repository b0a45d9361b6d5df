//! Metrics of open transactions, for which readers of committed records wait.

use super::encoder::{Encoder, SECONDS};
use ottla_coordinator::transaction::TransactionCoordinator;
use std::fmt;
use std::time::Duration;

pub(super) fn encode(to: &mut Encoder<'_>, coordinator: &TransactionCoordinator) -> fmt::Result {
    let open = coordinator.open();
    let help = "Transactions coordinated by this node that are open or still completing";
    to.gauge(("transactions_open", help, None), open.count as u64)?;
    let now = ottla_host::unix_time();
    let age = now.saturating_sub(open.oldest_ms.map_or(now, Duration::from_millis));
    let help = "Age of the oldest open transaction; 0 if there is none";
    to.gauge(("transaction_oldest_open", help, SECONDS), age.as_secs_f64())
}
