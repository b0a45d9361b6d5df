use super::{chain, isolated, parse};

/// The error type and path of the first incompatibility, or an empty string.
fn verdict(reader: &str, writer: &str, lenient: bool) -> String {
    let found = isolated(|| Ok(parse(reader).incompatibilities(&parse(writer), lenient)));
    let found = found.expect("no panic");
    assert!(found.len() <= 20);
    found
        .first()
        .map_or(String::new(), |first| format!("{} {}", first.kind, first.path).trim().into())
}

#[test]
fn only_the_wider_schema_reads_the_other() {
    for (wide, narrow, expected) in [
        ("{}", "{'type':'string'}", "TYPE_CHANGED"),
        ("{'items':{'type':'number'}}", "{'items':{'type':'integer'}}", "TYPE_NARROWED []"),
        ("{'type':['string','null']}", "{'type':'string'}", "TYPE_CHANGED"),
        ("{'type':['string','null']}", "{'type':['null']}", "SUM_TYPE_NARROWED"),
        ("{'type':'string'}", "{'type':'string','pattern':'a'}", "PATTERN_ADDED"),
        ("{'maxLength':5}", "{'maxLength':4}", "MAX_LENGTH_DECREASED"),
        ("{'minimum':0.5}", "{'minimum':1}", "MINIMUM_INCREASED"),
        ("{'exclusiveMaximum':5}", "{'exclusiveMaximum':4}", "EXCLUSIVE_MAXIMUM_DECREASED"),
        ("{'multipleOf':0.01}", "{'multipleOf':0.1}", "MULTIPLE_OF_EXPANDED"),
        ("{'type':'number','enum':[1,2]}", "{'type':'number','enum':[2]}", "ENUM_ARRAY_NARROWED"),
        ("{'not':{'enum':[1]}}", "{'not':{'enum':[1,2]}}", "NOT_TYPE_EXTENDED"),
        (
            "{'anyOf':[{},{'const':1}]}",
            "{'oneOf':[{'const':1},{'const':2}]}",
            "COMBINED_TYPE_CHANGED",
        ),
        (
            "{'allOf':[{'minimum':1}]}",
            "{'allOf':[{'const':2},{'minimum':1}]}",
            "PRODUCT_TYPE_EXTENDED",
        ),
        (
            "{'properties':{'a':{}}}",
            "{'properties':{'a':{}},'required':['a']}",
            "REQUIRED_ATTRIBUTE_ADDED a",
        ),
        ("{'type':'object'}", "{'dependencies':{'a':['b']}}", "DEPENDENCY_ARRAY_ADDED a"),
        ("{'items':[{}]}", "{'items':[{},{'const':1}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL [1]"),
        ("{'type':'array'}", "{@2020-12,'items':false}", "ADDITIONAL_ITEMS_REMOVED []"),
        (
            "{'patternProperties':{'^a':{'minimum':1}}}",
            "{'properties':{'ab':{'minimum':2}}}",
            "MINIMUM_INCREASED ab",
        ),
        ("{'items':{'$ref':'#'}}", "{'items':{'$ref':'#'},'maxItems':1}", "MAX_ITEMS_ADDED []"),
        (
            "{@2020-12,'type':['string','null']}",
            "{@2020-12,'type':['string','null'],'maxLength':1}",
            "MAX_LENGTH_ADDED",
        ),
    ] {
        for lenient in [false, true] {
            assert_eq!(verdict(wide, narrow, lenient), "", "{wide} reads {narrow}");
            assert_eq!(verdict(narrow, wide, lenient), expected, "{narrow} reads {wide}");
        }
    }
}

#[test]
fn the_lenient_policy_ignores_content_models() {
    let (open, closed) = ("{'type':'object'}", "{'additionalProperties':false}");
    let optional = "{'properties':{'a':{'type':'string'}}}";
    let required = "{'properties':{'a':{'type':'string'}},'required':['a']}";
    let defaulted = "{'properties':{'a':{'type':'string','default':''}},'required':['a']}";
    for (reader, writer, strict, lenient_accepts) in [
        (optional, closed, "", true),
        (defaulted, closed, "", true),
        ("{'properties':{'a':{}}}", open, "", true),
        (optional, open, "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL a", true),
        (defaulted, open, "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL a", true),
        (closed, optional, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a", true),
        (closed, open, "ADDITIONAL_PROPERTIES_REMOVED *", true),
        (
            "{@2020-12,'unevaluatedProperties':false}",
            open,
            "UNEVALUATED_PROPERTIES_REMOVED *",
            true,
        ),
        (required, open, "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL a", false),
        (required, closed, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL a", false),
    ] {
        assert_eq!(verdict(reader, writer, false), strict);
        assert_eq!(verdict(reader, writer, true).is_empty(), lenient_accepts, "{strict}");
    }
}

#[test]
fn an_open_content_model_is_explained_inside_a_nullable_field() {
    let schema = |inner: &str| {
        parse(
            &"{'properties':{'user':{'type':['object','null'],'properties':{X}}}}"
                .replace('X', inner),
        )
    };
    let found = schema("'age':{'type':'integer'}").incompatibilities(&schema(""), false);
    assert_eq!(found[0].path, "user.age");
    assert!(found[0].reason.contains("open content model") && found[0].remedy.contains("LENIENT"));
}

#[test]
fn irregular_verdicts_are_those_of_confluent() {
    for (reader, writer, expected) in [
        ("{'type':'array','maxContains':1}", "{'type':'array'}", "MAX_CONTAINS_ADDED"),
        ("{'items':{},'additionalItems':false}", "{'items':{}}", ""),
        ("{@2020-12,'unevaluatedItems':false,'x':1}", "{'type':'array'}", ""),
        (
            "{@2020-12,'pattern':'a','type':['null','string'],'format':'email'}",
            "{@2020-12,'pattern':'a','type':['null','string']}",
            "COMBINED_TYPE_CHANGED",
        ),
    ] {
        assert_eq!(verdict(reader, writer, false), expected, "{reader}");
    }
}

#[test]
fn work_is_bounded() {
    let shared = |last| chain(60, "{'properties':{'a':NEXT,'b':NEXT}}", last);
    assert_eq!(verdict(&shared("{}"), &shared("{'const':1}"), false), "");
    assert!(verdict(&shared("{'const':1}"), &shared("{}"), false).starts_with("TYPE_CHANGED a.a"));
    let deep = chain(3000, "{'items':NEXT}", "{}");
    assert_eq!(verdict(&deep, &deep, false), "SCHEMA_TOO_COMPLEX");
    let exponential = chain(60, "{'anyOf':[NEXT,{'anyOf':[NEXT]}]}", "false");
    let long = format!("{{'const':'{}'}}", "a".repeat(10_000));
    assert_eq!(verdict(&exponential, &long, false), "SCHEMA_TOO_COMPLEX");
}
