//! Compiles linked files into descriptors.
//!
//! Confluent stores options without checking them. Each option therefore passes through `protox`
//! as a string and is interpreted separately, so that an invalid one affects no other.

use super::linker::{FileSet, LinkedFile};
use super::printer;
use super::syntax::{File, ImportKind, Kind, Label, Node, Range, Setting, Value};
use super::types::{Type, Types};
use anyhow::{Result, anyhow};
use prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, field_descriptor_proto};
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage as _, Value as Dynamic,
};
use std::collections::BTreeSet;

/// What a descriptor is used for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Target {
    /// Everything is kept.
    Client,
    /// Only what affects the encoding of records is kept.
    Records,
    /// Like `Records`, but maps are lists, whose order is deterministic.
    Options,
}

pub(super) fn compile(linked: &LinkedFile, target: Target) -> Result<FileDescriptorProto> {
    let mut file = File { imports: Vec::new(), ..linked.file.clone() };
    lower(&mut file.package, "", linked.file.is_proto3(), target);
    let text = printer::print(&file);
    let compiled = protox::file::File::from_source("", &text).map_err(|error| {
        // The position refers to the printed text, so the line is quoted instead.
        let number = format!("{error:?}").split(':').find_map(|it| it.parse::<usize>().ok());
        let line = number.and_then(|it| text.lines().nth(it.checked_sub(1)?));
        let declaration = line.and_then(|it| it.split(['[', ';', '{']).next());
        anyhow!("'{:.200}': {error}", declaration.unwrap_or_default().trim())
    })?;
    Ok(FileDescriptorProto {
        name: Some(linked.path.clone()),
        source_code_info: None,
        ..compiled.into()
    })
}

fn lower(node: &mut Node, scope: &str, is_proto3: bool, target: Target) {
    let scope = node.inner_scope(scope);
    lower_options(node, is_proto3, target);
    node.children.retain(|child| match child.kind {
        Kind::Oneof => !child.children.is_empty(),
        Kind::Reserved(_) | Kind::Service => target == Target::Client,
        _ => true,
    });
    // `protox` does not accept options after a single number.
    if let Kind::Extensions(ranges) = &mut node.kind
        && let Some(Range::Numbers(start, end)) = ranges.last_mut()
    {
        end.get_or_insert(*start);
    }
    // Normalization sorts negative constants first, but proto3 must start with zero.
    if is_proto3
        && let Some(zero) = node.children.iter().position(|it| it.kind == Kind::Constant(0))
    {
        node.children[..=zero].rotate_right(1);
    }
    // Implicit entries come last, so that an index selects the same message as in the text.
    let mut entries = Vec::new();
    for child in &mut node.children {
        if let Some(entry) = child.implicit_entry((!is_proto3).then_some(Label::Optional))
            && let Kind::Field(field) = &mut child.kind
        {
            (field.label, field.key) = (Some(Label::Repeated), None);
            field.type_name = entry.inner_scope(&scope);
            entries.push(entry);
        }
    }
    node.children.extend(entries);
    node.children.iter_mut().for_each(|child| lower(child, &scope, is_proto3, target));
}

fn lower_options(node: &mut Node, is_proto3: bool, target: Target) {
    let (is_field, is_map_entry) = (node.field().is_some(), node.is_map_entry());
    node.options.retain_mut(|setting| match (&*setting.path.join("."), &setting.value, target) {
        ("default", ..) => is_field && !is_proto3 && target == Target::Client,
        ("json_name", ..) => is_field,
        (_, _, Target::Client) => {
            setting.remove_leading_dots();
            *setting = Setting::new("text", Value::Text(printer::text_format(setting).into()));
            true
        }
        ("packed", Value::Word(_), _) => is_field,
        ("map_entry", _, Target::Records) => is_map_entry,
        _ => false,
    });
    if node.kind == Kind::Enum && target != Target::Client {
        node.options.push(Setting::new("allow_alias", Value::Word("true".to_owned())));
    }
}

/// Compiles the files that the target needs.
pub(super) fn pool(files: &FileSet, target: Target) -> Result<DescriptorPool> {
    let all: Vec<_> = files.imported.iter().chain([&files.root]).collect();
    let (mut reachable, mut needed) = (BTreeSet::from([files.imported.len()]), BTreeSet::new());
    for (position, linked) in all.iter().enumerate().rev() {
        if reachable.contains(&position) {
            reachable.extend(&linked.dependencies);
            if target != Target::Options || linked.has_extensions || needed.contains(&position) {
                needed.extend(linked.dependencies.iter().copied().chain([position]));
            }
        }
    }
    let mut pool = DescriptorPool::new();
    for linked in needed.into_iter().map(|it| all[it]) {
        let mut proto = compile(linked, target)?;
        proto.dependency = linked.dependencies.iter().map(|it| all[*it].path.clone()).collect();
        // With proto2, an option that is set to zero stays present.
        proto.syntax.take_if(|_| target == Target::Options);
        pool.add_file_descriptor_proto(proto)?;
    }
    Ok(pool)
}

/// Describes `FileDescriptorProto` with the schema's custom options, if it can have any.
pub(super) fn extended_file_type(files: &FileSet) -> Result<Option<MessageDescriptor>> {
    let file_type =
        pool(files, Target::Options)?.get_message_by_name("google.protobuf.FileDescriptorProto");
    Ok(file_type.filter(|it| it.parent_file().name() == "google/protobuf/descriptor.proto"))
}

/// Returns the schema's encoded descriptor.
pub(super) fn serialize(files: &FileSet, types: &Types) -> Result<Vec<u8>> {
    let mut proto = compile(&files.root, Target::Client)?;
    // Confluent's registry uses the same name.
    proto.name = Some("default".to_owned());
    for ((kind, path), index) in files.root.imports.iter().zip(0..) {
        proto.dependency.push(path.clone());
        proto.public_dependency.extend((*kind == ImportKind::Public).then_some(index));
        proto.weak_dependency.extend((*kind == ImportKind::Weak).then_some(index));
    }
    let extended = extended_file_type(files).ok().flatten();
    let extended = extended.and_then(|it| DynamicMessage::decode(it, &*proto.encode_to_vec()).ok());
    let mut file = extended.unwrap_or_else(|| proto.transcode_to_dynamic());
    complete(&mut file, &files.root.file.package.inner_scope(""), types);
    Ok(file.encode_to_vec())
}

/// Interprets options, and adds what `protox` leaves to a descriptor pool.
fn complete(proto: &mut DynamicMessage, scope: &str, types: &Types) {
    if let Some(Dynamic::List(options)) = proto.take_field_by_name("uninterpreted_option") {
        options.iter().for_each(|option| _ = interpret(option, proto));
        return;
    }
    let text = |field| Some(proto.get_field_by_name(field)?.as_str()?.to_owned());
    let name = text("name").filter(|_| proto.descriptor().name() == "DescriptorProto");
    let scope = name.map_or_else(|| scope.to_owned(), |name| format!("{scope}.{name}"));
    match text("type_name").filter(|it| !it.is_empty()) {
        Some(group) if proto.has_field_by_name("type") => {
            proto.set_field_by_name("type_name", Dynamic::String(format!("{scope}.{group}")));
        }
        Some(name) => {
            let field_type = match types.find(&name) {
                Type::Scalar(_) => field_descriptor_proto::Type::Enum,
                _ => field_descriptor_proto::Type::Message,
            };
            proto.set_field_by_name("type", Dynamic::EnumNumber(field_type.into()));
        }
        None => {}
    }
    for (_, value) in proto.fields_mut() {
        let items = match value {
            Dynamic::List(items) => items,
            single => std::slice::from_mut(single),
        };
        for child in items.iter_mut().filter_map(Dynamic::as_message_mut) {
            complete(child, &scope, types);
        }
    }
}

/// Returns `None` if the option is undefined or has an invalid value.
fn interpret(option: &Dynamic, options: &mut DynamicMessage) -> Option<()> {
    let value = option.as_message()?.get_field_by_name("string_value")?;
    let text = str::from_utf8(value.as_bytes()?).ok()?;
    let parsed = DynamicMessage::parse_text_format(options.descriptor(), text).ok()?;
    options.merge(&*parsed.encode_to_vec()).ok()
}
