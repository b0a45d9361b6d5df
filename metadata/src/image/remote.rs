//! What an image knows about the bucket.

use super::Image;
use crate::records::{BucketClaim, CopyState, RemoteChanged, RemoteLog, Tiering};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use ottla_proto::{Offset, PartitionId, TopicId};
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remote {
    pub claim: Option<BucketClaim>,
    /// An entry stays until its topic is deleted, so that its version never repeats.
    pub logs: OrdMap<PartitionId, Arc<RemoteLog>>,
    /// The logs with [`RemoteLog::is_restoring`].
    pub restoring: OrdSet<PartitionId>,
}

fn all_of(topic: TopicId) -> RangeInclusive<PartitionId> {
    PartitionId { topic, index: 0 }..=PartitionId { topic, index: u32::MAX }
}

impl Remote {
    #[must_use]
    pub fn log(&self, id: PartitionId) -> Arc<RemoteLog> {
        self.logs.get(&id).cloned().unwrap_or_default()
    }

    #[must_use]
    pub fn has_records_of(&self, topic: TopicId) -> bool {
        self.logs.range(all_of(topic)).any(|(_, log)| log.manifest.is_some())
    }

    #[must_use]
    pub fn is_restoring(&self, topic: TopicId) -> bool {
        self.restoring.range(all_of(topic)).next().is_some()
    }

    /// The records that turn `before` into this, and the partitions that were deleted.
    pub(crate) fn changes_since(&self, before: &Self) -> (Vec<RemoteChanged>, Vec<PartitionId>) {
        let claim = self.claim.filter(|_| self.claim != before.claim);
        let (mut records, mut deleted) = (Vec::from_iter(claim.map(RemoteChanged::Claim)), vec![]);
        for item in before.logs.diff(&self.logs) {
            match item {
                DiffItem::Add(&id, log) | DiffItem::Update { new: (&id, log), .. } => {
                    records.push(RemoteChanged::Log { id, log: RemoteLog::clone(log) });
                }
                DiffItem::Remove(&id, _) => deleted.push(id),
            }
        }
        (records, deleted)
    }

    pub(super) fn forget(&mut self, id: PartitionId) {
        self.logs.remove(&id);
        self.restoring.remove(&id);
    }
}

impl Image {
    /// The remote logs that have records, including those of topics that can be restored.
    pub fn uploaded_logs(&self) -> impl Iterator<Item = (PartitionId, &RemoteLog)> {
        let deleted = self.deleted.iter().flat_map(|(&topic, deleted)| {
            let partitions = (0..).zip(&deleted.partitions);
            partitions.filter_map(move |(index, it)| {
                Some((PartitionId { topic, index }, it.remote.as_ref()?))
            })
        });
        let existing = self.remote.logs.iter().map(|(id, log)| (*id, &**log));
        existing.chain(deleted).filter(|(_, log)| log.manifest.is_some())
    }

    /// The remote part of a partition whose old records are read from the bucket.
    #[must_use]
    pub fn offloaded(&self, id: PartitionId) -> Option<&Arc<RemoteLog>> {
        let log = self.remote.logs.get(&id)?;
        (self.topics.get(&id.topic)?.tiering() == Tiering::Offload).then_some(log)
    }

    /// The offset below which a partition may be compacted. A tombstone that is removed before its
    /// upload would leave its key alive in the bucket.
    #[must_use]
    pub fn compaction_limit(&self, id: PartitionId) -> Offset {
        let (log, uploads) =
            (self.remote.log(id), self.topics.get(&id.topic).is_some_and(|it| it.uploads()));
        // The leader first marks a paused copy as outdated, which earlier levels cannot store.
        let is_marked_soon = log.manifest.is_some()
            && self.feature_level >= crate::records::FeatureLevel::DISASTER_RECOVERY;
        match log.copy {
            CopyState::Current if uploads || is_marked_soon => log.end,
            CopyState::Current | CopyState::Outdated => Offset::MAX,
            CopyState::Replacing => 0,
        }
    }

    /// The change that makes the leader of a compacted partition download the records that it lacks.
    pub(crate) fn remote_log_after_loss(&self, id: PartitionId) -> Option<RemoteLog> {
        let log =
            self.remote.logs.get(&id).filter(|it| it.manifest.is_some() && !it.is_restoring)?;
        (self.topics.get(&id.topic)?.tiering() == Tiering::Copy).then(|| RemoteLog {
            version: log.version + 1,
            is_restoring: true,
            ..(**log).clone()
        })
    }

    pub(super) fn replay_remote(&mut self, record: &RemoteChanged) -> Result<(), String> {
        match record {
            RemoteChanged::Claim(claim) => self.remote.claim = Some(*claim),
            RemoteChanged::Log { id, log } => {
                if !self.partitions.contains_key(id) {
                    return Err(format!("unknown partition {id}"));
                }
                self.remote.logs.insert(*id, Arc::new(log.clone()));
                match log.is_restoring {
                    true => self.remote.restoring.insert(*id),
                    false => self.remote.restoring.remove(id),
                };
            }
        }
        Ok(())
    }
}
