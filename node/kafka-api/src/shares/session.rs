//! A member's share session. It tracks deliveries, because acknowledgements name only offsets.

use super::{MAX_SESSIONS, Sessions};
use ottla_broker::share::{
    Acknowledgement, AcquiredRecord, Leased, MemberKey, Verdict, acknowledgement,
};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::AcknowledgementBatch;
use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Session {
    next_epoch: i32,
    pub(super) partitions: BTreeSet<PartitionId>,
    /// The partitions that the coordinator last served to this session.
    pub(super) served: BTreeSet<PartitionId>,
    /// The leases that the member holds.
    pub(super) held: BTreeMap<(PartitionId, u64), Leased>,
}

fn verdict(kind: i8) -> Option<Verdict> {
    match kind {
        // 0 is a gap: there is no record at this offset.
        0 | 1 => Some(Verdict::Accept),
        2 => Some(Verdict::Release(Some(0))),
        3 => Some(Verdict::Reject),
        4 => Some(Verdict::Extend),
        _ => None,
    }
}

impl Session {
    /// Resolves offset ranges to acknowledgements. Returns `None` if a range is invalid or not
    /// held.
    pub(super) fn acknowledgements(
        &mut self,
        id: PartitionId,
        batches: &[AcknowledgementBatch],
    ) -> Option<Vec<Acknowledgement>> {
        let mut all = Vec::new();
        for batch in batches {
            let (first, last) = (u64::try_from(batch.first_offset).ok()?, batch.last_offset);
            let last = u64::try_from(last).ok().filter(|last| *last >= first)?;
            let kinds = &batch.acknowledge_types;
            let held = self.held.range((id, first)..=(id, last));
            let held: Vec<(u64, Leased)> =
                held.map(|((_, offset), lease)| (*offset, *lease)).collect();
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
                all.push(acknowledgement(AcquiredRecord { partition: id, lease }, verdict));
            }
        }
        Some(all)
    }

    /// The jobs that the member still holds.
    pub(super) fn into_held(self) -> Vec<AcquiredRecord> {
        self.held
            .into_iter()
            .map(|((partition, _), lease)| AcquiredRecord { partition, lease })
            .collect()
    }
}

impl Sessions {
    /// Returns a request's session, and validates and advances its epoch.
    pub(super) fn session(
        &mut self,
        key: &MemberKey,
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
