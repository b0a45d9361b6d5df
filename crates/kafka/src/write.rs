//! Writes the bytes of a message.

use crate::Wire;
use bytes::{BufMut, Bytes, BytesMut};

/// Bytes from this length on are not copied into the message, but sent beside it.
const COPIED_BELOW: usize = 4 * 1024;

/// A message of one version, in pieces: batches of records keep their own memory.
#[derive(Debug)]
pub struct Writer {
    pieces: Vec<Bytes>,
    last: BytesMut,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
}

impl Writer {
    pub(crate) fn new(version: i16, flexible: bool) -> Self {
        Self { pieces: Vec::new(), last: BytesMut::new(), version, flexible }
    }

    pub(crate) fn pieces(mut self) -> Vec<Bytes> {
        self.pieces.push(self.last.freeze());
        self.pieces
    }

    pub(crate) fn slice(&mut self, bytes: &[u8]) {
        self.last.put_slice(bytes);
    }

    pub(crate) fn bytes(&mut self, bytes: &Bytes) {
        if bytes.len() < COPIED_BELOW {
            return self.slice(bytes);
        }
        self.pieces.extend([self.last.split().freeze(), bytes.clone()]);
    }

    pub(crate) fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.last.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.last.put_u8(value as u8);
    }

    /// The length of what follows, as [`Reader::length`](crate::Reader) has it. What the wire
    /// has no number for is never written: requests have a bound, and so have answers.
    pub(crate) fn length(&mut self, length: Option<usize>, short: bool) {
        if self.flexible {
            self.varint(length.map_or(0, |length| u32::try_from(length + 1).expect("bounded")));
        } else if short {
            let length = length.map_or(-1, |length| i16::try_from(length).expect("bounded"));
            self.last.put_i16(length);
        } else {
            let length = length.map_or(-1, |length| i32::try_from(length).expect("bounded"));
            self.last.put_i32(length);
        }
    }

    pub(crate) fn elements<T: Wire>(&mut self, elements: Option<&[T]>) {
        self.length(elements.map(<[T]>::len), false);
        elements.into_iter().flatten().for_each(|element| element.write(self));
    }

    pub(crate) fn no_tags(&mut self) {
        self.tags(&[]);
    }

    /// The tagged fields at the end of a structure, in the order of their numbers.
    pub(crate) fn tags(&mut self, tags: &[Option<(u32, Bytes)>]) {
        if !self.flexible {
            return;
        }
        let tags = tags.iter().flatten();
        self.varint(u32::try_from(tags.clone().count()).expect("a few"));
        for (tag, value) in tags {
            self.varint(*tag);
            self.varint(u32::try_from(value.len()).expect("bounded"));
            self.slice(value);
        }
    }

    /// The bytes of a value in this version.
    pub(crate) fn apart(&self, value: &impl Wire) -> Bytes {
        let mut to = Self::new(self.version, self.flexible);
        value.write(&mut to);
        to.pieces().concat().into()
    }
}
