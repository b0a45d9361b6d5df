//! Decides when group offsets may be stored.
//!
//! Offsets are read first, then the ends of *all* mirrored partitions, and are stored once the copy
//! has reached those ends. So whatever a group produced from the records below its offsets is here.
//! A partition that is stuck is left out, so that it does not stop every group.

use ottla_proto::{Offset, PartitionId};
use std::collections::BTreeMap;

/// Longer than a failover on either side.
const STUCK_AFTER_MS: u64 = 30_000;

#[derive(Clone, Copy)]
pub(crate) struct PartitionState {
    /// Each is `None` without a leader.
    pub(crate) source_end: Option<Offset>,
    pub(crate) copied: Option<Offset>,
    /// It fails, or waits for an open transaction.
    pub(crate) is_blocked: bool,
    pub(crate) is_stopped: bool,
}

/// Where each blocked partition is, and since when.
#[derive(Default)]
pub(crate) struct Barrier(BTreeMap<PartitionId, (Option<Offset>, u64)>);

impl Barrier {
    /// Returns `None` to wait, and otherwise the stuck partitions with the ends of their copies.
    pub(crate) fn check(
        &mut self,
        partitions: impl Iterator<Item = (PartitionId, PartitionState)>,
        now_ms: u64,
    ) -> Option<BTreeMap<PartitionId, Option<Offset>>> {
        let (known, mut stuck, mut must_wait) =
            (std::mem::take(&mut self.0), BTreeMap::new(), false);
        for (id, PartitionState { source_end, copied, is_blocked, is_stopped }) in partitions {
            let is_reached = copied.zip(source_end).map(|(copied, end)| copied >= end);
            if is_stopped {
                // Its offsets may refer to other records than the source's.
                stuck.insert(id, None);
            } else if is_reached.is_none() || (is_reached == Some(false) && is_blocked) {
                let since = known.get(&id).filter(|it| it.0 == copied).map_or(now_ms, |it| it.1);
                self.0.insert(id, (copied, since));
                stuck.insert(id, copied);
                must_wait |= now_ms - since < STUCK_AFTER_MS;
            } else {
                must_wait |= is_reached == Some(false);
            }
        }
        (!must_wait).then_some(stuck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_partition_that_cannot_advance_is_left_out() {
        let id = PartitionId { topic: ottla_proto::TopicId(Default::default()), index: 0 };
        let behind = PartitionState {
            source_end: Some(9),
            copied: Some(5),
            is_blocked: false,
            is_stopped: false,
        };
        let blocked = PartitionState { is_blocked: true, ..behind };
        let left_out = |states: [PartitionState; 2]| {
            let mut barrier = Barrier::default();
            [0, 1].map(|at| {
                barrier
                    .check([(id, states[at])].into_iter(), at as u64 * STUCK_AFTER_MS)
                    .map(|it| it.len())
            })
        };
        assert_eq!(left_out([behind; 2]), [None, None]);
        assert_eq!(left_out([blocked; 2]), [None, Some(1)]);
        assert_eq!(
            left_out([blocked, PartitionState { copied: Some(6), ..blocked }]),
            [None, None]
        );
        assert_eq!(
            left_out([blocked, PartitionState { copied: Some(9), ..blocked }]),
            [None, Some(0)]
        );
        assert_eq!(left_out([PartitionState { source_end: None, ..behind }; 2]), [None, Some(1)]);
        assert_eq!(left_out([PartitionState { is_stopped: true, ..behind }; 2]), [Some(1); 2]);
    }
}
