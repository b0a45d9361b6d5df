//! Accounts for every record of a queue's topic. Pure.

use anyhow::ensure;
use ottla_client::v1;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Healthy,
    /// These two succeed only at the end of the run.
    Failing,
    Hanging,
    Expired,
    /// All of them have the same id.
    Duplicate,
    Unbound,
    RedrivenForOthers,
    /// Purged at the end of the run.
    Scheduled,
}

/// The kinds repeat after this many jobs. The bad ones are first in line.
pub(super) const CYCLE: u64 = 25;

impl Kind {
    pub(super) fn of(number: u64) -> Self {
        match number % CYCLE {
            0..3 => Self::Failing,
            3 => Self::Hanging,
            4 => Self::Expired,
            5 => Self::Duplicate,
            6 => Self::Unbound,
            7 => Self::RedrivenForOthers,
            8 => Self::Scheduled,
            _ => Self::Healthy,
        }
    }
}

/// The delivery in which each job was first processed.
pub(super) type Processed = BTreeMap<u64, u32>;

/// Checks that each record was processed, is a dead letter, or is counted with its reason.
pub(super) fn check(
    records: &[u64],
    processed: &Processed,
    letters: &[u64],
    queue: &v1::ListedShareGroup,
) -> anyhow::Result<()> {
    let unprocessed = |kind| {
        BTreeSet::from_iter(
            records.iter().filter(|it| Kind::of(**it) == kind && !processed.contains_key(it)),
        )
    };
    ensure!(
        unprocessed(Kind::Expired) == letters.iter().collect(),
        "the dead letters are {letters:?}"
    );
    for (kind, counted) in [
        (Kind::Healthy, 0),
        (Kind::Failing, 0),
        (Kind::Hanging, 0),
        (Kind::Expired, queue.expired),
        (Kind::Duplicate, queue.duplicates),
        (Kind::Unbound, queue.skipped),
        (Kind::RedrivenForOthers, queue.redriven_for_others),
        (Kind::Scheduled, queue.cancelled),
    ] {
        let missing = unprocessed(kind);
        ensure!(
            missing.len() as u64 == counted,
            "{kind:?} jobs {missing:?} were not processed: {queue:?}"
        );
    }
    let kinds = processed.keys().map(|number| Kind::of(*number));
    let others = Vec::from_iter(
        kinds.filter(|kind| !matches!(kind, Kind::Healthy | Kind::Failing | Kind::Hanging)),
    );
    ensure!(others == [Kind::Duplicate], "workers got jobs that are {others:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_vanishes_is_found() {
        let (processed, queue) =
            ([(5, 1), (9, 1)].into(), v1::ListedShareGroup { expired: 1, ..Default::default() });
        assert!(check(&[4, 5, 9], &processed, &[4], &queue).is_ok());
        assert!(check(&[4, 5, 9], &processed, &[], &queue).is_err());
        for vanished in CYCLE..2 * CYCLE {
            assert!(check(&[4, 5, 9, vanished], &processed, &[4], &queue).is_err());
        }
    }
}
