//! The records and responses of one turn of a shard.

use super::{Answer, Caller};
use crate::records::FactRecord;
use crate::refusal::Refusal;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, MAX_BATCH_BYTES};

/// Bytes of records after which a turn accepts no more requests.
const TURN_BYTES: usize = 1024 * 1024;

/// Upper bound of what a record adds to a batch beside its key and value.
const RECORD_OVERHEAD: usize = 24;

/// Bytes of records in a batch, which leaves space for its header.
const BATCH_BYTES: usize = MAX_BATCH_BYTES - 1024;

/// The size of records in a batch, at most.
pub(super) fn bytes(records: &[FactRecord]) -> usize {
    records.iter().map(record_bytes).sum()
}

fn record_bytes((key, value): &FactRecord) -> usize {
    RECORD_OVERHEAD + key.len() + value.as_ref().map_or(0, Vec::len)
}

/// What one turn has decided, not yet written.
#[derive(Default)]
pub(super) struct Turn {
    /// Nearly always one.
    pub(super) batches: Vec<Vec<FactRecord>>,
    /// Bytes that still fit into the last batch.
    free: usize,
    bytes: usize,
    pub(super) replies: Vec<(Caller, Result<Answer, Refusal>)>,
    /// A member is told that it keeps its partitions.
    pub(super) extends_leases: bool,
    /// That member is recorded as silent in the log.
    pub(super) breaks_silence: bool,
    /// A response has the state of a group, or a rejection: only the coordinator knows these.
    pub(super) tells: bool,
}

impl Turn {
    /// Adds records, all to the same batch unless they exceed a whole one.
    pub(super) fn append(&mut self, records: Vec<FactRecord>) {
        if bytes(&records) > self.free {
            self.free = 0;
        }
        for record in records {
            let size = record_bytes(&record);
            match self.batches.last_mut() {
                Some(batch) if size <= self.free => batch.push(record),
                _ => {
                    self.batches.push(vec![record]);
                    self.free = BATCH_BYTES;
                }
            }
            self.free = self.free.saturating_sub(size);
            self.bytes += size;
        }
    }

    /// Rejects further requests once the turn is full.
    pub(super) fn check_capacity(&self) -> Result<(), ApiError> {
        if self.bytes > TURN_BYTES {
            return Err(ApiError::new(ErrorReason::Overloaded, "the group coordinator is busy"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_stay_together_unless_they_exceed_a_batch() {
        let mut turn = Turn::default();
        for mebibytes in [0, 1, 4, 4, 9] {
            turn.append(vec![(Vec::new(), Some(vec![0; 1 << 20])); mebibytes]);
        }
        assert_eq!(turn.batches.iter().map(Vec::len).collect::<Vec<_>>(), [5, 4, 7, 2]);
    }
}
