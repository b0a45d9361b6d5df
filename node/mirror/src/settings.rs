//! Validates a mirror's settings, and converts them between messages and metadata records.

use crate::Result;
use crate::core::selection::Selection;
use crate::source::SaslMechanism;
use ottla_metadata::records::{MirrorOptions, MirrorSource};
use ottla_proto::{ApiError, v1};

const MAX_NAME_BYTES: usize = 64;
const MAX_BOOTSTRAP_SERVERS: usize = 32;

/// For all certificates and credentials. A system's whole CA bundle is smaller.
const MAX_CREDENTIALS_BYTES: usize = 256 * 1024;

/// Lower limits would let a source's retention overtake any mirror.
const MIN_BYTES_PER_SECOND: u64 = 1024;

pub(crate) fn check_name(name: &str) -> Result<()> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_legal) {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "a mirror's name must have 1 to {MAX_NAME_BYTES} letters, digits, `.`, `_` or `-`"
    )))
}

pub(crate) fn source(wire: v1::MirrorSource) -> Result<MirrorSource> {
    let servers = wire.bootstrap_servers.iter().map(|server| ottla_input::host_port(server));
    let servers = servers.map(|server| server.map_err(ApiError::invalid));
    let source = MirrorSource {
        bootstrap_servers: servers.collect::<Result<_>>()?,
        tls: wire.tls,
        tls_ca: wire.tls_ca,
        tls_certificate: wire.tls_certificate,
        tls_key: wire.tls_key,
        sasl_mechanism: wire.sasl_mechanism.to_ascii_uppercase(),
        sasl_username: wire.sasl_username,
        sasl_password: wire.sasl_password,
        oauth_token_url: wire.oauth_token_url,
        oauth_scope: wire.oauth_scope,
    };
    let pem = [&source.tls_ca, &source.tls_certificate, &source.tls_key];
    let login = [&source.sasl_username, &source.sasl_password];
    let oauth = [&source.oauth_token_url, &source.oauth_scope];
    let bytes = |texts: &[&String]| texts.iter().map(|text| text.len()).sum::<usize>();
    let mechanism = SaslMechanism::of(&source)?;
    let (is_oauth, url) = (mechanism == Some(SaslMechanism::OAuthBearer), &source.oauth_token_url);
    let problem = if !(1..=MAX_BOOTSTRAP_SERVERS).contains(&source.bootstrap_servers.len()) {
        format!("a source must have 1 to {MAX_BOOTSTRAP_SERVERS} bootstrap servers")
    } else if bytes(&pem) + bytes(&login) + bytes(&oauth) > MAX_CREDENTIALS_BYTES {
        format!("the certificates and credentials exceed {MAX_CREDENTIALS_BYTES} bytes")
    } else if !source.tls && bytes(&pem) > 0 {
        "certificates are given, but TLS is off".to_owned()
    } else if source.tls_certificate.is_empty() != source.tls_key.is_empty() {
        "a client certificate and its key must be given together".to_owned()
    } else if login.iter().any(|text| text.is_empty() != mechanism.is_none()) {
        "a SASL mechanism, a username and a password must be given together".to_owned()
    } else if !is_oauth && bytes(&oauth) > 0 {
        "a token URL or scope needs the mechanism OAUTHBEARER".to_owned()
    } else if is_oauth && !(url.starts_with("https://") || url.starts_with("http://")) {
        "OAUTHBEARER needs an HTTP or HTTPS token URL".to_owned()
    } else {
        return Ok(source);
    };
    Err(ApiError::invalid(problem))
}

/// Describes how a source is secured, in Kafka's terms and without secrets.
pub(crate) fn security(source: &MirrorSource) -> String {
    let transport = if source.tls { "SSL" } else { "PLAINTEXT" };
    match source.sasl_mechanism.as_str() {
        "" => transport.to_owned(),
        mechanism => format!("SASL_{transport} ({mechanism})"),
    }
}

pub(crate) fn options(wire: v1::MirrorOptions) -> Result<MirrorOptions> {
    if (1..MIN_BYTES_PER_SECOND).contains(&wire.bytes_per_second) {
        let message = format!("the limit must be at least {MIN_BYTES_PER_SECOND} bytes per second");
        return Err(ApiError::invalid(message));
    }
    let options = MirrorOptions {
        topics: wire.topics,
        exclude_topics: wire.exclude_topics,
        groups: wire.groups,
        exclude_groups: wire.exclude_groups,
        bytes_per_second: wire.bytes_per_second,
        acls: wire.acls,
        follow_deletes: wire.follow_deletes,
    };
    Selection::new(&options).map(|_| options)
}

pub(crate) fn options_to_wire(options: MirrorOptions) -> v1::MirrorOptions {
    v1::MirrorOptions {
        topics: options.topics,
        exclude_topics: options.exclude_topics,
        groups: options.groups,
        exclude_groups: options.exclude_groups,
        bytes_per_second: options.bytes_per_second,
        acls: options.acls,
        follow_deletes: options.follow_deletes,
    }
}
