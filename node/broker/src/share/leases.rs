//! The leases that one `Work` stream has delivered or taken over. They tie an acknowledgement to its
//! lease even if the client does not send lease ids.

use ottla_coordinator::share::{Acknowledgement, AcquiredRecord, Leased, Verdict};
use ottla_proto::Offset;
use std::collections::BTreeMap;

/// Bounds the leases that expire without an acknowledgement: 3 MB with the longest topic names.
const MAX_LEASES: usize = 10_000;

/// Offset, partition, delivery count and topic name.
type Key = (Offset, u32, u32, String);

#[derive(Default)]
pub(super) struct KnownLeases(BTreeMap<Key, AcquiredRecord>);

impl KnownLeases {
    pub(super) fn add(&mut self, topic: &str, record: AcquiredRecord) {
        let Leased { offset, deliveries, .. } = record.lease;
        self.insert((offset, record.partition.index, deliveries.into(), topic.to_owned()), record);
    }

    /// Removes all, and returns them.
    pub(super) fn drain(&mut self) -> Vec<AcquiredRecord> {
        std::mem::take(&mut self.0).into_values().collect()
    }

    /// Fills in a missing lease id. An extension takes over only a lease that is new to this stream.
    pub(super) fn resolve(
        &mut self,
        topic: String,
        mut acknowledgement: Acknowledgement,
    ) -> Acknowledgement {
        let lease = &mut acknowledgement.record.lease;
        let key =
            (lease.offset, acknowledgement.record.partition.index, lease.deliveries.into(), topic);
        let known = self.0.remove(&key);
        if lease.id == 0 {
            lease.id = known.map_or(0, |known| known.lease.id);
        }
        if acknowledgement.verdict == Verdict::Extend {
            self.insert(key, acknowledgement.record);
            if known.is_some() {
                acknowledgement.verdict = Verdict::Renew;
            }
        }
        acknowledgement
    }

    fn insert(&mut self, key: Key, record: AcquiredRecord) {
        if self.0.len() >= MAX_LEASES {
            self.0.pop_first();
        }
        self.0.insert(key, record);
    }
}
