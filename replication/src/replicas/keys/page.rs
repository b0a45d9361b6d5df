//! Collects the records at some offsets from their batches, within limits.

use bytes::Bytes;
use ottla_commitlog::format::{BatchHeader, Record, decode_records};
use ottla_commitlog::{Log, LogError};
use ottla_proto::{Offset, v1};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Each record costs a read of its whole batch.
const MAX_SCANNED_BYTES: usize = 16 * 1024 * 1024;

/// The uncompressed bytes after which a page gives up its thread. A batch counts at least as one read
/// of a slow disk.
const STEP_BYTES: usize = 256 * 1024;
const MIN_BATCH_COST: usize = 4096;

/// A page with more records gives way to other requests.
const SHORT_PAGE_RECORDS: usize = 16;
const YIELD_RECORDS: u64 = 512;

/// The memory of a record or a header, apart from its bytes.
const OVERHEAD_BYTES: usize = 64;

pub(super) struct Page {
    /// The offsets that are still to be read, in the order of the page.
    pub(super) pending: VecDeque<Offset>,
    pub(super) records: Vec<v1::ConsumedRecord>,
    /// The offset after the last indexed record that the log no longer has.
    pub(super) missing_to: Offset,
    pub(super) is_long: bool,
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
            missing_to: 0,
            is_long: false,
        }
    }

    pub(super) fn set_pending(&mut self, offsets: Vec<Offset>) {
        (self.is_long, self.pending) = (offsets.len() > SHORT_PAGE_RECORDS, offsets.into());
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

    /// Reads for one step, or until an offset is below the local log. `downloaded` starts with the next batch.
    pub(super) fn fill(
        mut self,
        log: &Log,
        mut downloaded: Option<Bytes>,
    ) -> Result<Self, LogError> {
        let mut cost = 0;
        while let Some(offset) = self.next().filter(|_| cost < STEP_BYTES) {
            match downloaded.take().map_or_else(|| log.read(offset, Offset::MAX, 1), Ok) {
                Err(LogError::OutOfRange { start, .. }) if offset < start => break,
                batches => cost += self.take_from(&batches?)?,
            }
        }
        Ok(self)
    }

    /// Takes the pending records of the first batch. Compaction may have removed some. Returns its cost.
    fn take_from(&mut self, batches: &Bytes) -> Result<usize, LogError> {
        let header = BatchHeader::parse(batches)?;
        let offsets = header.base_offset..header.next_offset();
        let selected =
            BTreeSet::from_iter(self.pending.iter().copied().take_while(|it| offsets.contains(it)));
        let (mut found, mut decoded) = (BTreeMap::new(), 0);
        for record in decode_records(&batches.slice(..header.total_len())) {
            let record = record?;
            decoded += OVERHEAD_BYTES + record.value.as_ref().map_or(0, Bytes::len);
            // The kernel would let a request that wakes on this CPU wait for a whole time slice.
            if self.is_long
                && (record.offset - header.base_offset) % YIELD_RECORDS == YIELD_RECORDS / 8
            {
                std::thread::yield_now();
            }
            let is_last = Some(&record.offset) >= selected.last();
            found.extend(selected.contains(&record.offset).then_some((record.offset, record)));
            if is_last {
                break;
            }
        }
        self.scanned += header.total_len();
        let missing = selected.iter().rfind(|it| !found.contains_key(it));
        self.missing_to = self.missing_to.max(missing.map_or(0, |it| it + 1));
        // The whole batch may have been decompressed for its first records.
        let count = selected.last().map_or(1, |it| (it - header.base_offset) as usize + 1);
        let cost = (decoded / count).saturating_mul(header.record_count as usize);
        while let Some(offset) = self.pending.front().filter(|it| offsets.contains(it))
            && found.remove(offset).is_none_or(|record| self.push(detach(&record, &header)))
        {
            self.pending.pop_front();
        }
        Ok(cost.max(header.total_len()).clamp(MIN_BATCH_COST, STEP_BYTES))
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
