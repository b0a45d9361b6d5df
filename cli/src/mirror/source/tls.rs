//! Reads the certificates and the key that client properties contain or name.

use super::properties::{Properties, Property};
use super::read_file;
use ottla_client::v1::MirrorSource;
use std::path::Path;

const CA: [&str; 4] =
    ["ssl.ca.location", "ssl.ca.pem", "ssl.truststore.location", "ssl.truststore.certificates"];
const CERTIFICATE: [&str; 4] = [
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.keystore.location",
    "ssl.keystore.certificate.chain",
];
const KEY: [&str; 4] =
    ["ssl.key.location", "ssl.key.pem", "ssl.keystore.location", "ssl.keystore.key"];

/// Properties that disable verification, with the values that do.
const UNVERIFIED: [(&str, &[&str]); 2] = [
    ("ssl.endpoint.identification.algorithm", &["", "none"]),
    ("enable.ssl.certificate.verification", &["false", "f", "0"]),
];

/// Resolves relative paths against `dir`.
pub(super) fn read(
    properties: &Properties,
    dir: &Path,
    source: &mut MirrorSource,
) -> Result<(), String> {
    for (name, values) in UNVERIFIED {
        let disables = |it: &&Property| values.contains(&it.value.to_ascii_lowercase().as_str());
        if let Some(found) = properties.last(&[name]).filter(disables) {
            return Err(found.error(
                "disables verification, but a mirror always verifies certificates and host names: \
                 remove the line. The brokers' certificates must name their advertised hosts; \
                 `openssl s_client -connect HOST:PORT | openssl x509 -noout -text` shows the names",
            ));
        }
    }
    let pem = |names: &[&str], label: &str| {
        for name in names {
            // With `probe`, librdkafka uses the system's CAs.
            if let Some(found) = properties.get(&[name])?.filter(|it| it.value != "probe") {
                return load(found, dir, label).map_err(|problem| found.error(&problem));
            }
        }
        Ok(String::new())
    };
    source.tls = true;
    source.tls_ca = pem(&CA, "CERTIFICATE")?;
    source.tls_certificate = pem(&CERTIFICATE, "CERTIFICATE")?;
    source.tls_key = pem(&KEY, "PRIVATE KEY")?;
    match (source.tls_certificate.is_empty(), source.tls_key.is_empty()) {
        (false, true) => Err(format!("the client certificate has no key: set {}", KEY[0])),
        (true, false) => Err(format!("the client key has no certificate: set {}", CERTIFICATE[0])),
        _ => Ok(()),
    }
}

/// Returns the property's PEM sections whose label ends with `label`.
fn load(property: &Property, dir: &Path, label: &str) -> Result<String, String> {
    let is_file = property.name.ends_with(".location");
    let text = if is_file { file_text(&property.value, dir)? } else { property.value.clone() };
    let found = sections(&text, label);
    if found.contains(" ENCRYPTED ") || found.contains(",ENCRYPTED") {
        let problem = "has an encrypted key: decrypt it with `openssl pkey -in FILE -out \
                       client.key`, and set ssl.key.location=client.key";
        return Err(problem.to_owned());
    }
    if !found.is_empty() {
        return Ok(found);
    }
    let is_pem = text.contains("-----BEGIN ");
    Err(match property.name.as_str() {
        "ssl.truststore.location" if !is_pem => {
            "is not PEM, and JKS and PKCS12 stores are not supported: run `keytool -list -rfc \
             -keystore STORE > ca.pem`, and set ssl.truststore.location=ca.pem"
                .to_owned()
        }
        "ssl.keystore.location" if !is_pem => {
            "is not PEM, and JKS and PKCS12 stores are not supported: run `openssl pkcs12 -in \
             STORE -nodes -out client.pem`, and set ssl.keystore.location=client.pem. Convert a \
             JKS store first, with `keytool -importkeystore -srckeystore STORE -destkeystore \
             client.p12 -deststoretype PKCS12`"
                .to_owned()
        }
        _ if is_file => format!("names a file without `-----BEGIN {label}-----`"),
        _ => format!(
            "must reach from `-----BEGIN {label}-----` to `-----END {label}-----`; to continue a \
             value on the next line, end the line with a backslash"
        ),
    })
}

/// Returns an empty text for a binary file.
fn file_text(value: &str, dir: &Path) -> Result<String, String> {
    let path = dir.join(value);
    if path.is_dir() {
        return Err("names a directory: name a PEM file, or omit it for the system's CAs".into());
    }
    let bytes = read_file(&path).map_err(|error| {
        // Anything else may be a pasted key, or include the next line.
        let is_plain = |c: char| c.is_alphanumeric() || "/._-~".contains(c);
        if value.chars().all(is_plain) {
            format!("cannot be read: {}: {error}", path.display())
        } else {
            format!("cannot be read: {error}")
        }
    })?;
    Ok(ottla_input::decode(bytes).unwrap_or_default())
}

/// Rebuilds the sections, because continuation lines lose their line breaks. Other sections are
/// dropped, so that a key in a CA file is not sent.
fn sections(text: &str, wanted: &str) -> String {
    let section = |rest: &str| {
        let (label, rest) = rest.split_once("-----")?;
        let body: String = rest.split_once("-----END ")?.0.split_whitespace().collect();
        let pem = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        label.ends_with(wanted).then_some(pem)
    };
    text.split("-----BEGIN ").skip(1).filter_map(section).collect()
}
