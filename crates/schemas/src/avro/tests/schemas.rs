use super::*;

#[test]
fn malformed_schemas_do_not_parse() {
    let chain = (0..300).map(|n| wrapper(&format!("R{n}"), &format!("'R{}'", (n + 1) % 300)));
    let aliases = Vec::from_iter((0..9000).map(|n| format!("a{n}")));
    let long = "n".repeat(1000);
    for (text, expected) in [
        ("", "expected a value"),
        ("['int',\n]", "line 2, column 1"),
        ("'int' x", "text follows"),
        ("'Missing'", "not defined"),
        ("['int',{'type':'int','logicalType':'date'}]", "int twice"),
        ("[['int']]", "another union"),
        ("{'type':'fixed','name':'F','size':-1}", "the size"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "duplicate symbol"),
        (&wrapper("R", "{'type':'map'}"), "record R: field a: the attribute \"values\""),
        (&wrapper("R", &record("R", "")), "two different definitions"),
        (&record("int", ""), "primitive"),
        (&record(&long.repeat(2), ""), "exceeds 1024"),
        (&format!("{{'type':'fixed','name':'{long}.F','size':1,'aliases':{aliases:?}}}"), "total"),
        (&"[".repeat(100_000), "nesting depth"),
        (&format!("[{}]", Vec::from_iter(chain).join(",")), "nesting depth"),
    ] {
        assert_error(parse(text, &[]), expected);
    }
}

#[test]
fn only_new_schemas_need_valid_names_and_defaults() {
    for (text, expected) in [
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "not a symbol"),
        ("{'type':{'type':'int'}}", "must be a string"),
        (&record("my-server.R", ""), "\"my-server\" must match"),
        (&wrapper("R", "'int','order':'up'"), "the order"),
        (&wrapper("R", "'int','aliases':'b'"), "aliases"),
        (&wrapper("R", "'int','default':2147483648"), "R.a is not a valid int"),
        (&wrapper("R", "'R','default':{}"), "recursive"),
        (&doubling(), "too complex"),
    ] {
        assert_error(isolated(|| schema(text).check(false)), expected);
    }
    for field in ["['null','int'],'default':1", "'float','default':'NaN'"] {
        schema(&wrapper("R", field)).check(true).expect(field);
    }
}

#[test]
fn printing_follows_confluent() {
    for (text, canonical, normalized) in [
        ("/* a */ {'type': // b\n 'int'}", "'int'", "'int'"),
        (
            r"{'z':[1e7,0.50,'\u001f'],'logicalType':'date','a':{'y':1,'x':2},'type':'int'}",
            r"{'type':'int','z':[1.0E7,0.5,'\u001F'],'logicalType':'date','a':{'y':1,'x':2}}",
            r"{'type':'int','logicalType':'date','a':{'x':2,'y':1},'z':[1.0E7,0.5,'\u001F']}",
        ),
        (
            "{'aliases':['n.B','m.A'],'size':1,'doc':'','name':'n.F','type':'fixed'}",
            "{'type':'fixed','name':'F','namespace':'n','doc':'','size':1,'aliases':['B','m.A']}",
            "{'type':'fixed','name':'F','namespace':'n','size':1,'aliases':['m.A','B']}",
        ),
        (
            &wrapper("R", "'double','order':'ascending','default':1"),
            &wrapper("R", "'double','default':1"),
            &wrapper("R", "'double','default':1.0"),
        ),
    ] {
        assert_eq!(schema(text).canonical(), json(canonical));
        assert_eq!(schema(text).normalized(), json(normalized));
        assert_eq!(schema(canonical).canonical(), json(canonical));
    }
}

#[test]
fn only_the_root_of_a_reference_is_printed_as_a_name() {
    let inner = wrapper("Inner", "'double','default':1");
    let outer = wrapper("Outer", &inner);
    let union = parse("['Outer','Inner']", &[&outer]).unwrap();
    assert_eq!(union.canonical(), json(&format!("['Outer',{inner}]")));
    assert_eq!(union.resolved(), json(&format!("[{outer},'Inner']")));
    assert!(parse(&union.normalized(), &[&outer]).is_ok());
    assert!(union.memory() > outer.len());
}

#[test]
fn incompatibilities_name_the_field() {
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let list = |of| format!("{{'type':'array','items':['null',{}]}}", wrapper("R", of));
    let (empty, int) = (record("R", ""), wrapper("R", "'int'"));
    let fixed = "{'type':'fixed','name':'F','size':1}";
    for (reader, writer, expected) in [
        ("'double'", "['int','long','float']", ""),
        ("['null','bytes']", "'string'", ""),
        ("'int'", "'long'", "TYPE_MISMATCH@"),
        ("['int']", "['null','int']", "MISSING_UNION_BRANCH@"),
        ("{'type':'fixed','name':'G','size':2,'aliases':['F']}", fixed, "FIXED_SIZE_MISMATCH@"),
        (&record("n.R", ""), &int, ""),
        (&record("S", ""), &empty, "NAME_MISMATCH@"),
        (&int, &empty, "READER_FIELD_MISSING_DEFAULT_VALUE@a"),
        (&wrapper("R", "'int','default':0"), &empty, ""),
        (&record("R", "{'name':'b','type':'int','aliases':['a']}"), &int, ""),
        (&wrapper("R", "'int','aliases':['a']"), &int, "NAME_MISMATCH@a"),
        (&symbols("['A']"), &symbols("['A','B']"), "MISSING_ENUM_SYMBOLS@"),
        (&symbols("['A'],'default':'A'"), &symbols("['A','B']"), ""),
        (&list("'int'"), &list("'long'"), "MISSING_UNION_BRANCH@[].a"),
        (&list("['R','long']"), &list("['int','R']"), ""),
        (&doubling(), &doubling(), ""),
    ] {
        let found = schema(reader).incompatibilities(&schema(writer));
        let found: String = found.iter().map(|it| format!("{}@{}", it.kind, it.path)).collect();
        assert_eq!(found, expected, "{reader} reads {writer}");
    }
}

#[test]
fn references_are_compared_by_their_contents() {
    let [int, long] = ["'int'", "'long'"].map(|it| parse("['R']", &[&wrapper("R", it)]).unwrap());
    assert_eq!(long.incompatibilities(&int), []);
    assert_eq!(int.incompatibilities(&long)[0].path, "a");
}

#[test]
fn a_comparison_is_bounded() {
    let cycle = |length| {
        schema(
            &(0..length)
                .rev()
                .fold("'n0.R'".into(), |it: String, n| wrapper(&format!("n{n}.R"), &it)),
        )
    };
    let found = isolated(|| Ok(cycle(60).incompatibilities(&cycle(61)))).unwrap();
    assert_eq!(found[0].kind, "SCHEMA_TOO_COMPLEX");
    let fields = Vec::from_iter((0..30).map(|n| format!("{{'name':'f{n}','type':'int'}}")));
    let wide = schema(&record("R", &fields.join(",")));
    assert_eq!(wide.incompatibilities(&schema(&record("R", ""))).len(), 20);
}
