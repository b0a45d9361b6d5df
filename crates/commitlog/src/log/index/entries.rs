//! The entries of the three indexes, in Kafka's formats.

use super::table::Entry;
use crate::producers::{ABORTED_TXN_LEN, AbortedTxn};
use bytes::{Buf as _, BufMut as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct OffsetEntry {
    /// Last offset of the batch, less the segment's base.
    pub(in crate::log) relative: u32,
    /// Where the batch starts; never 0.
    pub(in crate::log) position: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct TimeEntry {
    /// Largest timestamp of the segment when the entry was made, ms.
    pub(in crate::log) timestamp: i64,
    /// Last offset of the first batch that has it, less the segment's base.
    pub(in crate::log) relative: u32,
}

impl Entry for OffsetEntry {
    const EXTENSION: &str = "index";
    const LEN: usize = 8;

    fn put(self, into: &mut Vec<u8>) {
        into.put_u32(self.relative);
        into.put_u32(self.position);
    }

    fn get(mut bytes: &[u8]) -> Self {
        Self { relative: bytes.get_u32(), position: bytes.get_u32() }
    }
}

impl Entry for TimeEntry {
    const EXTENSION: &str = "timeindex";
    const LEN: usize = 12;

    fn put(self, into: &mut Vec<u8>) {
        into.put_i64(self.timestamp);
        into.put_u32(self.relative);
    }

    fn get(mut bytes: &[u8]) -> Self {
        Self { timestamp: bytes.get_i64(), relative: bytes.get_u32() }
    }
}

impl Entry for AbortedTxn {
    const EXTENSION: &str = "txnindex";
    const LEN: usize = ABORTED_TXN_LEN;

    fn put(self, into: &mut Vec<u8>) {
        into.extend(self.encode());
    }

    fn get(bytes: &[u8]) -> Self {
        Self::decode(bytes)
    }
}
