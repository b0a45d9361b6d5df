//! Evaluates the keywords that have no subschemas.

use super::{BYTES_PER_STEP, Buffers, Outcome, Validator};
use crate::json_schema::decimal::Decimal;
use crate::json_schema::document::{Json, Kind};
use crate::json_schema::program::{Assertion, Integers};

impl Validator<'_> {
    pub(super) fn holds(&mut self, assertion: &Assertion, value: Json) -> Outcome<bool> {
        Ok(match (assertion, value.kind()) {
            (Assertion::Type { kinds, .. }, kind) if kinds & (1 << kind as u8) != 0 => true,
            (Assertion::Type { integers, .. }, Kind::Number) => {
                let text = self.read(value)?;
                let plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
                match integers {
                    Integers::None => false,
                    Integers::ByNotation => plain,
                    Integers::ByValue => plain || self.number(value)?.is_integer(),
                }
            }
            (Assertion::Type { .. } | Assertion::Never, _) => false,
            (Assertion::Enum(keys), _) => {
                self.buffers.keys.clear();
                self.write_key(value)?;
                keys.contains(&self.buffers.keys)
            }
            (Assertion::Bound { limit, side, inclusive }, Kind::Number) => {
                let order = self.number(value)?.compare(*limit);
                order == *side || (*inclusive && order.is_eq())
            }
            (Assertion::MultipleOf(divisor), Kind::Number) => {
                self.spend(8, value)?;
                self.number(value)?.is_multiple_of(*divisor)
            }
            (Assertion::Length(Kind::String, range), Kind::String) => {
                range.contains(&self.read(value)?.chars().count())
            }
            (Assertion::Length(expected, range), kind) if *expected == kind => {
                let length = value.items().count() + value.entries().count();
                self.spend(length, value)?;
                range.contains(&length)
            }
            (Assertion::Pattern(pattern), Kind::String) => self.is_match(pattern, value)?,
            (Assertion::UniqueItems, Kind::Array) => self.has_unique_items(value)?,
            _ => true,
        })
    }

    /// Returns a value's text, and charges for one pass over it.
    fn read<'v>(&mut self, value: Json<'v>) -> Outcome<&'v str> {
        let text = value.text();
        self.spend(text.len() / BYTES_PER_STEP, value).map(|()| text)
    }

    fn number(&mut self, value: Json) -> Outcome<Decimal> {
        let text = value.text();
        self.spend(1 + text.len() / 4, value).map(|()| Decimal::parse(text))
    }

    fn write_key(&mut self, value: Json) -> Outcome {
        // The members of objects are sorted.
        self.spend(sorting_steps(value.size()) + value.text().len() / 8, value)?;
        value.write_key(&mut self.buffers.keys);
        Ok(())
    }

    fn has_unique_items(&mut self, array: Json) -> Outcome<bool> {
        self.buffers.keys.clear();
        self.buffers.key_ranges.clear();
        for item in array.items() {
            let start = self.buffers.keys.len();
            self.write_key(item)?;
            self.buffers.key_ranges.push(start..self.buffers.keys.len());
        }
        self.spend(sorting_steps(self.buffers.key_ranges.len()), array)?;
        let Buffers { keys, key_ranges, .. } = &mut *self.buffers;
        key_ranges.sort_unstable_by_key(|range| &keys[range.clone()]);
        Ok(key_ranges.windows(2).all(|pair| keys[pair[0].clone()] != keys[pair[1].clone()]))
    }
}

fn sorting_steps(count: usize) -> usize {
    count * count.max(1).ilog2() as usize
}
