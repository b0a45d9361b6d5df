//! The names in a certificate.

use std::net::IpAddr;
use x509_parser::extensions::GeneralName;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// Who owns a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The most specific common name, if there is one.
    pub common_name: Option<String>,
    /// The whole name as RFC 2253 writes it, the most specific part first:
    /// `CN=alice,OU=sales,O=Example`.
    pub text: String,
    /// The subject alternative names, each with its type: `URI`, `DNS`, `IP` or `email`.
    pub alternative_names: Vec<(&'static str, String)>,
    /// When the certificate expires, in seconds since 1970.
    pub expires_at: i64,
}

impl Subject {
    /// Parses a certificate in DER. One that cannot be parsed has no name.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let Ok((_, certificate)) = parse_x509_certificate(certificate) else {
            return Self::default();
        };
        let subject = certificate.subject();
        let mut parts: Vec<String> = subject
            .iter_rdn()
            .map(|part| part.iter().map(written).collect::<Vec<_>>().join("+"))
            .collect();
        parts.reverse();
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        Self {
            common_name: common_name(subject),
            text: parts.join(","),
            alternative_names: names.filter_map(alternative_name).collect(),
            expires_at: certificate.validity().not_after.timestamp(),
        }
    }
}

/// X.500 puts the most specific part last, as Active Directory does. With OpenSSL's `-subj`,
/// people also write it first.
fn common_name(subject: &X509Name<'_>) -> Option<String> {
    let is_common = |part: &AttributeTypeAndValue<'_>| *part.attr_type() == OID_X509_COMMON_NAME;
    let first = subject.iter_attributes().next().filter(|part| is_common(part));
    let reversed = first.filter(|_| !subject.iter_attributes().last().is_some_and(is_common));
    Some(value(reversed.or_else(|| subject.iter_common_name().last())?))
}

fn alternative_name(name: &GeneralName<'_>) -> Option<(&'static str, String)> {
    Some(match name {
        GeneralName::URI(uri) => ("URI", (*uri).to_owned()),
        GeneralName::DNSName(host) => ("DNS", (*host).to_owned()),
        GeneralName::RFC822Name(address) => ("email", (*address).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            ("IP", address.ok()?.to_string())
        }
        _ => return None,
    })
}

/// Windows CAs write names with non-ASCII letters in UTF-16. Other encodings become hexadecimal,
/// as in RFC 2253, so that different names stay different.
fn value(attribute: &AttributeTypeAndValue<'_>) -> String {
    let any = attribute.attr_value();
    let text = attribute.as_str().map(str::to_owned).ok();
    text.or_else(|| Some(any.clone().bmpstring().ok()?.string())).unwrap_or_else(|| {
        any.data.iter().fold("#".to_owned(), |text, byte| format!("{text}{byte:02x}"))
    })
}

fn written(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type();
    let name = oid2abbrev(id, oid_registry()).map_or_else(|_| id.to_id_string(), str::to_owned);
    let value = value(attribute);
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
