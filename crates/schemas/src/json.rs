//! Writes JSON of limited size and depth: a few bytes of a record can expand to much more.

use serde_json::Serializer;
use serde_json::ser::Formatter;
use std::io;

const MAX_BYTES: usize = 8 * 1024 * 1024;
pub(crate) const MAX_DEPTH: usize = 64;

pub(crate) type JsonSerializer = Serializer<Output, Nesting>;

/// Returns the text that `write` produces.
pub(crate) fn to_string(
    write: impl FnOnce(&mut JsonSerializer) -> serde_json::Result<()>,
) -> anyhow::Result<String> {
    let mut serializer = Serializer::with_formatter(Output(Vec::new()), Nesting(0));
    write(&mut serializer)?;
    Ok(String::from_utf8(serializer.into_inner().0)?)
}

/// Validates JSON and puts it on one line. Numbers and the order of fields stay as written.
pub(crate) fn single_line(payload: &[u8]) -> anyhow::Result<String> {
    let text = std::str::from_utf8(payload)?;
    serde_json::from_str::<serde::de::IgnoredAny>(text)?;
    // In valid JSON, a line break is never inside a string.
    Ok(text.trim().replace(['\n', '\r'], ""))
}

pub(crate) struct Output(Vec<u8>);

impl io::Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_BYTES {
            return Err(io::Error::other(format!("the JSON exceeds {MAX_BYTES} bytes")));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Counts open objects. Protobuf's own limit starts again inside each `Any`.
pub(crate) struct Nesting(usize);

impl Formatter for Nesting {
    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > MAX_DEPTH {
            return Err(io::Error::other(format!("the nesting depth exceeds {MAX_DEPTH}")));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        writer.write_all(b"}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Serialize as _;

    #[test]
    fn json_keeps_its_numbers_and_order() {
        let text = single_line(b"{\"b\":\n 1.10,\"a\": 123456789012345678901}\n").expect("valid");
        assert_eq!(text, "{\"b\": 1.10,\"a\": 123456789012345678901}");
        assert!(single_line(b"{").is_err() && single_line(b"\"a\nb\"").is_err());
    }

    #[test]
    fn the_size_is_limited() {
        let error = to_string(|out| "x".repeat(MAX_BYTES).serialize(out)).expect_err("too large");
        assert!(error.to_string().contains("exceeds"), "{error}");
    }
}
