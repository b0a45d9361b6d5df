use super::*;
use proptest::prelude::*;

pub(crate) fn record(key: &str, headers: &[(&str, &str)], value: &str) -> v1::ConsumedRecord {
    let header = |(name, value): &(&str, &str)| v1::Header {
        name: name.to_string().into(),
        value: Some(value.to_string().into()),
    };
    v1::ConsumedRecord {
        key: Some(key.to_owned().into()),
        value: Some(value.to_owned().into()),
        headers: headers.iter().map(header).collect(),
        ..Default::default()
    }
}

pub(crate) fn pattern(text: &str) -> v1::RecordFilter {
    v1::RecordFilter { pattern: Some(text.into()), ..Default::default() }
}

pub(crate) fn on_headers(policy: &str) -> v1::RecordFilter {
    v1::RecordFilter { headers: policy.into(), ..Default::default() }
}

pub(crate) fn on_value(policy: &str) -> v1::RecordFilter {
    v1::RecordFilter { value: policy.into(), ..Default::default() }
}

fn matches(filter: &v1::RecordFilter, record: &v1::ConsumedRecord) -> bool {
    Filter::parse(filter).expect("valid").matches(record) == Match::Yes
}

#[test]
fn patterns_match_as_in_rabbitmq() {
    for (text, key, expected) in [
        ("#", "", true),
        ("*", "", false),
        ("", "", true),
        ("a.*", "a.", true),
        ("a.#", "a", true),
        ("a*", "ab", false),
        ("orders.*.eu.#", "orders.paid.eu.de.berlin", true),
        ("orders.*.eu.#", "orders.eu", false),
    ] {
        assert_eq!(matches(&pattern(text), &record(key, &[], "")), expected, "{text} on {key}");
    }
}

#[test]
fn the_routing_key_header_replaces_the_key() {
    let direct = v1::RecordFilter { key: Some("a.*".into()), ..Default::default() };
    assert!(matches(&direct, &record("other", &[(ROUTING_KEY, "a.*")], "")));
    assert!(!matches(&direct, &record("a.*", &[(ROUTING_KEY, "a.b")], "")));
}

#[test]
fn headers_match_as_text_or_number() {
    let record =
        record("", &[("region", "us"), ("region", "EU-west"), ("n", "10"), ("ok", "true")], "");
    for (policy, expected) in [
        (r#"{}"#, true),
        (r#"{"region": ["us"]}"#, false),
        (r#"{"region": ["x", {"prefix": "EU-"}], "n": ["10"]}"#, true),
        (r#"{"region": [{"equals-ignore-case": "eu-WEST"}], "n": [10.0], "ok": [true]}"#, true),
        (r#"{"n": [{"numeric": [">", 0, "<", 10]}]}"#, false),
        (r#"{"region": [{"numeric": [">", 0]}]}"#, false),
        (r#"{"region": [{"anything-but": {"suffix": "east"}}]}"#, true),
        (r#"{"absent": [{"anything-but": "x"}]}"#, false),
        (r#"{"absent": ["x", {"exists": false}]}"#, true),
        (r#"{"ok": [true], "$or": [{"n": [9]}, {"region": [{"exists": true}]}]}"#, true),
    ] {
        assert_eq!(matches(&on_headers(policy), &record), expected, "{policy}");
    }
}

#[test]
fn values_match_by_type_and_through_arrays() {
    let value = r#" {"id": 9007199254740993, "t\u0061gs": ["a\n", ["b"]], "none": null,
        "items": [{"sku": "x", "n": 1}, {"sku": "y", "n": 2}], "empty": []}"#;
    for (policy, expected) in [
        (r#"{"id": [9007199254740993], "none": [null]}"#, true),
        (r#"{"id": [9007199254740992]}"#, false),
        (r#"{"id": ["9007199254740993"]}"#, false),
        (r#"{"tags": ["a\n"], "$or": [{"tags": ["b"]}]}"#, true),
        (r#"{"items": {"sku": ["y"], "n": [2]}}"#, true),
        (r#"{"items": {"sku": ["y"], "n": [1]}}"#, false),
        (r#"{"empty": [{"exists": false}], "a": {"b": [{"exists": false}]}}"#, true),
    ] {
        assert_eq!(matches(&on_value(policy), &record("", &[], value)), expected, "{policy}");
    }
    let filter = Filter::parse(&on_value(r#"{"a": [1]}"#)).expect("valid");
    for value in ["", "[1]", "text", r#"{"a": 1"#, r#"{"a": 1} x"#] {
        assert_eq!(filter.matches(&record("", &[], value)), Match::Unparsable, "{value}");
    }
    let deep = format!(r#"{{"a": {}1{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(filter.matches(&record("", &[], &deep)), Match::No);
}

#[test]
fn values_may_have_schema_framing_and_non_finite_numbers() {
    let filter = Filter::parse(&on_value(r#"{"a": ["\"NaN"]}"#)).expect("valid");
    for (frame, other, expected) in [
        ("\0\0\0é", "1", Match::Yes),
        ("\u{1}0123456789abcdef", "NaN", Match::Yes),
        ("", r#"["\\", NaN, -1, Infinity, {"é": -Infinity}]"#, Match::Yes),
        ("\0\0", "1", Match::Unparsable),
        ("", "1NaN", Match::Unparsable),
    ] {
        let value = format!(r#"{frame}{{"other": {other}, "a": "\"NaN"}}"#);
        assert_eq!(filter.matches(&record("", &[], &value)), expected, "{value}");
    }
}

#[test]
fn rules_apply_to_each_element_in_headers_and_values() {
    for (rule, array, expected) in [
        (r#""b""#, r#" ["a", "\u0062"]"#, true),
        (r#""1""#, "[1]", false),
        (r#"{"numeric": [">", 1]}"#, "[true, 2]", true),
        ("null", "[null]", true),
        ("null", "[]", false),
        (r#"{"exists": true}"#, "[]", false),
        (r#"{"anything-but": ["a"]}"#, r#"["a"]"#, false),
        (r#"{"anything-but": ["a"]}"#, r#"["a", "b"]"#, true),
        (r#"{"anything-but": ["a"]}"#, "[null]", true),
        (r#"{"anything-but": ["a"]}"#, "[]", false),
        (r#"{"anything-but": {"wildcard": "*a"}}"#, r#"["a", "ba"]"#, false),
        (r#"{"anything-but": {"wildcard": "*a"}}"#, r#"["ab"]"#, true),
        (r#"{"wildcard": "a*b*c"}"#, r#"["acbbc"]"#, true),
        (r#"{"wildcard": "a*a*a"}"#, r#"["a", "aa", "aba", "baaa"]"#, false),
        (r#"{"wildcard": "a\\*"}"#, r#"["ab", "aa*"]"#, false),
        (r#"{"wildcard": "\\**\\\\"}"#, r#"["*é\\"]"#, true),
        (r#"{"cidr": "192.0.2.9/25"}"#, r#"["192.0.2.127"]"#, true),
        (r#"{"cidr": "192.0.2.0/25"}"#, r#"["192.0.2.128", "192.0.2.256", "::1", 1]"#, false),
        (r#"{"cidr": "2001:db8::/32"}"#, r#"["2001:0DB8:0:0:0:0:0:1"]"#, true),
    ] {
        let record = record("", &[("a", array)], &format!(r#"{{"b": {{"a": {array}}}}}"#));
        let policy = format!(r#"{{"a": [{rule}]}}"#);
        for filter in [on_headers(&policy), on_value(&format!(r#"{{"b": {policy}}}"#))] {
            assert_eq!(matches(&filter, &record), expected, "{rule} on {array}");
            let needs_level_6 = Filter::parse(&filter).expect("valid").needs_level_6();
            assert_eq!(needs_level_6, rule.contains("cidr") || rule.contains("wildcard"));
        }
    }
}

#[test]
fn headers_in_brackets_can_match_as_text() {
    let record = record("", &[("a", "[1]"), ("b", "[1] x"), ("c", "[{}]")], "");
    let policy = r#"{"a": ["[1]"], "b": [{"suffix": "x"}], "c": [{"exists": true}]}"#;
    assert!(matches(&on_headers(policy), &record));
    assert!(!matches(&on_headers(r#"{"b": [1]}"#), &record));
}

#[test]
fn dotted_and_nested_names_match_each_other() {
    let check = |policy: &str, value: &str, expected| {
        assert_eq!(
            matches(&on_value(policy), &record("", &[], value)),
            expected,
            "{policy} {value}"
        );
    };
    let spellings = [
        r#"{"a.b.c": [1]}"#,
        r#"{"a.b": {"c": [1]}}"#,
        r#"{"a": {"b.c": [1]}}"#,
        r#"{"a": {"b": {"c": [1]}}}"#,
    ];
    for policy in spellings {
        for value in spellings.into_iter().chain([r#"{"a": [[{"b": [{"c": 1}]}]], "a.b.c": 3}"#]) {
            check(policy, value, true);
            check(&policy.replace('1', "2"), value, false);
            check(&policy.replace('1', r#"{"exists": false}"#), value, false);
        }
        check(policy, r#"{"a.b": 1, "a.b.c.d": 1, "a.bc": 1, "ab": {"c": 1}, "é": 1}"#, false);
    }
    check(r#"{"a": {"b": [1], "c": [2]}}"#, r#"{"a": [{"b": 1}], "a.c": 2}"#, true);
    check(r#"{"a.b": [1], "a.c": [2]}"#, r#"{"a": [{"b": 1}, {"c": 2}]}"#, true);
    for (names, expected) in [(16, true), (5_000, false)] {
        let policy = format!(r#"{{"{}a": [1]}}"#, "a.".repeat(names - 1));
        let deep = format!("{}1{}", r#"{"a":[[[[[[[["#.repeat(names), "]]]]]]]]}".repeat(names));
        check(&policy, &policy, true);
        check(&policy, &deep, expected);
    }
}

#[test]
fn errors_have_a_position_and_a_reason() {
    let deep = format!("{}[1]{}", r#"{"a":"#.repeat(9), "}".repeat(9));
    for (filter, expected) in [
        (on_headers("{\n\"a\": [1,]}"), "header policy at line 2 column 9: trailing comma"),
        (on_headers(r#"{"a": [1], "a": [2]}"#), r#"column 14: duplicate name "a""#),
        (on_headers(r#"{"a": {"b": [1]}}"#), "at $.a: expected a list"),
        (on_value(r#"{"a": {"b": [1, {"cidr": "x"}]}}"#), "$.a.b[1].cidr: expected an address"),
        (on_value(r#"{"a": [{"regex": "x"}]}"#), "$.a[0].regex: unknown operator"),
        (on_value(r#"{"a": [{"wildcard": "a**"}]}"#), "consecutive wildcards"),
        (on_value(r#"{"a": [{"wildcard": "a\\"}]}"#), "a backslash must escape"),
        (on_value(r#"{"a": [{"anything-but": {"cidr": "::/0"}}]}"#), "expected values"),
        (on_value(r#"{"$or": [{"a": [{"numeric": [">", "1"]}]}]}"#), "$.$or[0].a[0].numeric[1]: "),
        (on_value(r#"{"a": [{"numeric": [">", 5, "<", 1]}]}"#), "greater upper bound"),
        (on_value(r#"{"a": []}"#), "$.a: an empty list"),
        (on_value(&deep), "at most 8 levels"),
        (on_value(&" ".repeat(20_000)), "at byte 16384: it has 20000 bytes"),
        (pattern(&".".repeat(200)), "pattern at word 128"),
    ] {
        let error = Filter::parse(&filter).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_record_is_matched_with_the_bindings_of_its_time() {
    let earlier = vec![v1::EarlierBindings { filters: vec![pattern("old")], until: vec![5] }];
    let bindings =
        v1::TopicBindings { filters: vec![pattern("new")], earlier, ..Default::default() };
    let bindings = Bindings::parse(&bindings).expect("valid");
    let is_old = |partition, offset| bindings.matches(partition, offset, &record("old", &[], ""));
    assert_eq!([is_old(0, 4), is_old(0, 5), is_old(1, 0)], [Match::Yes, Match::No, Match::No]);
}

/// The definition of a pattern, with backtracking.
fn reference(pattern: &[&str], key: &[&str]) -> bool {
    match pattern.split_first() {
        None => key.is_empty(),
        Some((&"#", rest)) => (0..=key.len()).any(|skip| reference(rest, &key[skip..])),
        Some((word, rest)) => {
            key.first().is_some_and(|first| ["*", *first].contains(word))
                && reference(rest, &key[1..])
        }
    }
}

proptest! {
    #[test]
    fn a_number_equals_itself_and_not_its_neighbor(number in -1e3..1e3_f64) {
        let json = |number| format!(r#"{{"n": [{number}]}}"#);
        let equals = |other| matches(&on_value(&json(number)), &record("", &[], &json(other)));
        prop_assert!(equals(number) && !equals(number.next_up()));
    }

    #[test]
    fn the_automaton_equals_the_definition(
        words in prop::collection::vec(prop::sample::select(vec!["a", "b", "*", "#"]), 0..7),
        key in prop::collection::vec(prop::sample::select(vec!["a", "b", "#"]), 0..7),
    ) {
        let found = matches(&pattern(&words.join(".")), &record(&key.join("."), &[], ""));
        prop_assert_eq!(found, reference(&words, &key));
    }
}
