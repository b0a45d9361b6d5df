//! Committed offsets of groups, and when they expire.
//!
//! The broker checks that a commit is not beyond the end of its partition, because a group's state
//! is a function of its own records.

use super::error::GroupError;
use super::group::Group;
use super::records::{GroupRecord, OffsetRecord, Record, is_position};
use super::topics::Topics;
use super::{Groups, Now};
use crate::group::consumer::ids::{GroupId, MemberId};
use ottla_proto::{Offset, PartitionId};
use std::collections::BTreeSet;

/// Most metadata of one offset, in bytes (Kafka's `offset.metadata.max.bytes`).
pub const MAX_OFFSET_METADATA_BYTES: usize = 4096;

/// Most metadata of one commit, in bytes. It is written together with other requests.
pub const MAX_COMMIT_METADATA_BYTES: usize = 256 * 1024;

/// Offsets last this long even beyond `max_offsets`, as they do in Kafka.
const MIN_RETENTION_MS: u64 = 7 * 24 * 3_600_000;

/// The sender of a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committer {
    /// A member, at the epoch it was told last.
    Member(MemberId, u32),
    /// Any client, for a group without members.
    Anybody,
    /// A transaction that names no member, as those of older clients of Kafka: nobody checks that
    /// its producer still has the partitions.
    Producer,
}

/// An offset to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The partition that it is for.
    pub partition: PartitionId,
    /// The next record to be read.
    pub offset: Offset,
    /// Leader epoch of the last record read, if its reader knows it.
    pub leader_epoch: Option<u32>,
    /// For the reader's own use.
    pub metadata: String,
    /// Set while the topic is a mirror's copy. It differs after each swap of the clusters.
    pub standby: Option<u64>,
    /// Keeps the offset this long, if the cluster's retention is shorter.
    pub retention_ms: u64,
}

impl Groups {
    /// Decides a commit, all of it or nothing.
    ///
    /// # Errors
    /// `UnknownMember`, `StaleMemberEpoch`: the sender may not commit, or not yet. `NotEmpty`:
    /// only members may. `MetadataTooLarge`.
    pub fn commit(
        &self,
        id: &GroupId,
        committer: &Committer,
        commits: Vec<Commit>,
        now: Now,
    ) -> Result<Vec<Record>, GroupError> {
        let none = Group::default();
        let group = self.groups.get(id).unwrap_or(&none);
        check_committer(group, committer)?;
        check_metadata(&commits)?;
        let record = |commit: Commit| {
            let (partition, record) = offset_record(group, commit, &self.losses, now);
            Record::Offset(id.clone(), partition, Some(record))
        };
        let mut records: Vec<_> = commits.into_iter().map(record).collect();
        // A group that never had members expires by its last commit.
        if group.members.is_empty() && !records.is_empty() {
            let record = GroupRecord { empty_since_ms: Some(now.wall_ms), ..group.record.clone() };
            records.push(Record::Group(id.clone(), Some(record)));
        }
        Ok(records)
    }

    /// Stores and deletes offsets for a mirror, except those that clients have committed on the copy.
    ///
    /// # Errors
    /// `MetadataTooLarge`.
    pub fn mirror(
        &self,
        id: &GroupId,
        mut commits: Vec<Commit>,
        deleted: &[Commit],
        now: Now,
    ) -> Result<Vec<Record>, GroupError> {
        let offsets = self.groups.get(id).map(|group| &group.offsets);
        let may_change = |it: &Commit| {
            offsets
                .and_then(|all| all.get(&it.partition))
                .is_none_or(|known| known.standby != it.standby)
                && !self.groups.get(id).is_some_and(|group| group.is_pending(it.partition))
        };
        commits.retain(may_change);
        let mut records = self.commit(id, &Committer::Producer, commits, now)?;
        for record in &mut records {
            if let Record::Offset(.., Some(offset)) = record {
                (offset.is_mirrored, offset.standby) = (true, None);
            }
        }
        let deleted = deleted.iter().filter(|it| offsets.is_some() && may_change(it));
        records.extend(deleted.map(|it| Record::Offset(id.clone(), it.partition, None)));
        Ok(records)
    }

    /// The last member of a classic group has left. Retention counts from now (KIP-211).
    #[must_use]
    pub fn classic_became_empty(&self, id: &GroupId, classic_generation: i32, now: Now) -> Record {
        let known = self.groups.get(id).map(|group| group.record.clone()).unwrap_or_default();
        let record = GroupRecord { empty_since_ms: Some(now.wall_ms), classic_generation, ..known };
        Record::Group(id.clone(), Some(record))
    }

    /// Committed offsets of all groups.
    pub fn committed(&self) -> impl Iterator<Item = (GroupId, PartitionId, Offset)> {
        self.groups.iter().flat_map(|(id, group)| {
            group.positions().map(move |(of, record)| (id.clone(), *of, record.offset))
        })
    }

    /// Whether a group has neither had a member nor committed for a week. It may be abandoned.
    #[must_use]
    pub fn is_dormant(&self, id: &GroupId, now: Now) -> bool {
        self.groups.get(id).is_some_and(|group| group.is_long_empty(now.wall_ms, MIN_RETENTION_MS))
    }

    /// Deletes the committed and pending offsets of these partitions, whoever reads them.
    #[must_use]
    pub fn delete_offsets(&self, id: &GroupId, partitions: &BTreeSet<PartitionId>) -> Vec<Record> {
        let Some(group) = self.groups.get(id) else { return Vec::new() };
        let offsets = group.offsets.keys().filter(|of| partitions.contains(of));
        let pending = group.pending.iter().filter_map(|(producer_id, pending)| {
            let mut rest = pending.clone();
            rest.offsets.retain(|of, _| !partitions.contains(of));
            (rest != *pending).then(|| Record::Pending(id.clone(), *producer_id, Some(rest)))
        });
        offsets.map(|of| Record::Offset(id.clone(), *of, None)).chain(pending).collect()
    }

    /// Deletes a group without members, and its offsets.
    ///
    /// # Errors
    /// `UnknownGroup`, `NotEmpty`.
    pub fn delete(&self, id: &GroupId) -> Result<Vec<Record>, GroupError> {
        let group = self.get(id)?;
        if !group.members.is_empty() {
            return Err(GroupError::NotEmpty { members: group.members.len() });
        }
        let offsets = group.offsets.keys().map(|of| Record::Offset(id.clone(), *of, None));
        let pending = group.pending.keys().map(|of| Record::Pending(id.clone(), *of, None));
        Ok(offsets.chain(pending).chain([Record::Group(id.clone(), None)]).collect())
    }

    /// Deletes offsets of topics that cannot be restored, about `limit` at most.
    pub(super) fn forget_topics(&self, topics: &dyn Topics, limit: usize) -> Vec<Record> {
        let mut records = Vec::new();
        for (id, group) in &self.groups {
            let gone = group.offsets.keys().filter(|of| !topics.retains(of.topic));
            records.extend(gone.take(limit).map(|of| Record::Offset(id.clone(), *of, None)));
            if records.len() >= limit {
                break;
            }
        }
        records
    }

    /// Deletes offsets that no member has read from for `offsets_retention_ms`, about `limit`
    /// at most. Offsets of topics that a member reads never expire (KAFKA-13636).
    #[must_use]
    pub fn forget_old_offsets(
        &self,
        has_classic_members: impl Fn(&GroupId) -> bool,
        now: Now,
        limit: usize,
    ) -> Vec<Record> {
        let (mut records, retention_ms) =
            (Vec::new(), self.retention_ms(&has_classic_members, now));
        for (id, group) in self.groups.iter().filter(|(id, _)| !has_classic_members(id)) {
            let old = group.old_offsets(now.wall_ms, retention_ms);
            let left = group.offsets.len() - old.len();
            records.extend(old.into_iter().map(|of| Record::Offset(id.clone(), of, None)));
            if left == 0 && group.is_long_empty(now.wall_ms, retention_ms) {
                records.push(Record::Group(id.clone(), None));
            }
            if records.len() >= limit {
                break;
            }
        }
        records
    }

    /// Shortens the retention as far as needed to drop the offsets beyond `max_offsets`, so that
    /// groups with random names cannot fill the memory.
    fn retention_ms(&self, has_classic_members: impl Fn(&GroupId) -> bool, now: Now) -> u64 {
        let (configured_ms, size) =
            (self.options.offsets_retention_ms, |it: &Group| it.offsets.len().max(1));
        let total: usize = self.groups.values().map(size).sum();
        let mut excess = total.saturating_sub(self.options.max_offsets);
        if excess == 0 {
            return configured_ms;
        }
        let unused =
            self.groups.iter().filter(|(id, it)| it.members.is_empty() && !has_classic_members(id));
        let mut unused = Vec::from_iter(
            unused.filter_map(|(_, it)| Some((it.record.empty_since_ms?, size(it)))),
        );
        unused.sort_unstable();
        let newest_dropped = unused.into_iter().find(|(_, size)| {
            excess = excess.saturating_sub(*size);
            excess == 0
        });
        let age_ms = newest_dropped.map_or(0, |(since_ms, _)| now.wall_ms.saturating_sub(since_ms));
        age_ms.max(MIN_RETENTION_MS).min(configured_ms)
    }
}

impl Group {
    /// The committed offsets, except negative ones.
    pub fn positions(&self) -> impl Iterator<Item = (&PartitionId, &OffsetRecord)> {
        self.offsets.iter().filter(|(_, record)| is_position(record))
    }

    fn is_long_empty(&self, now_ms: u64, retention_ms: u64) -> bool {
        let since = self.record.empty_since_ms;
        self.members.is_empty() && since.is_some_and(|at| at.saturating_add(retention_ms) <= now_ms)
    }

    fn old_offsets(&self, now_ms: u64, retention_ms: u64) -> Vec<PartitionId> {
        if self.members.is_empty() && !self.is_long_empty(now_ms, retention_ms) {
            return Vec::new();
        }
        let is_old = |(of, record): &(&PartitionId, &OffsetRecord)| {
            !self.record.topics.contains_key(&of.topic)
                && !self.is_pending(**of)
                && record.committed_at_ms.saturating_add(retention_ms.max(record.retention_ms))
                    <= now_ms
        };
        self.offsets.iter().filter(is_old).map(|(of, _)| *of).collect()
    }
}

pub(super) fn offset_record(
    group: &Group,
    commit: Commit,
    losses: &ottla_metadata::image::Losses,
    now: Now,
) -> (PartitionId, OffsetRecord) {
    let Commit { partition, offset, leader_epoch, metadata, standby, retention_ms } = commit;
    // Keeps timestamps in write order: see `pending`.
    let pending = group.pending.values().filter_map(|pending| pending.offsets.get(&partition));
    let after_pending = pending.map(|record| record.committed_at_ms.saturating_add(1));
    let current = group.offsets.get(&partition).map(|record| record.committed_at_ms);
    let committed_at_ms = after_pending.chain(current).fold(now.wall_ms, u64::max);
    (
        partition,
        OffsetRecord {
            offset,
            leader_epoch,
            metadata,
            committed_at_ms,
            standby,
            retention_ms,
            is_mirrored: false,
            loss_epoch: losses.tail_epoch(partition).0,
        },
    )
}

pub(super) fn check_metadata(commits: &[Commit]) -> Result<(), GroupError> {
    let lengths = || commits.iter().map(|commit| commit.metadata.len());
    let one = (lengths().max().unwrap_or(0), MAX_OFFSET_METADATA_BYTES, "an offset");
    let all = (lengths().sum(), MAX_COMMIT_METADATA_BYTES, "a commit");
    match [one, all].into_iter().find(|(got, limit, _)| got > limit) {
        Some((got, limit, with)) => Err(GroupError::MetadataTooLarge { got, limit, with }),
        None => Ok(()),
    }
}

pub(super) fn check_committer(group: &Group, committer: &Committer) -> Result<(), GroupError> {
    match committer {
        Committer::Producer => Ok(()),
        Committer::Anybody if group.members.is_empty() => Ok(()),
        Committer::Anybody => Err(GroupError::NotEmpty { members: group.members.len() }),
        Committer::Member(id, got) => {
            let unknown = || GroupError::UnknownMember(id.clone());
            let expected = group.members.get(id).ok_or_else(unknown)?.current.epoch;
            if expected == *got {
                Ok(())
            } else {
                Err(GroupError::StaleMemberEpoch { expected, got: *got })
            }
        }
    }
}
