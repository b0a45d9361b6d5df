//! The maximum size of a proposal, which must fit one entry of the metadata log.

use crate::quorum::storage::segments::MAX_ENTRY_BYTES;
use crate::records::MetadataRecord;

/// Encoded bytes that one proposal may have: the limit of a log entry, less its envelope.
/// Larger decisions of one command are split into several entries, or refused
/// (`Command::may_be_split`).
pub(crate) const PROPOSAL_BYTES: usize = MAX_ENTRY_BYTES - 64 * 1024;

/// Most bytes that precede a record in a proposal.
const LENGTH_BYTES: usize = 5;

/// Encoded size of the records in a proposal.
pub(crate) fn encoded_bytes(records: &[MetadataRecord]) -> usize {
    records.iter().map(|record| record.encode().len() + LENGTH_BYTES).sum()
}

/// Generous bound on the size of a record, which nearly all stay below.
pub(crate) const MAX_RECORD_BYTES: usize = 800;

/// Whether the records fit one entry of `bytes`.
pub(crate) fn fits(records: &[MetadataRecord], bytes: usize) -> bool {
    encoded_bytes(records) <= bytes
}

/// Splits the records, in order, into as few parts as possible of at most `bytes` each.
pub(crate) fn parts(records: Vec<MetadataRecord>, bytes: usize) -> Vec<Vec<MetadataRecord>> {
    let mut parts: Vec<Vec<MetadataRecord>> = Vec::new();
    let mut room = 0;
    for record in records {
        let size = encoded_bytes(std::slice::from_ref(&record));
        match parts.last_mut().filter(|_| size <= room) {
            Some(part) => part.push(record),
            None => {
                parts.push(vec![record]);
                room = bytes;
            }
        }
        room = room.saturating_sub(size);
    }
    parts
}
