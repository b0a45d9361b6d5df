//! Writes results to standard output, as text or as JSON.

use crate::wrap::for_terminal;
use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write};
use std::time::{Duration, UNIX_EPOCH};

/// Makes foreign text safe to print: characters that move the cursor, end a row or change the
/// reading direction are escaped, such as `\u{1b}`. JSON output keeps the exact text.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(acts) {
        return text.into();
    }
    let mut printable = String::with_capacity(text.len() + 16);
    for char in text.chars() {
        if acts(char) {
            printable.extend(char.escape_default());
        } else {
            printable.push(char);
        }
    }
    printable.into()
}

/// Control characters, invisible marks and line separators.
fn acts(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// `--format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// Machine-readable JSON, one object per result.
    Json,
}

impl Format {
    /// The `--format` of the innermost subcommand, or the default if it has no such flag.
    #[must_use]
    pub fn of(matches: &clap::ArgMatches) -> Self {
        match matches.subcommand() {
            Some((_, inner)) => Self::of(inner),
            None => matches.try_get_one("format").ok().flatten().copied().unwrap_or_default(),
        }
    }

    /// Writes a result to standard output. Only the chosen form is computed.
    ///
    /// # Errors
    /// Writing to standard output failed.
    pub fn print(
        self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> serde_json::Value,
    ) -> io::Result<()> {
        match self {
            Self::Text => line(&text()),
            Self::Json => self::json(&json()),
        }
    }
}

/// Writes one line and flushes standard output.
///
/// # Errors
/// Writing to standard output failed.
pub fn line(text: &str) -> io::Result<()> {
    let text = for_terminal(text, io::stdout());
    let mut out = io::stdout().lock();
    writeln!(out, "{text}")?;
    out.flush()
}

/// Writes one JSON value on its own line.
///
/// # Errors
/// Writing to standard output failed.
pub fn json(value: &serde_json::Value) -> io::Result<()> {
    line(&value.to_string())
}

/// Makes room for the same thing anew: a terminal is cleared, and other output gets an empty line.
///
/// # Errors
/// Writing to standard output failed.
pub fn again(format: Format) -> io::Result<()> {
    match format {
        Format::Json => Ok(()),
        Format::Text if io::stdout().is_terminal() => {
            let mut out = io::stdout().lock();
            out.write_all(b"\x1b[H\x1b[2J")?;
            out.flush()
        }
        Format::Text => line(""),
    }
}

/// Aligns the columns of a table under its heading.
pub fn table(heading: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let heading = heading.iter().map(|cell| (*cell).to_owned()).collect();
    let escaped = |row: Vec<String>| row.iter().map(|cell| printable(cell).into_owned()).collect();
    let rows: Vec<Vec<String>> = std::iter::once(heading).chain(rows).map(escaped).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    let lines = rows.iter().map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Formats a titled list, or nothing if it is empty. Items are escaped.
#[must_use]
pub fn section(title: &str, items: &[String]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let lines: Vec<_> = items.iter().map(|item| printable(item)).collect();
    format!("\n\n{title}:\n  {}", lines.join("\n  "))
}

/// Joins items with commas, such as `1,2,3`.
pub fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// As [`list`], but `none` if there is no node.
#[must_use]
pub fn list_or_none(nodes: &[u64]) -> String {
    if nodes.is_empty() { "none".to_owned() } else { list(nodes) }
}

/// A number of bytes for people, such as `1.5 GiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut scaled = bytes as f64 / 1024.0;
    let mut unit = 0;
    // What would round up to 1024 is shown in the next unit.
    while scaled >= 1023.95 && unit + 1 < UNITS.len() {
        scaled /= 1024.0;
        unit += 1;
    }
    format!("{scaled:.1} {}", UNITS[unit])
}

/// An option's value for people, as it can also be typed: `7d` for 604800000 of `retention.ms`.
#[must_use]
pub fn setting(name: &str, value: &str) -> String {
    let unit = name.trim_end_matches("_per_second").rsplit(['.', '_']).next();
    if value == "-1" && matches!(unit, Some("ms" | "bytes")) {
        return "no limit".to_owned();
    }
    let Ok(amount) = value.parse::<u64>() else { return value.to_owned() };
    match unit {
        _ if amount >= i64::MAX.unsigned_abs() => "no limit".to_owned(),
        Some("ms") => ottla_input::length(amount),
        Some("bytes") => ottla_input::size(amount),
        _ => value.to_owned(),
    }
}

/// Bytes a second, such as `1.5 MB/s`.
#[must_use]
pub fn rate(bytes_a_second: f64) -> String {
    match bytes_a_second {
        slow if slow < 1e3 => format!("{slow:.0} B/s"),
        slow if slow < 1e6 => format!("{:.1} kB/s", slow / 1e3),
        fast => format!("{:.1} MB/s", fast / 1e6),
    }
}

/// What is shown of something that may be unknown; `-` if it is.
pub fn known<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A number of things, such as `1 record` and `2 records`.
#[must_use]
pub fn count(number: u64, thing: &str) -> String {
    let plural = if thing.ends_with("ch") { "es" } else { "s" };
    if number == 1 { format!("1 {thing}") } else { format!("{number} {thing}{plural}") }
}

/// Formats a timestamp as RFC 3339, or as milliseconds outside the years that it can express.
#[must_use]
pub fn time(millis: i64) -> String {
    let since = u64::try_from(millis).ok().map(Duration::from_millis);
    let time = since.and_then(|since| UNIX_EPOCH.checked_add(since));
    // The end of the year 9999, the last that RFC 3339 can express.
    let known = time.filter(|_| millis < 253_402_300_800_000);
    known.map_or_else(
        || millis.to_string(),
        |time| humantime::format_rfc3339_millis(time).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_others_does_nothing() {
        let row = |cells: &[&str]| cells.iter().map(|cell| (*cell).to_owned()).collect();
        let rows = vec![row(&["\x1b[31mred\nfake  stable  7", "1"])];
        assert_eq!(
            table(&["GROUP", "N"], rows).lines().nth(1),
            Some("\\u{1b}[31mred\\nfake  stable  7  1")
        );
        assert_eq!(printable("Zürich 🏔 a\\b"), "Zürich 🏔 a\\b");
        assert_eq!(printable("\u{feff}alice\u{202e}\u{85}"), "\\u{feff}alice\\u{202e}\\u{85}");
    }

    #[test]
    fn amounts_are_for_people() {
        assert_eq!(setting("retention.ms", "604800000"), "7d");
        assert_eq!(setting("disk_alert_free_bytes", "21474836480"), "20GiB");
        assert_eq!(setting("flush.ms", "9223372036854775807"), "no limit");
        assert_eq!(setting("retention.bytes", "-1"), "no limit");
        assert_eq!(setting("log_cleaner_bytes_per_second", "67108864"), "64MiB");
        assert_eq!(setting("num_partitions", "1000"), "1000");
        assert_eq!([12.0, 34_560.0, 2e6].map(rate), ["12 B/s", "34.6 kB/s", "2.0 MB/s"]);
    }

    #[test]
    fn columns_align() {
        let row = |cells: &[&str]| cells.iter().map(|cell| (*cell).to_owned()).collect();
        let rows = vec![row(&["a", "10"]), row(&["longer", ""])];
        assert_eq!(table(&["NAME", "N"], rows), "NAME    N\na       10\nlonger");
    }

    #[test]
    fn sizes_are_short() {
        let cases = [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (1024 * 1024 - 1, "1.0 MiB"),
            (u64::MAX, "16384.0 PiB"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(size(bytes), expected);
        }
    }
}
