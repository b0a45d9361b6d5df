//! An entry of Kafka's `.txnindex`: an aborted transaction.

use crate::format::BatchHeader;
use bytes::Buf as _;
use ottla_proto::Offset;

/// Bytes of an entry: version (i16, 0), producer id, first offset, last offset,
/// last stable offset (i64 each), big-endian.
pub(crate) const ABORTED_TXN_LEN: usize = 34;

/// An aborted transaction, whose records readers of committed transactions must not see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of the marker that aborted it.
    pub last_offset: Offset,
    /// No later aborted transaction began below this offset.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    /// Whether a reader of `from..upper` meets records of it.
    #[must_use]
    pub fn touches(&self, from: Offset, upper: Offset) -> bool {
        self.last_offset >= from && self.first_offset < upper
    }

    /// Whether a batch has records of this transaction.
    #[must_use]
    pub fn contains(&self, batch: &BatchHeader) -> bool {
        batch.is_transactional()
            && self.producer_id == batch.producer_id
            && (self.first_offset..self.last_offset).contains(&batch.base_offset)
    }

    pub(crate) fn encode(&self) -> [u8; ABORTED_TXN_LEN] {
        let mut bytes = [0; ABORTED_TXN_LEN];
        bytes[2..10].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[10..18].copy_from_slice(&self.first_offset.to_be_bytes());
        bytes[18..26].copy_from_slice(&self.last_offset.to_be_bytes());
        bytes[26..].copy_from_slice(&self.last_stable_offset.to_be_bytes());
        bytes
    }

    /// Decodes exactly [`ABORTED_TXN_LEN`] bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let mut fields = &bytes[2..];
        Self {
            producer_id: fields.get_i64(),
            first_offset: fields.get_u64(),
            last_offset: fields.get_u64(),
            last_stable_offset: fields.get_u64(),
        }
    }
}
