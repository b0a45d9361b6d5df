//! The names in a certificate.

use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::AttributeTypeAndValue;

/// Who owns a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The common name, if there is one.
    pub common_name: Option<String>,
    /// The whole name as RFC 2253 writes it, the most specific part first:
    /// `CN=alice,OU=sales,O=Example`.
    pub text: String,
}

impl Subject {
    /// Of a certificate in DER that a handshake has checked. What cannot be read has no name.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let Ok((_, certificate)) = parse_x509_certificate(certificate) else {
            return Self::default();
        };
        let subject = certificate.subject();
        let common_name = subject.iter_common_name().next();
        let common_name = common_name.and_then(|name| name.as_str().ok()).map(str::to_owned);
        let mut parts: Vec<String> = subject
            .iter_rdn()
            .map(|part| part.iter().map(written).collect::<Vec<_>>().join("+"))
            .collect();
        parts.reverse();
        Self { common_name, text: parts.join(",") }
    }
}

fn written(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type();
    let name = oid2abbrev(id, oid_registry()).map_or_else(|_| id.to_id_string(), str::to_owned);
    let value = attribute.as_str().unwrap_or_default();
    let mut written = name + "=";
    for (at, letter) in value.char_indices() {
        let is_outside = at == 0 || at + letter.len_utf8() == value.len();
        let is_special = matches!(letter, ',' | '+' | '"' | '\\' | '<' | '>' | ';');
        if is_special || (is_outside && letter == ' ') || (at == 0 && letter == '#') {
            written.push('\\');
        }
        written.push(letter);
    }
    written
}
