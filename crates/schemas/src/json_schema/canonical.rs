//! Prints JSON as Confluent's registry stores it. A schema's GUID is a hash of this text.

use super::document::{Json, Kind};
use std::collections::HashMap;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum KeyOrder {
    Original,
    Sorted,
}

pub(super) fn print(value: Json, order: KeyOrder) -> String {
    let mut out = String::new();
    write_value(value, order, &mut out);
    out
}

fn write_value(value: Json, order: KeyOrder, out: &mut String) {
    let separator = |index| if index == 0 { "" } else { "," };
    match value.kind() {
        Kind::Null | Kind::Boolean => out.push_str(value.text()),
        Kind::Number if value.text().bytes().all(|byte| byte.is_ascii_digit()) => {
            out.push_str(value.text())
        }
        Kind::Number => out.push_str(&number(value.text())),
        Kind::String => write_string(value.text(), out),
        Kind::Array => {
            out.push('[');
            for (index, item) in value.items().enumerate() {
                out.push_str(separator(index));
                write_value(item, order, out);
            }
            out.push(']');
        }
        Kind::Object => {
            // A repeated key keeps its first position and its last value.
            let mut last: HashMap<_, _> = value.members().collect();
            let mut members: Vec<_> =
                value.members().filter_map(|(key, _)| last.remove_entry(key)).collect();
            if order == KeyOrder::Sorted {
                members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
            }
            out.push('{');
            for (index, (key, value)) in members.into_iter().enumerate() {
                out.push_str(separator(index));
                write_string(key, out);
                out.push(':');
                write_value(value, order, out);
            }
            out.push('}');
        }
    }
}

fn write_string(text: &str, out: &mut String) {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' | '\n' | '\r' | '\t' => out.extend(character.escape_default()),
            '\x08' => out.push_str("\\b"),
            '\x0c' => out.push_str("\\f"),
            ..' ' => out.push_str(&format!("\\u{:04X}", u32::from(character))),
            _ => out.push(character),
        }
    }
    out.push('"');
}

/// Uses the notation of Java's `BigDecimal`.
fn number(text: &str) -> String {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else { return text.to_owned() };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let (sign, digits) = match digits.trim_start_matches(['-', '0']) {
        "" => ("", "0"),
        digits => (if text.starts_with('-') { "-" } else { "" }, digits),
    };
    let scale = fraction.len() as i64 - i64::from(exponent);
    let power = digits.len() as i64 - 1 - scale;
    let with_point = |at| match digits.split_at(at) {
        (whole, "") => format!("{sign}{whole}"),
        (whole, fraction) => format!("{sign}{whole}.{fraction}"),
    };
    if scale < 0 || power < -6 {
        format!("{}E{power:+}", with_point(1))
    } else if power < 0 {
        format!("{sign}0.{}{digits}", "0".repeat((-power - 1) as usize))
    } else {
        with_point(power as usize + 1)
    }
}
