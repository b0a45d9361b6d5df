//! Rewinds groups after a partition has lost its tail, because new records reuse the lost offsets.

use super::ids::GroupId;
use super::records::{OffsetRecord, Record, is_position};
use super::topics::Topics;
use super::{Groups, Now};
use ottla_metadata::image::Losses;
use ottla_proto::{LeaderEpoch, PartitionId};

/// Returns the new record, unless the offset accounts for all losses.
fn rewound(losses: &Losses, id: PartitionId, record: &OffsetRecord) -> Option<OffsetRecord> {
    let reused = losses.reused_after(id, LeaderEpoch(record.loss_epoch))?;
    let offset = if is_position(record) { record.offset.min(reused) } else { record.offset };
    Some(OffsetRecord {
        offset,
        leader_epoch: None,
        loss_epoch: losses.tail_epoch(id).0,
        ..record.clone()
    })
}

impl Groups {
    /// Returns the records for each group with an offset from before a loss, about `limit` at most. They
    /// also remove its members, whose positions may be further ahead, so that those rejoin and fetch the
    /// offsets. Commits count as later than the losses only once this returns nothing.
    pub fn rewind(
        &mut self,
        losses: &Losses,
        topics: &dyn Topics,
        now: Now,
        limit: usize,
    ) -> Vec<(GroupId, Vec<Record>)> {
        let (mut changes, mut count) = (Vec::new(), 0);
        if self.losses == *losses {
            return changes;
        }
        for (id, group) in &self.groups {
            let offsets =
                group.offsets.iter().filter_map(|(of, it)| Some((*of, rewound(losses, *of, it)?)));
            let mut records =
                Vec::from_iter(offsets.map(|(of, it)| Record::Offset(id.clone(), of, Some(it))));
            for (producer, pending) in &group.pending {
                let mut next = pending.clone();
                next.offsets.extend(
                    pending
                        .offsets
                        .iter()
                        .filter_map(|(of, it)| Some((*of, rewound(losses, *of, it)?))),
                );
                records.extend(
                    (next != *pending).then(|| Record::Pending(id.clone(), *producer, Some(next))),
                );
            }
            if records.is_empty() {
                continue;
            }
            if !group.members.is_empty() {
                records.extend(self.without(
                    id,
                    &Vec::from_iter(group.members.keys().cloned()),
                    topics,
                    now,
                ));
            }
            count += records.len();
            changes.push((id.clone(), records));
            if count >= limit {
                break;
            }
        }
        if changes.is_empty() {
            self.losses = losses.clone();
        }
        changes
    }
}
