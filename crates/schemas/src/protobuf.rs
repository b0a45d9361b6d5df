//! Protobuf records as JSON.

mod built_in;

use crate::json;
use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use built_in::BUILT_IN;
use prost::Message as _;
use prost::encoding::decode_varint;
use prost_reflect::prost_types::{Any, FileDescriptorProto};
use prost_reflect::{
    DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage as _, SerializeOptions, Value,
};
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};
use std::collections::HashMap;

/// The name under which the record's own schema is compiled.
const ROOT: &str = "ottla-root-schema.proto";

/// Replaces an `Any` whose type the schema does not have: its path, text and full name.
const UNKNOWN_ANY: [&str; 3] = [
    "ottla-unknown.proto",
    "syntax = 'proto3'; package ottla; message UnknownType { string type_url = 1; bytes value = 2; }",
    "ottla.UnknownType",
];

pub(crate) struct ProtobufSchema(FileDescriptor);

impl ProtobufSchema {
    pub(crate) fn parse(root: String, references: Vec<(String, String)>) -> anyhow::Result<Self> {
        let own = [(ROOT.to_owned(), root), (UNKNOWN_ANY[0].to_owned(), UNKNOWN_ANY[1].to_owned())];
        let mut compiler =
            Compiler::with_file_resolver(Sources(references.into_iter().chain(own).collect()));
        let pool = compiler
            .include_source_info(true)
            .open_files([ROOT, UNKNOWN_ANY[0]])?
            .descriptor_pool();
        let mut file = pool.get_file_by_name(ROOT).context("the schema was not compiled")?;
        // Confluent resolves a file that only re-exports another.
        while file.messages().len() == 0
            && let [only] = &file.public_dependencies().collect::<Vec<_>>()[..]
        {
            file = only.clone();
        }
        Ok(Self(file))
    }

    /// Reads the indexes that select one of the file's messages, which may be nested.
    pub(crate) fn message(&self, bytes: &mut &[u8]) -> anyhow::Result<MessageDescriptor> {
        let mut read = || {
            let zigzag = decode_varint(bytes)?;
            ensure!(zigzag % 2 == 0, "a message index is negative");
            Ok(usize::try_from(zigzag / 2)?)
        };
        // An empty list stands for the first message.
        let count = read()?;
        let mut message = self.0.messages().nth(if count == 0 { 0 } else { read()? });
        for _ in 1..count {
            let index = read()?;
            message = message.and_then(|parent| {
                let declared = parent.child_messages().filter(is_declared).nth(index);
                // Python's serializer counts map entries even if the registry has normalized them away.
                declared.or_else(|| parent.child_messages().nth(index).filter(is_declared))
            });
        }
        message.context("the schema has no message with the record's index")
    }
}

/// Indexes do not count the entry types that the compiler generates for `map<…>`. Those have no place in
/// the text. A schema that was registered as a descriptor has no text, and declares them all.
fn is_declared(message: &MessageDescriptor) -> bool {
    let source = &message.parent_file_descriptor_proto().source_code_info;
    !message.is_map_entry()
        || source.as_ref().is_none_or(|it| it.location.iter().any(|at| at.path == message.path()))
}

/// Wraps each `Any` of an unknown type, which would otherwise fail the whole record.
fn wrap_unknown_types(value: &mut Value, depth: usize) -> anyhow::Result<()> {
    ensure!(depth <= 2 * json::MAX_DEPTH, "the nesting depth exceeds {}", json::MAX_DEPTH);
    let visit = |child: &mut Value| wrap_unknown_types(child, depth + 1);
    match value {
        Value::List(items) => items.iter_mut().try_for_each(visit),
        Value::Map(entries) => entries.values_mut().try_for_each(visit),
        Value::Message(message) if message.descriptor().full_name() == "google.protobuf.Any" => {
            let mut any: Any = message.transcode_to()?;
            let known = any
                .type_url
                .rsplit_once('/')
                .and_then(|(_, name)| message.descriptor().parent_pool().get_message_by_name(name));
            match known {
                Some(known) => {
                    let mut inner = Value::Message(DynamicMessage::decode(
                        known,
                        &*std::mem::take(&mut any.value),
                    )?);
                    message.clear();
                    visit(&mut inner)?;
                    any.value =
                        inner.as_message().map(DynamicMessage::encode_to_vec).unwrap_or_default();
                }
                None => {
                    any = Any {
                        value: any.encode_to_vec(),
                        type_url: format!("type.googleapis.com/{}", UNKNOWN_ANY[2]),
                    }
                }
            }
            Ok(message.transcode_from(&any)?)
        }
        Value::Message(message) => message.fields_mut().try_for_each(|(_, field)| visit(field)),
        _ => Ok(()),
    }
}

pub(crate) fn decode(message: MessageDescriptor, payload: &[u8]) -> anyhow::Result<String> {
    let mut value = Value::Message(DynamicMessage::decode(message, payload)?);
    wrap_unknown_types(&mut value, 0)?;
    let message = value.as_message().context("not a message")?;
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    json::to_string(|out| message.serialize_with_options(out, &options))
}

/// Resolves imports from memory only.
struct Sources(HashMap<String, String>);

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let Some(text) = self.0.get(name) else {
            return match BUILT_IN.iter().find(|(path, _)| *path == name) {
                Some((_, text)) => File::from_source(name, &format!("syntax = 'proto3'; {text}")),
                None => GoogleFileResolver::new().open_file(name),
            };
        };
        // Some registries return a descriptor in base64, as Python's serializer sent it.
        let Ok(bytes) = STANDARD.decode(text) else { return File::from_source(name, text) };
        let file = FileDescriptorProto::decode(&*bytes).map_err(protox::Error::new)?;
        let name = Some(name.to_owned());
        Ok(File::from_file_descriptor_proto(FileDescriptorProto { name, ..file }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::encoding::encode_varint;

    fn decode_framed(source: &str, mut bytes: &[u8]) -> anyhow::Result<String> {
        let schema = ProtobufSchema::parse(format!("syntax = 'proto3'; {source}"), Vec::new())?;
        decode(schema.message(&mut bytes)?, bytes)
    }

    #[test]
    fn indexes_select_the_message() {
        let source = "message A { int32 a = 1; } message B { message C { string my_c = 1; } }";
        assert_eq!(decode_framed(source, b"\0").expect("A"), r#"{"a":0}"#);
        assert_eq!(decode_framed(source, b"\x04\x02\0\n\x01x").expect("C"), r#"{"my_c":"x"}"#);
        for wrong in [&b""[..], b"\x02\x04", b"\x01", b"\0\x08"] {
            assert!(decode_framed(source, wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn indexes_count_only_the_messages_in_the_text() {
        let nested = "message Paid { string id = 1; } message Refunded { string refund = 1; }";
        let decode =
            |map| decode_framed(&format!("message A {{ {map} {nested} }}"), b"\x04\0\x02\n\x01x");
        assert_eq!(decode("map<string, string> labels = 1;").unwrap(), r#"{"refund":"x"}"#);
        let explicit = "repeated LabelsEntry labels = 1;
            message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }";
        assert_eq!(decode(explicit).unwrap(), r#"{"id":"x"}"#);
        let source = format!("message A {{ map<string, string> labels = 1; {nested} }}");
        let beyond_the_text = decode_framed(&source, b"\x04\0\x04\n\x01x");
        assert_eq!(beyond_the_text.unwrap(), r#"{"refund":"x"}"#);
    }

    #[test]
    fn a_public_import_stands_for_its_file() {
        let decoded = decode_framed("import public 'google/type/decimal.proto';", b"\0\n\x017");
        assert_eq!(decoded.unwrap(), r#"{"value":"7"}"#);
    }

    #[test]
    fn an_unknown_any_keeps_its_bytes() {
        let source = "import 'google/protobuf/any.proto'; message A { google.protobuf.Any a = 1; }";
        let decoded = decode_framed(source, b"\0\n\x08\n\x03x/B\x12\x01y").unwrap();
        assert!(
            decoded.ends_with(r#"UnknownType","type_url":"x/B","value":"eQ=="}}"#),
            "{decoded}"
        );
    }

    #[test]
    fn imports_are_built_in_or_missing() {
        for (path, _) in BUILT_IN {
            decode_framed(&format!("import '{path}'; message A {{}}"), b"\0").expect(path);
        }
        assert!(decode_framed("import 'Cargo.toml'; message A {}", b"\0").is_err());
    }

    #[test]
    fn nested_any_values_are_limited() {
        let field = |tag: u8, bytes: &[u8]| {
            let mut field = vec![tag];
            encode_varint(bytes.len() as u64, &mut field);
            [&field, bytes].concat()
        };
        let wrap = |inner: Vec<u8>, _| {
            field(10, &[field(10, b"type.googleapis.com/A"), field(18, &inner)].concat())
        };
        let bytes = [vec![0], (0..2000).fold(Vec::new(), wrap)].concat();
        let source = "import 'google/protobuf/any.proto'; message A { google.protobuf.Any a = 1; }";
        let error = decode_framed(source, &bytes).expect_err("too deep");
        assert!(error.to_string().contains("depth"), "{error}");
    }
}
