//! Checks the binary encoding of a payload without allocating. Logical types are not interpreted.

use super::binary::{self, Reader, UNKNOWN_BRANCH, UNKNOWN_SYMBOL};
use super::model::{Fields, Kind, MAX_DEPTH, Model, TOO_DEEP, TypeId};
use super::path::{Segment, ValueResult};
use crate::problem::Violation;

/// Nulls and records have no bytes of their own, so a short payload can hold any number of them.
const BASE_VALUES: u64 = 1024;
const VALUES_PER_BYTE: u64 = 16;

pub(super) fn validate(model: &Model, payload: &[u8]) -> Result<(), Violation> {
    // Confluent's serializers write this type without its length, some even with a logical type.
    if matches!(model[model.root].kind, Kind::Bytes) {
        return Ok(());
    }
    let budget = BASE_VALUES + VALUES_PER_BYTE * payload.len() as u64;
    let mut validator = Validator { model, input: Reader(payload), budget };
    validator.value(model.root, 0).map_err(|error| error.into_violation())?;
    match validator.input.0.len() {
        0 => Ok(()),
        extra => Err(Violation {
            path: String::new(),
            reason: format!("{extra} bytes follow the record"),
        }),
    }
}

struct Validator<'a> {
    model: &'a Model,
    input: Reader<'a>,
    /// The number of values that may still follow.
    budget: u64,
}

impl<'a> Validator<'a> {
    // Inlining into the loops saves a call for each scalar.
    #[inline(always)]
    fn value(&mut self, mut id: TypeId, depth: usize) -> ValueResult<'a> {
        let scalar = loop {
            break match &self.model[id].kind {
                Kind::Null => Ok(()),
                Kind::Boolean => self.input.boolean().map(drop),
                Kind::Int => self.input.int().map(drop),
                Kind::Long => self.input.long().map(drop),
                Kind::Float => self.input.fixed(4).map(drop),
                Kind::Double => self.input.fixed(8).map(drop),
                Kind::Fixed(size) => self.input.fixed(*size).map(drop),
                Kind::Bytes => self.input.bytes().map(drop),
                Kind::String => self.string(),
                Kind::Enum { symbols, .. } => {
                    symbols.get_index(self.input.size()?).map(drop).ok_or(UNKNOWN_SYMBOL)
                }
                Kind::Union(branches) => {
                    id = *branches.get(self.input.size()?).ok_or(UNKNOWN_BRANCH)?;
                    continue;
                }
                _ if depth == MAX_DEPTH => Err(TOO_DEEP),
                Kind::Record { fields, .. } => return self.record(fields, depth + 1),
                Kind::Array(items) => return self.collection(*items, false, depth + 1),
                Kind::Map(values) => return self.collection(*values, true, depth + 1),
            };
        };
        Ok(scalar?)
    }

    fn record(&mut self, fields: &'a Fields, depth: usize) -> ValueResult<'a> {
        self.spend(fields.len() as u64)?;
        for (name, field) in fields {
            self.value(field.type_id, depth).map_err(|it| it.within(Segment::Field(name)))?;
        }
        Ok(())
    }

    /// Errors locate an entry of a map by its position, because its key is the user's data.
    fn collection(&mut self, id: TypeId, has_keys: bool, depth: usize) -> ValueResult<'a> {
        let mut first = 0;
        while let Some(block) = self.input.block()? {
            self.spend(block.count)?;
            let before = self.input.0.len();
            for index in first..first + block.count {
                if has_keys {
                    self.string()?;
                }
                self.value(id, depth).map_err(|it| it.within(Segment::Index(index)))?;
            }
            // A consumer whose schema lacks the field skips the block by this size.
            if block.size.is_some_and(|size| size != before - self.input.0.len()) {
                return Err("the size of a block does not match its items".into());
            }
            first += block.count;
        }
        Ok(())
    }

    #[inline]
    fn string(&mut self) -> binary::Result<()> {
        let bytes = self.input.bytes()?;
        if bytes.is_ascii() { Ok(()) } else { binary::utf8(bytes).map(drop) }
    }

    fn spend(&mut self, values: u64) -> binary::Result<()> {
        let rest = self.budget.checked_sub(values);
        self.budget = rest.ok_or("the record has too many values for its size")?;
        Ok(())
    }
}
