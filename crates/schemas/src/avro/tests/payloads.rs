use super::*;

const INTS: &str = "{'type':'array','items':'int'}";
const MONEY: &str =
    "{'type':'fixed','name':'M','size':2,'logicalType':'decimal','precision':4,'scale':2}";

#[test]
fn values_round_trip() {
    let fixed = |size, logical| {
        format!("{{'type':'fixed','name':'F','size':{size},'logicalType':'{logical}'}}")
    };
    for (text, value, payload) in [
        ("'long'", "-9223372036854775808", &b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"[..]),
        ("'float'", "'NaN'", b"\0\0\xc0\x7f"),
        ("'bytes'", "'YWI='", b"ab"),
        ("['null','bytes']", "'YWI='", b"\x02\x04ab"),
        ("['double','long']", "1", b"\x02\x02"),
        ("['float','double']", "2.0", b"\x02\0\0\0\0\0\0\0\x40"),
        ("['int',{'type':'map','values':'int'}]", "{'int':1}", b"\x02\x02\x06int\x02\0"),
        ("{'type':'enum','name':'E','symbols':['A','B']}", "'B'", b"\x02"),
        ("{'type':'string','logicalType':'uuid'}", "'é'", b"\x04\xc3\xa9"),
        ("{'type':'bytes','logicalType':'big-decimal'}", "'1.5'", b"\x06\x02\x0f\x02"),
        (INTS, "[]", b"\0"),
        (MONEY, "'-0.05'", b"\xff\xfb"),
        (&fixed(16, "uuid"), "'11111111-1111-1111-1111-111111111111'", &[0x11; 16]),
        (
            &fixed(12, "duration"),
            "{'months':1,'days':2,'millis':0}",
            b"\x01\0\0\0\x02\0\0\0\0\0\0\0",
        ),
        (&wrapper("my-db.L", "['boolean','L'],'default':1"), "{'a':{'a':true}}", b"\x02\0\x01"),
    ] {
        let schema = schema(text);
        assert_eq!(schema.encode(&json(value)).expect(text), payload, "{text}");
        assert_eq!(schema.decode(payload).expect(text), json(value));
        assert_eq!(schema.validate(payload), Ok(()));
    }
}

#[test]
fn a_referenced_decimal_keeps_its_scale() {
    let schema = parse("['null','M']", &[MONEY]).unwrap();
    assert_eq!(schema.decode(b"\x02\x04\xd2").unwrap(), json("'12.34'"));
}

#[test]
fn empty_and_oversized_decimals_do_not_decode() {
    let schema = schema("{'type':'bytes','logicalType':'decimal','precision':9999,'scale':9999}");
    assert_error(schema.decode(b"\0"), "no bytes");
    assert_error(schema.decode(b"\x02\x01"), "too many digits");
}

#[test]
fn blocks_may_declare_their_size() {
    let map = schema("{'type':'map','values':'int'}");
    let payload = b"\x01\x06\x02b\x02\x04\x02a\x04\x02b\x06\0";
    assert_eq!(map.validate(payload), Ok(()));
    assert_eq!(map.decode(payload).unwrap(), json("{'a':2,'b':3}"));
    assert!(map.validate(b"\x01\x04\x02b\x02\0").unwrap_err().reason.contains("size of a block"));
}

#[test]
fn encoding_accepts_defaults_and_named_branches() {
    for (field, value, payload) in [
        ("['int','long']", "{'a':{'long':1}}", &b"\x02\x02"[..]),
        ("['long','int'],'default':1", "{}", b"\0\x02"),
        ("['null','R'],'default':null", "{'a':{'n.R':{'a':{'R':{}}}}}", b"\x02\x02\0"),
        (MONEY, "{'a':1.5e1}", b"\x05\xdc"),
        (&format!(r"{MONEY},'default':'\u0000\u00ff'"), "{}", b"\0\xff"),
    ] {
        assert_eq!(schema(&wrapper("n.R", field)).encode(&json(value)).expect(value), payload);
    }
}

#[test]
fn encoding_errors_name_the_field() {
    for (field, value, expected) in [
        (INTS, "{'a':[1,2147483648]}", "a[1]: expected a value of type int"),
        (INTS, "{'b':1}", "no field \"b\""),
        ("'float'", "{'a':1e39}", "a: expected a value of type float"),
        ("['int','R']", "{'a':{}}", "a.a: the field is missing"),
        ("['int','R']", "{'a':true}", "a: the value matches no branch"),
        (MONEY, "{'a':'0.001'}", "scale"),
        (MONEY, "{'a':100}", "precision"),
        (MONEY, "{'a':1e999999999}", "too many digits"),
        ("'R','default':{}", "{}", "nesting depth"),
        (&doubling(), "{'a':{}}", "too complex"),
    ] {
        assert_error(isolated(|| schema(&wrapper("R", field)).encode(&json(value))), expected);
    }
}

#[test]
fn malformed_payloads_are_rejected() {
    for (field, payload, path, reason) in [
        ("'string'", &b"\x08ab"[..], "a", "truncated"),
        ("'string'", b"\x02\xff", "a", "UTF-8"),
        ("'bytes'", b"\x01", "a", "negative"),
        ("'boolean'", b"\x02", "a", "boolean"),
        ("'long'", &[0x80; 11], "a", "10 bytes"),
        ("'int'", b"\0\0\0", "", "2 bytes follow"),
        ("['null','R']", b"\x02\x04", "a.a", "union index"),
        ("{'type':'enum','name':'E','symbols':['A']}", b"\x02", "a", "enum index"),
        (INTS, b"\x02\0\x02\x80\x80\x80\x80\x10\0", "a[1]", "32 bits"),
        ("{'type':'array','items':'null'}", b"\xfe\xff\xff\xff\x0f\0", "a", "too many values"),
    ] {
        let schema = schema(&wrapper("R", field));
        let violation = schema.validate(payload).expect_err(reason);
        assert!(violation.path == path && violation.reason.contains(reason), "{violation:?}");
        assert_error(schema.decode(payload), reason);
    }
}

#[test]
fn validation_is_bounded_and_fits_a_small_stack() {
    let nested = format!("{}'R'{}", "{'type':'array','items':".repeat(200), "}".repeat(200));
    let property = format!("'R','x':{}1{}", "{'x':".repeat(250), "}".repeat(250));
    for (text, reason) in [
        (wrapper("R", "['null','R']"), "nesting depth"),
        (wrapper("R", &nested), "nesting depth"),
        (wrapper("R", &property), "nesting depth"),
        (doubling(), "too many values"),
    ] {
        let (schema, payload) = (schema(&text), [2; 1000]);
        assert_error(isolated(|| schema.decode(&payload)), reason);
        let thread = std::thread::Builder::new().stack_size(1024 * 1024);
        let result = thread.spawn(move || schema.validate(&payload)).unwrap().join().unwrap();
        assert!(result.unwrap_err().reason.contains(reason));
    }
}
