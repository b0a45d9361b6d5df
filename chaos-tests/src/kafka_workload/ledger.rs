//! Checks that span several clients: membership, ownership, offsets and exactly-once results.
//! Pure: time is an argument.
//!
//! A successful Heartbeat or SyncGroup gives a member a lease, which lasts for a session from
//! when the request was sent. No coordinator, old or new, may evict the member or reassign its
//! partitions before the lease ends.

use crate::history::{Outcome, Records};
use anyhow::{bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Offsets by input partition.
pub(super) type Offsets = BTreeMap<i32, u64>;

pub(super) struct Lease {
    pub(super) group: &'static str,
    pub(super) partitions: Vec<i32>,
    pub(super) until: Duration,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// By client name.
    leases: BTreeMap<String, Lease>,
    /// The highest acknowledged commits, by group.
    acknowledged: BTreeMap<&'static str, Offsets>,
    outcomes: BTreeMap<String, Outcome>,
    /// Transactions whose offsets an OffsetFetch has returned.
    visible: BTreeSet<String>,
}

/// The value that a transaction writes for an input value.
pub(super) fn result(input: &str, transaction: &str) -> String {
    format!("{input} {transaction}")
}

impl Ledger {
    /// Starts or extends a lease.
    pub(super) fn renew(
        &mut self,
        member: &str,
        lease: Lease,
        now: Duration,
    ) -> anyhow::Result<()> {
        self.leases.remove(member);
        for (other, held) in &self.leases {
            if held.group == lease.group
                && now < held.until.min(lease.until)
                && let Some(shared) = held.partitions.iter().find(|p| lease.partitions.contains(p))
            {
                bail!("partition {shared} has two owners: {other} and {member}");
            }
        }
        self.leases.insert(member.to_owned(), lease);
        Ok(())
    }

    /// The member gives up its partitions, and stays in the group.
    pub(super) fn revoke(&mut self, member: &str) {
        if let Some(lease) = self.leases.get_mut(member) {
            lease.partitions.clear();
        }
    }

    /// The member closes.
    pub(super) fn release(&mut self, member: &str) {
        self.leases.remove(member);
    }

    /// A coordinator reports that the member is not in the group or in its generation.
    pub(super) fn evicted(&mut self, member: &str, now: Duration) -> anyhow::Result<()> {
        let left = self.leases.remove(member).map(|lease| lease.until.saturating_sub(now));
        let left = left.unwrap_or_default();
        ensure!(left.is_zero(), "{member} was evicted {left:?} before the end of its session");
        Ok(())
    }

    /// Records an acknowledged commit.
    pub(super) fn committed(&mut self, group: &'static str, offsets: &Offsets) {
        for (partition, offset) in offsets {
            let known = self.acknowledged.entry(group).or_default().entry(*partition).or_default();
            *known = (*known).max(*offset);
        }
    }

    /// The lowest offsets that an OffsetFetch sent from now on may return.
    pub(super) fn acknowledged(&self, group: &str) -> Offsets {
        self.acknowledged.get(group).cloned().unwrap_or_default()
    }

    pub(super) fn ended(&mut self, transaction: String, outcome: Outcome) -> anyhow::Result<()> {
        self.outcomes.insert(transaction.clone(), outcome);
        self.check_offsets(&transaction)
    }

    pub(super) fn offsets_visible(&mut self, transaction: String) -> anyhow::Result<()> {
        self.visible.insert(transaction.clone());
        self.check_offsets(&transaction)
    }

    fn check_offsets(&self, transaction: &str) -> anyhow::Result<()> {
        let is_aborted = self.outcomes.get(transaction) == Some(&Outcome::Fail);
        ensure!(
            !(is_aborted && self.visible.contains(transaction)),
            "the offsets of the aborted transaction {transaction} were committed"
        );
        Ok(())
    }

    /// Each input must have exactly one result in each output partition, all from one
    /// transaction. This also covers transactions whose outcome the client never learned.
    pub(super) fn check_results(
        &self,
        inputs: &[Records],
        outputs: &[Records],
    ) -> anyhow::Result<()> {
        let mut writers: BTreeMap<&str, Vec<Vec<&str>>> = BTreeMap::new();
        for (partition, records) in outputs.iter().enumerate() {
            for (input, transaction) in
                records.iter().filter_map(|(_, value)| value.split_once(' '))
            {
                let of_input = writers.entry(input).or_insert_with(|| vec![vec![]; outputs.len()]);
                of_input[partition].push(transaction);
            }
        }
        let mut committed = BTreeSet::new();
        for (_, input) in inputs.iter().flatten() {
            let Some(found) = writers.get(input.as_str()) else { bail!("input {input} is lost") };
            ensure!(found.iter().all(|one| *one == found[0]), "input {input} is torn: {found:?}");
            ensure!(found[0].len() == 1, "input {input} is duplicated: {:?}", found[0]);
            committed.insert(found[0][0]);
        }
        match self.visible.iter().find(|name| !committed.contains(name.as_str())) {
            Some(name) => bail!("the offsets of {name} were committed without its records"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [committed, aborted, unknown] = [Outcome::Ok, Outcome::Fail, Outcome::Info]
            .map(|wanted| self.outcomes.values().filter(|outcome| **outcome == wanted).count());
        write!(f, "{committed} transactions committed, {aborted} aborted, {unknown} unknown")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn lease(group: &'static str, partition: i32, until: u64) -> Lease {
        Lease { group, partitions: vec![partition], until: secs(until) }
    }

    fn leased() -> Ledger {
        let mut ledger = Ledger::default();
        ledger.renew("a", lease("g", 0, 6), secs(0)).expect("the only member");
        ledger
    }

    #[test]
    fn a_partition_moves_only_after_revocation_or_expiry() {
        assert!(leased().renew("b", lease("g", 0, 11), secs(5)).is_err());
        assert!(leased().renew("b", lease("g", 0, 12), secs(6)).is_ok());
        assert!(leased().renew("b", lease("g", 1, 11), secs(5)).is_ok());
        assert!(leased().renew("b", lease("other", 0, 11), secs(5)).is_ok());
        let mut revoked = leased();
        revoked.revoke("a");
        assert!(revoked.renew("b", lease("g", 0, 11), secs(5)).is_ok());
        assert!(revoked.evicted("a", secs(5)).is_err(), "it is still a member");
    }

    #[test]
    fn eviction_is_allowed_only_after_the_session() {
        assert!(leased().evicted("a", secs(5)).is_err());
        assert!(leased().evicted("a", secs(6)).is_ok());
    }

    #[test]
    fn aborted_offsets_are_reported_in_either_order() {
        let mut ledger = Ledger::default();
        assert!(ledger.ended("t1".into(), Outcome::Fail).is_ok());
        assert!(ledger.offsets_visible("t1".into()).is_err());
        assert!(ledger.offsets_visible("t2".into()).is_ok());
        assert!(ledger.ended("t2".into(), Outcome::Fail).is_err());
    }

    #[test]
    fn each_input_has_one_result_per_partition() {
        let mut ledger = Ledger::default();
        ledger.offsets_visible("t1".into()).expect("not aborted");
        let check = |outputs: [&[&str]; 2]| {
            let outputs = outputs.map(|names| names.iter().map(|t| (0, result("x", t))).collect());
            ledger.check_results(&[vec![(0, "x".to_owned())]], &outputs).map_err(|e| e.to_string())
        };
        assert_eq!(check([&["t1"], &["t1"]]), Ok(()));
        for (outputs, expected) in [
            ([&[][..], &[]], "lost"),
            ([&["t1"], &[]], "torn"),
            ([&["t1"], &["t2"]], "torn"),
            ([&["t1", "t2"], &["t1", "t2"]], "duplicated"),
            ([&["t2"], &["t2"]], "without its records"),
        ] {
            let error = check(outputs).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
