//! The keywords of each draft and the values that they take.

use super::decimal::Decimal;
use super::document::{Json, Kind};
use anyhow::ensure;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    pub(super) fn from_uri(uri: &str) -> Option<Self> {
        match metaschema_path(uri)?.trim_end_matches('#') {
            "schema" | "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" => Some(Self::V2020),
            _ => None,
        }
    }

    pub(super) fn is_modern(self) -> bool {
        self >= Self::V2019
    }

    /// Whether the keyword belongs only to other drafts.
    pub(super) fn lacks(self, keyword: &str) -> bool {
        match keyword {
            "id" => self > Self::V4,
            "$id" | "const" | "contains" | "propertyNames" => self < Self::V6,
            "if" | "then" | "else" | "readOnly" | "writeOnly" => self < Self::V7,
            "$defs" | "$anchor" | "deprecated" | "minContains" | "maxContains" => !self.is_modern(),
            "dependentRequired" | "dependentSchemas" => !self.is_modern(),
            "unevaluatedItems" | "unevaluatedProperties" => !self.is_modern(),
            "dependencies" => self.is_modern(),
            "$recursiveRef" | "$recursiveAnchor" => self != Self::V2019,
            "$dynamicRef" | "$dynamicAnchor" | "prefixItems" => self < Self::V2020,
            "additionalItems" => self == Self::V2020,
            _ => false,
        }
    }

    pub(super) fn get<'a>(self, schema: Json<'a>, keyword: &str) -> Option<Json<'a>> {
        schema.get(keyword).filter(|_| !self.lacks(keyword))
    }

    /// The members of a schema that apply. Before 2019-09, `$ref` overrides all others.
    pub(super) fn keywords(self, schema: Json<'_>) -> impl Iterator<Item = (&str, Json<'_>)> {
        let only_ref = !self.is_modern() && schema.get("$ref").is_some();
        schema
            .members()
            .filter(move |(key, _)| if only_ref { *key == "$ref" } else { !self.lacks(key) })
    }
}

pub(super) fn metaschema_path(uri: &str) -> Option<&str> {
    uri.strip_prefix("http://json-schema.org/").or(uri.strip_prefix("https://json-schema.org/"))
}

/// The kind of value that a keyword constrains, if it constrains only one.
pub(super) fn constrained_kind(keyword: &str) -> Option<Kind> {
    Some(match keyword {
        "minLength" | "maxLength" | "pattern" | "format" => Kind::String,
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => Kind::Number,
        "multipleOf" => Kind::Number,
        "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" => Kind::Array,
        "minItems" | "maxItems" | "uniqueItems" | "contains" => Kind::Array,
        "properties" | "patternProperties" | "additionalProperties" | "required" => Kind::Object,
        "minProperties" | "maxProperties" | "propertyNames" | "dependencies" => Kind::Object,
        "dependentRequired" | "dependentSchemas" | "unevaluatedProperties" => Kind::Object,
        _ => return None,
    })
}

/// The names in the value of `type`.
pub(super) fn type_names(value: Json<'_>) -> impl Iterator<Item = &str> {
    value.as_str().into_iter().chain(value.items().map(Json::text))
}

/// Checks a schema, but not its subschemas. Like Confluent's registry, it is less strict than the
/// metaschemas: for example, it allows an empty `enum` and a negative `minLength`.
pub(super) fn check(schema: Json, draft: Draft) -> anyhow::Result<()> {
    let is_schema = matches!(schema.kind(), Kind::Object | Kind::Boolean);
    ensure!(is_schema, "a schema must be an object or a boolean");
    let strings = |list: Json| {
        list.kind() == Kind::Array && list.items().all(|item| item.kind() == Kind::String)
    };
    for (keyword, value) in draft.keywords(schema) {
        let is = |kind| value.kind() == kind;
        let number = is(Kind::Number).then(|| Decimal::parse(value.text()));
        let (valid, expected) = match keyword {
            "$id" if draft.is_modern() => continue,
            "$ref" | "$dynamicRef" | "$id" | "id" | "title" | "description" | "format"
            | "pattern" => (is(Kind::String), "a string"),
            "uniqueItems" | "readOnly" | "writeOnly" | "deprecated" => {
                (is(Kind::Boolean), "a boolean")
            }
            "exclusiveMinimum" | "exclusiveMaximum" if draft == Draft::V4 => {
                (is(Kind::Boolean), "a boolean in draft 4")
            }
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => {
                (is(Kind::Number), "a number")
            }
            "multipleOf" if draft.is_modern() => (is(Kind::Number), "a number"),
            "multipleOf" => (number.is_some_and(|n| n != Decimal::default()), "a nonzero number"),
            "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties"
            | "maxProperties" => {
                (number.is_some_and(|n| n.is_integer() || draft.is_modern()), "an integer")
            }
            "enum" | "allOf" | "anyOf" | "oneOf" | "prefixItems" => (is(Kind::Array), "an array"),
            "items" if draft == Draft::V2020 => {
                (!is(Kind::Array), "one schema; use prefixItems for a tuple")
            }
            "properties" | "dependentSchemas" | "patternProperties" | "$defs" => {
                (is(Kind::Object), "an object")
            }
            "required" => (strings(value), "an array of strings"),
            "dependencies" | "dependentRequired" => {
                let is_schema =
                    |entry: Json| keyword == "dependencies" && entry.kind() != Kind::Array;
                let valid = value.members().all(|(_, entry)| strings(entry) || is_schema(entry));
                (is(Kind::Object) && valid, "an object with arrays of strings")
            }
            "type" => (
                (is(Kind::String) || strings(value))
                    && type_names(value).all(|name| Kind::from_type(name).is_some()),
                "null, boolean, integer, number, string, array, object or an array of these names",
            ),
            _ => continue,
        };
        ensure!(valid, "{keyword} must be {expected}");
    }
    Ok(())
}
