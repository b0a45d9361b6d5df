//! What there is in the files of a log.

use super::files::FileKind;
use crate::format::BatchHeader;
use crate::producers::ProducerEntry;
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, Offset};
use std::path::Path;

/// One item in a file.
#[derive(Clone, Debug)]
pub enum Item<'a> {
    /// The next items are in this file.
    File { path: &'a Path, kind: FileKind, bytes: u64 },
    /// The file was removed while the log was read.
    Gone { path: &'a Path },
    /// A batch with a valid CRC.
    Batch { position: u64, header: BatchHeader, bytes: Bytes },
    /// A position without a valid batch.
    Bad {
        position: u64,
        reason: String,
        /// The header of a batch with an invalid CRC.
        header: Option<BatchHeader>,
        /// The file ends within a batch that may be valid.
        torn: bool,
    },
    /// An entry of an offset index.
    OffsetEntry {
        /// Where the entry is.
        position: u64,
        /// Last offset of the batch.
        offset: Offset,
        /// Position of the batch in the segment.
        at: u64,
    },
    /// An entry of a time index.
    TimeEntry {
        /// Where the entry is.
        position: u64,
        /// Largest timestamp so far, milliseconds since the Unix epoch.
        timestamp_ms: i64,
        /// Last offset of the batch that has it.
        offset: Offset,
    },
    /// An entry of an index of aborted transactions.
    TxnEntry {
        /// Where the entry is.
        position: u64,
        /// The transaction.
        aborted: AbortedEntry,
    },
    /// The start of a leader epoch.
    Epoch {
        epoch: LeaderEpoch,
        /// Its first offset.
        start: Offset,
    },
    /// Everything before this position was whole and synced.
    RecoveryPoint {
        /// First offset of the segment.
        segment: Offset,
        /// Where the next batch is in it.
        at: u64,
        /// First offset of the next batch.
        offset: Offset,
    },
    /// What the log knows of a producer.
    Producer(ProducerEntry),
    /// The contents of a text checkpoint.
    Text(String),
}

/// An aborted transaction, as Kafka's `.txnindex` has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedEntry {
    /// Version of the entry.
    pub version: i16,
    pub producer_id: i64,
    pub first_offset: i64,
    /// Offset of its marker.
    pub last_offset: i64,
    /// Last stable offset when it was aborted.
    pub last_stable_offset: i64,
}

impl AbortedEntry {
    pub(super) fn from_bytes(entry: [u8; 34]) -> Self {
        let number = |index: usize| {
            let mut bytes = [0; 8];
            bytes.copy_from_slice(&entry[2 + 8 * index..10 + 8 * index]);
            i64::from_be_bytes(bytes)
        };
        Self {
            version: i16::from_be_bytes([entry[0], entry[1]]),
            producer_id: number(0),
            first_offset: number(1),
            last_offset: number(2),
            last_stable_offset: number(3),
        }
    }
}
