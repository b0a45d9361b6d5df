use super::*;
use crate::tests::{on_headers, on_value, pattern, record};
use crate::{Bindings, Match};
use ottla_proto::headers::{REPLAYED_FOR, ROUTING_KEY};
use ottla_proto::v1;
use proptest::collection::{btree_map, vec};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

/// The earlier filters apply to offset 0.
fn bindings(filters: Vec<v1::RecordFilter>, earlier: Vec<v1::RecordFilter>) -> Bindings {
    let earlier = vec![v1::EarlierBindings { filters: earlier, until: vec![1] }];
    Bindings::parse(&v1::TopicBindings { filters, earlier, ..Default::default() }).expect("valid")
}

fn warm_index(max_bytes: usize, records: &[v1::ConsumedRecord]) -> RecordIndex {
    let index = RecordIndex::new(max_bytes);
    for _ in 0..3 {
        assert_eq!(bindings(vec![pattern("a")], vec![]).candidates(&index, records), None);
    }
    assert_eq!(heap_bytes(&index), 0);
    index
}

fn heap_bytes(index: &RecordIndex) -> usize {
    let slots = std::iter::successors(index.columns.get(), |slot| slot.next.get());
    let column_bytes = |slot: &Slot| slot.column.as_ref().map_or(0, Column::heap_bytes);
    slots.map(|slot| size_of::<Slot>() + slot.source.heap_bytes() + column_bytes(slot)).sum()
}

fn order(n: u32) -> v1::ConsumedRecord {
    let value = format!(r#"{{"type": "order", "tenant": "t{n}", "a": {{"n": {n}}}}}"#);
    record(&format!("orders.region{n}.paid"), &[("tags", &format!(r#"["t{n}-", {n}]"#))], &value)
}

#[test]
fn the_most_selective_condition_decides_the_candidates() {
    let records = Vec::from_iter((0..100).map(order));
    let index = warm_index(1 << 20, &records);
    for (filter, expected) in [
        (pattern("orders.region7.paid"), Some(vec![7])),
        (pattern("orders.region7.*"), Some(vec![7])),
        (pattern("*.region7.#"), Some(vec![7])),
        (pattern("#.region100.paid"), Some(vec![])),
        (pattern("#"), None),
        (on_headers(r#"{"tags": [{"prefix": "t7-"}, 9, 7]}"#), Some(vec![7, 9])),
        (on_value(r#"{"type": ["order"], "tenant": ["t7"]}"#), Some(vec![7])),
        (on_value(r#"{"type": [{"suffix": "r"}], "tenant": ["t7"]}"#), Some(vec![7])),
        (on_value(r#"{"a.n": [{"numeric": [">=", 7, "<=", 9]}]}"#), Some(vec![7, 8, 9])),
        (on_value(r#"{"$or": [{"a": {"n": [9]}}, {"tenant": ["t7"]}]}"#), Some(vec![7, 9])),
        (on_value(r#"{"tenant": ["t7", {"exists": false}]}"#), None),
    ] {
        let found = bindings(vec![filter.clone()], vec![]).candidates(&index, &records);
        assert_eq!(found, expected, "{filter:?}");
    }
}

#[test]
fn a_column_that_does_not_fit_leaves_room_for_others() {
    let records = Vec::from_iter((0..100).map(order));
    let index = warm_index(1_000, &records);
    let find = |policy| bindings(vec![on_value(policy)], vec![]).candidates(&index, &records);
    for _ in 0..2 * MAX_COLUMNS {
        assert_eq!(find(r#"{"tenant": ["t7"]}"#), None);
    }
    assert_eq!(find(r#"{"tenant": ["t7"], "type": ["refund"]}"#), Some(vec![]));
}

const NAMES: &[&str] = &["a", "a", "b", "a.a", "a.b", ""];
const NUMBERS: &[&str] =
    &["-2.5", "-1", "-0.0", "0", "1", "1e0", "9007199254740992", "9007199254740993"];

fn text() -> impl Strategy<Value = String> {
    r#""(|x|xy|\\u0078|1|\[1\]|x{254,257})""#
}

fn scalar() -> impl Strategy<Value = String> {
    prop_oneof![3 => text(), 3 => select(NUMBERS).prop_map(String::from), 1 => "true|null"]
}

fn array(element: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    vec(element, 1..3).prop_map(|elements| format!("[{}]", elements.join(",")))
}

fn object(fields: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let fields = fields.into_iter().map(|(name, value)| format!("{name:?}:{value}"));
    format!("{{{}}}", Vec::from_iter(fields).join(","))
}

fn policy(depth: u32) -> impl Strategy<Value = String> {
    let rule = prop_oneof![
        4 => scalar(),
        3 => ("prefix|prefix|anything-but", text()).prop_map(|(op, it)| format!("{{{op:?}:{it}}}")),
        3 => ("[<>]=?", select(NUMBERS)).prop_map(|(op, n)| format!(r#"{{"numeric":[{op:?},{n}]}}"#)),
        1 => r#"\{("exists":false|"numeric":\[">",-1,"<=",1\])\}"#,
    ];
    let conditions = |field: BoxedStrategy<String>| {
        let all = btree_map(select(NAMES), field, 1..3).prop_map(object).boxed();
        prop_oneof![all.clone(), array(all).prop_map(|list| object([("$or", list)]))]
    };
    conditions(array(rule).prop_recursive(depth, 4, 2, conditions).boxed())
}

fn any_filter() -> impl Strategy<Value = v1::RecordFilter> {
    let (key, pattern) = (weighted(0.1, "[xy.]{0,2}"), weighted(0.3, r"[xy*#]?(\.[xy*#]?){0,2}"));
    let parts = (key, pattern, weighted(0.4, policy(0)), weighted(0.6, policy(2)));
    parts.prop_map(|(key, pattern, headers, value)| v1::RecordFilter {
        key,
        pattern,
        headers: headers.unwrap_or_default(),
        value: value.unwrap_or_default(),
    })
}

fn any_record() -> impl Strategy<Value = v1::ConsumedRecord> {
    let fields = |value: BoxedStrategy<String>| vec((select(NAMES), value), 0..4).prop_map(object);
    let json = prop_oneof![15 => scalar(), 1 => r#"NaN|\[\]|\?|\{"\\ud800":1\}"#].prop_recursive(
        3,
        8,
        2,
        move |inner| prop_oneof![array(inner.clone()), fields(inner)],
    );
    let name = prop_oneof![12 => select(NAMES), 1 => select(vec![ROUTING_KEY, REPLAYED_FOR])];
    let header = prop_oneof![scalar().prop_map(|it| it.replace('"', "")), array(scalar())];
    let parts = ("[xy.]{0,3}", vec((name, header), 0..4), r"(\x00{5})?", fields(json.boxed()));
    parts.prop_map(|(key, headers, frame, value)| {
        let headers = Vec::from_iter(headers.iter().map(|(name, value)| (*name, value.as_str())));
        record(&key, &headers, &(frame + &value))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn only_candidates_match(
        records in vec(any_record(), 0..30),
        queues in vec((vec(any_filter(), 0..3), vec(any_filter(), 0..2)), 12),
        max_bytes in prop_oneof![0..3_000_usize, Just(usize::MAX)],
    ) {
        let index = warm_index(max_bytes, &records);
        for (filters, earlier) in queues {
            let bindings = bindings(filters, earlier);
            let Some(found) = bindings.candidates(&index, &records) else { continue };
            prop_assert!(found.is_sorted_by(|one, next| one < next));
            for (position, record) in (0..).zip(&records) {
                let result = bindings.matches(0, 0, record).max(bindings.matches(0, 1, record));
                prop_assert!(result == Match::No || found.contains(&position), "{:?}", record);
            }
        }
        prop_assert!(heap_bytes(&index) <= max_bytes);
    }
}
