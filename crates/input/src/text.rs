//! Decodes text as editors, Windows and spreadsheets save it: UTF-8 with or without a
//! byte-order mark, or UTF-16.

/// The byte-order mark of UTF-8. It carries no information.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// Strips a leading UTF-8 byte-order mark.
#[must_use]
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(MARK).unwrap_or(text)
}

/// Whether text that begins like this is UTF-16: it has a byte-order mark, or every other byte
/// is zero.
#[must_use]
pub fn is_utf16(text: &[u8]) -> bool {
    order(text).is_some()
}

type Order = fn([u8; 2]) -> u16;

fn order(text: &[u8]) -> Option<Order> {
    match text {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        [a, 0, b, 0, ..] if *a > 0 && *b > 0 => Some(u16::from_le_bytes),
        [0, a, 0, b, ..] if *a > 0 && *b > 0 => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Decodes a whole file.
///
/// # Errors
/// Names the line that is not valid text, where that is known, and says what to do.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    if let Some(order) = order(&bytes) {
        let units = bytes.chunks_exact(2).map(|pair| order([pair[0], pair[1]]));
        let text: Result<String, _> = char::decode_utf16(units).collect();
        let text = text.ok().filter(|_| bytes.len().is_multiple_of(2));
        let text = text.ok_or("it starts as UTF-16 but is not valid UTF-16: save it as UTF-8")?;
        return Ok(unmarked(text));
    }
    let text = match String::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) => {
            let (good, bytes) = (error.utf8_error().valid_up_to(), error.as_bytes());
            let line = 1 + bytes[..good].iter().filter(|byte| **byte == b'\n').count();
            let byte = bytes.get(good).copied().unwrap_or_default();
            return Err(format!("line {line} is not UTF-8 (byte 0x{byte:02X}): save it as UTF-8"));
        }
    };
    Ok(unmarked(text))
}

fn unmarked(mut text: String) -> String {
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_text_is_the_same_text() {
        let text = "rack = \"Zürich 🏔\"\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_is_told_by_its_line() {
        let latin = decode(b"a = 1\nrack = \"Z\xfcrich\"".to_vec()).expect_err("Latin-1");
        assert!(latin.starts_with("line 2 is not UTF-8 (byte 0xFC)"), "{latin}");
        assert!(decode(b"\xff\xfea".to_vec()).is_err(), "half a character");
        assert!(decode(b"\xff\xfe\x00\xd8".to_vec()).is_err(), "half a pair");
        assert!(is_utf16(b"\xff\xfea\0") && is_utf16(b"a\0b\0") && !is_utf16(b"ab"));
        assert_eq!(without_mark(b"\xef\xbb\xbfa"), b"a");
    }
}
