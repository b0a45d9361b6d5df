//! The budgets of a connection for large messages.
//!
//! A large message would take most or all of an ordinary budget. Small messages would then wait
//! for it while they hold what it needs: the HTTP/2 window, or the reservations of queued
//! responses. So large messages wait only for each other.

use super::budget::{Budget, Reservation};
use ottla_proto::STANDARD_BATCH_BYTES;

/// A message above this size is large. A standard batch with its envelope is not.
pub const LARGE_MESSAGE_BYTES: usize = STANDARD_BATCH_BYTES + 1024 * 1024;

const CONCURRENT_READS: u32 = 2;

#[derive(Debug)]
pub struct LargeBudgets {
    incoming: Budget,
    /// Held by the one request that may wait for `incoming`.
    waiter: Budget,
    pub(crate) outgoing: Budget,
    /// Counts reads of topics that allow large batches, whose size is known only afterwards.
    pub(crate) reads: Budget,
}

impl LargeBudgets {
    pub(super) fn new(bytes: u32) -> Self {
        Self {
            incoming: Budget::new(bytes),
            waiter: Budget::new(1),
            outgoing: Budget::new(bytes),
            reads: Budget::new(CONCURRENT_READS),
        }
    }

    /// Waits for the memory to receive a request. Returns `None` if another request is waiting: two
    /// unread streams would fill the connection's HTTP/2 window, and stall the admitted request.
    pub async fn reserve_incoming(&self, bytes: usize) -> Option<Reservation> {
        if let Some(reservation) = self.incoming.try_reserve(bytes) {
            return Some(reservation);
        }
        let _waiting = self.waiter.try_reserve(1)?;
        Some(self.incoming.reserve(bytes).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn only_one_request_waits() {
        let budgets = LargeBudgets::new(100);
        let first = budgets.reserve_incoming(500).now_or_never().flatten().expect("takes it all");
        let mut second = Box::pin(budgets.reserve_incoming(60));
        assert!(second.as_mut().now_or_never().is_none(), "it waits");
        assert!(matches!(budgets.reserve_incoming(60).now_or_never(), Some(None)));
        drop(first);
        let _second = second.now_or_never().flatten().expect("its turn");
        assert!(budgets.reserve_incoming(60).now_or_never().is_none(), "the next one may wait");
    }
}
