//! Removes the differences between equivalent spellings of a linked file.

use super::lexer::{integer, is_number};
use super::syntax::{File, Kind, Node, Range, Setting, Value, camel_case, extension_name};
use super::types::Types;
use std::collections::{BTreeMap, HashMap};
use std::mem::take;

pub(super) fn normalize(mut file: File, types: &Types) -> File {
    file.syntax.take_if(|it| it == "proto2");
    file.imports.sort();
    file.imports.dedup();
    normalize_node(&mut file.package, types);
    file
}

fn normalize_node(node: &mut Node, types: &Types) {
    // The descriptors of Go and JavaScript name every field for JSON, unlike their source text.
    let json_name = Value::Text(camel_case(&node.field_name()).into());
    node.options.retain(|it| it.path != ["json_name"] || it.value != json_name);
    node.options = normalize_options(take(&mut node.options));
    if let Kind::Field(field) = &mut node.kind
        && field.key.is_none()
        && let Some([key, value]) = types.map_entry(types.find(&field.type_name))
    {
        field.key = Some(key.type_name.clone());
        field.type_name.clone_from(&value.type_name);
    }
    let mut extends = HashMap::new();
    for child in take(&mut node.children) {
        let children = &mut node.children;
        match &child.kind {
            Kind::Message if child.is_map_entry() => {}
            Kind::Oneof | Kind::Extend if child.children.is_empty() => {}
            Kind::Reserved(ranges) => children.extend(split(&child, ranges, Kind::Reserved)),
            Kind::Extensions(ranges) => children.extend(split(&child, ranges, Kind::Extensions)),
            Kind::Extend => {
                let position = *extends.entry(child.name.clone()).or_insert(children.len());
                match children.get_mut(position) {
                    Some(first) => first.children.extend(child.children),
                    None => children.push(child),
                }
            }
            _ => children.push(child),
        }
    }
    node.children.iter_mut().for_each(|child| normalize_node(child, types));
    node.children.sort_by_cached_key(sort_key);
}

/// Returns one statement for each range.
fn split(
    node: &Node,
    ranges: &[Range],
    kind: fn(Vec<Range>) -> Kind,
) -> impl Iterator<Item = Node> {
    ranges.iter().cloned().map(move |mut range| {
        if let Range::Numbers(start, end) = &mut range {
            end.take_if(|end| end == start);
        }
        Node { options: node.options.clone(), ..Node::new(kind(vec![range]), "") }
    })
}

/// Declarations without a key keep their order.
fn sort_key(node: &Node) -> Option<(i32, String)> {
    match &node.kind {
        Kind::Field(field) => Some((field.number, String::new())),
        Kind::Constant(number) => Some((*number, node.name.clone())),
        Kind::Oneof => node.children.iter().find_map(sort_key),
        Kind::Reserved(ranges) | Kind::Extensions(ranges) => match ranges.first()? {
            Range::Numbers(start, _) => Some((*start, String::new())),
            Range::Name(name) => Some((i32::MAX, name.clone())),
        },
        _ => None,
    }
}

fn normalize_options(options: Vec<Setting>) -> Vec<Setting> {
    let (mut result, mut defined) = (Vec::new(), Vec::new());
    for mut setting in options {
        let is_defined = setting.path.first().is_some_and(|it| it.starts_with("[."));
        setting.remove_leading_dots();
        if is_defined {
            defined.push(setting);
        } else {
            result.push(Setting { value: normalize_value(setting.value), ..setting });
        }
    }
    for (name, value) in merge(defined) {
        result.extend(value.into_items().into_iter().map(|it| Setting::new(&name, it)));
    }
    result.sort_by_cached_key(|it| {
        it.path.first().map(|name| extension_name(name).unwrap_or(name).to_owned())
    });
    result
}

/// Combines assignments such as `a.b = 1` and `a.c = 2` into the sorted entries of one message.
fn merge(settings: impl IntoIterator<Item = Setting>) -> Vec<(String, Value)> {
    let mut fields = BTreeMap::<String, (Vec<Value>, Vec<Setting>)>::new();
    for Setting { mut path, value } in settings {
        let (values, parts) = fields.entry(path.remove(0)).or_default();
        if path.is_empty() {
            values.extend(value.into_items());
        } else {
            parts.push(Setting { path, value });
        }
    }
    let entries = fields.into_iter().filter_map(|(name, (mut values, mut parts))| {
        if !parts.is_empty()
            && let [Value::Message(entries)] = &mut values[..]
        {
            parts.splice(..0, assignments(take(entries)));
            values.clear();
        }
        let merged = (!parts.is_empty()).then(|| Value::Message(merge(parts)));
        let mut values: Vec<_> = values.into_iter().map(normalize_value).chain(merged).collect();
        Some((name, if values.len() > 1 { Value::List(values) } else { values.pop()? }))
    });
    entries.collect()
}

fn assignments(entries: Vec<(String, Value)>) -> impl Iterator<Item = Setting> {
    entries.into_iter().map(|(name, value)| Setting { path: vec![name], value })
}

fn normalize_value(value: Value) -> Value {
    match value {
        Value::Word(word) if is_number(&word) => {
            let float = || {
                let text = word.trim_end_matches(['f', 'F']).parse::<f64>().ok()?.to_string();
                // `-0` would be read as an integer, and lose its sign.
                Some(if text == "-0" { text + ".0" } else { text })
            };
            Value::Word(integer(&word).map(|it| it.to_string()).or_else(float).unwrap_or(word))
        }
        Value::List(items) => Value::List(items.into_iter().map(normalize_value).collect()),
        Value::Message(entries) => Value::Message(merge(assignments(entries))),
        other => other,
    }
}
