//! The records of a group's waiting jobs. A record that is not cached is read again on delivery.

use crate::share::core::Queue;
use bytes::Bytes;
use ottla_proto::v1::{ConsumedRecord, Header};
use ottla_proto::{Offset, PartitionId};
use prost::Message as _;
use std::collections::BTreeMap;

/// The bytes that the groups of a shard share.
const SHARED_BYTES: usize = 16 * 1024 * 1024;

/// The bytes that a group may cache beyond that, so that a stalled one does not slow the others.
const OWN_BYTES: usize = 1024 * 1024;

/// The limit of a shard.
const MAX_BYTES: usize = 2 * SHARED_BYTES;

#[derive(Default)]
pub(crate) struct Cache {
    records: BTreeMap<(PartitionId, Offset), (ConsumedRecord, usize)>,
    bytes: usize,
}

impl Cache {
    /// `shard_bytes` is the size of all caches of the shard.
    pub(crate) fn has_space(&self, shard_bytes: usize) -> bool {
        shard_bytes < SHARED_BYTES || self.has_own_space() && shard_bytes < MAX_BYTES
    }

    pub(crate) fn has_own_space(&self) -> bool {
        self.bytes < OWN_BYTES
    }

    /// Caches the records of one read whose jobs wait, as far as they fit. Returns their size.
    pub(crate) fn add(
        &mut self,
        (partition, queue): (PartitionId, &Queue),
        records: Vec<ConsumedRecord>,
        skipped: u64,
        shard_bytes: usize,
    ) -> usize {
        if !self.has_space(shard_bytes) {
            return 0;
        }
        // The records share the buffer of their read, which a few of them must not keep alive.
        let shares_buffer = skipped == 0 && records.iter().all(|one| queue.is_waiting(one.offset));
        let before = self.bytes;
        for mut record in records.into_iter().filter(|record| queue.is_waiting(record.offset)) {
            // The map's nodes are half empty.
            let bytes = record.encoded_len()
                + 2 * size_of::<ConsumedRecord>()
                + record.headers.capacity() * size_of::<Header>();
            if shard_bytes + self.bytes - before + bytes > MAX_BYTES {
                break;
            }
            if !shares_buffer {
                detach(&mut record);
            }
            let replaced = self.records.insert((partition, record.offset), (record, bytes));
            self.bytes += if replaced.is_some() { 0 } else { bytes };
        }
        self.bytes - before
    }

    /// Removes a record. Also returns its size.
    pub(crate) fn take(
        &mut self,
        partition: PartitionId,
        offset: Offset,
    ) -> Option<(ConsumedRecord, usize)> {
        self.records.remove(&(partition, offset)).inspect(|(_, bytes)| self.bytes -= bytes)
    }

    /// Removes a partition's records whose jobs no longer wait. Returns the bytes freed.
    pub(super) fn evict(&mut self, partition: PartitionId, queue: Option<&Queue>) -> usize {
        let cached = (partition, 0)..=(partition, Offset::MAX);
        let is_stale =
            |(_, offset): &(_, Offset), _: &mut _| !queue.is_some_and(|it| it.is_waiting(*offset));
        let freed: usize =
            self.records.extract_if(cached, is_stale).map(|(_, (_, bytes))| bytes).sum();
        self.bytes -= freed;
        freed
    }
}

fn detach(record: &mut ConsumedRecord) {
    let headers = record
        .headers
        .iter_mut()
        .flat_map(|header| header.value.iter_mut().chain([&mut header.name]));
    for field in record.key.iter_mut().chain(&mut record.value).chain(headers) {
        *field = Bytes::copy_from_slice(field);
    }
}
