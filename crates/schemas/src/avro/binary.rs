//! The elements of Avro's binary encoding.

const TRUNCATED: &str = "the record is truncated";
pub(super) const UNKNOWN_BRANCH: &str = "the union index is out of range";
pub(super) const UNKNOWN_SYMBOL: &str = "the enum index is out of range";

pub(super) type Result<T> = std::result::Result<T, &'static str>;

/// The unread bytes of a payload.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

/// The header of a run of items in an array or a map.
pub(super) struct Block {
    pub(super) count: u64,
    /// The size in bytes, if the writer provided it.
    pub(super) size: Option<usize>,
}

impl<'a> Reader<'a> {
    #[inline]
    pub(super) fn long(&mut self) -> Result<i64> {
        let (mut zigzag, mut shift) = (0, 0);
        while shift < u64::BITS {
            let [byte, rest @ ..] = self.0 else { return Err(TRUNCATED) };
            self.0 = rest;
            zigzag |= u64::from(*byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
            shift += 7;
        }
        Err("an integer is longer than 10 bytes")
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32> {
        let before = self.0.len();
        match self.long()?.try_into() {
            Ok(value) if before - self.0.len() <= 5 => Ok(value),
            _ => Err("an int exceeds 32 bits"),
        }
    }

    /// Reads a length or an index.
    #[inline]
    pub(super) fn size(&mut self) -> Result<usize> {
        self.long()?.try_into().map_err(|_| "a length or an index is negative")
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err("a boolean is neither 0 nor 1"),
        }
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.fixed(N)?.try_into().map_err(|_| TRUNCATED)
    }

    #[inline]
    pub(super) fn fixed(&mut self, size: usize) -> Result<&'a [u8]> {
        self.0.split_off(..size).ok_or(TRUNCATED)
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8]> {
        let size = self.size()?;
        self.fixed(size)
    }

    /// Returns `None` at the end of the array or map.
    pub(super) fn block(&mut self) -> Result<Option<Block>> {
        let count = self.long()?;
        let size = if count < 0 { Some(self.size()?) } else { None };
        Ok((count != 0).then_some(Block { count: count.unsigned_abs(), size }))
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| "a string is not valid UTF-8")
}

pub(super) fn write_long(out: &mut Vec<u8>, value: i64) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

pub(super) fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_long(out, bytes.len() as i64);
    out.extend(bytes);
}
