//! The files that store the checksums of a segment's indexes, and say which batches those cover.
//!
//! They are written in place. A lost, torn or outdated one only costs a rebuild.

use super::entries::{OffsetEntry, TimeEntry};
use super::table::{Entry, Summary};
use super::{IndexFiles, mismatch};
use crate::checkpoint::{self, CheckpointError};
use crate::format::{BatchHeader, HEADER_LEN};
use crate::producers::AbortedTxn;
use crate::vfs::VfsFile;
use bytes::{Buf as _, BufMut as _};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// For the offset index and the time index.
pub(crate) const INDEX_CHECKSUMS: &str = "indexcrc";

/// For the index of aborted transactions.
pub(crate) const TXN_CHECKSUMS: &str = "txncrc";

/// The `.txncrc` of release 0.5.0 starts with 0. Its CRC was computed from the file, so it proves nothing.
const VERSION: u8 = 1;

/// The first bytes of a segment. As in Raft, the last batch identifies all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Extent {
    pub(in crate::log) size: u64,
    last_position: u32,
    /// Covers the last batch's offset, leader epoch and CRC.
    last_crc: u32,
}

impl Extent {
    pub(in crate::log) fn ending_with(last: &BatchHeader, position: u64) -> Self {
        let fields = [last.base_offset, last.leader_epoch.0.into(), last.crc.into()];
        Self {
            size: position + last.total_len() as u64,
            last_position: position as u32,
            last_crc: crc32c::crc32c(fields.map(u64::to_be_bytes).as_flattened()),
        }
    }

    /// An extent that matches no segment.
    pub(in crate::log) fn unknown(size: u64) -> Self {
        Self { size, last_position: u32::MAX, last_crc: 0 }
    }

    pub(super) fn encode(self, into: &mut Vec<u8>) {
        into.put_u64(self.size);
        into.put_u32(self.last_position);
        into.put_u32(self.last_crc);
    }

    pub(super) fn decode(bytes: &mut &[u8]) -> io::Result<Self> {
        let (size, last_position) = (bytes.try_get_u64()?, bytes.try_get_u32()?);
        Ok(Self { size, last_position, last_crc: bytes.try_get_u32()? })
    }

    /// Fails unless `segment` starts with this extent.
    pub(super) fn check(self, segment: &dyn VfsFile) -> io::Result<()> {
        let (mut bytes, position) = (Vec::new(), self.last_position.into());
        segment.read_at(position, HEADER_LEN, &mut bytes)?;
        match BatchHeader::parse(&bytes) {
            Ok(last) if Self::ending_with(&last, position) == self => Ok(()),
            _ => Err(mismatch("the checksums cover other batches")),
        }
    }
}

/// Writes `contents`, which start with an extent. The caller may sync the file.
pub(super) fn write(
    files: IndexFiles<'_>,
    extension: &str,
    contents: &[u8],
) -> io::Result<Arc<dyn VfsFile>> {
    checkpoint::write_in_place(files.vfs, &files.path(extension), &[&[VERSION], contents].concat())
}

fn read_any(files: IndexFiles<'_>, extension: &str) -> io::Result<Option<Vec<u8>>> {
    match checkpoint::read(files.vfs, &files.path(extension)) {
        Ok(bytes) => Ok(bytes.and_then(|bytes| Some(bytes.strip_prefix(&[VERSION])?.to_vec()))),
        Err(CheckpointError::Io { source, .. }) => Err(source),
        Err(CheckpointError::Garbage { reason, .. }) => Err(mismatch(reason)),
    }
}

/// The size of the extent in the contents of a file of checksums.
pub(crate) fn covered_size(contents: &[u8]) -> Option<u64> {
    Extent::decode(&mut contents.strip_prefix(&[VERSION])?).ok().map(|extent| extent.size)
}

fn covers(contents: &[u8], segment: &dyn VfsFile, size: u64) -> io::Result<()> {
    match Extent::decode(&mut &*contents)? {
        extent if extent.size == size => extent.check(segment),
        _ => Err(mismatch("the checksums cover other batches")),
    }
}

/// The stored contents, if they cover exactly the first `size` bytes of `segment`.
pub(super) fn read(
    files: IndexFiles<'_>,
    extension: &str,
    segment: &dyn VfsFile,
    size: u64,
) -> io::Result<Vec<u8>> {
    let contents = read_any(files, extension)?.ok_or(io::ErrorKind::NotFound)?;
    covers(&contents, segment, size).map(|()| contents)
}

/// The result of [`verify_checksums`].
pub(crate) struct ChecksumReport {
    pub(crate) covers_sparse_indexes: bool,
    pub(crate) covers_txn_index: bool,
    pub(crate) failures: Vec<(PathBuf, io::Error)>,
}

/// Checks a segment's index files against the stored checksums. Missing and outdated ones are normal
/// while a segment grows, and after an upgrade. `recovered` are those of the log's recovery point,
/// which cover a part of the last segment.
pub(crate) fn verify_checksums(
    files: IndexFiles<'_>,
    (segment, size): (&dyn VfsFile, u64),
    recovered: Option<&[u8]>,
    is_sealed: bool,
) -> ChecksumReport {
    let mut failures = Vec::new();
    let [sparse, aborted] = [INDEX_CHECKSUMS, TXN_CHECKSUMS].map(|extension| {
        let stored = read_any(files, extension)
            .map_err(|error| failures.push((files.path(extension), error)));
        stored.ok().flatten().filter(|contents| covers(contents, segment, size).is_ok())
    });
    if let Some(mut bytes) = sparse.as_deref().or(recovered)
        && Extent::decode(&mut bytes).and_then(|extent| extent.check(segment)).is_ok()
    {
        failures.extend(verify_table::<OffsetEntry>(files, &mut bytes, is_sealed));
        failures.extend(verify_table::<TimeEntry>(files, &mut bytes, is_sealed));
    }
    if let Some(mut bytes) = aborted.as_deref()
        && Extent::decode(&mut bytes).is_ok()
    {
        failures.extend(verify_table::<AbortedTxn>(files, &mut bytes, is_sealed));
    }
    ChecksumReport {
        covers_sparse_indexes: sparse.is_some(),
        covers_txn_index: aborted.is_some(),
        failures,
    }
}

fn verify_table<E: Entry>(
    files: IndexFiles<'_>,
    summary: &mut &[u8],
    is_sealed: bool,
) -> Option<(PathBuf, io::Error)> {
    let verified = Summary::<E>::decode(summary).and_then(|summary| {
        summary.verify(files)?;
        if is_sealed { summary.check_len(files) } else { Ok(()) }
    });
    let name = |error: io::Error| {
        if error.kind() == io::ErrorKind::NotFound { mismatch("missing") } else { error }
    };
    verified.err().map(|error| (files.path(E::EXTENSION), name(error)))
}
