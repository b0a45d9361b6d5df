//! Reads parts of JSON text without building a tree, which could be many times as large.

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// Each level of nested arrays is parsed again, so deeper elements are ignored.
const MAX_ARRAY_DEPTH: usize = 8;

/// A string that borrows from the text unless it has escapes.
#[derive(serde::Deserialize)]
pub(crate) struct Text<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

/// Calls `read` with the JSON object in a record's value. `read` returns `None` for invalid JSON.
pub(crate) fn read_object<T>(value: &[u8], mut read: impl FnMut(&str) -> Option<T>) -> Option<T> {
    // Confluent's framing is a version byte, and the id or GUID of a schema.
    let payload = match value {
        [0, framed @ ..] => framed.get(4..)?,
        [1, framed @ ..] => framed.get(16..)?,
        _ => value,
    };
    let text = str::from_utf8(payload).ok()?.trim_start_matches('\u{feff}').trim_ascii_start();
    text.starts_with('{').then(|| read(text).or_else(|| read(&replace_non_finite(text)?)))?
}

/// Replaces the non-finite numbers that Python writes with `null`. Returns `None` if there are none.
fn replace_non_finite(text: &str) -> Option<String> {
    let (mut replaced, mut copied, mut in_string) = (String::new(), 0, false);
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => _ = bytes.next(),
            b'N' | b'I' | b'-' if !in_string && at >= copied => {
                let tokens = ["NaN", "Infinity", "-Infinity"];
                if let Some(token) = tokens.iter().find(|token| text[at..].starts_with(**token)) {
                    replaced.extend([&text[copied..at], "null"]);
                    copied = at + token.len();
                }
            }
            _ => {}
        }
    }
    (copied > 0).then(|| replaced + &text[copied..])
}

/// Calls `visit` with each field of an object, or with each element of an array and an empty name.
/// Returns `None` if the text is neither.
pub(crate) fn for_each<'a>(text: &'a str, visit: impl FnMut(&str, &'a str)) -> Option<()> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    deserializer.deserialize_any(Children(visit)).and_then(|()| deserializer.end()).ok()
}

/// Visits a value or, if it is an array, each element. Nested arrays are flattened.
pub(crate) fn for_each_element(text: &str, visit: &mut dyn FnMut(&str)) {
    fn flatten(text: &str, depth: usize, visit: &mut dyn FnMut(&str)) {
        if !text.starts_with('[') {
            visit(text);
        } else if depth < MAX_ARRAY_DEPTH {
            for_each(text, |_, element| flatten(element, depth + 1, visit));
        }
    }
    flatten(text, 0, visit);
}

/// Visits each field of an object, or of the objects in an array.
pub(crate) fn for_each_field(text: &str, visit: &mut dyn FnMut(&str, &str)) {
    for_each_element(text, &mut |element| {
        if element.starts_with('{') {
            for_each(element, &mut *visit);
        }
    });
}

/// Visits the values that the field `name` has at a dotted path. If a dotted name continues beyond
/// the path, `visit` also receives the rest of the name. Recurses once for each dot in the path.
pub(crate) fn resolve(
    path: &str,
    name: &str,
    value: &str,
    visit: &mut dyn FnMut(Option<&str>, &str),
) {
    if name == path {
        visit(None, value);
    } else if let Some(rest) = strip_parent(name, path) {
        visit(Some(rest), value);
    } else if let Some(rest) = strip_parent(path, name) {
        for_each_field(value, &mut |name, value| resolve(rest, name, value, visit));
    }
}

fn strip_parent<'a>(path: &'a str, parent: &str) -> Option<&'a str> {
    path.get(parent.len()..)?.strip_prefix('.').filter(|_| path.starts_with(parent))
}

struct Children<F>(F);

impl<'a, F: FnMut(&str, &'a str)> Visitor<'a> for Children<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, value)) = map.next_entry::<Text<'a>, &RawValue>()? {
            self.0(&name.0, value.get());
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            self.0("", element.get());
        }
        Ok(())
    }
}

/// A JSON value without duplicate names. `Value` would silently keep only the last condition.
pub(crate) struct Strict(pub(crate) Value);

impl<'a> Deserialize<'a> for Strict {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(StrictVisitor).map(Self)
    }
}

struct StrictVisitor;

macro_rules! scalars {
    ($($method:ident($kind:ty)),*) => {
        $(fn $method<E>(self, value: $kind) -> Result<Value, E> {
            Ok(value.into())
        })*
    };
}

impl<'a> Visitor<'a> for StrictVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<Value, A::Error> {
        let next = || elements.next_element().map(|it| it.map(|Strict(value)| value)).transpose();
        std::iter::from_fn(next).collect()
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = serde_json::Map::new();
        while let Some(name) = map.next_key::<String>()? {
            if fields.contains_key(&name) {
                return Err(A::Error::custom(format!("duplicate name {name:?}")));
            }
            fields.insert(name, map.next_value::<Strict>()?.0);
        }
        Ok(fields.into())
    }
}
