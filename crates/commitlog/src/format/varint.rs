//! Zig-zag variable-length integers, as in protocol buffers' `sint32/sint64`.

use super::FormatError;
use bytes::BufMut;
use std::ops::Range;

/// Longest encoding of 32 bits, in bytes.
pub(super) const MAX_VARINT_LEN: usize = 5;
/// Longest encoding of 64 bits, in bytes.
pub(super) const MAX_VARLONG_LEN: usize = 10;

/// An input for the record parser, read forward. No step goes beyond the end.
pub(super) trait Input {
    /// Bytes read so far.
    fn position(&self) -> usize;

    /// Upper bound of the bytes that follow.
    fn may_remain(&self) -> usize;

    fn u8(&mut self) -> Result<u8, FormatError>;

    /// Skips `len` bytes and returns their position.
    fn skip(&mut self, len: usize) -> Result<Range<usize>, FormatError>;

    /// Ensures that nothing follows.
    fn end(&mut self) -> Result<(), FormatError>;

    fn varint(&mut self) -> Result<i32, FormatError> {
        let raw = unsigned(self, MAX_VARINT_LEN)?;
        let raw = u32::try_from(raw).map_err(|_| FormatError::Varint)?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    fn varlong(&mut self) -> Result<i64, FormatError> {
        let raw = unsigned(self, MAX_VARLONG_LEN)?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }
}

#[inline]
fn unsigned(input: &mut (impl Input + ?Sized), max_len: usize) -> Result<u64, FormatError> {
    // Most lengths and deltas are small.
    let first = input.u8()?;
    if first & 0x80 == 0 { Ok(first.into()) } else { longer(input, first, max_len) }
}

/// Reads the rest of an integer that began with `first`.
fn longer(
    input: &mut (impl Input + ?Sized),
    first: u8,
    max_len: usize,
) -> Result<u64, FormatError> {
    let mut value = u64::from(first & 0x7f);
    for index in 1..max_len {
        let byte = input.u8()?;
        let bits = u64::from(byte & 0x7f);
        let shift = 7 * u32::try_from(index).map_err(|_| FormatError::Varint)?;
        if shift == 63 && bits > 1 {
            return Err(FormatError::Varint);
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(FormatError::Varint)
}

/// An input from a slice.
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }
}

impl Input for Cursor<'_> {
    fn position(&self) -> usize {
        self.position
    }

    fn may_remain(&self) -> usize {
        self.bytes.len() - self.position
    }

    fn u8(&mut self) -> Result<u8, FormatError> {
        let byte = *self
            .bytes
            .get(self.position)
            .ok_or(FormatError::Truncated { needed: self.position + 1, have: self.bytes.len() })?;
        self.position += 1;
        Ok(byte)
    }

    fn skip(&mut self, len: usize) -> Result<Range<usize>, FormatError> {
        if len > self.may_remain() {
            return Err(FormatError::Truncated {
                needed: self.position.saturating_add(len),
                have: self.bytes.len(),
            });
        }
        let start = self.position;
        self.position += len;
        Ok(start..self.position)
    }

    fn end(&mut self) -> Result<(), FormatError> {
        let extra = self.may_remain();
        if extra == 0 { Ok(()) } else { Err(FormatError::Trailing { extra }) }
    }
}

pub(super) fn put_varint(out: &mut impl BufMut, value: i32) {
    put_varlong(out, i64::from(value));
}

/// The encoding of a value does not depend on its declared width.
pub(super) fn put_varlong(out: &mut impl BufMut, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while raw >= 0x80 {
        out.put_u8((raw & 0x7f) as u8 | 0x80);
        raw >>= 7;
    }
    out.put_u8(raw as u8);
}

pub(super) fn varlong_len(value: i64) -> usize {
    let raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
    (64 - (raw | 1).leading_zeros() as usize).div_ceil(7)
}
