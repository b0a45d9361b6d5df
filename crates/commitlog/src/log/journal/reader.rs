//! Reads the frames of a journal file's current turn, in bounded memory. Frames of earlier turns have
//! lower sequences.

use super::frame::{Frame, HEADER_BYTES, MAX_FRAME_BYTES, peek};
use crate::LogError;
use crate::log::walk::SCAN_CHUNK_BYTES;
use crate::vfs::{Vfs, VfsFile};
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;
use std::sync::Arc;

/// More frames than a file holds. It tells later frames from arbitrary bytes.
const MAX_SEQUENCE_GAP: u64 = 1 << 24;

pub(super) struct FrameFile {
    pub(super) path: PathBuf,
    file: Arc<dyn VfsFile>,
    len: u64,
    /// The sequence and position of the first readable frame.
    pub(super) first: Option<(u64, u64)>,
}

impl FrameFile {
    pub(super) fn open(vfs: &dyn Vfs, path: PathBuf) -> Result<Option<Self>, LogError> {
        let (len, file) = match vfs.open_read_only(&path).and_then(|file| Ok((file.len()?, file))) {
            Err(error) if error.kind() == NotFound => return Ok(None),
            opened => opened.map_err(|error| LogError::io("open", &path, error))?,
        };
        let this = Self { path, file, len, first: None };
        let first = this.window().first_frame()?;
        Ok(Some(Self { first, ..this }))
    }

    /// Visits the frames up to the sequence `until`, and returns the last one's.
    pub(super) fn for_each(
        &self,
        until: u64,
        visit: &mut dyn FnMut(&Frame<'_>) -> Result<(), LogError>,
    ) -> Result<Option<u64>, LogError> {
        let Some((mut expected, mut position)) = self.first else { return Ok(None) };
        let (mut window, mut last) = (self.window(), None);
        while last < Some(until) {
            let is_next = |sequence| sequence == expected;
            if let Some(frame) = window.frame(position, is_next)? {
                visit(&frame)?;
                (position, last, expected) =
                    (position + frame.len() as u64, Some(expected), expected.wrapping_add(1));
            } else if !window.correct(position, is_next)? {
                let Some(later) = window.search(position, expected)? else { break };
                // A running node may have written the expected frame during the search.
                window = self.window();
                if window.frame(position, is_next)?.is_none() {
                    (expected, position) = later;
                }
            }
        }
        Ok(last)
    }

    fn window(&self) -> Window<'_> {
        Window { source: self, start: 0, bytes: Vec::new() }
    }
}

/// A part of the file that moves forward.
struct Window<'a> {
    source: &'a FrameFile,
    start: u64,
    bytes: Vec<u8>,
}

impl Window<'_> {
    /// The bytes from `position` on: at least `len`, unless the file ends earlier.
    fn at(&mut self, position: u64, len: usize) -> Result<&mut [u8], LogError> {
        let FrameFile { path, file, len: file_len, .. } = self.source;
        let len = len.min(file_len.saturating_sub(position) as usize);
        if position + len as u64 > self.start + self.bytes.len() as u64 {
            self.bytes.drain(..self.bytes.len().min((position - self.start) as usize));
            self.start = position;
            let from = position + self.bytes.len() as u64;
            let count = (len - self.bytes.len())
                .max(SCAN_CHUNK_BYTES)
                .min(file_len.saturating_sub(from) as usize);
            file.read_at(from, count, &mut self.bytes)
                .map_err(|error| LogError::io("read", path, error))?;
        }
        Ok(&mut self.bytes[(position - self.start) as usize..])
    }

    fn frame(
        &mut self,
        position: u64,
        accepts: impl Fn(u64) -> bool,
    ) -> Result<Option<Frame<'_>>, LogError> {
        let len =
            peek(self.at(position, HEADER_BYTES)?).map_or(0, |(_, len)| len.min(MAX_FRAME_BYTES));
        Ok(Frame::parse(self.at(position, len)?, accepts))
    }

    fn correct(&mut self, position: u64, accepts: impl Fn(u64) -> bool) -> Result<bool, LogError> {
        let is_corrected = Frame::correct(self.at(position, MAX_FRAME_BYTES)?, accepts);
        if is_corrected {
            tracing::warn!(path = %self.source.path.display(), position, "corrected a flipped bit in the journal");
        }
        Ok(is_corrected)
    }

    fn first_frame(&mut self) -> Result<Option<(u64, u64)>, LogError> {
        if self.at(0, HEADER_BYTES)?.starts_with(&[0; HEADER_BYTES]) {
            return Ok(None);
        }
        if self.frame(0, |_| true)?.is_some() || self.correct(0, |_| true)? {
            return Ok(peek(&self.bytes).map(|(sequence, _)| (sequence, 0)));
        }
        let second = Frame::after_corrupt_first(self.at(0, 2 * MAX_FRAME_BYTES)?);
        Ok(second.map(|(position, frame)| (frame.sequence, position as u64)))
    }

    /// Finds the sequence and position of the next intact frame after a corrupt one.
    fn search(&mut self, mut position: u64, expected: u64) -> Result<Option<(u64, u64)>, LogError> {
        let is_later = |sequence: u64| sequence.wrapping_sub(expected) < MAX_SEQUENCE_GAP;
        loop {
            let mut headers = self.at(position, HEADER_BYTES)?.windows(HEADER_BYTES);
            let count = headers.len();
            match headers.position(|it| peek(it).is_some_and(|(sequence, _)| is_later(sequence))) {
                None if count == 0 => return Ok(None),
                None => position += count as u64,
                Some(skipped) => {
                    position += skipped as u64;
                    if let Some(frame) = self.frame(position, is_later)? {
                        return Ok(Some((frame.sequence, position)));
                    }
                    position += 1;
                }
            }
        }
    }
}
