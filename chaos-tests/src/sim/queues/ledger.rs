//! What was sent, delivered and settled, and the rules that must hold. Pure.

use anyhow::ensure;
use std::collections::{BTreeMap, BTreeSet};

/// Receives every job.
pub(super) const ALL: &str = "all";

/// Receives the jobs with an even number.
pub(super) const EVEN: &str = "even";

pub(super) const QUEUES: [&str; 2] = [ALL, EVEN];

/// A queue, and the number of a job.
pub(super) type JobId = (&'static str, u64);

/// A partition and an offset.
pub(super) type Position = (u32, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Delayed,
    /// Postponed at its first delivery.
    Postponed,
    /// Rejected, redriven, and then accepted.
    Rejected,
    /// Has an invalid time in a header.
    Malformed,
    Committed,
    Aborted,
}

impl Kind {
    pub(super) fn of(number: u64) -> Self {
        use Kind::{Aborted, Committed, Delayed, Malformed, Plain, Postponed, Rejected};
        [Plain, Rejected, Delayed, Committed, Rejected, Postponed, Aborted, Malformed, Rejected]
            [(number % 9) as usize]
    }
}

pub(super) fn cause(number: u64) -> String {
    format!("rejected {number}")
}

fn is_routed((queue, number): JobId) -> bool {
    queue == ALL || number.is_multiple_of(2)
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The jobs whose write was acknowledged.
    sent: BTreeSet<u64>,
    /// By job, and whether it was redriven.
    delivered: BTreeMap<(JobId, bool), Delivered>,
}

struct Delivered {
    position: Position,
    /// The delivery whose acceptance or rejection was confirmed.
    settled: Option<u32>,
}

impl Ledger {
    pub(super) fn send(&mut self, number: u64) {
        self.sent.insert(number);
    }

    /// Returns whether this is the first delivery.
    pub(super) fn deliver(
        &mut self,
        job: JobId,
        is_copy: bool,
        position: Position,
        deliveries: u32,
    ) -> anyhow::Result<bool> {
        let kind = Kind::of(job.1);
        ensure!(is_routed(job), "{job:?} matches no binding");
        ensure!(
            !matches!(kind, Kind::Malformed | Kind::Aborted),
            "{job:?} is {kind:?}, but was delivered"
        );
        ensure!(!is_copy || kind == Kind::Rejected, "{job:?} was redriven, but never rejected");
        let is_first = !self.delivered.contains_key(&(job, is_copy));
        let known =
            self.delivered.entry((job, is_copy)).or_insert(Delivered { position, settled: None });
        ensure!(
            known.position == position,
            "{job:?} is at {:?} and at {position:?}; redriven: {is_copy}",
            known.position
        );
        ensure!(
            known.settled.is_none_or(|last| deliveries <= last),
            "{job:?} came back after it was settled"
        );
        Ok(is_first)
    }

    pub(super) fn settle(&mut self, job: JobId, is_copy: bool, deliveries: u32) {
        self.delivered.entry((job, is_copy)).and_modify(|known| known.settled = Some(deliveries));
    }

    fn expected(&self) -> impl Iterator<Item = JobId> {
        let jobs = self.sent.iter().flat_map(|number| QUEUES.map(|queue| (queue, *number)));
        jobs.filter(|job| is_routed(*job))
    }

    /// Checks that each acknowledged job has reached its end, given the dead letters and their causes.
    pub(super) fn check(&self, letters: &[(JobId, String)]) -> anyhow::Result<String> {
        let mut dead = BTreeSet::new();
        for (job, found) in letters {
            ensure!(dead.insert(*job), "{job:?} has two dead letters");
            let is_right = match Kind::of(job.1) {
                Kind::Rejected => *found == cause(job.1),
                Kind::Malformed => found.starts_with("invalid header"),
                _ => false,
            };
            ensure!(
                is_right && is_routed(*job),
                "{job:?} is a dead letter with the cause {found:?}"
            );
        }
        for job in self.expected() {
            let has_ended = match Kind::of(job.1) {
                Kind::Aborted => true,
                Kind::Malformed => dead.contains(&job),
                Kind::Rejected => dead.contains(&job) && self.delivered.contains_key(&(job, true)),
                _ => self.delivered.contains_key(&(job, false)),
            };
            ensure!(has_ended, "{job:?}, which is {:?}, has not ended", Kind::of(job.1));
        }
        ensure!(!dead.is_empty(), "the run has no dead letter");
        Ok(format!("{} jobs, {} dead letters", self.sent.len(), dead.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_repeated_jobs_and_letters_are_found() -> anyhow::Result<()> {
        let (mut ledger, job) = (Ledger::default(), (ALL, 1));
        let letter = (job, cause(1));
        ledger.send(1);
        ledger.deliver(job, false, (0, 0), 1)?;
        ledger.settle(job, false, 1);
        assert!(ledger.deliver(job, false, (0, 0), 2).is_err(), "it came back");
        assert!(ledger.deliver((EVEN, 1), false, (0, 0), 1).is_err(), "misrouted");
        assert!(ledger.check(std::slice::from_ref(&letter)).is_err(), "not redriven");
        ledger.deliver(job, true, (0, 1), 1)?;
        assert!(ledger.deliver(job, true, (0, 2), 1).is_err(), "redriven twice");
        assert!(ledger.check(&[letter.clone(), letter.clone()]).is_err(), "two letters");
        assert!(ledger.check(&[(job, "unknown".to_owned())]).is_err(), "wrong cause");
        ledger.check(&[letter]).map(drop)
    }
}
