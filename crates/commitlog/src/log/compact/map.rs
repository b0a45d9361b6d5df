//! The first pass: notes the latest offset of every key in the dirty part.

use super::decide::Transactions;
use super::keymap::Cleaner;
use super::range::Range;
use super::{Pace, Stop};
use crate::format::{check_batch, decode_records};
use crate::log::walk::WalkedBatch;
use crate::{Log, LogError};
use bytes::Bytes;
use ottla_proto::Offset;

/// Notes the keys of everything dirty in `range`. Returns the offset up to which they fit into
/// memory, which is above the first dirty one.
///
/// Records of aborted transactions do not count, nor do the contents of markers (KAFKA-14055).
pub(super) fn fill(
    log: &Log,
    range: &Range,
    cleaner: &mut Cleaner,
    transactions: &Transactions,
    pace: &mut Pace<'_>,
) -> Result<Offset, Stop> {
    cleaner.begin(range.end - range.clean_to, 0);
    for (index, slot) in range.slots.iter().enumerate() {
        if range.ends_at(index) <= range.clean_to {
            continue;
        }
        let mut walker = slot.segment.scan(slot.size, range.start);
        while let Some(WalkedBatch { header, position, bytes }) = walker.next_batch()? {
            let corrupt = |error| LogError::corrupt(&slot.segment.path, position, error);
            pace.did(bytes.len())?;
            log.check_epoch(&slot.segment, &header, position)?;
            let known = header.last_offset() < range.clean_to || header.is_placeholder();
            if known || header.is_control() || transactions.aborts(&header) {
                check_batch(bytes).map_err(corrupt)?;
                continue;
            }
            for record in decode_records(&Bytes::copy_from_slice(bytes)) {
                let record = record.map_err(corrupt)?;
                if record.offset < range.clean_to {
                    continue;
                }
                if let Some(key) = &record.key
                    && !cleaner.note(cleaner.hash(key), record.offset)
                {
                    return Ok(record.offset);
                }
            }
        }
    }
    Ok(range.end)
}
