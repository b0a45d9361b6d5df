//! The state of a key index: a chain of runs, and the newer entries in memory.

use super::run::{Coverage, Entry, Run};
use crate::KeySpace;
use crate::shared::Usage;
use ottla_proto::{LeaderEpoch, Offset};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Including the tree's overhead.
const UNFLUSHED_ENTRY_BYTES: usize = 48;

pub(super) struct Index {
    /// Oldest first. Each starts where the previous one ends.
    pub(super) runs: Vec<Arc<Run>>,
    /// What `unflushed` covers. It starts where the runs end.
    pub(super) tail: Coverage,
    pub(super) unflushed: BTreeSet<Entry>,
    /// The size of the tail's batches, which a restart must read again.
    pub(super) tail_bytes: u64,
    /// The generation of the log with which the index is known to agree.
    pub(super) generation: Option<u64>,
    pub(super) usage: Usage,
}

impl Index {
    /// Chains the runs that continue each other from `start` on. Also returns the others.
    pub(super) fn chain(
        mut runs: Vec<Run>,
        start: Offset,
        space: KeySpace,
        usage: Usage,
    ) -> (Self, Vec<Run>) {
        let tail = Coverage {
            secret: rand::random(),
            partitions: space.partitions,
            partitioner: space.partitioner,
            sparse_to: 0,
            from: start,
            end: start,
            epoch: LeaderEpoch(0),
            misplaced: None,
        };
        let mut index = Self {
            runs: Vec::new(),
            tail,
            unflushed: BTreeSet::new(),
            tail_bytes: 0,
            generation: None,
            usage,
        };
        // The result of a merge precedes its inputs.
        runs.sort_by_key(|it| {
            (
                it.header.coverage.from.max(start),
                Reverse((it.header.coverage.end, it.header.pruned_to)),
            )
        });
        let mut unused = Vec::new();
        for run in runs {
            let next = run.header.coverage;
            let continues = match index.runs.is_empty() {
                true => (next.from..next.end).contains(&start),
                false => next.from == index.tail.end && next.secret == index.tail.secret,
            };
            if continues && next.is_of(space) { index.push(run) } else { unused.push(run) }
        }
        (index, unused)
    }

    pub(super) fn start(&self) -> Offset {
        self.runs.first().map_or(self.tail, |it| it.header.coverage).from
    }

    pub(super) fn extend(&mut self, entries: Vec<Entry>, tail: Coverage, bytes: usize) {
        self.unflushed.extend(entries);
        self.usage.set(self.unflushed.len() * UNFLUSHED_ENTRY_BYTES);
        (self.tail, self.tail_bytes) = (tail, self.tail_bytes + bytes as u64);
    }

    /// Replaces the tail with a run.
    pub(super) fn push(&mut self, run: Run) {
        self.runs.push(Arc::new(run));
        self.truncate(self.runs.len());
    }

    /// Drops the tail and all but the first `count` runs, and returns those runs.
    pub(super) fn truncate(&mut self, count: usize) -> Vec<Arc<Run>> {
        let start = self.start();
        let dropped = self.runs.split_off(count);
        let last =
            self.runs.last().map_or(
                Coverage { end: start, misplaced: None, sparse_to: 0, ..self.tail },
                |it| it.header.coverage,
            );
        (self.tail, self.tail_bytes) = (Coverage { from: last.end, ..last }, 0);
        self.unflushed.clear();
        self.usage.set(0);
        dropped
    }

    /// Drops everything, and continues at `start`.
    pub(super) fn restart(&mut self, start: Offset) -> Vec<Arc<Run>> {
        let dropped = self.truncate(0);
        // A new secret, so that a file whose removal failed cannot continue the new runs.
        self.tail = Coverage { secret: rand::random(), from: start, end: start, ..self.tail };
        dropped
    }

    pub(super) fn position(&self, run: &Arc<Run>) -> Option<usize> {
        self.runs.iter().position(|it| Arc::ptr_eq(it, run))
    }
}
