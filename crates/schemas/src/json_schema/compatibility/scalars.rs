//! Compares bounds, patterns and the other keywords without subschemas.

use super::Comparison;
use crate::json_schema::decimal::Decimal;
use crate::json_schema::shape::Constraints;

impl Comparison<'_> {
    pub(super) fn scalars(&mut self, reader: &Constraints, writer: &Constraints) {
        for (keyword, value) in &reader.scalars {
            let written = writer.scalar(keyword);
            if written == Some(value) {
                continue;
            }
            if keyword == "type" && value == "integer" {
                self.report(
                    "TYPE_NARROWED",
                    "the reader schema allows only integers, but the writer schema any number",
                    "keep the type, or use the type number in the reader schema",
                );
            } else if let Some(kind) = restriction(keyword, value, written, reader) {
                let written = written.unwrap_or("not set");
                self.report(
                    kind,
                    format_args!(
                        "{keyword} is {value:.200} in the reader schema, but {written:.200} in \
                         the writer schema"
                    ),
                    format_args!("keep {keyword} unchanged, or omit it from the reader schema"),
                );
            }
        }
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok()
}

/// Returns the error type if the reader's `value` is stricter than the writer's different one.
fn restriction(
    keyword: &str,
    value: &str,
    written: Option<&str>,
    reader: &Constraints,
) -> Option<&'static str> {
    // The boolean exclusive bounds of draft 4 are not numbers, and are not compared.
    let bound = |added, tightened, is_tighter: fn(&f64, &f64) -> bool| match (
        number(value)?,
        written.and_then(number),
    ) {
        (_, None) => Some(added),
        (value, Some(written)) => is_tighter(&value, &written).then_some(tightened),
    };
    // Confluent accepts a lower `exclusiveMaximum` if `maximum` covers the writer's range.
    let is_covered = || Some(number(reader.scalar("maximum")?)? >= number(written?)?);
    match keyword {
        "maximum" => bound("MAXIMUM_ADDED", "MAXIMUM_DECREASED", f64::lt),
        "minimum" => bound("MINIMUM_ADDED", "MINIMUM_INCREASED", f64::gt),
        "exclusiveMaximum" if is_covered() != Some(true) => {
            bound("EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED", f64::lt)
        }
        "exclusiveMinimum" => {
            bound("EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED", f64::gt)
        }
        "maxLength" => bound("MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED", f64::lt),
        "minLength" => bound("MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED", f64::gt),
        "maxItems" => bound("MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED", f64::lt),
        "minItems" => bound("MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED", f64::gt),
        "maxContains" => bound("MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED", f64::lt),
        "minContains" => bound("MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED", f64::gt),
        "maxProperties" => bound("MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED", f64::lt),
        "minProperties" => bound("MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED", f64::gt),
        "uniqueItems" => Some("UNIQUE_ITEMS_ADDED"),
        "pattern" => Some(if written.is_some() { "PATTERN_CHANGED" } else { "PATTERN_ADDED" }),
        "multipleOf" => {
            written.map_or(Some("MULTIPLE_OF_ADDED"), |written| divisor(value, written))
        }
        _ => None,
    }
}

fn divisor(reader: &str, writer: &str) -> Option<&'static str> {
    // Confluent compares only the integer parts, and has no verdict if the writer's is zero.
    let truncate = |text| Decimal::parse(&(number(text).unwrap_or(0.0) as i64).to_string());
    let (reader, writer) = if truncate(writer) == Decimal::default() {
        (Decimal::parse(reader), Decimal::parse(writer))
    } else {
        (truncate(reader), truncate(writer))
    };
    if reader.is_multiple_of(writer) {
        Some("MULTIPLE_OF_EXPANDED")
    } else {
        (!writer.is_multiple_of(reader)).then_some("MULTIPLE_OF_CHANGED")
    }
}
