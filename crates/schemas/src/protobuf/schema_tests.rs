//! Tests of parsing, printing and compatibility.

use super::*;
use crate::stack::isolated;
use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[]).unwrap_or_else(|error| panic!("{text}: {error:#}"))
}

#[test]
fn the_canonical_text_has_confluents_layout() {
    let source = "syntax='proto3';/* a */package p;enum E{Z=0;}// b
        message A{message B{}E e=2[json_name='x',(y).z=0x1];map<bool,B>m=1;reserved 7,9 to max;}";
    let expected = r#"syntax = "proto3";
package p;

message A {
  reserved 7, 9 to max;

  E e = 2 [
    (y).z = 0x1,
    json_name = "x"
  ];
  map<bool, B> m = 1;

  message B {}
}
enum E {
  Z = 0;
}
"#;
    assert_eq!(parse(source).canonical(), expected);
    assert_eq!(parse(expected).canonical(), expected);
}

#[test]
fn a_descriptor_normalizes_like_its_source() {
    for source in [
        "syntax = 'proto3'; package p.q; option go_package = 'x'; message A { optional E e = 3;
         map<string, A> my_map = 2; oneof o { A a = 5; bytes b = 4; } enum E { Z = 0; N = -1; } }
         service S { rpc Call (stream A) returns (q.A) { option deprecated = true; } }",
        r"syntax = 'proto2'; message A { optional bytes b = 1 [default = '\0\xff\'é'];
         optional double d = 2 [default = 1.50]; reserved 'x'; reserved 8, 6 to 7; message B {}
         repeated group G = 3 { required A a = 1; } extensions 9 to max; }
         extend A { optional sint32 y = 11 [default = -0x10]; } extend A { optional A z = 10; }",
        "import 'confluent/meta.proto'; message A { optional string s = 1 [
         (confluent.field_meta).tags = 'PII', (confluent.field_meta).params = { key: 'b' },
         (confluent.field_meta).params = { value: '', key: 'a' }]; }",
        "package p; import 'google/protobuf/descriptor.proto'; option (o) = { n: [1] o < n: 2 > };
         message O { repeated float n = 1; optional O o = 2; }
         extend google.protobuf.FileOptions { optional O o = 5000; }",
    ] {
        let schema = parse(source);
        let descriptor = parse(&schema.serialized());
        assert_eq!(descriptor.normalized(), schema.normalized());
        assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
        assert_eq!(parse(&descriptor.canonical()).canonical(), descriptor.canonical());
        assert_eq!(descriptor.incompatibilities(&schema), []);
    }
}

#[test]
fn an_undefined_option_does_not_affect_the_others() {
    let schema = parse("option (nope) = 1; option (confluent.file_meta).doc = 'kept';");
    assert!(parse(&schema.serialized()).canonical().contains("kept"));
}

#[test]
fn schemas_that_only_confluent_accepts_can_be_registered() {
    for text in [
        "package my-server.a; message A { optional A a = 1; }",
        "message A { optional bytes a = 1 [default = abc]; optional bytes b = 1; oneof o {} }",
        "import 'missing'; message A { extensions 5 [(a) = [1, -inf]]; }",
    ] {
        let schema = parse(text);
        schema.check(true).expect(text);
        assert_eq!(schema.validate(b"\0\n\0", None), Ok(()));
    }
}

#[test]
fn imports_never_read_files() {
    let schema = parse("import 'Cargo.toml'; message A { optional B b = 1; }");
    assert!(schema.check(false).unwrap_err().to_string().contains("type B is not defined"));
    for (path, _) in built_in::BUILT_IN {
        let schema = parse(&format!("import '{path}'; message A {{}}"));
        assert_eq!(schema.files.root.imports.len(), 1, "{path}");
        schema.decode(b"\0", None).expect(path);
    }
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    let editions = FileDescriptorProto { syntax: Some("editions".into()), ..Default::default() };
    for (text, reason) in [
        ("/**/ edition = '2023';".to_owned(), "editions"),
        (STANDARD.encode(editions.encode_to_vec()), "editions"),
        (STANDARD.encode([0xfb, 0x07].repeat(100_000)), "neither"),
        ("message A {\n int32 a 1; }".to_owned(), "line 2: expected '='"),
        ("message A { optional bool a = 0; }".to_owned(), "'optional bool a = 0'"),
        ("option a = 'é\\".to_owned(), "not terminated"),
        ("message A {} message A {}".to_owned(), "twice"),
        ("message A {".repeat(50_000), "depth"),
        (format!("option a = {}", "{a:[".repeat(50_000)), "depth"),
        (format!("option {}a = 1;", "a.".repeat(50_000)), "depth"),
        (format!("package {}a;", "a.".repeat(100)), "parts"),
        (format!("message {} {{}}", "a".repeat(1000)), "name exceeds"),
        (format!("option a = [{}];", "1,".repeat(100_000)), "declarations"),
    ] {
        let error = isolated(|| ProtobufSchema::parse(&text, &[])?.check(false)).expect_err(reason);
        assert!(format!("{error:#}").contains(reason), "{reason}: {error:#}");
    }
    let error = ProtobufSchema::parse("import 'a';", &[("a".into(), "import 'a';".into())]).err();
    assert!(error.unwrap().to_string().contains("cycle"));
}

fn verdict(reader: &ProtobufSchema, writer: &ProtobufSchema) -> String {
    reader.incompatibilities(writer).iter().map(|it| format!("{} {}", it.kind, it.path)).collect()
}

#[test]
fn incompatibilities_name_the_field() {
    let both = "oneof o { A a = 1; A b = 2; }";
    for (reader, writer, expected) in [
        ("optional E b = 1; optional A c = 2;", "optional int64 a = 1; optional A d = 3;", ""),
        ("repeated bytes a = 1;", "optional string a = 1;", ""),
        (both, "optional A a = 1;", ""),
        ("", "map<bool, A> a = 1;", ""),
        ("", "message C {}", "MESSAGE_REMOVED A.C"),
        ("optional A a = 1;", "optional E a = 1;", "FIELD_KIND_CHANGED A.a"),
        ("optional A a = 1;", "optional B a = 1;", "FIELD_NAMED_TYPE_CHANGED A.a"),
        ("map<sint32, A> a = 1;", "map<int32, A> a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
        ("repeated E a = 1;", "optional E a = 1;", "FIELD_NUMERIC_LABEL_CHANGED A.a"),
        ("required E a = 1;", "", "REQUIRED_FIELD_ADDED A.a"),
        ("", "required E a = 1;", "REQUIRED_FIELD_REMOVED A.a"),
        ("oneof o { A a = 1; }", both, "ONEOF_FIELD_REMOVED A.b"),
        (both, "optional A a = 1; optional A b = 2;", "MULTIPLE_FIELDS_MOVED_TO_ONEOF A.o"),
        (both, "oneof o { A a = 1; } optional A b = 2;", "FIELD_MOVED_TO_EXISTING_ONEOF A.o"),
    ] {
        let schema =
            |it| parse(&format!("message A {{ {it} }} message B {{}} enum E {{ Z = 0; }}"));
        assert_eq!(verdict(&schema(reader), &schema(writer)), expected, "{reader} / {writer}");
    }
    assert_eq!(verdict(&parse("package a;"), &parse("package b;")), "PACKAGE_CHANGED ");
}

#[test]
fn imported_messages_are_compared() {
    let [reader, writer] = ["float", "double"].map(|it| {
        let import =
            ("b".into(), format!("message B {{ optional B b = 1; optional {it} x = 2; }}"));
        ProtobufSchema::parse("import 'b'; message A { optional B b = 1; }", &[import]).unwrap()
    });
    assert_eq!(verdict(&reader, &writer), "FIELD_SCALAR_KIND_CHANGED B.x");
}
