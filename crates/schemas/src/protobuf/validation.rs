//! Checks a payload against a message in one pass, without decoding it.

use super::syntax::{Label, ScalarClass};
use super::types::{Field, Message, Type, Types};
use crate::problem::Violation;

/// The default limit of Google's Java, C++ and Python libraries.
const MAX_DEPTH: usize = 100;

const VARINT: u32 = 0;
const FIXED64: u32 = 1;
const DELIMITED: u32 = 2;
const START_GROUP: u32 = 3;
const END_GROUP: u32 = 4;
const FIXED32: u32 = 5;

/// The box keeps successful results in registers.
type Result<T = ()> = std::result::Result<T, Box<Violation>>;

pub(super) fn validate(types: &Types, message: usize, payload: &[u8]) -> Result {
    Reader { types, bytes: payload, depth: 0 }.message(Some(&types.messages[message]), None)
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    types: &'a Types,
    bytes: &'a [u8],
    depth: usize,
}

impl<'a> Reader<'a> {
    /// Reads to the end of the input or of the numbered group. An unknown group has no message.
    fn message(&mut self, message: Option<&Message>, mut group: Option<u32>) -> Result {
        if self.depth > MAX_DEPTH {
            return Err(violation(&format!("the nesting depth exceeds {MAX_DEPTH}")));
        }
        self.depth += 1;
        let start = *self;
        let mut present = FieldSet::default();
        while !self.bytes.is_empty() {
            let remaining = self.bytes.len();
            let (number, wire_type) = self.tag()?;
            if wire_type == END_GROUP && group == Some(number) {
                group = None;
                break;
            }
            let Some(field) = message.and_then(|it| it.field(number)) else {
                self.skip(number, wire_type)?;
                continue;
            };
            self.field(field, wire_type).map_err(|it| start.locate(it, field, remaining))?;
            if let Some(index) = field.required_index {
                present.insert(index);
            }
        }
        self.depth -= 1;
        if group.is_some() {
            return Err(violation("a group is not terminated"));
        }
        let is_missing = |it: &&Field| it.required_index.is_some_and(|it| !present.contains(it));
        let incomplete = message.filter(|it| present.count < it.required_fields);
        match incomplete.and_then(|it| it.fields.iter().find(is_missing)) {
            Some(field) => Err(start.locate(violation("the required field is missing"), field, 0)),
            None => Ok(()),
        }
    }

    #[inline]
    fn field(&mut self, field: &Field, wire_type: u32) -> Result {
        let messages = &self.types.messages;
        match (field.field_type, wire_type) {
            (Type::Scalar(ScalarClass::Bytes), DELIMITED) => {
                let bytes = self.delimited()?;
                if field.requires_utf8 && !bytes.is_ascii() && str::from_utf8(bytes).is_err() {
                    return Err(violation("the string is not valid UTF-8"));
                }
                Ok(())
            }
            (Type::Scalar(class), _) if wire_type == wire_type_of(class) => {
                self.skip(field.number, wire_type)
            }
            (Type::Scalar(class), DELIMITED) if field.label == Some(Label::Repeated) => {
                let mut packed = Self { bytes: self.delimited()?, ..*self };
                while !packed.bytes.is_empty() {
                    packed.skip(field.number, wire_type_of(class))?;
                }
                Ok(())
            }
            (Type::Message(index), DELIMITED) => {
                Self { bytes: self.delimited()?, ..*self }.message(messages.get(index), None)
            }
            (Type::Group(index), START_GROUP) => {
                self.message(messages.get(index), Some(field.number))
            }
            (Type::Undefined, _) => self.skip(field.number, wire_type),
            _ => Err(violation(&format!(
                "the value is not encoded as {}",
                self.types.describe(field)
            ))),
        }
    }

    #[inline]
    fn skip(&mut self, number: u32, wire_type: u32) -> Result {
        match wire_type {
            VARINT => self.varint().map(drop),
            FIXED64 => self.take(8).map(drop),
            DELIMITED => self.delimited().map(drop),
            START_GROUP => self.message(None, Some(number)),
            FIXED32 => self.take(4).map(drop),
            _ => Err(violation("a field has an invalid wire type")),
        }
    }

    #[inline]
    fn tag(&mut self) -> Result<(u32, u32)> {
        match u32::try_from(self.varint()?) {
            Ok(tag @ 8..) => Ok((tag >> 3, tag & 7)),
            _ => Err(violation("a field has an invalid number")),
        }
    }

    #[inline]
    fn varint(&mut self) -> Result<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.bytes {
            self.bytes = rest;
            return Ok((*byte).into());
        }
        prost::encoding::decode_varint(&mut self.bytes)
            .map_err(|_| violation("a varint is truncated or too long"))
    }

    #[inline]
    fn delimited(&mut self) -> Result<&'a [u8]> {
        let length = self.varint()?;
        self.take(length.try_into().unwrap_or(usize::MAX))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.bytes.split_off(..length).ok_or_else(|| violation("a value is truncated"))
    }

    /// Prepends a field to the path. The reader is at the start of the message, and the field is
    /// `remaining` bytes before the end. Items are counted only now, to keep valid records cheap.
    #[cold]
    fn locate(
        mut self,
        mut violation: Box<Violation>,
        field: &Field,
        remaining: usize,
    ) -> Box<Violation> {
        let mut path = field.name.clone();
        let is_packable = matches!(field.field_type, Type::Scalar(it) if it != ScalarClass::Bytes);
        if field.label == Some(Label::Repeated) && !is_packable {
            let mut index = 0;
            while self.bytes.len() > remaining
                && let Ok((number, wire_type)) = self.tag()
                && self.skip(number, wire_type).is_ok()
            {
                index += usize::from(number == field.number);
            }
            path += &format!("[{index}]");
        }
        if !violation.path.is_empty() {
            path.push('.');
        }
        violation.path.insert_str(0, &path);
        violation
    }
}

fn wire_type_of(class: ScalarClass) -> u32 {
    match class {
        ScalarClass::Varint | ScalarClass::Zigzag => VARINT,
        ScalarClass::Fixed32 | ScalarClass::Float => FIXED32,
        ScalarClass::Fixed64 | ScalarClass::Double => FIXED64,
        ScalarClass::Bytes => DELIMITED,
    }
}

#[cold]
pub(super) fn violation(reason: &str) -> Box<Violation> {
    Box::new(Violation { path: String::new(), reason: reason.to_owned() })
}

/// A bit set of required fields, which allocates only beyond the first 64.
#[derive(Default)]
struct FieldSet {
    first: u64,
    others: Vec<u64>,
    count: usize,
}

impl FieldSet {
    fn contains(&self, index: usize) -> bool {
        let word = (index / 64).checked_sub(1).map_or(Some(&self.first), |it| self.others.get(it));
        word.is_some_and(|it| it & (1 << (index % 64)) != 0)
    }

    fn insert(&mut self, index: usize) {
        self.count += usize::from(!self.contains(index));
        self.others.resize(self.others.len().max(index / 64), 0);
        *self.others[..index / 64].last_mut().unwrap_or(&mut self.first) |= 1 << (index % 64);
    }
}
