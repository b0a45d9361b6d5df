//! Collects the records at some offsets from their batches, within limits.

use bytes::Bytes;
use ottla_commitlog::format::{BatchHeader, Record, decode_records};
use ottla_commitlog::{Log, LogError};
use ottla_proto::{Offset, v1};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Each record costs a read of its whole batch.
const MAX_SCANNED_BYTES: usize = 16 * 1024 * 1024;

/// The memory of a record or a header, apart from its bytes.
const OVERHEAD_BYTES: usize = 64;

pub(super) struct Page {
    /// The offsets that are still to be read, in the order of the page.
    pub(super) pending: VecDeque<Offset>,
    pub(super) records: Vec<v1::ConsumedRecord>,
    free_bytes: usize,
    scanned: usize,
}

impl Page {
    pub(super) fn new(offsets: Vec<Offset>, max_bytes: usize) -> Self {
        Self {
            pending: offsets.into(),
            records: Vec::new(),
            free_bytes: max_bytes.max(1),
            scanned: 0,
        }
    }

    /// The offset to read next, unless the page is complete or full.
    pub(super) fn next(&self) -> Option<Offset> {
        self.pending
            .front()
            .copied()
            .filter(|_| self.free_bytes > 0 && self.scanned < MAX_SCANNED_BYTES)
    }

    /// Returns false if the record does not fit.
    pub(super) fn push(&mut self, record: v1::ConsumedRecord) -> bool {
        let len = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let headers =
            record.headers.iter().map(|it| OVERHEAD_BYTES + it.name.len() + len(&it.value));
        let bytes = OVERHEAD_BYTES + len(&record.key) + len(&record.value) + headers.sum::<usize>();
        let fits = self.records.is_empty() || bytes <= self.free_bytes;
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
        self.records.extend(fits.then_some(record));
        fits
    }

    /// Reads on until an offset is below the local log. `downloaded` starts with the next batch.
    pub(super) fn fill(
        mut self,
        log: &Log,
        mut downloaded: Option<Bytes>,
    ) -> Result<Self, LogError> {
        while let Some(offset) = self.next() {
            match downloaded.take().map_or_else(|| log.read(offset, Offset::MAX, 1), Ok) {
                Err(LogError::OutOfRange { start, .. }) if offset < start => break,
                batches => self.take_from(&batches?)?,
            }
        }
        Ok(self)
    }

    /// Takes the pending records of the first batch. Compaction may have removed some.
    fn take_from(&mut self, batches: &Bytes) -> Result<(), LogError> {
        let header = BatchHeader::parse(batches)?;
        let offsets = header.base_offset..header.next_offset();
        let selected =
            BTreeSet::from_iter(self.pending.iter().copied().take_while(|it| offsets.contains(it)));
        let mut found = BTreeMap::new();
        for record in decode_records(&batches.slice(..header.total_len())) {
            let record = record?;
            let is_last = Some(&record.offset) >= selected.last();
            found.extend(selected.contains(&record.offset).then_some((record.offset, record)));
            if is_last {
                break;
            }
        }
        self.scanned += header.total_len();
        while let Some(offset) = self.pending.front().filter(|it| offsets.contains(it))
            && found.remove(offset).is_none_or(|record| self.push(detach(&record, &header)))
        {
            self.pending.pop_front();
        }
        Ok(())
    }
}

/// Copies a record, so that it does not keep its batch in memory.
fn detach(record: &Record, batch: &BatchHeader) -> v1::ConsumedRecord {
    let copy = |field: &Option<Bytes>| field.as_deref().map(Bytes::copy_from_slice);
    let headers = record
        .headers
        .iter()
        .map(|it| v1::Header { name: Bytes::copy_from_slice(&it.name), value: copy(&it.value) });
    v1::ConsumedRecord {
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        leader_epoch: batch.leader_epoch.0,
        key: copy(&record.key),
        value: copy(&record.value),
        headers: headers.collect(),
    }
}
