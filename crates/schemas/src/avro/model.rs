//! A parsed schema: a table of types that refer to each other by index, so that it may be recursive.

use super::document::{Json, Object, object_memory};
use indexmap::{IndexMap, IndexSet};
use std::ops::Index;

/// The deepest nesting of types in a schema, and of records, arrays and maps in a value.
pub(super) const MAX_DEPTH: usize = 256;
pub(super) const TOO_DEEP: &str = "the nesting depth exceeds 256";

pub(super) type TypeId = usize;
pub(super) type Fields = IndexMap<String, Field>;

#[derive(Default)]
pub(super) struct Model {
    pub(super) types: Vec<Type>,
    pub(super) root: TypeId,
    /// The root types of the referenced schemas.
    pub(super) references: Vec<TypeId>,
    /// The first error that does not prevent decoding. Registries hold such schemas from the time
    /// when they were less strict.
    pub(super) defect: Option<String>,
}

pub(super) struct Type {
    pub(super) kind: Kind,
    /// Present for records, enums and fixed types.
    pub(super) name: Option<Name>,
    /// Custom attributes, and those of a logical type.
    pub(super) properties: Object,
}

pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record { fields: Fields, is_error: bool },
    Enum { symbols: IndexSet<String>, default: Option<String> },
    Fixed(usize),
}

pub(super) struct Name {
    pub(super) full: String,
    /// Full names. A leading dot marks an alias without a namespace for a type that has one.
    pub(super) aliases: Vec<String>,
    pub(super) doc: Option<String>,
}

pub(super) struct Field {
    pub(super) type_id: TypeId,
    pub(super) default: Option<Json>,
    /// Absent for the default order, ascending.
    pub(super) order: Option<&'static str>,
    pub(super) aliases: Vec<String>,
    pub(super) doc: Option<String>,
    pub(super) properties: Object,
}

/// Splits a full name into its namespace and its simple name.
pub(super) fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

impl Kind {
    pub(super) fn primitive(keyword: &str) -> Option<Self> {
        use Kind::*;
        let all = [Null, Boolean, Int, Long, Float, Double, Bytes, String];
        all.into_iter().find(|kind| kind.keyword() == keyword)
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
        }
    }

    pub(super) fn children(&self) -> Vec<TypeId> {
        match self {
            Self::Array(child) | Self::Map(child) => vec![*child],
            Self::Union(branches) => branches.clone(),
            Self::Record { fields, .. } => fields.values().map(|field| field.type_id).collect(),
            _ => Vec::new(),
        }
    }
}

impl Type {
    /// The full name or the keyword, which identifies a branch of a union.
    pub(super) fn label(&self) -> &str {
        self.name.as_ref().map_or(self.kind.keyword(), |name| &name.full)
    }

    fn memory(&self) -> usize {
        // Includes the string's entry in a list or a hash table.
        let text = |text: &String| text.len() + 96;
        let names = |name, aliases: &[String], doc: &Option<String>| {
            text(name) + aliases.iter().chain(doc).map(text).sum::<usize>()
        };
        let field = |(name, field): (_, &Field)| {
            size_of::<Field>()
                + names(name, &field.aliases, &field.doc)
                + field.default.as_ref().map_or(0, Json::memory)
                + object_memory(&field.properties)
        };
        let contents = match &self.kind {
            Kind::Union(branches) => branches.capacity() * size_of::<TypeId>(),
            Kind::Record { fields, .. } => fields.iter().map(field).sum(),
            Kind::Enum { symbols, default } => symbols.iter().chain(default).map(text).sum(),
            _ => 0,
        };
        let name = self.name.as_ref().map_or(0, |it| names(&it.full, &it.aliases, &it.doc));
        size_of::<Self>() + contents + name + object_memory(&self.properties)
    }
}

impl From<Kind> for Type {
    fn from(kind: Kind) -> Self {
        Self { kind, name: None, properties: Object::new() }
    }
}

impl Model {
    pub(super) fn memory(&self) -> usize {
        self.types.iter().map(Type::memory).sum()
    }

    /// The full names of the referenced schemas, which the stored text does not define again.
    pub(super) fn referenced_names(&self) -> impl Iterator<Item = &str> {
        self.references.iter().filter_map(|&id| Some(self[id].name.as_ref()?.full.as_str()))
    }
}

impl Index<TypeId> for Model {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id]
    }
}
