//! Turns the batches of a `read_committed` fetch into batches for the local log.

use bytes::Bytes;
use ottla_commitlog::format::{
    BatchHeader, FormatError, Record, ValidBatch, decode_records, encode_kept, upgrade_message,
};
use ottla_commitlog::{AbortedTxn, MAX_OFFSET};
use ottla_kafka::messages::AbortedTransaction;
use ottla_proto::Offset;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The offsets that one append may span. It goes into one segment, whose offsets have 31 bits.
pub(crate) const MAX_SPAN: u64 = 1 << 30;

/// Every format starts with an offset, a length, four more bytes and the format's version.
const PREFIX_BYTES: usize = 17;
const LENGTH_END: usize = 12;

/// The memory after which no further batch is decoded.
const DECODED_BYTES: usize = 4 * 1024 * 1024;

/// Bounds a checkpoint.
const MAX_EPOCHS: usize = 16;

pub(crate) struct Conversion<'a> {
    /// The end of the local log.
    pub(crate) position: Offset,
    /// The offset that was fetched. The source has deleted any records between the two.
    pub(crate) fetch_offset: Offset,
    pub(crate) source_end: Offset,
    pub(crate) records: &'a [u8],
    pub(crate) aborted: &'a [AbortedTransaction],
    pub(crate) skips_unsupported: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Converted {
    /// Contiguous, from the position to `end`.
    pub(crate) batches: Vec<ValidBatch>,
    pub(crate) end: Offset,
    /// The source's leader epochs, each with the offset at which it starts in `batches`.
    pub(crate) epochs: Vec<(i32, Offset)>,
    /// Whether compaction has removed records.
    pub(crate) is_compacted: bool,
    /// The number of unsupported batches that became placeholders.
    pub(crate) skipped: usize,
    /// Why the batch after `end` was not converted.
    pub(crate) obstacle: Option<Obstacle>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Unsupported(String),
    /// The batch contains the position, so the logs have different batches.
    Overlaps,
}

/// One batch of any format.
struct Entry<'a> {
    /// In format 2, or why an older one cannot be converted.
    bytes: Result<Cow<'a, [u8]>, String>,

    header: Option<BatchHeader>,
    next_offset: Offset,
    epoch: i32,
}

/// The output so far, and the gap that follows it.
struct Output {
    converted: Converted,
    gap_end: Offset,
    gap_timestamp_ms: i64,
    limit: Offset,
}

/// Converts stored batches of this cluster for a log that ends at `position`. Transactions become
/// plain records or placeholders. The result may end before `records` do.
///
/// # Errors
/// The first batch cannot be converted.
pub fn committed_batches(
    position: Offset,
    records: &[u8],
    aborted: &[AbortedTxn],
) -> Result<Vec<ValidBatch>, String> {
    let conversion = Conversion {
        position,
        fetch_offset: position,
        source_end: MAX_OFFSET,
        records,
        aborted: &listed(aborted),
        skips_unsupported: false,
    };
    match conversion.run() {
        Converted { batches, obstacle, .. } if batches.is_empty() => {
            Err(format!("cannot continue at offset {position}: {obstacle:?}"))
        }
        converted => Ok(converted.batches),
    }
}

pub(crate) fn listed(aborted: &[AbortedTxn]) -> Vec<AbortedTransaction> {
    let listed = |it: &AbortedTxn| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset.cast_signed(),
    };
    aborted.iter().map(listed).collect()
}

/// Returns those stored batches that have committed records, and the offset after all of them.
///
/// # Errors
/// A batch is malformed.
pub fn committed_only(
    records: &[u8],
    aborted: &[AbortedTxn],
) -> Result<(Bytes, Option<Offset>), String> {
    let (mut kept, mut next) = (Vec::new(), None);
    let visited = visit(records, &listed(aborted), 0, |entry, is_data| {
        kept.extend_from_slice(entry.bytes.as_deref().ok().filter(|_| is_data).unwrap_or_default());
        next = Some(entry.next_offset);
        Ok(true)
    });
    visited.map(|()| (kept.into(), next)).map_err(|it| it.to_string())
}

/// Committed records, each with the base offset of its batch.
#[derive(Default)]
pub(crate) struct Decoded {
    pub(crate) records: std::collections::VecDeque<(Offset, Record)>,
    /// The offset after the decoded batches.
    pub(crate) next: Offset,
}

/// Decodes the first of the batches that have offsets from `from` on.
pub(crate) fn decode(
    records: &[u8],
    aborted: &[AbortedTransaction],
    from: Offset,
) -> Result<Decoded, String> {
    let (mut decoded, mut memory) = (Decoded { next: from, ..Decoded::default() }, 0);
    let visited = visit(records, aborted, from, |entry, is_data| {
        if is_data && entry.next_offset > from {
            let batch = validate(entry).map_err(|cause| unsupported(decoded.next, cause))?;
            let (header, bytes) = (batch.header(), Bytes::copy_from_slice(batch.as_bytes()));
            memory += batch.inflated_len() + header.record_count as usize * size_of::<Record>();
            let records = decode_records(&bytes).flatten().filter(|it| it.offset >= from);
            decoded.records.extend(records.map(|record| (header.base_offset, record)));
        }
        decoded.next = decoded.next.max(entry.next_offset);
        Ok(memory < DECODED_BYTES)
    });
    match visited {
        Err(obstacle) if decoded.next == from => Err(obstacle.to_string()),
        _ => Ok(decoded),
    }
}

/// The base offset of the first batch.
pub(crate) fn first_offset(mut records: &[u8]) -> Option<Offset> {
    Some(next_entry(&mut records, 0).ok()??.header?.base_offset)
}

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unsupported(cause) => cause,
            Self::Overlaps => "a batch overlaps the end of the log",
        })
    }
}

impl Converted {
    /// Puts a transaction marker back at its own offset, if that is in a gap.
    pub(crate) fn insert_marker(&mut self, marker: ValidBatch) {
        let offset = marker.header().base_offset;
        let index = self.batches.partition_point(|it| it.header().next_offset() <= offset);
        let gap = self.batches.get(index).map(|it| *it.header());
        let Some(gap) = gap.filter(|it| it.is_placeholder() && it.base_offset <= offset) else {
            return;
        };
        let [before, after] =
            [gap.base_offset..offset, offset + 1..gap.next_offset()].map(|rest| {
                (!rest.is_empty()).then(|| ValidBatch::mirrored_gap(rest, gap.max_timestamp))
            });
        self.batches.splice(
            index..=index,
            [before, Some(marker.into_mirrored()), after].into_iter().flatten(),
        );
    }
}

impl Conversion<'_> {
    pub(crate) fn run(&self) -> Converted {
        // Placeholders up to a high start would take a segment for every two of them.
        if self.position == 0 && self.fetch_offset > MAX_SPAN {
            let first = first_offset(self.records)
                .or((self.source_end == self.fetch_offset).then_some(self.fetch_offset));
            if let Some(position @ 1..=MAX_OFFSET) = first.map(|it| it.min(self.fetch_offset)) {
                let mut converted = Conversion { position, ..*self }.run();
                converted.batches.insert(0, ValidBatch::mirrored_start(position));
                return converted;
            }
        }
        let mut output = Output {
            converted: Converted { end: self.position, ..Converted::default() },
            gap_end: self.position,
            gap_timestamp_ms: -1,
            limit: self.position.saturating_add(MAX_SPAN).min(MAX_OFFSET),
        };
        // Otherwise the first batch decides where the gap ends: a log may start within one.
        if self.source_end == self.fetch_offset {
            output.gap_end = self.fetch_offset;
        }
        output.converted.obstacle =
            visit(self.records, self.aborted, output.gap_end, |entry, is_data| {
                Ok(entry.next_offset <= output.gap_end || self.add(&mut output, entry, is_data)?)
            })
            .err();
        output.close_gap();
        output.converted
    }

    /// Adds a batch or its placeholder. Returns false if the output is full.
    fn add(&self, output: &mut Output, entry: &Entry, is_data: bool) -> Result<bool, Obstacle> {
        let (position, epochs) = (output.gap_end, &output.converted.epochs);
        let is_new_epoch = epochs.last().is_none_or(|(epoch, _)| *epoch != entry.epoch);
        if is_new_epoch && epochs.len() == MAX_EPOCHS {
            return Ok(false);
        }
        let base = entry.header.map_or(position, |header| header.base_offset);
        if is_data && base < position {
            return Err(Obstacle::Overlaps);
        }
        let batch = match is_data.then(|| validate(entry)) {
            Some(Err(cause)) if !self.skips_unsupported => return Err(unsupported(base, cause)),
            Some(Err(_)) => {
                output.converted.skipped += 1;
                None
            }
            batch => batch.and_then(Result::ok).and_then(|it| trim(it, self.fetch_offset)),
        };
        if let Some(header) = &entry.header {
            let offsets = header.next_offset() - base;
            output.converted.is_compacted |= base > position.max(self.fetch_offset)
                || (!header.is_control() && u64::from(header.record_count) < offsets);
            output.gap_timestamp_ms = output.gap_timestamp_ms.max(header.max_timestamp);
        }
        // A batch that spans more than the limit is appended alone.
        let fits = entry.next_offset <= output.limit || (batch.is_some() && base == self.position);
        output.gap_end = if batch.is_some() { base } else { entry.next_offset };
        // Offsets before the source's log start belong to no epoch.
        if is_new_epoch && (fits || output.gap_end.min(output.limit) > self.fetch_offset) {
            output.converted.epochs.push((entry.epoch, position));
        }
        if let Some(batch) = batch.filter(|_| fits) {
            output.close_gap();
            output.converted.batches.push(batch);
            (output.converted.end, output.gap_end) = (entry.next_offset, entry.next_offset);
        }
        Ok(fits)
    }
}

impl Output {
    fn close_gap(&mut self) {
        let offsets = self.converted.end..self.gap_end.min(self.limit);
        if !offsets.is_empty() {
            self.converted.end = offsets.end;
            self.converted.batches.push(ValidBatch::mirrored_gap(offsets, self.gap_timestamp_ms));
        }
        self.gap_timestamp_ms = -1;
    }
}

fn validate(entry: &Entry) -> Result<ValidBatch, String> {
    ValidBatch::mirrored(entry.bytes.as_ref()?).map_err(|error| error.to_string())
}

/// Removes the records below `start`: a fetch returns a whole batch even if the source has deleted part
/// of it. The batch keeps its offset range, so both logs have the same batch boundaries. Returns `None`
/// if no record remains.
fn trim(batch: ValidBatch, start: Offset) -> Option<ValidBatch> {
    if batch.header().base_offset >= start {
        return Some(batch);
    }
    let bytes = Bytes::copy_from_slice(batch.as_bytes());
    let kept = Vec::from_iter(decode_records(&bytes).flatten().filter(|it| it.offset >= start));
    match encode_kept(batch.header(), &kept, None).and_then(|it| ValidBatch::mirrored(&it)) {
        Ok(trimmed) => Some(trimmed),
        Err(FormatError::NoRecords) => None,
        // Recompression can exceed the size limit. Skipping the batch would lose live records.
        Err(_) => Some(batch),
    }
}

fn unsupported(offset: Offset, cause: impl std::fmt::Display) -> Obstacle {
    Obstacle::Unsupported(format!(
        "the source's batch at offset {offset} is not supported: {cause}"
    ))
}

/// Takes the next batch. A fetch may end with part of one, which the next fetch repeats.
fn next_entry<'a>(rest: &mut &'a [u8], position: Offset) -> Result<Option<Entry<'a>>, Obstacle> {
    let Some(prefix) = rest.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let number = |range: std::ops::Range<usize>| {
        prefix[range].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    };
    let length = (LENGTH_END as u64 + number(8..LENGTH_END)).max(PREFIX_BYTES as u64);
    let Some(bytes) = usize::try_from(length).ok().and_then(|length| rest.split_off(..length))
    else {
        return Ok(None);
    };
    let entry = match BatchHeader::of_client(bytes) {
        Ok(header) => {
            let epoch = number(LENGTH_END..16) as i32;
            Entry {
                bytes: Ok(bytes.into()),
                header: Some(header),
                next_offset: header.next_offset(),
                epoch,
            }
        }
        Err(FormatError::Magic(_) | FormatError::Truncated { .. }) if prefix[16] < 2 => {
            let bytes =
                upgrade_message(bytes).map(|it| Cow::Owned(it.into())).map_err(|it| it.to_string());
            let header = bytes.as_deref().ok().and_then(|it| BatchHeader::parse(it).ok());
            Entry { bytes, header, next_offset: number(0..8).saturating_add(1), epoch: -1 }
        }
        Err(error) => return Err(unsupported(position, error)),
    };
    match entry.next_offset > MAX_OFFSET {
        true => Err(unsupported(position, "its offsets are too large")),
        false => Ok(Some(entry)),
    }
}

/// Passes on each batch, with whether it has committed records, until `each` returns false.
fn visit(
    records: &[u8],
    aborted: &[AbortedTransaction],
    mut position: Offset,
    mut each: impl FnMut(&Entry, bool) -> Result<bool, Obstacle>,
) -> Result<(), Obstacle> {
    let mut upcoming: Vec<_> = aborted.iter().collect();
    upcoming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let (mut rest, mut aborting) = (records, BTreeSet::new());
    while let Some(entry) = next_entry(&mut rest, position)? {
        while let Some(transaction) =
            upcoming.pop_if(|it| it.first_offset < entry.next_offset.cast_signed())
        {
            aborting.insert(transaction.producer_id);
        }
        let is_data = entry.header.as_ref().is_none_or(|header| {
            if header.is_control() {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            !header.is_control() && !header.is_placeholder() && !is_aborted
        });
        position = position.max(entry.next_offset);
        if !each(&entry, is_data)? {
            break;
        }
    }
    Ok(())
}
