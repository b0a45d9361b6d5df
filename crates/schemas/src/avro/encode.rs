//! Converts JSON to a payload. The input is what decoding prints, except that fields with defaults
//! may be missing and that the value of a union may name its branch, as in `{"long": 1}`.

use super::binary::{Result, write_bytes, write_long};
use super::decimal::Decimal;
use super::document::{Json, Object};
use super::logical::{DURATION_PARTS, LogicalType, is_plain_bytes};
use super::model::{Fields, Kind, MAX_DEPTH, Model, TOO_DEEP, Type, TypeId, split_name};
use super::path::{Segment, ValueResult};
use anyhow::{bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::str::FromStr;
use uuid::Uuid;

/// Defaults and nested unions can multiply the work. A byte costs 1, and a value `VALUE_COST`.
const MAX_COST: usize = 64 * 1024 * 1024;
const VALUE_COST: usize = 32;
const TOO_COMPLEX: &str = "the value is too large or too complex to encode";

pub(super) fn encode(model: &Model, value: &Json) -> anyhow::Result<Vec<u8>> {
    if is_plain_bytes(&model[model.root]) {
        return binary(&model[model.root], value).map_err(anyhow::Error::msg);
    }
    let mut encoder = Encoder { model, out: Vec::new(), cost: 0, in_default: false };
    let result = encoder.value(model.root, value, 0);
    ensure!(encoder.cost <= MAX_COST, TOO_COMPLEX);
    match result.map_err(|error| error.into_violation()) {
        Ok(()) => Ok(encoder.out),
        Err(error) if error.path.is_empty() => bail!(error.reason),
        Err(error) => bail!("{}: {}", error.path, error.reason),
    }
}

struct Encoder<'a> {
    model: &'a Model,
    out: Vec<u8>,
    cost: usize,
    /// A default has the notation of the specification: bytes are Latin-1 text, whatever their
    /// logical type, and a union uses its first matching branch.
    in_default: bool,
}

impl<'a> Encoder<'a> {
    fn value(&mut self, id: TypeId, value: &'a Json, depth: usize) -> ValueResult<'a> {
        self.spend(match value {
            Json::String(text) | Json::Number(text) => text.len(),
            Json::Object(object) => object.keys().map(String::len).sum(),
            _ => 0,
        })?;
        let (schema, out) = (&self.model[id], &mut self.out);
        let mismatch = || format!("expected a value of type {}", schema.label());
        match (&schema.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Boolean(value)) => out.push(u8::from(*value)),
            (Kind::Int, _) => write_long(out, value.number::<i32>().ok_or_else(mismatch)?.into()),
            (Kind::Long, _) => write_long(out, value.number().ok_or_else(mismatch)?),
            (Kind::Float, _) => out.extend(float::<f32>(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Kind::Double, _) => {
                out.extend(float::<f64>(value).ok_or_else(mismatch)?.to_le_bytes())
            }
            (Kind::String, Json::String(text)) => write_bytes(out, text.as_bytes()),
            (Kind::Enum { symbols, .. }, Json::String(symbol)) => {
                let unknown = || format!("{symbol:?} is not a symbol of {}", schema.label());
                write_long(out, symbols.get_index_of(symbol).ok_or_else(unknown)? as i64);
            }
            (Kind::Bytes | Kind::Fixed(_), _) => self.bytes(schema, value)?,
            (Kind::Union(branches), _) => self.union(branches, value, depth)?,
            _ if depth == MAX_DEPTH => return Err(TOO_DEEP.into()),
            (Kind::Record { fields, .. }, Json::Object(values)) => {
                self.record(fields, values, depth + 1)?
            }
            (Kind::Array(id), Json::Array(items)) => {
                self.collection(*id, items.iter().map(|item| (None, item)), depth + 1)?;
            }
            (Kind::Map(id), Json::Object(map)) => {
                self.collection(*id, map.iter().map(|(key, it)| (Some(&**key), it)), depth + 1)?;
            }
            _ => return Err(mismatch().into()),
        }
        Ok(())
    }

    fn bytes(&mut self, schema: &Type, value: &Json) -> ValueResult<'a> {
        if let Kind::Fixed(size) = schema.kind {
            self.spend(size)?;
        }
        let bytes = if self.in_default { latin1(value) } else { binary(schema, value) }?;
        match schema.kind {
            Kind::Fixed(size) if size == bytes.len() => self.out.extend(bytes),
            Kind::Fixed(size) => {
                return Err(format!("expected {size} bytes, not {}", bytes.len()).into());
            }
            _ => write_bytes(&mut self.out, &bytes),
        }
        Ok(())
    }

    fn record(&mut self, fields: &'a Fields, values: &'a Object, depth: usize) -> ValueResult<'a> {
        let in_default = self.in_default;
        if !in_default && let Some(key) = values.keys().find(|&key| !fields.contains_key(key)) {
            return Err(format!("the schema has no field {key:?}").into());
        }
        for (name, field) in fields {
            let value = values.get(name);
            self.in_default |= value.is_none();
            let result = match value.or(field.default.as_ref()) {
                Some(value) => self.value(field.type_id, value, depth),
                None => Err("the field is missing and has no default".into()),
            };
            self.in_default = in_default;
            result.map_err(|error| error.within(Segment::Field(name)))?;
        }
        Ok(())
    }

    fn collection(
        &mut self,
        id: TypeId,
        items: impl ExactSizeIterator<Item = (Option<&'a str>, &'a Json)>,
        depth: usize,
    ) -> ValueResult<'a> {
        if items.len() > 0 {
            write_long(&mut self.out, items.len() as i64);
        }
        for (index, (key, value)) in (0..).zip(items) {
            if let Some(key) = key {
                write_bytes(&mut self.out, key.as_bytes());
            }
            let segment = key.map_or(Segment::Index(index), Segment::Field);
            self.value(id, value, depth).map_err(|error| error.within(segment))?;
        }
        write_long(&mut self.out, 0);
        Ok(())
    }

    /// Tries a named branch last, because decoding can print a map or a record of the same shape.
    fn union(&mut self, branches: &[TypeId], value: &'a Json, depth: usize) -> ValueResult<'a> {
        self.spend(branches.len())?;
        let model = self.model;
        let branch = |index: usize| &model[branches[index]];
        let mut attempts: Vec<_> = (0..branches.len())
            .filter(|&index| {
                matches!(branch(index).kind, Kind::Null) == matches!(value, Json::Null)
            })
            .map(|index| (index, value))
            .collect();
        if !self.in_default {
            attempts.sort_by_key(|&(index, _)| rank(&branch(index).kind, value));
        }
        let named = named_branch(model, branches, value);
        let (start, mut errors) = (self.out.len(), Vec::new());
        for (index, value) in attempts.into_iter().chain(named) {
            write_long(&mut self.out, index as i64);
            let Err(error) = self.value(branches[index], value, depth) else { return Ok(()) };
            self.spend(0)?;
            self.out.truncate(start);
            errors.push(error);
        }
        let error = if named.is_some() || errors.len() == 1 {
            errors.pop()
        } else {
            // The branch that matched furthest is probably the intended one.
            errors.into_iter().filter(|it| it.depth() > 0).max_by_key(|it| it.depth())
        };
        Err(error.unwrap_or_else(|| "the value matches no branch of the union".into()))
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.cost += VALUE_COST + bytes;
        if self.cost <= MAX_COST { Ok(()) } else { Err(TOO_COMPLEX) }
    }
}

/// Orders the branches of a union so that those that represent the value exactly are first.
fn rank(kind: &Kind, value: &Json) -> u8 {
    match (kind, value) {
        (Kind::Record { fields, .. }, Json::Object(values)) if fields.len() == values.len() => 0,
        (Kind::Int | Kind::Long | Kind::Enum { .. }, _) => 0,
        (Kind::String | Kind::Map(_), _) => 1,
        (Kind::Double, _) => 2,
        (Kind::Float, _) => 3,
        _ => 4,
    }
}

/// Reads Avro's own JSON form of a union, with a full or a simple name.
fn named_branch<'a>(
    model: &Model,
    branches: &[TypeId],
    value: &'a Json,
) -> Option<(usize, &'a Json)> {
    let Json::Object(object) = value else { return None };
    let (name, value) = object.first().filter(|_| object.len() == 1)?;
    let labels = || branches.iter().map(|&id| model[id].label());
    let exact = labels().position(|label| label == name);
    Some((exact.or_else(|| labels().position(|label| split_name(label).1 == name))?, value))
}

/// Finite values are numbers; NaN and the infinities are strings.
fn float<T: FromStr + Into<f64> + Copy>(value: &Json) -> Option<T> {
    match value {
        Json::String(text) => text.parse::<T>().ok().filter(|&it| !it.into().is_finite()),
        _ => value.number::<T>().filter(|&it| it.into().is_finite()),
    }
}

fn latin1(value: &Json) -> Result<Vec<u8>> {
    let bytes = value.as_str().and_then(|it| it.chars().map(|c| u8::try_from(c).ok()).collect());
    bytes.ok_or("the default is not a string of bytes")
}

/// Returns the contents of a bytes or fixed value.
fn binary(schema: &Type, value: &Json) -> Result<Vec<u8>> {
    let decimal = || match value {
        Json::String(text) | Json::Number(text) => Decimal::parse(text),
        _ => Err("expected a decimal number"),
    };
    match LogicalType::of(schema) {
        Some(LogicalType::Decimal { precision, scale }) => {
            let size = if let Kind::Fixed(size) = schema.kind { size } else { 0 };
            Ok(decimal()?.rescale(precision, scale)?.to_bytes(size))
        }
        Some(LogicalType::BigDecimal) => {
            let (decimal, mut out) = (decimal()?, Vec::new());
            write_bytes(&mut out, &decimal.to_bytes(0));
            write_long(&mut out, decimal.scale);
            Ok(out)
        }
        Some(LogicalType::Uuid) => {
            let uuid = value.as_str().and_then(|text| Uuid::try_parse(text).ok());
            uuid.map(Vec::from).ok_or("expected a UUID")
        }
        Some(LogicalType::Duration) => {
            duration(value).ok_or("expected an object with months, days and millis")
        }
        Some(LogicalType::Temporal) | None => value
            .as_str()
            .and_then(|text| STANDARD.decode(text).ok())
            .ok_or("expected a base64 string"),
    }
}

fn duration(value: &Json) -> Option<Vec<u8>> {
    let Json::Object(object) = value else { return None };
    let [months, days, millis] = DURATION_PARTS.map(|key| object.get(key)?.number());
    let bytes = [months?, days?, millis?].map(u32::to_le_bytes).concat();
    (object.len() == DURATION_PARTS.len()).then_some(bytes)
}
