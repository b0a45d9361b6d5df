//! Serves the page's files. They are embedded in the binary and load nothing external.

use axum::Router;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write as _;

/// Allows only same-origin resources, and forbids framing.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";
const TEXT: &str = "text/plain; charset=utf-8";

macro_rules! files {
    ($($name:literal: $kind:ident),* $(,)?) => {
        &[$((concat!("/console/", $name), $kind, include_str!(concat!("../web/", $name)))),*]
    };
}

/// Path, content type and content.
pub(super) const FILES: &[(&str, &str, &str)] = files! {
    "access.js": SCRIPT,
    "app.js": SCRIPT,
    "audit.js": SCRIPT,
    "autopilot.js": SCRIPT,
    "call.js": SCRIPT,
    "chart.js": SCRIPT,
    "clients.js": SCRIPT,
    "cluster.js": SCRIPT,
    "consent.js": SCRIPT,
    "deleted-topics.js": SCRIPT,
    "diff.js": SCRIPT,
    "export.js": SCRIPT,
    "groups.js": SCRIPT,
    "keys.js": SCRIPT,
    "mirrors.js": SCRIPT,
    "node.js": SCRIPT,
    "overview.js": SCRIPT,
    "parse.js": SCRIPT,
    "partition.js": SCRIPT,
    "queues.js": SCRIPT,
    "reader.js": SCRIPT,
    "reassignments.js": SCRIPT,
    "record-list.js": SCRIPT,
    "records.js": SCRIPT,
    "runbook.js": SCRIPT,
    "schema.js": SCRIPT,
    "schemas.js": SCRIPT,
    "sort.js": SCRIPT,
    "subjects.js": SCRIPT,
    "text.js": SCRIPT,
    "topics.js": SCRIPT,
    "ui.js": SCRIPT,
    "wire.js": SCRIPT,
    "write.js": SCRIPT,
    "icon.svg": SVG,
    "style.css": CSS,
};

const INDEX: &str = include_str!("../web/index.html");
const RUNBOOKS: &str = include_str!("../../../docs/runbooks.md");

pub(super) fn router() -> Router {
    // Relative, so that a reverse proxy can add a path prefix.
    let home = || std::future::ready(Redirect::to("console/"));
    let pages = [("/console/", HTML, INDEX), ("/console/runbooks.md", TEXT, RUNBOOKS)];
    let files = FILES.iter().copied().chain(pages);
    let router = Router::new().route("/", get(home)).route("/console", get(home));
    files.fold(router, |router, (path, kind, text)| {
        let compressed = gzip(text);
        let handler = move |request_headers: HeaderMap| {
            std::future::ready(file(
                kind,
                text,
                compressed.clone().filter(|_| accepts_gzip(&request_headers)),
            ))
        };
        router.route(path, get(handler))
    })
}

/// Compresses a file. Writing to memory cannot fail, so this never returns `None`.
fn gzip(text: &str) -> Option<Bytes> {
    let mut compressed = GzEncoder::new(Vec::new(), Compression::best());
    compressed.write_all(text.as_bytes()).ok()?;
    compressed.finish().ok().map(Bytes::from)
}

fn accepts_gzip(request_headers: &HeaderMap) -> bool {
    let accepted = request_headers.get(header::ACCEPT_ENCODING).and_then(|all| all.to_str().ok());
    accepted.is_some_and(|all| all.split(',').any(|one| one.trim() == "gzip"))
}

fn file(kind: &'static str, text: &'static str, compressed: Option<Bytes>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // A cached page would make outdated calls after an upgrade.
        (header::CACHE_CONTROL, "no-cache"),
        (header::VARY, "accept-encoding"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    match compressed {
        Some(compressed) => {
            (headers, [(header::CONTENT_ENCODING, "gzip")], compressed).into_response()
        }
        None => (headers, text).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// The download budget before the first render, sized for a phone.
    const MAX_PAGE_BYTES: usize = 50_000;

    fn content(name: &str) -> &'static str {
        let file = FILES.iter().find(|(path, ..)| path.strip_prefix("/console/") == Some(name));
        file.unwrap_or_else(|| panic!("{name} is not served")).2
    }

    /// Returns the file names that follow `prefix`, up to the closing quote.
    fn names_after(text: &'static str, prefix: &str) -> Vec<&'static str> {
        text.split(prefix).skip(1).filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn page_is_small_and_imports_resolve() {
        // Static imports are downloaded before the first render; dynamic ones are not.
        let (mut eager, mut pending) = (BTreeSet::new(), vec!["app.js", "icon.svg", "style.css"]);
        while let Some(name) = pending.pop() {
            if eager.insert(name) {
                pending.extend(names_after(content(name), " from \"./"));
            }
        }
        assert!(eager.contains("schema.js"), "{eager:?}");
        let texts = eager.into_iter().map(content).chain([INDEX]);
        let bytes: usize = texts.map(|text| gzip(text).expect("gzip").len()).sum();
        assert!(bytes <= MAX_PAGE_BYTES, "{bytes} bytes");
        for name in FILES.iter().flat_map(|&(_, _, text)| names_after(text, "\"./")) {
            assert!(!content(name).is_empty(), "{name} is empty");
        }
    }

    /// Every problem that the page reports links to an existing runbook.
    #[test]
    fn linked_runbooks_exist() {
        let all = FILES.iter().flat_map(|(_, _, text)| text.split('"'));
        let named: Vec<_> =
            all.filter(|word| word.starts_with("Ottla") && word.len() > 5).collect();
        assert!(!named.is_empty(), "{named:?}");
        for name in named {
            assert!(RUNBOOKS.contains(&format!("\n## {name}\n")), "no runbook {name}");
        }
    }
}
