//! Follower progress, readable outside the partition's actor. Empty unless this node leads.

use crate::core::Replica;
use ottla_proto::{NodeId, Offset};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// As of the last step of the partition's actor.
#[derive(Default)]
pub(crate) struct Followers(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// Followers that the high watermark waits for.
    waited_for: Vec<NodeId>,
    /// Log end offset of each follower, as far as it has acknowledged to this leadership.
    ends: Vec<(NodeId, Option<Offset>)>,
}

impl Followers {
    /// Copies the state from the replica. Returns whether the high watermark now waits for
    /// other followers than before.
    pub(crate) fn publish(&self, replica: &Replica) -> bool {
        let mut known = self.0.lock();
        known.ends.clear();
        known.ends.extend(replica.followers());
        let changed = !replica.waited_for().eq(known.waited_for.iter().copied());
        if changed {
            known.waited_for.clear();
            known.waited_for.extend(replica.waited_for());
        }
        changed
    }

    /// Whether the high watermark waits for this follower.
    pub(crate) fn waits_for(&self, follower: NodeId) -> bool {
        self.0.lock().waited_for.contains(&follower)
    }

    /// Raises each follower's entry in `most` to its lag here, in records, behind a log that
    /// ends at `end`.
    pub(crate) fn add_lag(&self, end: Offset, most: &mut BTreeMap<NodeId, u64>) {
        for (node, has) in &self.0.lock().ends {
            let Some(has) = has else { continue };
            let most = most.entry(*node).or_default();
            *most = end.saturating_sub(*has).max(*most);
        }
    }
}
