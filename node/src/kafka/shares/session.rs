//! A member's session with this node: which deliveries it has, since it names only their offsets.

use super::{MAX_SESSIONS, Sessions};
use ottla_coordinator::Settlement;
use ottla_coordinator::groups::{GroupId, MemberId};
use ottla_coordinator::shares::{Handed, Leased, Verdict};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::AcknowledgementBatch;
use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Session {
    next_epoch: i32,
    pub(super) partitions: BTreeSet<PartitionId>,
    /// Those of them that the member was given jobs of, if there were any.
    pub(super) served: BTreeSet<PartitionId>,
    /// Deliveries of the jobs that the member has.
    pub(super) held: BTreeMap<(PartitionId, u64), Leased>,
}

fn verdict(kind: i8) -> Option<Verdict> {
    match kind {
        // There is no record at this offset.
        0 | 1 => Some(Verdict::Accept),
        2 => Some(Verdict::Release(Some(0))),
        3 => Some(Verdict::Reject),
        4 => Some(Verdict::Extend),
        _ => None,
    }
}

impl Session {
    /// The settlements that a client names by ranges of offsets. None: it does not have them all.
    pub(super) fn settlements(
        &mut self,
        id: PartitionId,
        batches: &[AcknowledgementBatch],
    ) -> Option<Vec<Settlement>> {
        let mut all = Vec::new();
        for batch in batches {
            let (first, last) = (u64::try_from(batch.first_offset).ok()?, batch.last_offset);
            let last = u64::try_from(last).ok().filter(|last| *last >= first)?;
            let kinds = &batch.acknowledge_types;
            let held = self.held.range((id, first)..=(id, last));
            let held: Vec<(u64, Leased)> = held.map(|((_, offset), of)| (*offset, *of)).collect();
            if held.is_empty() {
                return None;
            }
            for (offset, lease) in held {
                let index = usize::try_from(offset - first).ok()?;
                let kind = if kinds.len() == 1 { kinds.first() } else { kinds.get(index) };
                let verdict = verdict(*kind?)?;
                if verdict != Verdict::Extend {
                    self.held.remove(&(id, offset));
                }
                let of = Handed { partition: id, lease };
                all.push(Settlement { of, verdict, cause: String::new() });
            }
        }
        Some(all)
    }

    /// All that is left, for others.
    pub(super) fn rest(&mut self) -> Vec<Settlement> {
        let held = std::mem::take(&mut self.held).into_iter();
        let release = |((partition, _), lease)| Settlement {
            of: Handed { partition, lease },
            verdict: Verdict::Release(Some(0)),
            cause: String::new(),
        };
        held.map(release).collect()
    }
}

impl Sessions {
    /// The session that a request belongs to, if it is the next one there.
    pub(super) fn session(
        &mut self,
        key: &(GroupId, MemberId),
        epoch: i32,
    ) -> Result<&mut Session, ErrorCode> {
        if epoch == 0 {
            if self.open.len() >= MAX_SESSIONS {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session = self.open.entry(key.clone()).or_default();
            session.next_epoch = 1;
            return Ok(session);
        }
        let session = self.open.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch > 0 {
            if epoch != session.next_epoch {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        }
        Ok(session)
    }
}
