//! Builds the model from the text of a schema and its references.

use super::defaults;
use super::document::{Json, Object};
use super::model::{
    Field, Fields, Kind, MAX_DEPTH, Model, Name, TOO_DEEP, Type, TypeId, split_name,
};
use anyhow::{Context as _, Result, bail, ensure};
use indexmap::IndexSet;
use std::collections::{BTreeMap, HashSet};

const MAX_NAME_BYTES: usize = 1024;
/// Every full name repeats its namespace, so the names can be much larger than the text.
const MAX_TOTAL_NAME_BYTES: usize = 8 * 1024 * 1024;

const TYPE_ATTRIBUTES: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const FIELD_ATTRIBUTES: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

pub(super) fn parse(text: &str, references: &[(String, String)]) -> Result<Model> {
    let mut parser = Parser::default();
    for (name, text) in references {
        let id = parser.document(text).with_context(|| format!("reference {name}"))?;
        parser.model.references.push(id);
    }
    parser.model.root = parser.document(text)?;
    parser.finish()
}

#[derive(Default)]
struct Parser {
    model: Model,
    /// The first definition of each full name, and the primitive types in use.
    defined: BTreeMap<String, TypeId>,
    /// The places reserved for names that are used before their definition.
    pending: BTreeMap<String, TypeId>,
    name_bytes: usize,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId> {
        self.schema(&Json::parse(text)?, "")
    }

    /// Applies the rules that need every definition.
    fn finish(self) -> Result<Model> {
        let Self { mut model, defined, pending, .. } = self;
        if let Some(name) = pending.keys().next() {
            bail!("the type {name:?} is not defined in the schema or its references");
        }
        for (id, it) in model.types.iter().enumerate() {
            if let Kind::Union(branches) = &it.kind {
                check_union(&model, branches)?;
            }
            if let Some(&first) = it.name.as_ref().and_then(|name| defined.get(&name.full)) {
                let agrees = first == id || same_definition(&model, &model[first], it);
                ensure!(agrees, "the type {} has two different definitions", it.label());
            }
        }
        check_depth(&model, model.root, &mut HashSet::new(), 0)?;
        check_depth(&model, model.root, &mut model.referenced_names().collect(), 0)?;
        model.types.shrink_to_fit();
        Ok(model)
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<TypeId> {
        match json {
            Json::String(name) => self.lookup(name, namespace),
            Json::Object(object) => self.object(object, namespace),
            Json::Array(branches) => {
                let ids = branches.iter().map(|branch| self.schema(branch, namespace));
                let union = Kind::Union(ids.collect::<Result<_>>()?);
                Ok(self.add(union.into()))
            }
            _ => bail!("a type must be a name, an object or an array, not {json}"),
        }
    }

    fn object(&mut self, object: &Object, namespace: &str) -> Result<TypeId> {
        let keyword = required(object, "type")?;
        let Some(keyword) = keyword.as_str() else {
            self.tolerate(|| "the attribute \"type\" of a type must be a string".into());
            let id = self.schema(keyword, namespace)?;
            // Avro's Rust library has written logical types as a wrapper around a fixed type.
            if matches!(self.model[id].kind, Kind::Fixed(_) | Kind::Bytes) {
                self.model.types[id].properties.extend(properties(object, &TYPE_ATTRIBUTES));
            }
            return Ok(id);
        };
        let kind = match keyword {
            "record" | "error" | "enum" | "fixed" => return self.named(keyword, object, namespace),
            "array" => Kind::Array(self.schema(required(object, "items")?, namespace)?),
            "map" => Kind::Map(self.schema(required(object, "values")?, namespace)?),
            _ => match Kind::primitive(keyword) {
                Some(kind) => kind,
                None => return self.lookup(keyword, namespace),
            },
        };
        Ok(self.add(Type { kind, name: None, properties: properties(object, &TYPE_ATTRIBUTES) }))
    }

    fn lookup(&mut self, name: &str, namespace: &str) -> Result<TypeId> {
        let primitive = Kind::primitive(name);
        let full = self.qualify(name, if primitive.is_some() { "" } else { namespace })?;
        let defined = self.defined.get(&full).or_else(|| self.defined.get(name));
        if let Some(&id) = defined.or_else(|| self.pending.get(&full)) {
            return Ok(id);
        }
        let names = if primitive.is_some() { &mut self.defined } else { &mut self.pending };
        names.insert(full, self.model.types.len());
        Ok(self.add(primitive.unwrap_or(Kind::Null).into()))
    }

    fn named(&mut self, keyword: &str, object: &Object, namespace: &str) -> Result<TypeId> {
        let name =
            text(object, "name").with_context(|| format!("the {keyword} type has no name"))?;
        let full = self.qualify(name, text(object, "namespace").unwrap_or(namespace))?;
        ensure!(Kind::primitive(&full).is_none(), "{full} is the name of a primitive type");
        full.split('.').try_for_each(|part| self.check_name(part))?;
        let id = self.pending.remove(&full).unwrap_or_else(|| self.add(Kind::Null.into()));
        self.defined.entry(full.clone()).or_insert(id);

        let namespace = split_name(&full).0;
        let mut properties = properties(object, &TYPE_ATTRIBUTES);
        let kind = match keyword {
            "enum" => self.enumeration(object, properties.shift_remove("default")),
            "fixed" => fixed(object),
            _ => self.record(object, namespace, keyword == "error"),
        };
        let kind = kind.with_context(|| format!("{keyword} {full}"))?;
        let mut aliases = IndexSet::new();
        for alias in self.aliases(object) {
            self.check_name(split_name(alias).1)?;
            let alias = self.qualify(alias, namespace)?;
            let is_global = !namespace.is_empty() && !alias.contains('.');
            aliases.insert(if is_global { format!(".{alias}") } else { alias });
        }
        let doc = text(object, "doc").map(Into::into);
        let name = Name { full, aliases: Vec::from_iter(aliases), doc };
        self.model.types[id] = Type { kind, name: Some(name), properties };
        Ok(id)
    }

    fn record(&mut self, object: &Object, namespace: &str, is_error: bool) -> Result<Kind> {
        let list = array(object, "fields")?;
        let mut fields = Fields::with_capacity(list.len());
        for json in list {
            let Json::Object(object) = json else { bail!("a field must be an object") };
            let name = text(object, "name").context("a field has no name")?;
            self.check_name(name)?;
            let field = self.field(object, namespace).with_context(|| format!("field {name}"))?;
            ensure!(fields.insert(name.into(), field).is_none(), "duplicate field {name}");
        }
        Ok(Kind::Record { fields, is_error })
    }

    fn field(&mut self, object: &Object, namespace: &str) -> Result<Field> {
        let type_id = self.schema(required(object, "type")?, namespace)?;
        let mut default = object.get("default").cloned();
        if matches!(self.model[type_id].kind, Kind::Float | Kind::Double)
            && let Some(Ok(number)) = text(object, "default").map(|it| it.trim().parse::<f64>())
        {
            default = Some(Json::float(number));
        }
        let order = object.get("order").map(|it| it.as_str().unwrap_or_default().to_lowercase());
        let order = match order.as_deref() {
            None | Some("ascending") => None,
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            Some(_) => {
                self.tolerate(|| {
                    "the order of a field must be ascending, descending or ignore".into()
                });
                None
            }
        };
        Ok(Field {
            type_id,
            default,
            order,
            aliases: self.aliases(object).into_iter().map(Into::into).collect(),
            doc: text(object, "doc").map(Into::into),
            properties: properties(object, &FIELD_ATTRIBUTES),
        })
    }

    fn enumeration(&mut self, object: &Object, default: Option<Json>) -> Result<Kind> {
        let mut symbols = IndexSet::new();
        for symbol in array(object, "symbols")? {
            let symbol = symbol.as_str().context("a symbol must be a string")?;
            self.check_name(symbol)?;
            ensure!(symbols.insert(symbol.to_owned()), "duplicate symbol {symbol}");
        }
        let default = default.as_ref().and_then(Json::as_str);
        if let Some(default) = default.filter(|&it| !symbols.contains(it)) {
            self.tolerate(|| format!("the default {default:?} is not a symbol of its enum"));
        }
        Ok(Kind::Enum { symbols, default: default.map(Into::into) })
    }

    fn aliases<'a>(&mut self, object: &'a Object) -> IndexSet<&'a str> {
        let aliases = match object.get("aliases") {
            None => Some(IndexSet::new()),
            Some(Json::Array(aliases)) => aliases.iter().map(Json::as_str).collect(),
            Some(_) => None,
        };
        if aliases.is_none() {
            self.tolerate(|| "aliases must be an array of strings".into());
        }
        aliases.unwrap_or_default()
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<String> {
        let full = match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => simple.to_owned(),
            (namespace, simple) => format!("{namespace}.{simple}"),
        };
        ensure!(full.len() <= MAX_NAME_BYTES, "a full name exceeds {MAX_NAME_BYTES} bytes");
        self.name_bytes += full.len();
        ensure!(
            self.name_bytes <= MAX_TOTAL_NAME_BYTES,
            "the full names exceed {MAX_TOTAL_NAME_BYTES} bytes in total"
        );
        Ok(full)
    }

    fn check_name(&mut self, name: &str) -> Result<()> {
        ensure!(name.len() <= MAX_NAME_BYTES, "a name exceeds {MAX_NAME_BYTES} bytes");
        let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
            && name.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'_');
        if !is_valid {
            self.tolerate(|| format!("the name {name:?} must match [A-Za-z_][A-Za-z0-9_]*"));
        }
        Ok(())
    }

    fn tolerate(&mut self, defect: impl FnOnce() -> String) {
        self.model.defect.get_or_insert_with(defect);
    }

    fn add(&mut self, new: Type) -> TypeId {
        self.model.types.push(new);
        self.model.types.len() - 1
    }
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Json> {
    object.get(key).with_context(|| format!("the attribute {key:?} is missing"))
}

fn text<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}

fn array<'a>(object: &'a Object, key: &str) -> Result<&'a [Json]> {
    match required(object, key)? {
        Json::Array(items) => Ok(items),
        _ => bail!("the attribute {key:?} must be an array"),
    }
}

fn properties(object: &Object, reserved: &[&str]) -> Object {
    let custom = object.iter().filter(|(key, _)| !reserved.contains(&key.as_str()));
    custom.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn fixed(object: &Object) -> Result<Kind> {
    let size = required(object, "size")?.number::<i32>().and_then(|it| it.try_into().ok());
    size.map(Kind::Fixed).context("the size must be a non-negative 32-bit integer")
}

fn check_union(model: &Model, branches: &[TypeId]) -> Result<()> {
    let mut labels = HashSet::new();
    for branch in branches.iter().map(|&id| &model[id]) {
        ensure!(!matches!(branch.kind, Kind::Union(_)), "a union directly contains another union");
        ensure!(labels.insert(branch.label()), "a union contains {} twice", branch.label());
    }
    Ok(())
}

/// A definition may be repeated with other documentation and aliases, or in its normalized form.
fn same_definition(model: &Model, left: &Type, right: &Type) -> bool {
    let same_child = |(left, right): (&TypeId, &TypeId)| {
        let (left, right) = (&model[*left], &model[*right]);
        match (&left.name, &right.name) {
            (None, None) => same_definition(model, left, right),
            (Some(left), Some(right)) => left.full == right.full,
            _ => false,
        }
    };
    let same_field = |(a, b): (&Field, &Field)| {
        let default = |it: &Field| {
            it.default.as_ref().map(|json| defaults::normalize(model, Some(it.type_id), json))
        };
        a.order == b.order && a.properties == b.properties && default(a) == default(b)
    };
    let same_kind = match (&left.kind, &right.kind) {
        (Kind::Record { fields: a, .. }, Kind::Record { fields: b, .. }) => {
            a.keys().eq(b.keys()) && a.values().zip(b.values()).all(same_field)
        }
        (Kind::Enum { symbols: a, .. }, Kind::Enum { symbols: b, .. }) => a.iter().eq(b),
        (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
        (Kind::Union(a), Kind::Union(b)) => a.len() == b.len(),
        (a, b) => a.keyword() == b.keyword(),
    };
    same_kind
        && left.properties == right.properties
        && left.kind.children().iter().zip(&right.kind.children()).all(same_child)
}

/// Bounds the recursion of printing, which a chain of names can make deeper than the text.
fn check_depth<'a>(
    model: &'a Model,
    id: TypeId,
    seen: &mut HashSet<&'a str>,
    depth: usize,
) -> Result<()> {
    ensure!(depth <= MAX_DEPTH, TOO_DEEP);
    if model[id].name.as_ref().is_none_or(|name| seen.insert(&name.full)) {
        for child in model[id].kind.children() {
            check_depth(model, child, seen, depth + 1)?;
        }
    }
    Ok(())
}
