//! Protobuf records as JSON.

use crate::json;
use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost::encoding::decode_varint;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};
use std::collections::HashMap;

/// The name under which the record's own schema is compiled.
const ROOT: &str = "ottla-root-schema.proto";

/// Imports that serializers do not register, besides `google/protobuf`.
const BUILT_IN: [(&str, &str); 5] = [
    (
        "confluent/meta.proto",
        r#"package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#,
    ),
    (
        "confluent/type/decimal.proto",
        "package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    (
        "google/type/date.proto",
        "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
    ),
    (
        "google/type/money.proto",
        "package google.type;
        message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "google/type/timeofday.proto",
        "package google.type;
        message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];

pub(crate) struct ProtobufSchema(FileDescriptor);

impl ProtobufSchema {
    pub(crate) fn parse(root: String, references: Vec<(String, String)>) -> anyhow::Result<Self> {
        let sources = references.into_iter().chain([(ROOT.to_owned(), root)]).collect();
        let mut compiler = Compiler::with_file_resolver(Sources(sources));
        let pool = compiler.open_file(ROOT)?.descriptor_pool();
        Ok(Self(pool.get_file_by_name(ROOT).context("the schema was not compiled")?))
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
            message = message.and_then(|parent| parent.child_messages().nth(index));
        }
        message.context("the schema has no message with the record's index")
    }
}

pub(crate) fn decode(message: MessageDescriptor, payload: &[u8]) -> anyhow::Result<String> {
    let message = DynamicMessage::decode(message, payload)?;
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
