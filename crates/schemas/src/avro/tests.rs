//! JSON in these tests uses single quotes for readability.

mod payloads;
mod schemas;

use super::AvroSchema;
use crate::stack::isolated;

fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str, references: &[&str]) -> anyhow::Result<AvroSchema> {
    let references: Vec<_> = references.iter().map(|it| ("other".into(), json(it))).collect();
    isolated(|| AvroSchema::parse(&json(text), &references))
}

fn schema(text: &str) -> AvroSchema {
    parse(text, &[]).expect(text)
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record with the field `a`, whose further attributes may follow the type.
fn wrapper(name: &str, field_type: &str) -> String {
    record(name, &format!("{{'name':'a','type':{field_type}}}"))
}

/// A record whose only value has no bytes and contains 2^40 records.
fn doubling() -> String {
    (0..40).fold(record("R0", ""), |inner, n| {
        let first = format!("{{'name':'a','type':{inner},'default':{{}}}}");
        let second = format!("{{'name':'b','type':'R{n}','default':{{}}}}");
        record(&format!("R{}", n + 1), &format!("{first},{second}"))
    })
}

#[track_caller]
fn assert_error<T>(result: anyhow::Result<T>, expected: &str) {
    let error = format!("{:#}", result.err().expect(expected));
    assert!(error.contains(expected), "{error:?} lacks {expected:?}");
}
