//! Converts a payload to JSON.

use super::binary::{Reader, Result, UNKNOWN_BRANCH, UNKNOWN_SYMBOL, utf8};
use super::decimal::Decimal;
use super::logical::{DURATION_PARTS, LogicalType, is_plain_bytes};
use super::model::{Kind, MAX_DEPTH, Model, TOO_DEEP, Type, TypeId};
use crate::json;
use anyhow::ensure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error as _, Serialize, Serializer};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Limits a decoded record to about 64 MiB of memory.
const MAX_VALUES: usize = 64 * 1024 * 1024 / size_of::<(&str, Value)>();

pub(super) fn decode(model: &Model, payload: &[u8]) -> anyhow::Result<String> {
    if is_plain_bytes(&model[model.root]) {
        return json::to_string(|out| Value::Bytes(payload).serialize(out));
    }
    let mut decoder = Decoder { model, input: Reader(payload), budget: MAX_VALUES };
    let value = decoder.value(model.root, 0).map_err(anyhow::Error::msg)?;
    ensure!(decoder.input.0.is_empty(), "{} bytes follow the record", decoder.input.0.len());
    json::to_string(|out| value.serialize(out))
}

enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f32),
    Double(f64),
    String(&'a str),
    Bytes(&'a [u8]),
    Uuid(Uuid),
    Decimal { unscaled: &'a [u8], scale: i64 },
    Array(Box<[Self]>),
    Object(Box<[(&'a str, Self)]>),
}

struct Decoder<'a> {
    model: &'a Model,
    input: Reader<'a>,
    /// The number of values that may still follow.
    budget: usize,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<Value<'a>> {
        self.budget = self.budget.checked_sub(1).ok_or("the record has too many values")?;
        let (schema, input) = (&self.model[id], &mut self.input);
        Ok(match &schema.kind {
            Kind::Null => Value::Null,
            Kind::Boolean => Value::Boolean(input.boolean()?),
            Kind::Int => Value::Integer(input.int()?.into()),
            Kind::Long => Value::Integer(input.long()?),
            Kind::Float => Value::Float(f32::from_le_bytes(input.array()?)),
            Kind::Double => Value::Double(f64::from_le_bytes(input.array()?)),
            Kind::String => Value::String(utf8(input.bytes()?)?),
            Kind::Bytes => interpret(schema, input.bytes()?)?,
            Kind::Fixed(size) => interpret(schema, input.fixed(*size)?)?,
            Kind::Enum { symbols, .. } => {
                Value::String(symbols.get_index(input.size()?).ok_or(UNKNOWN_SYMBOL)?)
            }
            Kind::Union(branches) => {
                let branch = branches.get(input.size()?).ok_or(UNKNOWN_BRANCH)?;
                self.value(*branch, depth)?
            }
            _ if depth == MAX_DEPTH => return Err(TOO_DEEP),
            Kind::Record { fields, .. } => {
                let values = fields.iter().map(|(name, field)| {
                    Ok((name.as_str(), self.value(field.type_id, depth + 1)?))
                });
                Value::Object(values.collect::<Result<_>>()?)
            }
            Kind::Array(id) => Value::Array(self.items(|it| it.value(*id, depth + 1))?.into()),
            Kind::Map(id) => {
                let entries =
                    self.items(|it| Ok((utf8(it.input.bytes()?)?, it.value(*id, depth + 1)?)))?;
                Value::Object(BTreeMap::from_iter(entries).into_iter().collect())
            }
        })
    }

    fn items<T>(&mut self, read: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while let Some(block) = self.input.block()? {
            for _ in 0..block.count {
                items.push(read(self)?);
            }
        }
        Ok(items)
    }
}

fn interpret<'a>(schema: &Type, bytes: &'a [u8]) -> Result<Value<'a>> {
    Ok(match LogicalType::of(schema) {
        Some(LogicalType::Decimal { scale, .. }) => {
            Value::Decimal { unscaled: bytes, scale: scale.into() }
        }
        Some(LogicalType::BigDecimal) => {
            let mut input = Reader(bytes);
            Value::Decimal { unscaled: input.bytes()?, scale: input.long()? }
        }
        Some(LogicalType::Uuid) => {
            Value::Uuid(Uuid::from_slice(bytes).map_err(|_| "a UUID does not have 16 bytes")?)
        }
        Some(LogicalType::Duration) => {
            let parts = bytes.as_chunks().0.iter().map(|&it| u32::from_le_bytes(it).into());
            Value::Object(DURATION_PARTS.into_iter().zip(parts.map(Value::Integer)).collect())
        }
        Some(LogicalType::Temporal) | None => Value::Bytes(bytes),
    })
}

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Boolean(value) => value.serialize(out),
            Self::Integer(value) => value.serialize(out),
            Self::Float(value) if value.is_finite() => value.serialize(out),
            Self::Double(value) if value.is_finite() => value.serialize(out),
            // JSON has no NaN or infinity, and serde_json would write null.
            Self::Float(value) => out.collect_str(value),
            Self::Double(value) => out.collect_str(value),
            Self::String(text) => text.serialize(out),
            Self::Bytes(bytes) => STANDARD.encode(bytes).serialize(out),
            Self::Uuid(uuid) => out.collect_str(uuid),
            // A string, because JSON parsers round numbers.
            Self::Decimal { unscaled, scale } => {
                let decimal = Decimal::from_bytes(unscaled, *scale).map_err(S::Error::custom)?;
                decimal.to_text().serialize(out)
            }
            Self::Array(items) => out.collect_seq(items),
            Self::Object(entries) => out.collect_map(entries.iter().map(|(key, it)| (key, it))),
        }
    }
}
