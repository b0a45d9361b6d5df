//! Converts a file descriptor into a syntax tree. Map entries stay explicit messages in their
//! original positions, because the Java, Python and Go serializers count them in message indexes.

use super::lexer::unescape;
use super::syntax::{
    Argument, EDITIONS_ERROR, Field, File, ImportKind, Kind, Label, MAX_DEPTH, Node, Range,
    Setting, Value,
};
use super::{parser, printer};
use anyhow::{Context as _, Result, ensure};
use prost_reflect::prost_types::field_descriptor_proto::{self, Type};
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage as _, Value as Dynamic};
use std::collections::{HashMap, HashSet};

/// `file_type` describes `FileDescriptorProto`. Custom options that its pool lacks are dropped.
pub(super) fn decompile(bytes: &[u8], file_type: MessageDescriptor) -> Result<File> {
    let proto = DynamicMessage::decode(file_type, bytes)
        .context("the schema is neither Protobuf text nor a descriptor in base64")?;
    let proto = Proto(&proto);
    let syntax = proto.text("syntax");
    ensure!(syntax != "editions", EDITIONS_ERROR);
    ensure!(proto.0.fields().next().is_some(), "the schema is empty");
    let [public, weak]: [HashSet<_>; 2] = ["public_dependency", "weak_dependency"]
        .map(|name| proto.list(name).iter().filter_map(Dynamic::as_i32).collect());
    let imports = proto.texts("dependency").zip(0..).map(|(path, index)| match index {
        _ if public.contains(&index) => (ImportKind::Public, path),
        _ if weak.contains(&index) => (ImportKind::Weak, path),
        _ => (ImportKind::Private, path),
    });
    let mut package = scope(proto, Kind::Package, syntax == "proto3", 0)?;
    package.name = proto.text("package").to_owned();
    package.children.extend(proto.children("service").map(service));
    let syntax = (!syntax.is_empty()).then(|| syntax.to_owned());
    // The parser applies its limits, and proves that the stored text can be read again.
    parser::parse(&printer::print(&File { syntax, imports: imports.collect(), package }))
        .context("the descriptor is invalid")
}

/// A part of a descriptor. The generated types would discard custom options.
#[derive(Clone, Copy)]
struct Proto<'a>(&'a DynamicMessage);

impl<'a> Proto<'a> {
    fn get(self, name: &str) -> Option<&'a Dynamic> {
        self.0.fields().find(|(field, _)| field.name() == name).map(|(_, value)| value)
    }

    fn text(self, name: &str) -> &'a str {
        self.get(name).and_then(Dynamic::as_str).unwrap_or_default()
    }

    fn number(self, name: &str) -> i32 {
        self.get(name).and_then(|it| it.as_i32().or(it.as_enum_number())).unwrap_or_default()
    }

    fn flag(self, name: &str) -> bool {
        self.get(name) == Some(&Dynamic::Bool(true))
    }

    fn list(self, name: &str) -> &'a [Dynamic] {
        self.get(name).and_then(Dynamic::as_list).unwrap_or_default()
    }

    fn texts(self, name: &str) -> impl Iterator<Item = String> {
        self.list(name).iter().filter_map(Dynamic::as_str).map(str::to_owned)
    }

    fn children(self, name: &str) -> impl Iterator<Item = Self> {
        self.list(name).iter().filter_map(Dynamic::as_message).map(Self)
    }

    fn node(self, kind: Kind) -> Node {
        let mut node = Node::new(kind, self.text("name"));
        let options = self.get("options").and_then(Dynamic::as_message);
        for (name, value) in options.into_iter().flat_map(entries) {
            node.options.extend(value.into_items().into_iter().map(|it| Setting::new(&name, it)));
        }
        node
    }
}

/// Converts a file or a message.
fn scope(proto: Proto, kind: Kind, is_proto3: bool, depth: usize) -> Result<Node> {
    ensure!(depth <= MAX_DEPTH, "the nesting depth exceeds {MAX_DEPTH}");
    let mut node = proto.node(kind);
    let (mut messages, mut positions) = (Vec::new(), HashMap::new());
    for child in proto.children("message_type").chain(proto.children("nested_type")) {
        positions.insert(child.text("name"), messages.len());
        messages.push(Some(scope(child, Kind::Message, is_proto3, depth + 1)?));
    }
    let mut blocks: Vec<_> = proto.children("oneof_decl").map(|it| it.node(Kind::Oneof)).collect();
    let mut extends = HashMap::new();
    for proto in proto.children("field").chain(proto.children("extension")) {
        let oneof = proto.get("oneof_index").filter(|_| !proto.flag("proto3_optional"));
        let mut field = field(proto, is_proto3 || oneof.is_some())?;
        let mut position = None;
        if let Kind::Group(_) = field.kind {
            let name = proto.text("type_name").rsplit('.').next().unwrap_or_default();
            position = positions.remove(name);
            let message = position.and_then(|it| messages[it].take());
            field.children.push(message.context("a group has no message")?);
            field.name = name.to_owned();
        }
        if let Some(extendee) = proto.get("extendee").and_then(Dynamic::as_str) {
            let index = *extends.entry(extendee).or_insert_with(|| {
                blocks.push(Node::new(Kind::Extend, extendee));
                blocks.len() - 1
            });
            blocks[index].children.push(field);
        } else if let Some(index) = oneof.and_then(Dynamic::as_i32) {
            let oneof = usize::try_from(index).ok().and_then(|it| blocks.get_mut(it));
            oneof.context("a field's oneof is missing")?.children.push(field);
        } else if let Some(position) = position {
            messages[position] = Some(field);
        } else {
            node.children.push(field);
        }
    }
    let extensions = proto
        .children("extension_range")
        .map(|it| it.node(Kind::Extensions(vec![range(it, false)])));
    node.children.extend(reserved(proto, false).chain(extensions));
    node.children.extend(blocks.into_iter().filter(|it| !it.children.is_empty()));
    node.children.extend(messages.into_iter().flatten());
    node.children.extend(proto.children("enum_type").map(enumeration));
    Ok(node)
}

fn field(proto: Proto, omits_label: bool) -> Result<Node> {
    let label = match proto.number("label").try_into() {
        Ok(field_descriptor_proto::Label::Repeated) => Some(Label::Repeated),
        _ if omits_label && !proto.flag("proto3_optional") => None,
        Ok(field_descriptor_proto::Label::Required) => Some(Label::Required),
        _ => Some(Label::Optional),
    };
    let field_type = Type::try_from(proto.number("type")).unwrap_or(Type::Message);
    let type_name = match field_type {
        Type::Message | Type::Enum => proto.text("type_name").to_owned(),
        other => other.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    let kind = if field_type == Type::Group { Kind::Group } else { Kind::Field };
    let mut node =
        proto.node(kind(Field { label, key: None, type_name, number: proto.number("number") }));
    if let Some(Dynamic::String(default)) = proto.get("default_value") {
        let value = match field_type {
            Type::String => Value::Text(default.clone().into()),
            Type::Bytes => Value::Text(unescape(default)?),
            _ => Value::Word(default.clone()),
        };
        node.options.push(Setting::new("default", value));
    }
    if let Some(Dynamic::String(name)) = proto.get("json_name") {
        node.options.push(Setting::new("json_name", Value::Text(name.clone().into())));
    }
    Ok(node)
}

fn enumeration(proto: Proto) -> Node {
    let constants = proto.children("value").map(|it| it.node(Kind::Constant(it.number("number"))));
    Node { children: constants.chain(reserved(proto, true)).collect(), ..proto.node(Kind::Enum) }
}

fn service(proto: Proto) -> Node {
    let methods = proto.children("method").map(|it| {
        let argument =
            |stream, name| Argument { is_stream: it.flag(stream), type_name: it.text(name).into() };
        let request = argument("client_streaming", "input_type");
        it.node(Kind::Method([request, argument("server_streaming", "output_type")]))
    });
    Node { children: methods.collect(), ..proto.node(Kind::Service) }
}

fn reserved(proto: Proto, is_inclusive: bool) -> impl Iterator<Item = Node> {
    let numbers = proto.children("reserved_range").map(move |it| range(it, is_inclusive));
    let names = proto.texts("reserved_name").map(Range::Name);
    numbers.chain(names).map(|it| Node::new(Kind::Reserved(vec![it]), ""))
}

fn range(proto: Proto, is_inclusive: bool) -> Range {
    let start = proto.number("start");
    let end = proto.number("end").saturating_sub((!is_inclusive).into());
    Range::Numbers(start, (end != start).then_some(end))
}

fn entries(message: &DynamicMessage) -> Vec<(String, Value)> {
    let mut fields: Vec<_> = message.fields().collect();
    // Confluent prints the standard options in the order of their declaration.
    if message.descriptor().package_name() == "google.protobuf" {
        fields.sort_by(|a, b| a.0.path().cmp(b.0.path()));
    }
    let fields = fields.iter().map(|(it, data)| (it.name().to_owned(), value(data, &it.kind())));
    let extensions = message
        .extensions()
        .map(|(it, data)| (format!("[{}]", it.full_name()), value(data, &it.kind())));
    fields.chain(extensions).collect()
}

fn value(data: &Dynamic, kind: &prost_reflect::Kind) -> Value {
    match data {
        Dynamic::String(text) => Value::Text(text.clone().into()),
        Dynamic::Bytes(bytes) => Value::Text(bytes.to_vec()),
        Dynamic::Message(message) => Value::Message(entries(message)),
        Dynamic::List(items) => Value::List(items.iter().map(|it| value(it, kind)).collect()),
        Dynamic::EnumNumber(number) => {
            let constant = kind.as_enum().and_then(|it| it.get_value(*number));
            Value::Word(constant.map_or_else(|| number.to_string(), |it| it.name().to_owned()))
        }
        scalar => Value::Word(scalar.to_string().to_lowercase()),
    }
}
