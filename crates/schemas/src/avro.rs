//! Avro records as JSON.

use crate::json;
use anyhow::{anyhow, ensure};
use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema, util};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::Value as Json;

/// The memory for one decoded record.
const MAX_ALLOCATION_BYTES: usize = 64 * 1024 * 1024;
const MAX_DEPTH: usize = 128;
/// Formatting a decimal takes quadratic time.
const MAX_DECIMAL_BITS: u64 = 4096;

pub(crate) struct AvroSchema {
    root: Schema,
    references: Vec<Schema>,
}

impl AvroSchema {
    /// Each reference must follow those that it uses.
    pub(crate) fn parse(root: &str, references: &[(String, String)]) -> anyhow::Result<Self> {
        // Both limits are global, and only the first call sets them.
        util::max_allocation_bytes(MAX_ALLOCATION_BYTES);
        util::max_decode_recursion_depth(MAX_DEPTH);
        let texts: Vec<_> =
            references.iter().map(|(_, text)| relaxed(text)).collect::<Result<_, _>>()?;
        let (root, references) = Schema::parse_str_with_list(&relaxed(root)?, texts)?;
        Ok(Self { root, references })
    }

    pub(crate) fn decode(&self, mut payload: &[u8]) -> anyhow::Result<String> {
        // Confluent's serializers write this type without its length.
        if matches!(self.root, Schema::Bytes) {
            return json::to_string(|out| STANDARD.encode(payload).serialize(out));
        }
        let all = self.references.iter().chain([&self.root]);
        let resolved = ResolvedSchema::new_with_schemata(all.collect())?;
        let names = resolved.get_names().clone();
        let reader = GenericDatumReader::builder(&self.root).resolved_writer_schemata(resolved);
        let value = reader.build()?.read_value(&mut payload).map_err(explain)?;
        ensure!(payload.is_empty(), "{} bytes follow the record", payload.len());
        json::to_string(|out| {
            Datum { value: &value, schema: &self.root, names: &names }.serialize(out)
        })
    }
}

/// Removes what this library validates, Confluent's does not, and decoding does not need.
fn relaxed(text: &str) -> serde_json::Result<String> {
    let mut schema = serde_json::from_str(text)?;
    relax(&mut schema);
    Ok(schema.to_string())
}

fn relax(schema: &mut Json) {
    match schema {
        Json::String(name) => *name = name.split('.').map(valid_name).collect::<Vec<_>>().join("."),
        Json::Array(union) => union.iter_mut().for_each(relax),
        Json::Object(object) => {
            // A UUID is shown as its text in any case, even if it is malformed.
            let is_string = object.get("type").is_some_and(|it| it == "string");
            object.retain(|key, _| {
                !(key == "default" || key == "aliases" || (is_string && key == "logicalType"))
            });
            for key in ["name", "namespace", "type", "items", "values"] {
                object.get_mut(key).into_iter().for_each(relax);
            }
            let fields =
                object.get_mut("fields").and_then(Json::as_array_mut).into_iter().flatten();
            for field in fields.filter_map(Json::as_object_mut) {
                field.retain(|key, _| key != "default");
                field.get_mut("type").into_iter().for_each(relax);
            }
        }
        _ => {}
    }
}

/// Escapes a part of a type's name, which the JSON never shows.
fn valid_name(part: &str) -> String {
    let escape = |(at, c): (usize, char)| match c.is_ascii_alphabetic()
        || c == '_'
        || (at > 0 && c.is_ascii_digit())
    {
        true => c.to_string(),
        false => format!("_{:x}_", u32::from(c)),
    };
    part.char_indices().map(escape).collect()
}

/// Replaces messages that are addressed to the library's callers.
fn explain(error: apache_avro::Error) -> anyhow::Error {
    match error.details() {
        Details::MemoryAllocation { .. } => {
            anyhow!("the record needs more than {MAX_ALLOCATION_BYTES} bytes of memory")
        }
        Details::ReadBytes(_) | Details::ReadString(_) | Details::ReadVariableIntegerBytes(_) => {
            anyhow!("the record is truncated")
        }
        Details::DecodeRecursionLimit { .. } => {
            anyhow!("the record is nested more than {MAX_DEPTH} levels deep")
        }
        _ => error.into(),
    }
}

/// A value with its schema, which has the scale of a decimal.
struct Datum<'a> {
    value: &'a Value,
    schema: &'a Schema,
    names: &'a NamesRef<'a>,
}

impl Serialize for Datum<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let child = |value, schema| Datum { value, schema, names: self.names };
        let mismatch = || S::Error::custom("the value does not match its schema");
        match (self.value, self.schema) {
            (value, Schema::Ref { name }) => {
                child(value, self.names.get(name).ok_or_else(mismatch)?).serialize(out)
            }
            (Value::Union(index, value), Schema::Union(union)) => {
                let variant = union.variants().get(*index as usize).ok_or_else(mismatch)?;
                child(value, variant).serialize(out)
            }
            (Value::Record(values), Schema::Record(record)) => {
                let fields = values.iter().zip(&record.fields);
                out.collect_map(fields.map(|((name, value), it)| (name, child(value, &it.schema))))
            }
            (Value::Array(items), Schema::Array(array)) => {
                out.collect_seq(items.iter().map(|item| child(item, &array.items)))
            }
            (Value::Map(entries), Schema::Map(map)) => {
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_by_key(|(key, _)| *key);
                out.collect_map(entries.into_iter().map(|(key, it)| (key, child(it, &map.types))))
            }
            (Value::Decimal(digits), Schema::Decimal(schema)) => {
                let scale = i64::try_from(schema.scale).map_err(S::Error::custom)?;
                decimal(&BigDecimal::new(digits.clone().into(), scale), out)
            }
            (Value::BigDecimal(number), _) => decimal(number, out),
            (Value::Null, _) => out.serialize_unit(),
            (Value::Boolean(value), _) => value.serialize(out),
            (Value::Int(value) | Value::Date(value) | Value::TimeMillis(value), _) => {
                value.serialize(out)
            }
            (
                Value::Long(value)
                | Value::TimeMicros(value)
                | Value::TimestampMillis(value)
                | Value::TimestampMicros(value)
                | Value::TimestampNanos(value)
                | Value::LocalTimestampMillis(value)
                | Value::LocalTimestampMicros(value)
                | Value::LocalTimestampNanos(value),
                _,
            ) => value.serialize(out),
            (Value::Float(value), _) if value.is_finite() => value.serialize(out),
            (Value::Double(value), _) if value.is_finite() => value.serialize(out),
            // JSON has no such numbers, and they would be written as null.
            (Value::Float(value), _) => out.collect_str(value),
            (Value::Double(value), _) => out.collect_str(value),
            (Value::String(text) | Value::Enum(_, text), _) => text.serialize(out),
            (Value::Uuid(uuid), _) => out.collect_str(uuid),
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => {
                STANDARD.encode(bytes).serialize(out)
            }
            (Value::Duration(it), _) => out.collect_map([
                ("months", u32::from(it.months())),
                ("days", it.days().into()),
                ("millis", it.millis().into()),
            ]),
            _ => Err(mismatch()),
        }
    }
}

/// Writes a string, because readers of JSON round numbers.
fn decimal<S: Serializer>(number: &BigDecimal, out: S) -> Result<S::Ok, S::Error> {
    let (digits, scale) = number.as_bigint_and_scale();
    if digits.bits().max(scale.unsigned_abs()) > MAX_DECIMAL_BITS {
        return Err(S::Error::custom("a decimal has too many digits"));
    }
    number.to_plain_string().serialize(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(schema: &str, payload: &[u8]) -> anyhow::Result<String> {
        crate::stack::isolated(|| AvroSchema::parse(schema, &[])?.decode(payload))
    }

    #[test]
    fn a_referenced_decimal_keeps_its_scale() {
        let money = r#"{"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name":
            "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}]}"#;
        let order = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
            {"name": "total", "type": ["null", "Money"]}, {"name": "rate", "type": "float"}]}"#;
        let schema = AvroSchema::parse(order, &[("Money".into(), money.into())]).expect("valid");
        let json = schema.decode(b"\x02\x04\x04\xd2\0\0\xc0\x7f").expect("decoded");
        assert_eq!(json, r#"{"total":{"amount":"12.34"},"rate":"NaN"}"#);
    }

    #[test]
    fn invalid_namespaces_defaults_and_uuids_are_tolerated() {
        let schema = r#"{"type": "record", "name": "Row", "namespace": "my-server.1db", "fields": [
            {"name": "id", "type": {"type": "string", "logicalType": "uuid"}, "default": null},
            {"name": "next", "type": ["null", "my-server.1db.Row"]}]}"#;
        assert_eq!(decode(schema, b"\x02x\0").unwrap(), r#"{"id":"x","next":null}"#);
    }

    #[test]
    fn malformed_and_oversized_records_are_errors() {
        let list = r#"{"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", "L"]}]}"#;
        assert_eq!(decode(list, b"\x02\0").expect("shallow"), r#"{"next":{"next":null}}"#);
        for (schema, payload) in [
            (list, &[2; 100_000][..]),
            (list, b"\x02"),
            (list, b"\0\0"),
            (r#""string""#, b"\x08ab"),
            (r#"{"type": "array", "items": "null"}"#, b"\xfe\xff\xff\xff\x0f\0"),
        ] {
            assert!(decode(schema, payload).is_err(), "{schema}: {} bytes", payload.len());
        }
    }
}
