//! Checks and normalizes the default values of fields.

use super::document::{Json, Object};
use super::model::{Kind, MAX_DEPTH, Model, TypeId};
use anyhow::ensure;

/// Defaults include other defaults, and unions multiply the alternatives.
const MAX_STEPS: usize = 2_000_000;

pub(super) fn check(model: &Model) -> anyhow::Result<()> {
    let mut checker = Checker { model, steps: 0 };
    for record in &model.types {
        let Kind::Record { fields, .. } = &record.kind else { continue };
        for (name, field) in fields {
            let Some(default) = &field.default else { continue };
            let matches = checker.matches(field.type_id, default, 0);
            let (record, expected) = (record.label(), model[field.type_id].label());
            ensure!(
                checker.steps <= MAX_STEPS,
                "the default of the field {record}.{name} is recursive or too complex"
            );
            ensure!(matches, "the default of the field {record}.{name} is not a valid {expected}");
        }
    }
    Ok(())
}

struct Checker<'a> {
    model: &'a Model,
    steps: usize,
}

impl Checker<'_> {
    /// As in Java, any string matches an enum or a fixed type, and any branch of a union may match.
    fn matches(&mut self, id: TypeId, value: &Json, depth: usize) -> bool {
        self.steps += if depth > MAX_DEPTH { MAX_STEPS } else { 1 };
        if self.steps > MAX_STEPS {
            return false;
        }
        let next = depth + 1;
        match (&self.model[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Boolean(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Enum { .. } | Kind::Fixed(_), Json::String(_)) => {
                true
            }
            (Kind::Float | Kind::Double, Json::String(text)) => {
                matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")
            }
            (Kind::Int, _) => value.number::<i32>().is_some(),
            (Kind::Long, _) => value.number::<i64>().is_some(),
            (Kind::Array(id), Json::Array(items)) => {
                items.iter().all(|it| self.matches(*id, it, next))
            }
            (Kind::Map(id), Json::Object(map)) => {
                map.values().all(|it| self.matches(*id, it, next))
            }
            (Kind::Union(branches), _) => branches.iter().any(|&id| self.matches(id, value, next)),
            (Kind::Record { fields, .. }, Json::Object(values)) => {
                fields.iter().all(|(name, field)| {
                    self.steps += name.len() / 32;
                    let value = values.get(name).or(field.default.as_ref());
                    value.is_some_and(|value| self.matches(field.type_id, value, next))
                })
            }
            _ => false,
        }
    }
}

/// Sorts keys, and writes numbers as floating-point numbers where the type requires them.
pub(super) fn normalize(model: &Model, id: Option<TypeId>, value: &Json) -> Json {
    let converted = match (id.map(|id| &model[id].kind), value) {
        (Some(Kind::Union(branches)), _) => {
            Some(normalize(model, branches.first().copied(), value))
        }
        (Some(Kind::Float), Json::Number(_)) => {
            value.number::<f64>().map(|it| Json::float(it as f32))
        }
        (Some(Kind::Double), Json::Number(_)) => value.number::<f64>().map(Json::float),
        (kind, Json::Array(items)) => {
            let id = if let Some(Kind::Array(id)) = kind { Some(*id) } else { None };
            Some(Json::Array(items.iter().map(|item| normalize(model, id, item)).collect()))
        }
        (kind, Json::Object(object)) => {
            Some(Json::Object(normalize_object(model, kind, object).into()))
        }
        _ => None,
    };
    converted.unwrap_or_else(|| value.clone())
}

pub(super) fn normalize_object(model: &Model, kind: Option<&Kind>, object: &Object) -> Object {
    let entry = |(key, value): (&String, _)| {
        let id = match kind {
            Some(Kind::Map(id)) => Some(*id),
            Some(Kind::Record { fields, .. }) => fields.get(key).map(|field| field.type_id),
            _ => None,
        };
        (key.clone(), normalize(model, id, value))
    };
    let mut object: Object = object.iter().map(entry).collect();
    // Java compares strings as UTF-16.
    object.sort_by(|left, _, right, _| left.encode_utf16().cmp(right.encode_utf16()));
    object
}
