//! The messages of a schema and its imports, in a flat table for validation and comparison.
//! Unlike a descriptor pool, the table can be built for every schema that Confluent stores.

use super::linker::FileSet;
use super::syntax::{File, ImportKind, Kind, Label, Node, ScalarClass};
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Types {
    pub(super) messages: Vec<Message>,
    /// The top-level messages of the schema itself.
    pub(super) declared: Vec<usize>,
    /// The top-level messages that records select from.
    pub(super) selectable: Vec<usize>,
    pub(super) package: String,
    by_name: HashMap<String, Type>,
}

#[derive(Default)]
pub(super) struct Message {
    /// Fully qualified, with a leading dot.
    pub(super) name: String,
    package_bytes: usize,
    /// Sorted by number.
    pub(super) fields: Vec<Field>,
    pub(super) required_fields: usize,
    /// In the order of `protoc`'s descriptors.
    pub(super) nested: Vec<usize>,
    pub(super) origin: Origin,
    pub(super) is_map_entry: bool,
}

/// The kind of statement that declares a message.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Origin {
    #[default]
    Message,
    Group,
    Map,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) label: Option<Label>,
    pub(super) oneof: Option<Arc<str>>,
    pub(super) type_name: String,
    pub(super) field_type: Type,
    pub(super) requires_utf8: bool,
    /// The field's position among the required ones.
    pub(super) required_index: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Type {
    /// Includes enums.
    Scalar(ScalarClass),
    Message(usize),
    Group(usize),
    Undefined,
}

impl Message {
    pub(super) fn full_name(&self) -> &str {
        &self.name[1..]
    }

    /// The name without the package.
    pub(super) fn local_name(&self) -> &str {
        &self.full_name()[self.package_bytes..]
    }

    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        // Most messages number their fields from 1 without gaps.
        let direct = self.fields.get((number as usize).wrapping_sub(1));
        direct.filter(|it| it.number == number).or_else(|| {
            self.fields.get(self.fields.binary_search_by_key(&number, |it| it.number).ok()?)
        })
    }
}

impl Types {
    pub(super) fn new(files: &FileSet) -> Self {
        let mut types = Self { package: files.root.file.package.name.clone(), ..Self::default() };
        let mut selectable = HashMap::<&str, Vec<usize>>::new();
        for linked in files.imported.iter().chain([&files.root]) {
            let (file, start) = (&linked.file, types.messages.len());
            let name = file.package.inner_scope("");
            let mut package = Message { package_bytes: name.len(), name, ..Message::default() };
            types.add_children(&file.package, &mut package, file);
            types.resolve_fields(start);
            types.declared = package.nested;
            // Confluent resolves a file that only re-exports another.
            let public = linked.imports.iter().filter(|it| it.0 == ImportKind::Public);
            types.selectable = match public.collect::<Vec<_>>()[..] {
                [(_, path)] if types.declared.is_empty() => {
                    selectable.get(&**path).cloned().unwrap_or_default()
                }
                _ => types.declared.clone(),
            };
            selectable.insert(&linked.path, types.selectable.clone());
        }
        types
    }

    pub(super) fn find(&self, name: &str) -> Type {
        let scalar = ScalarClass::of(name).map(Type::Scalar);
        scalar.or_else(|| self.by_name.get(name).copied()).unwrap_or(Type::Undefined)
    }

    /// Returns the key and the value if the type is a map entry.
    pub(super) fn map_entry(&self, field_type: Type) -> Option<&[Field; 2]> {
        let Type::Message(index) = field_type else { return None };
        let message = &self.messages[index];
        message.fields.first_chunk().filter(|_| message.is_map_entry)
    }

    fn add_message(
        &mut self,
        node: &Node,
        origin: Origin,
        parent: &mut Message,
        file: &File,
    ) -> usize {
        let mut message = Message {
            name: node.inner_scope(&parent.name),
            package_bytes: parent.package_bytes,
            origin,
            is_map_entry: node.is_map_entry(),
            ..Message::default()
        };
        self.add_children(node, &mut message, file);
        // Confluent stores duplicate numbers, and compares the last field of each.
        message.fields.reverse();
        message.fields.sort_by_key(|it| it.number);
        message.fields.dedup_by_key(|it| it.number);
        for field in message.fields.iter_mut().filter(|it| it.label == Some(Label::Required)) {
            field.required_index = Some(message.required_fields);
            message.required_fields += 1;
        }
        let index = self.messages.len();
        if origin != Origin::Map {
            self.by_name.insert(message.name.clone(), Type::Message(index));
        }
        self.messages.push(message);
        parent.nested.push(index);
        index
    }

    fn add_children(&mut self, block: &Node, message: &mut Message, file: &File) {
        let oneof = (block.kind == Kind::Oneof).then(|| Arc::from(&*block.name));
        for node in &block.children {
            match &node.kind {
                Kind::Message => _ = self.add_message(node, Origin::Message, message, file),
                Kind::Oneof | Kind::Extend => self.add_children(node, message, file),
                Kind::Enum => {
                    let name = format!("{}.{}", message.name, node.name);
                    self.by_name.insert(name, Type::Scalar(ScalarClass::Varint));
                }
                _ => {}
            }
            let Some(declared) = node.field() else { continue };
            let mut field = Field {
                name: node.field_name(),
                number: declared.number.cast_unsigned(),
                label: declared.label,
                oneof: oneof.clone(),
                type_name: declared.type_name.clone(),
                field_type: Type::Undefined,
                requires_utf8: file.is_proto3() && declared.type_name == "string",
                required_index: None,
            };
            if let Some(entry) = node.implicit_entry(None) {
                field.label = Some(Label::Repeated);
                field.field_type =
                    Type::Message(self.add_message(&entry, Origin::Map, message, file));
            } else if let Some(body) = node.children.first() {
                field.field_type =
                    Type::Group(self.add_message(body, Origin::Group, message, file));
            }
            if block.kind != Kind::Extend {
                message.fields.push(field);
            }
        }
    }

    fn resolve_fields(&mut self, first_message: usize) {
        let mut messages = std::mem::take(&mut self.messages);
        for field in messages[first_message..].iter_mut().flat_map(|it| &mut it.fields) {
            if field.field_type == Type::Undefined {
                field.field_type = self.find(&field.type_name);
            }
        }
        // A map entry without a value has an empty message, which lacks any required fields.
        for index in first_message..messages.len() {
            if messages[index].is_map_entry
                && let [_, Field { field_type: Type::Message(value), required_index: None, .. }] =
                    messages[index].fields[..]
                && messages[value].required_fields > 0
            {
                let entry = &mut messages[index];
                entry.fields[1].required_index = Some(entry.required_fields);
                entry.required_fields += 1;
            }
        }
        self.messages = messages;
    }

    /// Returns a field's type as an error message shows it.
    pub(super) fn describe(&self, field: &Field) -> String {
        let name = |it: &Field| it.type_name.trim_start_matches('.').to_owned();
        match self.map_entry(field.field_type) {
            Some([key, value]) => format!("map<{}, {}>", name(key), name(value)),
            None => name(field),
        }
    }
}
