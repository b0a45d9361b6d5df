//! Tests of message indexes, validation and JSON.

use super::*;
use prost::Message as _;
use prost::encoding::encode_varint;

fn proto3(source: &str) -> ProtobufSchema {
    ProtobufSchema::parse(&format!("syntax = 'proto3'; {source}"), &[]).unwrap()
}

fn decode_framed(source: &str, bytes: &[u8]) -> anyhow::Result<String> {
    proto3(source).decode(bytes, None)
}

fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![tag];
    encode_varint(bytes.len() as u64, &mut field);
    [&field, bytes].concat()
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
    assert!(decoded.ends_with(r#"UnknownType","type_url":"x/B","value":"eQ=="}}"#), "{decoded}");
}

#[test]
fn nested_any_values_are_limited() {
    let wrap = |inner: Vec<u8>, _| {
        field(10, &[field(10, b"type.googleapis.com/A"), field(18, &inner)].concat())
    };
    let bytes = [vec![0], (0..2000).fold(Vec::new(), wrap)].concat();
    let source = "import 'google/protobuf/any.proto'; message A { google.protobuf.Any a = 1; }";
    let error = decode_framed(source, &bytes).expect_err("too deep");
    assert!(error.to_string().contains("depth"), "{error}");
}

#[test]
fn a_descriptors_indexes_survive_storage() {
    let source = "syntax = 'proto3';
        message A { map<bool, A> m = 1; message B { int32 b = 1; } message C { string c = 1; } }";
    let file = protox::file::File::from_source("a", source).unwrap();
    let sent = STANDARD.encode(file.file_descriptor_proto().encode_to_vec());
    let parse = |text: &str| ProtobufSchema::parse(text, &[]).unwrap();
    let stored = parse(&parse(&sent).canonical());
    assert_eq!(stored.normalized(), parse(source).normalized());
    for schema in [parse(&stored.serialized()), stored] {
        for (client, record, json) in [
            ("Python", &b"\x04\0\x02"[..], r#"{"b":0}"#),
            ("Python", b"\x04\0\x04", r#"{"c":""}"#),
            ("JavaScript", b"\x04\0\0", r#"{"b":0}"#),
            ("JavaScript", b"\x04\0\x02\n\x01x", r#"{"c":"x"}"#),
        ] {
            assert_eq!(schema.validate(record, None), Ok(()), "{client}");
            assert_eq!(schema.decode(record, None).unwrap(), json, "{client}");
        }
    }
}

#[test]
fn violations_name_the_field() {
    let schema = proto3("message A { repeated A items = 1; string s = 2; repeated float f = 3; }");
    for valid in [&b""[..], b"\x1a\x04abcd\x1dabcd", b"\x20\x01\x2b\x08\x01\x2c"] {
        assert_eq!(schema.validate(b"\0", Some(valid)), Ok(()));
    }
    for (payload, path, reason) in [
        (&b"\n\0\x12\0\n\x03\x12\x01\xff"[..], "items[1].s", "UTF-8"),
        (b"\x10\x01", "s", "not encoded as string"),
        (b"\x1a\x03abc", "f", "truncated"),
        (b"\0", "", "number"),
        (b"\x2b", "", "not terminated"),
        (b"\x2b\x34", "", "wire type"),
        (&[0x2b; 1000], "", "depth"),
    ] {
        let violation = schema.validate(b"\0", Some(payload)).unwrap_err();
        assert!(violation.path == path && violation.reason.contains(reason), "{violation:?}");
    }
    let deep = (0..200).fold(Vec::new(), |inner, _| field(10, &inner));
    let thread = std::thread::Builder::new().stack_size(512 * 1024);
    let result = thread.spawn(move || schema.validate(b"\0", Some(&deep))).unwrap().join().unwrap();
    assert!(result.unwrap_err().reason.contains("depth"));
}

#[test]
fn required_fields_must_be_present() {
    let fields: String = (1..=130).map(|it| format!("required int32 f{it} = {it};")).collect();
    let schema = ProtobufSchema::parse(&format!("message A {{ {fields} }}"), &[]).unwrap();
    for missing in [None, Some(1), Some(65), Some(130)] {
        let mut record = vec![0];
        for number in (1..=130).chain([2]).filter(|it| Some(*it) != missing) {
            prost::encoding::int32::encode(number, &1, &mut record);
        }
        let path = schema.validate(&record, None).err().map(|it| it.path);
        assert_eq!(path, missing.map(|it| format!("f{it}")));
    }
    assert_eq!(
        schema.encode("{}", None).unwrap_err().to_string(),
        "f1: the required field is missing"
    );
}

#[test]
fn a_map_value_with_required_fields_must_be_present() {
    let text = "message A { map<bool, B> m = 1; } message B { required bool b = 1; }";
    let schema = ProtobufSchema::parse(text, &[]).unwrap();
    assert_eq!(schema.validate(b"\0\n\0", None).unwrap_err().path, "m[0].value");
}

#[test]
fn encoding_inverts_decoding() {
    let schema = proto3(
        "package p; message A { google.protobuf.Any any = 1; map<string, int64> m = 2;
         message B { repeated A all = 1; } }",
    );
    for (message, record) in [
        (None, &b"\0\n\x08\n\x03x/B\x12\x01y"[..]),
        (Some("p.A"), b"\0\x12\x05\n\x01k\x10\x07"),
        (Some("A.B"), b"\x04\0\0\n\0"),
    ] {
        assert_eq!(schema.encode(&schema.decode(record, None).unwrap(), message).unwrap(), record);
    }
    let error = schema.encode(r#"{"all":[{"m":{"k":true}}]}"#, Some("A.B")).unwrap_err();
    assert!(error.to_string().starts_with("all[0].m.k: "), "{error}");
    assert!(schema.encode("{}", Some("C")).is_err());
}
