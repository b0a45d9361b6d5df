//! Records that share groups still need: retention and compaction leave them for a while.
//!
//! What a partition of `__share_group_state` needs holds until its leader says something else. So
//! nothing is let go while that leader changes, or while there is none.

use crate::core::Millis;
use ottla_commitlog::Held;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use std::collections::BTreeMap;

/// How long after its start a node deletes nothing because it has not heard from all coordinators.
/// Without an end, one that is lost for good would fill the disks.
const UNHEARD_MS: Millis = 3_600_000;

/// Several report intervals.
const LEASE_MS: Millis = 30_000;

const EVERYTHING: Held = Held::new(0, u64::MAX);

/// What coordinators need, each by the index of its partition of `__share_group_state`.
pub type Needs = BTreeMap<u32, HoldReport>;

/// What the groups of one coordinator need.
#[derive(Debug, Default)]
pub struct HoldReport {
    /// Leader epoch and high watermark of the coordinator's partition, which order its reports.
    /// Earlier releases send none.
    pub position: Option<(LeaderEpoch, Offset)>,
    /// The records to keep.
    pub partitions: BTreeMap<PartitionId, Held>,
}

impl HoldReport {
    fn of(&self, id: PartitionId) -> Option<Held> {
        self.partitions.get(&id).cloned().or_else(|| {
            // The partition was added after the report: its topic's queues need all of it.
            let (_, sibling) = self.partitions.range(PartitionId { index: 0, ..id }..id).next()?;
            Some(Held::new(0, sibling.longest_ms))
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// The latest report of each coordinator.
    reports: Needs,
    /// The expiry of temporary holds, by partition and first offset.
    leases: BTreeMap<(PartitionId, Offset), Millis>,
}

impl Holds {
    pub(crate) fn lease(&mut self, id: PartitionId, from: Offset, now: Millis) {
        self.leases.retain(|_, expiry| *expiry > now);
        self.leases.insert((id, from), now + LEASE_MS);
    }
    pub(crate) fn hear(&mut self, needs: Needs) {
        for (index, report) in needs {
            let known = self.reports.entry(index).or_default();
            // A delayed report would release the records of queues that were created since.
            if report.position.is_none() || report.position >= known.position {
                *known = report;
            }
        }
    }

    /// What retention leaves of a partition: all that any of so many coordinators may need.
    pub(crate) fn of(&self, id: PartitionId, coordinators: u32, uptime: Millis) -> Option<Held> {
        let needed = |index| match self.reports.get(&index) {
            Some(report) => report.of(id),
            None => (uptime < UNHEARD_MS).then_some(EVERYTHING),
        };
        let leased =
            self.leases.range((id, 0)..=(id, Offset::MAX)).find(|(_, expiry)| **expiry > uptime);
        let leased = leased.map(|((_, from), _)| Held::new(*from, u64::MAX));
        (0..coordinators).filter_map(needed).chain(leased).reduce(|one, other| one.and(&other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;

    fn report(position: Option<(LeaderEpoch, Offset)>, held: &[(PartitionId, Held)]) -> HoldReport {
        HoldReport { position, partitions: held.iter().cloned().collect() }
    }

    #[test]
    fn each_lease_expires_by_itself() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let mut holds = Holds::default();
        holds.lease(id, 5, 0);
        holds.lease(id, 9, 1);
        let from = [1, LEASE_MS, LEASE_MS + 1].map(|now| holds.of(id, 0, now).map(|it| it.from));
        assert_eq!(from, [Some(5), Some(9), None]);
    }

    #[test]
    fn a_delayed_report_releases_nothing() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let mut holds = Holds::default();
        holds.hear([(0, report(Some((LeaderEpoch(2), 9)), &[(id, EVERYTHING)]))].into());
        for (epoch, offset, is_held) in [(1, 9, true), (2, 8, true), (2, 10, false)] {
            holds.hear([(0, report(Some((LeaderEpoch(epoch), offset)), &[]))].into());
            assert_eq!(holds.of(id, 1, 0).is_some(), is_held);
        }
    }

    #[test]
    fn records_are_held_until_their_coordinator_lets_them_go() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let held = Held::new;
        let mut holds = Holds::default();
        assert_eq!(holds.of(id, 0, 0), None, "there are no share groups");
        holds.hear([(0, report(None, &[(id, held(5, 10))]))].into());
        assert_eq!(holds.of(id, 2, 0), Some(EVERYTHING));
        assert_eq!(holds.of(id, 2, UNHEARD_MS), Some(held(5, 10)));
        holds.hear([(1, report(None, &[(id, held(7, 20))]))].into());
        // From a node that has handed its coordinators over.
        holds.hear(Needs::new());
        assert_eq!(holds.of(id, 2, 0), Some(held(5, 20)));
        assert_eq!(holds.of(PartitionId { index: 1, ..id }, 2, 0), Some(held(0, 20)), "added");
        holds.hear([(0, report(None, &[])), (1, report(None, &[]))].into());
        assert_eq!(holds.of(id, 2, 0), None);
    }
}
