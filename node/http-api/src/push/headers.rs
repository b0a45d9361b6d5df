//! The static request headers of a push.

use http::{HeaderMap, HeaderName, HeaderValue};

const MAX_BYTES: usize = 16 * 1024;

/// The prefixes of the names that describe the connection or the message.
const RESERVED: [&str; 2] = ["content-", "webhook-"];
const CONNECTION: [&str; 8] =
    ["connection", "expect", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];

/// Parses one `Name: value` per line. Errors contain no values.
pub(super) fn parse(text: &str) -> Result<HeaderMap, String> {
    if text.len() > MAX_BYTES {
        return Err(format!("the headers have more than {MAX_BYTES} bytes"));
    }
    let mut headers = HeaderMap::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let header = line.split_once(':').and_then(|(name, value)| {
            HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value.trim()).ok())
        });
        let (name, mut value) =
            header.ok_or_else(|| format!("line {number} of the headers is not `Name: value`"))?;
        if CONNECTION.contains(&name.as_str())
            || RESERVED.iter().any(|prefix| name.as_str().starts_with(prefix))
        {
            return Err(format!("a push cannot set the header `{name}`"));
        }
        value.set_sensitive(true);
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_cannot_change_the_message_and_errors_keep_them_secret() {
        let headers = parse("Authorization: Bearer a:b\r\n\r\nX-Team:1\n").expect("valid");
        assert!(headers["authorization"] == "Bearer a:b" && headers.len() == 2);
        for text in [
            "secret",
            "A: secret\rHost: b",
            "Host: secret",
            "Content-Length: 0",
            "Webhook-Id: secret",
        ] {
            assert!(!parse(text).expect_err(text).contains("secret"));
        }
    }
}
