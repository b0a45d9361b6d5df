//! Fencing tokens for administrative changes.
//!
//! A client that times out retries at another node, and the first attempt may still arrive later:
//! a purge would then cancel jobs that were sent after it had succeeded. So each attempt first
//! gets a token, which is valid until the next change of its target. Nothing is stored, because a
//! new coordinator rejects the tokens of its predecessors.

use crate::group::consumer::GroupId;
use ottla_proto::{Offset, PartitionId};
use std::collections::BTreeMap;

/// Targets that are tracked, some 300 bytes each. Beyond that all tokens become stale.
const MAX_TARGETS: usize = 1_024;

/// A group, or one of its jobs.
type Target = (GroupId, Option<(PartitionId, Offset)>);

/// The tokens of one coordinator.
#[derive(Debug)]
pub struct Fence {
    oldest: u64,
    current: u64,
    /// The oldest valid token of each target that has changed.
    changed: BTreeMap<Target, u64>,
}

impl Fence {
    /// `random` keeps the tokens apart from those of other coordinators.
    #[must_use]
    pub fn new(random: u64) -> Self {
        let first = random / 2 + 1;
        Self { oldest: first, current: first, changed: BTreeMap::new() }
    }

    /// Admits a change of a group, or of one of its jobs.
    ///
    /// # Errors
    /// `token` is stale. Returns the current one.
    pub fn admit(
        &mut self,
        group: &GroupId,
        job: Option<(PartitionId, Offset)>,
        token: u64,
    ) -> Result<(), u64> {
        let oldest = |job| self.changed.get(&(group.clone(), job)).copied().unwrap_or(self.oldest);
        if !(oldest(None).max(oldest(job))..=self.current).contains(&token) {
            return Err(self.current);
        }
        self.current += 1;
        self.changed.insert((group.clone(), job), self.current);
        if self.changed.len() > MAX_TARGETS {
            self.changed.clear();
            self.oldest = self.current;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_until_its_target_changes() {
        let (mut fence, group) = (Fence::new(100), GroupId::from("jobs"));
        let token = fence.admit(&group, None, 0).expect_err("never valid");
        assert!(Fence::new(0).admit(&group, None, token).is_err(), "another coordinator");
        assert_eq!(fence.admit(&group, None, token), Ok(()));
        for other in 0..MAX_TARGETS {
            assert_eq!(fence.admit(&other.to_string().into(), None, token), Ok(()));
            assert!(fence.admit(&group, None, token).is_err());
        }
        assert!(fence.changed.is_empty());
    }
}
