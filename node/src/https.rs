//! What a service publishes at an address, such as the keys of an identity provider.

use crate::config::is_of_this_host;
use ottla_tls::TlsError;
use std::path::Path;
use std::time::Duration;
use ureq::Agent;

/// Longest answer.
const MAX_BYTES: u64 = 1024 * 1024;

/// How long the service may take to answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("{0}")]
    Certificates(#[from] TlsError),
    #[error("{0}")]
    Service(Box<ureq::Error>),
}

/// Gets a text over HTTPS, or over HTTP from this host. Trusts the authorities that the machine
/// trusts, and those in the file `ca`. Blocks.
pub(crate) fn fetch(url: &str, ca: Option<&Path>) -> Result<String, FetchError> {
    let agent: Agent = Agent::config_builder()
        .tls_config(ottla_tls::ureq_system_config(ca)?)
        .https_only(!is_of_this_host(url))
        .timeout_global(Some(PATIENCE))
        .build()
        .into();
    let answer = agent.get(url).call();
    let text = answer
        .and_then(|mut answer| answer.body_mut().with_config().limit(MAX_BYTES).read_to_string());
    text.map_err(|error| FetchError::Service(Box::new(error)))
}
