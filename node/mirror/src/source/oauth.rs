//! Gets access tokens with the client credentials grant (RFC 6749, section 4.4).

use super::unavailable;
use crate::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_host::blocking;
use ottla_metadata::records::MirrorSource;
use ottla_tls::PemClient;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use ureq::Agent;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: u64 = 256 * 1024;

/// Long enough for a node's connections to share a token.
const MAX_REUSE: Duration = Duration::from_secs(60);

/// Providers that do not decode credentials still accept those without other characters.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

#[derive(Deserialize)]
struct Grant {
    access_token: String,
    expires_in: Option<serde_json::Value>,
}

/// The last token, and until when to use it.
#[derive(Default)]
pub(super) struct Tokens(Mutex<Option<(String, Instant)>>);

impl Tokens {
    pub(super) async fn get(&self, source: &MirrorSource, tls: &PemClient) -> Result<String> {
        let mut last = self.0.lock().await;
        if let Some((token, _)) = last.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(token.clone());
        }
        let config = Agent::config_builder().tls_config(tls.ureq_config()).max_redirects(0);
        let (agent, source) = (config.timeout_global(Some(TIMEOUT)).build().into(), source.clone());
        let grant = blocking(move || request(&agent, &source)).await.map_err(unavailable)?;
        let grant = grant.map_err(|cause| unavailable(format!("cannot get a token: {cause}")))?;
        let seconds = grant.expires_in.and_then(|seconds| seconds.as_u64()).unwrap_or(0);
        let until = Instant::now() + MAX_REUSE.min(Duration::from_secs(seconds / 2));
        Ok(last.insert((grant.access_token, until)).0.clone())
    }
}

fn request(agent: &Agent, source: &MirrorSource) -> std::result::Result<Grant, String> {
    let encode = |text| utf8_percent_encode(text, RESERVED);
    let login = format!("{}:{}", encode(&source.sasl_username), encode(&source.sasl_password));
    let scope = Some(("scope", source.oauth_scope.as_str())).filter(|(_, scope)| !scope.is_empty());
    let request = agent.post(&source.oauth_token_url);
    let response = request
        .header("authorization", format!("Basic {}", STANDARD.encode(login)))
        .send_form([("grant_type", "client_credentials")].into_iter().chain(scope));
    let body = response.and_then(|mut response| {
        response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_vec()
    });
    let body = body.map_err(|error| error.to_string())?;
    serde_json::from_slice(&body).map_err(|_| "the response has no access token".to_owned())
}
