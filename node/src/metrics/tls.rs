//! Ends of the certificates in use, and handshakes that failed.

use super::encoder::{Encoder, SECONDS};
use crate::ports::Certificates;
use std::fmt;

/// Without TLS the metrics exist and have no values, so that an alert can ask for them.
pub(super) fn encode(to: &mut Encoder<'_>, certificates: &Certificates) -> fmt::Result {
    let help = "Expiry of the certificates in use, in seconds since the Unix epoch";
    let ends = certificates.expiries();
    let ends = ends.iter().map(|(option, end)| ([("option", option.as_str())], *end));
    to.gauges(("tls_certificate_expiry_timestamp", help, SECONDS), ends)?;
    let help = "Connections that were closed because their TLS handshake failed";
    let failed = certificates.0.iter().map(|(_, tls)| tls.failed_handshakes());
    to.counter(("tls_handshakes_failed", help, None), failed.sum::<u64>())
}
