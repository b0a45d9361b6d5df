//! Numbers, texts, bytes and arrays.

use crate::{ErrorCode, Malformed, Reader, Wire, Writer};
use bytes::Bytes;

macro_rules! numbers {
    ($($number:ty),*) => { $(
        impl Wire for $number {
            const LEAST: usize = size_of::<$number>();

            fn read(from: &mut Reader) -> Result<Self, Malformed> {
                Ok(<$number>::from_be_bytes(from.fixed()?))
            }

            fn write(&self, to: &mut Writer) {
                to.slice(&self.to_be_bytes());
            }
        }
    )* };
}

numbers!(i8, i16, u16, i32, i64);

impl Wire for bool {
    const LEAST: usize = 1;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        Ok(i8::read(from)? != 0)
    }

    fn write(&self, to: &mut Writer) {
        i8::from(*self).write(to);
    }
}

/// A number with a fraction. Equal is what has the same bits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Double(pub f64);

impl PartialEq for Double {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Double {}

impl Wire for Double {
    const LEAST: usize = 8;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self(f64::from_be_bytes(from.fixed()?)))
    }

    fn write(&self, to: &mut Writer) {
        to.slice(&self.0.to_be_bytes());
    }
}

/// The id of a topic.
impl Wire for [u8; 16] {
    const LEAST: usize = 16;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        from.fixed()
    }

    fn write(&self, to: &mut Writer) {
        to.slice(self);
    }
}

/// What begins with its length, which can say that there is nothing.
trait Nullable: Sized {
    fn read(from: &mut Reader) -> Result<Option<Self>, Malformed>;
    fn write(this: Option<&Self>, to: &mut Writer);
    fn map_errors(_this: &mut Self, _map: &dyn Fn(ErrorCode) -> ErrorCode) {}
}

impl<T: Nullable> Wire for Option<T> {
    const LEAST: usize = 1;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        T::read(from)
    }

    fn write(&self, to: &mut Writer) {
        T::write(self.as_ref(), to);
    }

    fn map_errors(&mut self, map: &dyn Fn(ErrorCode) -> ErrorCode) {
        self.iter_mut().for_each(|value| T::map_errors(value, map));
    }
}

impl<T: Nullable> Wire for T {
    const LEAST: usize = 1;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        <T as Nullable>::read(from)?.ok_or(Malformed::Null)
    }

    fn write(&self, to: &mut Writer) {
        <T as Nullable>::write(Some(self), to);
    }

    fn map_errors(&mut self, map: &dyn Fn(ErrorCode) -> ErrorCode) {
        <T as Nullable>::map_errors(self, map);
    }
}

/// Longest text, in bytes, in every version: what one of them can say goes into all others.
const MAX_TEXT: usize = i16::MAX as usize;

impl Nullable for String {
    fn read(from: &mut Reader) -> Result<Option<Self>, Malformed> {
        let Some(length) = from.length(true)? else { return Ok(None) };
        if length > MAX_TEXT {
            return Err(Malformed::TextTooLong(length));
        }
        // Like Kafka, it replaces invalid UTF-8, which makes the text longer.
        let text = String::from_utf8_lossy(&from.take(length)?).into_owned();
        if text.len() > MAX_TEXT { Err(Malformed::TextTooLong(text.len())) } else { Ok(Some(text)) }
    }

    fn write(this: Option<&Self>, to: &mut Writer) {
        // Only messages for people can be longer, as they quote what was sent.
        let text = this.map(|text| &text[..text.floor_char_boundary(MAX_TEXT)]);
        to.length(text.map(str::len), true);
        to.slice(text.unwrap_or_default().as_bytes());
    }
}

impl Nullable for Bytes {
    fn read(from: &mut Reader) -> Result<Option<Self>, Malformed> {
        from.length(false)?.map(|length| from.take(length)).transpose()
    }

    fn write(this: Option<&Self>, to: &mut Writer) {
        to.length(this.map(Self::len), false);
        this.into_iter().for_each(|bytes| to.bytes(bytes));
    }
}

impl<T: Wire> Nullable for Vec<T> {
    fn read(from: &mut Reader) -> Result<Option<Self>, Malformed> {
        from.elements()
    }

    fn write(this: Option<&Self>, to: &mut Writer) {
        to.elements(this.map(Vec::as_slice));
    }

    fn map_errors(this: &mut Self, map: &dyn Fn(ErrorCode) -> ErrorCode) {
        this.iter_mut().for_each(|element| element.map_errors(map));
    }
}

/// A structure that may be missing, which is said by a byte before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrNull<T>(pub Option<T>);

impl<T: Wire> Wire for OrNull<T> {
    const LEAST: usize = 1;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        let is_there = i8::read(from)? >= 0;
        is_there.then(|| T::read(from)).transpose().map(Self)
    }

    fn write(&self, to: &mut Writer) {
        match &self.0 {
            None => (-1_i8).write(to),
            Some(value) => {
                1_i8.write(to);
                value.write(to);
            }
        }
    }
}
