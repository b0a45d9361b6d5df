//! The method, path, query and body of a request.

use super::error::{Code, Error, Result};
use percent_encoding::percent_decode_str;

const MAX_PATH_BYTES: usize = 8 * 1024;

/// JSON's escapes can multiply the size of a schema.
const MAX_BODY_BYTES: usize = 4 * 1024 * 1024;

const MAX_SUBJECT_BYTES: usize = 512;

pub struct Request {
    pub(super) method: String,
    pub(super) segments: Vec<String>,
    query: Vec<(String, String)>,
    pub(super) body: String,
}

impl Request {
    /// `target` is the path with its query.
    ///
    /// # Errors
    /// The request is too large, or its target is not UTF-8.
    pub fn parse(method: &str, target: &str, body: &str) -> Result<Self> {
        if target.len() > MAX_PATH_BYTES || body.len() > MAX_BODY_BYTES {
            return Err(Code::TooLarge.with(format_args!(
                "A path is limited to {MAX_PATH_BYTES} bytes, and a body to {MAX_BODY_BYTES}"
            )));
        }
        let decode = |text: &str| {
            let decoded = percent_decode_str(text).decode_utf8().map(String::from);
            decoded.map_err(|_| Code::BadRequest.with("The path is not UTF-8"))
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (path, query) = (path.trim_matches('/'), query.replace('+', " "));
        let pairs = query.split('&').filter_map(|it| it.split_once('='));
        Ok(Self {
            method: if method == "HEAD" { "GET" } else { method }.to_owned(),
            segments: path.split_terminator('/').map(decode).collect::<Result<_>>()?,
            query: pairs
                .map(|(name, value)| Ok((decode(name)?, decode(value)?)))
                .collect::<Result<_>>()?,
            body: body.trim_start_matches('\u{feff}').to_owned(),
        })
    }

    /// Whether the request parses schemas, which can take long.
    #[must_use]
    pub fn parses(&self) -> bool {
        self.method == "POST" || matches!(self.parameter("format"), Some("serialized" | "resolved"))
    }

    pub(super) fn path(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |it| it.0 == name).map(|it| &*it.1)
    }

    pub(super) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).next()
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// Applies `offset` and `limit`.
    pub(super) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.parameter(name)?.parse().ok().filter(|it| *it > 0);
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(usize::MAX))
            .collect()
    }
}

/// Returns the subject without the name of the default context.
pub(crate) fn check_subject(subject: &str) -> Result<&str> {
    let subject = subject.strip_prefix(":.:").unwrap_or(subject);
    if subject.starts_with(":.") {
        return Err(Error::unsupported("contexts"));
    }
    if !(1..=MAX_SUBJECT_BYTES).contains(&subject.len())
        || subject.contains(char::is_control)
        || ["__GLOBAL", "__EMPTY"].contains(&subject)
    {
        return Err(Code::InvalidSubject.with(format_args!("The subject {subject:?} is not valid: expected 1 to {MAX_SUBJECT_BYTES} bytes without control characters")));
    }
    Ok(subject)
}

/// Returns `None` for the latest version.
pub(super) fn parse_version(text: &str) -> Result<Option<i32>> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.with(format_args!(
            "The version '{text}' is not valid: expected 1 to 2^31-1, or \"latest\""
        ))),
    }
}
