//! GET requests to a node's HTTP port.

use anyhow::{Context as _, bail};
use ottla_client::{Credentials, HostPort};
use std::io::Read as _;
use std::time::Duration;
use ureq::Agent;
use ureq::http::StatusCode;
use ureq::http::header::AUTHORIZATION;

/// A client for the probes and metrics of nodes.
///
/// With a certificate authority it tries HTTPS first, then plain HTTP, since a node may not have
/// been restarted with TLS yet. A login is sent only over HTTPS.
#[derive(Clone)]
pub struct HttpClient {
    agent: Agent,
    uses_tls: bool,
    timeout: Duration,
    max_body_bytes: u64,
    /// The value of the `Authorization` header, if any.
    pub authorization: Option<String>,
}

/// A node's response.
#[derive(Debug)]
pub struct Response {
    /// True for status 200, false for 503.
    pub is_ok: bool,
    /// The body, decoded lossily.
    pub body: String,
    /// Whether the body exceeded the limit.
    pub is_truncated: bool,
}

impl HttpClient {
    /// Creates a client with the CAs and the certificate in `credentials`. It does not log in.
    ///
    /// # Errors
    /// The TLS files are incomplete or unreadable.
    pub fn new(
        credentials: &Credentials,
        timeout: Duration,
        max_body_bytes: u64,
    ) -> anyhow::Result<Self> {
        let files = credentials.files()?;
        let uses_tls = files.is_some();
        let tls = files.map_or(Ok(ottla_tls::ureq_config([].iter())), ottla_tls::ureq_config_of)?;
        let config = Agent::config_builder()
            .tls_config(tls)
            // Nodes are reached directly, as with gRPC, whatever HTTP_PROXY and the like say.
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            // Only ends the blocking thread: `get` reports the timeout earlier.
            .timeout_global(Some(timeout.saturating_add(Duration::from_secs(1))));
        let agent = config.build().into();
        Ok(Self { agent, uses_tls, timeout, max_body_bytes, authorization: None })
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// The request fails or times out, or the status is neither 200 nor 503.
    pub async fn get(&self, address: &HostPort, path: &str) -> anyhow::Result<Response> {
        let (client, target) = (self.clone(), format!("{address}{path}"));
        let request = tokio::task::spawn_blocking(move || client.get_blocking(&target));
        let Ok(response) = tokio::time::timeout(self.timeout, request).await else {
            bail!("no response within {}", humantime::format_duration(self.timeout));
        };
        response?
    }

    fn get_blocking(&self, target: &str) -> anyhow::Result<Response> {
        let plain = || self.read(self.agent.get(format!("http://{target}")).call()?);
        if !self.uses_tls {
            return plain();
        }
        let mut request = self.agent.get(format!("https://{target}"));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        match request.call() {
            Ok(response) => self.read(response),
            Err(error @ ureq::Error::Timeout(_)) => Err(error.into()),
            Err(error) => plain().with_context(|| format!("with TLS: {error}; without TLS")),
        }
    }

    fn read(&self, response: ureq::http::Response<ureq::Body>) -> anyhow::Result<Response> {
        let status = response.status();
        // A node that is not ready responds with 503 and the reason.
        if status != StatusCode::OK && status != StatusCode::SERVICE_UNAVAILABLE {
            bail!("expected 200 or 503, found {status}");
        }
        let mut body = Vec::new();
        response.into_body().into_reader().take(self.max_body_bytes + 1).read_to_end(&mut body)?;
        Ok(Response {
            is_ok: status == StatusCode::OK,
            is_truncated: body.len() as u64 > self.max_body_bytes,
            body: String::from_utf8_lossy(&body).into_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nready\n";

    fn client(credentials: &Credentials, max_body_bytes: u64) -> HttpClient {
        HttpClient::new(credentials, Duration::from_secs(30), max_body_bytes).expect("a client")
    }

    /// Runs a request against a server without TLS. Also returns the request that it received.
    async fn exchange(client: &HttpClient, response: &str) -> (anyhow::Result<Response>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = HostPort::new("127.0.0.1", listener.local_addr().expect("bound").port());
        let serve = async {
            loop {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                let mut request = vec![stream.read_u8().await.expect("a request")];
                if request != b"G" {
                    // A TLS handshake.
                    continue;
                }
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.expect("a complete request"));
                }
                stream.write_all(response.as_bytes()).await.expect("written");
                return String::from_utf8(request).expect("text");
            }
        };
        tokio::join!(client.get(&address, "/readyz"), serve)
    }

    #[tokio::test]
    async fn a_long_body_is_truncated() {
        for (limit, is_truncated) in [(6, false), (5, true)] {
            let (response, _) = exchange(&client(&Credentials::default(), limit), OK).await;
            assert_eq!(response.expect("a response").is_truncated, is_truncated);
        }
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let moved = "HTTP/1.1 302 Found\r\nlocation: /livez\r\ncontent-length: 0\r\n\r\n";
        let (response, _) = exchange(&client(&Credentials::default(), 100), moved).await;
        let error = response.expect_err("not a node").to_string();
        assert_eq!(error, "expected 200 or 503, found 302 Found");
    }

    #[tokio::test]
    async fn the_fallback_to_plain_http_omits_the_login() {
        let dir = tempfile::tempdir().expect("a directory");
        let ca = dir.path().join("ca.pem");
        let authority = ottla_tls::Authority::create("test", Duration::from_secs(60));
        std::fs::write(&ca, authority.expect("an authority").certificate).expect("written");
        let mut client = client(&Credentials { tls_ca: Some(ca), ..Credentials::default() }, 100);
        client.authorization = Some("Bearer secret".to_owned());
        let (response, request) = exchange(&client, OK).await;
        assert_eq!(response.expect("a response").body, "ready\n");
        assert!(request.starts_with("GET /readyz ") && !request.contains("secret"), "{request}");
    }
}
