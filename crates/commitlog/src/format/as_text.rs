//! Records as applications mostly have them: text and JSON.

use super::Record;
use serde::de::DeserializeOwned;
use std::borrow::Cow;

impl Record {
    /// The key as text, empty if there is none. Bytes that are not UTF-8 are shown as `�`.
    #[must_use]
    pub fn key_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.key.as_deref().unwrap_or_default())
    }

    /// The value as text, empty for a tombstone. Bytes that are not UTF-8 are shown as `�`.
    #[must_use]
    pub fn value_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default())
    }

    /// The value, read from JSON. A tombstone is read as `null`, so `json::<Option<T>>()` is
    /// `None` for it.
    ///
    /// # Errors
    /// The value is no JSON of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        serde_json::from_slice(self.value.as_deref().unwrap_or(b"null"))
    }

    /// The value of the last header of this name, empty if the header has none.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let header = self.headers.iter().rev().find(|header| header.name == name)?;
        Some(header.value.as_deref().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::super::RecordHeader;
    use super::*;

    fn record(value: Option<&'static str>) -> Record {
        let header =
            |value: &'static str| RecordHeader { name: "trace".into(), value: Some(value.into()) };
        let (key, value) = (None, value.map(Into::into));
        let headers = vec![header("1"), header("2")];
        Record { offset: 0, timestamp_ms: 0, key, value, headers }
    }

    #[test]
    fn a_record_is_read_as_text_and_as_json() {
        let one = record(Some("[1, 2]"));
        assert_eq!((&*one.key_str(), &*one.value_str()), ("", "[1, 2]"));
        assert_eq!(one.json::<Vec<u8>>().expect("a list"), [1, 2]);
        assert_eq!(one.header("trace"), Some(&b"2"[..]));
        assert_eq!(one.header("other"), None);
        let tombstone = record(None);
        assert_eq!(tombstone.json::<Option<Vec<u8>>>().expect("null"), None);
        assert!(
            tombstone.json::<Vec<u8>>().is_err() && record(Some("[")).json::<Vec<u8>>().is_err()
        );
    }
}
