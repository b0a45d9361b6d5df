//! Fetches a schema and its references over Confluent's REST API.

use crate::frame::SchemaId;
use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;
use ureq::Agent;

const TIMEOUT: Duration = Duration::from_secs(5);
/// For a schema together with its references.
const MAX_SCHEMA_BYTES: usize = 1024 * 1024;
const MAX_REFERENCES: usize = 64;

/// A schema registry's address and credentials.
pub struct Registry {
    agent: Agent,
    url: String,
    authorization: Option<String>,
}

/// A schema as the registry returns it.
#[derive(Deserialize)]
struct Entry {
    schema: String,
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// A schema with everything that it needs.
pub(crate) struct Source {
    pub(crate) kind: String,
    pub(crate) text: String,
    /// Names and texts. Each follows those that it uses.
    pub(crate) references: Vec<(String, String)>,
}

impl Source {
    pub(crate) fn bytes(&self) -> usize {
        let references = self.references.iter().map(|(name, text)| name.len() + text.len());
        self.text.len() + references.sum::<usize>()
    }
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

impl Registry {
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
        Ok(Self {
            agent: config.build().into(),
            url: url.trim_end_matches('/').to_owned(),
            authorization: credentials.map(basic).transpose()?,
        })
    }

    pub(crate) fn fetch(&self, id: SchemaId) -> anyhow::Result<Source> {
        let Entry { schema, kind, references } = self.get(&match id {
            SchemaId::Number(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(id) => format!("/schemas/guids/{id}"),
        })?;
        let kind = kind.unwrap_or_else(|| "AVRO".to_owned());
        let mut source = Source { kind, text: schema, references: Vec::new() };
        // JSON is readable without its schema.
        if source.kind != "JSON" {
            self.add_references(references, &mut HashSet::new(), &mut source)?;
        }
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
            let subject = utf8_percent_encode(&subject, NON_ALPHANUMERIC);
            // Old records may need a version that was soft-deleted since.
            let entry =
                self.get(&format!("/subjects/{subject}/versions/{version}?deleted=true"))?;
            self.add_references(entry.references, seen, source)?;
            source.references.push((name, entry.schema));
            ensure!(source.bytes() <= MAX_SCHEMA_BYTES, "it exceeds {MAX_SCHEMA_BYTES} bytes");
        }
        Ok(())
    }

    fn get(&self, path: &str) -> anyhow::Result<Entry> {
        let mut request = self.agent.get(format!("{}{path}", self.url));
        if let Some(authorization) = &self.authorization {
            request = request.header(http::header::AUTHORIZATION, authorization);
        }
        let mut response = request.call().map_err(explain).context(Unreachable)?;
        let status = response.status();
        ensure!(
            !matches!(status.as_u16(), 401 | 403),
            "the schema registry returned {status}; check its credentials"
        );
        ensure!(status.is_success(), "the schema registry returned {status} for {path}");
        let body =
            response.body_mut().with_config().limit(MAX_SCHEMA_BYTES as u64).read_to_vec()?;
        serde_json::from_slice(&body).context("the schema registry's response is not a schema")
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
