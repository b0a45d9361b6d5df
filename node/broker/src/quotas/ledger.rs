//! Quota accounting. Pure: the caller passes in the time.

use ottla_metadata::records::{ClientQuotas, Quota};
use ottla_replication::{Bucket, Micros};
use std::collections::HashMap;

/// Requests are served up to this debt. It gives a client time to see its throttle, with more
/// requests already in flight.
const MAX_DEBT: Micros = 1_000_000;

/// Maximum accounts (a few megabytes), plus those with a named quota. Further client ids share one
/// account, so inventing ids gains nothing.
const MAX_ACCOUNTS: usize = 10_000;

/// How often accounts without debt are dropped. A full sweep takes under a millisecond.
const SWEEP_INTERVAL: Micros = 1_000_000;

/// One bucket per quota, indexed by `Quota`.
type Account = [Bucket; Quota::ALL.len()];

/// The accounts of all client ids.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    quotas: ClientQuotas,
    /// Client ids with current or recent debt.
    accounts: HashMap<String, Account>,
    swept_at: Micros,
    figures: [Figures; Quota::ALL.len()],
}

/// Totals of a quota since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Total time that client ids spent over the quota.
    pub above: Micros,
    pub refused: u64,
}

/// A request was rejected because the client's debt is too high.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) quota: Quota,
    pub(super) per_second: u64,
    /// Time until the debt is repaid.
    pub(super) wait: Micros,
}

impl Ledger {
    /// Replaces the quotas. Existing debts are repaid at the new rates.
    pub(super) fn set(&mut self, quotas: ClientQuotas, now: Micros) {
        for (id, account) in &mut self.accounts {
            for quota in Quota::ALL {
                account[quota as usize].set(quotas.rate(id, quota), now);
            }
        }
        self.quotas = quotas;
        self.sweep(now);
    }

    pub(super) fn quotas(&self) -> &ClientQuotas {
        &self.quotas
    }

    pub(super) fn figures(&self, quota: Quota) -> Figures {
        self.figures[quota as usize]
    }

    /// Counts a request whose bytes belong to the quota `bytes`, unless the debt is too high.
    pub(super) fn admit(&mut self, id: &str, bytes: Quota, now: Micros) -> Result<(), Rejection> {
        let Some(account) = self.account(id, now) else { return Ok(()) };
        for quota in [bytes, Quota::Requests] {
            let bucket = &account[quota as usize];
            let per_second = bucket.per_second();
            if let Some(wait) = bucket.wait(now).filter(|wait| *wait > MAX_DEBT) {
                self.figures[quota as usize].refused += 1;
                return Err(Rejection { quota, per_second, wait });
            }
        }
        self.take(id, Quota::Requests, 1, now);
        Ok(())
    }

    /// Charges `amount`, regardless of the debt.
    pub(super) fn take(&mut self, id: &str, quota: Quota, amount: usize, now: Micros) {
        let Some(account) = self.account(id, now) else { return };
        let bucket = &mut account[quota as usize];
        let before = bucket.wait(now).unwrap_or(0);
        bucket.take(amount, now);
        let added = bucket.wait(now).unwrap_or(0) - before;
        self.figures[quota as usize].above += added;
    }

    /// Time until a request of this kind is within all quotas.
    pub(super) fn owed(&self, id: &str, bytes: Quota, now: Micros) -> Micros {
        let Some(account) = self.accounts.get(self.payer(id)) else { return 0 };
        let owed = |quota: Quota| account[quota as usize].wait(now).unwrap_or(0);
        owed(bytes).max(owed(Quota::Requests))
    }

    /// The rate of a client id. 0 means unlimited.
    pub(super) fn rate(&self, id: &str, quota: Quota) -> u64 {
        self.quotas.rate(id, quota)
    }

    /// The client id whose account is charged.
    fn payer<'a>(&self, id: &'a str) -> &'a str {
        let has_own = self.accounts.contains_key(id) || self.quotas.names(id);
        let has_capacity = self.accounts.len() < MAX_ACCOUNTS;
        if has_own || has_capacity { id } else { ClientQuotas::OTHERS }
    }

    /// Returns `None` if no quota applies.
    fn account(&mut self, id: &str, now: Micros) -> Option<&mut Account> {
        if now >= self.swept_at.saturating_add(SWEEP_INTERVAL) {
            self.sweep(now);
        }
        let id = self.payer(id);
        if !self.accounts.contains_key(id) {
            let rates = Quota::ALL.map(|quota| self.quotas.rate(id, quota));
            if rates.iter().all(|rate| *rate == 0) {
                return None;
            }
            self.accounts.insert(id.to_owned(), rates.map(Bucket::new));
        }
        self.accounts.get_mut(id)
    }

    fn sweep(&mut self, now: Micros) {
        self.accounts.retain(|_, account| !account.iter().all(|bucket| bucket.is_unused(now)));
        self.swept_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Quota::{ConsumerBytes, ProducerBytes, Requests};

    const SECOND: Micros = 1_000_000;

    /// Late enough for all buckets to be full.
    const START: Micros = 100 * SECOND;

    fn ledger(quotas: &str) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.set(quotas.to_owned().try_into().expect("quotas"), START);
        ledger
    }

    #[test]
    fn throttles_then_rejects_beyond_a_second_of_debt() {
        let mut ledger = ledger("a:producer_byte_rate=10000");
        assert_eq!(ledger.admit("a", ProducerBytes, START), Ok(()));
        ledger.take("a", ProducerBytes, 11_000, START);
        // The burst covers a tenth of a second.
        assert_eq!(ledger.owed("a", ProducerBytes, START), SECOND);
        assert_eq!(ledger.admit("a", ProducerBytes, START), Ok(()), "up to a second is served");
        ledger.take("a", ProducerBytes, 5_000, START);
        let rejection =
            Rejection { quota: ProducerBytes, per_second: 10_000, wait: SECOND * 3 / 2 };
        assert_eq!(ledger.admit("a", ProducerBytes, START), Err(rejection));
        assert_eq!(ledger.owed("a", ProducerBytes, START), rejection.wait, "and costs nothing");
        assert_eq!(ledger.admit("a", ConsumerBytes, START), Ok(()), "reading is another matter");
        assert_eq!(ledger.admit("b", ProducerBytes, START), Ok(()), "and so are others");
        assert_eq!(ledger.owed("a", ProducerBytes, START + rejection.wait), 0);
        assert_eq!(ledger.figures(ProducerBytes), Figures { above: rejection.wait, refused: 1 });
    }

    #[test]
    fn reads_and_writes_share_the_request_quota() {
        let mut ledger = ledger("*:request_rate=2");
        let admits = |ledger: &mut Ledger, id, bytes| ledger.admit(id, bytes, START).is_ok();
        for bytes in [ProducerBytes, ConsumerBytes, ProducerBytes] {
            assert!(admits(&mut ledger, "a", bytes));
        }
        assert!(!admits(&mut ledger, "a", ConsumerBytes), "three of two a second");
        assert!(admits(&mut ledger, "b", ConsumerBytes), "each client id has as many");
        assert_eq!(ledger.owed("a", ConsumerBytes, START), SECOND * 14 / 10);
    }

    #[test]
    fn new_quotas_apply_to_existing_debt() {
        let mut ledger = ledger("*:consumer_byte_rate=2048");
        ledger.take("a", ConsumerBytes, 20_480, START);
        let owed = ledger.owed("a", ConsumerBytes, START);
        ledger.set("a:consumer_byte_rate=4096".to_owned().try_into().expect("quotas"), START);
        assert_eq!(ledger.owed("a", ConsumerBytes, START), owed / 2);
        ledger.set(ClientQuotas::default(), START);
        assert_eq!(ledger.owed("a", ConsumerBytes, START), 0);
        assert!(ledger.accounts.is_empty());
    }

    /// Beyond the limit, new client ids share one account unless they have a named quota.
    #[test]
    fn accounts_are_bounded_and_dropped_when_repaid() {
        let mut ledger = ledger("*:request_rate=1,named:request_rate=1");
        for id in 0..MAX_ACCOUNTS {
            assert_eq!(ledger.admit(&id.to_string(), ProducerBytes, START), Ok(()));
        }
        let refused =
            (0..10).filter(|id| ledger.admit(&format!("x{id}"), ProducerBytes, START).is_err());
        assert_eq!(refused.count(), 8);
        assert_eq!(ledger.admit("named", ProducerBytes, START), Ok(()));
        assert_eq!(ledger.accounts.len(), MAX_ACCOUNTS + 2);
        assert_eq!(ledger.admit("y", ProducerBytes, START + 3 * SECOND), Ok(()));
        assert_eq!(ledger.accounts.len(), 1);
    }

    #[test]
    fn client_without_quota_has_no_account() {
        let mut ledger = ledger("a:request_rate=1,*:request_rate=0");
        for _ in 0..100 {
            assert_eq!(ledger.admit("b", ProducerBytes, START), Ok(()));
        }
        assert!(ledger.accounts.is_empty());
        assert_eq!((ledger.rate("a", Requests), ledger.rate("b", Requests)), (1, 0));
    }
}
