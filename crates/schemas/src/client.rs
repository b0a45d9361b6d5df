//! A blocking client of Confluent's REST API.

use crate::problem::shorten;
use crate::schema::{Format, MAX_REFERENCES, Reference, Source};
use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;
use ureq::Agent;

const TIMEOUT: Duration = Duration::from_secs(5);

const MAX_RESPONSE_BYTES: u64 = 16 * 1024 * 1024;

const MAX_MESSAGE_BYTES: usize = 16 * 1024;

/// Sends a method, a path and a body. Returns the status and the body.
type Transport = dyn Fn(&str, &str, String) -> anyhow::Result<(u32, String)> + Send + Sync;

pub struct RegistryClient {
    transport: Box<Transport>,
    pub(crate) is_built_in: bool,
}

/// A schema as the registry returns it.
#[derive(Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: Option<u32>,
    schema: String,
    #[serde(rename = "schemaType")]
    pub(crate) format: Option<String>,
    references: Option<Vec<Reference>>,
}

/// A response with status 404.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotFound(String);

/// Returns `/ROUTE/SUBJECT`, with the subject escaped.
#[must_use]
pub fn subject_path(route: &str, subject: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    format!("/{route}/{}", utf8_percent_encode(subject, ESCAPED))
}

/// The schema type that a file's extension stands for.
#[must_use]
pub fn type_of_file(path: &Path) -> Option<&'static str> {
    match &*path.extension()?.to_string_lossy().to_lowercase() {
        "avsc" | "avro" => Some("avro"),
        "proto" => Some("protobuf"),
        "json" => Some("json"),
        _ => None,
    }
}

/// Returns `T` for the subjects `T-key` and `T-value`.
#[must_use]
pub fn subject_topic(subject: &str) -> Option<&str> {
    subject.strip_suffix("-key").or(subject.strip_suffix("-value"))
}

/// A failure that would recur for every other schema.
#[derive(Debug)]
pub(crate) struct Unreachable;

impl std::fmt::Display for Unreachable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the schema registry is unreachable")
    }
}

fn explain(error: ureq::Error) -> anyhow::Error {
    match error {
        ureq::Error::Timeout(_) => anyhow!("no response within {} s", TIMEOUT.as_secs()),
        error if error.to_string().contains("UnknownIssuer") => {
            anyhow!("its certificate is not signed by a trusted CA")
        }
        error => error.into(),
    }
}

/// Validates a registry's URL.
///
/// # Errors
/// It is not an HTTP or HTTPS URL, or it contains credentials, which messages would reveal.
pub fn check_url(url: &str) -> anyhow::Result<()> {
    ensure!(!url.contains('@'), "the registry's URL must not contain credentials; use a file");
    let is_http = |url: http::Uri| matches!(url.scheme_str(), Some("http" | "https"));
    ensure!(
        url.parse().is_ok_and(is_http),
        "expected a registry URL such as http://localhost:8081"
    );
    Ok(())
}

impl RegistryClient {
    /// `credentials` is a file with `USER:PASSWORD`. `ca` adds to the system's CAs. Blocks.
    ///
    /// # Errors
    /// The URL is invalid, or a file cannot be used.
    pub fn new(url: &str, credentials: Option<&Path>, ca: Option<&Path>) -> anyhow::Result<Self> {
        check_url(url)?;
        let basic = |file: &Path| {
            // Without the path, which may be the password itself.
            ensure!(file.exists(), "the registry's credentials must be the path of a file");
            let line = ottla_input::first_line(file).map_err(|error| anyhow!(error))?;
            ensure!(line.contains(':'), "{}: expected USER:PASSWORD", file.display());
            Ok(format!("Basic {}", STANDARD.encode(line)))
        };
        let config = Agent::config_builder()
            .tls_config(ottla_tls::ureq_system_config(ca)?)
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .max_redirects(0);
        let (agent, url) = (Agent::from(config.build()), url.trim_end_matches('/').to_owned());
        let authorization = credentials.map(basic).transpose()?;
        let transport = move |method: &str, path: &str, body: String| {
            let mut request = http::Request::builder().method(method).uri(format!("{url}{path}"));
            if let Some(authorization) = &authorization {
                request = request.header(http::header::AUTHORIZATION, authorization);
            }
            let response = match body.is_empty() {
                true => agent.run(request.body(())?),
                false => agent.run(
                    request
                        .header(http::header::CONTENT_TYPE, crate::registry::MEDIA_TYPE)
                        .body(body)?,
                ),
            };
            let mut response = response.map_err(explain)?;
            let body =
                response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_string()?;
            Ok((response.status().as_u16().into(), body))
        };
        Ok(Self { transport: Box::new(transport), is_built_in: false })
    }

    /// A client of the cluster's own registry.
    pub fn built_in(
        transport: impl Fn(&str, &str, String) -> anyhow::Result<(u32, String)> + Send + Sync + 'static,
    ) -> Self {
        Self { transport: Box::new(transport), is_built_in: true }
    }

    /// Sends a request. A null `body` is omitted.
    ///
    /// # Errors
    /// The registry is unreachable, or rejects the request.
    pub fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<T> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, body) = (self.transport)(method, path, body).context(Unreachable)?;
        let status = http::StatusCode::from_u16(status.try_into()?)?;
        if status.is_success() {
            return serde_json::from_str(&body)
                .context("the schema registry's response is not a schema, or is malformed");
        }
        let error = serde_json::from_str::<Value>(&body).unwrap_or_default();
        let message = match (status.as_u16(), error["message"].as_str()) {
            (_, message) if self.is_built_in => message.unwrap_or(&body).to_owned(),
            (401 | 403, _) => {
                format!("the schema registry returned {status}; check its credentials")
            }
            (404, _) | (_, None) => format!("the schema registry returned {status} for {path}"),
            (_, Some(message)) => {
                format!("the schema registry returned {status} for {path}: {message}")
            }
        };
        let message = shorten(message, MAX_MESSAGE_BYTES).replace(char::is_control, " ");
        Err(if status == 404 { NotFound(message).into() } else { anyhow!(message) })
    }

    /// # Errors
    /// As [`call`](Self::call).
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call("GET", path, &Value::Null)
    }

    /// Returns `None` for status 404.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub fn find<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<Option<T>> {
        match self.get(path) {
            Err(error) if error.is::<NotFound>() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Fetches a schema's references.
    pub(crate) fn resolve(&self, entry: Entry) -> anyhow::Result<Source> {
        let format = Format::parse(entry.format.as_deref())?;
        let mut source = Source { format, text: entry.schema, references: Vec::new() };
        self.add_references(entry.references, &mut HashSet::new(), &mut source)?;
        Ok(source)
    }

    fn add_references(
        &self,
        references: Option<Vec<Reference>>,
        seen: &mut HashSet<String>,
        source: &mut Source,
    ) -> anyhow::Result<()> {
        for Reference { name, subject, version } in references.unwrap_or_default() {
            if !seen.insert(name.clone()) {
                continue;
            }
            ensure!(seen.len() <= MAX_REFERENCES, "it has more than {MAX_REFERENCES} references");
            // Old records may need a version that was soft-deleted since.
            let entry: Entry = self.get(&format!(
                "{}/versions/{version}?deleted=true",
                subject_path("subjects", &subject)
            ))?;
            self.add_references(entry.references, seen, source)?;
            source.references.push((name, entry.schema));
            source.check_size()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_needs_a_scheme_and_has_no_credentials() {
        assert!(check_url("https://registry.example/apis/ccompat/v7/").is_ok());
        for url in ["", "localhost:8081", "file:///etc", "http://user:secret@localhost"] {
            let error = check_url(url).expect_err(url).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
