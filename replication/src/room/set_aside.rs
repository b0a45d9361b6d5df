//! Decides when a log is deleted instead of set aside, and when set-aside data is removed.

use super::Thresholds;
use ottla_commitlog::data_dir::set_aside::{Entry, LOG, REMOVING};
use ottla_commitlog::vfs::Space;
use ottla_metadata::controller::{DeletionEvent, UpdateDeletedTopic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{DeletedTopic, DeletionState, FeatureLevel};
use ottla_proto::{NodeId, PartitionId};
use std::time::Duration;

/// The free space that is maintained even if both thresholds are turned off.
const MIN_FREE_BYTES: u64 = 256 * 1024 * 1024;

const PURGED: &str = "its topic was deleted permanently";

/// The evidence on which a running node deletes a log that it was told to give up.
pub(crate) fn evidence(image: &Image, node: NodeId, id: PartitionId) -> Option<&'static str> {
    if let Some(partition) = image.partitions.get(&id) {
        let has_moved = !partition.replicas.contains(&node) && partition.leader.is_some();
        return has_moved.then_some("its partition was reassigned");
    }
    let is_purged = image.deletion_state(id.topic) == Some(DeletionState::Purged);
    (is_purged || image.feature_level < FeatureLevel::SAFE_RECOVERY).then_some(PURGED)
}

/// The bytes to free so that set-aside data causes neither an alert nor failed writes.
pub(crate) fn shortfall(space: Space, thresholds: Thresholds) -> u64 {
    let levels = thresholds.on(space.total);
    let goal = levels.alert.max(2 * levels.writes).max(MIN_FREE_BYTES.min(space.total / 20));
    goal.saturating_sub(space.free)
}

pub(crate) struct Policy<'a> {
    pub(crate) image: &'a Image,
    pub(crate) node: NodeId,
    pub(crate) confirmed_ms: Option<i64>,
    pub(crate) grace: Duration,
}

impl Policy<'_> {
    /// Why an entry is removed regardless of the free space.
    pub(crate) fn obsolete(&self, entry: &Entry) -> Option<&'static str> {
        match self.image.deletion_state(entry.partition.topic) {
            _ if entry.kind == REMOVING => Some("its removal had started"),
            Some(DeletionState::Purged) => Some(PURGED),
            Some(DeletionState::Restorable) if entry.kind == LOG => None,
            _ if is_returning(self.image, self.node, entry) => None,
            _ => {
                let age_ms = u64::try_from(self.confirmed_ms?.saturating_sub(entry.at_ms)).ok()?;
                (Duration::from_millis(age_ms) >= self.grace).then_some("the grace period is over")
            }
        }
    }
}

/// Whether an entry is a log that its partition depends on, and that is about to return to service.
pub(crate) fn is_returning(image: &Image, node: NodeId, entry: &Entry) -> bool {
    let partition = image.partitions.get(&entry.partition).filter(|_| entry.kind == LOG);
    partition.is_some_and(|it| it.elr.contains(&node) || it.isr == [node])
}

/// The report of a node's lost logs, if a restore of the topic would rely on any of them.
pub(crate) fn loss_report(
    deleted: &DeletedTopic,
    node: NodeId,
    is_lost: impl Fn(PartitionId) -> bool,
) -> Option<UpdateDeletedTopic> {
    let topic = deleted.topic.id;
    let partitions: Vec<u32> = (0..)
        .zip(&deleted.partitions)
        .filter(|&(index, it)| it.complete.contains(&node) && is_lost(PartitionId { topic, index }))
        .map(|(index, _)| index)
        .collect();
    (!partitions.is_empty()).then_some(UpdateDeletedTopic {
        id: topic,
        offset: deleted.offset,
        event: DeletionEvent::LogsLost { node, partitions },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;

    #[test]
    fn an_unknown_topic_is_kept_until_a_confirmed_clock_ends_the_grace_period() {
        let image = &Image { feature_level: FeatureLevel::SAFE_RECOVERY, ..Image::default() };
        let partition = PartitionId { topic: TopicId::from_wire(&[1; 16]).unwrap(), index: 0 };
        let (node, grace) = (NodeId(1), Duration::from_millis(10));
        assert_eq!(evidence(image, node, partition), None);
        for kind in [LOG, "tail", "damaged"] {
            let entry = Entry { at_ms: 100, partition, kind: kind.into(), data_dir: "/".into() };
            let is_removed = |confirmed_ms| {
                Policy { image, node, confirmed_ms, grace }.obsolete(&entry).is_some()
            };
            assert_eq!(
                [None, Some(0), Some(109), Some(110)].map(is_removed),
                [false, false, false, true]
            );
        }
    }
}
