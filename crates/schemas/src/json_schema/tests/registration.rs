use super::{JsonSchema, chain, isolated, json, parse};

#[test]
fn the_canonical_text_keeps_order_and_precision() {
    for (text, canonical) in [
        ("{ 'b': 1,\n 'a': [], 'b': 2 }", "{'b':2,'a':[]}"),
        ("[1.10, 1e2, 12e-1, -0, 0.0000001, 1e-3]", "[1.10,1E+2,1.2,0,1E-7,0.001]"),
        ("123456789012345678901234567890", "123456789012345678901234567890"),
        (r"'\u00e9\/\u001f\n\ud83d\ude00'", r"'é/\u001F\n😀'"),
    ] {
        assert_eq!(parse(text).canonical(), json(canonical));
        assert_eq!(parse(canonical).canonical(), json(canonical));
    }
    assert_eq!(
        parse("{'b':{'d':1,'c':2},'a':[2,1]}").normalized(),
        json("{'a':[2,1],'b':{'c':2,'d':1}}")
    );
}

#[test]
fn invalid_schemas_are_rejected_with_the_reason() {
    let doubling = "{'type':['array','array'],'items':".repeat(60) + "{}" + &"}".repeat(60);
    for (text, expected) in [
        ("{\n'a' 1}", "line 2, column 5"),
        ("[]", "must be an object or a boolean"),
        ("{'properties':{'a':{'type':'text'}}}", "at properties.a: type must be"),
        ("{'required':true}", "an array of strings"),
        ("{'pattern':'[a'}", "a regular expression"),
        ("{@4,'exclusiveMinimum':1}", "a boolean in draft 4"),
        ("{@2020-12,'$defs':{'unused':{'minimum':'1'}}}", "a number"),
        ("{'properties':{'$$a':{}}}", "must not start with $$"),
        ("{'$ref':'other.json'}", "not in the schema or its registered references"),
        ("{'$ref':'#'}", "a cycle"),
        (&chain(300, "NEXT", "{}"), "a chain"),
        (&"{'not':".repeat(10_000), "nesting depth"),
        (&doubling, "too complex"),
    ] {
        let error = isolated(|| JsonSchema::parse(&json(text), &[])?.check(true)).expect_err(text);
        assert!(format!("{error:#}").contains(expected), "{text}: {error:#}");
    }
}

#[test]
fn references_resolve_by_name_id_anchor_and_pointer() {
    let leaf =
        "{'$id':'urn:leaf','type':'string','definitions':{'a/b':{'$id':'#s','type':'string'}}}";
    let references = [("dir/leaf.json", leaf), ("dir/outer.json", "{'$ref':'leaf.json'}")]
        .map(|(name, text)| (name.to_owned(), json(text)));
    for uri in ["./dir/outer.json", "urn:leaf", "urn:leaf#s", "dir/leaf.json#/$defs/a~1%62"] {
        let text = json(&format!("{{'$id':'app://shop/order','items':{{'$ref':'{uri}'}}}}"));
        let schema = JsonSchema::parse(&text, &references).expect(uri);
        schema.check(false).expect(uri);
        assert!(schema.validate(br#"["a"]"#).is_ok() && schema.validate(b"[1]").is_err(), "{uri}");
    }
}

#[test]
fn the_memory_estimate_includes_patterns() {
    assert!(parse("{'type':'string'}").memory() < 1000);
    assert!(parse(r"{'pattern':'\\p{L}{20}'}").memory() > 100_000);
}
