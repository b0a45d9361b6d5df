//! The record batch: exactly Kafka's v2 layout.
//!
//! Encodes new batches, validates received ones ([`ValidBatch`]), and reads stored ones. Pure:
//! bytes in, bytes out.
//!
//! Not its job: where batches are stored, and which of them may be appended.
//!
//! ```text
//!  0  i64 base offset             27 i64 base timestamp (ms)
//!  8  i32 batch length (from 12)  35 i64 max timestamp (ms)
//! 12  i32 leader epoch            43 i64 producer id
//! 16  i8  magic = 2               51 i16 producer epoch
//! 17  u32 CRC-32C of 21..end      53 i32 base sequence
//! 21  i16 attributes              57 i32 number of records
//! 23  i32 last offset delta       61 records
//! ```
//! All integers are big-endian. The CRC covers neither the base offset nor the leader epoch.
//! So a leader can stamp both, and a batch goes from the client to every replica's disk and to
//! the consumer without being encoded again.

mod as_text;
mod codec;
mod conditions;
mod encode;
mod error;
mod header;
mod legacy;
mod marker;
mod normalize;
mod premise;
mod records;
mod rewrite;
mod valid;
mod varint;

#[cfg(test)]
mod tests;

pub use codec::STANDARD_INFLATED_BYTES;
pub use conditions::{Conditions, KeyCondition, KeyHash};
pub use encode::{
    BatchOptions, encode_batch, encoded_len_bound, encoded_len_of, encoded_record_len,
};
pub use error::FormatError;
pub use header::{BatchHeader, HEADER_LEN, batch_headers, check_batch, dated};
pub use legacy::upgrade_message;
pub use marker::{EndTxnMarker, TxnOutcome, decode_marker, encode_marker};
pub use premise::Premise;
pub use records::{RecordView, decode_records, for_each_key, for_each_record};
pub use rewrite::{Placeholder, encode_kept, encode_placeholder};
pub use valid::ValidBatch;

use bytes::Bytes;

/// Position of the first byte that the CRC covers: the attributes.
pub(crate) const CRC_START: usize = 21;

/// Bytes that `batch length` does not count.
const LENGTH_END: usize = 12;

/// Most records in one batch. This bounds the offsets that a batch may take, so that a few
/// batches cannot use up a segment's relative offsets (31 bits).
pub const MAX_RECORDS_PER_BATCH: u32 = 2 * 1024 * 1024;

/// Most headers of one record. A decoded header takes about 64 bytes of memory and may take
/// only two in the batch, so a batch of empty headers could otherwise ask for 32 times its
/// size.
pub const MAX_HEADERS_PER_RECORD: usize = 64 * 1024;

/// Most headers in a client's batch. Bounds the memory for all of its records at once, however
/// well they are compressed.
pub const MAX_HEADERS_PER_BATCH: usize = 2 * 1024 * 1024;

/// A named value in addition to a record's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// Name; may occur several times in a record.
    pub name: Bytes,
    /// Value; `None` is distinct from empty.
    pub value: Option<Bytes>,
}

/// A record to be put into a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// Key; `None` is distinct from empty.
    pub key: Option<Bytes>,
    /// Value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<RecordHeader>,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
}

/// A record from a batch. Its byte fields are slices of that batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Offset in the partition.
    pub offset: u64,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// Key; `None` is distinct from empty.
    pub key: Option<Bytes>,
    /// Value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<RecordHeader>,
}

/// Compression of a batch's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy blocks in the framing of snappy-java.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// Zstandard frames.
    Zstd,
}

impl Compression {
    fn code(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    fn from_code(code: u16) -> Result<Self, FormatError> {
        Ok(match code {
            0 => Self::None,
            1 => Self::Gzip,
            2 => Self::Snappy,
            3 => Self::Lz4,
            4 => Self::Zstd,
            _ => return Err(FormatError::Field { field: "compression", value: code.into() }),
        })
    }
}

/// Whether a batch's timestamps come from the producer or the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// Set by the producer.
    #[default]
    CreateTime,
    /// Set by the leader at the append: the batch's largest timestamp is that of all its
    /// records.
    LogAppendTime,
}

/// An idempotent producer, and the sequence of one of its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSequence {
    /// The producer id; not negative.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// Sequence of the batch's first record; -1 in a marker.
    pub base_sequence: i32,
}
