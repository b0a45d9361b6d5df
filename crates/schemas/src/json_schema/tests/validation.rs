use super::{chain, json, parse};

#[test]
fn keywords_accept_and_reject() {
    for (schema, valid, invalid) in [
        ("{'type':['integer','null']}", "1.0", "1.5"),
        ("{@4,'type':'integer'}", "-1", "1.0"),
        ("{@4,'minimum':1,'exclusiveMinimum':true}", "1.01", "1"),
        ("{'exclusiveMaximum':-0.5}", "-1e400", "-5e-1"),
        ("{'maximum':9007199254740992}", "9007199254740992", "9007199254740993"),
        ("{'multipleOf':0.01}", "19.99", "19.991"),
        ("{'multipleOf':8}", "1e99999999999", "100"),
        ("{'maxLength':1,'format':'email'}", r"'\ud83d\ude00'", "'ab'"),
        (r"{'pattern':'^\\d+$'}", "'12'", "'١٢'"),
        (r"{'pattern':'^[\\w-.]*$'}", "'a-b.c'", "'a,b'"),
        ("{'pattern':'^[+--[]*$'}", "',['", "'a'"),
        (r"{'pattern':'\\b(ab|ac)+$'}", "'x abac'", "'xab'"),
        ("{'enum':[{'a':1,'b':[2]}]}", "{'b':[2.0],'a':1}", "{'a':1,'b':2}"),
        ("{'uniqueItems':true}", "[1,'1',[1],true]", "[10,2,1e1]"),
        ("{'items':[{'const':1}],'additionalItems':false}", "[1]", "[1,1]"),
        ("{@2020-12,'prefixItems':[{}],'items':{'const':1}}", "[2,1]", "[1,2]"),
        ("{@2019-09,'contains':{'const':1},'maxContains':1}", "[1,2]", "[1,1]"),
        ("{@2020-12,'contains':{'const':1},'unevaluatedItems':false}", "[1,1]", "[1,2]"),
        ("{'required':['a','b']}", r"{'\u0061':1,'b':1}", "{'a':1,'a':1}"),
        ("{'patternProperties':{'^x':{}},'additionalProperties':false}", "{'xy':1}", "{'y':1}"),
        ("{'propertyNames':{'maxLength':1}}", "{'a':1}", "{'ab':1}"),
        ("{'dependencies':{'a':['b']}}", "{'b':1}", "{'a':1}"),
        ("{'dependencies':{'a':{'minProperties':2}}}", "{'b':1}", "{'a':1}"),
        ("{'oneOf':[{'minimum':1},{'maximum':2}]}", "3", "2"),
        ("{'if':{'minimum':1},'then':{'not':{'const':2}},'else':false}", "1", "2"),
        ("{'type':'array','items':{'$ref':'#','maxItems':0}}", "[[[]]]", "[[1]]"),
        ("{@2019-09,'items':{'$ref':'#','maxItems':0}}", "[[]]", "[[[]]]"),
        (
            "{@2020-12,'anyOf':[{},{'properties':{'a':{'const':1}}}],
              'unevaluatedProperties':false}",
            "{'a':1}",
            "{'a':2}",
        ),
        (
            "{@2020-12,'$dynamicAnchor':'n','maxItems':1,'$ref':'list',
              '$defs':{'list':{'$id':'list','$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}}}",
            "[[1]]",
            "[[1,2]]",
        ),
    ] {
        let parsed = parse(schema);
        assert_eq!(parsed.encode(&json(valid)).expect(schema), json(valid).as_bytes());
        let violation = parsed.validate(json(invalid).as_bytes()).expect_err(schema);
        assert!(!violation.reason.contains("cannot be validated"), "{schema}: {violation:?}");
    }
}

#[test]
fn the_parser_agrees_with_serde_json_on_damaged_records() {
    let schema = parse("true");
    let record =
        json(r"{'a long key é':[-10.5e+1,0,true,null,{},[]], 'b':'\u00e9\n'}").into_bytes();
    for at in 0..record.len() {
        let replaced = (0..=255).map(|byte| [&record[..at], &[byte], &record[at + 1..]].concat());
        for bytes in replaced.chain([record[..at].to_vec(), record[at..].to_vec()]) {
            let expected = str::from_utf8(&bytes)
                .is_ok_and(|text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok());
            assert_eq!(schema.validate(&bytes).is_ok(), expected, "{}", bytes.escape_ascii());
        }
    }
}

#[test]
fn violations_name_the_field() {
    let schema = parse(
        "{'additionalProperties':false,'properties':{'items':{'items':{'oneOf':[{'type':'null'},
          {'type':'object','required':['price'],'properties':{'price':{'minimum':0}}}]}}}}",
    );
    for (record, expected) in [
        ("{'items':[null,{'price':-7}]}", "field items[1].price: must be at least 0"),
        ("{'items':[{}]}", "field items[0].price: the required property is missing"),
        ("{'items':[7]}", "field items[0]: matches none of the schema's alternatives"),
        ("{'other':7}", "field other: not allowed by the schema"),
        ("", "invalid JSON: the text ends unexpectedly"),
    ] {
        assert_eq!(schema.encode(&json(record)).expect_err(record).to_string(), expected);
    }
}

#[test]
fn an_unsupported_pattern_registers_but_gives_no_verdict() {
    let schema = parse("{'items':{'not':{'pattern':'^(?=a)'}}}");
    schema.check(false).expect("valid");
    assert_eq!(schema.validate(b"[]"), Ok(()));
    let reason = schema.validate(br#"["b"]"#).expect_err("no verdict").reason;
    assert!(
        reason.starts_with("cannot be validated") && reason.contains("look-around"),
        "{reason}"
    );
}

#[test]
fn work_and_stack_are_bounded() {
    let nested = "{'a':".repeat(128) + "1" + &"}".repeat(128);
    let long = format!("'{}'", "a".repeat(5000));
    let recursive = "{@2020-12,'unevaluatedProperties':{'oneOf':[{'oneOf':[{'$ref':'#'}]}]}}";
    for (schema, record, expected) in [
        (chain(60, "{'allOf':[NEXT,NEXT]}", "true").as_str(), "1", "work limit"),
        (&chain(60, "{'anyOf':[NEXT,NEXT]}", "false"), "1", "work limit"),
        (&chain(1000, "NEXT", "true"), "1", "nest too deeply"),
        ("{'anyOf':[{'anyOf':[{'anyOf':[{'$ref':'#'}]}]}]}", "1", "nest too deeply"),
        (recursive, &nested, "nest too deeply"),
        ("true", &"[".repeat(100_000), "nesting depth"),
        ("{'pattern':'a{1,2000}b'}", &long, "work limit"),
        ("{'pattern':'((a{999}){999}){999}'}", "'a'", "too large"),
    ] {
        let (schema, record) = (parse(schema), json(record));
        let thread = std::thread::Builder::new().stack_size(1024 * 1024);
        let thread = thread.spawn(move || schema.validate(record.as_bytes())).expect("a thread");
        let violation = thread.join().expect("no panic").expect_err(expected);
        assert!(violation.reason.contains(expected), "{violation:?}");
    }
}
