//! Decides which shape each keyword of a subschema belongs to. The irregular cases reproduce the
//! verdicts of Confluent's registry; they do not affect validation.

use super::print;
use crate::json_schema::document::{Json, Kind};
use crate::json_schema::shape::{Constraints, Form, Shape};
use crate::json_schema::syntax::{self, Draft, constrained_kind};

pub(super) type Keyword<'a> = (&'a str, Json<'a>);

/// The kind of typed shape that a keyword belongs to.
pub(super) fn group(keyword: &str, draft: Draft) -> Option<Kind> {
    constrained_kind(keyword).filter(|_| keyword != "format" || !draft.is_modern())
}

fn is_structural(keyword: &str) -> bool {
    matches!(
        keyword,
        "type" | "$ref" | "const" | "enum" | "not" | "allOf" | "anyOf" | "oneOf" | "if"
    ) || constrained_kind(keyword).is_some()
}

pub(super) fn has_effect((keyword, value): Keyword, draft: Draft) -> bool {
    match keyword {
        "properties" | "patternProperties" => !draft.is_modern() || value.size() > 1,
        "readOnly" | "writeOnly" => value.is_true(),
        _ => is_structural(keyword),
    }
}

/// Removes and returns the keywords that do not apply to the members of a list of types in modern
/// drafts. Only an unbroken run of keywords for those types does, of a single kind before `type`.
pub(super) fn detach<'a>(
    keywords: &mut Vec<Keyword<'a>>,
    schema: Json,
    types: Json,
) -> Vec<Keyword<'a>> {
    const LAST: [&str; 4] =
        ["properties", "patternProperties", "unevaluatedItems", "unevaluatedProperties"];
    // Confluent visits the other keywords in the order of a Java `HashMap`.
    let buckets = (4 * schema.members().count()).div_ceil(3).next_power_of_two().max(16);
    keywords.sort_by_key(|(keyword, _)| {
        let hash =
            keyword.bytes().fold(0u32, |h, byte| h.wrapping_mul(31).wrapping_add(byte.into()));
        (LAST.iter().position(|last| last == keyword), (hash ^ (hash >> 16)) as usize % buckets)
    });
    let kinds: Vec<_> = keywords.iter().map(|(keyword, _)| group(keyword, Draft::V2020)).collect();
    let listed = |kind: &&Option<Kind>| {
        syntax::type_names(types).any(|name| Kind::from_type(name) == **kind)
    };
    let before = kinds.iter().take_while(|kind| listed(kind) && **kind == kinds[0]).count();
    let run = match keywords.get(before) {
        Some(("type", _)) => before + 1 + kinds[before + 1..].iter().take_while(listed).count(),
        _ => 0,
    };
    keywords.split_off(run)
}

pub(super) fn annotate(shape: &mut Shape, schema: Json, draft: Draft) {
    let is_ref = matches!(shape.form, Form::Ref(_));
    for (keyword, value) in schema.members() {
        match keyword {
            "default" if is_ref || (draft.is_modern() && value.kind() == Kind::Null) => continue,
            "default" => shape.has_default = true,
            "connect.type" => shape.connect_bytes = value.text() == "bytes",
            "title" | "description" => {}
            "$ref" => continue,
            _ if is_ref && !draft.is_modern() => {}
            _ if is_recognized((keyword, value), draft) => continue,
            _ => {}
        }
        shape.annotations.insert(keyword.into(), print(value));
    }
}

/// Confluent compares the bounds of `contains` even in drafts that lack them. In modern drafts, it
/// ignores them and the `unevaluated` keywords next to definitions or unrecognized keywords.
pub(super) fn adjust_modern_keywords(
    out: &mut Constraints,
    kind: Kind,
    schema: Json,
    draft: Draft,
) {
    const BOUNDS: [&str; 2] = ["minContains", "maxContains"];
    if !draft.is_modern() && kind == Kind::Array {
        let bounds = schema.members().filter(|(keyword, _)| BOUNDS.contains(keyword));
        out.scalars.extend(bounds.map(|(keyword, value)| (keyword.into(), print(value))));
    } else if !schema.members().all(|keyword| is_recognized(keyword, draft)) {
        out.unevaluated = None;
        out.scalars.retain(|keyword, _| !BOUNDS.contains(&keyword.as_str()));
    }
}

fn is_recognized((keyword, value): Keyword, draft: Draft) -> bool {
    match keyword {
        "title" | "description" | "default" => true,
        "$schema" | "$id" | "$anchor" | "$dynamicAnchor" | "$dynamicRef" | "$vocabulary"
        | "then" | "else" | "readOnly" | "writeOnly" | "deprecated" | "minContains"
        | "maxContains" => draft.is_modern(),
        "$defs" => value.size() == 1,
        _ => is_structural(keyword) && !draft.lacks(keyword),
    }
}
