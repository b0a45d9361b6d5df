//! What all members of a group saw, and the checks on it. Pure.

use ottla_client::TopicPartition;
use std::collections::BTreeMap;
use std::fmt;

/// What the group did with one partition.
#[derive(Debug, Default)]
struct Progress {
    /// All records below this offset were read by a member.
    read: u64,
    /// The highest offset that was acknowledged as committed.
    committed: u64,
    /// The highest offset that the coordinator has reported.
    observed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    partitions: BTreeMap<TopicPartition, Progress>,
    pub(super) figures: Figures,
    pub(super) wrong: Vec<String>,
}

/// Counts of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Figures {
    /// Members that joined; one that comes back is a new one.
    pub(super) members: u64,
    /// Partitions that members were given.
    pub(super) assigned: u64,
    /// Batches that they read.
    batches: u64,
    commits: u64,
    /// Commits that failed.
    pub(super) uncommitted: u64,
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { members, assigned, batches, commits, uncommitted } = self;
        write!(f, "{members} members were given partitions {assigned} times, read {batches} ")?;
        write!(f, "batches, committed {commits} times, and could not {uncommitted} times")
    }
}

impl Ledger {
    pub(super) fn committed(&self, partition: &TopicPartition) -> u64 {
        self.partitions.get(partition).map_or(0, |progress| progress.committed)
    }

    /// The highest offset that is known to be committed, with or without an acknowledgement.
    pub(super) fn stored(&self, partition: &TopicPartition) -> u64 {
        self.partitions.get(partition).map_or(0, |it| it.committed.max(it.observed))
    }

    pub(super) fn is_in_doubt(&self, partition: &TopicPartition) -> bool {
        self.partitions.get(partition).is_some_and(|it| self.stored(partition) < it.read)
    }

    pub(super) fn observe_commit(&mut self, partition: &TopicPartition, offset: u64) {
        let progress = self.partitions.entry(partition.clone()).or_default();
        if offset > progress.read {
            self.wrong.push(format!("{partition} is committed at {offset}, which nobody has read"));
        }
        progress.observed = progress.observed.max(offset);
    }

    /// `floor` is what was committed when the partition was taken over. It is checked once.
    pub(super) fn read(
        &mut self,
        partition: &TopicPartition,
        first: u64,
        next: u64,
        floor: Option<u64>,
    ) {
        self.figures.batches += 1;
        let progress = self.partitions.entry(partition.clone()).or_default();
        if first > progress.read {
            let read = progress.read;
            let what = format!("the group skips {partition} from {read} to {first}");
            self.wrong.push(what);
        } else if let Some(floor) = floor.filter(|floor| first < *floor) {
            let what = format!("a commit of {floor} of {partition} was lost: read from {first}");
            self.wrong.push(what);
        }
        progress.read = progress.read.max(next);
    }

    pub(super) fn has_committed(&mut self, partition: &TopicPartition, offset: u64) {
        self.figures.commits += 1;
        let progress = self.partitions.entry(partition.clone()).or_default();
        progress.committed = progress.committed.max(offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(reads: &[(u64, u64, Option<u64>)]) -> Vec<String> {
        let (mut ledger, partition) = (Ledger::default(), TopicPartition::new("t", 0));
        for &(first, next, floor) in reads {
            ledger.read(&partition, first, next, floor);
        }
        ledger.wrong
    }

    #[test]
    fn what_is_read_twice_is_no_fault_and_what_is_skipped_is() {
        assert_eq!(told(&[(0, 5, Some(0)), (5, 9, None), (5, 7, Some(5))]), [""; 0]);
        assert_eq!(told(&[(0, 5, Some(0)), (6, 9, None)]), ["the group skips t-0 from 5 to 6"]);
    }

    #[test]
    fn a_commit_without_a_response_counts_once_the_coordinator_reports_it() {
        let (mut ledger, partition) = (Ledger::default(), TopicPartition::new("t", 0));
        ledger.read(&partition, 0, 9, None);
        ledger.has_committed(&partition, 5);
        assert!(ledger.is_in_doubt(&partition));
        ledger.observe_commit(&partition, 9);
        assert_eq!(ledger.stored(&partition), 9);
        assert!(!ledger.is_in_doubt(&partition) && ledger.wrong.is_empty());
        ledger.observe_commit(&partition, 10);
        assert_eq!(ledger.wrong, ["t-0 is committed at 10, which nobody has read"]);
    }

    #[test]
    fn whoever_takes_over_begins_at_the_last_commit_or_after_it() {
        assert_eq!(told(&[(0, 9, Some(0)), (5, 9, Some(5)), (7, 9, Some(5))]), [""; 0]);
        let lost = "a commit of 5 of t-0 was lost: read from 4";
        assert_eq!(told(&[(0, 9, Some(0)), (4, 9, Some(5))]), [lost]);
    }
}
