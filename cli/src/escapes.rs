//! Escapes such as `\t`, for characters that are hard to type.

/// Replaces the escapes in a text by their bytes.
///
/// # Errors
/// The escape is unknown.
pub(crate) fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' => bytes.push(escape(&mut chars)?),
            other => bytes.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Ok(bytes)
}

/// Reads the escape that follows a backslash.
pub(crate) fn escape(chars: &mut std::str::Chars<'_>) -> Result<u8, String> {
    Ok(match chars.next() {
        Some('n') => b'\n',
        Some('t') => b'\t',
        Some('r') => b'\r',
        Some('0') => 0,
        Some('\\') => b'\\',
        Some('x') => {
            let digits: String = chars.by_ref().take(2).collect();
            let wrong =
                || format!("\\x{digits} is not a valid byte: \\x requires two hexadecimal digits");
            if digits.len() != 2 {
                return Err(wrong());
            }
            u8::from_str_radix(&digits, 16).map_err(|_| wrong())?
        }
        Some(other) => {
            return Err(format!("\\{other} is not a valid escape: \\n \\t \\r \\0 \\\\ \\xHH"));
        }
        None => return Err("ends with a lone \\; write \\\\ for a backslash".to_owned()),
    })
}
