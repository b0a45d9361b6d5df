//! Ends of the certificates in use, and handshakes that failed.

use super::encoder::{Encoder, SECONDS};
use ottla_tls::Tls;
use std::fmt;

/// Without TLS the metrics exist and have no values, so that an alert can ask for them.
pub(super) fn encode(to: &mut Encoder<'_>, tls: Option<&Tls>) -> fmt::Result {
    let help = "Expiry of the certificates in use, in seconds since the Unix epoch";
    let expiry = tls.map(Tls::expiry).into_iter();
    let ends = expiry.flat_map(|ends| [("tls_certificate", ends.own), ("tls_ca", Some(ends.ca))]);
    let ends = ends.filter_map(|(option, ends)| Some(([("option", option)], ends?)));
    to.gauges(("tls_certificate_expiry_timestamp", help, SECONDS), ends)?;
    let help = "Connections that were closed because their TLS handshake failed";
    to.counter(("tls_handshakes_failed", help, None), tls.map_or(0, Tls::failed_handshakes))
}
