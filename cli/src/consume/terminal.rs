//! Keeps records from controlling a terminal.

use bytes::Bytes;
use ottla_cli::output::printable;
use ottla_client::{Record, RecordHeader};
use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{IsTerminal as _, stdout};
use std::sync::LazyLock;

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| stdout().is_terminal());

/// Returns the record as standard output may show it.
pub(crate) fn displayed(record: &Record) -> Cow<'_, Record> {
    if !*IS_TERMINAL {
        return Cow::Borrowed(record);
    }
    let header = |it: &RecordHeader| RecordHeader {
        name: escape(&it.name),
        value: it.value.as_deref().map(escape),
    };
    Cow::Owned(Record {
        key: record.key.as_deref().map(escape),
        value: record.value.as_deref().map(escape),
        headers: record.headers.iter().map(header).collect(),
        ..*record
    })
}

/// Keeps newlines and tabs, so that text stays readable.
fn escape(bytes: &[u8]) -> Bytes {
    const LAYOUT: [char; 2] = ['\n', '\t'];
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for piece in chunk.valid().split_inclusive(LAYOUT) {
            let content = piece.strip_suffix(LAYOUT).unwrap_or(piece);
            text.extend([&*printable(content), &piece[content.len()..]]);
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_bytes_are_escaped() {
        assert_eq!(escape("grün\n\tb".as_bytes()), "grün\n\tb");
        assert_eq!(escape(b"\x1b[2J\r\x9b\xc2\x9b"), r"\u{1b}[2J\r\x9b\u{9b}");
    }
}
