//! Prints a schema with the attribute order and the notation of Confluent's registry.

use super::defaults::{normalize, normalize_object};
use super::document::{Json, Object};
use super::logical::LogicalType;
use super::model::{Field, Kind, Model, Type, TypeId, split_name};
use std::collections::HashSet;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    /// With sorted properties and aliases, and normalized defaults.
    Normalized,
    /// With the definitions of the referenced schemas.
    Resolved,
}

pub(super) fn print(model: &Model, form: Form) -> String {
    let defined = model.referenced_names().filter(|_| form != Form::Resolved).collect();
    let mut printer = Printer { model, normalize: form == Form::Normalized, defined };
    printer.schema(model.root, "").to_string()
}

struct Printer<'a> {
    model: &'a Model,
    normalize: bool,
    /// The types that are printed as their name.
    defined: HashSet<&'a str>,
}

impl Printer<'_> {
    fn schema(&mut self, id: TypeId, enclosing: &str) -> Json {
        let it = &self.model[id];
        let is_error = matches!(it.kind, Kind::Record { is_error: true, .. }) && !self.normalize;
        let mut out = Object::new();
        set(&mut out, "type", Some(if is_error { "error" } else { it.kind.keyword() }));
        let namespace = it.name.as_ref().map_or(enclosing, |name| split_name(&name.full).0);
        if let Some(name) = &it.name {
            if !self.defined.insert(&name.full) {
                return relative(&name.full, enclosing).into();
            }
            set(&mut out, "name", Some(split_name(&name.full).1));
            set(&mut out, "namespace", (namespace != enclosing).then_some(namespace));
            set(
                &mut out,
                "doc",
                name.doc.as_deref().filter(|doc| !(self.normalize && doc.is_empty())),
            );
        }
        match &it.kind {
            Kind::Union(branches) => {
                return Json::Array(
                    branches.iter().map(|&id| self.schema(id, namespace)).collect(),
                );
            }
            Kind::Array(id) => set(&mut out, "items", Some(self.schema(*id, namespace))),
            Kind::Map(id) => set(&mut out, "values", Some(self.schema(*id, namespace))),
            Kind::Fixed(size) => set(&mut out, "size", Some(Json::Number(size.to_string()))),
            Kind::Enum { symbols, default } => {
                let symbols = symbols.iter().cloned().map(Json::String);
                set(&mut out, "symbols", Some(Json::Array(symbols.collect())));
                set(&mut out, "default", default.as_deref());
            }
            Kind::Record { fields, .. } => {
                let fields = fields.iter().map(|(name, field)| self.field(name, field, namespace));
                set(&mut out, "fields", Some(Json::Array(fields.collect())));
            }
            primitive if it.properties.is_empty() => return primitive.keyword().into(),
            _ => {}
        }
        if self.normalize {
            for &key in logical_attributes(it) {
                set(&mut out, key, it.properties.get(key).cloned());
            }
        }
        out.extend(self.properties(&it.properties));
        set(
            &mut out,
            "aliases",
            it.name.as_ref().and_then(|it| self.aliases(&it.aliases, namespace)),
        );
        Json::Object(out.into())
    }

    fn field(&mut self, name: &str, field: &Field, namespace: &str) -> Json {
        let default = field.default.as_ref().map(|value| match self.normalize {
            true => normalize(self.model, Some(field.type_id), value),
            false => value.clone(),
        });
        let mut out = Object::new();
        set(&mut out, "name", Some(name));
        set(&mut out, "type", Some(self.schema(field.type_id, namespace)));
        set(&mut out, "doc", field.doc.as_deref());
        set(&mut out, "default", default);
        set(&mut out, "order", field.order);
        set(&mut out, "aliases", self.aliases(&field.aliases, ""));
        out.extend(self.properties(&field.properties));
        Json::Object(out.into())
    }

    fn properties(&self, properties: &Object) -> Object {
        if self.normalize {
            normalize_object(self.model, None, properties)
        } else {
            properties.clone()
        }
    }

    fn aliases(&self, aliases: &[String], namespace: &str) -> Option<Json> {
        let mut aliases = Vec::from_iter(aliases);
        if self.normalize {
            aliases.sort();
        }
        let names = aliases.iter().map(|alias| relative(alias, namespace).into());
        (!aliases.is_empty()).then(|| Json::Array(names.collect()))
    }
}

fn set(object: &mut Object, key: &str, value: Option<impl Into<Json>>) {
    object.extend(value.map(|value| (key.to_owned(), value.into())));
}

/// Omits the enclosing namespace, unless the simple name is a keyword.
fn relative<'a>(full: &'a str, enclosing: &str) -> &'a str {
    let (namespace, simple) = split_name(full);
    let is_keyword = Kind::primitive(simple).is_some()
        || matches!(simple, "record" | "enum" | "fixed" | "array" | "map" | "union");
    if namespace == enclosing && !namespace.is_empty() && !is_keyword { simple } else { full }
}

/// The properties that precede the sorted ones in the normalized form.
fn logical_attributes(of: &Type) -> &'static [&'static str] {
    match LogicalType::of(of).filter(|logical| logical.is_standard(&of.kind)) {
        Some(LogicalType::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
        Some(LogicalType::Decimal { .. }) => &["logicalType", "precision", "scale"],
        Some(_) => &["logicalType"],
        None => &[],
    }
}
