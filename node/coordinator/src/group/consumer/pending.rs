//! Offsets that are committed in a producer's transaction: they count once that is committed
//! (KIP-98). Until then they wait beside those that count.
//!
//! **The offset written last wins**, not the one whose transaction ends last. Commit timestamps
//! record that order: each exceeds those still pending for its partition, whatever the clock says.

use super::error::GroupError;
use super::group::Group;
use super::offsets::{check_committer, check_metadata, offset_record};
use super::records::{GroupRecord, OffsetRecord, Record};
use super::{Commit, Committer, Groups, Now};
use crate::group::consumer::ids::GroupId;
use ottla_proto::{LeaderEpoch, PartitionId};

/// Most offsets of one transaction for one group. They are written at once when it ends.
const MAX_PENDING: usize = 10_000;

/// A producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// The producer's id.
    pub producer_id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// Epoch of the transaction coordinator that admits or ends it. For producers that keep their
    /// epoch, only this tells a replaced coordinator's marker from a current one.
    pub coordinator_epoch: LeaderEpoch,
}

impl Groups {
    /// Decides a commit that belongs to a transaction, all of it or nothing.
    ///
    /// # Errors
    /// As [`Self::commit`]; `Invalid` for too many offsets.
    pub fn commit_in(
        &self,
        of: InTransaction,
        id: &GroupId,
        committer: &Committer,
        commits: Vec<Commit>,
        now: Now,
    ) -> Result<Vec<Record>, GroupError> {
        let none = Group::default();
        let group = self.groups.get(id).unwrap_or(&none);
        check_committer(group, committer)?;
        check_metadata(&commits)?;
        let known = group.pending.get(&of.producer_id).filter(|known| known.epoch == of.epoch);
        let mut pending = known.cloned().unwrap_or_default();
        pending.epoch = of.epoch;
        pending.coordinator_epoch = pending.coordinator_epoch.max(of.coordinator_epoch);
        pending.offsets.extend(
            commits.into_iter().map(|commit| offset_record(group, commit, &self.losses, now)),
        );
        if pending.offsets.len() > MAX_PENDING {
            let message =
                format!("a transaction can commit at most {MAX_PENDING} offsets per group");
            return Err(GroupError::Invalid(message));
        }
        Ok(vec![Record::Pending(id.clone(), of.producer_id, Some(pending))])
    }

    /// What follows for each group when a producer's transaction ends, and with it any before.
    #[must_use]
    pub fn end_transaction(&self, of: InTransaction, commit: bool, now: Now) -> Vec<Vec<Record>> {
        let pending = self.groups.iter().filter_map(|(id, group)| {
            let pending = group.pending.get(&of.producer_id)?;
            let is_fenced = of.coordinator_epoch < pending.coordinator_epoch;
            (pending.epoch <= of.epoch && !is_fenced).then_some((id, group, pending))
        });
        let ended = pending.map(|(id, group, pending)| {
            let mut records = vec![Record::Pending(id.clone(), of.producer_id, None)];
            if commit {
                let offsets = pending.offsets.iter().filter(|(of, record)| {
                    let current = group.offsets.get(of);
                    current.is_none_or(|current| current.committed_at_ms <= record.committed_at_ms)
                });
                let record = |(of, record): (&PartitionId, &OffsetRecord)| {
                    Record::Offset(id.clone(), *of, Some(record.clone()))
                };
                records.extend(offsets.map(record));
            }
            // It expires by its last commit, if it never had members.
            if group.members.is_empty() {
                let record =
                    GroupRecord { empty_since_ms: Some(now.wall_ms), ..group.record.clone() };
                records.push(Record::Group(id.clone(), Some(record)));
            }
            records
        });
        ended.collect()
    }
}

impl Group {
    /// Whether an open transaction may change what is committed for a partition.
    #[must_use]
    pub fn is_pending(&self, id: PartitionId) -> bool {
        self.pending.values().any(|pending| pending.offsets.contains_key(&id))
    }
}
