//! Reads the batches of a segment file one after another, in bounded reads.

use crate::LogError;
use crate::format::{BatchHeader, FormatError, HEADER_LEN};
use crate::vfs::VfsFile;
use ottla_proto::{MAX_BATCH_BYTES, Offset};
use std::ops::RangeInclusive;
use std::path::Path;

/// Bytes read at once when searching for one batch: enough for the distance between two index
/// entries, so that a look-up takes one or two reads.
pub(crate) const LOOKUP_CHUNK_BYTES: usize = 8 * 1024;

/// Bytes read at once when every header of a segment is read. Batches of ordinary size share a
/// read, and a walk over large ones stays cheap.
pub(crate) const HEADERS_CHUNK_BYTES: usize = 64 * 1024;

/// The size of a read beside live writes, which may have to wait for it.
pub(crate) const BACKGROUND_CHUNK_BYTES: usize = 256 * 1024;

/// Bytes read at once when every byte is read.
pub(crate) const SCAN_CHUNK_BYTES: usize = 1024 * 1024;

pub(crate) struct WalkedBatch<'a> {
    pub(crate) header: BatchHeader,
    pub(crate) position: u64,
    pub(crate) bytes: &'a [u8],
}

/// A position in a segment that moves forward batch by batch. Holds one buffer.
pub(crate) struct Walker<'a> {
    path: &'a Path,
    file: &'a dyn VfsFile,
    position: u64,
    end: u64,
    chunk: usize,
    buffer: Vec<u8>,
    buffer_at: u64,
    /// The valid base offsets of the next batch, if they are checked.
    expected: Option<RangeInclusive<Offset>>,
}

impl<'a> Walker<'a> {
    /// Starts at the batch at `position`, and ends at byte `end` of the file.
    pub(crate) fn new(
        path: &'a Path,
        file: &'a dyn VfsFile,
        position: u64,
        end: u64,
        chunk: usize,
    ) -> Self {
        Self { path, file, position, end, chunk, buffer: Vec::new(), buffer_at: 0, expected: None }
    }

    /// Makes [`next_batch`](Self::next_batch) check base offsets, which no CRC covers. They must
    /// continue from `first`, except that batches may be missing below `log_start`.
    pub(crate) fn checking_offsets(self, first: Offset, log_start: Offset) -> Self {
        Self { expected: Some(first..=log_start.max(first)), ..self }
    }

    /// Where the next batch starts.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The next batch's header and position. Skips its records.
    ///
    /// `Corrupt` for a bad header, and for a batch that reaches beyond the end.
    pub(crate) fn next_header(&mut self) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let Some(header) = self.peek()? else {
            return Ok(None);
        };
        let position = self.position;
        self.position += header.total_len() as u64;
        Ok(Some((header, position)))
    }

    /// The next batch with all its bytes. Only the header is checked.
    pub(crate) fn next_batch(&mut self) -> Result<Option<WalkedBatch<'_>>, LogError> {
        let Some(header) = self.peek()? else {
            return Ok(None);
        };
        let position = self.position;
        if let Some(expected) = &mut self.expected {
            if !expected.contains(&header.base_offset) {
                let reason =
                    format!("offset {} where {} follows", header.base_offset, expected.start());
                return Err(LogError::corrupt(self.path, position, reason));
            }
            *expected = header.next_offset()..=header.next_offset().max(*expected.end());
        }
        self.fill(header.total_len())?;
        self.position += header.total_len() as u64;
        let start = (position - self.buffer_at) as usize;
        let bytes = &self.buffer[start..start + header.total_len()];
        Ok(Some(WalkedBatch { header, position, bytes }))
    }

    /// The next batch's header, without moving on.
    pub(crate) fn peek(&mut self) -> Result<Option<BatchHeader>, LogError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let left = self.end - self.position;
        self.fill(HEADER_LEN.min(usize::try_from(left).unwrap_or(HEADER_LEN)))?;
        let start = (self.position - self.buffer_at) as usize;
        let header =
            BatchHeader::parse(&self.buffer[start..]).map_err(|error| self.corrupt(error))?;
        let size = header.total_len();
        if size > MAX_BATCH_BYTES {
            return Err(self.corrupt(FormatError::TooLarge { size, limit: MAX_BATCH_BYTES }));
        }
        if size as u64 > left {
            let have = left as usize; // below `size`
            return Err(self.corrupt(FormatError::Truncated { needed: size, have }));
        }
        Ok(Some(header))
    }

    fn corrupt(&self, reason: FormatError) -> LogError {
        LogError::corrupt(self.path, self.position, reason)
    }

    /// Fills the buffer with `needed` bytes from the position on. The caller has checked that
    /// they are before the end.
    fn fill(&mut self, needed: usize) -> Result<(), LogError> {
        let held = self.buffer_at + self.buffer.len() as u64;
        if self.position >= self.buffer_at && self.position + needed as u64 <= held {
            return Ok(());
        }
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let want = needed.max(self.chunk).min(left);
        self.buffer.clear();
        self.buffer_at = self.position;
        let read = self
            .file
            .read_at(self.position, want, &mut self.buffer)
            .map_err(|error| LogError::io("read", self.path, error))?;
        if read < needed {
            return Err(LogError::corrupt(self.path, self.position, "the file ends early"));
        }
        Ok(())
    }
}
