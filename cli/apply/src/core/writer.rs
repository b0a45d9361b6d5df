//! Writes declarations as TOML.

use super::documents::Scope;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, Value};

pub(super) struct Writer<'a> {
    pub(super) scope: &'a Scope,
    pub(super) document: DocumentMut,
    pub(super) warnings: Vec<String>,
}

impl Writer<'_> {
    pub(super) fn add(&mut self, section: &str, name: &str, table: Table) {
        if self.scope.has(section, name) {
            let mut empty = Table::new();
            empty.set_implicit(true);
            self.document.entry(section).or_insert(Item::Table(empty))[name] = table.into();
        }
    }
}

/// A number or a boolean if that reads back as the same text.
pub(super) fn scalar(text: &str) -> Value {
    let number = text.parse::<i64>().ok().filter(|it| it.to_string() == text).map(Value::from);
    number.or(text.parse::<bool>().ok().map(Value::from)).unwrap_or_else(|| text.into())
}

/// Adds a list with one item per line, unless it is empty.
pub(super) fn insert_rows(
    table: &mut Table,
    key: &str,
    rows: impl IntoIterator<Item = InlineTable>,
) {
    let mut list = Array::from_iter(rows);
    list.iter_mut().for_each(|it| it.decor_mut().set_prefix("\n    "));
    list.set_trailing_comma(true);
    list.set_trailing("\n");
    table.extend((!list.is_empty()).then_some((key, list)));
}

/// Escapes the name, so that the path stays in the directory and is a valid key of a Kubernetes Secret.
pub(super) fn secret_path(name: &str, extension: &str) -> String {
    let is_plain = |it: u8| {
        it.is_ascii_alphanumeric() || b"-.".contains(&it) || it == b'_' && !name.contains("_x")
    };
    let name =
        String::from_iter(name.bytes().map(|it| {
            if is_plain(it) { char::from(it).to_string() } else { format!("_x{it:02x}") }
        }));
    format!("secrets/{name}.{extension}")
}
