//! Options as they are listed for operators, of topics and of nodes.

use std::borrow::Cow;

/// An option with its unit, default and valid values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptionInfo {
    /// Name of the option.
    pub name: &'static str,
    /// What it is for, in a sentence or two for users.
    pub what: &'static str,
    /// Unit of its value; empty if it is not a number.
    pub unit: &'static str,
    /// The default, if there is one.
    pub default: Option<String>,
    /// Description of the valid values, with their bounds.
    pub takes: String,
    /// Whether it can change while a node runs. Otherwise it is read from the node's
    /// configuration at the start.
    pub dynamic: bool,
}

/// Converts a value with a unit to a plain number, such as `7d` to 604800000.
///
/// # Errors
/// Description of the valid values.
pub(super) fn plain<'a>(name: &str, text: &'a str) -> Result<Cow<'a, str>, &'static str> {
    let text = text.trim();
    let (read, expected): (fn(&str) -> Option<u64>, _) = match unit(name) {
        "ms" => (ottla_input::millis, ottla_input::A_SPAN),
        "bytes" | "bytes/s" => (ottla_input::bytes, ottla_input::A_SIZE),
        _ => return Ok(text.into()),
    };
    // The caller checks the bounds.
    if text.parse::<i128>().is_ok() {
        return Ok(text.into());
    }
    read(text).map(|number| number.to_string().into()).ok_or(expected)
}

/// The unit of a number, which is the end of the option's name.
pub(super) fn unit(name: &str) -> &'static str {
    const UNITS: [(&str, &str); 10] = [
        ("bytes_per_second", "bytes/s"),
        ("bytes", "bytes"),
        ("ms", "ms"),
        ("messages", "records"),
        ("replicas", "replicas"),
        ("partitions", "partitions"),
        ("threads", "threads"),
        ("max_connections", "connections"),
        ("max_requests", "requests"),
        ("requests_per_connection", "requests"),
    ];
    let is_last_word =
        |end| name.strip_suffix(end).is_some_and(|rest| !rest.ends_with(char::is_alphabetic));
    UNITS.iter().find(|(end, _)| is_last_word(*end)).map_or("", |(_, unit)| unit)
}
