//! Options that apply to everything a client does, and its client id.

use crate::ClientError;
use ottla_proto::MAX_CLIENT_ID_BYTES;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;

/// Configuration for a [`Client`](crate::Client).
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Timeout for opening one connection, including name resolution. Defaults to 1 second.
    pub connect_timeout: Duration,
    /// How long [`Client::connect`](crate::Client::connect) tries to reach a node. Defaults to 5
    /// seconds.
    pub bootstrap_timeout: Duration,
    /// Timeout for an admin or read request, including all retries. Defaults to 30 seconds. Writes
    /// use `ProducerOptions::delivery_timeout` instead.
    pub request_timeout: Duration,
    /// Identifies this client for quotas and in `ottla group describe`. At most 255 bytes of
    /// visible ASCII characters and spaces. Defaults to the executable's file name, so all
    /// processes of an application share a quota.
    pub client_id: String,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            bootstrap_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            client_id: program(),
        }
    }
}

/// The file name of this program, reduced to what a client id can hold.
fn program() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    name.chars().filter(char::is_ascii_graphic).take(MAX_CLIENT_ID_BYTES).collect()
}

impl ClientOptions {
    /// The client id as a header value.
    pub(crate) fn named(&self) -> Result<AsciiMetadataValue, ClientError> {
        let text = &self.client_id;
        let fits = text.len() <= MAX_CLIENT_ID_BYTES
            && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        let id = text.parse().ok().filter(|_| fits);
        id.ok_or_else(|| {
            let most = MAX_CLIENT_ID_BYTES;
            let expected = format!("at most {most} visible ASCII characters and spaces");
            ClientError::InvalidArgument(format!(
                "{text:?} is not a valid client id: expected {expected}"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_id_is_what_a_header_can_hold() {
        let named = |id: &str| {
            ClientOptions { client_id: id.to_owned(), ..ClientOptions::default() }.named().is_ok()
        };
        assert!(!program().is_empty() && named(&program()));
        assert!(named("") && named("nightly batch") && named(&"x".repeat(MAX_CLIENT_ID_BYTES)));
        assert!(
            !named("nächtlich") && !named("a\nb") && !named(&"x".repeat(MAX_CLIENT_ID_BYTES + 1))
        );
    }
}
