//! Reads the bytes of a message.

use crate::Wire;
use bytes::{Buf, Bytes};
use std::ops::RangeInclusive;
use thiserror::Error;

/// Bytes that are not a message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The message ends too early, or a length or number in it is too large for what follows.
    #[error("{wanted} more bytes are expected, and {left} are left")]
    Short { wanted: usize, left: usize },
    #[error("a variable-length integer is longer than 32 bits")]
    VarintTooLong,
    #[error("a text of {0} bytes")]
    TextTooLong(usize),
    #[error("null where a value is needed")]
    Null,
    /// Elements that take much more memory than bytes.
    #[error("{0} more elements than a request of this length has room for")]
    TooMany(usize),
    #[error("API key {api_key} version {version} is not supported")]
    Unknown { api_key: i16, version: i16 },
}

/// The bytes of a message of one version that are left.
#[derive(Debug)]
pub struct Reader {
    bytes: Bytes,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
    /// Memory that further elements may take.
    room: usize,
}

/// Memory for the elements of a message, for each of its bytes. The names of topics alone take
/// eight times as much as on the wire.
const ROOM_FOR_A_BYTE: usize = 16;

/// The same for any message, however short or long it is. What makes requests long is records and
/// what members tell each other, which is not copied.
const ROOM: RangeInclusive<usize> = 4096..=16 * 1024 * 1024;

impl Reader {
    pub(crate) fn new(bytes: Bytes, version: i16, flexible: bool) -> Self {
        let room = bytes.len().saturating_mul(ROOM_FOR_A_BYTE);
        Self { bytes, version, flexible, room: room.clamp(*ROOM.start(), *ROOM.end()) }
    }

    pub(crate) fn rest(self) -> Bytes {
        self.bytes
    }

    pub(crate) fn need(&self, wanted: usize) -> Result<(), Malformed> {
        let left = self.bytes.len();
        if left < wanted { Err(Malformed::Short { wanted, left }) } else { Ok(()) }
    }

    /// A part of the message, which shares its memory.
    pub(crate) fn take(&mut self, length: usize) -> Result<Bytes, Malformed> {
        self.need(length)?;
        Ok(self.bytes.split_to(length))
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.need(N)?;
        let mut value = [0; N];
        self.bytes.copy_to_slice(&mut value);
        Ok(value)
    }

    /// Seven bits a byte, the lowest first.
    pub(crate) fn varint(&mut self) -> Result<u32, Malformed> {
        let mut value = 0_u64;
        for shift in (0..35).step_by(7) {
            let [byte] = self.fixed()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| Malformed::VarintTooLong);
            }
        }
        Err(Malformed::VarintTooLong)
    }

    /// The length of what follows; `None` for null. `short` is that of a text, which takes two
    /// bytes where it is no varint.
    pub(crate) fn length(&mut self, short: bool) -> Result<Option<usize>, Malformed> {
        let length = if self.flexible {
            i64::from(self.varint()?) - 1
        } else if short {
            i16::from_be_bytes(self.fixed()?).into()
        } else {
            i32::from_be_bytes(self.fixed()?).into()
        };
        Ok(usize::try_from(length).ok())
    }

    /// An array; `None` for null.
    pub(crate) fn elements<T: Wire>(&mut self) -> Result<Option<Vec<T>>, Malformed> {
        let Some(count) = self.length(false)? else { return Ok(None) };
        self.need(count.saturating_mul(T::LEAST.max(1)))?;
        let left = self.room.checked_sub(count.saturating_mul(size_of::<T>()));
        self.room = left.ok_or(Malformed::TooMany(count))?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(self)?);
        }
        Ok(Some(elements))
    }

    /// Skips the tagged fields at the end of a structure: all that a broker needs are
    /// positional.
    pub(crate) fn skip_tags(&mut self) -> Result<(), Malformed> {
        self.tags(|_, _| Ok(()))
    }

    /// The tagged fields at the end of a structure, each with its number.
    pub(crate) fn tags(
        &mut self,
        mut take: impl FnMut(u32, Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let length = self.varint()? as usize;
            take(tag, Self::new(self.take(length)?, self.version, self.flexible))?;
        }
        Ok(())
    }
}
