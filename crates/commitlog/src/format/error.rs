//! Errors of invalid batches.

use super::{Compression, MAX_RECORDS_PER_BATCH};
use thiserror::Error;

/// Why bytes are not a valid batch.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FormatError {
    /// Fewer bytes than the layout requires.
    #[error("truncated: needs {needed} bytes, has {have}")]
    Truncated {
        /// Bytes required, from the start of the batch or record.
        needed: usize,
        /// Bytes present.
        have: usize,
    },
    /// More bytes than one batch.
    #[error("{extra} bytes follow the batch")]
    Trailing {
        /// Bytes after the end of the batch.
        extra: usize,
    },
    /// A batch larger than its limit.
    #[error("batch of {size} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// Bytes of the batch.
        size: usize,
        /// Most bytes allowed.
        limit: usize,
    },
    /// Not version 2 of the layout.
    #[error("magic is {0}, expected 2")]
    Magic(i8),
    /// The CRC does not match the bytes.
    #[error("CRC-32C is {computed:08x}, the batch states {stated:08x}")]
    Crc {
        /// In the header.
        stated: u32,
        /// Of the bytes.
        computed: u32,
    },
    /// A field is out of its range.
    #[error("{field} is {value}")]
    Field {
        /// Name of the field in the layout.
        field: &'static str,
        value: i64,
    },
    /// A batch without records.
    #[error("a batch must hold at least one record")]
    NoRecords,
    /// More records than a batch may hold.
    #[error("{count} records exceed the limit of {MAX_RECORDS_PER_BATCH}")]
    TooManyRecords {
        /// Number of records.
        count: usize,
    },
    /// A variable-length integer is too long, or reaches beyond the end.
    #[error("malformed variable-length integer")]
    Varint,
    /// A record's parts do not add up to its stated length.
    #[error("record {index} does not fill its stated length")]
    RecordLength {
        /// Index in the batch.
        index: u32,
    },
    /// The records of a batch must be numbered 0, 1, 2, …
    #[error("record {index} has offset delta {delta}")]
    OffsetDelta {
        /// Index in the batch.
        index: u32,
        /// The delta in the batch.
        delta: i32,
    },
    /// Only nodes write control batches.
    #[error("a client's batch must not have the control attribute")]
    Control,
    /// The compressed records are invalid.
    #[error("{codec:?}: {reason}")]
    Decompress {
        /// The codec in the attributes.
        codec: Compression,
        reason: String,
    },
    /// The records exceed the limit after decompression.
    #[error("the records exceed {limit} bytes once decompressed")]
    Inflates {
        /// Most bytes allowed.
        limit: usize,
    },
    /// Neither a commit nor an abort marker.
    #[error("not a transaction's marker: {0}")]
    NotMarker(&'static str),
}
