//! Records that share groups still need: retention leaves them for a while.
//!
//! What a partition of `__share_group_state` needs holds until its leader says something else. So
//! nothing is let go while that leader changes, or while there is none.

use crate::core::Millis;
use ottla_commitlog::Held;
use ottla_proto::PartitionId;
use std::collections::BTreeMap;

/// How long after its start a node deletes nothing because it has not heard from all coordinators.
/// Without an end, one that is lost for good would fill the disks.
const UNHEARD_MS: Millis = 3_600_000;

const EVERYTHING: Held = Held { from: 0, longest_ms: u64::MAX };

/// What coordinators need, each by the index of its partition of `__share_group_state`.
pub type Needs = BTreeMap<u32, BTreeMap<PartitionId, Held>>;

/// What each has said last.
#[derive(Debug, Default)]
pub(crate) struct Holds(Needs);

impl Holds {
    pub(crate) fn hear(&mut self, needs: Needs) {
        self.0.extend(needs);
    }

    /// What retention leaves of a partition: all that any of so many coordinators may need.
    pub(crate) fn of(&self, id: PartitionId, coordinators: u32, uptime: Millis) -> Option<Held> {
        let needed = |index| match self.0.get(&index) {
            Some(all) => all.get(&id).copied(),
            None => (uptime < UNHEARD_MS).then_some(EVERYTHING),
        };
        (0..coordinators).filter_map(needed).reduce(Held::and)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;

    #[test]
    fn records_are_held_until_their_coordinator_lets_them_go() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let held = |from, longest_ms| Held { from, longest_ms };
        let mut holds = Holds::default();
        assert_eq!(holds.of(id, 0, 0), None, "there are no share groups");
        holds.hear([(0, [(id, held(5, 10))].into())].into());
        assert_eq!(holds.of(id, 2, 0), Some(EVERYTHING));
        assert_eq!(holds.of(id, 2, UNHEARD_MS), Some(held(5, 10)));
        holds.hear([(1, [(id, held(7, 20))].into())].into());
        // From a node that has handed its coordinators over.
        holds.hear(Needs::new());
        assert_eq!(holds.of(id, 2, 0), Some(held(5, 20)));
        holds.hear([(0, [].into()), (1, [].into())].into());
        assert_eq!(holds.of(id, 2, 0), None);
    }
}
