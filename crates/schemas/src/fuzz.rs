//! The fuzz targets of this crate. See "Fuzzing" in `chaos-tests/README.md`.
//!
//! An input of [`schema`] or [`payload`] is one byte that selects the format, followed by sections
//! that are separated by backticks.

use crate::registry::{Caller, Context, Origin, Record, Request, Right, SchemaCache, State};
use crate::schema::{Format, Schema, Source};
use crate::{Rule, Validator};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

fn split(input: &[u8]) -> (&[u8], &[u8]) {
    let mut sections = input.splitn(2, |byte| *byte == b'`');
    (sections.next().unwrap_or_default(), sections.next().unwrap_or_default())
}

fn source(selector: u8, text: &[u8], reference: &[u8]) -> Option<Source> {
    let utf8 = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let (format, text) = match selector {
        b'A' => (Format::Avro, utf8(text)?),
        b'J' => (Format::Json, utf8(text)?),
        b'P' => (Format::Protobuf, utf8(text)?),
        // A file descriptor, which the fuzzer could hardly mutate in base64.
        b'D' => (Format::Protobuf, STANDARD.encode(text)),
        _ => return None,
    };
    let reference = utf8(reference).filter(|it| !it.is_empty()).map(|it| ("ref".to_owned(), it));
    Some(Source { format, text, references: reference.into_iter().collect() })
}

/// Takes a schema, another version of it, and a reference named `ref`.
///
/// # Panics
/// A valid schema is incompatible with itself, or the text that the registry stores for it does
/// not parse to the same text.
pub fn schema(input: &[u8]) {
    let [selector, input @ ..] = input else { return };
    let (text, rest) = split(input);
    let (other, reference) = split(rest);
    let other = source(*selector, other, reference);
    let Some(mut source) = source(*selector, text, reference) else { return };
    let Ok(schema) = Schema::parse(&source) else { return };
    let other = other.and_then(|it| Schema::parse(&it).ok());
    for is_lenient in [false, true] {
        drop(other.as_ref().map(|it| schema.incompatibilities(it, is_lenient)));
    }
    match &schema {
        Schema::Avro(schema) => drop(schema.resolved()),
        Schema::Protobuf(schema) => drop(schema.serialized()),
        Schema::Json(_) => {}
    }
    for normalize in [false, true] {
        source.text = schema.text(normalize);
        // The registry accepts a schema on the same conditions.
        if let (Ok(()), Ok(stored)) = (schema.check(normalize), Schema::parse(&source)) {
            let text = &source.text;
            assert_eq!(stored.text(normalize), *text);
            let found = stored.incompatibilities(&stored, false);
            // An Avro field may have an alias that also names a field, which makes it ambiguous.
            assert!(found.iter().all(|it| it.remedy.contains("ambiguous")), "{found:?}: {text}");
        }
    }
}

/// Takes a schema and a record, which is used both as binary data and as JSON.
///
/// # Panics
/// The validator rejects what the encoder wrote, or accepts malformed JSON.
pub fn payload(input: &[u8]) {
    let [selector, input @ ..] = input else { return };
    let (text, data) = split(input);
    let Some(Ok(schema)) = source(*selector, text, &[]).map(|it| Schema::parse(&it)) else {
        return;
    };
    let decode = |data: &[u8]| match &schema {
        Schema::Avro(schema) => schema.decode(data),
        Schema::Protobuf(schema) => schema.decode(data, None),
        Schema::Json(_) => crate::json::single_line(data),
    };
    let (is_valid, decoded) = (schema.validate(data, None).is_ok(), decode(data));
    if is_valid && matches!(schema, Schema::Json(_)) {
        decoded.as_ref().expect("a valid record is JSON");
    }
    for json in decoded.as_deref().into_iter().chain(str::from_utf8(data)) {
        let encoded = match &schema {
            Schema::Avro(schema) => schema.encode(json),
            Schema::Protobuf(schema) => schema.encode(json, None),
            Schema::Json(schema) => schema.encode(json),
        };
        let Ok(encoded) = encoded else { continue };
        schema.validate(&encoded, None).expect("an encoded record is valid");
        // The decoder has lower limits than the encoder.
        if let Ok(json) = decode(&encoded) {
            crate::json::single_line(json.as_bytes()).expect("the decoder writes JSON");
        }
    }
}

struct Administrator;

impl Caller for Administrator {
    fn has(&self, _: Right<'_>) -> bool {
        true
    }

    fn require(&self, _: Right<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Takes lines. Each is a record of the registry's topic, `METHOD TARGET BODY`, or
/// `PRODUCE SUBJECT DATA`.
///
/// # Panics
/// A request writes a record that does not decode to itself.
pub fn registry(input: &[u8]) {
    let (mut state, cache) = (State::default(), SchemaCache::default());
    for line in String::from_utf8_lossy(input).lines().take(16) {
        let mut words = line.splitn(3, ' ');
        let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        if let Ok(record) = Record::decode(line.as_bytes()) {
            state.apply(record);
        } else if method == "PRODUCE" {
            for rule in [Rule::Id, Rule::Full, Rule::Json(None)] {
                let mut validator = Validator::new(&state, &cache, target, rule);
                drop(validator.check(body.as_bytes(), None));
                drop(validator.check(&[], Some(body.as_bytes())));
            }
        } else if let Ok(request) = Request::parse(method, target, body) {
            let context = Context {
                request: &request,
                state: &state,
                cache: &cache,
                caller: &Administrator,
                origin: &Origin::default(),
                cluster_id: "",
                now_ms: 0,
            };
            for record in context.decide().unwrap_or_default().records {
                assert_eq!(Record::decode(record.value().as_bytes()).expect("decodes"), record);
                state.apply(record);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::stack::isolated;
    use std::fs;

    fn replay(name: &str, target: fn(&[u8])) {
        for entry in fs::read_dir(format!("../../chaos-tests/fuzz/corpus/{name}")).unwrap() {
            let path = entry.unwrap().path();
            let result = isolated(|| Ok(fs::read(&path).map(|input| target(&input))?));
            assert!(result.is_ok(), "{}", path.display());
        }
    }

    #[test]
    fn the_corpus_passes() {
        replay("schema", super::schema);
        replay("payload", super::payload);
        replay("registry", super::registry);
    }
}
